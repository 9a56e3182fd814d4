//! Opens connections to other servers. All kinds need the same steps: connect, encrypt, send the
//! handshake with the secret, and log a failure. The caller decides when to try again.

use std::io;
use std::net::TcpStream;
use std::sync::Arc;
use std::time::Duration;

use cluster::lines::{PeerHandshake, message_len_max, write_opening, write_refusal};
use cluster::{Event, Link, ServerId};
use net::{Peer, Refusal, Replies};

use crate::node::Node;
use crate::peer::{LIMITS, gossip};

/// Time limit for connecting. It is short, because leases expire meanwhile, gossip's probes wait no
/// longer, and another attempt follows.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);

/// How long a write of records may block: longer than a slow disk needs for a new data file.
const REPLICATION_WRITE_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a write of gossip may block.
const GOSSIP_WRITE_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a write of requests may block. The peer stops reading requests while one of its writes
/// waits for flow-control credit or a slow disk.
const FORWARDING_WRITE_TIMEOUT: Duration = Duration::from_secs(30);

/// The maximum bytes of records or requests that may be queued for a peer. Flow-control credit and
/// the clients' input budget limit the queue long before this. The queue must hold everything that
/// is sent again on a new connection.
const QUEUE_LEN_MAX: usize = 1 << 30;

/// The start of the greeting that a server sends on every connection if it speaks `tum`, a dialect
/// of the line protocol. The greeting is sent before the server knows whether a client or a peer
/// has connected.
pub(super) const TUM_GREETING: &[u8] = b"Connection to KVServer established";

/// What a connection carries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    Replication,
    Heartbeats,
    Gossip,
    /// Forwarded requests, or broadcasts.
    Requests,
    /// Steps of transactions.
    Steps,
}

/// A connection that is to be opened.
#[derive(Debug)]
pub(super) struct Target {
    pub(super) purpose: Purpose,
    pub(super) to: ServerId,
    pub(super) address: String,
}

/// Why a connection could not be opened.
#[derive(Clone, Copy, Debug)]
pub(super) enum DialFailure {
    /// Nothing listens at the address.
    Refused,
    /// Any other error. It does not show whether the peer is running.
    Other,
}

impl Purpose {
    fn config(self) -> net::Config {
        // There is no idle timeout, so an idle cluster keeps its connections. Missing answers show
        // that a peer is gone.
        let base = net::Config { idle_timeout: None, ..net::Config::default() };
        match self {
            Self::Replication | Self::Heartbeats => net::Config {
                line_len_max: message_len_max(&LIMITS),
                write_timeout: REPLICATION_WRITE_TIMEOUT,
                queue_len_max: QUEUE_LEN_MAX,
                ..base
            },
            Self::Gossip => net::Config {
                line_len_max: gossip::LINE_LEN_MAX,
                write_timeout: GOSSIP_WRITE_TIMEOUT,
                ..base
            },
            Self::Requests | Self::Steps => net::Config {
                line_len_max: usize::MAX / 2,
                write_timeout: FORWARDING_WRITE_TIMEOUT,
                queue_len_max: QUEUE_LEN_MAX,
                ..base
            },
        }
    }
}

impl Node {
    /// Returns whether a server's process has ended, which is the case if its port refuses a
    /// connection. A timeout proves nothing. Blocks for up to [`CONNECT_TIMEOUT`].
    #[must_use]
    pub fn has_ended(&self, server: ServerId) -> bool {
        let map = self.map();
        let Some(listed) = map.known_servers().get(&server) else { return false };
        let Ok(address) = self.peers.moved.address_of(server, &listed.address).parse() else {
            return false;
        };
        let connected = TcpStream::connect_timeout(&address, CONNECT_TIMEOUT);
        connected.is_err_and(|error| error.kind() == io::ErrorKind::ConnectionRefused)
    }

