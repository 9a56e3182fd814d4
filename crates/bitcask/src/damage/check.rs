//! Scrubbing: reads the files of an open store, and finds corrupted bytes (R82).

use std::ops::Range;
use std::sync::atomic::Ordering;

use crate::damage::ledger::Finding;
use crate::engine::Engine;
use crate::error::{Context, Result};
use crate::format::data_file::{DataFile, FILE_HEADER_LEN, FOOTER_LEN};
use crate::format::record::Kind;
use crate::format::record_info::RecordInfo;
use crate::format::scan::{Item, Scan, ValuePlace};
use crate::format::{hint_file, manifest};

/// Bytes that are read between two calls of a [`Pace`].
const PACED_LEN: u64 = 1 << 18;

/// A rate limiter: a callback that takes the number of bytes just read, and waits as long as the
/// rate requires. An error from the callback stops the scan.
pub(crate) type Pace<'a> = &'a mut dyn FnMut(u64) -> Result<()>;

/// Returns the damaged ranges of a file, in order. If the file holds placeholders for lost records
/// (`Kind::Lost`), also lists those records in the ledger as damaged.
pub(super) fn damaged_ranges(
    engine: &Engine,
    file: &DataFile,
    pace: Pace<'_>,
) -> Result<Vec<Range<u64>>> {
    let end = file.data_end();
    let mut ranges = Vec::new();
    if !file.has_whole_header(engine.id)? {
        ranges.push(0..FILE_HEADER_LEN);
    }
    let mut scan = Scan::new(file, end);
    let mut paced_at = 0;
    while let Some((at, item)) = scan.next()? {
        let is_whole = match item {
            Item::Damage(_) => false,
            Item::Record(head) => {
                if head.kind == Kind::Lost
                    && let Some(info) = RecordInfo::of_head(&head, file.id, at)
                {
                    list_lost(engine, file, &info);
                }
                let value = ValuePlace::of(&head, at);
                scan.check_value(value)?
            }
        };
        if !is_whole {
            match ranges.last_mut().filter(|last| last.end == at) {
                Some(last) => last.end = scan.offset(),
                None => ranges.push(at..scan.offset()),
            }
        }
        if scan.offset() - paced_at >= PACED_LEN {
            pace(scan.offset() - paced_at)?;
            paced_at = scan.offset();
        }
    }
    if file.is_sealed() && file.footer_at(end)?.is_none() {
        ranges.push(end..end + FOOTER_LEN);
    }
    pace(end - paced_at)?;
    Ok(ranges)
}

/// Lists as damaged the lost record that the placeholder `info` stands for, unless the key has a
/// newer record.
fn list_lost(engine: &Engine, file: &DataFile, info: &RecordInfo<'_>) {
    if engine.place_of(info.generation, info.entry.lsn, info.key) == Some(info.entry) {
        let cause = file.lost(u64::from(info.entry.offset));
        engine.damage.insert(info.generation, info.entry.lsn, info.key, &cause);
    }
}

/// Checks a data file and its hint file, bypassing the page cache. A damaged data file is left to
/// [`removal`](super::removal), and a damaged hint file is rewritten.
pub(crate) fn scrub(engine: &Engine, file: &DataFile, pace: Pace<'_>) -> Result<()> {
    let uncached = engine.disk.open_uncached(&file.id.data_name());
    let view = file.through(uncached.context("open", || file.path())?).tolerant();
    let ranges = damaged_ranges(engine, &view, pace)?;
    if !ranges.is_empty() && !mutant!("scrub ignores damaged data") {
        // Flag the file for removal. If the page cache still holds the good bytes, the merge copies
        // them.
        file.note_damage();
        file.note_suspect();
        return Ok(());
    }
    // Exclude merges, which remove hint files, and backups, which link them.
    let _no_merges = engine.lock_merging();
    let is_current = engine.files.with(file.id, |_| ()).is_some();
    if is_current
        && file.has_hint()
        && !mutant!("scrub skips hint files")
        && let Some(footer) = view.footer_at(view.data_end())?
        && !hint_file::is_whole(&engine.disk, engine.id, &view, &footer)
    {
        file.forget_hint();
        note_rewritten(engine, &file.id.hint_name());
    }
    Ok(())
}

/// Checks a data file that a backup shares with the store. Fails if the file is damaged, or holds
/// the placeholder for a lost record.
pub(crate) fn check_linked(engine: &Engine, file: &DataFile) -> Result<()> {
    let ranges = damaged_ranges(engine, &file.tolerant(), &mut |_| Ok(()))?;
    if let Some(range) = ranges.first() {
        file.note_suspect();
        return Err(file.damaged(range.start, "checksum"));
    }
    match engine.damaged_records().find(|record| record.entry.file == file.id) {
        Some(record) => Err(file.lost(record.entry.offset.into())),
        None => Ok(()),
    }
}

/// Reads the manifest, and writes it again from memory if it is damaged.
pub(crate) fn scrub_manifest(engine: &Engine) -> Result<()> {
    let mut manifest = engine.lock_manifest();
    match manifest::load_uncached(&engine.disk) {
        Ok(_) => return Ok(()),
        Err(_) if mutant!("scrub skips the manifest") => return Ok(()),
        Err(error) if error.is_passing() => return Err(error),
        Err(_) => {}
    }
    engine.health.check()?;
    engine.health.poison_on_failure(manifest.rewrite())?;
    note_rewritten(engine, manifest::NAME);
    Ok(())
}

fn note_rewritten(engine: &Engine, name: &str) {
    engine.damage.found_count.fetch_add(1, Ordering::Relaxed);
    engine.damage.report(Finding::Removed(engine.disk.path().join(name)));
}
