//! Sleeping and polling that a signal can interrupt.
//!
//! | signal | effect |
//! |---|---|
//! | the first SIGINT, SIGTERM or SIGHUP | stop waiting, clean up, and terminate by that signal |
//! | a second one during the cleanup | terminate at once |
//! | a signal that was ignored when this process started, as with `nohup` | none |

use std::io;
use std::thread;
use std::time::{Duration, Instant};

use client::Interrupt;

use super::{Failure, Result};
use terminal::signals::Signals;

/// The time between two checks of a process, a file or the cluster.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Sleeps and polls, and stops early when a signal arrives.
#[derive(Clone, Debug, Default)]
pub(super) struct Wait {
    /// Raised by the first signal. Clearing the flag allows waiting again during the cleanup.
    pub(super) interrupt: Interrupt,
    signals: Signals,
}

impl Wait {
    /// Installs the signal handlers.
    pub(super) fn take_signals() -> io::Result<Self> {
        let interrupt = Interrupt::default();
        Ok(Self { signals: Signals::take_for_good(interrupt.clone())?, interrupt })
    }

    /// Terminates this process with the signal that arrived.
    pub(super) fn end_by_signal(&self) -> io::Result<()> {
        self.signals.end_by_signal()
    }

    /// Waits for `time`.
    pub(super) fn nap(&self, time: Duration) -> Result<()> {
        let end = Instant::now() + time;
        loop {
            if self.interrupt.is_raised() {
                return Err(Failure::Interrupted);
            }
            let left = end.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return Ok(());
            }
            thread::sleep(left.min(CHECK_INTERVAL));
        }
    }

    /// Polls `found` until it returns a value. Returns `None` after `time`.
    pub(super) fn until<T>(
        &self,
        time: Duration,
        mut found: impl FnMut() -> Option<T>,
    ) -> Result<Option<T>> {
        let end = Instant::now() + time;
        loop {
            let result = found();
            if result.is_some() || Instant::now() >= end {
                return Ok(result);
            }
            self.nap(CHECK_INTERVAL)?;
        }
    }
}
