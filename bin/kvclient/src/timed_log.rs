//! The log of a long-running command: timestamped lines on standard error.

use std::collections::BTreeMap;
use std::io::{self, Write as _};
use std::time::{Duration, Instant};

use transfer::histories::times::Now;

/// How often a persistent problem is repeated in the log.
const REPEAT_EVERY: Duration = Duration::from_secs(60);

/// Writes timestamped lines, and suppresses warnings that it has recently written.
pub(crate) struct TimedLog {
    zone: Now,
    /// When each recent warning was written.
    warnings: BTreeMap<String, Instant>,
}

impl TimedLog {
    pub(crate) fn new() -> Self {
        Self { zone: Now::local(), warnings: BTreeMap::new() }
    }

    /// Formats a time in Unix milliseconds as the log shows it.
    pub(crate) fn show(&self, time_ms: u64) -> String {
        self.zone.show(time_ms)
    }

    /// Writes a line. A log that cannot be written must not end the command.
    pub(crate) fn write(&self, line: &str) {
        drop(writeln!(io::stderr(), "{} {line}", self.show(Now::local().ms())));
    }

    /// Writes a warning, unless the same one was written recently. Returns whether it was written.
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
