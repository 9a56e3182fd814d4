//! Makes records visible to readers (*publishes* them): at once, after a time as pending records,
//! or during recovery.
//!
//! | a record | goes to | counts as live |
//! |---|---|---|
//! | that the caller publishes | the slot's table, and its request to the request table | if it is the newest of its key |
//! | that is kept as pending | the pending table | until it is published |
//! | found by recovery, up to the commit point | the same places as a published one | |
//! | found by recovery, above the commit point | the same place as a pending one | |
//! | *remembered*, found by recovery | the request table, whatever the commit point: its record was published | |
//!
//! Each step happens within one hold of the slot's lock, so readers never see a record twice or
//! miss it. The files' counts of live bytes are updated after that. Those counts only serve to
//! choose files for merges, so they may be a little late.

use crate::engine::Engine;
use crate::format::data_file::DataFile;
use crate::format::file_id::FileId;
use crate::format::record::{Head, REQUEST_RECORD_LEN};
use crate::format::record_info::{Content, RecordInfo};
use crate::keydir::entry::Entry;
use crate::keydir::{CACHED_LEN_MAX, Pending, Published, Slot, SlotGuard};
use crate::lsn::Lsn;
use crate::reserved::{Space, cleared_database};
use crate::rules::{pending_records, requests};
use crate::slot_id::{Generation, SlotId};
use crate::store::Store;
use crate::write::Write;

/// The most pending records that are published per acquisition of the slot's lock.
const CHUNK_COUNT: usize = 64;

/// How a published record changed the live bytes of files.
#[derive(Debug, Default)]
struct Effect {
    /// Whether the record is the newest of its key, or is the newest request-only record (one that
    /// stores a request id and no key).
    is_live: bool,
    /// The older record of the key, which is dead now.
    replaced: Option<Entry>,
    /// The record's twin: a record with the same key and lsn that is already in the table.
    twin: Option<Entry>,
    /// The file that holds an older request-only record, which is dead now.
    freed_in: Option<FileId>,
    /// The entries that were removed because the published record is a *clearing*, which empties a
    /// database.
    cleared: Vec<Entry>,
}

impl Engine {
    /// Makes a record visible if it has the highest lsn of its key (R1), and remembers its request.
    pub(crate) fn publish(&self, info: &RecordInfo<'_>, file: &DataFile) {
        if let Some(slot) = self.keydir.lock_current(info.generation) {
            self.publish_in(slot, info, file);
        }
    }

    /// Publishes the last record of a slot, and raises the slot's commit point to it. Returns whether the slot has a commit point.
    pub(crate) fn publish_committed(&self, info: &RecordInfo<'_>, file: &DataFile) -> bool {
        let Some(mut slot) = self.keydir.lock_current(info.generation) else { return false };
        let point = slot.commit_point.as_mut();
        let has_point = point.map(|point| point.noted = point.noted.max(info.entry.lsn)).is_some();
        self.publish_in(slot, info, file);
        has_point
    }

    /// Publishes a record. Returns its twin (same key and lsn), if the table has one.
    fn publish_in(
        &self,
        mut slot: SlotGuard<'_>,
        info: &RecordInfo<'_>,
        file: &DataFile,
    ) -> Option<Entry> {
        let effect = self.add_to_tables(&mut slot, info);
        drop(slot);
        match info.content {
            Content::Key if effect.is_live => file.count_newest(&info.entry, info.expires_at_ms),
            Content::Request | Content::Remembered if effect.is_live => {
                file.add_live(info.entry.live_len());
            }
            Content::Key | Content::Request | Content::Remembered => {}
        }
        if let Some(old) = effect.replaced.filter(|old| old.file == file.id) {
            file.uncount_newest(&old);
        } else {
            self.count_dead(effect.replaced);
        }
        if !effect.cleared.is_empty() {
            self.count_dead(effect.cleared);
        }
        self.count_dead_request(effect.freed_in);
        effect.twin
    }

