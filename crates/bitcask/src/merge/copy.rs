//! Copies the live records of a merge's input files, and points the keydir to the copies.
//!
//! | a record in an input file | what the merge does |
//! |---|---|
//! | is pending | copies it: it may still be published (R2) |
//! | is the newest published one of its key | copies it |
//! | is the newest of its key, and expired over a minute ago | writes a tombstone with the same lsn |
//! | is older | leaves it out, and lowers the count of the key's older values |
//! | is older than the slot's clearing | leaves it out: no count includes it (R50) |
//! | is left out, but holds the newest request of its client | writes a request-only record, so that a retry is still recognised (R24) |
//! | belongs to a dropped slot | leaves it out |
//! | is damaged | fails, unless a [`Salvage`] says that it is not needed |
//!
//! If the merge fails, the records that it left out are still in their files, so their counts are
//! [restored](MergeCopier::restore_counts). Until that is done, no [sweep](crate::merge::sweep)
//! runs.
//!
//! Records can be published or overwritten while a merge runs. So at the end, [`relocate`] checks
//! again for each copied record whether the tables still point to an input file.

use std::ops::Range;
use std::sync::Arc;

use crate::engine::Engine;
use crate::error::Result;
use crate::format::data_file::DataFile;
use crate::format::file_id::FileId;
use crate::format::record::Head;
use crate::format::record_info::{Content, RecordInfo};
use crate::format::scan::{Item, Scan, ValuePlace};
use crate::keydir::{Intent, PREFETCH_COUNT, Slot};
use crate::lsn::Lsn;
use crate::merge::data_file_writer::DataFileWriter;
use crate::rules::expired_values::has_expired_everywhere;
use crate::rules::{clearings, damage, pending_records, requests};
use crate::slot_id::Generation;
use crate::write::Request;

/// Bytes that are copied before the merge checks its rate.
const PACED_LEN: u64 = 1 << 16;

/// Describes the unreadable bytes of a damaged file, so that a merge can skip them.
#[derive(Debug, Default)]
pub(crate) struct Salvage {
    /// The damaged ranges, in order. No record in them is needed any more.
    pub(crate) ranges: Vec<Range<u64>>,
    /// The clients' newest requests whose records were in the damaged ranges. The merge writes them
    /// again.
    pub(crate) requests: Vec<(Request, Generation, Lsn)>,
}

impl Salvage {
    /// Returns whether an offset is in a damaged range.
    pub(crate) fn covers(&self, offset: u64) -> bool {
        let index = self.ranges.partition_point(|range| range.end <= offset);
        self.ranges.get(index).is_some_and(|range| range.contains(&offset))
    }

    /// Returns whether one damaged range contains all `len` bytes at `offset`.
    fn covers_all(&self, offset: u64, len: u64) -> bool {
        let index = self.ranges.partition_point(|range| range.end <= offset);
        self.ranges.get(index).is_some_and(|it| it.start <= offset && offset + len <= it.end)
    }
}

/// Copies records for one merge.
pub(crate) struct MergeCopier<'a> {
    engine: &'a Engine,
    pub(crate) output: DataFileWriter<'a>,
    pub(crate) copied_len: u64,
    now_ms: u64,
    salvage: Salvage,
    /// The input files that were read, each with the offset of the last record that was read.
    scanned: Vec<(Arc<DataFile>, u64)>,
}

/// What the merge does with a record.
enum Decision {
    Copied(Copied),
    /// The value has expired, so a tombstone replaces the record.
    Tombstone,
    /// Only the record's request is written.
    Remembered(Request, Generation, Lsn),
    LeftOut,
}

/// How much of a record the tables still need.
enum Needed {
    Whole,
    /// Only the key and lsn, because the value has expired.
    Tombstone,
    Nothing,
}

struct Copied {
    record_len: usize,
    head_len: usize,
    value: ValuePlace,
    lsn: Lsn,
}

impl<'a> MergeCopier<'a> {
    pub(crate) fn new(engine: &'a Engine, salvage: Salvage) -> Self {
        let output = DataFileWriter::new(engine, engine.config.file_len_max);
        let now_ms = engine.config.clock.merge_ms();
        Self { engine, output, copied_len: 0, now_ms, salvage, scanned: Vec::new() }
    }

