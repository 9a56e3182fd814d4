//! Tells the user how a move goes on.

use std::io::{self, Write as _};
use std::time::{Duration, Instant};

/// How often an idle follower looks whether the move has been finished.
pub(super) const IDLE_PAUSE: Duration = Duration::from_millis(200);

/// The shortest time between two lines that show the lag.
const REPORT_PAUSE: Duration = Duration::from_secs(1);

/// Prints a line of progress. The move goes on if nobody reads it.
pub(super) fn say(line: &str) {
    drop(writeln!(io::stdout(), "{line}"));
}

/// What the user has been told.
#[derive(Default)]
pub(super) struct Report {
    has_caught_up: bool,
    lag: String,
    shown_at: Option<Instant>,
}

impl Report {
    /// Says once that the follower has caught up.
    pub(super) fn catch_up(&mut self) {
        if !std::mem::replace(&mut self.has_caught_up, true) {
            say("caught up; to switch, stop the writers and run this import with --finish");
        }
    }

    /// Shows the lag if it has changed, and the last line is old enough.
    pub(super) fn show_lag(&mut self, lag: String) {
        if lag != self.lag && self.shown_at.is_none_or(|at| at.elapsed() >= REPORT_PAUSE) {
            self.say_lag(lag);
        }
    }

    /// Says why the lag is not known. This line never waits, because the next chance may be far.
    pub(super) fn show_unknown_lag(&mut self, reason: &str) {
        let lag = format!("not known, because {reason}");
        if lag != self.lag {
            self.say_lag(lag);
        }
    }

    fn say_lag(&mut self, lag: String) {
        say(&format!("lag: {lag}"));
        self.lag = lag;
        self.shown_at = Some(Instant::now());
    }
}
