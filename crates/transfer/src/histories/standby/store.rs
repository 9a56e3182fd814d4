//! Applies a follower's steps to the Bitcask of a standby folder (R205).
//!
//! A *step* applies some of the history's files. The records keep their lsns, so a step may be
//! repeated (R1). A step is recorded in the state file before its first record is written, and is
//! marked as applied when all its records are synced.
//!
//! The Bitcask's clock is set to the time of the applied restore point, so its merges remove only
//! values that had expired at the source. Nothing is swept or evicted here: the source's sweeps
//! arrive as records.

use std::fs::File;
use std::io;
use std::sync::Arc;

use bitcask::{Clock, Config, Lsn, Prepared, SlotId, Store, Write};
use client::Interrupt;
use cluster::history::is_left_out;
use history::follower::{Applied, Ending, Progress, Step, StepError, read_records};
use history::{FileName, Folder, Plan, store_of};

use super::capacity;
use super::folder::{StandbyFolder, State, remove_if_exists};
use super::promotion::StoredSettings;
use crate::formats::backup_contents::Contents;
use crate::histories::restore_point_store::write_of;
use crate::histories::times::Now;
use crate::sources::cluster::stored;

/// Records are appended in batches of about this many bytes.
const BATCH_LEN: usize = 1 << 20;

/// The approximate maximum number of keys that one append deletes.
const DELETE_COUNT_MAX: usize = 4096;

/// The minimum time between two restore points that raise the *tombstone floors*, the lsns below
/// which merges may drop tombstones. Each raise writes a manifest edit for every slot that has
/// changed.
const FLOORS_EVERY_MS: u64 = 10_000;

/// The Bitcask of a standby folder.
#[derive(Debug)]
pub struct StandbyStore {
    pub(super) folder: Arc<StandbyFolder>,
    /// The state as last written to the disk.
    pub(super) state: State,
    /// The Bitcask of `state.applied`, unless it is closed.
    open: Option<Store>,
    clock: Clock,
    /// The memory available to a server on this machine, in bytes.
    memory_len: u64,
    /// The time of the restore point at which the tombstone floors were last raised.
    floors_ms: u64,
    /// The id of the data file that was scrubbed last.
    scrubbed_id: Option<u32>,
}

/// Converts a failure of the disk or the store into a step's error.
fn failed(error: impl std::fmt::Display) -> StepError {
    StepError::Store(error.to_string())
}

impl StandbyStore {
    /// Reads the state of a standby folder whose server will have `memory_len` bytes of memory.
    ///
    /// # Errors
    /// The folder cannot be read or written.
    pub fn new(folder: StandbyFolder, memory_len: u64) -> io::Result<Self> {
        let state = State::read(folder.dir())?.unwrap_or_default();
        let folder = Arc::new(folder);
        Ok(Self {
            folder,
            state,
            open: None,
            clock: Clock::by_hand(0),
            memory_len,
            floors_ms: 0,
            scrubbed_id: None,
        })
    }

    /// Returns the folder's state.
    pub fn state(&self) -> State {
        self.state
    }

    pub(super) fn save(&mut self, change: impl FnOnce(&mut State)) -> io::Result<()> {
        let mut state = self.state;
        change(&mut state);
        self.folder.save(&state)?;
        self.state = state;
        Ok(())
    }

    /// Returns the total size of the Bitcask's files, if it is open.
    pub(super) fn disk_len(&self) -> Option<u64> {
        self.open.as_ref().map(|store| store.stats().disk_len)
    }

    /// Returns the Bitcask of the applied restore point, opening it if necessary. A damaged Bitcask
    /// is abandoned, so that it is rebuilt.
    pub(super) fn store(&mut self) -> io::Result<Store> {
        if let Some(store) = &self.open {
            return Ok(store.clone());
        }
        let applied = self.state.applied.ok_or(io::ErrorKind::NotFound)?;
        self.set_clock(applied.progress);
        let path = self.folder.store(applied.progress.base);
        let damage = match Store::open(&path, self.config()) {
            Ok((store, recovery)) => {
                let has_loss = store.loss_id().map_err(io::Error::other)?.is_some();
                if recovery.damage.is_empty() && !has_loss && store.stats().slot_count > 0 {
                    return Ok(self.open.insert(store).clone());
                }
                "it has lost records".to_owned()
            }
            Err(error @ (bitcask::Error::Corrupt { .. } | bitcask::Error::Missing { .. }))
                if !error.is_too_new() =>
            {
                error.to_string()
            }
            Err(error) => return Err(io::Error::other(error)),
        };
        self.give_up(&damage)
    }

