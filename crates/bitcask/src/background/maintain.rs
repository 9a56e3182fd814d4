//! Periodic maintenance: counting the dead bytes of dropped slots, trimming memory, writing hint
//! files, removing damaged files, merging, and compacting.

use std::sync::PoisonError;

use crate::damage::removal;
use crate::engine::Engine;
use crate::error::{Error, Result};
use crate::format::data_file::DataFile;
use crate::format::hint_file::{self, OnDamage};
use crate::merge::choice;
use crate::merge::compaction;
use crate::merge::mass_deletes::MassDeletes;
use crate::merge::run;

/// Runs all maintenance that is due: counts dropped and cleared records as dead, trims memory,
/// writes hint files, and merges. A caller that runs this regularly passes `deletes`, so that
/// merges wait for the end of a mass delete.
pub(crate) fn run(engine: &Engine, mut deletes: Option<&mut MassDeletes>) -> Result<()> {
    count_dropped_as_dead(engine);
    engine.remove_cleared();
    // One failing file must not prevent the other hint files, or the merges.
    let mut outcome = write_hints(engine, is_unlikely_to_merge);
    let merged = loop {
        engine.trimmer.run(&engine.keydir, engine.config.clock.now_ms());
        outcome = outcome.and(removal::tend(engine));
        if deletes.as_mut().is_some_and(|deletes| deletes.must_merges_wait(engine)) {
            return outcome;
        }
        let is_compacting = compact(engine);
        let merged = run::run(engine, false);
        let has_more = is_compacting || matches!(merged, Ok(Some(_)));
        if !has_more || engine.is_stopping() {
            break merged;
        }
        outcome = outcome.and(write_hints(engine, is_unlikely_to_merge));
    };
    merged.map(|_| ()).and(outcome).and(write_hints(engine, |_| true))
}

/// Runs one step of the compaction, if one is in progress. Returns whether another step can follow
/// at once.
fn compact(engine: &Engine) -> bool {
    if !engine.compactor.status().is_running {
        return false;
    }
    // The compaction's last pass selects the files with dead bytes, so all dead bytes must be
    // counted first.
    count_dropped_as_dead(engine);
    engine.remove_cleared();
    compaction::step(engine)
}

/// Returns whether a file is unlikely to be merged soon. Writing hints for a file that is about to
/// be merged would be wasted work, at a time when merges are busy.
fn is_unlikely_to_merge(file: &DataFile) -> bool {
    file.dead_len() * 100 < file.data_end() * choice::INPUT_DEAD_PERCENT
}

fn count_dropped_as_dead(engine: &Engine) {
    let dropped =
        std::mem::take(&mut *engine.dropped_slots.lock().unwrap_or_else(PoisonError::into_inner));
    for slot in dropped {
        engine.count_dead(slot.table.all_stored());
        for (_, pending) in slot.pending.iter() {
            engine.files.with(pending.entry.file, |file| file.sub_live(pending.entry.live_len()));
        }
        slot.requests.request_only_files().for_each(|file| engine.count_dead_request(Some(file)));
    }
}

/// Writes the missing hint files of the data files for which `is_due` holds. Skips damaged files,
/// and writes nothing on a full disk.
fn write_hints(engine: &Engine, is_due: fn(&DataFile) -> bool) -> Result<()> {
    for file in engine.files.all().iter().filter(|file| lacks_hint_file(file) && is_due(file)) {
        let _not_merged_away = engine.lock_merging();
        if engine.files.with(file.id, |_| ()).is_some() {
            write_hint(engine, file, &mut |len| engine.wait_for_merge_rate(len))?;
        }
    }
    Ok(())
}

/// Writes a data file's hint file, if it is missing and there is enough free space. The caller must
/// keep merges from running.
pub(crate) fn write_hint(
    engine: &Engine,
    file: &DataFile,
    pace: &mut dyn FnMut(u64) -> Result<()>,
) -> Result<()> {
    if !lacks_hint_file(file) || !has_room_for_hints(engine, file) {
        return Ok(());
    }
    let Some(footer) = file.read_footer()? else { return Ok(()) };
    match hint_file::write(&engine.disk, engine.id, file, &footer, OnDamage::Fail, pace) {
        Ok(()) | Err(Error::Corrupt { .. }) => Ok(()),
        Err(error) => match error.into_refusal() {
            error if error.is_passing() => Ok(()),
            error => Err(error),
        },
    }
}

/// Returns whether a file's hints fit without using the reserve, which merges and deletes need
/// (R8). A hint file is at most about as long as its data file.
fn has_room_for_hints(engine: &Engine, file: &DataFile) -> bool {
    let needed_len = engine.config.reserve_len.saturating_add(file.data_end());
    engine.disk.free_len().is_ok_and(|free_len| free_len >= needed_len)
}

fn lacks_hint_file(file: &DataFile) -> bool {
    file.is_sealed() && !file.has_hint() && !file.is_damaged()
}
