//! The limits of lines and their parts.
//!
//! Each limit is checked before memory is allocated. The caller sets the lengths of keys and values in [`Limits`]. They must be
//! **at least as long as those that any server accepts from clients**, because a record that one server accepts and another refuses
//! can never be committed.

use protocol::Limits;

/// The longest secret in an opening, in bytes. No one types a longer one.
pub const SECRET_LEN_MAX: usize = 256;

/// The longest address in a registration, in bytes: the longest possible host name, with room for a port.
pub const ADDRESS_LEN_MAX: usize = 272;

/// The most servers in a beacon's list of leases. A ring cannot have more servers than slots.
pub const LEASE_COUNT_MAX: usize = 4096;

/// The most records in one chunk or one part of a report. This many records with only a request id take three quarters of
/// [`RECORDS_LEN_MAX`].
pub const RECORD_COUNT_MAX: usize = 262_144;

/// The most bytes, counted by [`Record::byte_len`](crate::Record::byte_len), of all records except the last and the largest in a chunk or one part
/// of a report. This is many times what senders use: they end one at about 64 KiB.
pub const RECORDS_LEN_MAX: usize = 16 << 20;

/// The most commit points in one message: one for each slot.
pub const COMMIT_COUNT_MAX: usize = 4096;

/// The most changes in one request to the coordinator: two for each slot.
pub const CHANGE_COUNT_MAX: usize = 8192;

/// The most loads in one request to the coordinator: one for each slot.
pub const LOAD_COUNT_MAX: usize = 4096;

/// The most waits in one request to the coordinator, and the most copies that it has dropped at
/// once: one for each slot.
pub const WAIT_COUNT_MAX: usize = 4096;

/// The most slots in a report of writes: one for each database.
pub(super) const PINNED_SLOT_COUNT_MAX: usize = record_names::STORED_DATABASE_COUNT as usize;

/// The longest change of the map, in bytes of JSON. A whole map with 4,096 slots of three members each and 1,000 servers takes
/// about a quarter of this.
pub const DELTA_LEN_MAX: usize = 8 << 20;

/// The longest gossip line except `push`, in bytes without its end. (For `push` see [`DELTA_LEN_MAX`].) The state machine sends at
/// most [`MESSAGE_LEN_MAX`](crate::gossip::settings::MESSAGE_LEN_MAX), and later versions may send more.
pub const GOSSIP_LEN_MAX: usize = 4096;

/// How many bytes of the other side's refusal are kept for an error's text.
pub const TOLD_LEN_MAX: usize = 256;

/// The longest opening line, in bytes without its end: two ids, and a secret with each byte escaped as `\xHH`.
pub const OPENING_LEN_MAX: usize = 2048;

/// The longest line to the coordinator, in bytes without its end. It has room for the most changes, loads and waits.
pub const TO_ECS_LEN_MAX: usize = 1 << 20;

/// The bytes of a line that have no limit of their own: verb, numbers, ids and spaces, rounded up.
const ROOM_LEN: usize = 512;

/// The longest line from the coordinator, in bytes without its end.
pub const FROM_ECS_LEN_MAX: usize = DELTA_LEN_MAX + ROOM_LEN;

/// Returns the longest line between servers, in bytes without its end: a record with the longest key and value and each byte
/// escaped as `\xHH`, or the longest change of the map.
#[must_use]
pub const fn message_len_max(limits: &Limits) -> usize {
    let record_len = limits.line_len_max();
    let len = if record_len > DELTA_LEN_MAX { record_len } else { DELTA_LEN_MAX };
    len.saturating_add(ROOM_LEN)
}
