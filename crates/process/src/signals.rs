//! Receives signals and forwards them to the program.
//!
//! ```text
//!  start ──▶ `begin_serving` ──▶ first signal: passed on ──▶ `begin_shutdown` ──▶ the end
//!                                    │ second signal: passed on, and          │ a further signal ends
//!                                    ▼ the process has LAST_MOMENT to end     ▼ the process at once
//! ```
//!
//! Before `begin_serving`, the first signal is also forwarded, and the second one ends the process
//! at once, because a start may take minutes. The signal handler itself ends the process, so this
//! works even if the process hangs.

use std::io::{self, IsTerminal};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::thread;
use std::time::Duration;

use crossbeam_channel::{Receiver, Sender, unbounded};
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use signal_hook::iterator;

use crate::log_file::LogFile;

/// The time that the process gets after the second signal to bring its files into a consistent
/// state. Then it exits.
pub const LAST_MOMENT: Duration = Duration::from_secs(1);

/// Exit code of a process that was ended by a further signal.
const FAILED: u8 = 1;

/// A request to end the process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Signal {
    /// A termination signal, with its number.
    End(i32),
    /// The terminal in which the process was started is closed.
    TerminalClosed,
}

impl std::fmt::Display for Signal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::End(number) => write!(f, "{number}"),
            Self::TerminalClosed => write!(f, "{SIGHUP}, because its terminal was closed"),
        }
    }
}

/// The signals of this process.
#[derive(Debug)]
pub struct Signals {
    requests: Receiver<Signal>,
    state: Arc<State>,
}

#[derive(Debug, Default)]
struct State {
    is_end_requested: AtomicBool,
    is_serving: AtomicBool,
    /// Whether the next signal ends the process at once.
    is_last: Arc<AtomicBool>,
}

impl Signals {
    /// Handles signals from now on. SIGHUP reopens `log_file`.
    ///
    /// # Errors
    /// If the system refuses the handlers, or no thread can be started.
    pub fn take(log_file: Option<LogFile>) -> io::Result<Self> {
        let state = Arc::new(State::default());
        for signal in [SIGTERM, SIGINT] {
            let is_last = Arc::clone(&state.is_last);
            signal_hook::flag::register_conditional_shutdown(signal, FAILED.into(), is_last)?;
        }
        let signals = iterator::Signals::new([SIGTERM, SIGINT, SIGHUP])?;
        let (sender, requests) = unbounded();
        // Check for a terminal now, because that cannot be detected once the terminal is closed.
        let of_hang_up = HangUp { log_file, has_terminal: io::stderr().is_terminal() };
        let of_thread = Arc::clone(&state);
        let wait = move || forward_signals(signals, &of_hang_up, &of_thread, &sender);
        thread::Builder::new().name("signals".into()).spawn(wait)?;
        Ok(Self { requests, state })
    }

    /// Returns the channel that receives each request to end this process.
    #[must_use]
    pub fn requests(&self) -> &Receiver<Signal> {
        &self.requests
    }

    /// Returns a flag that is set by the first request to end.
    #[must_use]
    pub fn is_end_requested(&self) -> &AtomicBool {
        &self.state.is_end_requested
    }

    /// Call this when the start is complete and the program reads [`requests`](Self::requests). The
    /// program then handles the first two signals itself.
    pub fn begin_serving(&self) {
        self.state.is_serving.store(true, SeqCst);
        self.state.is_last.store(false, SeqCst);
    }

    /// Call this when the process is shutting down. From now on a signal ends it at once.
    pub fn begin_shutdown(&self) {
        self.state.is_last.store(true, SeqCst);
    }
}

/// The thread that receives signals.
fn forward_signals(
    mut signals: iterator::Signals,
    hang_up: &HangUp,
    state: &State,
    sender: &Sender<Signal>,
) {
    let mut count = 0;
    for number in signals.forever() {
        let Some(signal) =
            (if number == SIGHUP { hang_up.handle() } else { Some(Signal::End(number)) })
        else {
            continue;
        };
        count += 1;
        let was_requested = state.is_end_requested.swap(true, SeqCst);
        if !state.is_serving.load(SeqCst) {
            log::info!(
                "ending on signal {signal} when the start is complete; another signal ends the process at once"
            );
            state.is_last.store(true, SeqCst);
        }
        // Ignore errors: at the end of the process there is no receiver any more.
        sender.send(signal).unwrap_or_default();
        if was_requested && count > 1 {
            state.is_last.store(true, SeqCst);
            thread::sleep(LAST_MOMENT);
            log::warn!("ended by a second signal before the shutdown was complete");
            std::process::exit(FAILED.into());
        }
    }
}

/// What SIGHUP does in this process.
#[derive(Debug)]
struct HangUp {
    log_file: Option<LogFile>,
    has_terminal: bool,
}

impl HangUp {
    /// Reopens the log file if there is one. Returns a request to end if the terminal was closed.
    fn handle(&self) -> Option<Signal> {
        match &self.log_file {
            Some(file) => {
                match file.reopen() {
                    Ok(()) => log::info!("reopened the log file {}", file.path().display()),
                    Err(error) => {
                        log::error!(
                            "cannot reopen the log file {}: {error}",
                            file.path().display()
                        );
                    }
                }
                None
            }
            None if self.has_terminal => Some(Signal::TerminalClosed),
            None => {
                log::info!("SIGHUP ignored: there is no --log-file to reopen");
                None
            }
        }
    }
}
