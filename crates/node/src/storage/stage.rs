//! Collects appended records, so that one system call writes all records of a *turn*: one thread's
//! hold of the state machine's lock.
//!
//! A flush does four things, in this order: it writes the records, publishes (makes visible) those
//! that were committed meanwhile, raises commit points, and stores commit points. So no commit
//! point covers a record that is not written. If the disk has no free space, the whole flush waits,
//! and is retried every [`SPACE_RETRY`].
//!
//! Records that need a new data file stay staged beyond their turn, while another thread waits for
//! that file's syncs (R184). The state machine continues as if the turn had not ended.

use std::collections::BTreeMap;
use std::time::Duration;

use bitcask::{Error, Prepared, Store, Write};
use cluster::{Bytes, Lsn, Record, Refused, SlotId};
use crossbeam_channel::Sender;
use smallvec::SmallVec;

use crate::storage::conversions::{engine_slot, write};
use crate::storage::immediate_commits::ImmediateCommits;
use crate::{clock, simulation};

/// Pause between two attempts to write records that wait for free space.
const SPACE_RETRY: Duration = Duration::from_millis(250);

/// The maximum bytes that stay staged while a new data file is created. Beyond that the state
/// machine waits for the file, which applies back pressure to the servers that send the records.
pub(super) const AWAITING_FILE_LEN_MAX: usize = 8 << 20;

/// The usual maximum of records in an atomic batch: a collection's head, and the pages on a few
/// paths through its tree.
pub(super) const USUAL_GROUP_COUNT: usize = 10;

/// Staged records, and the errors so far.
#[derive(Debug, Default)]
pub(super) struct Stage {
    /// Records that are committed as soon as they are written.
    pub(super) commits: ImmediateCommits,
    pub(super) records: Vec<Staged>,
    /// The bytes of `records`.
    pub(super) len: usize,
    /// The buffer in which the last records were encoded, kept for reuse.
    pub(super) spare: Option<Prepared>,
    /// How many positions are not written yet. Each staged record takes one, and so does each entry
    /// of `points_to_persist`.
    pub(super) count: u64,
    /// If records wait for free space, the time of the next attempt.
    pub(super) retry_at: Option<cluster::Time>,
    /// Records that the state machine published while they waited for free space. The store
    /// publishes them once they are written.
    pub(super) published: Vec<(SlotId, Lsn, Bytes)>,
    /// Raised commit points, which the store is given after the records are written.
    pub(super) points: BTreeMap<SlotId, Lsn>,
    /// Slots whose commit points must then be stored durably.
    pub(super) points_to_persist: Vec<SlotId>,
    /// The disk's error, until the host takes it.
    pub(super) failure: Option<Error>,
    pub(super) has_failed: bool,
    /// Whether a slot was read whose last write will never be synced. The host reads and clears
    /// this flag.
    pub(super) has_read_lost_write: bool,
    /// Whether no other server has copies. Then slots need no commit points, and the next start
    /// publishes all complete records in the log.
    pub(super) is_standalone: bool,
    /// The channel to the thread that prepares the store's files for records. Without it, a flush
    /// prepares them itself.
    pub(super) file_changer: Option<Sender<Prepared>>,
    /// Whether the thread behind `file_changer` has a request that it has not answered.
    pub(super) awaits_file: bool,
}

/// A staged record.
#[derive(Debug)]
pub(super) struct Staged {
    pub(super) slot: SlotId,
    pub(super) record: Record,
    /// Whether the record belongs to the same atomic batch as the one before it.
    pub(super) is_batched: bool,
}

/// What a flush does if the store must sync before it can accept the records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum NewFile {
    /// The flush leaves the syncs to another thread, and the records stay staged.
    Request,
    /// The flush waits for the syncs.
    Wait,
}

