//! The read path: a request runs on this server's copies, without any lock (R87).
//!
//! Each slot's read permit must remain valid from the first record to the end of the run. A change
//! of several records withdraws the permit (R53), so a collection is read at a single point in
//! time. If the run reads several keys, it checks afterwards that none has a new version or has
//! become pending (R45).

use hashring::Ring;
use record_names::{is_page, slot_token_of};
use records::budget::{Allowance, Exit, Spent};
use smallvec::SmallVec;

use crate::event::Refusal;
use crate::permit::{PermitSnapshot, Permits};
use crate::rules::expiry;
use crate::storage_types::Entry;
use crate::types::{SlotId, Time};
use crate::update::{Compute, Current, Extent, Look, NewState, Records};

/// Keys of up to this many bytes are noted without an allocation.
const SHORT_KEY_LEN: usize = 64;

/// Why a read has no reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unanswered {
    /// This server may not answer now, or must first reserve memory for the request.
    NotNow,
    /// The request needs a batch.
    Left(Exit),
}

/// A server's published records. They may change between any two calls.
pub trait Copies {
    /// Returns the time of the lease clock.
    fn now(&self) -> Time;

    /// Returns the time by which values expire.
    fn now_ms(&self) -> u64;

    /// Returns a record's live value.
    ///
    /// # Errors
    /// The record has more than `len_max` bytes, or cannot be read.
    fn value(
        &mut self,
        slot: SlotId,
        name: &[u8],
        len_max: usize,
    ) -> Result<Option<Current<'_>>, Unanswered>;

    /// Like `value`, but may return only the [outline](record_names::outlined_len) of a long
    /// string.
    ///
    /// # Errors
    /// As [`value`](Self::value).
    fn outline(
        &mut self,
        slot: SlotId,
        key: &[u8],
        len_max: usize,
    ) -> Result<Option<Current<'_>>, Unanswered> {
        self.value(slot, key, len_max)
    }

    /// Returns a key's version, and whether it has a value.
    ///
    /// # Errors
    /// The record cannot be read, or has just expired (R76).
    fn version(&self, slot: SlotId, key: &[u8]) -> Result<Entry, Unanswered>;

    /// Returns whether the slot's visible writes are durable.
    fn is_durable(&self, slot: SlotId) -> bool;
}

/// The environment in which a read runs.
pub struct Reader<'a> {
    /// The records.
    pub copies: &'a mut dyn Copies,
    /// The server's permits.
    pub permits: &'a Permits,
    /// The ring of the server's map.
    pub ring: &'a Ring,
    /// What the run may spend.
    pub allowance: Allowance,
}

/// A key as the run has seen it.
struct Seen {
    slot: SlotId,
    key: SmallVec<u8, SHORT_KEY_LEN>,
    entry: Entry,
}

struct ReadRun<'a> {
    reader: Reader<'a>,
    first_slot: SlotId,
    first_key: &'a [u8],
    begun_at: Time,
    /// The permits that the run has used. A slot appears again if the run has returned to it.
    permits: SmallVec<(SlotId, PermitSnapshot), 1>,
    seen: SmallVec<Seen, 1>,
    spent: Spent,
    failure: Option<Unanswered>,
}

impl<'a> Reader<'a> {
    /// Runs a request whose first key is `key` in `slot`, and returns its reply.
    ///
    /// # Errors
    /// The run has no result, and must be discarded.
    pub fn run(
        self,
        slot: SlotId,
        key: &'a [u8],
        request: &dyn Compute,
    ) -> Result<Vec<u8>, Unanswered> {
        let mut run = ReadRun {
            begun_at: self.copies.now(),
            reader: self,
            first_slot: slot,
            first_key: key,
            permits: SmallVec::new(),
            seen: SmallVec::new(),
            spent: Spent::default(),
            failure: None,
        };
        let reply = request.run(slot, key, &mut run);
        if let Some(failure) = run.failure {
            return Err(failure);
        }
        if run.is_valid() { Ok(reply) } else { Err(Unanswered::NotNow) }
    }
}

