//! The server's main port, which Redis clients, line-protocol clients and other servers share. A
//! connection's first line tells which of them has connected.
//!
//! ```text
//! first line ─▶ `*…` ─▶ the session of a Redis client
//!           ├─▶ the handshake of a server, with the right secret ─▶ that server's session
//!           └─▶ anything else ─▶ the session of a client that sends lines
//! ```

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use execution::{ForwardedSession, LineSession, Port, RespSession, ServerContext};
use net::{Next, Peer, Refusal, Replies};
use node::{Accepted, Node};
use protocol::{Dialect, Reply};

use crate::scheduling;

/// The service of the main port.
#[derive(Debug)]
pub(crate) struct MainService {
    context: Arc<ServerContext>,
    node: Arc<Node>,
    next_number: AtomicU64,
}

/// A connection to the main port.
pub(crate) struct Session {
    context: Arc<ServerContext>,
    node: Arc<Node>,
    number: u64,
    peer: Peer,
    /// The session for the connection's protocol. `None` until the first line arrives.
    chosen: Option<Box<dyn net::Session>>,
}

impl MainService {
    pub(crate) fn new(context: Arc<ServerContext>, node: Arc<Node>) -> Self {
        Self { context, node, next_number: AtomicU64::new(0) }
    }
}

impl net::Service for MainService {
    type Session = Session;

    fn open(&self, peer: &Peer, replies: &mut Replies) -> Session {
        self.context.dialect.encode_greeting(peer.local, replies.buffer());
        if self.context.dialect == Dialect::Native {
            // Use the idle timeout of Redis clients until the first line arrives, because a Redis
            // client's connection pool may connect long before it sends a command.
            replies.limit_idle(self.context.idle_timeouts.redis);
        }
        replies.limit_stranger(self.context.security.login(peer.remote).is_pending());
        let context = Arc::clone(&self.context);
        let node = Arc::clone(&self.node);
        let number = self.next_number.fetch_add(1, Ordering::Relaxed);
        Session { context, node, number, peer: *peer, chosen: None }
    }

    fn refusal(&self, refusal: Refusal) -> Vec<u8> {
        let mut line = Vec::new();
        Reply::Error { what: refusal.to_string().into() }
            .encode_into(self.context.dialect, &mut line);
        line
    }

    fn refusal_after(&self, first_byte: u8, refusal: Refusal) -> Vec<u8> {
        if first_byte == b'*' { RespSession::refusal(refusal) } else { self.refusal(refusal) }
    }

    fn is_privileged(&self, line: &[u8]) -> bool {
        self.node.is_of_peer(line)
    }
}

impl net::Session for Session {
    fn handle(&mut self, input: &[u8], replies: &mut Replies) -> Next {
        let Self { context, node, number, peer, chosen } = self;
        if let Some(session) = chosen {
            return session.handle(input, replies);
        }
        if input.starts_with(b"*") {
            scheduling::stop_preempting();
            let session = RespSession::new(Port::Data, context, node, *number, peer, replies);
            return chosen.insert(Box::new(session)).handle(input, replies);
        }
        replies.limit_idle(context.idle_timeouts.lines);
        let first = input.split_inclusive(|byte| *byte == b'\n').next().unwrap_or_default();
        let rest = input.get(first.len()..).unwrap_or_default();
        let (session, input): (Box<dyn net::Session>, _) = match node.accept(first, replies) {
            Accepted::Client => {
                (Box::new(LineSession::new(context, node, *number, peer, replies)), input)
            }
            Accepted::Forwarder(from) => {
                (Box::new(ForwardedSession::new(context, node, from, replies)), rest)
            }
            Accepted::Peer(connection) => (connection, rest),
            Accepted::Refused => return Next::Close,
        };
        chosen.insert(session).handle(input, replies)
    }

    fn refusal(&self, refusal: Refusal) -> Option<Vec<u8>> {
        self.chosen.as_ref()?.refusal(refusal)
    }
}