    /// Scrubs the Bitcask's data files in turn, one per call. A damaged Bitcask is abandoned.
    pub(super) fn scrub_next_file(&mut self) -> io::Result<()> {
        let store = self.store()?;
        let ids: Vec<u32> = store.data_files().iter().map(|file| file.id).collect();
        let next = ids.iter().find(|id| Some(**id) > self.scrubbed_id).or(ids.first());
        let Some(&id) = next else { return Ok(()) };
        self.scrubbed_id = Some(id);
        store.scrub_file(id, &mut |_| Ok(())).map_err(io::Error::other)?;
        store.scrub_manifest().map_err(io::Error::other)?;
        if store.damaged_files().is_empty() {
            return Ok(());
        }
        drop(self.close());
        self.give_up("a data file fails its checksums")
    }

    /// Forgets the applied restore point, so that its Bitcask is rebuilt. Always returns an error
    /// that says so.
    fn give_up<T>(&mut self, damage: &str) -> io::Result<T> {
        self.save(|state| state.applied = None)?;
        let folder = self.folder.dir().display();
        Err(io::Error::other(format!(
            "the store in {folder} is damaged, and must be built anew: {damage}"
        )))
    }

    /// Closes the Bitcask cleanly, so that it needs no recovery when it is next opened.
    pub(super) fn close(&mut self) -> io::Result<()> {
        self.open.take().map_or(Ok(()), |store| store.close().map_err(io::Error::other))
    }

    fn config(&self) -> Config {
        Config { has_background: true, clock: self.clock.clone(), ..stored::config() }
    }

    /// Sets the Bitcask's clock to the restore point's time, but not beyond this machine's time. A
    /// source whose clock is ahead must not expire values that a server on this machine would keep.
    fn set_clock(&self, progress: Progress) {
        self.clock.set(progress.last.time_ms().min(Now::local().ms()));
    }

    /// Builds the Bitcask for the restore point in `plan` from the files of a `history`. Returns
    /// the applications at that restore point.
    ///
    /// # Errors
    /// A file is incomplete or damaged, the data does not fit, or the folder cannot be written.
    pub fn build_from(
        &mut self,
        history: &dyn Folder,
        plan: &Plan,
        interrupt: &Interrupt,
    ) -> io::Result<Contents> {
        // Keep a copy of the increment, so that `--finish` can complete an interrupted promotion.
        let increment = plan.restore_point.increment;
        let mut copy = File::create(self.folder.files().join(increment.to_string()))?;
        io::copy(&mut history.open(increment)?, &mut copy)?;
        copy.sync_all()?;
        let progress = Progress::of_plan(plan, store_of(history, increment).unwrap_or_default());
        let step = Step {
            files: plan.files.clone(),
            len: plan.len,
            progress,
            placements: plan.placements,
        };
        self.apply(history, &step, interrupt).map_err(io::Error::other)?;
        let ending = Ending::read(history, progress.last, 0).map_err(io::Error::other)?;
        let settings = StoredSettings::read(&self.store()?, &ending)?.value;
        Ok(Contents::of(&settings.unwrap_or_default()))
    }

    /// Deletes everything that was built.
    ///
    /// # Errors
    /// The folder cannot be written.
    pub fn discard(mut self) -> io::Result<()> {
        drop(self.close());
        remove_if_exists(&self.folder.standby())
    }

    /// Applies a step whose files are in `files`. `interrupt` stops only a step that builds a new
    /// Bitcask.
    pub(super) fn apply(
        &mut self,
        files: &dyn Folder,
        step: &Step,
        interrupt: &Interrupt,
    ) -> Result<(), StepError> {
        let old_base = self.state.applied.map(|it| it.progress.base);
        if step.is_build() {
            self.folder.remove_other_stores(old_base).map_err(failed)?;
        }
        capacity::check_step(step, self.folder.free_len().map_err(failed)?)?;
        let written = if step.is_build() {
            self.build(files, step, interrupt)
        } else {
            self.extend(files, step)
        };
        let store = match written {
            Ok(store) => store,
            Err(error) => {
                // Close the Bitcask: after a failed write it must be reopened (R3), which the next
                // step does.
                drop(self.close());
                drop(
                    self.folder.remove_other_stores(self.state.applied.map(|it| it.progress.base)),
                );
                return Err(error);
            }
        };
        let progress = step.progress;
        let applied = Applied { progress, begun: None };
        self.save(|state| {
            state.store = Some(progress.store);
            state.applied = Some(applied);
        })
        .map_err(failed)?;
        self.open = Some(store.clone());
        self.set_clock(progress);
        if step.is_build() {
            self.folder.remove_other_stores(Some(progress.base)).map_err(failed)?;
        }
        if step.is_build() || progress.last.time_ms().abs_diff(self.floors_ms) >= FLOORS_EVERY_MS {
            raise_floors(&store, files, progress.last)?;
            self.floors_ms = progress.last.time_ms();
        }
        Ok(())
    }

