//! The log of a command that runs until it is stopped: lines with their times, on standard error.

use std::collections::BTreeMap;
use std::io::{self, Write as _};
use std::time::{Duration, Instant};

use transfer::histories::times::Now;

/// How often a trouble that lasts is repeated in the log.
const REPEAT_EVERY: Duration = Duration::from_secs(60);

/// Writes lines, and leaves out warnings that it has just written.
pub(crate) struct TimedLog {
    zone: Now,
    /// When each recent warning was written.
    warnings: BTreeMap<String, Instant>,
}

impl TimedLog {
    pub(crate) fn new() -> Self {
        Self { zone: Now::local(), warnings: BTreeMap::new() }
    }

    /// Returns a time in Unix milliseconds as the log shows it.
    pub(crate) fn show(&self, time_ms: u64) -> String {
        self.zone.show(time_ms)
    }

    /// Writes a line. A log that cannot be written must not end the command.
    pub(crate) fn write(&self, line: &str) {
        drop(writeln!(io::stderr(), "{} {line}", self.show(Now::local().ms())));
    }

    /// Writes a warning, unless it is a recent one. Returns whether it did.
    pub(crate) fn warn(&mut self, text: String) -> bool {
        self.warnings.retain(|_, written_at| written_at.elapsed() < REPEAT_EVERY);
        if self.warnings.contains_key(&text) {
            return false;
        }
        self.write(&format!("warning: {text}"));
        self.warnings.insert(text, Instant::now());
        true
    }
}