impl Stage {
    /// Checks that records may be staged. After staged commits were lost, no record may be staged
    /// until the lock is released, because an update may have computed it from the lost ones.
    pub(super) fn admit(&self) -> Result<(), Refused> {
        if self.has_failed {
            Err(Refused::Failed)
        } else if self.commits.is_lost() && !mutant!("an update built on a lost write") {
            Err(Refused::Full)
        } else {
            Ok(())
        }
    }

    /// Writes the staged records, and then raises the commit points. Records that wait for free
    /// space are retried only when their retry is due. Records that need a new data file are
    /// written when that file is ready.
    pub(super) fn flush(&mut self, store: &Store) {
        // Records may wait for a new file only if none is published yet, because published records
        // must become visible as soon as they can.
        let may_stay = self.file_changer.is_some()
            && self.len <= AWAITING_FILE_LEN_MAX
            && self.published.is_empty();
        self.flush_with(store, if may_stay { NewFile::Request } else { NewFile::Wait });
    }

    /// Like [`flush`](Self::flush), for a caller that needs the records in the store now.
    pub(super) fn flush_now(&mut self, store: &Store) {
        self.flush_with(store, NewFile::Wait);
    }

    fn flush_with(&mut self, store: &Store, new_file: NewFile) {
        self.flush_commits(store);
        if !self.records.is_empty() && !self.write(store, new_file) {
            if !self.is_waiting() {
                // The commit points may still be raised: a record is written before it is
                // published, so none of them covers the unwritten records.
                self.raise_commit_points(store);
            }
            return;
        }
        // The records are written. Publish those that were committed while they waited.
        for (slot, lsn, key) in self.published.drain(..) {
            store.publish_pending(engine_slot(slot), lsn, &key);
        }
        // Then raise the commit points, and store those that must be durable.
        self.raise_commit_points(store);
        if self.keep_commit_points(store, new_file) {
            self.count = 0;
        }
    }

    fn raise_commit_points(&mut self, store: &Store) {
        if !self.points.is_empty() {
            // Popping keeps the map's first node, which saves an allocation.
            let points = std::iter::from_fn(|| self.points.pop_first());
            let points = points.map(|(slot, lsn)| (engine_slot(slot), lsn));
            let is_persisted =
                |(slot, _): &_| !self.is_standalone || store.commit_point(*slot).is_some();
            let points: SmallVec<_, USUAL_GROUP_COUNT> = points.filter(is_persisted).collect();
            // After a failed write, do not store the commit points, because they may cover the lost
            // records.
            if !self.has_failed {
                store.set_commit_points(&points);
            }
        }
    }

    /// Makes the next sync store the commit points that must be durable. Returns `false` if some
    /// must wait.
    fn keep_commit_points(&mut self, store: &Store, new_file: NewFile) -> bool {
        while !self.has_failed
            && let Some(slot) = self.points_to_persist.last().copied().map(engine_slot)
        {
            if new_file == NewFile::Wait {
                store.keep_commit_point(slot);
            } else if !store.try_keep_commit_point(slot) {
                self.request_file(Prepared::none());
                return false;
            }
            self.points_to_persist.pop();
        }
        self.points_to_persist.clear();
        true
    }

    /// Asks the thread that changes files to prepare the store for these records, unless it is
    /// already working on a request.
    fn request_file(&mut self, prepared: Prepared) {
        if !self.awaits_file {
            let changer = self.file_changer.as_ref();
            self.awaits_file = changer.is_some_and(|changer| changer.try_send(prepared).is_ok());
        }
    }

    /// Handles the answer of the thread that changes files. Unless the answer is an error, the next
    /// flush writes the records.
    pub(super) fn end_file_change(&mut self, outcome: Result<(), Error>) {
        self.awaits_file = false;
        match outcome {
            Err(error) if error.is_passing() && self.records.is_empty() => {}
            Err(error) if error.is_passing() => self.await_space(&error),
            outcome => drop(self.check(outcome)),
        }
    }

    fn await_space(&mut self, error: &Error) {
        if self.retry_at.is_none() {
            log::warn!("writes are waiting for free space: {error}");
        }
        self.retry_at = Some(clock::now() + SPACE_RETRY);
    }

