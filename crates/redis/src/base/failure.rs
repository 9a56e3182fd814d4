//! The errors that several commands reply with. Those about stored values are in `collections`.

use std::borrow::Cow;

pub use collections::{Failure, Outcome, WRONG_TYPE};

/// The reply to a repeated request whose first result is gone.
pub const RESULT_GONE: &str = "ERR the command was carried out, but its result is no longer known";

/// How an error begins after which nothing was done, if the client must not repeat its pipeline.
pub const NOT_EXECUTED: &str = "ERR the command was not executed";

/// The reply to a request over several slots while not all servers know transactions.
pub const CROSS_SLOT: &str = "CROSSSLOT Keys in request don't hash to the same slot";

/// Redis's error at its limit of connections.
pub const TOO_MANY_CLIENTS: &str = "ERR max number of clients reached";

/// The error for a number that names no database.
pub(crate) const NO_SUCH_DATABASE: Failure = Failure(Cow::Borrowed("ERR DB index is out of range"));

/// Clients repeat a command after some other errors by themselves, but not after a plain `ERR`.
pub(crate) const NOT_ONE_SLOT: Failure = Failure(Cow::Borrowed(CROSS_SLOT));

/// The error for changes of one slot that cannot be staged.
pub(crate) const TOO_MANY_BYTES_IN_SLOT: Failure = Failure(Cow::Borrowed(
    "ERR too many bytes change together: in a cluster at most 15 MiB in one slot; split the request, or use fewer keys with one tag",
));

/// The error for a write to a database that is at its limit (R93).
pub(crate) const OVER_LIMIT: Failure =
    Failure(Cow::Borrowed("OOM command not allowed when used memory > 'maxmemory'."));

/// The cluster is too old for pub/sub (R48).
pub(crate) const NO_MESSAGES: Failure =
    Failure(Cow::Borrowed("ERR pub/sub needs Ringcask 0.1.6 or later on all servers"));

/// The cluster is too old for the commands of Redis 7.4.
pub(crate) const NO_REDIS_74: Failure =
    Failure(Cow::Borrowed("ERR this command needs Ringcask 0.1.11 or later on all servers"));

/// The cluster is too old for geo commands, and those of Redis 8.
pub(crate) const NO_NEWER_COMMANDS: Failure =
    Failure(Cow::Borrowed("ERR this command needs Ringcask 0.1.13 or later on all servers"));

/// The cluster is too old for deleting or setting on a condition.
pub(crate) const NO_CONDITIONS: Failure =
    Failure(Cow::Borrowed("ERR this command needs Ringcask 0.1.14 or later on all servers"));

/// The cluster is too old for applications.
pub(crate) const NO_APPLICATIONS: Failure = Failure(Cow::Borrowed(
    "ERR applications need Ringcask 0.1.15 or later on all servers, and format level 8",
));

/// Returns the error for a key or a value of more than `len_max` bytes.
#[cold]
pub(crate) fn too_long(what: &str, len_max: usize) -> Failure {
    format!("ERR a {what} has at most {len_max} bytes").into()
}

/// Returns whether the cluster's format level is too low (R48). That refuses a whole request.
pub(crate) fn is_missing_level(failure: &Failure) -> bool {
    [Failure::NO_COLLECTIONS, NO_MESSAGES, NO_REDIS_74, NO_NEWER_COMMANDS, NO_CONDITIONS]
        .contains(failure)
}
