//! Updates: functions from records to changes and a reply, such as adding to a counter, a
//! transaction or a script.
//!
//! The slot's primary runs an update in the same step in which it appends the changes, on the newest
//! records, even pending ones. So nothing comes between reading and writing, and nobody has to try
//! again, however many clients change a key.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use budget::{Allowance, Budget, Exit};
use names::{Deadlines, PagesId};

use crate::event::Refusal;
use crate::feed::Announcement;
use crate::storage::Storage;
use crate::storage_types::Entry;
use crate::types::{Bytes, Lsn, Record, SlotId};

/// The present value of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Current<'a> {
    /// The value.
    pub value: &'a [u8],
    /// When it expires, in milliseconds since 1970-01-01 UTC. `None` means never.
    pub expires_at_ms: Option<u64>,
    /// The lsn of its record.
    pub version: Lsn,
}

/// How much of a long string a reader needs.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Extent {
    /// Its bytes.
    Whole,
    /// Its [outline](names::outlined_len). A reader may get the bytes all the same.
    Outline,
}

/// Takes the present value of a key.
pub(crate) type Look<'l> = &'l mut dyn FnMut(Option<Current<'_>>);

/// The new state of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NewState {
    /// As before. Nothing is written.
    Same,
    /// A value.
    Value {
        /// The value.
        value: Vec<u8>,
        /// When it expires, in milliseconds since 1970-01-01 UTC. `None` means never.
        expires_at_ms: Option<u64>,
    },
    /// No value.
    Absent,
}

/// What changes are for. It matters only on a full disk (R65).
#[doc(hidden)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Purpose {
    /// Anything.
    #[default]
    Any,
    /// They work a backlog off, so they may use a share of the reserve.
    Drain,
}

/// The result of [`Compute::compute`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Updated {
    /// The key's new state.
    pub state: NewState,
    /// The reply to the client, in the client's own form.
    pub reply: Vec<u8>,
}

/// The records that an update reads and changes. One that leaves its own slot in a cluster is refused
/// at the primary, and then runs as a [transaction](crate::txn).
///
/// After any error the update is refused as a whole, whatever it replies.
pub trait Records {
    /// Returns the slot of a key.
    fn slot_of(&self, key: &[u8]) -> SlotId;

