//! A compaction merges all data files, however few of their bytes are dead, so that deleted data
//! leaves the disk (R187).
//!
//! 1. **Begin**: note the lsn below which each slot's tombstones may be removed, and seal the
//!    active file.
//! 2. **Remove values**: merge every file that exists now. The counts of dead bytes are ignored,
//!    because they can be too low, for example for expired values.
//! 3. **Remove tombstones**: those below the noted lsns now hide no value, so remove them from the
//!    keydir. Their records still contain the deleted keys, so merge the files that have dead bytes
//!    once more.
//!
//! The merge thread runs one step at a time, between its other work. If an ordinary merge takes a
//! file first, that serves equally well. A crash ends the compaction, and harms nothing (R7).
//!
//! A compaction never uses the disk's reserve. If one file cannot be merged, the others still are,
//! but step 3 is skipped: the tombstones may hide values in that file (R5).

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::engine::Engine;
use crate::error::{Context, Error, Result};
use crate::format::data_file::DataFile;
use crate::format::file_id::FileId;
use crate::keydir::Walk;
use crate::lsn::Lsn;
use crate::merge::choice::{Candidate, take_up_to};
use crate::merge::copy::Salvage;
use crate::merge::run::{can_be_merged, merge_if_it_fits};
use crate::slot_id::{Generation, SlotId};

/// One merge takes at most half of the free space beyond the reserve. The rest is for the writes
/// that arrive meanwhile.
const FREE_PART: u64 = 2;

/// The name suffixes of the files that contain keys.
const SUFFIXES: [&str; 3] = [".data", ".hint", ".hint.new"];

/// The progress of the latest compaction.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct CompactionStatus {
    /// Whether the compaction has work left.
    pub is_running: bool,
    /// The bytes of the files that the current pass has yet to merge.
    pub left_len: u64,
    /// The first reason why a file was not compacted.
    pub failure: Option<Arc<Error>>,
}

/// The state of a store's compaction.
#[derive(Debug, Default)]
pub(crate) struct Compactor(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// Whether a new compaction must begin, replacing any running one.
    is_requested: bool,
    /// The running pass. A step takes it out while it works.
    pass: Option<Pass>,
    status: CompactionStatus,
}

/// One pass over the data files.
#[derive(Debug)]
struct Pass {
    /// The files that the pass has yet to merge.
    files: BTreeSet<FileId>,
    /// Each slot with the lsn below which its tombstones are removed after this pass. `None` in the
    /// last pass.
    floors: Option<Vec<(Generation, Lsn)>>,
    failure: Option<Arc<Error>>,
}

impl Compactor {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn request(&self) {
        let status = CompactionStatus { is_running: true, ..CompactionStatus::default() };
        *self.lock() = State { is_requested: true, pass: None, status };
    }

    pub(crate) fn status(&self) -> CompactionStatus {
        self.lock().status.clone()
    }

    /// Stores the outcome of a step, unless a new compaction was requested meanwhile.
    fn note_step(&self, pass: Option<Pass>, status: CompactionStatus) {
        let mut state = self.lock();
        if !state.is_requested {
            state.pass = pass;
            state.status = status;
        }
    }
}

/// Runs the next step of the compaction. Returns whether another step can follow at once.
pub(crate) fn step(engine: &Engine) -> bool {
    let _no_other_merge = engine.lock_merging();
    let mut state = engine.compactor.lock();
    let is_requested = std::mem::take(&mut state.is_requested);
    let running = state.pass.take();
    drop(state);
    let Some(mut pass) = running.or_else(|| is_requested.then(|| Pass::first(engine))) else {
        return false;
    };

    let has_merged = pass.merge_next(engine);
    let has_pass_ended = pass.files.is_empty();
    if has_pass_ended {
        pass.finish(engine);
    }
    let is_running = !pass.files.is_empty();
    let left_len = pass.files.iter().filter_map(|id| engine.files.with(*id, DataFile::data_end));
    let failure = pass.failure.clone();
    let status = CompactionStatus { is_running, left_len: left_len.sum(), failure };
    engine.compactor.note_step(is_running.then_some(pass), status);
    is_running && (has_merged || has_pass_ended)
}

impl Pass {
    /// Begins a compaction. The caller keeps other merges from running.
    fn first(engine: &Engine) -> Self {
        // Note the floors before sealing, so that all records below them are in sealed files. Note
        // none if the store has lost records with unknown keys (*unnamed* damage), because a repair
        // may still add records below the floors (R81).
        let floor_of = |slot| {
            let slot = engine.keydir.lock(slot);
            Some((slot.generation?, slot.unneeded_below()))
        };
        let is_whole = !engine.damage.has_unnamed.load(Ordering::Acquire);
        let floors = is_whole.then(|| SlotId::all().filter_map(floor_of).collect());
        let failure = seal(engine).err().map(Arc::new);
        let sealed = engine.files.all().into_iter().filter(|file| file.is_sealed());
        Self { files: sealed.map(|file| file.id).collect(), floors, failure }
    }

