//! Replaces the record that the keydir points to with another copy of it (R80).
//!
//! The copy is appended like any record, with the old lsn. So until a merge, the files contain
//! *twins*: two records with the same key and lsn. Recovery prefers a tombstone to a value, and a
//! readable record to a damaged one. Older versions of the program pick either twin, and report the
//! damage again.

use std::sync::atomic::Ordering;

use crate::damage::ledger::DamagedRecord;
use crate::engine::Engine;
use crate::error::Result;
use crate::format::data_file::DataFile;
use crate::format::record::{Head, Kind};
use crate::format::record_info::{Content, RecordInfo};
use crate::keydir::Pending;
use crate::keydir::entry::Entry;
use crate::rules::expired_values::has_expired_everywhere;
use crate::write::{Op, Write};

impl Engine {
    /// Appends a committed record, or a copy of a pending one. The new record replaces its twin, or
    /// is published if it has none.
    pub(crate) fn replace(&self, head: &Head<'_>, value: &[u8]) -> Result<()> {
        let appended = self.append_from_reserve(head, value)?;
        for mut info in appended.records() {
            // Do not cache the placeholder for a lost record: the cache would serve it as a value.
            info.bytes = info.bytes.filter(|_| head.kind != Kind::Lost);
            if !self.replace_twin(&info, &appended.file) {
                self.publish(&info, &appended.file);
            }
        }
        appended.file.sub_unpublished(appended.count() as u64);

        let slot = head.generation.slot();
        if head.kind == Kind::Lost {
            let cause = appended.file.lost(appended.file.data_end() - head.record_len() as u64);
            self.damage.insert(head.generation, head.lsn, head.key, &cause);
        } else if self.damage.remove(slot, &(head.lsn, head.key.to_vec())) {
            self.damage.repaired_count.fetch_add(1, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Points the keydir to the record `info` instead of its twin. Returns whether there is a twin.
    fn replace_twin(&self, info: &RecordInfo<'_>, file: &DataFile) -> bool {
        let RecordInfo { content, entry, expires_at_ms, request, key, .. } = *info;
        let slot = self.keydir.lock_current(info.generation).filter(|_| content == Content::Key);
        let Some(mut slot) = slot else { return false };
        if let Some(old) = slot.pending.remove(entry.lsn, key) {
            let copy_count = old.copy_count + 1;
            let request = old.request.or(request);
            slot.pending
                .insert(key, Pending { entry, content, expires_at_ms, request, copy_count });
            drop(slot);
            file.add_live(entry.live_len());
            self.files.with(old.entry.file, |file| file.sub_live(old.entry.live_len()));
            return true;
        }
        let new = (&entry, expires_at_ms);
        let old = slot.table.replace_twin(self.keydir.hash(key), key, new, self.keydir.hasher());
        drop(slot);
        let Some(old) = old else { return false };
        file.count_newest(&entry, expires_at_ms);
        self.files.with(old.file, |file| file.uncount_newest(&old));
        true
    }

    /// During recovery, chooses between the record `info` and its `twin`, which was found earlier.
    #[cold]
    pub(crate) fn choose_twin(&self, info: &RecordInfo<'_>, twin: &Entry, file: &DataFile) {
        let is_unreadable = || self.read(twin, &mut Vec::new()).is_some_and(|read| read.is_err());
        let is_better = match (info.entry.is_tombstone, twin.is_tombstone) {
            (true, false) => true,
            (false, true) => false,
            (true, true) | (false, false) => is_unreadable(),
        };
        if info.content != Content::Key || !is_better || mutant!("a damaged twin wins at opening") {
            return;
        }
        // Recovery has counted this record as the losing twin, so undo that.
        if let Some(mut slot) = self.keydir.lock_current(info.generation)
            && !slot.pending.forget_copy(twin.lsn, info.key)
            && !info.entry.is_tombstone
        {
            slot.table.remove_older_value(self.keydir.hash(info.key), info.key);
        }
        self.replace_twin(info, file);
    }

    /// Repairs a record from memory alone, if that is possible: when the record is a tombstone, has
    /// expired, or is cached.
    pub(super) fn repair_from_memory(&self, record: &DamagedRecord) -> Result<()> {
        let DamagedRecord { generation, ref key, entry } = *record;
        let hash = self.keydir.hash(key);
        let Some(slot) = self.keydir.lock_current(generation) else { return Ok(()) };
        let is_published = slot.table.find(hash, key) == Some(entry);
        let until_ms = slot.table.lives_until_ms(hash, key).filter(|_| is_published);
        let cached = slot.table.cached(hash, key).map(<[u8]>::to_vec).unwrap_or_default();
        drop(slot);

        let now_ms = self.config.clock.merge_ms();
        if entry.is_tombstone || until_ms.is_some_and(|ms| has_expired_everywhere(ms, now_ms)) {
            let write =
                Write { op: Op::Delete, ..Write::put(generation.slot(), entry.lsn, key, &[]) };
            return self.replace(&Head::of_write(&write, generation).0, &[]);
        }
        let head = Head::decode(&cached).filter(|head| head.key == *key && head.lsn == entry.lsn);
        let Some(head) = head else { return Ok(()) };
        match cached.get(head.len()..).filter(|value| head.is_value_whole(value)) {
            Some(value) => self.replace(&Head { has_more: false, ..head }, value),
            None => Ok(()),
        }
    }
}
