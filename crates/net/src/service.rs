//! The traits that a program implements to use a listener: a [`Service`] makes a [`Session`] for
//! each connection.

use std::net::SocketAddr;

use crate::refusal::Refusal;
use crate::replies::Replies;

/// Interprets the lines of all connections of a listener.
pub trait Service: Send + Sync + 'static {
    /// The state of one connection.
    type Session: Session;

    /// Begins a connection. It may put a greeting into `replies`.
    fn open(&self, peer: &Peer, replies: &mut Replies) -> Self::Session;

    /// Returns whether a connection whose first line is `line` (without its LF) may have a reserved place.
    ///
    /// Called only when the ordinary places are taken; see `Config::reserved_count`.
    fn is_privileged(&self, _line: &[u8]) -> bool {
        false
    }

    /// Returns the complete line, including its line end, that tells a peer why it is refused.
    fn refusal(&self, refusal: Refusal) -> Vec<u8>;

    /// Returns the refusal for a peer that gets no session. `first_byte` is the first byte that it
    /// sent, which may indicate its protocol.
    fn refusal_after(&self, _first_byte: u8, refusal: Refusal) -> Vec<u8> {
        self.refusal(refusal)
    }
}

/// Serves one connection, on that connection's thread.
pub trait Session {
    /// Answers `lines`: one or more complete lines that end in an LF. None is longer than the
    /// limit.
    ///
    /// All `replies` are sent in one write when this returns. After [`Replies::frame_by_session`],
    /// the input is all bytes that have arrived, not only complete lines.
    fn handle(&mut self, lines: &[u8], replies: &mut Replies) -> Next;

    /// Returns the complete refusal for the peer, in this session's own protocol. With `None`, the
    /// refusal of the [`Service`] is used.
    fn refusal(&self, _refusal: Refusal) -> Option<Vec<u8>> {
        None
    }

    /// Returns whether the session holds memory that only large requests need.
    fn is_large(&self) -> bool {
        false
    }

    /// Frees memory that only large requests need. Called when the connection has become idle.
    fn rest(&mut self) {}
}

/// What to do with a connection after its lines were answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    /// Read it again.
    Continue,
    /// Close it when all replies are sent.
    Close,
}

/// The two ends of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Peer {
    /// The peer's address.
    pub remote: SocketAddr,
    /// Our own address.
    pub local: SocketAddr,
    /// Whether the connection uses TLS.
    pub is_encrypted: bool,
}