    /// Builds a new Bitcask beside the old one, which stays ready on the disk (R207).
    fn build(
        &mut self,
        files: &dyn Folder,
        step: &Step,
        interrupt: &Interrupt,
    ) -> Result<Store, StepError> {
        // Close the old Bitcask, so that memory holds the keys of only one Bitcask at a time.
        self.close().map_err(failed)?;
        let slot_count = Ending::read(files, step.progress.last, 0)?.positions.len();
        let path = self.folder.store(step.progress.base);
        self.set_clock(step.progress);
        let (store, _) = Store::open(&path, self.config()).map_err(failed)?;
        store.exclude_older_programs().map_err(failed)?;
        store.create_slots(&Vec::from_iter(SlotId::all().take(slot_count))).map_err(failed)?;
        let check = || {
            if interrupt.is_raised() {
                return Err(failed("interrupted"));
            }
            capacity::check_keys(&store, self.memory_len)
        };
        write_step(&store, files, step, check)?;
        Ok(store)
    }

    /// Adds increments to the Bitcask of the applied restore point.
    fn extend(&mut self, files: &dyn Folder, step: &Step) -> Result<Store, StepError> {
        let store = self.store().map_err(failed)?;
        capacity::check_keys(&store, self.memory_len)?;
        let Some(Applied { progress, .. }) = self.state.applied else {
            unreachable!("the Bitcask is open")
        };
        let begun = Applied { progress, begun: Some(step.progress.last) };
        self.save(|state| state.applied = Some(begun)).map_err(failed)?;
        if step.progress.left_out != progress.left_out {
            drop_left_out(&store, step.progress.left_out).map_err(failed)?;
        }
        write_step(&store, files, step, || Ok(()))?;
        Ok(store)
    }
}

/// Writes and syncs the records of a step. `check` runs after each append.
fn write_step(
    store: &Store,
    files: &dyn Folder,
    step: &Step,
    check: impl Fn() -> Result<(), StepError>,
) -> Result<(), StepError> {
    let refused = |error: bitcask::Error| {
        if error.is_full() { StepError::TooLarge(error.to_string()) } else { failed(error) }
    };
    let append = |batch: &mut Prepared| {
        if !batch.is_empty() {
            let batch = std::mem::replace(batch, Prepared::none());
            store.publish(store.append_prepared(batch).map_err(refused)?);
        }
        check()
    };
    let mut batch = Prepared::none();
    read_records(files, step, |slot, records| {
        let slot = node::engine_slot(slot);
        for record in records {
            store.prepare_more(&mut batch, &write_of(slot, record)).map_err(refused)?;
        }
        if batch.len_max() >= BATCH_LEN { append(&mut batch) } else { Ok(()) }
    })?;
    append(&mut batch)?;
    store.sync().map(drop).map_err(refused)
}

/// Deletes the keys and pages of the databases that the history has begun to omit (R131). This
/// Bitcask never receives a record of those databases again, so the tombstones' lsns cannot
/// conflict with the source's.
fn drop_left_out(store: &Store, left_out: u64) -> bitcask::Result<()> {
    for slot in SlotId::all() {
        let Some(stats) = store.slot_stats(slot) else { continue };
        let lsn = Lsn(stats.highest_lsn.0 + 1);
        let mut above = Lsn::default();
        while above < stats.highest_lsn {
            let listed = store.list(slot, above, DELETE_COUNT_MAX);
            let Some(last) = listed.last() else { break };
            above = last.lsn;
            let values = listed.iter().filter(|it| it.lives_until_ms.is_some());
            let unwanted = values.filter(|it| is_left_out(&it.key, left_out));
            let writes: Vec<_> = unwanted.map(|it| Write::delete(slot, lsn, &it.key)).collect();
            if !writes.is_empty() {
                store.publish(store.append(&writes)?);
            }
        }
    }
    Ok(())
}

/// Lets merges drop the tombstones up to an applied increment, because no older record will arrive
/// (R5).
fn raise_floors(store: &Store, files: &dyn Folder, increment: FileName) -> Result<(), StepError> {
    let positions = Ending::read(files, increment, 0)?.positions;
    store.set_tombstone_floors(&Vec::from_iter(SlotId::all().zip(positions))).map_err(failed)
}
