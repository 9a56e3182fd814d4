//! Watches the free space on the disk, and logs when the disk is full and when it has free space
//! again.
//!
//! The store itself checks the free space after every mebibyte that it appends. That is too late if
//! another program fills the disk, and never happens while puts are refused. So a thread checks as
//! well. The measured space decides whether puts are accepted, and is reported to the other servers
//! and the ECS.
//!
//! The same thread logs what merges did, and warns when the disk is slow or the clock is wrong.

use std::io;
use std::path::{Path, PathBuf};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use bitcask::Store;
use crossbeam_channel::{RecvTimeoutError, Sender, bounded};

use crate::metrics::merge_report::MergeReport;
use crate::metrics::sync_times;
use crate::wall_clock;

/// Pause between two checks. A fast disk can write about 100 MiB in this time, which the reserve
/// covers.
const PERIOD: Duration = Duration::from_millis(250);

/// Pause between two reports of merges.
const REPORT_EVERY: Duration = Duration::from_secs(30);

/// The thread that checks the free space.
#[derive(Debug)]
pub struct DiskWatch {
    stop: Sender<()>,
    thread: JoinHandle<()>,
}

impl DiskWatch {
    /// Starts the thread.
    ///
    /// # Errors
    /// The operating system's error if no thread can be started.
    pub fn start(store: &Store, dir: PathBuf) -> io::Result<Self> {
        let (stop, stopped) = bounded(0);
        let store = store.clone();
        let mut logged = LoggedState::default();
        logged.check_space(&store);
        let (mut merges, mut reported_at) = (MergeReport::default(), Instant::now());
        let watch = move || {
            while stopped.recv_timeout(PERIOD) == Err(RecvTimeoutError::Timeout) {
                logged.check_syncs_and_clock(&dir);
                logged.check_space(&store);
                if reported_at.elapsed() >= REPORT_EVERY {
                    reported_at = Instant::now();
                    merges.report(&store.stats());
                }
            }
            merges.report(&store.stats());
        };
        let thread = thread::Builder::new().name("room".into()).spawn(watch)?;
        Ok(Self { stop, thread })
    }

    /// Ends the thread.
    pub fn stop(self) {
        drop(self.stop);
        if self.thread.join().is_err() {
            log::error!("the thread that checks the free space panicked");
        }
    }
}

/// The conditions that were last logged, so that only changes are logged.
#[derive(Debug, Default)]
struct LoggedState {
    is_full: bool,
    is_unknown: bool,
    is_slow: bool,
    is_skewed: bool,
}

impl LoggedState {
    fn check_syncs_and_clock(&mut self, dir: &Path) {
        let (slow, dir) = (sync_times::slow_time(), dir.display());
        match (std::mem::replace(&mut self.is_slow, slow.is_some()), slow) {
            (false, Some(took)) => log::warn!(
                "the disk of {dir} is slow: a sync takes {} ms, and writes wait for it",
                took.as_millis()
            ),
            (true, None) => log::info!("the disk of {dir} is no longer slow"),
            (false, None) | (true, Some(_)) => {}
        }
        let skew_ms = wall_clock::skew_ms();
        let is_skewed = skew_ms.unsigned_abs() > cluster::SKEW_MAX_MS;
        match (std::mem::replace(&mut self.is_skewed, is_skewed), is_skewed) {
            (false, true) => log::warn!(
                "this machine's clock is {} ms {} those of the other servers, so values expire by theirs",
                skew_ms.unsigned_abs(),
                if skew_ms > 0 { "ahead of" } else { "behind" }
            ),
            (true, false) => log::info!("this machine's clock agrees with the others again"),
            (false, false) | (true, true) => {}
        }
    }

    fn check_space(&mut self, store: &Store) {
        let free_len = match store.free_len() {
            Ok(free_len) => free_len,
            Err(error) => {
                if !std::mem::replace(&mut self.is_unknown, true) {
                    log::warn!("{error}");
                }
                return;
            }
        };
        self.is_unknown = false;
        let is_full = store.is_full();
        match (std::mem::replace(&mut self.is_full, is_full), is_full) {
            (false, true) => log::warn!(
                "disk full: {free_len} bytes are free, and {} are kept for deletes and merges; puts are refused until there is free space",
                store.config().reserve_len
            ),
            (true, false) => log::info!("the disk has free space again: puts are accepted"),
            (false, false) | (true, true) => {}
        }
    }
}