    /// Puts a record into the locked slot's tables.
    #[inline(always)]
    fn add_to_tables(&self, slot: &mut Slot, info: &RecordInfo<'_>) -> Effect {
        let mut effect = Effect::default();
        if info.content == Content::Key {
            let hash = self.keydir.hash(info.key);
            let new = (&info.entry, info.expires_at_ms);
            match slot.table.publish(hash, info.key, new, info.bytes, self.keydir.hasher()) {
                Published::Inserted => {
                    effect.is_live = true;
                    let count_max = self.keydir.part_count_max;
                    slot.table.split_if_large(info.key, count_max, self.keydir.hasher());
                }
                Published::Outdated => {}
                Published::Twin(twin) => effect.twin = Some(twin),
                Published::Replaced(old) => {
                    (effect.is_live, effect.replaced) = (true, Some(old));
                }
                Published::ReplacedExpiring(old, expiry_ms) => {
                    effect.is_live = true;
                    effect.replaced = Some(old);
                    if expiry_ms <= self.config.clock.now_ms() {
                        slot.table.note_expired();
                    }
                }
            }
            if self.keeper.is_keeping()
                && let Some(old) = effect.replaced.filter(|old| !slot.table.is_cleared(old))
            {
                self.keep_replaced(info.generation.slot(), info.key, old, info.entry.lsn);
            }
            if effect.is_live && info.entry.is_users() {
                slot.table.note_write(hash, info.key, self.keydir.use_time_s());
            } else if effect.is_live
                && info.entry.space == Space::Internal
                && let Some(database) = cleared_database(info.key)
            {
                effect.cleared = self.clear(slot, info, database);
            }
            if let Some(observer) = self.observer.get()
                && effect.is_live
            {
                observer.published(info.generation.slot(), info.key);
            }
        } else {
            slot.table.note_lsn(info.entry.lsn);
        }
        if let Some(request) = requests::remembered(info.request.as_ref(), effect.is_live) {
            let noted = slot.requests.note(request, info.entry.lsn, info.carrier());
            effect.is_live |= noted.is_kept && info.content != Content::Key;
            effect.freed_in = noted.freed_in;
        }
        effect
    }

    /// Counts the records of `entries`, which the table no longer points to, as dead.
    pub(crate) fn count_dead(&self, entries: impl IntoIterator<Item = Entry>) {
        for entry in entries {
            self.files.with(entry.file, |file| file.uncount_newest(&entry));
        }
    }

    pub(crate) fn count_dead_request(&self, file: Option<FileId>) {
        if let Some(file) = file {
            self.files.with(file, |file| file.sub_live(REQUEST_RECORD_LEN as u64));
        }
    }

    /// Publishes a record that recovery found in a file, or keeps it as pending.
    pub(crate) fn load(&self, info: &RecordInfo<'_>, file: &DataFile) {
        let Some(slot) = self.keydir.lock_current(info.generation) else { return };
        let is_pending =
            info.content != Content::Remembered && slot.is_above_commit_point(info.entry.lsn);
        let twin = match is_pending {
            true => self.keep_in(slot, info, file),
            false => self.publish_in(slot, info, file),
        };
        if let Some(twin) = twin {
            self.choose_twin(info, &twin, file);
        }
    }

    /// Keeps a record as pending: readers do not see it before it is published (R2).
    pub(crate) fn keep_pending(&self, info: &RecordInfo<'_>, file: &DataFile) {
        if let Some(slot) = self.keydir.lock_current(info.generation) {
            self.keep_in(slot, info, file);
        }
    }

    /// Keeps a record as pending. Returns its twin (same key and lsn), if one is pending already.
    fn keep_in(
        &self,
        mut slot: SlotGuard<'_>,
        info: &RecordInfo<'_>,
        file: &DataFile,
    ) -> Option<Entry> {
        let RecordInfo { content, entry, expires_at_ms, request, .. } = *info;
        // The requests of an atomic batch share its lsn. They are stored as request-only records
        // only after the batch is committed. So if a different request is pending under this lsn
        // and key, this one can be published at once.
        if content != Content::Key
            && slot.pending.find(entry.lsn, info.key).is_some_and(|twin| twin.request != request)
        {
            return self.publish_in(slot, info, file);
        }
        let pending = Pending { entry, content, expires_at_ms, request, copy_count: 0 };
        let is_new = slot.pending.insert(info.key, pending);
        if let Some(request) = pending_records::remembered_early(request) {
            slot.requests.note(&request, entry.lsn, info.carrier());
        }
        if !is_new {
            return slot.pending.find(entry.lsn, info.key).map(|twin| twin.entry);
        }
        drop(slot);
        file.add_live(entry.live_len());
        None
    }

