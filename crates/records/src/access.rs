//! The trait [`Records`]. A new kind of access is a method here, and in the ways that support it.

use std::time::Duration;

use bitcask::Lsn;
use hashring::SlotId;
use record_names::{Deadlines, PagesId};

use crate::announcement::Announcement;
use crate::budget::{Allowance, Exit};
use crate::record::{Bytes, Current, Entry, NewState, Record};
use crate::refusal::Refusal;

/// How much of a long string a reader needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Extent {
    /// Its bytes.
    Whole,
    /// Its [outline](record_names::outlined_len). A reader may get the bytes all the same.
    Outline,
}

/// Takes the present value of a key.
pub type Look<'l> = &'l mut dyn FnMut(Option<Current<'_>>);

/// The records that an update reads and changes. One that leaves its own slot in a cluster is refused
/// at the primary, and then runs as a transaction.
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

    /// Does the same, but may give the [outline](record_names::outlined_len) of a long string.
    ///
    /// # Errors
    /// Why the update is refused.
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
    fn mark_as_drain(&mut self) {}

    /// Returns the key's newest value as it is stored, even if it has expired. Only a primary can.
    ///
    /// # Errors
    /// Why the key cannot be read or written now. The update does not wait for a lock.
    fn peek(&mut self, _slot: SlotId, _key: &[u8]) -> Result<Option<Record>, Refusal> {
        Err(Refusal::NotResponsible)
    }

    /// Gives the events of the changes in a slot. Call it at most once for each slot.
    fn announce(&mut self, _slot: SlotId, _announcement: Announcement) {}

    /// Returns whether a key's value has expired, and nobody is about to change it. Only a primary
    /// knows. It reads no value.
    fn may_expire(&mut self, _slot: SlotId, _key: &[u8], _now_ms: u64) -> bool {
        false
    }

    /// Returns whether a key's newest record is a committed value of this version, which nobody is
    /// about to change, and whether the time is before `until_ms`. Only a primary knows.
    fn may_evict(&mut self, _slot: SlotId, _key: &[u8], _version: Lsn, _until_ms: u64) -> bool {
        false
    }

    /// Returns the deadlines of a key's newest value, even if they have passed. Only a primary knows
    /// them. It reads no long value.
    ///
    /// # Errors
    /// Why the update is refused.
    fn deadlines(&mut self, _slot: SlotId, _key: &[u8]) -> Result<Deadlines, Refusal> {
        Ok(Deadlines::default())
    }

    /// Returns the slot's commit point. Whatever is written from now on gets a higher lsn.
    fn commit_point(&self, _slot: SlotId) -> Lsn {
        Lsn(0)
    }

    /// Says that these pages will probably be read next, in this order. If one of them must come
    /// from another server, those behind it come with it.
    fn read_ahead(&mut self, _id: PagesId, _numbers: &[u64]) {}

    /// Says that the update now needs `len` bytes of memory in all, for its reply, its changes and
    /// what it works on.
    ///
    /// # Errors
    /// The memory is not free. The update runs again when it is.
    fn reserve(&mut self, _len: usize) -> Result<(), Refusal> {
        Ok(())
    }

    /// Returns the bytes of memory that are claimed for this update alone.
    fn claimed_len(&self) -> usize {
        0
    }

    /// Says that the run has lacked memory which others hold. Returns whether it ends. It then
    /// counts for nothing, and the request runs again on its way to a claim of `len` bytes.
    fn exit_for_claim(&mut self, _len: usize) -> bool {
        self.exit(Exit::Size)
    }

    /// Returns what the run may spend.
    fn allowance(&self) -> &Allowance {
        &Allowance::NOT_LONG
    }

    /// Says why the run should not go on here. Returns whether it ends. It then counts for nothing,
    /// and the request runs again where it has what it lacks.
    fn exit(&mut self, _why: Exit) -> bool {
        false
    }

    /// Locks the keys of a database that contain `needle`, also those that do not exist, before they
    /// are listed or counted (R193). Returns the number of the attempt that holds the lock, or `None`
    /// if the run takes none. What was listed under another number may be outdated.
    ///
    /// # Errors
    /// Why the run cannot go on.
    fn lock_listing(&mut self, _database: u8, _needle: &[u8]) -> Result<Option<u64>, Refusal> {
        Ok(None)
    }

    /// Calls `ask`, which waits for other servers, if the run may wait. Otherwise it leaves (R88).
    ///
    /// # Errors
    /// Why the run cannot go on.
    fn ask_servers(&mut self, why: Exit, _ask: &mut dyn FnMut()) -> Result<(), Refusal> {
        Err(if self.exit(why) { Refusal::Left(why) } else { Refusal::CrossSlot })
    }

    /// Returns what blocked clients want of a key (R90).
    fn awaited(&self, _key: &[u8]) -> Vec<Bytes> {
        Vec::new()
    }

    /// Returns the latest time that writers of the slot have shown, in microseconds since 1970 (R89).
    fn shown_us(&self) -> u64 {
        0
    }

    /// Notes the latest time that this run may show.
    fn note_shown_time(&mut self, _shown_us: u64) {}

    /// Notes the processor time that the run's scripts have taken.
    fn note_script_time(&mut self, _time: Duration) {}
}

impl Extent {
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
