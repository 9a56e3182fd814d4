//! The errors of the client, grouped by what the caller can do about them.
//!
//! | variant | what happened | what the caller can do |
//! |---|---|---|
//! | [`Unreachable`](Error::Unreachable) | no connection could be made | start the server, try another or later |
//! | [`NotNow`](Error::NotNow) | the server refused for the moment | try again later |
//! | [`Rejected`](Error::Rejected) | the server refused and said why | change what it names |
//! | [`Conflict`](Error::Conflict) | the condition of a put does not hold | read again, then decide |
//! | [`Complaint`](Error::Complaint) | the server cannot handle this request, or any | read its message |
//! | [`Limit`](Error::Limit), [`Empty`](Error::Empty) | the request is invalid, and was not sent | change the request |
//! | [`Doubt`](Error::Doubt) | the server itself does not know the outcome | read, then decide |
//! | [`Broken`](Error::Broken), [`Late`](Error::Late) | the connection, or the time, ended before the answer came | a read: try again; a write: read, then decide |
//! | [`Interrupted`](Error::Interrupted) | the caller interrupted the operation | the same |
//! | [`Nonsense`](Error::Nonsense) | the answer does not fit the request | check which program listens at that address |
//!
//! An error alone does not say whether a *write* was done: a connection may break before or after the server got the request.
//! [`Outcome`](crate::Outcome) says that.

use std::fmt;
use std::io;
use std::time::Duration;

use protocol::{TLS_REQUIRED, TOO_MANY_CONNECTIONS};

use crate::redirect::NoLeader;

/// How many bytes of an invalid answer are kept for the report.
const FOUND_LEN_MAX: usize = 120;

/// The `part` of an [`Error::Limit`] that counts requests in a pipeline, not bytes.
pub(crate) const PIPELINE: &str = "pipeline";

/// Why an operation was not done, or may not have been.
#[derive(Debug)]
pub enum Error {
    /// No connection to the server could be made. Nothing was sent.
    Unreachable {
        /// The server's address, as the caller gave it.
        server: String,
        /// The operating system's error.
        source: io::Error,
    },
    /// The server refuses temporarily. Nothing was done.
    NotNow {
        /// The server's address.
        server: String,
        /// Why the server refuses.
        state: ServerState,
    },
    /// The server refused. Nothing was done.
    Rejected {
        /// The server's address.
        server: String,
        /// The reason it gave.
        reason: String,
    },
    /// The condition of a put or a transaction does not hold. Nothing was done.
    Conflict {
        /// The key's version, or `None` if it has no value.
        found: Option<u64>,
    },
    /// The server did not understand the request, or accepts none from this client. Nothing was done.
    Complaint {
        /// The server's address.
        server: String,
        /// Its message.
        what: String,
    },
    /// A part of the request is longer than allowed, or a [`Pipeline`](crate::Pipeline) is full. The request was not sent.
    Limit {
        /// Which part: `"key"`, `"value"` or `"pipeline"`.
        part: &'static str,
        /// The part's length in bytes. For a pipeline, how many requests it would hold.
        len: usize,
        /// The greatest length that is allowed.
        len_max: usize,
    },
    /// A required part of the request is empty. The request was not sent.
    Empty {
        /// Which part.
        part: &'static str,
    },
    /// The server answered that the write may or may not take effect.
    Doubt {
        /// The server's address.
        server: String,
        /// The reason it gave.
        reason: String,
    },
    /// The connection ended before the answer came.
    Broken {
        /// The server's address.
        server: String,
        /// The operating system's error, or `None` if the server closed the connection normally.
        source: Option<io::Error>,
    },
    /// The answer did not come in time.
    Late {
        /// The server's address.
        server: String,
        /// How long the operation was given.
        limit: Duration,
    },
    /// The caller interrupted the operation: see [`Interrupt`](crate::Interrupt).
    Interrupted {
        /// The server's address.
        server: String,
    },
    /// The answer does not fit the request.
    Nonsense {
        /// The server's address.
        server: String,
        /// The beginning of the answer, with unprintable bytes escaped.
        found: String,
    },
    /// The answer is longer than this client accepts.
    ReplyTooLong {
        /// The server's address.
        server: String,
        /// The longest accepted line, in bytes.
        len_max: usize,
    },
}

/// Why a server temporarily refuses all requests of a kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ServerState {
    /// The server serves no requests now.
    Stopped,
    /// The key's slot is being handed over. Reads still work.
    WriteLock,
    /// Another server is responsible for the key.
    NotResponsible,
}

impl Error {
    /// Returns whether the same request may succeed a little later, or on another connection, without any change by the caller.
    ///
    /// This does not mean that a retry is *safe*: a write whose outcome is unknown must not be
    /// retried blindly.
    #[must_use]
    pub fn is_retryable(&self) -> bool {
        matches!(self, Self::Unreachable { .. } | Self::NotNow { .. } | Self::Broken { .. })
    }

    /// Returns the details if a [`Coordinator`](crate::Coordinator) reached nodes of the ECS, but
    /// no leader. The error is then [`Unreachable`](Self::Unreachable), and names all nodes.
    #[must_use]
    pub fn no_leader(&self) -> Option<&NoLeader> {
        let Self::Unreachable { source, .. } = self else { return None };
        source.get_ref()?.downcast_ref()
    }

    /// Returns whether the connection on which this error occurred is unusable.
    ///
    /// A complaint counts as a lost connection, because the server may be about to close it. A
    /// write that is sent then would have an unknown outcome.
    pub(crate) fn is_connection_lost(&self) -> bool {
        !matches!(
            self,
            Self::Unreachable { .. }
                | Self::NotNow { .. }
                | Self::Rejected { .. }
                | Self::Conflict { .. }
                | Self::Limit { .. }
                | Self::Empty { .. }
                | Self::Doubt { .. }
        )
    }

