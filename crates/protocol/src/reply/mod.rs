//! Replies: the answers of a server.
//!
//! The reply words here are those of the native dialect; [`encode`] describes the others. A
//! *reason* is plain text. It never contains a value, and its line ends are written as spaces.
//!
//! **Owns** the forms of replies in all dialects.
//!
//! **May call** the helpers for tokens and escapes.

pub(crate) mod encode;
mod multi_key;
mod parse;

use std::borrow::Cow;

pub use multi_key::MultiKeyReply;

/// A name and its value in the answer to `info`.
pub type InfoPair<'a> = (Cow<'a, str>, Cow<'a, str>);

/// End of the error that refuses a request which needs a cluster: `with`, `forget`.
pub const NEEDS_CLUSTER: &str = "needs a cluster";

/// Why the line protocol cannot read a key whose value is the head of a collection.
pub const COLLECTION_REASON: &str = "the key holds a collection, which only Redis clients can read";

/// Beginning of the error that refuses a connection. The server reads nothing from that connection.
pub const TOO_MANY_CONNECTIONS: &str = "too many connections";

/// The error that refuses a connection without TLS. The server reads nothing from that connection.
pub const TLS_REQUIRED: &str = "this port requires TLS";

/// The reason when a key has no value.
pub(crate) const NOT_FOUND: &str = "not found";

/// Beginning of the reason when the condition of a put is not met.
const CONDITION_FAILED: &str = "condition failed ";

/// Stands for the version when the key has no value.
const ABSENT: &str = "absent";

/// Stands for the next cursor when a scan is complete.
const SCAN_END: &str = "end";

