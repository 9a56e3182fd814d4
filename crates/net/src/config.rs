//! The settings of a listener, with their defaults and reasons.

use std::time::Duration;

/// Connections served at once. Each costs a thread with [`STACK_LEN`] of stack and 16 KiB of buffer.
const CONNECTION_COUNT_MAX: usize = 4096;

/// The longest line in bytes, without its LF: enough for a key and a value of typical size.
const LINE_LEN_MAX: usize = 64 * 1024;

/// How long a connection may be idle: longer than the pauses of connection pools, short enough to find dead peers.
const IDLE_TIMEOUT: Duration = Duration::from_secs(5 * 60);

/// How long a request may take from its first byte to its LF. This limit stops clients that send
/// byte by byte.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a send may stall because the peer does not read.
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);

/// A connection is not read while it has this many bytes of unsent replies.
const OUTBOX_LEN_MAX: usize = 1024 * 1024;

/// The memory for unfinished lines beyond the ordinary buffers, for all connections together: four
/// of the largest lines.
const INPUT_LEN_MAX: usize = 256 * 1024 * 1024;

/// The memory for large replies, and separately for unsent replies to slow readers, for all
/// connections together.
const OWED_LEN_MAX: usize = 256 * 1024 * 1024;

/// A connection is not read while it has this many open tickets. A ticket reserves the place of a
/// reply that is produced later.
const TICKET_COUNT_MAX: usize = 256;

/// Bytes that may be queued in a [`crate::Sender`]: four of the largest values, or seconds of
/// traffic on a fast network.
const QUEUE_LEN_MAX: usize = 64 * 1024 * 1024;

/// Stack of a connection's thread: far above what a request needs, small enough for thousands.
pub(crate) const STACK_LEN: usize = 256 * 1024;

/// The limits of a listener and of each of its connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Config {
    /// Connections served at once. Further ones are refused, unless they get a reserved place.
    pub connection_count_max: usize,
    /// Places beyond `connection_count_max` for connections whose first line the service considers
    /// privileged. Any other connection that takes such a place is refused, after the TLS handshake
    /// and in its own protocol.
    pub reserved_count: usize,
    /// The longest line in bytes, without its LF.
    pub line_len_max: usize,
    /// How long a connection may be idle. `None` means no limit.
    pub idle_timeout: Option<Duration>,
    /// How long a request may take from its first byte to its LF.
    pub request_timeout: Duration,
    /// How long a peer may go without reading any of its replies.
    pub write_timeout: Duration,
    /// Whether a client ([`Replies::mark_client`](crate::Replies::mark_client)) may go without
    /// reading for longer than `write_timeout`, as long as no other connection waits for its
    /// memory.
    pub keeps_paused_clients: bool,
    /// A connection is not read while it has this many bytes of unsent replies.
    pub outbox_len_max: usize,
    /// Bytes that all connections together may hold for lines that do not fit into their ordinary
    /// buffers, and for requests that are read ahead. One client may take half.
    pub input_budget_len: usize,
    /// Bytes that all connections together may hold for large replies, and the same again for unsent replies.
    pub reply_budget_len: usize,
    /// A connection is not read while it has this many open tickets. A ticket reserves the place of
    /// a reply that is produced later.
    pub ticket_count_max: usize,
    /// Bytes that may be queued in a connection's sender. Exceeding this closes the connection.
    pub queue_len_max: usize,
    /// Stack of a connection's thread, in bytes.
    pub stack_len: usize,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            connection_count_max: CONNECTION_COUNT_MAX,
            reserved_count: 0,
            line_len_max: LINE_LEN_MAX,
            idle_timeout: Some(IDLE_TIMEOUT),
            request_timeout: REQUEST_TIMEOUT,
            write_timeout: WRITE_TIMEOUT,
            keeps_paused_clients: false,
            outbox_len_max: OUTBOX_LEN_MAX,
            input_budget_len: INPUT_LEN_MAX,
            reply_budget_len: OWED_LEN_MAX,
            ticket_count_max: TICKET_COUNT_MAX,
            queue_len_max: QUEUE_LEN_MAX,
            stack_len: STACK_LEN,
        }
    }
}