    pub(crate) fn copy_live_records(&mut self, input: &Arc<DataFile>) -> Result<()> {
        let mut scan = Scan::new(input, input.data_end());
        let (mut paced_at, mut fetched_count) = (0, 0);
        self.scanned.push((Arc::clone(input), 0));
        while let Some((at, item)) = next_fetched(self.engine, &mut scan, &mut fetched_count)? {
            if let Some((_, last)) = self.scanned.last_mut() {
                *last = at;
            }
            let decision = match item {
                Item::Record(head) => {
                    let decision = self.decide(input.id, at, &head);
                    if matches!(decision, Decision::Tombstone) {
                        self.write(&head.tombstone())?;
                    }
                    decision
                }
                Item::Damage(len) if self.salvage.covers_all(at, len) => Decision::LeftOut,
                Item::Damage(_) if damage::may_merge_away() => Decision::LeftOut,
                Item::Damage(_) => return Err(input.damaged(at, "record header")),
            };
            match decision {
                Decision::Copied(copied) => self.copy(input, at, &copied, &mut scan)?,
                Decision::Remembered(request, generation, lsn) => {
                    self.write(&Head::remembered(request, generation, lsn))?;
                }
                Decision::Tombstone | Decision::LeftOut => {}
            }
            let done_len = scan.offset() - paced_at;
            if done_len >= PACED_LEN {
                paced_at = scan.offset();
                self.engine.wait_for_merge_rate(done_len)?;
            }
        }
        for (request, generation, lsn) in std::mem::take(&mut self.salvage.requests) {
            self.write(&Head::remembered(request, generation, lsn))?;
        }
        Ok(())
    }

    /// Writes a record without a value.
    fn write(&mut self, head: &Head<'_>) -> Result<()> {
        self.copied_len += head.record_len() as u64;
        self.output.write(head, &[])
    }

    fn copy(
        &mut self,
        input: &DataFile,
        at: u64,
        copied: &Copied,
        scan: &mut Scan<'_>,
    ) -> Result<()> {
        let head = scan.bytes_at(at, copied.head_len)?;
        let output = self.output.begin_copy(head, copied.record_len, copied.lsn)?;
        if !scan.read_value(copied.value, |piece| output.append(piece))? {
            // The merge fails and its copies are deleted, so the damaged file stays as it is.
            return Err(input.damaged(at, "value checksum"));
        }
        self.copied_len += copied.record_len as u64;
        Ok(())
    }

    fn decide(&mut self, file: FileId, offset: u64, head: &Head<'_>) -> Decision {
        let Some(info) = RecordInfo::of_head(head, file, offset) else { return Decision::LeftOut };
        let slot = self.engine.keydir.lock_current(info.generation);
        let Some(mut slot) = slot else { return Decision::LeftOut };
        match self.needed_by_tables(&mut slot, &info) {
            Needed::Whole => {
                return Decision::Copied(Copied {
                    record_len: head.record_len(),
                    head_len: head.len(),
                    value: ValuePlace::of(head, offset),
                    lsn: head.lsn,
                });
            }
            Needed::Tombstone => return Decision::Tombstone,
            Needed::Nothing => {}
        }
        let carries = |request: &Request| {
            let offset = info.entry.offset;
            requests::outlives_record(slot.requests.is_carrier(request, head.lsn, file, offset))
        };
        match head.request.filter(carries) {
            Some(request) => Decision::Remembered(request, head.generation, head.lsn),
            None => Decision::LeftOut,
        }
    }

    /// Returns how much of the record the slot's tables still need. If they need none of it, lowers
    /// the key's count of older values.
    fn needed_by_tables(&mut self, slot: &mut Slot, info: &RecordInfo<'_>) -> Needed {
        let RecordInfo { entry, key, .. } = info;
        let pending = slot.pending.find(entry.lsn, key).filter(|pending| pending.entry == *entry);
        if pending_records::must_copy(pending.is_some()) {
            return Needed::Whole;
        }
        if info.content != Content::Key {
            let carries =
                |request| slot.requests.is_carrier(request, entry.lsn, entry.file, entry.offset);
            let is_carrier = info.request.as_ref().is_some_and(carries);
            return if is_carrier { Needed::Whole } else { Needed::Nothing };
        }
        let hash = self.engine.keydir.hash(key);
        let is_newest = slot.table.find(hash, key).is_some_and(|newest| newest.is_at(entry));
        let has_pending = || slot.pending.iter().any(|(pending, _)| pending == *key);
        if !pending_records::must_copy_published(is_newest, has_pending) {
            let is_counted = clearings::is_counted(slot.table.is_cleared(entry));
            if !slot.pending.forget_copy(entry.lsn, key) && !entry.is_tombstone && is_counted {
                slot.table.remove_older_value(hash, key);
            }
            return Needed::Nothing;
        }
        match info
            .expires_at_ms
            .is_some_and(|expires_at_ms| has_expired_everywhere(expires_at_ms, self.now_ms))
        {
            true => {
                slot.table.expire(hash, key);
                Needed::Tombstone
            }
            false => Needed::Whole,
        }
    }

