//! Updates: functions from records to changes and a reply, such as adding to a counter, a
//! transaction or a script.
//!
//! The slot's primary runs an update under its lock, on the newest records, even those that are not
//! committed or not appended yet. So no other write comes between the update's reads and writes,
//! and no request has to retry, however many clients change a key.

use std::fmt;
use std::sync::Arc;

pub(crate) use records::Look;
use records::budget::Budget;
#[doc(inline)]
pub use records::{Current, Extent, NewState, Records};

use crate::storage::Storage;
use crate::types::{Lsn, Record, SlotId};

/// The purpose of changes, which matters only on a full disk (R65).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Purpose {
    /// Any purpose.
    #[default]
    Any,
    /// The changes reduce a backlog, so they may use a share of the reserve.
    Drain,
}

/// An update. It has no side effects, because it may run more than once for a request.
pub trait Compute: fmt::Debug + Send + Sync {
    /// Returns how many bytes the update takes in memory.
    fn byte_len(&self) -> usize;

    /// Runs the update of the operation for `key` in `slot`, and returns the reply to the client.
    fn run(&self, slot: SlotId, key: &[u8], records: &mut dyn Records) -> Vec<u8>;

    /// Returns the thresholds for the update's runs.
    fn budget(&self) -> &Budget {
        &Budget::USUAL
    }

    /// Returns whether the update may hold its primary's lock for long.
    fn may_run_long(&self) -> bool {
        false
    }

    /// Returns whether the update may run on an open batch, and join it (R197). Such an update must
    /// only read and write values, and must not reveal any version.
    fn may_share_batch(&self) -> bool {
        false
    }

    /// Returns whether the update is a try for a blocked client that has since gone away (R57).
    fn is_abandoned(&self) -> bool {
        false
    }

    /// Returns whether an earlier try of the update's request may still arrive (R24).
    fn is_retry(&self) -> bool {
        false
    }

    /// Returns the time until which the reply must be kept in case the request is repeated, in
    /// milliseconds since 1970 (R47). Returns `None` if the reply can be derived from the fact that
    /// the update changed something.
    fn reply_until_ms(&self) -> Option<u64> {
        None
    }

    /// Encodes a reply as a number, if that is possible. A reply with a small number can be kept
    /// without a separate record.
    fn code_of(&self, _reply: &[u8]) -> Option<i64> {
        None
    }

    /// Decodes a reply from its [number](Self::code_of).
    fn reply_of(&self, _code: i64) -> Vec<u8> {
        Vec::new()
    }

    /// Returns whether the reply is the string that the update stores under its key. If that string
    /// lies in a single page, its short head is kept instead of the reply (R47).
    fn replies_with_string(&self) -> bool {
        false
    }

    /// Builds the reply from the stored string, if `replies_with_string` returns `true`.
    fn reply_with_string(&self, _string: &[u8]) -> Vec<u8> {
        Vec::new()
    }
}

/// A shared [`Compute`]. Two updates are equal if they are the same object.
#[derive(Clone, Debug)]
pub struct Update(pub Arc<dyn Compute>);

impl PartialEq for Update {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for Update {}

/// Calls `look` with the given extent of a key's published value, as [`Storage::look_at`] does.
#[inline]
pub(crate) fn look_at_extent(
    storage: &mut dyn Storage,
    extent: Extent,
    slot: SlotId,
    key: &[u8],
    look: Look<'_>,
) -> bool {
    match extent {
        Extent::Whole => storage.look_at(slot, key, look),
        Extent::Outline => storage.look_at_outline(slot, key, look),
    }
}

/// Returns a pending record with the given extent of its value.
pub(crate) fn read_pending_extent(
    storage: &dyn Storage,
    extent: Extent,
    slot: SlotId,
    lsn: Lsn,
    key: &[u8],
) -> Option<Record> {
    match extent {
        Extent::Whole => storage.read_pending(slot, lsn, key),
        Extent::Outline => storage.read_pending_outline(slot, lsn, key),
    }
}
