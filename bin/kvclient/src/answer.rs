//! The answer to a command, and error messages that say what to do next.

use std::io::{self, Write};

use client::Error;
use protocol::{AUTH_REQUIRED, NOT_IN_DIALECT, TLS_REQUIRED, TOO_MANY_CONNECTIONS};

use crate::exit_status::Status;
use crate::show;

/// The answer to a command.
#[derive(Debug)]
pub(crate) struct Answer {
    /// The lines to show, at least one.
    pub(crate) lines: Vec<String>,
    /// A one-line form for pipes, if it differs from the lines.
    pub(crate) short: Option<String>,
    /// The command's outcome.
    pub(crate) status: Status,
    /// Whether the lines report an error, and not a result.
    pub(crate) is_error: bool,
    /// A problem to report in addition to a result.
    pub(crate) complaint: Option<String>,
}

impl Answer {
    /// Returns a result.
    pub(crate) fn done(line: impl Into<String>) -> Self {
        Self::table(vec![line.into()], None)
    }

    /// Returns a result of several lines, and its short form.
    pub(crate) fn table(lines: Vec<String>, short: Option<String>) -> Self {
        Self { lines, short, status: Status::Done, is_error: false, complaint: None }
    }

    /// Returns the answer that the key has no value.
    pub(crate) fn not_found(key: &[u8]) -> Self {
        let line = format!("not found: {}", show::key(key));
        Self { status: Status::Refused, ..Self::done(line) }
    }

    /// Returns an error.
    pub(crate) fn failed(status: Status, message: impl Into<String>) -> Self {
        Self { status, is_error: true, ..Self::done(message) }
    }

    /// Returns the message for an unknown outcome. `advice` says how to find out.
    pub(crate) fn unknown(error: &Error, advice: &str) -> Self {
        let message = format!("{error}; it may or may not take effect: {advice}");
        Self::failed(Status::Unknown, message)
    }

    /// Writes the answer for a prompt, or its short form for a pipe. `error` stands before each error.
    pub(crate) fn write(
        &self,
        out: &mut impl Write,
        error: &str,
        is_short: bool,
    ) -> io::Result<()> {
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
    /// Returns the message for a certain failure.
    fn from(error: Error) -> Self {
        Self::failed(Status::Refused, explain(&error))
    }
}

/// Returns whether the other side runs, but the handshake or the login failed.
pub(crate) fn is_turned_away(error: &Error) -> bool {
    match error {
        Error::Unreachable { source, .. } => source.kind() == io::ErrorKind::InvalidData,
        _ => matches!(error, Error::Complaint { .. }),
    }
}

/// Returns a message with advice.
pub(crate) fn explain(error: &Error) -> String {
    let advice = match error {
        Error::Unreachable { source, .. } if source.kind() == io::ErrorKind::ConnectionRefused => {
            "name a running server with -s, or start one with scripts/cluster.sh up"
        }
        Error::Unreachable { .. } if is_turned_away(error) => {
            "check the --tls flags here and at the server"
        }
        Error::Complaint { what, .. } if what == AUTH_REQUIRED => "log in with --user",
        Error::Complaint { what, .. } if what == TLS_REQUIRED => "connect with --tls-ca",
        Error::Unreachable { .. } => "check the address, and that its machine can be reached",
        Error::NotNow { .. } => "nothing was done; try again in a moment",
        Error::Late { .. } => "try again, or give it more time with --timeout",
        Error::Broken { .. } => "try again; if it happens again, look at the server's log",
        Error::Nonsense { .. } => "is it a Ringcask server?",
        Error::Complaint { what, .. } if what.starts_with(TOO_MANY_CONNECTIONS) => {
            "try again later, or raise the server's --max-connections"
        }
        Error::Complaint { what, .. } if what.starts_with(NOT_IN_DIALECT) => {
            "this command needs the dialect native: start the server without --dialect"
        }
        _ if error.to_string().ends_with(node::COLLECTION_REASON) => "`show` shows it",
        _ => return error.to_string(),
    };
    format!("{error}; {advice}")
}
