//! Measures how long a client has gone without reading its replies (a *pause*), and disconnects
//! clients that pause too long.
//!
//! The kernel wakes a sender only when a third of the socket's buffer is free, which takes minutes
//! with a slow reader. So a sender also retries periodically, and counts the bytes that the socket
//! accepts.

use std::fmt;
use std::io;
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use tls::Socket;

use crate::send::TAKEN_LEN_MIN;

/// Shortest wait for a reader. Waits grow with the pause, so that a short pause is measured
/// accurately.
const WAIT_MIN: Duration = Duration::from_millis(20);

/// Longest wait for a reader. Thousands of clients may pause, so their threads must wake rarely.
const WAIT_MAX: Duration = Duration::from_secs(1);

/// The current pause of a client: the time since it last read [`TAKEN_LEN_MIN`] bytes.
#[derive(Debug)]
pub(crate) struct Pause {
    pub(crate) since: Instant,
    taken_len: usize,
}

/// Why a client that does not read is disconnected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TooSlow {
    /// The client has paused for longer than the write time-out.
    WriteTimeout,
    /// The client's pipeline is too long to buffer: the client waits for the server to read, while
    /// the server waits for the client to read.
    PipelineTooLong { limit: usize },
    /// The client reads its messages more slowly than they are published.
    TooManyPushes { limit: usize },
    /// The client holds memory that other connections need.
    OthersWait,
}

impl Pause {
    pub(crate) fn begin() -> Self {
        Self { since: Instant::now(), taken_len: 0 }
    }

    /// Notes that the socket accepted `len` bytes.
    pub(crate) fn note_taken(&mut self, len: usize) {
        self.taken_len += len;
        if self.taken_len >= TAKEN_LEN_MIN {
            *self = Self::begin();
        }
    }
}

impl TooSlow {
    /// Logs that the connection is closed.
    pub(crate) fn log(self, socket: &Socket) {
        // If there is no address, the peer is gone anyway.
        if let Ok(remote) = socket.tcp().peer_addr() {
            log::warn!("{remote}: closing a connection that does not read its replies: {self}");
        }
    }

    /// Logs that the connection is closed, and returns the error that ends it.
    pub(crate) fn report(self, socket: &Socket) -> io::Error {
        self.log(socket);
        io::ErrorKind::TimedOut.into()
    }
}

impl fmt::Display for TooSlow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::WriteTimeout => f.write_str("the write time-out is over"),
            Self::PipelineTooLong { limit } => {
                write!(f, "its pipeline is too long (limit {limit} bytes of waiting requests)")
            }
            Self::TooManyPushes { limit } => {
                write!(f, "too many messages wait for it (limit {limit} bytes)")
            }
            Self::OthersWait => f.write_str("others wait for its memory"),
        }
    }
}

/// Returns how long to wait for a reader that has paused for `paused`, and may do so for `timeout`.
pub(crate) fn next_wait(paused: Duration, timeout: Duration) -> Duration {
    let left = timeout.checked_sub(paused).unwrap_or(WAIT_MAX);
    paused.clamp(WAIT_MIN, WAIT_MAX).min(left)
}

/// Waits up to `wait` for one of `events`, and returns the events that have occurred.
///
/// # Errors
/// The operating system's error.
pub(crate) fn wait_for(
    socket: &Socket,
    events: PollFlags,
    wait: Duration,
) -> io::Result<PollFlags> {
    let mut descriptors = [PollFd::new(socket.tcp(), events)];
    let wait = Timespec::try_from(wait).map_err(io::Error::other)?;
    match poll(&mut descriptors, Some(&wait)) {
        Ok(_) | Err(Errno::INTR) => Ok(descriptors[0].revents()),
        Err(errno) => Err(errno.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_ends_when_the_reader_has_taken_enough_and_not_a_byte_earlier() {
        let long_ago = Instant::now().checked_sub(WAIT_MAX).unwrap();
        let mut pause = Pause { since: long_ago, taken_len: 0 };
        pause.note_taken(TAKEN_LEN_MIN - 1);
        assert_eq!(pause.since, long_ago);
        pause.note_taken(1);
        assert!(pause.since > long_ago);
    }

    #[test]
    fn waits_grow_with_the_pause_and_end_with_the_time_out() {
        let ms = Duration::from_millis;
        for (paused, wait) in [(0, 20), (300, 300), (5_000, 1_000), (9_900, 100), (10_001, 1_000)] {
            assert_eq!(next_wait(ms(paused), ms(10_000)), ms(wait), "{paused}");
        }
    }
}
