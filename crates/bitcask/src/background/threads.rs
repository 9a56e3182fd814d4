//! The background threads of a store: merges and other maintenance, commit points, and syncs at intervals.

use std::sync::{Arc, Weak};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use crate::append::commit_point_writer;
use crate::append::sync_note_writer::Flush;
use crate::background::maintain;
use crate::config::SyncPolicy;
use crate::engine::Engine;
use crate::error::{Context, Result, START_THREAD};
use crate::merge::mass_deletes::MassDeletes;

/// Time between two checks for files to merge. Each wait is a little longer or shorter at random, so that the servers of a cluster do not all
/// merge at once.
const MAINTAIN_EVERY: Duration = Duration::from_secs(1);
/// Time between two checks of the unsynced bytes, under the policy `Never`.
const WRITE_BACK_EVERY: Duration = Duration::from_millis(100);
/// Under `Never`, the log is synced when this many bytes are unsynced. Otherwise they would all be
/// written when the file is sealed, while all appends wait. This is an eighth of a file; with half
/// a file, appends waited more than twice as long.
const WRITE_BACK_LEN: u64 = 16 << 20;
/// Time between two writes of commit points. Records that were committed since the last write are
/// pending after a crash.
const KEEP_EVERY: Duration = Duration::from_secs(1);
/// Time between two updates of the sync note while no commit point rises.
const NOTE_EVERY: Duration = Duration::from_secs(1);
/// How long the thread for commit points waits for another thread's sync before it syncs itself.
const PATIENCE: Duration = Duration::from_secs(10);
/// Time between two checks whether another thread has synced.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// Limits the records above the stored commit points: one is allowed per this many bytes of key
/// memory. After a crash each such record is pending, and takes about a quarter of this amount
/// (R78).
const UNKEPT_RECORD_LEN: u64 = 2048;

/// The running background threads. Dropping this value stops them.
#[derive(Debug)]
pub(crate) struct Threads {
    engine: Weak<Engine>,
    handles: Vec<JoinHandle<()>>,
}

impl Drop for Threads {
    fn drop(&mut self) {
        if let Some(engine) = self.engine.upgrade() {
            engine.background.stop();
            engine.merge_rate.stop();
        }
        for handle in self.handles.drain(..) {
            // The last handle may be dropped by a background thread, which cannot join itself.
            if handle.thread().id() != thread::current().id() {
                drop(handle.join());
            }
        }
    }
}

/// Starts the threads that the settings ask for. The store's keys may take `keys_len_max` bytes.
pub(crate) fn start(engine: &Arc<Engine>, keys_len_max: u64) -> Result<Threads> {
    let mut threads = Threads { engine: Arc::downgrade(engine), handles: Vec::new() };
    if !engine.config.has_background {
        return Ok(threads);
    }
    let spawn = |name: &str, work: Box<dyn FnOnce(&Engine) + Send>| {
        let engine = Arc::clone(engine);
        let built = thread::Builder::new().name(name.to_owned()).spawn(move || work(&engine));
        built.context(START_THREAD, || folder_path(&threads.engine))
    };
    let keep = move |engine: &Engine| run_commit_points(engine, keys_len_max / UNKEPT_RECORD_LEN);
    let mut handles = vec![
        spawn("bitcask-merge", Box::new(run_merges))?,
        spawn("bitcask-commit", Box::new(keep))?,
    ];
    match engine.config.sync {
        SyncPolicy::Always => {}
        SyncPolicy::Interval(_) | SyncPolicy::Never => {
            handles.push(spawn("bitcask-sync", Box::new(run_syncs))?);
        }
    }
    threads.handles = handles;
    Ok(threads)
}

fn folder_path(engine: &Weak<Engine>) -> std::path::PathBuf {
    engine.upgrade().map(|engine| engine.disk.path().to_owned()).unwrap_or_default()
}