    /// Gives a key's newest value to `look`. A pending one may have expired.
    ///
    /// # Errors
    /// Why the update is refused.
    fn read(
        &mut self,
        slot: SlotId,
        key: &[u8],
        look: &mut dyn FnMut(Option<Current<'_>>),
    ) -> Result<(), Refusal>;

    /// Does the same, but may give the [outline](names::outlined_len) of a long string.
    ///
    /// # Errors
    /// Why the update is refused.
    #[doc(hidden)]
    fn read_outline(
        &mut self,
        slot: SlotId,
        key: &[u8],
        look: &mut dyn FnMut(Option<Current<'_>>),
    ) -> Result<(), Refusal> {
        self.read(slot, key, look)
    }

    /// Returns the key's newest record, a tombstone too, and whether it has a value at `now_ms`. It
    /// reads no committed value, so it works for a damaged one. A key without a record has the lsn below
    /// which records may have vanished.
    ///
    /// # Errors
    /// Why the update is refused.
    fn newest(&mut self, slot: SlotId, key: &[u8], now_ms: u64) -> Result<Option<Entry>, Refusal>;

    /// Changes a key when the update has ended. Call it at most once for each key.
    fn write(&mut self, slot: SlotId, key: &[u8], state: NewState);

    /// Says that the changes work a backlog off, so that a full disk takes them (R65).
    #[doc(hidden)]
    fn mark_as_drain(&mut self) {}

    /// Returns the key's newest value as it is stored, even if it has expired. Only a primary can.
    ///
    /// # Errors
    /// Why the key cannot be read or written now. The update does not wait for a lock.
    fn peek(&mut self, _slot: SlotId, _key: &[u8]) -> Result<Option<Record>, Refusal> {
        Err(Refusal::NotResponsible)
    }

    /// Gives the events of the changes in a slot. Call it at most once for each slot.
    #[doc(hidden)]
    fn announce(&mut self, _slot: SlotId, _announcement: Announcement) {}

    /// Returns whether a key's value has expired, and nobody is about to change it. Only a primary
    /// knows. It reads no value.
    #[doc(hidden)]
    fn may_expire(&mut self, _slot: SlotId, _key: &[u8], _now_ms: u64) -> bool {
        false
    }

    /// Returns whether a key's newest record is a committed value of this version, which nobody is
    /// about to change, and whether the time is before `until_ms`. Only a primary knows.
    #[doc(hidden)]
    fn may_evict(&mut self, _slot: SlotId, _key: &[u8], _version: Lsn, _until_ms: u64) -> bool {
        false
    }

    /// Returns the deadlines of a key's newest value, even if they have passed. Only a primary knows
    /// them, and it tells them from format level 6 on. It reads no long value.
    ///
    /// # Errors
    /// Why the update is refused.
    #[doc(hidden)]
    fn deadlines(&mut self, _slot: SlotId, _key: &[u8]) -> Result<Deadlines, Refusal> {
        Ok(Deadlines::default())
    }

    /// Returns the slot's commit point. Whatever is written from now on gets a higher lsn.
    fn commit_point(&self, _slot: SlotId) -> Lsn {
        Lsn(0)
    }

    /// Says that these pages will probably be read next, in this order. If one of them must come
    /// from another server, those behind it come with it.
    #[doc(hidden)]
    fn read_ahead(&mut self, _id: PagesId, _numbers: &[u64]) {}

    /// Says that the update now needs `len` bytes of memory in all, for its reply, its changes and
    /// what it works on.
    ///
    /// # Errors
    /// The memory is not free. The update runs again when it is.
    #[doc(hidden)]
    fn reserve(&mut self, _len: usize) -> Result<(), Refusal> {
        Ok(())
    }

    /// Returns what the run may spend.
    #[doc(hidden)]
    fn allowance(&self) -> &Allowance {
        &Allowance::NOT_LONG
    }

    /// Says why the run should not go on here. Returns whether it ends. It then counts for nothing,
    /// and the request runs again where it has what it lacks.
    #[doc(hidden)]
    fn exit(&mut self, _why: Exit) -> bool {
        false
    }

    /// Says that the update needs more time. Returns whether it will get that. This run then counts
    /// for nothing.
    fn leave(&mut self) -> bool {
        self.exit(Exit::Time)
    }

    /// Calls `ask`, which waits for other servers, if the run may wait. Otherwise it leaves (R88).
    ///
    /// # Errors
    /// Why the run cannot go on.
    #[doc(hidden)]
    fn ask_servers(&mut self, why: Exit, _ask: &mut dyn FnMut()) -> Result<(), Refusal> {
        Err(if self.exit(why) { Refusal::NeedsLocks } else { Refusal::CrossSlot })
    }

    /// Returns what blocked clients want of a key (R90).
    #[doc(hidden)]
    fn awaited(&self, _key: &[u8]) -> Vec<Bytes> {
        Vec::new()
    }

    /// Returns the latest time that writers of the slot have shown, in microseconds since 1970 (R89).
    #[doc(hidden)]
    fn shown_us(&self) -> u64 {
        0
    }

    /// Notes the latest time that this run may show.
    #[doc(hidden)]
    fn note_shown_time(&mut self, _shown_us: u64) {}

    /// Notes the processor time that the run's scripts have taken.
    #[doc(hidden)]
    fn note_script_time(&mut self, _time: Duration) {}
}

/// An update. It has no side effects, because it may run more than once for a request.
pub trait Compute: fmt::Debug + Send + Sync {
    /// Returns how many bytes it takes in memory.
    fn byte_len(&self) -> usize;

    /// Runs the update of the operation for `key` in `slot`, and returns the reply to the client.
    ///
    /// The default calls [`compute`](Self::compute), or [`compute_several`](Self::compute_several)
    /// if there are [`keys`](Self::keys).
    fn run(&self, slot: SlotId, key: &[u8], records: &mut dyn Records) -> Vec<u8> {
        let several = self.keys();
        let keys = if several.is_empty() { &[key][..] } else { &several };
        let mut found = vec![None; keys.len()];
        for (key, found) in keys.iter().zip(&mut found) {
            let mut copy = |current: Option<Current<'_>>| {
                *found = current.map(|it| (it.value.to_vec(), it.expires_at_ms, it.version));
            };
            if records.read(slot, key, &mut copy).is_err() {
                return Vec::new();
            }
        }
        let current = found.iter().map(|found| {
            let (value, expires_at_ms, version) = found.as_ref()?;
            Some(Current { value, expires_at_ms: *expires_at_ms, version: *version })
        });
        let (states, reply) = if several.is_empty() {
            let Updated { state, reply } = self.compute(current.flatten().next());
            (vec![state], reply)
        } else {
            self.compute_several(&current.collect::<Vec<_>>())
        };
        keys.iter().zip(states).for_each(|(key, state)| records.write(slot, key, state));
        reply
    }

    /// Returns the thresholds of its runs.
    #[doc(hidden)]
    fn budget(&self) -> &Budget {
        &Budget::USUAL
    }

    /// Returns whether it is a script or a transaction, which may take long even for one key.
    fn is_script(&self) -> bool {
        !self.keys().is_empty()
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

    /// Returns the new state of the only key, and the reply. New code implements [`run`](Self::run).
    fn compute(&self, _current: Option<Current<'_>>) -> Updated {
        Updated { state: NewState::Same, reply: Vec::new() }
    }

    /// Returns the keys for [`compute_several`](Self::compute_several). All must be in one slot.
    fn keys(&self) -> Vec<&[u8]> {
        Vec::new()
    }

    /// Returns the new states of [`keys`](Self::keys) in their order, and the reply. New code
    /// implements [`run`](Self::run).
    fn compute_several(&self, _current: &[Option<Current<'_>>]) -> (Vec<NewState>, Vec<u8>) {
        (Vec::new(), Vec::new())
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

impl Extent {
    /// Gives so much of a key's published value to `look`, as [`Storage::look_at`] does.
    #[inline]
    pub(crate) fn look_at(
        self,
        storage: &mut dyn Storage,
        slot: SlotId,
        key: &[u8],
        look: Look<'_>,
    ) -> bool {
        match self {
            Self::Whole => storage.look_at(slot, key, look),
            Self::Outline => storage.look_at_outline(slot, key, look),
        }
    }

    /// Returns so much of a pending record.
    pub(crate) fn read_pending(
        self,
        storage: &dyn Storage,
        slot: SlotId,
        lsn: Lsn,
        key: &[u8],
    ) -> Option<Record> {
        match self {
            Self::Whole => storage.read_pending(slot, lsn, key),
            Self::Outline => storage.read_pending_outline(slot, lsn, key),
        }
    }

    /// Gives so much of a key's value to `look`, as [`Records::read`] does.
    ///
    /// # Errors
    /// Why the update is refused.
    #[inline]
    pub fn read(
        self,
        records: &mut dyn Records,
        slot: SlotId,
        key: &[u8],
        look: &mut dyn FnMut(Option<Current<'_>>),
    ) -> Result<(), Refusal> {
        match self {
            Self::Whole => records.read(slot, key, look),
            Self::Outline => records.read_outline(slot, key, look),
        }
    }
}

impl NewState {
    /// Returns the value and its expiry for a record.
    pub(crate) fn parts(&self) -> (Option<&[u8]>, Option<u64>) {
        match self {
            Self::Value { value, expires_at_ms } => (Some(value), *expires_at_ms),
            Self::Same | Self::Absent => (None, None),
        }
    }
}

impl Record {
    /// Returns the value as an update sees it.
    pub(crate) fn current(&self) -> Option<Current<'_>> {
        let value = self.value.as_deref()?;
        Some(Current { value, expires_at_ms: self.expires_at_ms, version: self.lsn })
    }
}
