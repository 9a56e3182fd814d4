//! The ports that accept only Redis clients: `--redis-port` and `--sentinel-port`.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use execution::{Port, RespSession, ServerContext};
use net::{Peer, Refusal, Replies};
use node::Node;

use crate::scheduling;

/// The service of a port for Redis clients only.
#[derive(Debug)]
pub(crate) struct RedisService {
    context: Arc<ServerContext>,
    node: Arc<Node>,
    port: Port,
    next_number: AtomicU64,
}

impl RedisService {
    pub(crate) fn new(context: Arc<ServerContext>, node: Arc<Node>, port: Port) -> Self {
        Self { context, node, port, next_number: AtomicU64::new(0) }
    }
}

impl net::Service for RedisService {
    type Session = RespSession;

    fn open(&self, peer: &Peer, replies: &mut Replies) -> RespSession {
        let number = self.next_number.fetch_add(1, Ordering::Relaxed);
        scheduling::stop_preempting();
        RespSession::new(self.port, &self.context, &self.node, number, peer, replies)
    }

    fn refusal(&self, refusal: Refusal) -> Vec<u8> {
        RespSession::refusal(refusal)
    }
}