    fn note_failure(&mut self, error: Error) {
        self.failure.get_or_insert_with(|| Arc::new(error));
    }

    /// Merges the next files: those with the fewest live bytes, which free the most space. Returns
    /// `false` if no file was ready to be merged.
    fn merge_next(&mut self, engine: &Engine) -> bool {
        let mut files = engine.files.all();
        files.retain(|file| self.files.contains(&file.id));
        for damaged in files.extract_if(.., |file| file.is_damaged()) {
            let what = "the file waits for its repair";
            self.note_failure(Error::Missing { path: damaged.path(), what });
        }
        self.files = files.iter().map(|file| file.id).collect();
        files.retain(can_be_merged);
        if files.is_empty() {
            return false;
        }

        // If the free space cannot be read, the disk counts as full.
        let free_len = engine.disk.free_len().unwrap_or(0);
        let copy_len_max = free_len.saturating_sub(engine.config.reserve_len) / FREE_PART;
        let inputs = smallest(files, copy_len_max.min(engine.config.file_len_max));
        self.files.retain(|id| inputs.iter().all(|file| file.id != *id));
        let live_len = inputs.iter().map(|file| file.live_len()).sum();
        let merged = if live_len <= copy_len_max {
            merge_if_it_fits(engine, inputs, live_len, Salvage::default())
        } else {
            Ok(None)
        };
        match merged {
            Ok(Some(_)) => {}
            Ok(None) => {
                self.note_failure(Error::Full { folder: engine.disk.path().to_owned(), free_len });
            }
            Err(error) => self.note_failure(error),
        }
        true
    }

    /// Ends a pass that has no file left. After the first pass, removes the tombstones and sets up
    /// the second pass.
    fn finish(&mut self, engine: &Engine) {
        // Sync the folder, or a power cut could bring the removed files back.
        if let Err(error) = engine.disk.sync_folder().context("sync", || folder(engine)) {
            self.note_failure(error);
        }
        let Some(floors) = self.floors.take().filter(|_| self.failure.is_none()) else { return };
        for (generation, floor) in floors {
            remove_tombstones(engine, generation, floor);
        }
        let files = engine.files.all().into_iter();
        let with_dead = files.filter(|file| file.is_sealed() && file.dead_len() > 0);
        self.files = with_dead.map(|file| file.id).collect();
    }
}

fn folder(engine: &Engine) -> std::path::PathBuf {
    engine.disk.path().to_owned()
}

/// Seals the active file, and checks that the folder has no data or hint file that the store does
/// not know. Such a file is left behind when a removal fails.
fn seal(engine: &Engine) -> Result<()> {
    engine.health.check()?;
    // List the folder before sealing. A listed file that the log is just creating is then in the
    // file table by the time of the check.
    let names = engine.disk.list().context("list", || folder(engine))?;
    engine.log.seal(&engine.log_context())?;
    let is_unknown = |name: &&String| {
        let id = SUFFIXES.iter().find_map(|suffix| FileId::from_name(name, suffix));
        id.is_some_and(|id| engine.files.get(id).is_none())
    };
    names.iter().find(is_unknown).map_or(Ok(()), |name| {
        let what = "the file is left over, and the next start removes it";
        Err(Error::Missing { path: engine.disk.path().join(name), what })
    })
}

/// Returns the files with the fewest live bytes, up to a total of `live_len_max`, but at least one
/// file.
fn smallest(mut files: Vec<Arc<DataFile>>, live_len_max: u64) -> Vec<Arc<DataFile>> {
    let candidate = |file: &Arc<DataFile>| Candidate {
        id: file.id,
        len: file.data_end(),
        live_len: file.live_len(),
    };
    let mut candidates: Vec<_> = files.iter().map(candidate).collect();
    candidates.sort_by_key(|file| file.live_len);
    let chosen = take_up_to(&mut candidates.iter(), live_len_max);
    files.retain(|file| chosen.contains(&file.id));
    files
}

/// Removes a slot's tombstones below `floor` from the keydir. No file has an older value of their
/// keys any more. Their counts of older values are reset first, because a saturated count never
/// falls by itself.
fn remove_tombstones(engine: &Engine, generation: Generation, floor: Lsn) {
    let keydir = &engine.keydir;
    let mut walk = Walk::of(generation);
    while let Some((mut locked, at)) = walk.step(keydir) {
        if locked.table.tombstone_count() == 0 {
            return;
        }
        locked.table.forget_hidden_values(at, floor);
        let swept = locked.table.sweep(at, floor, keydir.hasher());
        drop(locked);
        engine.count_dead(swept);
    }
}
