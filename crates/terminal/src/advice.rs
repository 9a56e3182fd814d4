//! Adds advice to the client library's error messages, so that they say what to do next.

use std::io;

use client::Error;
use protocol::{AUTH_REQUIRED, NOT_IN_DIALECT, TLS_REQUIRED, TOO_MANY_CONNECTIONS};

/// Returns whether the peer is running, but the handshake or the login failed.
pub fn is_turned_away(error: &Error) -> bool {
    match error {
        Error::Unreachable { source, .. } => source.kind() == io::ErrorKind::InvalidData,
        _ => matches!(error, Error::Complaint { .. }),
    }
}

/// Returns an error's message, followed by advice if there is any.
pub fn explain(error: &Error) -> String {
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
        _ => return error.to_string(),
    };
    format!("{error}; {advice}")
}
