//! The state that a Redis client's connection keeps from one window of requests to the next.

use std::sync::Arc;

use node::request_counts::Kind;
use node::{Node, Pipeline};
use redis::{Call, Meter, Request};

use super::no_op_writes::NoOpWrites;
use crate::context::server_context::ServerContext;
use crate::request::job::{Job, SharedServers};
use crate::servers::handle::ServerHandle;

/// The state of a connection.
#[derive(Debug)]
pub(super) struct ClientConnection {
    pub(super) server: Arc<ServerHandle>,
    /// The same handle as `server`, in the type that the runs of scripts need.
    servers: SharedServers,
    pub(super) pipeline: Pipeline,
    pub(super) meter: Meter,
    pub(super) no_op_writes: NoOpWrites,
    /// Whether the client had sent nothing more when the last reply of a halted pipeline was sent.
    /// If so, the next input starts a new pipeline.
    pub(super) was_input_over: bool,
}

impl ClientConnection {
    pub(super) fn new(
        context: &Arc<ServerContext>,
        node: &Arc<Node>,
        number: u64,
        meter: Meter,
    ) -> Self {
        let server = Arc::new(ServerHandle::new(context, node, number));
        Self {
            servers: server.clone(),
            server,
            pipeline: Pipeline::new(node, number),
            meter,
            no_op_writes: NoOpWrites::default(),
            was_input_over: false,
        }
    }

    /// Chooses the execution path of a client's request, and marks the job if its database is
    /// relaxed.
    #[inline]
    pub(super) fn job_of<'a>(&self, request: Request<'a>) -> Job<'a> {
        let node = &self.server.node;
        let mut job = Job::new(node, Some(&self.servers), request);
        if job.relax_in(node.relaxed_databases()) {
            self.server.relaxed_writes.note_write(node);
        }
        job
    }

    /// Adds requests to the server's counts by kind.
    pub(super) fn count_requests(&self, kind: Kind, count: u32) {
        self.server.context.counts.add_many(self.server.number, kind, count);
    }

    /// Adds a call that has not failed to the statistics of its command.
    pub(super) fn note_success(&mut self, call: &Call<'_>) {
        let has_failed = false;
        self.meter.note(call, has_failed);
    }
}
