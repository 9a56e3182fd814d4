//! Inspects damaged files, and removes each by a merge once no needed record lies in its damaged
//! bytes (R80).
//!
//! The keydir says which records lay in the damaged bytes, even if their heads are unreadable.
//!
//! A file stays while any of its damaged bytes is needed, even on a standalone server. Otherwise
//! the lost key would read as missing, or have an older value.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::damage::check;
use crate::damage::ledger::Finding;
use crate::engine::Engine;
use crate::error::{Context, Error, Result};
use crate::format::data_file::DataFile;
use crate::format::record_info::Content;
use crate::keydir::Walk;
use crate::keydir::entry::Entry;
use crate::merge::copy::Salvage;
use crate::merge::run;
use crate::slot_id::{Generation, SlotId};

/// The name of the marker file. It says that recovery has set aside a file with *unnamed* damage:
/// lost records whose keys are unknown.
pub(crate) const MARKER_NAME: &str = "UNVERIFIED";

/// The name suffix of a file that was set aside.
pub(crate) const SET_ASIDE_SUFFIX: &str = ".damaged";

/// The most damaged records that an inspection lists. That many take about 10 MB. More are listed
/// once those are repaired.
const LISTED_COUNT_MAX: usize = 1 << 16;

/// Creates the marker file, to record durably that a file with unnamed damage is about to be set
/// aside.
pub(crate) fn mark_unnamed(engine: &Engine) -> Result<()> {
    engine.damage.has_unnamed.store(true, Ordering::Release);
    let path = || engine.disk.path().join(MARKER_NAME);
    // Replace an older marker: its number may identify a loss that an operator is about to accept.
    // After a crash between the removal and the creation, the next recovery finds the new damage
    // again.
    if engine.damage.has_marker.swap(true, Ordering::AcqRel) {
        engine.disk.remove(MARKER_NAME).context("remove", path)?;
    }
    engine.disk.create(MARKER_NAME).context("create", path)?;
    engine.disk.sync_folder().context("sync", || engine.disk.path().to_owned())
}

/// Sets the flags for unnamed damage if the folder's `names` include the marker of an earlier
/// recovery.
pub(crate) fn load_unnamed_marker(engine: &Engine, names: &[String]) {
    if names.iter().any(|name| name == MARKER_NAME) {
        engine.damage.has_unnamed.store(true, Ordering::Release);
        engine.damage.has_marker.store(true, Ordering::Release);
    }
}

/// Repairs and removes as much of the store's damage as is possible without another copy.
pub(crate) fn tend(engine: &Engine) -> Result<()> {
    if !engine.damage.is_tended.load(Ordering::Acquire) {
        return Ok(());
    }
    let mut outcome = engine.damaged_records().try_for_each(|it| engine.repair_from_memory(&it));
    for file in engine.files.all().iter().filter(|file| file.is_damaged() || file.is_suspect()) {
        outcome = outcome.and(inspect_and_remove(engine, file));
    }
    outcome.and(remove_set_aside(engine))
}

fn inspect_and_remove(engine: &Engine, file: &Arc<DataFile>) -> Result<()> {
    if !file.is_sealed() {
        engine.log.seal(&engine.log_context())?;
    }
    let _no_merges = engine.lock_merging();
    if engine.files.with(file.id, |_| ()).is_none() {
        return Ok(());
    }
    let known = engine.damage.lock().inspected.get(&file.id).cloned();
    let ranges = match (file.take_suspect(), known) {
        (false, Some(ranges)) => ranges,
        _ => inspect(engine, file).inspect_err(|_| file.note_suspect())?,
    };
    let mut salvage = Salvage { ranges, requests: Vec::new() };
    let is_hit = |entry: &Entry| entry.file == file.id && salvage.covers(entry.offset.into());
    if !file.is_damaged() || engine.damaged_records().any(|record| is_hit(&record.entry)) {
        return Ok(());
    }
    let is_unnamed = file.has_unnamed_damage() && engine.damage.has_unnamed.load(Ordering::Acquire);
    if is_unnamed && !mutant!("a file with unnamed damage removed") {
        return Ok(());
    }

    let mut is_needed = false;
    for slot in SlotId::all() {
        is_needed |= list_damaged_records(engine, file, slot, &mut salvage);
    }
    // Keep the file while a snapshot is open. The snapshot would otherwise lose the hint file,
    // which names the damaged records.
    let is_held = Arc::strong_count(&engine.damage.snapshots) > 1;
    if is_needed && !mutant!("a file removed before its repair") || is_held {
        return Ok(());
    }
    // The merge fails if it meets new damage. The file is then inspected again.
    if run::salvage(engine, file, salvage).inspect_err(|_| file.note_suspect())? {
        engine.damage.lock().inspected.remove(&file.id);
        engine.damage.report(Finding::Removed(file.path()));
    }
    Ok(())
}

