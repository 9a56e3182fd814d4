//! Merges copy the live records of files with many dead bytes to new files, and remove the old files.
//!
//! 1. **Choose** sealed files with enough dead bytes ([`merge_choice`](crate::merge::choice)). If
//!    the active file has enough, it is sealed first.
//! 2. **Copy** the live records to new files ([`merge_copy`](crate::merge::copy)). Nothing points to the copies yet. If this fails, they are deleted and
//!    nothing has changed.
//! 3. **Commit**: seal and sync the new files. Sync the log too, because it contains the records
//!    that replaced the dead ones. Then one edit of the manifest replaces the old files with the
//!    new ones.
//! 4. **Relocate**: point each key to its copy, unless it was written meanwhile. If this fails, the
//!    store accepts no more writes, because the next merge would treat the copies as dead.
//! 5. **Remove** the old files. Readers that have them open can keep reading.
//!
//! After a crash before step 3, recovery uses the old files; after step 3, the new ones. Merges
//! never block readers or writers (R7).

use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::append::free_space::FreeSpace;
use crate::engine::Engine;
use crate::error::{Error, Result};
use crate::format::data_file::{DataFile, FILE_HEADER_LEN};
use crate::format::manifest::Edit;
use crate::merge::choice::{Candidate, MergePolicy, choose};
use crate::merge::copy::{MergeCopier, Salvage, relocate};
use crate::merge::data_file_writer::{remove_file, remove_input};
use crate::merge::sweep;
use crate::rules::merges;

/// The fewest dead bytes for which the active file is sealed early. There is no minimum while too
/// many tombstones wait for a merge.
const SEAL_DEAD_LEN_MIN: u64 = 64 << 10;

/// On a full disk with few writes, a file is merged when a fiftieth of it is dead.
const FULL_PRESSURE: u64 = 10;

/// What a merge did.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MergeReport {
    /// The number of data files removed.
    pub removed_count: usize,
    /// The number of data files written.
    pub added_count: usize,
    /// The bytes of data files reclaimed.
    pub freed_len: u64,
    /// Bytes copied.
    pub copied_len: u64,
}

/// Merges the files that gain the most, if any are worth merging.
///
/// Set `now` for an explicit request, which needs fewer dead bytes than a background merge.
pub(crate) fn run(engine: &Engine, now: bool) -> Result<Option<MergeReport>> {
    let _one_at_a_time = engine.lock_merging();
    let now_ms = engine.config.clock.merge_ms();
    if engine.config.has_background {
        engine.background.note_appended(engine.durability.appended().0);
    }
    let space = engine.log.keep_for_merge(0, &engine.log_context());
    let tombstone_pressure = sweep::run(engine, now_ms);
    let policy = MergePolicy {
        pressure: tombstone_pressure.max(space_pressure(engine, &space)),
        trigger: engine.config.merge_trigger(engine.background.is_busy(), now || space.is_tight),
        small_file_count: engine.config.merge.small_file_count,
    };
    let dead_len_min = if tombstone_pressure > 0 { 0 } else { SEAL_DEAD_LEN_MIN };
    seal_growing_if_worth(engine, &policy, dead_len_min, now_ms)?;
    let files = engine.files.all();
    // A file that is too large for the free space must not block the merges of smaller files.
    let fits = |file: &DataFile| file.live_len() <= space.merge_len_max();
    let candidates = files
        .iter()
        .filter(|file| can_be_merged(file) && fits(file))
        .map(|file| candidate(file, now_ms));
    let candidates: Vec<_> = candidates.collect();
    let len_max = space.file_len_max(&engine.config).min(space.merge_len_max());
    let chosen = choose(&candidates, len_max, &policy);
    let inputs: Vec<_> = files.into_iter().filter(|file| chosen.contains(&file.id)).collect();
    let live_len = inputs.iter().map(|file| file.live_len()).sum();
    merge_if_it_fits(engine, inputs, live_len, Salvage::default())
}

/// Merges a damaged file, if its live records fit on the disk. Returns whether the file was
/// removed. The caller keeps other merges from running.
pub(crate) fn salvage(engine: &Engine, file: &DataFile, salvage: Salvage) -> Result<bool> {
    if file.has_unpublished() {
        return Ok(false);
    }
    let inputs = vec![Arc::new(file.tolerant())];
    Ok(merge_if_it_fits(engine, inputs, file.live_len(), salvage)?.is_some())
}

pub(super) fn merge_if_it_fits(
    engine: &Engine,
    inputs: Vec<Arc<DataFile>>,
    live_len: u64,
    salvage: Salvage,
) -> Result<Option<MergeReport>> {
    if inputs.is_empty() || !has_space(engine, live_len) {
        return Ok(None);
    }
    engine.health.check()?;
    engine.log.keep_for_merge(live_len, &engine.log_context());
    let merged = merge(engine, inputs, salvage);
    engine.log.keep_for_merge(0, &engine.log_context());
    if merged.is_err() {
        engine.counters.merges_failed.fetch_add(1, Ordering::Relaxed);
    }
    merged.map(Some)
}

