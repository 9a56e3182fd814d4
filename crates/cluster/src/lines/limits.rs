//! Size limits for the lines between servers, and for their parts.
//!
//! Each limit is checked before memory is allocated. The caller sets the maximum lengths of keys
//! and values in [`Limits`]. These must be **at least as large as what any server accepts from
//! clients**, because a record that one server accepts and another refuses can never be committed.

use protocol::Limits;

/// The longest secret in a handshake, in bytes. No one types a longer one.
pub const SECRET_LEN_MAX: usize = 256;

/// The longest address in a registration, in bytes: the longest possible host name, with room for a port.
pub const ADDRESS_LEN_MAX: usize = 272;

/// The most servers in a lease renewal's list of leases. A ring cannot have more servers than
/// slots.
pub const LEASE_COUNT_MAX: usize = 4096;

/// The most records in one chunk or one part of a report. If each has only a request id, this many
/// records take three quarters of [`RECORDS_LEN_MAX`].
pub const RECORD_COUNT_MAX: usize = 262_144;

/// The most bytes of records in a chunk or in one part of a report, as
/// [`Record::byte_len`](crate::Record::byte_len) counts them. Neither the last record nor the
/// largest record counts. This is many times what senders use: they end a chunk or a part at about
/// 64 KiB.
pub const RECORDS_LEN_MAX: usize = 16 << 20;

/// The most commit points in one message: one for each slot.
pub const COMMIT_COUNT_MAX: usize = 4096;

/// The most changes in one request to the coordinator: two for each slot.
pub const CHANGE_COUNT_MAX: usize = 8192;

/// The most loads in one request to the coordinator: one for each slot.
pub const LOAD_COUNT_MAX: usize = 4096;

/// The most waits in one request to the coordinator, and the most unfinished copies that the
/// coordinator tells a server to drop at once: one for each slot.
pub const WAIT_COUNT_MAX: usize = 4096;

/// The most slots in a report of writes: one for each database.
pub(super) const PINNED_SLOT_COUNT_MAX: usize = record_names::STORED_DATABASE_COUNT as usize;

/// The longest change of the map, in bytes of JSON. A whole map with 4,096 slots of three members each and 1,000 servers takes
/// about a quarter of this.
pub const DELTA_LEN_MAX: usize = 8 << 20;

/// The longest gossip line except `push`, in bytes without the LF. (For `push` see
/// `DELTA_LEN_MAX`.) The state machine sends at most
/// [`MESSAGE_LEN_MAX`](crate::gossip::settings::MESSAGE_LEN_MAX), but later versions may send more.
pub const GOSSIP_LEN_MAX: usize = 4096;

/// How many bytes of the other side's refusal are kept for an error's text.
pub const REFUSAL_TEXT_LEN_MAX: usize = 256;

/// The longest handshake line, in bytes without the LF: two ids, and a secret with each byte
/// escaped as `\xHH`.
pub const OPENING_LEN_MAX: usize = 2048;

/// The longest line to the coordinator, in bytes without the LF. It fits the maximum numbers of
/// changes, loads and waits.
pub const TO_ECS_LEN_MAX: usize = 1 << 20;

/// An allowance for the parts of a line that have no limit of their own: message name, numbers, ids
/// and spaces, rounded up.
const FIXED_PARTS_LEN: usize = 512;

/// The longest line from the coordinator, in bytes without the LF.
pub const FROM_ECS_LEN_MAX: usize = DELTA_LEN_MAX + FIXED_PARTS_LEN;

/// Returns the maximum length of a line between servers, in bytes without the LF. The longest line
/// is either a record with the longest key and value and each byte escaped as `\xHH`, or the
/// longest change of the map.
#[must_use]
pub const fn message_len_max(limits: &Limits) -> usize {
    let record_len = limits.line_len_max();
    let len = if record_len > DELTA_LEN_MAX { record_len } else { DELTA_LEN_MAX };
    len.saturating_add(FIXED_PARTS_LEN)
}
