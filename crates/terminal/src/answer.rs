//! The result of a `kvclient` command, as lines of text with an exit status.

use std::io::{self, Write};

use client::Error;

use crate::exit_status::Status;
use crate::show;

/// The answer to a command.
#[derive(Debug)]
pub struct Answer {
    /// The lines to show, at least one.
    pub lines: Vec<String>,
    /// A one-line form for pipes, if it differs from the lines.
    pub short: Option<String>,
    /// The command's outcome.
    pub status: Status,
    /// Whether the lines report an error, and not a result.
    pub is_error: bool,
    /// A problem to report in addition to a result.
    pub complaint: Option<String>,
}

impl Answer {
    /// Returns a successful answer of one line.
    pub fn done(line: impl Into<String>) -> Self {
        Self::table(vec![line.into()], None)
    }

    /// Returns a successful answer of several lines, with an optional one-line form for pipes.
    pub fn table(lines: Vec<String>, short: Option<String>) -> Self {
        Self { lines, short, status: Status::Done, is_error: false, complaint: None }
    }

    /// Returns the answer that the key has no value.
    pub fn not_found(key: &[u8]) -> Self {
        let line = format!("not found: {}", show::key(key));
        Self { status: Status::Refused, ..Self::done(line) }
    }

    /// Returns an error.
    pub fn failed(status: Status, message: impl Into<String>) -> Self {
        Self { status, is_error: true, ..Self::done(message) }
    }

    /// Returns the answer for a write with an unknown outcome. `advice` says how to find out the
    /// outcome.
    pub fn unknown(error: &Error, advice: &str) -> Self {
        let message = format!("{error}; it may or may not take effect: {advice}");
        Self::failed(Status::Unknown, message)
    }

    /// Writes the answer for a prompt, or its short form for a pipe. `error` is the prefix of each
    /// error line.
    pub fn write(&self, out: &mut impl Write, error: &str, is_short: bool) -> io::Result<()> {
        if let Some(complaint) = &self.complaint {
            writeln!(out, "{error} {complaint}")?;
        }
        if self.is_error {
            write!(out, "{error} ")?;
        }
        match &self.short {
            Some(short) if is_short => writeln!(out, "{short}"),
            _ => writeln!(out, "{}", self.lines.join("\n")),
        }
    }
}

impl From<Error> for Answer {
    /// Returns the answer for a request that definitely failed.
    fn from(error: Error) -> Self {
        Self::failed(Status::Refused, explain(&error))
    }
}

impl From<io::Error> for Answer {
    /// Returns the answer for a request in Redis's protocol that definitely failed.
    fn from(error: io::Error) -> Self {
        Self::failed(Status::Refused, printable(&error.to_string()))
    }
}

/// Returns the answer for a command that is refused.
pub fn refused(message: impl Into<String>) -> Answer {
    Answer::failed(Status::Refused, message)
}

/// Replaces control characters by spaces, so that untrusted text is safe to print on a terminal.
pub fn printable(text: &str) -> String {
    text.chars().map(|letter| if letter.is_control() { ' ' } else { letter }).collect()
}

/// Returns an error's message with advice, which may suggest another command of the prompt.
pub fn explain(error: &Error) -> String {
    if error.to_string().ends_with(protocol::COLLECTION_REASON) {
        return format!("{error}; `show` shows it");
    }
    crate::advice::explain(error)
}
