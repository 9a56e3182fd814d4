//! The fast path for writes to slots that no other server holds. Such a record needs no
//! acknowledgement, so it is committed as soon as it is written.
//!
//! The records are collected while a thread holds the state machine's lock, and written together
//! before it releases the lock. From then on readers see them; until then, look-ups inside the
//! state machine find them here. If they cannot be written, no client has had a reply yet, and the
//! replies become *unknown*, or refusals where they report no write.

use bitcask::reserved::is_clearing;
use bitcask::{EntryInfo, Error, Found, Prepared, SlotId, Store, Write};

use crate::simulation;

/// The number of slots in one word of the bit set.
const WORD_LEN: u16 = 64;

/// The number of words in the bit set of slots.
const WORD_COUNT: usize = (bitcask::SLOT_COUNT / WORD_LEN) as usize;

/// The maximum bytes that are staged before they are written. Beyond this size, one large write is
/// no faster than two.
const LEN_MAX: usize = 1 << 20;

/// The maximum number of staged records. A look-up of a key's newest state may have to search them
/// all.
const COUNT_MAX: usize = 256;

/// The staged records.
#[derive(Debug)]
pub(crate) struct ImmediateCommits {
    /// The encoded records. `None` at first and during a flush, because an empty placeholder would
    /// allocate.
    prepared: Option<Prepared>,
    /// A bit for each slot with staged records.
    slots: Box<[u64; WORD_COUNT]>,
    /// Whether a flush has failed since the host last asked.
    is_lost: bool,
}

impl Default for ImmediateCommits {
    fn default() -> Self {
        Self { prepared: None, slots: Box::new([0; WORD_COUNT]), is_lost: false }
    }
}

impl ImmediateCommits {
    /// Stages a record, the newest of its slot. Returns whether the staged records should be
    /// written now.
    ///
    /// # Errors
    /// The errors of [`Store::prepare`]. The record is then not staged.
    pub(crate) fn add(&mut self, store: &Store, write: &Write<'_>) -> Result<bool, Error> {
        let prepared = self.prepared.get_or_insert_with(Prepared::none);
        store.prepare_more(prepared, write)?;
        simulation::with(|it| it.note_staged(std::slice::from_ref(write)));
        let index = write.slot.index();
        if let Some(word) = self.slots.get_mut(usize::from(index / WORD_LEN)) {
            *word |= 1 << (index % WORD_LEN);
        }
        let is_enough = prepared.len_max() >= LEN_MAX || prepared.count() >= COUNT_MAX;
        // A clearing deletes all of a database's keys in its slot (R50). Look-ups of those keys
        // would miss it while it is staged, so it is written at once.
        Ok(is_enough || is_clearing(write.key))
    }

    /// Writes several records so that a crash leaves all of them or none, and makes them visible.
    ///
    /// # Errors
    /// As [`add`](Self::add) and [`flush`](Self::flush).
    pub(crate) fn commit_atomic_batch(
        &mut self,
        store: &Store,
        writes: &[Write<'_>],
    ) -> Result<(), Error> {
        self.flush(store)?;
        let memory = self.prepared.take().unwrap_or_else(Prepared::none);
        let mut batch = store.prepare_behind(memory, writes)?;
        if !mutant!("a batch committed record by record") {
            batch.group(0..writes.len());
        }
        self.prepared = Some(batch);
        simulation::with(|it| it.note_staged(writes));
        self.flush(store)
    }

    /// Returns a key's value according to the staged records. The outer `None` means that no record
    /// is staged for the key.
    pub(crate) fn get(&self, slot: SlotId, key: &[u8]) -> Option<Option<Found<'_>>> {
        self.has(slot).then(|| self.prepared.as_ref()?.get(slot, key))?
    }

    /// Returns the approximate size of the staged records in bytes.
    pub(crate) fn byte_len(&self) -> usize {
        self.prepared.as_ref().map_or(0, Prepared::len_max)
    }

    /// Returns whether the slot has staged records.
    pub(crate) fn has(&self, slot: SlotId) -> bool {
        let word = self.slots.get(usize::from(slot.index() / WORD_LEN));
        word.is_some_and(|word| word >> (slot.index() % WORD_LEN) & 1 == 1)
    }

    /// Returns the newest record of a key, if it is staged.
    pub(crate) fn newest(&self, slot: SlotId, key: &[u8]) -> Option<EntryInfo> {
        self.has(slot).then(|| self.prepared.as_ref()?.newest(slot, key))?
    }

    /// Writes the staged records and makes them visible.
    ///
    /// # Errors
    /// The errors of [`Store::append`]. The replies of the staged writes then become *unknown*.
    pub(crate) fn flush(&mut self, store: &Store) -> Result<(), Error> {
        let Some(mut prepared) = self.prepared.take_if(|it| !it.is_empty()) else { return Ok(()) };
        self.slots.fill(0);
        // The records may use the disk's reserve, because they were accepted while there was free
        // space.
        prepared.use_reserve();
        let written = store.append_prepared(prepared).map(|done| store.publish_committed(done));
        simulation::with(|it| it.note_append(written.as_ref().err()));
        self.is_lost |= written.is_err();
        self.prepared = Some(written?);
        Ok(())
    }

    /// Returns whether staged records were lost during the current hold of the state machine's
    /// lock.
    pub(crate) fn is_lost(&self) -> bool {
        self.is_lost
    }

    /// Returns whether staged records were lost since the last call.
    pub(crate) fn take_loss(&mut self) -> bool {
        std::mem::take(&mut self.is_lost)
    }
}