    /// Returns the error to report for the other requests that waited on the same connection.
    pub(crate) fn for_other_request(&self) -> Self {
        match self {
            // The invalid answer belonged to one request only. For the others, the connection
            // simply ended.
            Self::Nonsense { server, .. } | Self::ReplyTooLong { server, .. } => {
                Self::Broken { server: server.clone(), source: None }
            }
            _ => self.copy(),
        }
    }

    /// Returns whether the server answered with something that a retry cannot fix.
    pub(crate) fn is_useless_answer(&self) -> bool {
        matches!(self, Self::Complaint { .. } | Self::Nonsense { .. } | Self::ReplyTooLong { .. })
    }

    /// Returns whether the server refused the connection, and so executed nothing that was sent on it.
    pub(crate) fn is_not_taken(&self) -> bool {
        matches!(self, Self::Complaint { what, .. } if what.starts_with(TOO_MANY_CONNECTIONS) || what == TLS_REQUIRED)
    }

    pub(crate) fn copy(&self) -> Self {
        match self {
            Self::Unreachable { server, source } => {
                Self::Unreachable { server: server.clone(), source: copy(source) }
            }
            Self::NotNow { server, state } => {
                Self::NotNow { server: server.clone(), state: *state }
            }
            Self::Rejected { server, reason } => {
                Self::Rejected { server: server.clone(), reason: reason.clone() }
            }
            Self::Conflict { found } => Self::Conflict { found: *found },
            Self::Complaint { server, what } => {
                Self::Complaint { server: server.clone(), what: what.clone() }
            }
            Self::Limit { part, len, len_max } => {
                Self::Limit { part, len: *len, len_max: *len_max }
            }
            Self::Empty { part } => Self::Empty { part },
            Self::Doubt { server, reason } => {
                Self::Doubt { server: server.clone(), reason: reason.clone() }
            }
            Self::Broken { server, source } => {
                Self::Broken { server: server.clone(), source: source.as_ref().map(copy) }
            }
            Self::Late { server, limit } => Self::Late { server: server.clone(), limit: *limit },
            Self::Interrupted { server } => Self::Interrupted { server: server.clone() },
            Self::Nonsense { server, found } => {
                Self::Nonsense { server: server.clone(), found: found.clone() }
            }
            Self::ReplyTooLong { server, len_max } => {
                Self::ReplyTooLong { server: server.clone(), len_max: *len_max }
            }
        }
    }

    /// Returns the error for an answer that does not fit the request.
    pub(crate) fn nonsense(server: &str, line: &[u8]) -> Self {
        let start = line.get(..FOUND_LEN_MAX).unwrap_or(line);
        let dots = if start.len() < line.len() { "…" } else { "" };
        Self::Nonsense {
            server: server.to_owned(),
            found: format!("{}{dots}", start.escape_ascii()),
        }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unreachable { server, source } => {
                write!(f, "cannot reach {server}: {}", plain(source))
            }
            Self::NotNow { server, state } => write!(f, "{server} {state}"),
            Self::Rejected { server, reason } => write!(f, "{server} refused: {reason}"),
            Self::Conflict { found: Some(version) } => {
                write!(f, "the condition does not hold: the version is {version}")
            }
            Self::Conflict { found: None } => {
                f.write_str("the condition does not hold: the key has no value")
            }
            Self::Complaint { server, what } => write!(f, "{server} answered: {what}"),
            Self::Limit { part: PIPELINE, len_max, .. } => {
                write!(f, "the pipeline is full: {len_max} requests wait for their answers")
            }
            Self::Limit { part, len, len_max } => {
                write!(f, "the {part} has {len} bytes; {len_max} are allowed")
            }
            Self::Empty { part } => write!(f, "the {part} is empty"),
            Self::Doubt { server, reason } => {
                write!(f, "{server} does not know whether it was done: {reason}")
            }
            Self::Broken { server, source: Some(source) } => {
                write!(f, "the connection to {server} broke: {}", plain(source))
            }
            Self::Broken { server, source: None } => {
                write!(f, "{server} closed the connection without an answer")
            }
            Self::Late { server, limit } => {
                write!(f, "{server} did not answer within {:.1} s", limit.as_secs_f64())
            }
            Self::Interrupted { server } => write!(f, "gave up waiting for {server}"),
            Self::Nonsense { server, found } => {
                write!(f, "{server} sent an answer that does not fit the request: \"{found}\"")
            }
            Self::ReplyTooLong { server, len_max } => {
                write!(f, "{server} answered with a line longer than {len_max} bytes")
            }
        }
    }
}

impl std::error::Error for Error {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            Self::Unreachable { source, .. } => Some(source),
            Self::Broken { source, .. } => source.as_ref().map(|source| source as _),
            _ => None,
        }
    }
}

impl fmt::Display for ServerState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Stopped => "is stopped",
            Self::WriteLock => "is handing over the key's slot and accepts no writes",
            Self::NotResponsible => "is not responsible for the key",
        })
    }
}

fn copy(error: &io::Error) -> io::Error {
    let with_text = || io::Error::new(error.kind(), error.to_string());
    error.raw_os_error().map_or_else(with_text, io::Error::from_raw_os_error)
}

/// Returns the operating system's message in lower case and without the error's number.
fn plain(error: &io::Error) -> String {
    let text = error.to_string();
    let text = text.split(" (os error").next().unwrap_or_default();
    let mut letters = text.chars();
    letters.next().map_or_else(String::new, |first| first.to_lowercase().chain(letters).collect())
}
