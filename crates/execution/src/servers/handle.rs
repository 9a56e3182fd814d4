//! A connection's handle to its server.

use std::sync::Arc;

use node::Node;
use redis::{Exchange, Request};

use super::relaxed_writes::RelaxedWrites;
use crate::context::server_context::ServerContext;

/// One connection's view of the node and the subscribers. The connection's scripts may use this
/// handle from any thread (R88).
#[derive(Debug)]
pub(crate) struct ServerHandle {
    pub(crate) context: Arc<ServerContext>,
    pub(crate) node: Arc<Node>,
    /// Selects the connection's counters and links.
    pub(crate) number: u64,
    pub(crate) exchange: Exchange,
    pub(crate) relaxed_writes: RelaxedWrites,
}

impl ServerHandle {
    pub(crate) fn new(context: &Arc<ServerContext>, node: &Arc<Node>, number: u64) -> Self {
        let exchange = exchange_of(context, node);
        Self {
            context: Arc::clone(context),
            node: Arc::clone(node),
            number,
            exchange,
            relaxed_writes: RelaxedWrites::default(),
        }
    }

    /// Sends a write's invalidations to this server's tracking clients, before the writer gets its
    /// reply (R95). Returns the bytes that must follow that reply.
    #[inline]
    pub(crate) fn invalidate_written(&self, request: &Request<'_>) -> Vec<u8> {
        let redis = &self.context.redis;
        if !redis.has_tracking_clients() {
            return Vec::new();
        }
        redis.invalidate_written(request, &|name| self.node.version_by_permit(name))
    }
}

/// Returns a handle for reaching the subscribers on all servers.
pub fn exchange_of(context: &ServerContext, node: &Arc<Node>) -> Exchange {
    Exchange::new(&context.redis, Peers(Arc::clone(node)))
}

/// The other servers of a node.
#[derive(Debug)]
struct Peers(Arc<Node>);

impl redis::Peers for Peers {
    fn broadcast(&self, words: &[&[u8]], have_messages: bool) -> Vec<Vec<u8>> {
        self.0.broadcast(words, have_messages)
    }

    fn hint(&self, name: &[u8]) {
        self.0.hint(name);
    }
}
