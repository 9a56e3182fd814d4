//! What the connection of a Redis client keeps from one window to the next.

use std::sync::Arc;

use node::request_counts::Kind;
use node::{Node, Pipeline};
use redis::{Command, Exchange, Meter};

use super::messages::Peers;
use crate::context::ServerContext;

/// A connection's ways to the node, to subscribers and to the counters.
#[derive(Debug)]
pub(super) struct Connection {
    pub(super) common: Arc<ServerContext>,
    pub(super) node: Arc<Node>,
    /// Selects the connection's counters and links.
    pub(super) number: u64,
    pub(super) pipeline: Pipeline,
    pub(super) meter: Meter,
    pub(super) exchange: Exchange,
}

impl Connection {
    pub(super) fn new(
        common: &Arc<ServerContext>,
        node: &Arc<Node>,
        number: u64,
        meter: Meter,
    ) -> Self {
        Self {
            common: Arc::clone(common),
            node: Arc::clone(node),
            number,
            pipeline: Pipeline::new(node, number),
            meter,
            exchange: Exchange::new(&common.redis, Peers(Arc::clone(node))),
        }
    }

    /// Adds requests to the server's counts by kind.
    pub(super) fn count_requests(&self, kind: Kind, count: u32) {
        self.common.counts.add_many(self.number, kind, count);
    }

    /// Adds a call that has not failed to the statistics of its command.
    pub(super) fn note_success(&mut self, command: &'static Command) {
        let has_failed = false;
        self.meter.note(command, has_failed);
    }
}