    /// Puts a record that was pending into the locked slot's tables. Counts the record's other
    /// copies on disk as older values of its key.
    fn publish_into(
        &self,
        slot: &mut Slot,
        generation: Generation,
        key: &[u8],
        pending: &Pending,
        bytes: Option<&[u8]>,
    ) -> Effect {
        let Pending { entry, content, expires_at_ms, request, copy_count } = *pending;
        let effect = self.add_to_tables(
            slot,
            &RecordInfo { generation, content, entry, expires_at_ms, request, key, bytes },
        );
        if copy_count > 0 && content == Content::Key && !slot.table.is_cleared(&entry) {
            slot.table.add_older_value_count(self.keydir.hash(key), key, copy_count);
        }
        effect
    }

    /// Updates the files' byte counts after a pending record was published. While pending, the
    /// record was counted as live.
    fn update_file_counts(&self, pending: &Pending, effect: Effect) {
        let Pending { entry, content, expires_at_ms, .. } = pending;
        self.files.with(entry.file, |file| match content {
            _ if !effect.is_live => file.sub_live(entry.live_len()),
            Content::Key => file.count_expiring(entry, *expires_at_ms),
            Content::Request | Content::Remembered => {}
        });
        self.count_dead(effect.replaced);
        self.count_dead(effect.cleared);
        self.count_dead_request(effect.freed_in);
    }
}

impl Store {
    /// Makes a pending record visible. If its key has a record with a higher lsn already, that one stays (R1). Returns whether there
    /// was a pending record with this lsn and key.
    pub fn publish_pending(&self, slot: SlotId, lsn: Lsn, key: &[u8]) -> bool {
        self.publish_pending_value(slot, lsn, key, None)
    }

    /// Like `publish_pending`, for a caller that may still have the record's `value`. If the key is
    /// cached, the new value is cached too, so that the next change of a page need not read a file.
    pub fn publish_pending_value(
        &self,
        slot: SlotId,
        lsn: Lsn,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> bool {
        let mut locked = self.engine.keydir.lock(slot);
        let (Some(generation), Some(pending)) =
            (locked.generation, locked.pending.remove(lsn, key))
        else {
            return false;
        };
        let is_cached = || locked.table.cached(self.engine.keydir.hash(key), key).is_some();
        let bytes =
            value.filter(|value| value.len() < CACHED_LEN_MAX && is_cached()).map(|value| {
                let Pending { expires_at_ms, request, .. } = pending;
                let write = Write { expires_at_ms, request, ..Write::put(slot, lsn, key, value) };
                let mut bytes = Vec::new();
                Head::of_write(&write, generation).0.encode(value, &mut bytes);
                bytes
            });
        let effect =
            self.engine.publish_into(&mut locked, generation, key, &pending, bytes.as_deref());
        drop(locked);
        self.engine.update_file_counts(&pending, effect);
        true
    }

    /// Makes all pending records of the slot up to `upto` visible, as [`publish_pending`](Self::publish_pending) does;
    /// returns how many there were.
    pub fn publish_up_to(&self, slot: SlotId, upto: Lsn) -> usize {
        let (engine, mut count, mut done) = (&self.engine, 0, Vec::new());
        loop {
            let mut locked = engine.keydir.lock(slot);
            let Some(generation) = locked.generation else { return count };
            while done.len() < CHUNK_COUNT
                && let Some((key, pending)) = locked.pending.pop_up_to(upto)
            {
                done.push((
                    pending,
                    engine.publish_into(&mut locked, generation, &key, &pending, None),
                ));
            }
            drop(locked);
            if done.is_empty() {
                return count;
            }
            count += done.len();
            done.drain(..)
                .for_each(|(pending, effect)| engine.update_file_counts(&pending, effect));
        }
    }
}