/// Returns the merge [pressure](MergePolicy::pressure) from a disk that is nearly full. Without
/// this pressure, a large store would use up its reserve long before enough of it is dead for an
/// ordinary merge (R65).
fn space_pressure(engine: &Engine, space: &FreeSpace) -> u64 {
    if !space.is_nearly_full || mutant!("merges wait for their trigger on a full disk") {
        0
    } else if space.is_full() && !engine.background.is_busy() {
        FULL_PRESSURE
    } else {
        1
    }
}

fn seal_growing_if_worth(
    engine: &Engine,
    policy: &MergePolicy,
    dead_len_min: u64,
    now_ms: u64,
) -> Result<()> {
    let files = engine.files.all();
    let all: Vec<_> = files.iter().map(|file| candidate(file, now_ms)).collect();
    let growing = files.iter().zip(&all).find(|(file, _)| !file.is_sealed());
    let is_worth = growing.is_some_and(|(_, growing)| {
        growing.dead_len() >= dead_len_min && policy.is_worth(growing) && policy.has_reached(&all)
    });
    if !is_worth || engine.health.check().is_err() || !sweep::may_seal_early(engine) {
        return Ok(());
    }
    match engine.log.seal(&engine.log_context()) {
        Err(error) if error.is_full() => Ok(()),
        sealed => sealed,
    }
}

pub(super) fn can_be_merged(file: &Arc<DataFile>) -> bool {
    file.is_sealed() && !file.is_damaged() && !file.has_unpublished()
}

fn candidate(file: &Arc<DataFile>, now_ms: u64) -> Candidate {
    let len = file.data_end() - FILE_HEADER_LEN;
    let live_len = file.live_len().saturating_sub(file.expired(now_ms).1);
    Candidate { id: file.id, len, live_len }
}

/// Returns whether the copies fit on the disk, the reserve included.
fn has_space(engine: &Engine, live_len: u64) -> bool {
    live_len == 0 || engine.disk.free_len().is_ok_and(|free_len| free_len > live_len)
}

/// Copies the live records of `inputs`, and commits the copies to the manifest in their place.
fn copy(
    engine: &Engine,
    inputs: &[Arc<DataFile>],
    copier: &mut MergeCopier<'_>,
) -> Result<Vec<Arc<DataFile>>> {
    inputs.iter().try_for_each(|input| copier.copy_live_records(input))?;
    let outputs = copier.output.finish()?;
    if let Err(error) = merges::sync_before_removal(|| engine.sync()) {
        remove(engine, &outputs);
        return Err(error);
    }
    commit(engine, inputs, &outputs)?;
    Ok(outputs)
}

/// Deletes output files that the manifest does not list. Any that cannot be deleted now are removed
/// at the next start.
fn remove(engine: &Engine, outputs: &[Arc<DataFile>]) {
    outputs.iter().for_each(|file| drop(remove_file(&*engine.disk, file.id)));
}

fn merge(engine: &Engine, inputs: Vec<Arc<DataFile>>, salvage: Salvage) -> Result<MergeReport> {
    let _no_appends = mutant!("merge stops writes").then(|| engine.log.hold());
    let mut copier = MergeCopier::new(engine, salvage);
    let outputs = match copy(engine, &inputs, &mut copier) {
        Ok(outputs) => outputs,
        Err(error) => {
            copier.output.discard();
            let counted = copier.restore_counts();
            engine.counts_are_low.fetch_or(counted.is_err(), Ordering::AcqRel);
            return Err(error);
        }
    };
    let ids: Vec<_> = inputs.iter().map(|file| file.id).collect();
    engine.files.change(&[], &outputs);
    let relocated = outputs.iter().try_for_each(|file| relocate(engine, file, &ids));
    engine.health.poison_on_failure(relocated)?;
    engine.files.change(&ids, &[]);
    let len = |files: &[Arc<DataFile>]| files.iter().map(|file| file.data_end()).sum::<u64>();
    let report = MergeReport {
        removed_count: inputs.len(),
        added_count: outputs.len(),
        freed_len: len(&inputs).saturating_sub(len(&outputs)),
        copied_len: copier.copied_len,
    };
    // Drop the copier first. It has the inputs open, and would count as a reader that prevents
    // their gradual removal.
    drop(copier);
    for input in inputs {
        remove_input(&*engine.disk, input)?;
    }
    engine.counters.merges.fetch_add(1, Ordering::Relaxed);
    engine.counters.merged_len.fetch_add(report.copied_len, Ordering::Relaxed);
    Ok(report)
}

fn commit(engine: &Engine, inputs: &[Arc<DataFile>], outputs: &[Arc<DataFile>]) -> Result<()> {
    let ids = |files: &[Arc<DataFile>]| files.iter().map(|file| file.id).collect();
    let edit = Edit::Merged { removed: ids(inputs), added: ids(outputs) };
    let committed = engine.lock_manifest().commit(&[edit]);
    if committed.as_ref().is_err_and(Error::is_refusal) {
        remove(engine, outputs);
    }
    engine.health.poison_on_failure(committed)
}
