//! Connections that clients and other servers open. The first line shows which of them it is.
//!
//! ```text
//! first line ─▶ `peer 1 …` or `gossip 1 …` for this server, with the right secret ─▶ a server's session
//!           ├─▶ `*…` ─▶ the session of a Redis client
//!           └─▶ anything else ─▶ a client's session
//! ```

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use cluster::lines::{Opening, Secret, read_opening};
use net::{Next, Peer, Refusal, Replies};
use protocol::{Dialect, Reply};

use super::gossip::GossipSession;
use super::heartbeats::HeartbeatSession;
use super::host::Node;
use super::peers::{PeerSession, refusal_line};
use super::redis::passed_on::PassedOnSession;
use super::redis::redis_session::RedisSession;
use super::session::Client;
use crate::context::ServerContext;

/// The service of a server in a cluster, or of a standalone one.
#[derive(Debug)]
pub(crate) struct ClusterService {
    common: Arc<ServerContext>,
    node: Arc<Node>,
    next_number: AtomicU64,
}

/// A connection. It counts as a client's until its first line shows that it is a server's.
#[derive(Debug)]
pub(crate) struct Session {
    kind: ConnectionKind,
    has_first_line: bool,
    peer: Peer,
}

#[derive(Debug)]
enum ConnectionKind {
    Client(Box<Client>),
    Redis(Box<RedisSession>),
    PassedOn(Box<PassedOnSession>),
    Peer(Box<PeerSession>),
    Gossip(Box<GossipSession>),
    Heartbeats(Box<HeartbeatSession>),
}

impl ClusterService {
    pub(crate) fn new(common: Arc<ServerContext>, node: Arc<Node>) -> Self {
        Self { common, node, next_number: AtomicU64::new(0) }
    }
}

impl net::Service for ClusterService {
    type Session = Session;

    fn open(&self, peer: &Peer, replies: &mut Replies) -> Session {
        self.common.dialect.encode_greeting(peer.local, replies.buffer());
        if self.common.dialect == Dialect::Native {
            // A pool of a Redis client may connect long before it sends a command.
            replies.limit_idle(self.common.idle_timeouts.redis);
        }
        let number = self.next_number.fetch_add(1, Ordering::Relaxed);
        let client = Client::new(&self.common, &self.node, number, peer, replies);
        Session {
            kind: ConnectionKind::Client(Box::new(client)),
            has_first_line: false,
            peer: *peer,
        }
    }

    fn refusal(&self, refusal: Refusal) -> Vec<u8> {
        let mut line = Vec::new();
        Reply::Error { what: refusal.to_string().into() }
            .encode_into(self.common.dialect, &mut line);
        line
    }

    fn refusal_after(&self, first_byte: u8, refusal: Refusal) -> Vec<u8> {
        if first_byte == b'*' { RedisSession::refusal(refusal) } else { self.refusal(refusal) }
    }

    fn is_privileged(&self, line: &[u8]) -> bool {
        matches!(read_peer_opening(&self.node, line), Some(Ok(_)))
    }
}

/// The purpose of another server's connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum PeerKind {
    /// A primary's messages.
    Peer(cluster::ServerId),
    /// Gossip.
    Gossip(cluster::ServerId),
    /// Heartbeats and beacons.
    Heartbeats(cluster::ServerId),
    /// Commands of Redis clients.
    Redis,
}

/// Returns the server that opens the connection, or why it is refused.
fn admit(node: &Node, opening: &Opening) -> Result<PeerKind, &'static str> {
    let (peer_kind, to, secret) = match opening {
        Opening::Peer { from, to, secret } => (PeerKind::Peer(*from), to, secret),
        Opening::Gossip { from, to, secret } => (PeerKind::Gossip(*from), to, secret),
        Opening::Heartbeats { from, to, secret } => (PeerKind::Heartbeats(*from), to, secret),
        Opening::Redis { to, secret, .. } => (PeerKind::Redis, to, secret),
        Opening::Server { .. } => return Err("this is no ECS but a server"),
    };
    if *to != node.id {
        return Err("another server listens here now");
    }
    match is_secret_accepted(node.secret.as_ref(), secret.as_ref()) {
        true => Ok(peer_kind),
        false => Err("the secret is not this cluster's"),
    }
}