    /// Restores the counts of older values after a failed merge, because every record that the
    /// merge read is still in its file. A value that was overwritten meanwhile may be counted
    /// twice. Its key's tombstone then stays until the next recovery.
    pub(crate) fn restore_counts(self) -> Result<()> {
        for (input, last) in &self.scanned {
            let mut scan = Scan::new(input, input.data_end());
            while let Some((at, item)) = scan.next()?.filter(|(at, _)| at <= last) {
                let Item::Record(head) = item else { continue };
                let info = RecordInfo::of_head(&head, input.id, at);
                if let Some(info) = info.filter(|info| info.content == Content::Key) {
                    self.restore_count(&info);
                }
            }
        }
        Ok(())
    }

    fn restore_count(&self, info: &RecordInfo<'_>) {
        let RecordInfo { entry, key, .. } = info;
        let Some(mut slot) = self.engine.keydir.lock_current(info.generation) else { return };
        if let Some(pending) = slot.pending.find(entry.lsn, key) {
            if pending.entry != *entry {
                slot.pending.add_copy(entry.lsn, key);
            }
            return;
        }
        let hash = self.engine.keydir.hash(key);
        match slot.table.find(hash, key) {
            Some(newest) if newest.is_at(entry) => slot.table.revive(hash, key, entry),
            Some(_) if !entry.is_tombstone && !slot.table.is_cleared(entry) => {
                slot.table.add_older_value_count(hash, key, 1)
            }
            Some(_) | None => {}
        }
    }
}

/// Returns a scan's next item, and prefetches the keydir entries of upcoming records in batches.
/// `fetched_count` is the number of prefetched records that are left.
fn next_fetched<'s>(
    engine: &Engine,
    scan: &'s mut Scan<'_>,
    fetched_count: &mut usize,
) -> Result<Option<(u64, Item<'s>)>> {
    *fetched_count = fetched_count.checked_sub(1).unwrap_or_else(|| {
        let keys = scan.peek().take(PREFETCH_COUNT).map(|head| (head.generation.slot(), head.key));
        engine.keydir.prefetch(keys, Intent::Merge);
        PREFETCH_COUNT - 1
    });
    scan.next()
}

/// Points the tables from records in `inputs` to their copies in the finished file `output`.
pub(crate) fn relocate(engine: &Engine, output: &Arc<DataFile>, inputs: &[FileId]) -> Result<()> {
    let (mut scan, mut fetched_count) = (Scan::new(output, output.data_end()), 0);
    while let Some((at, item)) = next_fetched(engine, &mut scan, &mut fetched_count)? {
        let Item::Record(head) = item else { return Err(output.damaged(at, "fresh copy")) };
        if let Some(info) = RecordInfo::of_head(&head, output.id, at) {
            relocate_one(engine, output, inputs, &info);
        }
    }
    Ok(())
}

fn relocate_one(engine: &Engine, output: &DataFile, inputs: &[FileId], info: &RecordInfo<'_>) {
    let RecordInfo { entry, key, .. } = info;
    let Some(mut slot) = engine.keydir.lock_current(info.generation) else { return };
    let (mut was_pending, mut was_newest) = (None, None);
    // Leave the pending table alone if it holds a different request. The requests of one atomic
    // batch share their lsn and key, and only one of them can be pending.
    let is_other_request = info.content != Content::Key
        && slot.pending.find(entry.lsn, key).is_some_and(|twin| twin.request != info.request);
    if pending_records::must_relocate(info.content != Content::Remembered) && !is_other_request {
        was_pending = slot.pending.relocate(key, inputs, entry);
    }
    if info.content == Content::Key && was_pending.is_none() {
        was_newest = slot.table.relocate(engine.keydir.hash(key), key, inputs, entry);
    }
    let moved = info.request.as_ref();
    let carrier = moved
        .and_then(|request| slot.requests.relocate(request, entry.lsn, inputs, info.carrier()));
    drop(slot);
    if let Some(old) = was_pending {
        output.add_live(entry.live_len());
        engine.files.with(old.file, |file| file.sub_live(old.live_len()));
    }
    if let Some(old) = was_newest {
        output.count_newest(entry, info.expires_at_ms);
        engine.files.with(old.file, |file| file.uncount_newest(&old));
    }
    if let Some(carrier) = carrier {
        if info.content != Content::Key {
            output.add_live(entry.live_len());
        }
        engine.count_dead_request(carrier.is_request_only.then_some(carrier.file));
    }
}