    /// Opens a connection on a new thread, and calls `connected` or `failed`. `connected` creates
    /// the session; whatever it sends follows the handshake.
    pub(super) fn dial<S: net::Session>(
        self: &Arc<Self>,
        target: Target,
        connected: impl Fn(&Arc<Self>, &mut Replies) -> S + Send + Sync + 'static,
        failed: impl Fn(&Arc<Self>, DialFailure) + Send + Sync + 'static,
    ) {
        let dialer = Arc::new(Dialer { node: Arc::clone(self), target, connected, failed });
        let Target { purpose, to, address } = &dialer.target;
        let service = Arc::clone(&dialer);
        let of_failure = Arc::clone(&dialer);
        // Choose the name that TLS verifies, and the address, which may differ from the map's.
        let name = self.map().known_servers().get(to).and_then(|server| server.names.own.clone());
        let tls = match (&self.tls, &name) {
            (Some(tls), Some(name)) => Some(tls.for_host(&name.host)),
            (tls, _) => tls.clone(),
        };
        let used = self.peers.moved.address_of(*to, address);
        let tried = used.clone();
        // After a failure, look the server's name up, because it may have moved.
        let fail = move |error| {
            of_failure.fail(&error);
            if let Some(name) = name {
                let Target { to, address, .. } = &of_failure.target;
                of_failure.node.peers.moved.look_up(*to, address, &tried, &name);
            }
        };
        let started = net::dial(&used, tls, &purpose.config(), CONNECT_TIMEOUT, service, fail);
        if let Err(error) = started {
            if *purpose == Purpose::Gossip {
                log::warn!("cannot connect to server {to} for gossip: {error}");
            } else {
                log::warn!("cannot connect to server {to}: {error}");
            }
            (dialer.failed)(self, DialFailure::Other);
        }
    }

    /// Opens a connection that the state machine has asked for, and reports a failure to the state
    /// machine.
    pub(super) fn dial_for_machine<S: net::Session>(
        self: &Arc<Self>,
        purpose: Purpose,
        link: Link,
        address: String,
        connected: impl Fn(&Arc<Self>, &mut Replies) -> S + Send + Sync + 'static,
    ) {
        if self.is_ending() {
            return;
        }
        let target = Target { purpose, to: link.peer(), address };
        self.dial(target, connected, move |node, failure| match failure {
            DialFailure::Refused => node.handle(Event::Refused(link)),
            DialFailure::Other => node.handle(Event::Closed(link)),
        });
    }
}

/// A connection that is being opened.
struct Dialer<C, F> {
    node: Arc<Node>,
    target: Target,
    connected: C,
    failed: F,
}

impl<C, F: Fn(&Arc<Node>, DialFailure)> Dialer<C, F> {
    fn first_line(&self) -> PeerHandshake {
        let from = self.node.id;
        let to = self.target.to;
        let secret = self.node.secret.clone();
        match self.target.purpose {
            Purpose::Replication => PeerHandshake::Peer { from, to, secret },
            Purpose::Heartbeats => PeerHandshake::Heartbeats { from, to, secret },
            Purpose::Gossip => PeerHandshake::Gossip { from, to, secret },
            Purpose::Requests => PeerHandshake::Redis { from, to, secret },
            Purpose::Steps => PeerHandshake::Steps { from, to, secret },
        }
    }

    fn fail(&self, error: &io::Error) {
        let Target { purpose, to, address } = &self.target;
        match purpose {
            Purpose::Replication | Purpose::Heartbeats => {
                self.node.peers.unreachable.note_failure(*to, address, error);
            }
            Purpose::Gossip => log::debug!("cannot reach server {to} for gossip: {error}"),
            Purpose::Requests | Purpose::Steps => {
                log::debug!("cannot forward requests to server {to}: {error}");
            }
        }
        let failure = match error.kind() {
            io::ErrorKind::ConnectionRefused => DialFailure::Refused,
            _ => DialFailure::Other,
        };
        (self.failed)(&self.node, failure);
    }
}

impl<S, C, F> net::Service for Dialer<C, F>
where
    S: net::Session,
    C: Fn(&Arc<Node>, &mut Replies) -> S + Send + Sync + 'static,
    F: Fn(&Arc<Node>, DialFailure) + Send + Sync + 'static,
{
    type Session = S;

    fn open(&self, _: &Peer, replies: &mut Replies) -> S {
        replies.sender().queue(|line| write_opening(line, &self.first_line()));
        (self.connected)(&self.node, replies)
    }

    fn refusal(&self, refusal: Refusal) -> Vec<u8> {
        match self.target.purpose {
            Purpose::Replication | Purpose::Heartbeats | Purpose::Gossip => {
                refusal_line(&refusal.to_string())
            }
            // Send nothing, because the other server would mistake the line for a request.
            Purpose::Requests | Purpose::Steps => Vec::new(),
        }
    }
}

/// Returns the line that tells a peer why its connection is closed.
pub(crate) fn refusal_line(why: &str) -> Vec<u8> {
    let mut line = Vec::new();
    write_refusal(&mut line, why);
    line
}
