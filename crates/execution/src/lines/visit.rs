//! Refuses the line protocol's requests for keys at a closed site (R213).

use std::fmt;
use std::sync::Arc;

use net::{Peer, Replies};
use node::Node;
use redis::Visit;

use crate::context::endpoints::endpoints_of;
use crate::context::server_context::ServerContext;

/// A line connection's permission to read and write keys.
pub(super) struct LineVisit {
    await_outcomes: Box<dyn Fn() + Send + Sync>,
    _visit: Visit,
}

impl LineVisit {
    /// Admits the connection with this `number`; `None` if the site is closed.
    pub(super) fn begin(
        context: &ServerContext,
        node: &Arc<Node>,
        number: u64,
        peer: &Peer,
        replies: &Replies,
    ) -> Option<Self> {
        let endpoints = endpoints_of(node, number, peer, replies);
        let visit = Visit::of_lines(&context.redis, number, endpoints)?;
        Some(Self { await_outcomes: Box::new(replies.completion_waiter()), _visit: visit })
    }
}

impl Drop for LineVisit {
    /// Waits for the outstanding outcomes, because another thread may still acknowledge a write
    /// after the session has ended.
    fn drop(&mut self) {
        (self.await_outcomes)();
    }
}

impl fmt::Debug for LineVisit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LineVisit").finish_non_exhaustive()
    }
}
