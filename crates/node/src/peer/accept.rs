//! Distinguishes other servers' connections from clients'. Both arrive at the same port, so the
//! first line decides. A server's first line is a handshake that says what the connection is for.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use cluster::ServerId;
use cluster::lines::{GroupHandshake, PeerHandshake, read_opening};
use net::{Next, Replies};

use crate::node::Node;
use crate::peer::dialer::refusal_line;
use crate::peer::gossip::GossipSession;
use crate::peer::heartbeats::HeartbeatSession;
use crate::peer::replication::PeerSession;
use crate::peer::step_link::StepSession;

/// The minimum time between two warnings about refused servers. A refused server dials again many
/// times a second, and so does every server that still expects a different server at this address.
const WARNING_EVERY: Duration = Duration::from_secs(10);

/// The kind of a connection, determined by its first line.
#[derive(Debug)]
pub enum Accepted {
    /// A client's connection. The line is its first request.
    Client,
    /// A connection on which the given server forwards its clients' requests.
    Forwarder(ServerId),
    /// Any other connection from a server.
    Peer(Box<PeerConnection>),
    /// A connection from a server, which is refused. The reply says why.
    Refused,
}

/// A connection for records, heartbeats, gossip or transactions.
#[derive(Debug)]
pub struct PeerConnection(Kind);

#[derive(Debug)]
enum Kind {
    Records(PeerSession),
    Gossip(GossipSession),
    Heartbeats(HeartbeatSession),
    Steps(StepSession),
}

impl net::Session for PeerConnection {
    fn handle(&mut self, input: &[u8], replies: &mut Replies) -> Next {
        match &mut self.0 {
            Kind::Records(session) => session.handle(input, replies),
            Kind::Gossip(session) => session.handle(input, replies),
            Kind::Heartbeats(session) => session.handle(input, replies),
            Kind::Steps(session) => session.handle(input, replies),
        }
    }
}

/// The result of checking a connection's first line.
enum Admission {
    Client,
    Peer {
        from: ServerId,
        handshake: PeerHandshake,
    },
    /// A server that is refused for this reason.
    Refused(String),
}

fn log_refusal(why: &str) {
    static WARNED_AT: Mutex<Option<Instant>> = Mutex::new(None);
    let mut warned_at = WARNED_AT.lock().unwrap_or_else(PoisonError::into_inner);
    if warned_at.is_some_and(|at| at.elapsed() < WARNING_EVERY) {
        return log::debug!("refused a connection from a server: {why}");
    }
    *warned_at = Some(Instant::now());
    log::warn!("refused a connection from a server: {why}");
}

impl Node {
    /// Returns whether this first line is a valid handshake of a server of this cluster.
    #[must_use]
    pub fn is_of_peer(&self, line: &[u8]) -> bool {
        matches!(self.admit(line), Admission::Peer { .. })
    }

    /// Classifies a new connection by its first line, and creates the session if it is a peer's.
    pub fn accept(self: &Arc<Self>, line: &[u8], replies: &mut Replies) -> Accepted {
        let (handshake, from) = match self.admit(line) {
            Admission::Client => return Accepted::Client,
            Admission::Peer { handshake, from } => (handshake, from),
            Admission::Refused(why) => {
                log_refusal(&why);
                replies.buffer().extend_from_slice(&refusal_line(&why));
                return Accepted::Refused;
            }
        };
        replies.limit_stranger(false);
        replies.mark_privileged();
        Accepted::Peer(Box::new(PeerConnection(match handshake {
            PeerHandshake::Peer { .. } => {
                Kind::Records(PeerSession::new(Arc::clone(self), from, None, replies))
            }
            PeerHandshake::Gossip { .. } => {
                Kind::Gossip(GossipSession::accepted(self, from, replies))
            }
            PeerHandshake::Heartbeats { .. } => {
                Kind::Heartbeats(HeartbeatSession::accepted(self, from, replies))
            }
            PeerHandshake::Steps { .. } => Kind::Steps(StepSession::accepted(self, from, replies)),
            PeerHandshake::Redis { .. } => return Accepted::Forwarder(from),
        })))
    }

    /// Checks the first line of a connection.
    fn admit(&self, line: &[u8]) -> Admission {
        if self.is_standalone() {
            // A standalone server has no peers, so even a handshake is a client's invalid request.
            return Admission::Client;
        }
        let line = line.strip_suffix(b"\n").unwrap_or(line);
        if GroupHandshake::read(line).is_some_and(|opening| opening.is_ok()) {
            return Admission::Refused("this is no ECS but a server".into());
        }
        let handshake = match read_opening(line) {
            None => return Admission::Client,
            Some(Err(error)) => return Admission::Refused(error.to_string()),
            Some(Ok(handshake)) => handshake,
        };
        let (PeerHandshake::Peer { from, to, secret }
        | PeerHandshake::Gossip { from, to, secret }
        | PeerHandshake::Heartbeats { from, to, secret }
        | PeerHandshake::Steps { from, to, secret }
        | PeerHandshake::Redis { from, to, secret }) = &handshake;
        if *to != self.id {
            return Admission::Refused("another server listens here now".into());
        }
        if self.secret.is_some() && *secret != self.secret {
            return Admission::Refused("the secret is not this cluster's".into());
        }
        Admission::Peer { from: *from, handshake }
    }
}
