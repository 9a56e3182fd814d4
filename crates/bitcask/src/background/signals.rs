//! What the background threads need to know: when to stop, when there is work, and how busy the store is.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Condvar, Mutex, PoisonError};
use std::time::{Duration, Instant};

/// The append rate, in bytes per second, above which the store counts as busy and merges start
/// later.
const BUSY_RATE: f64 = (1 << 20) as f64;
/// The shortest interval over which the append rate is measured.
const BUSY_SPAN_MIN: Duration = Duration::from_millis(250);
/// Signals to the background threads.
#[derive(Debug, Default)]
pub(crate) struct Background {
    state: Mutex<State>,
    bell: Condvar,
    /// Whether a commit point has risen since the points were last gathered.
    has_points: AtomicBool,
    /// Whether the recent append rate exceeds `BUSY_RATE`.
    is_busy: AtomicBool,
}

#[derive(Debug, Default)]
struct State {
    is_stopping: bool,
    is_woken: bool,
    /// The time of the last check, and the bytes in the log then. The append rate is computed from
    /// them.
    appended: Option<(Instant, u64)>,
}

impl Background {
    pub(crate) fn is_stopping(&self) -> bool {
        self.state.lock().unwrap_or_else(PoisonError::into_inner).is_stopping
    }

    /// Wakes the maintenance thread.
    pub(crate) fn wake(&self) {
        self.state.lock().unwrap_or_else(PoisonError::into_inner).is_woken = true;
        self.bell.notify_all();
    }

    pub(crate) fn is_busy(&self) -> bool {
        self.is_busy.load(Ordering::Relaxed)
    }

    /// Updates the busy flag from `len`, the total number of bytes appended to the log.
    pub(crate) fn note_appended(&self, len: u64) {
        let now = Instant::now();
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        let (at, before) = *state.appended.get_or_insert((now, len));
        let span = now.saturating_duration_since(at);
        if span >= BUSY_SPAN_MIN {
            let rate = len.saturating_sub(before) as f64 / span.as_secs_f64();
            self.is_busy.store(rate > BUSY_RATE, Ordering::Relaxed);
            state.appended = Some((now, len));
        }
    }

    pub(crate) fn stop(&self) {
        self.state.lock().unwrap_or_else(PoisonError::into_inner).is_stopping = true;
        self.bell.notify_all();
    }

    /// Asks the background thread to store the commit points soon. Cheap if that is already
    /// requested.
    pub(crate) fn note_commit_points(&self) {
        if !self.has_points.swap(true, Ordering::AcqRel) {
            // Take the lock, or the thread could miss the signal between its check and its sleep.
            drop(self.state.lock().unwrap_or_else(PoisonError::into_inner));
            self.bell.notify_all();
        }
    }

    /// Waits at most `time`, until a commit point has risen or the threads must stop. Returns
    /// whether a point has risen.
    pub(crate) fn wait_for_commit_points(&self, time: Duration) -> bool {
        let state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        let is_idle =
            |state: &mut State| !state.is_stopping && !self.has_points.load(Ordering::Acquire);
        drop(self.bell.wait_timeout_while(state, time, is_idle));
        // The points are gathered after this swap, so a point that rises from now on is either
        // gathered or sets the flag again.
        self.has_points.swap(false, Ordering::AcqRel)
    }

    /// Waits for `time`, or until the threads must end.
    pub(crate) fn pause(&self, time: Duration) {
        self.wait(time, false);
    }

    /// Waits for `time`, or until the threads must end or there is work.
    pub(crate) fn wait_for_work(&self, time: Duration) {
        self.wait(time, true);
    }

    fn wait(&self, time: Duration, wakes: bool) {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        let is_idle = |state: &mut State| !(state.is_stopping || wakes && state.is_woken);
        let waited = self.bell.wait_timeout_while(state, time, is_idle);
        state = waited.unwrap_or_else(PoisonError::into_inner).0;
        state.is_woken &= !wakes;
    }
}