fn is_secret_accepted(own: Option<&Secret>, said: Option<&Secret>) -> bool {
    own.is_none_or(|own| said == Some(own))
}

impl net::Session for Session {
    fn handle(&mut self, lines: &[u8], replies: &mut Replies) -> Next {
        let has_first_line = std::mem::replace(&mut self.has_first_line, true);
        let mut lines = lines;
        if !has_first_line
            && lines.starts_with(b"*")
            && let ConnectionKind::Client(client) = &self.kind
        {
            let Client { common, node, number, .. } = &**client;
            let session = RedisSession::new(common, node, *number, &self.peer, replies);
            self.kind = ConnectionKind::Redis(Box::new(session));
        }
        if !has_first_line && let ConnectionKind::Client(client) = &self.kind {
            let first = lines.split_inclusive(|byte| *byte == b'\n').next().unwrap_or_default();
            replies.limit_idle(client.common.idle_timeouts.lines);
            match read_peer_opening(&client.node, first) {
                None => replies.mark_client(),
                Some(Ok(peer_kind)) => {
                    replies.limit_stranger(false);
                    self.kind = match peer_kind {
                        PeerKind::Peer(from) => {
                            let node = Arc::clone(&client.node);
                            ConnectionKind::Peer(Box::new(PeerSession::new(
                                node, from, None, replies,
                            )))
                        }
                        PeerKind::Gossip(from) => {
                            let session = GossipSession::accepted(&client.node, from, replies);
                            ConnectionKind::Gossip(Box::new(session))
                        }
                        PeerKind::Heartbeats(from) => {
                            let session = HeartbeatSession::accepted(&client.node, from, replies);
                            ConnectionKind::Heartbeats(Box::new(session))
                        }
                        PeerKind::Redis => {
                            let session =
                                PassedOnSession::new(&client.common, &client.node, replies);
                            ConnectionKind::PassedOn(Box::new(session))
                        }
                    };
                    lines = lines.get(first.len()..).unwrap_or_default();
                }
                Some(Err(why)) => {
                    log::warn!("refused a connection from a server: {why}");
                    replies.buffer().extend_from_slice(&refusal_line(&why));
                    return Next::Close;
                }
            }
        }
        match &mut self.kind {
            ConnectionKind::Peer(peer) => peer.handle_input(lines, replies),
            ConnectionKind::Heartbeats(peer) => peer.handle_lines(lines),
            ConnectionKind::Gossip(peer) => peer.handle_lines(lines, replies),
            ConnectionKind::Client(client) => client.handle(lines, replies),
            ConnectionKind::Redis(client) => client.handle_input(lines, replies),
            ConnectionKind::PassedOn(peer) => peer.handle_input(lines, replies),
        }
    }

    fn refusal(&self, refusal: Refusal) -> Option<Vec<u8>> {
        let is_redis = matches!(self.kind, ConnectionKind::Redis(_));
        is_redis.then(|| RedisSession::refusal(refusal))
    }
}

/// Returns the server that opens a connection with this line, or why it is refused; `None` if it is a client's line.
fn read_peer_opening(node: &Node, line: &[u8]) -> Option<Result<PeerKind, String>> {
    // A standalone server has no peers, so this is an invalid line of a client.
    let line = Some(line).filter(|_| !node.is_standalone())?;
    let opening = read_opening(line.strip_suffix(b"\n").unwrap_or(line))?;
    let opening = opening.map_err(|error| error.to_string());
    Some(opening.and_then(|opening| admit(node, &opening).map_err(str::to_owned)))
}
