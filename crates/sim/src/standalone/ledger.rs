//! The *ledger* tracks the records that the server has given to its engine, and which of them have
//! survived a crash.
//!
//! ```text
//! staged ──append──▶ written ──the next start finds it, or a newer one of its key──▶ survivor
//! ```
//!
//! | rule | what must hold |
//! |---|---|
//! | R19 | a record's epoch is above those of all survivors, so no lsn is used twice |
//! | R25 | an atomic batch survives whole or not at all |
//! | R3 | each start finds the newest survivor of each key, as it was written |
//!
//! Whether the loss of a batch was allowed is decided at the end of the run, when the replies are
//! checked.

use bitcask::{Error, Op, Store, Write};
use cluster::txn::FIRST_VOTE;
use cluster::{Bytes, Lsn, Record, SlotId};
use node::engine_slot;

use crate::check::invariants::SlotTruth;
use crate::hosts::disk::Ends as _;
use crate::words;

/// The records of an atomic batch, or a single record.
type Batch = Vec<(SlotId, Record)>;

pub(super) struct Ledger {
    staged: Vec<Batch>,
    /// The batches that the current process has written, or may have written.
    written: Vec<Batch>,
    survivors: Vec<SlotTruth>,
    /// The highest lsn of a surviving record.
    highest: Lsn,
}

/// Returns the records of those writes that have a key.
pub(super) fn copy(writes: &[Write<'_>]) -> Batch {
    let mut batch = Vec::new();
    for &Write { slot, lsn, key, op, expires_at_ms, request } in writes {
        let value = match op {
            Op::Put(value) => Some(value.into()),
            Op::Delete => None,
            _ => continue,
        };
        let record = Record { lsn, key: key.into(), value, expires_at_ms, request };
        batch.push((SlotId::new(slot.index()).unwrap(), record));
    }
    batch
}

/// Returns whether the store contains a record, or has replaced it with a newer one.
fn has_survived(store: &Store, slot: SlotId, record: &Record) -> bool {
    match store.entry(engine_slot(slot), &record.key) {
        Some(entry) => entry.lsn >= record.lsn,
        None => store.horizon(engine_slot(slot)) > record.lsn,
    }
}

impl Ledger {
    pub fn new(slot_count: u16) -> Self {
        let survivors = (0..slot_count).map(|_| SlotTruth::default()).collect();
        Self { staged: Vec::new(), written: Vec::new(), survivors, highest: Lsn(0) }
    }

    pub fn survivors(&self) -> &[SlotTruth] {
        &self.survivors
    }

    /// Returns the atomic batches that the current process has written.
    #[cfg(test)]
    pub fn written(&self) -> &[Batch] {
        &self.written
    }

    /// Returns the lsn of a key's newest record; 0 if it has none.
    pub fn newest(&self, slot: SlotId, key: &[u8]) -> Lsn {
        match self.written.iter().flatten().rfind(|(_, record)| *record.key == *key) {
            Some((_, record)) => record.lsn,
            None => self.survivors[usize::from(slot.index())].newest(key).unwrap_or_default(),
        }
    }

    /// Returns whether the current process has written a vote in the slot, and has not yet written
    /// its resolution.
    pub fn has_open_vote(&self, slot: SlotId) -> bool {
        let mut records = self.written.iter().flatten();
        let last = records.rfind(|(of, record)| *of == slot && *record.key == FIRST_VOTE);
        last.is_some_and(|(_, record)| record.value.is_some())
    }

    pub fn stage(&mut self, batch: Batch) {
        for (_, Record { lsn, .. }) in &batch {
            assert!(lsn.epoch() > self.highest.epoch(), "R19: {lsn} has an earlier run's epoch");
        }
        self.staged.push(batch);
    }

    /// Notes the result of appending the staged batches. After a transient error nothing was
    /// written. After any other error, only the next start shows whether they were written.
    pub fn end_append(&mut self, error: Option<&Error>) {
        let staged = std::mem::take(&mut self.staged);
        if !error.is_some_and(Error::is_passing) {
            self.written.extend(staged);
        }
    }

    /// Finds out from a newly opened store which batches have survived. Returns the number of lost
    /// batches.
    pub fn recover(&mut self, store: &Store, now_ms: u64) -> Result<usize, String> {
        self.staged.clear();
        let mut lost_count = 0;
        for batch in std::mem::take(&mut self.written) {
            let (kept, lost): (Batch, Batch) =
                batch.into_iter().partition(|(slot, record)| has_survived(store, *slot, record));
            if let Some((_, record)) = lost.first()
                && !kept.is_empty()
            {
                return Err(format!(
                    "R25: a crash left half a batch, without {}",
                    words::record(record)
                ));
            }
            lost_count += usize::from(!lost.is_empty());
            for (slot, record) in kept {
                self.highest = self.highest.max(record.lsn);
                self.survivors[usize::from(slot.index())].insert_committed(record);
            }
        }
        for (slot, truth) in SlotId::all().zip(&self.survivors) {
            for newest in truth.keys().filter_map(|key| truth.records_of(key).last()) {
                check_stored(store, slot, newest, now_ms)?;
            }
        }
        Ok(lost_count)
    }
}

/// Checks that reading a record's key returns the record's value, or nothing if it is deleted or
/// expired.
fn check_stored(store: &Store, slot: SlotId, record: &Record, now_ms: u64) -> Result<(), String> {
    let mut buf = Vec::new();
    let found = store.get(engine_slot(slot), &record.key, &mut buf).map_err(|it| it.to_string())?;
    let found = found.map(|found| (Bytes::from(found.value), found.lsn));
    let expected =
        if record.is_over(now_ms) { None } else { record.value.clone().zip(Some(record.lsn)) };
    if found != expected {
        return Err(format!("R3: a start finds {found:?} in place of {}", words::record(record)));
    }
    Ok(())
}
