//! The thread `scrub`: reads the files that the schedule names, and logs damage meanwhile.
//!
//! A *pass* reads all files once, and also rewrites the cluster's map from memory. A new folder's
//! first pass begins after an hour. Damage that a read or a merge finds is handled without waiting
//! for a pass.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bitcask::{Error, FileInfo};
use cluster::Event;
use crossbeam_channel::{Receiver, RecvTimeoutError};

use super::findings::DamageLog;
use super::schedule::Schedule;
use crate::node::Node;
use crate::wall_clock;

/// The longest time between two checks for damage to log, and for an operator's request.
const CHECK_EVERY: Duration = Duration::from_millis(200);

/// The progress is stored at most this often, because that takes two syncs.
const STORE_EVERY: Duration = Duration::from_secs(2);

/// The state of the thread.
struct Scrubber<'a> {
    node: &'a Arc<Node>,
    stopped: &'a Receiver<()>,
    schedule: Schedule,
    /// The schedule as it was last stored.
    stored: Schedule,
    stored_at: Instant,
    log: DamageLog,
    logged_at: Instant,
    /// Whether an operator has asked for the running pass. If so, the comparison of copies began
    /// with the request, and need not follow the pass.
    was_requested: bool,
}

/// The pass was interrupted, because the server stops or an operator has asked for a new one.
struct Interrupted;

/// Scrubs when it is due, until the server stops.
pub(crate) fn run(node: &Arc<Node>, stopped: &Receiver<()>) {
    let started_at = Instant::now();
    // Restore the stored progress, and inspect the files that were damaged at the last stop.
    let schedule = Schedule::load(&node.scrub.dir);
    node.scrub.progress().ended_at_s = schedule.ended_at_s;
    for id in &schedule.damaged_files {
        node.store.suspect_file(*id);
    }
    node.store.tend_damage();
    let stored = schedule.clone();
    let log = DamageLog::default();
    let mut scrubber = Scrubber {
        node,
        stopped,
        schedule,
        stored,
        stored_at: started_at,
        log,
        logged_at: started_at,
        was_requested: false,
    };
    while scrubber.wait(CHECK_EVERY) {
        scrubber.begin_if_due(started_at.elapsed());
        if scrubber.schedule.is_running() && scrubber.read_files().is_ok() {
            scrubber.end_pass();
        }
    }
    scrubber.log.report(node);
    scrubber.store_schedule();
}

fn now_s() -> u64 {
    wall_clock::now_ms() / 1000
}

impl Scrubber<'_> {
    /// Waits for `time`, and logs new damage and repairs. Returns `false` if the server is
    /// stopping.
    fn wait(&mut self, time: Duration) -> bool {
        let is_running = self.stopped.recv_timeout(time) == Err(RecvTimeoutError::Timeout);
        if self.logged_at.elapsed() >= CHECK_EVERY {
            self.logged_at = Instant::now();
            self.log.report(self.node);
        }
        if self.stored_at.elapsed() >= STORE_EVERY {
            self.store_schedule();
        }
        is_running
    }

    fn store_schedule(&mut self) {
        self.stored_at = Instant::now();
        // Keep the old list of damaged files while any file awaits inspection. Otherwise those
        // files would be stored as undamaged.
        if !self.node.store.has_suspect_files() {
            self.schedule.damaged_files.clear();
        }
        self.schedule.damaged_files.append(&mut self.node.store.damaged_files());
        if self.schedule == self.stored {
            return;
        }
        // A failure is not retried. At worst, a restart reads some files again.
        self.stored = self.schedule.clone();
        if let Err(error) = self.schedule.store(&self.node.scrub.dir) {
            log::warn!("cannot store the progress of the scrub: {error}");
        }
    }

    fn begin_if_due(&mut self, uptime: Duration) {
        let interval = self.node.scrub.settings.interval;
        let is_due = interval.is_some_and(|it| self.schedule.is_due(now_s(), uptime, it));
        let mut progress = self.node.scrub.progress();
        if progress.is_requested || is_due {
            self.was_requested = std::mem::take(&mut progress.is_requested);
            let last = self.node.store.data_files().last().map_or(0, |file| file.id);
            self.schedule.begin(now_s(), last);
        }
        progress.is_running = self.schedule.is_running();
    }

    fn read_files(&mut self) -> Result<(), Interrupted> {
        let node = self.node;
        let mut files = node.store.data_files();
        files.retain(|file| self.schedule.is_unread(file.id));
        let total_len = files.iter().map(|file| file.len).sum();
        log::info!("the scrub reads {total_len} bytes in {} data files", files.len());
        let mut progress = node.scrub.progress();
        progress.done_len = 0;
        progress.total_len = total_len;
        progress.failed_count = 0;
        drop(progress);

        let mut done_len = 0;
        for file in files {
            self.read_file(file)?;
            self.schedule.note_read(file.id);
            done_len += file.len;
            // Correct the progress to the planned length, because the file may have grown, or a
            // merge may have removed it.
            node.scrub.progress().done_len = done_len;
        }
        Ok(())
    }

    fn read_file(&mut self, file: FileInfo) -> Result<(), Interrupted> {
        let node = self.node;
        let mut piece_begun_at = Instant::now();
        // Limit the rate: after each piece, sleep for the rest of the time that the rate allows for
        // it.
        let mut pace = |len: u64| {
            let mut progress = node.scrub.progress();
            progress.done_len = progress.total_len.min(progress.done_len + len);
            progress.scrubbed_len += len;
            drop(progress);
            let due_at = piece_begun_at
                + Duration::from_secs_f64(len as f64 / node.scrub.settings.rate as f64);
            loop {
                let left = due_at.saturating_duration_since(Instant::now());
                if !self.wait(left.min(CHECK_EVERY)) || node.scrub.progress().is_requested {
                    return Err(Error::Closed);
                }
                if left <= CHECK_EVERY {
                    piece_begun_at = Instant::now();
                    return Ok(());
                }
            }
        };
        match node.store.scrub_file(file.id, &mut pace) {
            Ok(()) => {}
            Err(Error::Closed) => return Err(Interrupted),
            Err(error) => self.note_failure(&error),
        }
        Ok(())
    }

    fn note_failure(&self, error: &dyn std::error::Error) {
        log::warn!("the scrub skips a file: {error}");
        self.node.scrub.progress().failed_count += 1;
    }

    /// Ends a pass by checking the manifest and rewriting the other small files, which otherwise
    /// only a start would read.
    fn end_pass(&mut self) {
        if let Err(error) = self.node.store.scrub_manifest() {
            self.note_failure(&error);
        }
        if let Err(error) = self.node.disk.rewrite_metadata().and(self.node.rewrite_setting()) {
            self.note_failure(&error);
        }
        self.schedule.end(now_s());
        self.store_schedule();
        let mut progress = self.node.scrub.progress();
        progress.is_running = false;
        progress.ended_at_s = self.schedule.ended_at_s;
        drop(progress);
        log::info!("the scrub has read all files");
        // Checksums cannot show that a record is missing or old. So compare this server's replicas
        // with their primaries too (R102).
        if !self.was_requested {
            self.node.handle(Event::Verify);
        }
    }
}
