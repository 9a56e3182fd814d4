//! The methods of `Store` for damage: scrubs, the list of damaged records, their repair, and the
//! listings by which two copies are compared. [`damage`](crate::damage) describes what happens to a
//! damaged file.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use crate::backup::LinkedFile;
use crate::damage::acceptance::{self, LossId};
use crate::damage::check;
use crate::damage::ledger::{DamageCounts, Finding, RecordName};
use crate::error::Result;
use crate::format::file_id::FileId;
use crate::format::record::{Head, Kind};
use crate::keydir::ORDERED_PART_COUNT_MAX;
use crate::lsn::Lsn;
use crate::slot_id::SlotId;
use crate::store::Store;
use crate::write::Write;

/// What the keydir knows of a key's newest published record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listed {
    /// The key.
    pub key: Vec<u8>,
    /// The record's lsn.
    pub lsn: Lsn,
    /// When the value expires, or `u64::MAX` for never. `None` for a tombstone.
    pub lives_until_ms: Option<u64>,
}

/// A data file of an open store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FileInfo {
    /// The number in the file's name. Later files have higher ones.
    pub id: u32,
    /// The file's length, in bytes.
    pub len: u64,
    /// Whether it has a hint file.
    pub has_hint: bool,
}

impl Store {
    /// Enables the background work that inspects damaged files, and removes each once nothing in
    /// its damaged bytes is needed. Without this call, a damaged file stays as it is.
    pub fn tend_damage(&self) {
        self.engine.damage.is_tended.store(true, Ordering::Release);
    }

    /// Returns the data files, the oldest first.
    #[must_use]
    pub fn data_files(&self) -> Vec<FileInfo> {
        let files = self.engine.files.all().into_iter();
        files
            .map(|it| FileInfo { id: it.id.0, len: it.data_end(), has_hint: it.has_hint() })
            .collect()
    }

    /// Checks a data file and its hint file, bypassing the page cache, and notes their damage.
    /// Calls `pace` with the number of bytes read, and stops if that returns an error.
    ///
    /// # Errors
    /// The error of `pace`; `Io` if the file cannot be opened.
    pub fn scrub_file(&self, id: u32, pace: &mut dyn FnMut(u64) -> Result<()>) -> Result<()> {
        let find = || self.engine.files.all().into_iter().find(|file| file.id == FileId(id));
        let Some(file) = find() else { return Ok(()) };
        match check::scrub(&self.engine, &file, pace) {
            // A merge has removed the file meanwhile.
            Err(crate::Error::Io { .. }) if find().is_none() => Ok(()),
            scrubbed => scrubbed,
        }
    }

    /// Checks the manifest, bypassing the page cache, and rewrites it if it is damaged.
    ///
    /// # Errors
    /// `Full`, `Io`, `Poisoned`, `Closed`.
    pub fn scrub_manifest(&self) -> Result<()> {
        check::scrub_manifest(&self.engine)
    }

    /// Returns the ids of the data files that are damaged, or hold the placeholder for a lost
    /// record.
    #[must_use]
    pub fn damaged_files(&self) -> BTreeSet<u32> {
        let damaged = self.engine.files.all().into_iter().filter(|file| file.is_damaged());
        let holding = self.engine.damaged_records().map(|record| record.entry.file.0);
        damaged.map(|file| file.id.0).chain(holding).collect()
    }

    /// Marks a data file for inspection, if it exists.
    pub fn suspect_file(&self, id: u32) {
        self.engine.files.with(FileId(id), |file| file.note_suspect());
    }

    /// Returns how much damage the store has.
    #[must_use]
    pub fn damage_counts(&self) -> DamageCounts {
        self.engine.damage_counts()
    }

    /// Returns whether a file waits for its inspection.
    #[must_use]
    pub fn has_suspect_files(&self) -> bool {
        self.engine.files.all().iter().any(|file| file.is_suspect())
    }

    /// Returns and clears the reports of damage that was found or removed since the last call.
    #[must_use]
    pub fn take_findings(&self) -> Vec<Finding> {
        self.engine.damage.take_findings()
    }

    /// Returns the slots with records that are known to be unreadable.
    #[must_use]
    pub fn damaged_slots(&self) -> Vec<SlotId> {
        self.engine.damage.slots()
    }

