//! The port on which every connection is that of a Redis client (`--redis-port`).

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use net::{Peer, Refusal, Replies};
use node::Node;

use super::session::RespSession;
use crate::context::ServerContext;

/// The service of that port.
#[derive(Debug)]
pub(crate) struct RedisService {
    common: Arc<ServerContext>,
    node: Arc<Node>,
    next_number: AtomicU64,
}

impl RedisService {
    pub(crate) fn new(common: Arc<ServerContext>, node: Arc<Node>) -> Self {
        Self { common, node, next_number: AtomicU64::new(0) }
    }
}

impl net::Service for RedisService {
    type Session = RespSession;

    fn open(&self, peer: &Peer, replies: &mut Replies) -> RespSession {
        let number = self.next_number.fetch_add(1, Ordering::Relaxed);
        RespSession::new(&self.common, &self.node, number, peer, replies)
    }

    fn refusal(&self, refusal: Refusal) -> Vec<u8> {
        RespSession::refusal(refusal)
    }
}
