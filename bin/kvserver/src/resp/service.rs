//! The ports on which every connection is that of a Redis client: `--redis-port` and `--sentinel-port`.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use net::{Peer, Refusal, Replies};
use node::Node;

use super::session::RespSession;
use crate::context::ServerContext;

/// What a port offers to Redis clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Port {
    Data,
    /// Only what a Sentinel does.
    Sentinel,
    /// The same, without a login.
    OpenSentinel,
}

/// The service of such a port.
#[derive(Debug)]
pub(crate) struct RedisService {
    common: Arc<ServerContext>,
    node: Arc<Node>,
    port: Port,
    next_number: AtomicU64,
}

impl RedisService {
    pub(crate) fn new(common: Arc<ServerContext>, node: Arc<Node>, port: Port) -> Self {
        Self { common, node, port, next_number: AtomicU64::new(0) }
    }
}

impl net::Service for RedisService {
    type Session = RespSession;

    fn open(&self, peer: &Peer, replies: &mut Replies) -> RespSession {
        let number = self.next_number.fetch_add(1, Ordering::Relaxed);
        RespSession::at(self.port, &self.common, &self.node, number, peer, replies)
    }

    fn refusal(&self, refusal: Refusal) -> Vec<u8> {
        RespSession::refusal(refusal)
    }
}