fn run_merges(engine: &Engine) {
    let mut deletes = MassDeletes::default();
    while !engine.is_stopping() {
        let jitter = 0.75 + 0.5 * fastrand::f64();
        engine.background.wait_for_work(MAINTAIN_EVERY.mul_f64(jitter));
        // A failure is counted in the metrics, and stops writes if necessary. The next round
        // retries.
        if !engine.is_stopping() && maintain::run(engine, Some(&mut deletes)).is_err() {
            engine.background.pause(MAINTAIN_EVERY);
        }
    }
}

fn run_syncs(engine: &Engine) {
    let (every, len_min) = match engine.config.sync {
        SyncPolicy::Interval(every) => (every, 1),
        SyncPolicy::Always | SyncPolicy::Never => (WRITE_BACK_EVERY, WRITE_BACK_LEN),
    };
    while !engine.is_stopping() {
        engine.background.pause(every);
        let unsynced_len = engine.durability.appended().0 - engine.durability.durable().0;
        if unsynced_len < len_min {
            continue;
        }
        // A failure poisons the store, and every later write reports it. On a full disk the next
        // round retries.
        if engine.sync().is_err_and(|error| !error.is_passing()) {
            return;
        }
    }
}

/// Pauses for `limit`, or until `is_over` holds.
fn pause_until(engine: &Engine, limit: Duration, is_over: impl Fn() -> bool) {
    let mut waited = Duration::ZERO;
    while waited < limit && !is_over() && !engine.is_stopping() {
        engine.background.pause(CHECK_INTERVAL);
        waited += CHECK_INTERVAL;
    }
}

/// Writes commit points to the manifest, and updates the sync note, until the store is closed.
/// Stops pausing once `unkept_count_max` records have been appended since the points were last
/// gathered.
fn run_commit_points(engine: &Engine, unkept_count_max: u64) {
    let mut kept_count = 0;
    while !engine.is_stopping() {
        engine.write_sync_note(Flush::Begin);
        if !engine.background.wait_for_commit_points(NOTE_EVERY) {
            continue;
        }
        let count_max = unkept_count_max.saturating_add(kept_count);
        let is_due = || engine.log.record_count() > count_max;
        pause_until(engine, KEEP_EVERY, is_due);
        kept_count = engine.log.record_count();
        let points = commit_point_writer::risen(engine);
        let upto = engine.durability.appended();
        if engine.config.sync != SyncPolicy::Always {
            pause_until(engine, PATIENCE, || engine.durability.durable() >= upto || is_due());
        }
        let has_ended = engine.is_stopping() || engine.health.check().is_err();
        // On each early exit below, nothing more is needed. Closing the store writes the points
        // itself. A failed sync poisons the store, and every later write reports it. On a full disk
        // the points stay in memory, and are retried when the next point rises.
        if has_ended {
            return;
        }
        match engine.wait_durable(upto) {
            Ok(_) => {}
            Err(error) if error.is_passing() => continue,
            Err(_) => return,
        }
        if commit_point_writer::write(engine, &points).is_err_and(|error| !error.is_passing()) {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use super::*;
    use crate::{Config, Lsn, SimWorld, SlotId, Store, Write};

    /// How long a test waits for work that the background threads do ten times a second.
    const WAIT_MAX: Duration = Duration::from_secs(60);

    #[test]
    fn without_a_sync_policy_the_log_is_written_back_long_before_a_file_is_full() {
        let config = Config { sync: SyncPolicy::Never, reserve_len: 0, ..Config::default() };
        let merge_len = config.file_len_max / 8;
        let (store, _) =
            Store::open_on(Arc::new(SimWorld::new(1).folder("/store")), config).unwrap();
        let slot = SlotId::new(0).unwrap();
        store.create_slots(&[slot]).unwrap();
        let value = vec![0; 1 << 20];
        for lsn in 1..=(merge_len >> 20) + 1 {
            // Use distinct keys: dead bytes would cause an early seal, which also syncs the file.
            let key = lsn.to_le_bytes();
            let write = Write::put(slot, Lsn(lsn), &key, &value);
            store.publish(store.append(&[write]).unwrap());
        }
        let begun_at = Instant::now();
        while store.durable().0 < merge_len {
            assert!(begun_at.elapsed() < WAIT_MAX, "nothing was written back");
            thread::yield_now();
        }
    }
}
