//! Collects appended records, so that one system call writes all records of a *turn*: one thread's
//! hold of the state machine's lock.
//!
//! A flush writes the records, publishes (makes visible) those that were committed meanwhile,
//! raises commit points, and stores commit points, in this order. So no commit point covers a
//! record that is not written. If the disk has no free space, all of that waits, and is tried again
//! every [`SPACE_RETRY`].

use std::collections::BTreeMap;
use std::time::Duration;

use bitcask::{Error, Prepared, Store, Write};
use cluster::{Bytes, Lsn, Record, Refused, SlotId};
use smallvec::SmallVec;

use crate::storage::conversions::{engine_slot, write};
use crate::storage::immediate_commits::ImmediateCommits;
use crate::{clock, simulation};

/// Pause between two attempts to write records that wait for free space.
const SPACE_RETRY: Duration = Duration::from_millis(250);

/// Most atomic batches have no more records than this: a head, and the pages of a few paths.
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
    /// How many positions the staged records and `points_to_persist` take.
    pub(super) count: u64,
    /// If records wait for free space, the time of the next attempt.
    pub(super) retry_at: Option<cluster::Time>,
    /// Records that the state machine published while they waited for free space. The store
    /// publishes them once they are written.
    pub(super) published: Vec<(SlotId, Lsn, Bytes)>,
    /// Raised commit points, to be noted after the records.
    pub(super) points: BTreeMap<SlotId, Lsn>,
    /// Slots whose commit points must then be stored durably.
    pub(super) points_to_persist: Vec<SlotId>,
    /// The disk's error, until the host takes it.
    pub(super) failure: Option<Error>,
    pub(super) has_failed: bool,
    /// Whether a slot was read whose last write will never be synced. The host takes this.
    pub(super) has_read_lost_write: bool,
    /// Whether no other server has copies. Then slots need no commit points, and the next start
    /// publishes all complete records in the log.
    pub(super) is_standalone: bool,
}

/// A staged record.
#[derive(Debug)]
pub(super) struct Staged {
    pub(super) slot: SlotId,
    pub(super) record: Record,
    /// Whether the record belongs to the same atomic batch as the one before it.
    pub(super) is_batched: bool,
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
    /// space are tried again only when their retry is due.
    pub(super) fn flush(&mut self, store: &Store) {
        self.flush_commits(store);
        if !self.records.is_empty() && !self.write(store) {
            return;
        }
        // The records are written. Publish those that were committed while they waited.
        for (slot, lsn, key) in self.published.drain(..) {
            store.publish_pending(engine_slot(slot), lsn, &key);
        }
        // Then raise the commit points, and store those that must be durable.
        if !self.points.is_empty() {
            // Popping keeps the map's first node, which saves an allocation.
            let points = std::iter::from_fn(|| self.points.pop_first());
            let points = points.map(|(slot, lsn)| (engine_slot(slot), lsn));
            let is_persisted =
                |(slot, _): &_| !self.is_standalone || store.commit_point(*slot).is_some();
            let points: SmallVec<_, USUAL_GROUP_COUNT> = points.filter(is_persisted).collect();
            // The commit points may include records that a failed write has lost.
            if !self.has_failed {
                store.set_commit_points(&points);
            }
        }
        for slot in self.points_to_persist.drain(..) {
            if !self.has_failed {
                store.keep_commit_point(engine_slot(slot));
            }
        }
        self.count = 0;
    }

    /// Writes the immediate commits. If the disk is full, they are all dropped; later ones may
    /// succeed.
    pub(super) fn flush_commits(&mut self, store: &Store) {
        match self.commits.flush(store) {
            Err(error) if error.is_passing() => log::warn!("no room for writes: {error}"),
            done => drop(self.check(done)),
        }
    }

    /// Writes the records. Returns `false` if they must wait.
    fn write(&mut self, store: &Store) -> bool {
        if self.retry_at.is_some_and(|at| clock::now() < at) {
            return false;
        }
        if !self.has_failed {
            match self.append(store) {
                Err(error) if error.is_passing() => {
                    if self.retry_at.is_none() {
                        log::warn!("writes are waiting for room: {error}");
                    }
                    self.retry_at = Some(clock::now() + SPACE_RETRY);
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

    /// Appends the records in one piece, from the reserve if need be: they were accepted while
    /// there was free space.
    fn append(&mut self, store: &Store) -> Result<(), Error> {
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
        let appended = store.append_prepared(prepared);
        simulation::with(|it| it.note_append(appended.as_ref().err()));
        self.spare = Some(store.keep_pending_and_reuse(appended?));
        Ok(())
    }

    /// Returns whether staged records wait for free space.
    pub(super) fn is_waiting(&self) -> bool {
        self.retry_at.is_some()
    }

    /// Discards staged records of dropped slots, because they must not appear when the server takes
    /// the slots again.
    pub(super) fn forget(&mut self, slots: &[SlotId]) {
        self.records.retain(|staged| !slots.contains(&staged.slot));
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
