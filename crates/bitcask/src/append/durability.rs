//! How much of the log is durable, and the shared syncs that make it so.
//!
//! ```text
//! appended ────────────────────▶  every append moves it
//! durable  ──────────▶            every finished sync moves it to where `appended` was when the sync began
//! ```
//!
//! Only one sync runs at a time. Threads that come meanwhile wait, and the first to wake up syncs for all of them. With k waiting threads,
//! about k/2 share each sync. There is a second reason: the kernel reports a failed write-back to only one caller of `fdatasync`, so of two syncs that
//! run together, one could report success wrongly.
//!
//! A caller can ask for a commit point to be stored with the log. Such a *promised* point has a position of its own in the log. The log does not count
//! as durable up to there before the manifest has the point. The thread that syncs writes it.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use crate::error::Result;
use crate::format::data_file::DataFile;
use crate::health::Health;
use crate::lsn::Lsn;
use crate::rules::commit_points;
use crate::slot_id::Generation;

/// A position in the log, in bytes that were appended since the store was opened. Positions of different openings cannot be compared.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position(pub u64);

/// Writes commit points to the manifest, unless it has them.
type Keep<'a> = &'a dyn Fn(&[(Generation, Lsn)]) -> Result<()>;

/// The two ends of what is not yet durable.
#[derive(Debug, Default)]
pub(crate) struct Durability {
    appended: AtomicU64,
    durable: AtomicU64,
    turn: Mutex<Turn>,
    turn_ended: Condvar,
    /// Commit points to be kept, in the order of their positions.
    promised: Mutex<Vec<PromisedPoint>>,
    /// Finished syncs, and the microseconds that they took.
    pub(crate) sync_count: AtomicU64,
    pub(crate) sync_us: AtomicU64,
}

/// A commit point that is to be kept before the log is durable up to `position`.
#[derive(Clone, Copy, Debug)]
struct PromisedPoint {
    position: u64,
    point: (Generation, Lsn),
}

#[derive(Debug, Default)]
struct Turn {
    is_taken: bool,
    /// The file that grows.
    file: Option<Arc<DataFile>>,
    /// Threads that wait for the turn to end; a wake-up with nobody there would still be a system call.
    waiter_count: usize,
}

impl Durability {
    pub(crate) fn durable(&self) -> Position {
        Position(self.durable.load(Ordering::Acquire))
    }

    pub(crate) fn appended(&self) -> Position {
        Position(self.appended.load(Ordering::Acquire))
    }

    /// Notes that everything up to `position` is in the file that grows.
    pub(crate) fn note_appended(&self, position: u64) {
        self.appended.store(position, Ordering::Release);
    }

    /// Owes a commit point at `position`, which the log is about to reach.
    pub(crate) fn promise_commit_point(&self, position: u64, point: (Generation, Lsn)) {
        self.lock_promised().push(PromisedPoint { position, point });
    }

    /// Has `keep` write the commit points owed up to `upto`, up to where the log has been synced.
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

    /// Notes that the log was synced up to `upto`: it is durable, but for what is owed.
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

    /// Waits until the log is durable up to `at`, syncing in person when nobody else does.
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

    /// Takes the free turn, syncs, keeps what is owed, and gives the turn back, with what became of the keeping: on a full
    /// disk the log may be durable though a commit point could not be kept.
    fn sync_in<'a>(
        &'a self,
        mut turn: MutexGuard<'a, Turn>,
        health: &Health,
        keep: Keep<'_>,
    ) -> Result<(MutexGuard<'a, Turn>, Result<()>)> {
        turn.is_taken = true;
        // The order matters: what was appended before the file is looked up is in it, or in one sealed before.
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

    /// Runs `change` while no sync runs. It has made everything appended durable when it returns `Ok`, and the
    /// file it returns is the one that grows from now on. The caller does not hold the manifest, which a sync may want.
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

/// A waiter whose sync failed must not go on waiting, and must not try again (R3). A store that is being closed
/// still syncs for those who wait.
fn health_of_waiter(health: &Health) -> Result<()> {
    if health.cause().is_some() { health.check() } else { Ok(()) }
}
