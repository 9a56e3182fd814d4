//! Reports a migration's progress to the user.

use std::io::{self, Write as _};
use std::time::{Duration, Instant};

/// How often an idle follower checks whether the migration has been finished.
pub(super) const IDLE_PAUSE: Duration = Duration::from_millis(200);

/// Minimum interval between two lines that show the lag.
const REPORT_PAUSE: Duration = Duration::from_secs(1);

/// Prints a progress line. Ignores write errors, so the migration continues if nobody reads its
/// output.
pub(super) fn say(line: &str) {
    drop(writeln!(io::stdout(), "{line}"));
}

/// Remembers what has been printed, to avoid repeating it.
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

    /// Prints the lag if it has changed and enough time has passed since the last line.
    pub(super) fn show_lag(&mut self, lag: String) {
        if lag != self.lag && self.shown_at.is_none_or(|at| at.elapsed() >= REPORT_PAUSE) {
            self.say_lag(lag);
        }
    }

    /// Prints why the lag is unknown. This line is not rate-limited, because the next call may be a
    /// long time away.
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