/// Scans a file, and returns its damaged ranges.
fn inspect(engine: &Engine, file: &DataFile) -> Result<Vec<Range<u64>>> {
    let pace = &mut |len| engine.wait_for_merge_rate(len);
    let ranges = check::damaged_ranges(engine, &file.tolerant(), pace)?;
    if !ranges.is_empty() {
        file.note_damage();
    }
    // A read may have failed transiently, so drop the listed records that are readable again.
    for record in engine.damaged_records().filter(|record| record.entry.file == file.id) {
        let is_readable =
            || engine.read(&record.entry, &mut Vec::new()).is_some_and(|it| it.is_ok());
        if !ranges.iter().any(|it| it.contains(&record.entry.offset.into())) && is_readable() {
            engine.damage.remove(record.generation.slot(), &(record.entry.lsn, record.key));
        }
    }
    if file.is_damaged() {
        let mut lists = engine.damage.lock();
        let before = lists.inspected.insert(file.id, ranges.clone());
        if before.is_none() {
            engine.damage.found_count.fetch_add(1, Ordering::Relaxed);
        }
        if before.as_ref() != Some(&ranges) {
            let offset = ranges.first().map_or(0, |range| range.start);
            let len = ranges.iter().map(|range| range.end - range.start).sum();
            lists.findings.push(Finding::Bytes { path: file.path(), offset, len });
        }
    }
    Ok(ranges)
}

/// Adds to the ledger a slot's records that lie in a file's damaged bytes. Also adds to `salvage`
/// the request ids that those bytes held. Returns whether the keydir still needs any of the bytes.
fn list_damaged_records(
    engine: &Engine,
    file: &DataFile,
    slot: SlotId,
    salvage: &mut Salvage,
) -> bool {
    let Ok((generation, locked)) = engine.keydir.lock_living(slot) else { return false };
    let is_hit = |entry: &Entry| entry.file == file.id && salvage.covers(entry.offset.into());
    // Check pending records first, so that a record that is published meanwhile is not missed.
    let mut is_needed = false;
    let mut hit = Vec::new();
    for (key, pending) in locked.pending.iter().filter(|(_, pending)| is_hit(&pending.entry)) {
        is_needed = true;
        if pending.content == Content::Key {
            hit.push((key.to_vec(), pending.entry));
        }
    }
    drop(locked);
    hit.extend(published_where(engine, generation, is_hit));

    if let Some(locked) = engine.keydir.lock_current(generation) {
        let carried = locked.requests.carried_by(file.id);
        let lost: Vec<_> = carried.filter(|(_, _, offset)| salvage.covers(*offset)).collect();
        salvage
            .requests
            .extend(lost.into_iter().map(|(request, lsn, _)| (request, generation, lsn)));
    }
    is_needed |= !hit.is_empty();
    let room = if is_needed { LISTED_COUNT_MAX.saturating_sub(engine.damage.count()) } else { 0 };
    for (key, entry) in hit.into_iter().take(room) {
        let offset = entry.offset.into();
        let cause = Error::Corrupt { path: file.path(), offset, what: "checksum" };
        engine.damage.insert(generation, entry.lsn, &key, &cause);
    }
    is_needed
}

/// Returns the published records of a slot for which `is_wanted` holds. Stops after about
/// `LISTED_COUNT_MAX` of them.
fn published_where(
    engine: &Engine,
    generation: Generation,
    is_wanted: impl Fn(&Entry) -> bool,
) -> Vec<(Vec<u8>, Entry)> {
    let mut found = Vec::new();
    let mut walk = Walk::of(generation);
    while found.len() < LISTED_COUNT_MAX
        && let Some((slot, at)) = walk.step(&engine.keydir)
    {
        let wanted = slot.table.entries(at).filter(|(_, entry)| is_wanted(entry));
        found.extend(wanted.map(|(key, entry)| (key.to_vec(), entry)));
    }
    found
}

/// Removes the files that recovery has set aside, once the store has no damage left.
fn remove_set_aside(engine: &Engine) -> Result<()> {
    let damage = &engine.damage;
    if !damage.has_marker.load(Ordering::Acquire)
        || damage.has_unnamed.load(Ordering::Acquire)
        || damage.count() > 0
    {
        return Ok(());
    }
    // First make durable the records and tombstone floors that were received in the comparison with
    // another copy.
    engine.sync()?;
    engine.health.poison_on_failure(engine.lock_manifest().commit(&[]))?;
    let names = engine.disk.list().context("list", || engine.disk.path().to_owned())?;
    for name in names.iter().filter(|name| name.ends_with(SET_ASIDE_SUFFIX)) {
        let path = engine.disk.path().join(name);
        engine.disk.remove(name).context("remove", || path.clone())?;
        damage.report(Finding::Removed(path));
    }
    engine.disk.remove(MARKER_NAME).context("remove", || engine.disk.path().join(MARKER_NAME))?;
    damage.has_marker.store(false, Ordering::Release);
    Ok(())
}
