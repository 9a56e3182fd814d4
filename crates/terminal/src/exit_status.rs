//! The exit code of the program.
//!
//! | exit code | meaning |
//! |---|---|
//! | 0 | everything was done |
//! | 1 | something was refused, not found, or failed, and changed nothing |
//! | 2 | wrong usage; for `cluster health`: some slots are not served |
//! | 3 | a write may or may not have taken effect |
//! | 130 | ended by Ctrl-C. The program first reports the outcome as far as it is known, and then terminates by the signal, which shells report as 130 |
//!
//! When several commands run, the program exits with the largest of their codes, which is that of
//! the worst outcome.

use std::fmt::Display;
use std::io::{self, Write as _};
use std::process::ExitCode;

/// Writes an error to standard error. If that fails, only the exit code reports it.
pub fn complain(message: &dyn Display) {
    drop(writeln!(io::stderr(), "kvclient: {message}"));
}

/// The outcome of one command or of a whole run, from best to worst.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Status {
    /// Done.
    #[default]
    Done,
    /// Refused, not found or failed.
    Refused,
    /// Wrong usage.
    Usage,
    /// Some slots of the cluster are not served.
    Unserved,
    /// May or may not have been done.
    Unknown,
}

impl From<Status> for ExitCode {
    fn from(status: Status) -> Self {
        Self::from(match status {
            Status::Done => 0,
            Status::Refused => 1,
            Status::Usage | Status::Unserved => 2,
            Status::Unknown => 3,
        })
    }
}
