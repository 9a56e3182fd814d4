//! Tracks how much of the log is durable, and lets waiting threads share syncs (group commit).
//!
//! ```text
//! appended ────────────────────▶  every append moves it
//! durable  ──────────▶            every finished sync moves it to where `appended` was when the sync began
//! ```
//!
//! Only one sync runs at a time. Threads that arrive meanwhile wait, and the first to wake up syncs
//! for all of them. With k waiting threads, about k/2 share each sync. Running one sync at a time
//! also matters for correctness: the kernel reports a failed write-back to only one caller of
//! `fdatasync`, so one of two concurrent syncs could wrongly report success.
//!
//! A caller can ask for a commit point to be stored along with the log. Such a *promised* point
//! takes its own position in the log. The log counts as durable up to that position only once the
//! manifest contains the point. The thread that syncs the log also writes the point.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use crate::error::Result;
use crate::format::data_file::DataFile;
use crate::health::Health;
use crate::lsn::Lsn;
use crate::rules::commit_points;
use crate::slot_id::Generation;

/// A position in the log: the number of bytes appended since the store was opened. Positions from
/// before and after a restart cannot be compared.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position(pub u64);

/// A callback that writes commit points to the manifest, unless they are there already.
type Keep<'a> = &'a dyn Fn(&[(Generation, Lsn)]) -> Result<()>;

/// Tracks how far the log is appended, and how far it is durable.
#[derive(Debug, Default)]
pub(crate) struct Durability {
    appended: AtomicU64,
    durable: AtomicU64,
    turn: Mutex<Turn>,
    turn_ended: Condvar,
    /// The commit points that must still be stored, in the order of their positions.
    promised: Mutex<Vec<PromisedPoint>>,
    /// The number of finished syncs, and their total duration in microseconds.
    pub(crate) sync_count: AtomicU64,
    pub(crate) sync_us: AtomicU64,
}

/// A commit point that must be stored before the log counts as durable up to `position`.
#[derive(Clone, Copy, Debug)]
struct PromisedPoint {
    position: u64,
    point: (Generation, Lsn),
}

#[derive(Debug, Default)]
struct Turn {
    is_taken: bool,
    /// The active file.
    file: Option<Arc<DataFile>>,
    /// The number of threads that wait for the running sync to end. Counting them avoids the system
    /// call of a wake-up when no thread waits.
    waiter_count: usize,
}

impl Durability {
    pub(crate) fn durable(&self) -> Position {
        Position(self.durable.load(Ordering::Acquire))
    }

    pub(crate) fn appended(&self) -> Position {
        Position(self.appended.load(Ordering::Acquire))
    }

    /// Records that everything up to `position` has been written to the active file.
    pub(crate) fn note_appended(&self, position: u64) {
        self.appended.store(position, Ordering::Release);
    }

    /// Registers a commit point that must be stored at `position`, which the log is about to reach.
    pub(crate) fn promise_commit_point(&self, position: u64, point: (Generation, Lsn)) {
        self.lock_promised().push(PromisedPoint { position, point });
    }

    /// Calls `keep` to store the commit points promised up to `upto`. The log is synced that far.
    fn write_promised(&self, upto: Position, keep: Keep<'_>) -> Result<()> {
        let is_due = |promised: &&PromisedPoint| promised.position <= upto.0;
        let due: Vec<_> =
            self.lock_promised().iter().filter(is_due).map(|promised| promised.point).collect();
        if due.is_empty() {
            return Ok(());
        }
        commit_points::keep_promise(|| keep(&due))?;
        self.lock_promised().retain(|promised| promised.position > upto.0);
        Ok(())
    }

    /// Records that the log was synced up to `upto`. The durable position stops short of the first
    /// promised commit point that is not stored yet.
    fn advance(&self, upto: Position) {
        let first = self.lock_promised().first().map_or(u64::MAX, |promised| promised.position);
        self.durable.fetch_max(upto.0.min(first.saturating_sub(1)), Ordering::AcqRel);
    }

    fn lock_promised(&self) -> MutexGuard<'_, Vec<PromisedPoint>> {
        self.promised.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn lock(&self) -> MutexGuard<'_, Turn> {
        self.turn.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits until the log is durable up to `at`. Syncs on this thread if no other thread is
    /// syncing.
    pub(crate) fn wait(&self, at: Position, health: &Health, keep: Keep<'_>) -> Result<()> {
        let (mut turn, mut kept) = (self.lock(), Ok(()));
        loop {
            if self.durable() >= at {
                return Ok(());
            }
            kept?;
            health_of_waiter(health)?;
            if turn.is_taken {
                (turn, kept) = (self.wait_for_turn(turn), Ok(()));
            } else {
                (turn, kept) = self.sync_in(turn, health, keep)?;
            }
        }
    }

    fn wait_for_turn<'a>(&'a self, mut turn: MutexGuard<'a, Turn>) -> MutexGuard<'a, Turn> {
        turn.waiter_count += 1;
        turn = self.turn_ended.wait(turn).unwrap_or_else(PoisonError::into_inner);
        turn.waiter_count -= 1;
        turn
    }

    fn end_turn(&self, turn: &mut Turn) {
        turn.is_taken = false;
        if turn.waiter_count > 0 {
            self.turn_ended.notify_all();
        }
    }

    /// Takes the turn (the exclusive right to sync), syncs the log, stores the promised commit
    /// points, and releases the turn. The inner result says whether the points were stored: on a
    /// full disk that can fail although the log is durable.
    fn sync_in<'a>(
        &'a self,
        mut turn: MutexGuard<'a, Turn>,
        health: &Health,
        keep: Keep<'_>,
    ) -> Result<(MutexGuard<'a, Turn>, Result<()>)> {
        turn.is_taken = true;
        // Read the position before the file: everything up to that position is then in this file,
        // or in a file that was sealed earlier.
        let appended = self.appended();
        let file = turn.file.clone();
        drop(turn);
        let begun_at = Instant::now();
        let synced = health.poison_on_failure(file.map_or(Ok(()), |file| file.sync_records()));
        let took_us = u64::try_from(begun_at.elapsed().as_micros()).unwrap_or(u64::MAX);
        self.sync_count.fetch_add(1, Ordering::Relaxed);
        self.sync_us.fetch_add(took_us, Ordering::Relaxed);
        let kept = if synced.is_ok() { self.write_promised(appended, keep) } else { Ok(()) };
        let mut turn = self.lock();
        self.end_turn(&mut turn);
        synced?;
        self.advance(appended);
        Ok((turn, kept))
    }

    /// Runs `change` while no sync runs. If `change` returns `Ok`, it must have made all appended
    /// bytes durable, and the file that it returns becomes the active file. The caller must not
    /// hold the manifest's lock, which a sync may need.
    pub(crate) fn replace_file(
        &self,
        change: impl FnOnce() -> Result<Option<Arc<DataFile>>>,
    ) -> Result<()> {
        let mut turn = self.lock();
        while turn.is_taken {
            turn = self.wait_for_turn(turn);
        }
        turn.file = change()?;
        self.advance(self.appended());
        self.end_turn(&mut turn);
        Ok(())
    }
}

/// Fails if the store is poisoned: after a failed sync, a waiter must neither keep waiting nor
/// retry (R3). A store that is closing still syncs for its waiters.
fn health_of_waiter(health: &Health) -> Result<()> {
    if health.cause().is_some() { health.check() } else { Ok(()) }
}
