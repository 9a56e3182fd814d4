//! Handles Ctrl-C while a request is waiting: the request is cancelled, and its outcome is reported
//! as far as it is known.
//!
//! | when | effect of Ctrl-C |
//! |---|---|
//! | a line is being typed at the prompt | the line editor handles it as a key |
//! | a request waits | cancels the request; a second Ctrl-C during the cancellation ends the program |
//! | otherwise | ends the program |
//!
//! The program then terminates *by the signal*. Shells report this as status 130, and also break
//! out of a loop around the program, which they would not do after a normal exit. Commands that
//! must clean up, or say where to continue, treat SIGTERM and SIGHUP in the same way.

use std::fs;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use client::Interrupt;
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use signal_hook::flag;
use signal_hook::low_level::emulate_default_handler;

/// The handler of Ctrl-C.
#[derive(Clone, Debug, Default)]
pub struct Signals {
    interrupt: Interrupt,
    /// True while no request is waiting. A signal then ends the program at once.
    is_at_rest: Arc<AtomicBool>,
    /// The number of the last signal that arrived.
    signal: Arc<AtomicUsize>,
}

impl Signals {
    /// Makes Ctrl-C raise `interrupt` while a request waits.
    pub fn take(interrupt: Interrupt) -> io::Result<Self> {
        Self::of(interrupt, [SIGINT])
    }

    /// Makes Ctrl-C, SIGTERM and SIGHUP raise `interrupt` while a request waits. SIGTERM and SIGHUP
    /// are left alone if they are ignored, as with `nohup`.
    pub fn take_all(interrupt: Interrupt) -> io::Result<Self> {
        let others = [SIGTERM, SIGHUP].into_iter().filter(|signal| !is_ignored(*signal));
        Self::of(interrupt, others.chain([SIGINT]))
    }

    /// Makes SIGINT, SIGTERM and SIGHUP raise `interrupt` at any time. Signals that are ignored are
    /// left alone.
    pub fn take_for_good(interrupt: Interrupt) -> io::Result<Self> {
        let all = [SIGINT, SIGTERM, SIGHUP].into_iter().filter(|signal| !is_ignored(*signal));
        let signals = Self::of(interrupt, all)?;
        signals.is_at_rest.store(false, Ordering::SeqCst);
        Ok(signals)
    }

    fn of(interrupt: Interrupt, signals: impl IntoIterator<Item = i32>) -> io::Result<Self> {
        let own = Self { interrupt, is_at_rest: Arc::new(true.into()), signal: Arc::default() };
        for signal in signals {
            // Handlers run in the order of their registration. The one that sets the interrupt flag
            // must come last, or the first signal would find the flag set and end the program.
            flag::register_conditional_default(signal, Arc::clone(&own.is_at_rest))?;
            flag::register_conditional_default(signal, own.interrupt.flag())?;
            let number = usize::try_from(signal).map_err(io::Error::other)?;
            flag::register_usize(signal, Arc::clone(&own.signal), number)?;
            flag::register(signal, own.interrupt.flag())?;
        }
        Ok(own)
    }

    /// Terminates the program with the signal that arrived.
    pub fn end_by_signal(&self) -> io::Result<()> {
        let signal = i32::try_from(self.signal.load(Ordering::SeqCst)).map_err(io::Error::other)?;
        emulate_default_handler(signal)
    }

    /// Runs `work`, and afterwards terminates the program if a signal interrupted it.
    pub fn finish<T>(&self, work: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        let (outcome, was_interrupted) = self.during(work);
        if was_interrupted {
            self.end_by_signal()?;
        }
        outcome
    }

    /// Runs work that may wait for a server. Returns its result, and whether it was interrupted.
    pub fn during<T>(&self, work: impl FnOnce() -> T) -> (T, bool) {
        self.is_at_rest.store(false, Ordering::SeqCst);
        let outcome = work();
        self.is_at_rest.store(true, Ordering::SeqCst);
        let was_interrupted = self.interrupt.is_raised();
        self.interrupt.clear();
        (outcome, was_interrupted)
    }
}

/// Returns whether a signal was ignored when this process started, as far as the system reports it.
fn is_ignored(signal: i32) -> bool {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    ignored_signals(&status) >> (signal - 1) & 1 == 1
}

/// Parses the bit mask of ignored signals from the text of `/proc/self/status`.
fn ignored_signals(status: &str) -> u64 {
    let set = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    set.and_then(|set| u64::from_str_radix(set.trim(), 16).ok()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ignored_signals_are_read_from_the_status_of_a_process() {
        let ignored = ignored_signals("Name:\tx\nSigIgn:\t0000000000000003\nSigCgt:\tff\n");
        assert_eq!(ignored, 0b11, "SIGHUP and SIGINT");
        assert_eq!(ignored_signals(""), 0);
    }
}