    /// Writes the immediate commits. If the disk is full, they are all dropped; later ones may
    /// succeed.
    pub(super) fn flush_commits(&mut self, store: &Store) {
        match self.commits.flush(store) {
            Err(error) if error.is_passing() => log::warn!("no space for writes: {error}"),
            done => drop(self.check(done)),
        }
    }

    /// Writes the records. Returns `false` if they must wait.
    fn write(&mut self, store: &Store, new_file: NewFile) -> bool {
        if self.retry_at.is_some_and(|at| clock::now() < at) {
            return false;
        }
        if !self.has_failed {
            match self.append(store, new_file) {
                Ok(false) => return false,
                Err(error) if error.is_passing() => {
                    self.await_space(&error);
                    return false;
                }
                done => self.check(done),
            };
        }
        if self.retry_at.take().is_some() && !self.has_failed {
            log::info!("the waiting writes have been written");
        }
        self.records.clear();
        self.len = 0;
        true
    }

    /// Appends the records in one piece. They may use the reserve, because they were accepted while
    /// there was free space. Returns `false` if they wait for a new data file instead.
    fn append(&mut self, store: &Store, new_file: NewFile) -> Result<bool, Error> {
        if self.awaits_file && new_file == NewFile::Request {
            return Ok(false);
        }
        let prepared = self.encode(store)?;
        let attempt = match new_file {
            NewFile::Request => store.try_append(prepared),
            NewFile::Wait => Ok(store.append_prepared(prepared)),
        };
        let appended = match attempt {
            Ok(appended) => appended,
            Err(prepared) => {
                self.request_file(prepared);
                return Ok(false);
            }
        };
        simulation::with(|it| it.note_append(appended.as_ref().err()));
        self.spare = Some(store.keep_pending_and_reuse(appended?));
        Ok(true)
    }

    fn encode(&mut self, store: &Store) -> Result<Prepared, Error> {
        let writes: SmallVec<Write<'_>, USUAL_GROUP_COUNT> =
            self.records.iter().map(|staged| write(staged.slot, &staged.record)).collect();
        let memory = self.spare.take().unwrap_or_else(Prepared::none);
        let mut prepared = store.prepare_behind(memory, &writes)?;
        let mut begin = 0;
        for batch in self.records.chunk_by(|_, next| next.is_batched) {
            let range = begin..begin + batch.len();
            simulation::with(|it| it.note_staged(writes.get(range.clone()).unwrap_or_default()));
            prepared.group(range);
            begin += batch.len();
        }
        prepared.use_reserve();
        Ok(prepared)
    }

    /// Returns whether staged records wait for free space.
    pub(super) fn is_waiting(&self) -> bool {
        self.retry_at.is_some()
    }

    /// Discards staged records of dropped slots, because they must not appear when the server takes
    /// the slots again.
    pub(super) fn forget(&mut self, slots: &[SlotId]) {
        self.records.retain(|staged| !slots.contains(&staged.slot));
        self.len = self.records.iter().map(|staged| staged.record.byte_len()).sum();
        if self.records.is_empty() {
            // End the wait for space here. Otherwise only a write would end it, and no records are
            // left to write.
            self.retry_at = None;
        }
        self.published.retain(|(slot, ..)| !slots.contains(slot));
        self.points.retain(|slot, _| !slots.contains(slot));
        self.points_to_persist.retain(|slot| !slots.contains(slot));
    }

    /// Returns the value of `done`, or stores its error as the disk's failure. After a failure the
    /// storage accepts nothing more.
    pub(super) fn check<T>(&mut self, done: Result<T, Error>) -> Option<T> {
        match done {
            Ok(done) => Some(done),
            Err(error) => {
                if !self.has_failed {
                    self.has_failed = true;
                    self.failure = Some(error);
                }
                None
            }
        }
    }
}
