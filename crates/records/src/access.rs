//! The trait [`Records`], through which requests read and change records. To add a kind of access,
//! add a method here, and implement it in the execution paths that support it.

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
    /// All bytes of the string.
    Whole,
    /// Only the string's [outline](record_names::outlined_len): its length and expiry. The reader
    /// may still get all bytes.
    Outline,
}

/// A callback that receives the current value of a key.
pub type Look<'l> = &'l mut dyn FnMut(Option<Current<'_>>);

/// The records that an update reads and changes. In a cluster, an update that uses a key outside
/// its own slot is refused at the primary, and then runs as a transaction.
///
/// After any error the update is refused as a whole, whatever it replies.
pub trait Records {
    /// Returns the slot of a key.
    fn slot_of(&self, key: &[u8]) -> SlotId;

    /// Calls `look` with a key's newest value. A pending value may have expired.
    ///
    /// # Errors
    /// The reason why the update is refused.
    fn read(
        &mut self,
        slot: SlotId,
        key: &[u8],
        look: &mut dyn FnMut(Option<Current<'_>>),
    ) -> Result<(), Refusal>;

    /// Like `read`, but may pass only the [outline](record_names::outlined_len) of a long string.
    ///
    /// # Errors
    /// The reason why the update is refused.
    fn read_outline(
        &mut self,
        slot: SlotId,
        key: &[u8],
        look: &mut dyn FnMut(Option<Current<'_>>),
    ) -> Result<(), Refusal> {
        self.read(slot, key, look)
    }

    /// Returns the key's newest record, even if it is a tombstone, and whether the key has a value
    /// at `now_ms`. Reads no committed value, so it works even if the value is damaged. For a key
    /// without a record, the lsn is the one below which records may have vanished.
    ///
    /// # Errors
    /// The reason why the update is refused.
    fn newest(&mut self, slot: SlotId, key: &[u8], now_ms: u64) -> Result<Option<Entry>, Refusal>;

    /// Records a change of a key, which is applied when the update has ended. Call this at most
    /// once for each key.
    fn write(&mut self, slot: SlotId, key: &[u8], state: NewState);

    /// Marks the changes as reducing a backlog, so that they are accepted even when the disk is
    /// full (R65).
    fn mark_as_drain(&mut self) {}

    /// Returns the key's newest value as it is stored, even if it has expired. Only a primary can
    /// do this.
    ///
    /// # Errors
    /// The reason why the key cannot be read or written now. The update does not wait for a lock.
    fn peek(&mut self, _slot: SlotId, _key: &[u8]) -> Result<Option<Record>, Refusal> {
        Err(Refusal::NotResponsible)
    }

    /// Supplies the keyspace events for the changes in a slot. Call this at most once for each
    /// slot.
    fn announce(&mut self, _slot: SlotId, _announcement: Announcement) {}

    /// Returns whether a key's value has expired, and no write is about to change it. Only a
    /// primary knows this. Reads no value.
    fn may_expire(&mut self, _slot: SlotId, _key: &[u8], _now_ms: u64) -> bool {
        false
    }

    /// Returns whether a key may be evicted: its newest record is a committed value with this
    /// version, no write is about to change it, and the time is before `until_ms`. Only a primary
    /// knows this.
    fn may_evict(&mut self, _slot: SlotId, _key: &[u8], _version: Lsn, _until_ms: u64) -> bool {
        false
    }

    /// Returns the deadlines of a key's newest value, even if they have passed. Only a primary
    /// knows them. Reads no long value.
    ///
    /// # Errors
    /// The reason why the update is refused.
    fn deadlines(&mut self, _slot: SlotId, _key: &[u8]) -> Result<Deadlines, Refusal> {
        Ok(Deadlines::default())
    }

    /// Returns the slot's commit point. Whatever is written from now on gets a higher lsn.
    fn commit_point(&self, _slot: SlotId) -> Lsn {
        Lsn(0)
    }

    /// Hints that these pages will probably be read next, in this order. If one of them must be
    /// fetched from another server, the following pages are fetched with it.
    fn read_ahead(&mut self, _id: PagesId, _numbers: &[u64]) {}

    /// Declares that the update now needs a total of `len` bytes of memory, for its reply, its
    /// changes and its working data.
    ///
    /// # Errors
    /// The memory is not free. The update runs again when the memory is available.
    fn reserve(&mut self, _len: usize) -> Result<(), Refusal> {
        Ok(())
    }

    /// Returns the bytes of memory that are claimed for this update alone.
    fn claimed_len(&self) -> usize {
        0
    }

    /// Reports that the run lacks memory which other requests hold. Returns whether the run must
    /// end. If so, the run has no effect, and the request runs again in order to claim `len` bytes.
    fn exit_for_claim(&mut self, _len: usize) -> bool {
        self.exit(Exit::Size)
    }

    /// Returns the limits on the work that the run may do.
    fn allowance(&self) -> &Allowance {
        &Allowance::NOT_LONG
    }

    /// Reports why the run should not continue on this execution path. Returns whether the run must
    /// end. If so, the run has no effect, and the request runs again on a path that provides what
    /// it lacks.
    fn exit(&mut self, _why: Exit) -> bool {
        false
    }

    /// Locks the keys of a database that contain `needle`, including keys that do not exist yet,
    /// before they are listed or counted (R193). Returns the number of the attempt that holds the
    /// lock, or `None` if the run takes no lock. A list of keys that was made under an earlier
    /// attempt's number may be outdated.
    ///
    /// # Errors
    /// The reason why the run cannot continue.
    fn lock_listing(&mut self, _database: u8, _needle: &[u8]) -> Result<Option<u64>, Refusal> {
        Ok(None)
    }

    /// Calls `ask`, which waits for other servers, if the run may wait. Otherwise the run leaves
    /// its execution path (R88).
    ///
    /// # Errors
    /// The reason why the run cannot continue.
    fn ask_servers(&mut self, why: Exit, _ask: &mut dyn FnMut()) -> Result<(), Refusal> {
        Err(if self.exit(why) { Refusal::Left(why) } else { Refusal::CrossSlot })
    }

    /// Returns the conditions for which blocked clients wait on a key (R90).
    fn awaited(&self, _key: &[u8]) -> Vec<Bytes> {
        Vec::new()
    }

    /// Returns the latest time that the slot's writers have shown to clients, in microseconds since
    /// 1970 (R89).
    fn shown_us(&self) -> u64 {
        0
    }

    /// Notes the latest time that this run may show to its client.
    fn note_shown_time(&mut self, _shown_us: u64) {}

    /// Notes the processor time that the run's scripts have taken.
    fn note_script_time(&mut self, _time: Duration) {}
}

impl Extent {
    /// Calls `look` with this extent of a key's value, as [`Records::read`] does.
    ///
    /// # Errors
    /// The reason why the update is refused.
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
