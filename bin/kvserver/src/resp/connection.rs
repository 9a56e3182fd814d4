//! What the connection of a Redis client keeps from one window to the next.

use std::sync::Arc;

use node::request_counts::Kind;
use node::{Node, Pipeline};
use redis::{Command, Exchange, Meter, Request};

use super::messages::Peers;
use crate::context::ServerContext;

/// A connection's ways to the node and to subscribers. Its scripts use them on any thread (R88).
#[derive(Debug)]
pub(super) struct Reach {
    pub(super) common: Arc<ServerContext>,
    pub(super) node: Arc<Node>,
    /// Selects the connection's counters and links.
    pub(super) number: u64,
    pub(super) exchange: Exchange,
}

impl Reach {
    /// Tells this server's caching clients of a write, before its client gets the reply (R95).
    /// Returns what must follow that reply.
    #[inline]
    pub(super) fn invalidate_written(&self, request: &Request<'_>) -> Vec<u8> {
        let redis = &self.common.redis;
        if !redis.has_tracking_clients() {
            return Vec::new();
        }
        redis.invalidate_written(request, &|name| self.node.version_by_permit(name))
    }
}

/// The state of a connection.
#[derive(Debug)]
pub(super) struct Connection {
    pub(super) reach: Arc<Reach>,
    pub(super) pipeline: Pipeline,
    pub(super) meter: Meter,
}

impl Connection {
    pub(super) fn new(
        common: &Arc<ServerContext>,
        node: &Arc<Node>,
        number: u64,
        meter: Meter,
    ) -> Self {
        let reach = Reach {
            common: Arc::clone(common),
            node: Arc::clone(node),
            number,
            exchange: Exchange::new(&common.redis, Peers(Arc::clone(node))),
        };
        Self { reach: Arc::new(reach), pipeline: Pipeline::new(node, number), meter }
    }

    /// Adds requests to the server's counts by kind.
    pub(super) fn count_requests(&self, kind: Kind, count: u32) {
        self.reach.common.counts.add_many(self.reach.number, kind, count);
    }

    /// Adds a call that has not failed to the statistics of its command.
    pub(super) fn note_success(&mut self, command: &'static Command) {
        let has_failed = false;
        self.meter.note(command, has_failed);
    }
}