    /// Returns how many records of a slot are known to be unreadable. A record whose key has been
    /// overwritten may still count.
    #[must_use]
    pub fn damaged_count(&self, slot: SlotId) -> usize {
        self.engine.damage.count_in(slot)
    }

    /// Returns the lsn and key of the slot's next unreadable record after `after`, whether pending
    /// or published.
    #[must_use]
    pub fn next_damaged(&self, slot: SlotId, after: Option<&RecordName>) -> Option<RecordName> {
        self.engine.next_damaged(slot, after).map(|record| (record.entry.lsn, record.key))
    }

    /// Appends a record that replaces the pending or published record with the same key and lsn. If
    /// there is no such record, the new one must be committed, and is published. May use the disk's
    /// reserve.
    ///
    /// # Errors
    /// As [`append`](Self::append).
    pub fn repair(&self, write: &Write<'_>) -> Result<()> {
        let generation = self.engine.keydir.lock_living(write.slot)?.0;
        let (head, value) = Head::of_write(write, generation);
        self.engine.replace(&head, value)
    }

    /// Publishes a placeholder for a committed value that was lost. `write` names the record, and
    /// its value says where the loss was. The record counts as damaged until it is repaired.
    ///
    /// # Errors
    /// As [`append`](Self::append).
    pub fn note_lost(&self, write: &Write<'_>) -> Result<()> {
        let generation = self.engine.keydir.lock_living(write.slot)?.0;
        let (head, value) = Head::of_write(write, generation);
        self.engine.replace(&Head { kind: Kind::Lost, ..head }, value)
    }

    /// Returns whether the store has *unnamed* damage (lost records whose keys are unknown) in a
    /// file that was active, or in a file that has lost its end. The lost records are then the
    /// newest ones, so other servers may have lost them too.
    #[must_use]
    pub fn has_damaged_end(&self) -> bool {
        let damage = &self.engine.damage;
        damage.has_unnamed.load(Ordering::Acquire) && damage.has_marker.load(Ordering::Acquire)
    }

    /// Notes that the store was compared with another copy, so that no unknown records are missing
    /// any more. The files with unnamed damage may then be removed.
    pub fn note_compared(&self) {
        self.engine.damage.has_unnamed.store(false, Ordering::Release);
    }

    /// Returns the id of the store's unnamed damage, if it has any. Further damage changes the id.
    ///
    /// # Errors
    /// `Full`, `Io`.
    pub fn loss_id(&self) -> Result<Option<LossId>> {
        acceptance::loss_id(&self.engine)
    }

    /// Accepts permanently that the records in the store's unnamed damage are lost.
    ///
    /// # Errors
    /// `Full`, `Io`.
    pub fn accept_loss(&self) -> Result<()> {
        acceptance::accept_loss(&self.engine)
    }

    /// Checks one file of a backup. The store shares that file, so any damage is noted for the
    /// store too.
    ///
    /// # Errors
    /// `Corrupt` if the file is damaged, or holds the placeholder for a lost value; `Io`.
    pub fn check_linked(&self, file: &LinkedFile) -> Result<()> {
        check::check_linked(&self.engine, &file.0)
    }

    /// Does a bounded part of the sorting that [`list`](Self::list) needs in a large slot. Returns
    /// whether the sorting is done, so that listing is quick.
    #[must_use]
    pub fn prepare_list(&self, slot: SlotId, above: Lsn) -> bool {
        self.engine.keydir.lock(slot).unmarked_table().prepare_order(above, ORDERED_PART_COUNT_MAX)
    }

    /// Lists about `count_max` published records above an lsn, in the order of their lsns. Records of
    /// one lsn stay together. It reads no file.
    #[must_use]
    pub fn list(&self, slot: SlotId, above: Lsn, count_max: usize) -> Vec<Listed> {
        let keydir = &self.engine.keydir;
        let table = &mut keydir.lock(slot).table;
        let entries = table.lowest_above(above, (count_max, usize::MAX));
        let listed = entries.into_iter().map(|(key, entry)| {
            // A lookup in a large slot is a CPU cache miss, so do it only to get an expiry time.
            let lives_until_ms = if entry.is_tombstone {
                None
            } else if entry.has_expiry {
                table.lives_until_ms(keydir.hash(&key), &key)
            } else {
                Some(u64::MAX)
            };
            Listed { key, lsn: entry.lsn, lives_until_ms }
        });
        listed.collect()
    }
}
