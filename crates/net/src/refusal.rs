//! The reasons for which a listener refuses a connection.

use std::fmt;
use std::time::Duration;

/// Why a connection is refused. `Display` is the text for the peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The limit of connections is reached.
    TooManyConnections {
        /// The limit.
        limit: usize,
    },
    /// The machine cannot start another thread.
    NoThread,
    /// The peer does not speak TLS, which is required.
    NeedsTls,
    /// The peer sends a large request before it has logged in.
    NeedsLogin,
    /// A line is longer than allowed.
    LineTooLong {
        /// The limit in bytes.
        limit: usize,
    },
    /// No memory became free for the line in time, because of other connections' large lines.
    TooMuchInput {
        /// The limit for all connections together, in bytes.
        limit: usize,
    },
    /// The request needs more memory than the server has for all its clients.
    NoMemory,
    /// A request was not complete in time.
    RequestTimedOut {
        /// The time allowed.
        limit: Duration,
    },
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TooManyConnections { limit } => {
                write!(f, "too many connections (limit {limit})")
            }
            Self::NoThread => f.write_str("too many connections (no thread left)"),
            Self::NeedsTls => f.write_str("this port requires TLS"),
            Self::NeedsLogin => f.write_str("authentication required"),
            Self::LineTooLong { limit } => write!(f, "line too long (limit {limit} bytes)"),
            Self::TooMuchInput { limit } => {
                write!(f, "too many large requests at once (limit {limit} bytes), try again")
            }
            Self::NoMemory => f.write_str("request needs more memory than --max-memory leaves"),
            Self::RequestTimedOut { limit } => {
                write!(f, "request not finished in time (limit {} ms)", limit.as_millis())
            }
        }
    }
}