impl ReadRun<'_> {
    /// Returns whether everything that the run has read was the state at a single point in time.
    fn is_valid(&self) -> bool {
        let Reader { copies, permits, .. } = &self.reader;
        let is_same = |seen: &Seen| {
            let is_covered = permits.covers(seen.slot, &seen.key)
                || mutant!("a validation that overlooks a pending key");
            is_covered && copies.version(seen.slot, &seen.key) == Ok(seen.entry)
        };
        if self.seen.len() > 1
            && !self.seen.iter().all(is_same)
            && !mutant!("a read of several keys that is not validated")
        {
            return false;
        }
        let placements = permits.placements();
        if !self.seen.iter().all(|seen| placements.admits(&seen.key)) {
            return false;
        }
        // Check the permits last, with a fresh time, because the thread may have been paused for
        // longer than a lease (R13).
        let now = copies.now();
        self.permits
            .iter()
            .all(|(slot, permit)| copies.is_durable(*slot) && permits.confirm(*permit, now))
    }

    /// Calls `work` for a record under its slot's permit. After a failure all further calls fail
    /// too.
    fn in_slot<T>(
        &mut self,
        slot: SlotId,
        name: &[u8],
        work: impl FnOnce(&mut Self) -> Result<T, Unanswered>,
    ) -> Result<T, Refusal> {
        if self.failure.is_none() {
            match self.take_permit(slot, name).and_then(|()| work(self)) {
                Ok(done) => return Ok(done),
                Err(failure) => self.failure = Some(failure),
            }
        }
        // No client sees this refusal.
        Err(Refusal::Stopped)
    }

    fn take_permit(&mut self, slot: SlotId, name: &[u8]) -> Result<(), Unanswered> {
        if self.permits.last().is_none_or(|(last, _)| *last != slot) {
            let permit = self.reader.permits.snapshot(slot, self.begun_at);
            self.permits.push((slot, permit.ok_or(Unanswered::NotNow)?));
        }
        if self.reader.permits.covers(slot, name) { Ok(()) } else { Err(Unanswered::NotNow) }
    }

    fn read_key(
        &mut self,
        extent: Extent,
        slot: SlotId,
        key: &[u8],
        look: &mut dyn FnMut(Option<Current<'_>>),
    ) -> Result<(), Unanswered> {
        let Reader { copies, allowance, .. } = &mut self.reader;
        let now_ms = copies.now_ms();
        let current = match extent {
            Extent::Whole => copies.value(slot, key, allowance.memory_len)?,
            Extent::Outline => copies.outline(slot, key, allowance.memory_len)?,
        };
        let entry = match current {
            // Leave a hash with an expired field to the primary. Only the primary knows whether a
            // renewal of the field is under way (R76).
            Some(current) if expiry::has_expired_field(current.value, now_ms) => {
                return Err(Unanswered::NotNow);
            }
            Some(current) => {
                self.spent.add_record(current.value.len());
                look(Some(current));
                Entry { lsn: current.version, is_live: true }
            }
            None => {
                let entry = copies.version(slot, key)?;
                if entry.is_live {
                    return Err(Unanswered::NotNow);
                }
                look(None);
                entry
            }
        };
        self.note(slot, key, entry)
    }

    /// Records a key's state for the validation. These notes count against the memory limit, like
    /// the reply.
    fn note(&mut self, slot: SlotId, key: &[u8], entry: Entry) -> Result<(), Unanswered> {
        if size_of_val(&self.seen[..]) > self.reader.allowance.memory_len {
            return Err(Unanswered::NotNow);
        }
        self.seen.push(Seen { slot, key: SmallVec::from(key), entry });
        Ok(())
    }

    fn read_page(
        &mut self,
        slot: SlotId,
        name: &[u8],
        look: &mut dyn FnMut(Option<Current<'_>>),
    ) -> Result<(), Unanswered> {
        let Reader { copies, allowance, .. } = &mut self.reader;
        // A missing page fails the read: a sweep may have deleted the page since the collection's
        // head was read.
        let page = copies.value(slot, name, allowance.memory_len)?.ok_or(Unanswered::NotNow)?;
        self.spent.add_page(page.value.len());
        look(Some(page));
        Ok(())
    }

    /// Calls `look` with the given extent of a record's value.
    #[inline]
    fn read_to(
        &mut self,
        extent: Extent,
        slot: SlotId,
        name: &[u8],
        look: Look<'_>,
    ) -> Result<(), Refusal> {
        self.in_slot(slot, name, |run| {
            if is_page(name) {
                run.read_page(slot, name, look)?;
            } else {
                run.read_key(extent, slot, name, look)?;
            }
            if run.spent.exceeds(&run.reader.allowance) {
                return Err(Unanswered::Left(Exit::Size));
            }
            Ok(())
        })
    }
}

impl Records for ReadRun<'_> {
    fn slot_of(&self, key: &[u8]) -> SlotId {
        if key == self.first_key {
            self.first_slot
        } else {
            self.reader.ring.slot_of(slot_token_of(key))
        }
    }

    fn read(&mut self, slot: SlotId, key: &[u8], look: Look<'_>) -> Result<(), Refusal> {
        self.read_to(Extent::Whole, slot, key, look)
    }

    fn read_outline(&mut self, slot: SlotId, key: &[u8], look: Look<'_>) -> Result<(), Refusal> {
        self.read_to(Extent::Outline, slot, key, look)
    }

    fn newest(&mut self, slot: SlotId, key: &[u8], _: u64) -> Result<Option<Entry>, Refusal> {
        self.in_slot(slot, key, |run| {
            let entry = run.reader.copies.version(slot, key)?;
            run.note(slot, key, entry)?;
            Ok(Some(entry))
        })
    }

    fn write(&mut self, _: SlotId, _: &[u8], _: NewState) {
        self.failure.get_or_insert(Unanswered::NotNow);
    }

    fn reserve(&mut self, len: usize) -> Result<(), Refusal> {
        if len > self.reader.allowance.memory_len {
            self.failure.get_or_insert(Unanswered::NotNow);
            return Err(Refusal::Stopped);
        }
        Ok(())
    }

    fn allowance(&self) -> &Allowance {
        &self.reader.allowance
    }

    fn exit(&mut self, why: Exit) -> bool {
        self.failure.get_or_insert(Unanswered::Left(why));
        true
    }
}