/// The answer to a request. A `scan` gets one for each item, and then a final one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply<'a> {
    /// `put_success <key>`: the key is new.
    PutSuccess {
        /// The key.
        key: Cow<'a, [u8]>,
        /// The value. Only `toronto` sends it, and parsing leaves it empty.
        value: Cow<'a, [u8]>,
    },
    /// `put_update <key>`: the value was replaced.
    PutUpdate {
        /// The key.
        key: Cow<'a, [u8]>,
        /// The new value. Only `toronto` sends it, and parsing leaves it empty.
        value: Cow<'a, [u8]>,
    },
    /// `put_error <key> <reason>`: nothing was done.
    PutError {
        /// The key.
        key: Cow<'a, [u8]>,
        /// Why the put was refused.
        reason: Cow<'a, str>,
    },
    /// `put_unknown <key> <reason>`: the put may or may not take effect.
    PutUnknown {
        /// The key.
        key: Cow<'a, [u8]>,
        /// Why the outcome is unknown.
        reason: Cow<'a, str>,
    },
    /// `get_success <key> <value>`.
    GetSuccess {
        /// The key.
        key: Cow<'a, [u8]>,
        /// Its value.
        value: Cow<'a, [u8]>,
    },
    /// `get_error <key> not found`.
    GetNotFound {
        /// The key.
        key: Cow<'a, [u8]>,
    },
    /// `get_error <key> <reason>`: this does not say whether the key exists.
    GetError {
        /// The key.
        key: Cow<'a, [u8]>,
        /// Why the get failed.
        reason: Cow<'a, str>,
    },
    /// `delete_success <key>`.
    DeleteSuccess {
        /// The key.
        key: Cow<'a, [u8]>,
        /// The old value. Only `toronto` sends it, and parsing leaves it empty.
        value: Cow<'a, [u8]>,
    },
    /// `delete_error <key> not found`.
    DeleteNotFound {
        /// The key.
        key: Cow<'a, [u8]>,
    },
    /// `delete_error <key> <reason>`: nothing was done.
    DeleteError {
        /// The key.
        key: Cow<'a, [u8]>,
        /// Why the delete was refused.
        reason: Cow<'a, str>,
    },
    /// `delete_unknown <key> <reason>`: the delete may or may not take effect.
    DeleteUnknown {
        /// The key.
        key: Cow<'a, [u8]>,
        /// Why the outcome is unknown.
        reason: Cow<'a, str>,
    },
    /// `keyrange_success <list>`.
    Keyrange {
        /// The list, from [`write_ranges`](crate::write_ranges).
        ranges: Cow<'a, str>,
    },
    /// `keyrange_read_success <list>`.
    KeyrangeRead {
        /// The list, from [`write_ranges`](crate::write_ranges).
        ranges: Cow<'a, str>,
    },
    /// `server_not_responsible`: ask for `keyrange`, and then ask another server.
    NotResponsible {
        /// The list of ranges. Only `toronto` sends it, and parsing leaves it empty.
        ranges: Cow<'a, str>,
    },
    /// `server_write_lock`: the key's slot is being handed over; nothing was done.
    WriteLock,
    /// `server_stopped`: the server is not on the ring; nothing was done.
    Stopped,
    /// `error <what>`: the line was invalid, or the connection ends for this reason.
    Error {
        /// What is wrong, and where.
        what: Cow<'a, str>,
    },
    /// `info_success <name> <value> …`.
    Info {
        /// Names and values; spaces in either are written as `_`.
        pairs: Vec<InfoPair<'a>>,
    },
    /// `scan_item <key> <value>`: an entry that the scan found. More lines follow.
    ScanItem {
        /// The key.
        key: Cow<'a, [u8]>,
        /// Its value.
        value: Cow<'a, [u8]>,
    },
    /// `scan_success <next|end> <count>`: ends the answer to a scan.
    ScanSuccess {
        /// The cursor for the next request, or `None` at the end. It has no spaces, and is neither
        /// `end` nor `-`.
        next: Option<Cow<'a, str>>,
        /// Number of items before this line.
        count: u32,
    },
    /// `scan_error <cursor> <reason>`: ends the answer to a failed scan.
    ScanError {
        /// The cursor as the client wrote it.
        cursor: Cow<'a, str>,
        /// Why the scan failed.
        reason: Cow<'a, str>,
    },
    /// `backup_success <path> <files> <bytes>`.
    BackupSuccess {
        /// The folder.
        path: Cow<'a, [u8]>,
        /// The number of files.
        file_count: u64,
        /// The total length of the files, in bytes.
        len: u64,
    },
    /// `backup_error <path> <reason>`: the folder holds no usable backup.
    BackupError {
        /// The folder.
        path: Cow<'a, [u8]>,
        /// Why the backup failed.
        reason: Cow<'a, str>,
    },
    /// `read_success <key> <version> <value>`.
    ReadSuccess {
        /// The key.
        key: Cow<'a, [u8]>,
        /// The number of the write that stored the value. Later writes to the key have greater numbers.
        version: u64,
        /// The value.
        value: Cow<'a, [u8]>,
    },
    /// `read_error <key> not found`.
    ReadNotFound {
        /// The key.
        key: Cow<'a, [u8]>,
    },
    /// `read_error <key> <reason>`: this does not say whether the key exists.
    ReadError {
        /// The key.
        key: Cow<'a, [u8]>,
        /// Why the read failed.
        reason: Cow<'a, str>,
    },
    /// `put_error <key> condition failed <version|absent>`: nothing was done.
    ConditionFailed {
        /// The key.
        key: Cow<'a, [u8]>,
        /// The key's current version, or `None` if it has no value.
        found: Option<u64>,
    },
    /// `forget_success`.
    Forgotten,
    /// `ecs_success <ip:port>`.
    EcsSuccess {
        /// The address of the cluster's configuration service, without spaces.
        address: Cow<'a, str>,
    },
    /// `ecs_error <reason>`.
    EcsError {
        /// Why the server has no such address.
        reason: Cow<'a, str>,
    },
    /// `pong`.
    Pong,
}

/// Returns the reason when the condition of a put is not met.
fn condition_failed(found: Option<u64>) -> String {
    let found = found.map_or_else(|| ABSENT.to_owned(), |version| version.to_string());
    [CONDITION_FAILED, &found].concat()
}

/// Parses the reason of a put whose condition is not met, and returns the version that the key has.
fn read_condition_failed(reason: &str) -> Option<Option<u64>> {
    match reason.strip_prefix(CONDITION_FAILED)? {
        ABSENT => Some(None),
        version => version.parse().ok().map(Some),
    }
}
