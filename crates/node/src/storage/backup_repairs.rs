//! Keeps a damaged record from making a backup fail while a client downloads it (R80).
//!
//! Such a backup is read from a *held copy*: sealed files of the server's store that are held open.
//! The store has the same damage as the copy, and gets the record repaired from another member. The
//! copy then takes the good record from the store. This fails if no member supplies the record in
//! time, or if its key was written since the files were sealed. In the second case the next backup
//! does not need the record.

use std::thread;
use std::time::{Duration, Instant};

use bitcask::{Error, Op, Record, RecordName, SlotId, Store, Write};
use cluster::Storage as _;

use crate::node::Node;

/// How long a backup waits for one repair, or for damaged files to be replaced. That takes reading
/// and merging a file, perhaps after another merge. The client waits ten minutes for a step.
const WAIT_MAX: Duration = Duration::from_secs(120);

/// How long a backup waits for damaged files if no member seems to have the lost records.
const LOST_WAIT_MAX: Duration = Duration::from_secs(10);

/// Pause between two checks whether the repair is done.
const CHECK_EVERY: Duration = Duration::from_millis(20);

impl Node {
    /// Scrubs the data files that have no hint files, and waits until their damage is repaired.
    /// Without a hint file, a held copy could not tell which records were damaged.
    pub(super) fn remove_unhinted_damage(&self) {
        for file in self.store.data_files().iter().filter(|file| !file.has_hint) {
            if let Err(error) = self.store.scrub_file(file.id, &mut |_| Ok(())) {
                log::warn!("{error}");
            }
        }
        let began_at = Instant::now();
        while self.store.damage_counts().unhinted_file_count > 0 && began_at.elapsed() < WAIT_MAX {
            if began_at.elapsed() >= LOST_WAIT_MAX && self.has_lost_records() {
                return;
            }
            thread::sleep(CHECK_EVERY);
        }
    }

    /// Returns whether the store has damage that no member is expected to repair, or damage whose
    /// affected records are unknown (R81).
    fn has_lost_records(&self) -> bool {
        self.inspect_stored(|machine, storage| {
            let is_lost = |slot| !machine.awaits_repair(slot, storage);
            storage.has_unnamed_damage() || storage.damaged_slots().into_iter().any(is_lost)
        })
    }

    /// Repairs the records that could not be read from a backup's `copy`. Returns `true` if there
    /// were any and all are repaired, so that the caller may repeat its reads.
    pub fn repair_copy(&self, copy: &Store) -> bool {
        let mut has_repaired = false;
        for slot in copy.damaged_slots() {
            while let Some(name) = copy.next_damaged(slot, None) {
                let Some(record) = self.await_record(slot, &name) else { return false };
                let Record { ref key, lsn, ref value, expires_at_ms, request } = record;
                let op = value.as_deref().map_or(Op::Delete, Op::Put);
                if copy.repair(&Write { slot, lsn, key, op, expires_at_ms, request }).is_err() {
                    return false;
                }
                has_repaired = true;
            }
        }
        has_repaired
    }

    /// Makes the store inspect the file on which a backup has failed, so that the next backup does
    /// not fail on it too.
    pub fn note_failed_backup(&self, error: &Error) {
        let (Error::Corrupt { path, .. } | Error::Io { path, .. }) = error else { return };
        if let Some(id) = path.file_stem().and_then(|stem| stem.to_str()?.parse().ok()) {
            self.store.suspect_file(id);
        }
    }

    /// Returns the record with this lsn and key, once the store can read it. The failed read starts
    /// its repair. Returns `None` if the record stays unreadable, or is no longer the key's newest.
    fn await_record(&self, slot: SlotId, (lsn, key): &RecordName) -> Option<Record> {
        let id = cluster::SlotId::new(slot.index())?;
        let began_at = Instant::now();
        loop {
            let awaits_repair = self.store.record(slot, key).is_err()
                && self.inspect_stored(|machine, storage| machine.awaits_repair(id, storage));
            if !awaits_repair || began_at.elapsed() >= WAIT_MAX {
                return self.store.record(slot, key).ok()?.filter(|record| record.lsn == *lsn);
            }
            thread::sleep(CHECK_EVERY);
        }
    }
}
