//! Updates: functions from records to changes and a reply, such as adding to a counter, a
//! transaction or a script.
//!
//! The slot's primary runs an update under its lock, on the newest records, even those that are not
//! committed or not appended yet. So nothing comes between reading and writing, and nobody has to try
//! again, however many clients change a key.

use std::fmt;
use std::sync::Arc;

pub(crate) use records::Look;
use records::budget::Budget;
#[doc(inline)]
pub use records::{Current, Extent, NewState, Records};

use crate::storage::Storage;
use crate::types::{Lsn, Record, SlotId};

/// What changes are for. It matters only on a full disk (R65).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Purpose {
    /// Anything.
    #[default]
    Any,
    /// They work a backlog off, so they may use a share of the reserve.
    Drain,
}

/// An update. It has no side effects, because it may run more than once for a request.
pub trait Compute: fmt::Debug + Send + Sync {
    /// Returns how many bytes it takes in memory.
    fn byte_len(&self) -> usize;

    /// Runs the update of the operation for `key` in `slot`, and returns the reply to the client.
    fn run(&self, slot: SlotId, key: &[u8], records: &mut dyn Records) -> Vec<u8>;

    /// Returns the thresholds of its runs.
    fn budget(&self) -> &Budget {
        &Budget::USUAL
    }

    /// Returns whether the update may hold its primary's lock for long.
    fn may_run_long(&self) -> bool {
        false
    }

    /// Returns whether the update may run on an open batch, and join it (R197). It must then only
    /// read and write values, and show no version.
    fn may_share_batch(&self) -> bool {
        false
    }

    /// Returns whether the update is the try of a blocked client that has gone (R57).
    fn is_abandoned(&self) -> bool {
        false
    }

    /// Returns whether an earlier try of its request may still arrive (R24).
    fn is_retry(&self) -> bool {
        false
    }

    /// Returns until when its reply must be kept for a repetition, in milliseconds since 1970 (R47).
    /// `None` if the reply follows from the fact that it has changed something.
    fn reply_until_ms(&self) -> Option<u64> {
        None
    }

    /// Returns a number that stands for a reply, if there is one. A small one needs no record of its own.
    fn code_of(&self, _reply: &[u8]) -> Option<i64> {
        None
    }

    /// Returns the reply that a [number](Self::code_of) stands for.
    fn reply_of(&self, _code: i64) -> Vec<u8> {
        Vec::new()
    }

    /// Returns whether its reply is the string that it leaves under its key. If that lies in a
    /// single page, the short head is kept in place of the reply (R47).
    fn replies_with_string(&self) -> bool {
        false
    }

    /// Returns the reply that [such a string](Self::replies_with_string) stands for.
    fn reply_with_string(&self, _string: &[u8]) -> Vec<u8> {
        Vec::new()
    }
}

/// A shared [`Compute`]. Two are equal if they are the same object.
#[derive(Clone, Debug)]
pub struct Update(pub Arc<dyn Compute>);

impl PartialEq for Update {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for Update {}

/// Gives so much of a key's published value to `look`, as [`Storage::look_at`] does.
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

/// Returns so much of a pending record.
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
