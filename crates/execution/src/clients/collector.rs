//! Executes requests on behalf of another command. Their replies go to that command, not to the
//! client.

use std::ops::ControlFlow;
use std::sync::Arc;

use cluster::Reply;
use net::Replies;
use node::{BATCH_COUNT_MAX, Client};
use redis::Request;
use redis::host::Retries;

use super::connection::ClientConnection;
use crate::request::job::{EndWatch, Job};
use crate::servers::handle::ServerHandle;
use crate::wire::errors::final_reply;

/// Executes requests, and passes their replies to `take` in order. Requests for different slots may
/// run concurrently. The connection's earlier requests must have ended. If `take` breaks, it still
/// gets the rest of the current batch, but no further batch is executed.
pub(super) fn collect<'r>(
    connection: &mut ClientConnection,
    replies: &mut Replies,
    mut requests: impl Iterator<Item = Request<'r>>,
    retries: Retries,
    take: impl FnMut(&[u8], &mut Replies) -> ControlFlow<()>,
) {
    let server = &Arc::clone(&connection.server);
    let mut collector = Collector { server, replies, take, is_synced: true, wants_more: true };
    while collector.wants_more && !collector.replies.is_dead() {
        let batch = requests.by_ref().take(BATCH_COUNT_MAX);
        let mut jobs: Vec<_> = batch.map(|request| connection.job_of(request)).collect();
        if jobs.is_empty() {
            return;
        }
        if retries == Retries::Brief {
            for job in jobs.iter_mut().filter(|job| job.request.may_block()) {
                job.blocked_client = Some(EndWatch(Arc::new(collector.replies.end_watch())));
            }
            connection.pipeline.shorten_time_limit();
        }
        connection.pipeline.run_parts(&mut jobs, &mut collector);
    }
}

/// Passes replies to a function, once they are as durable as `--sync` requires.
struct Collector<'w, F> {
    server: &'w ServerHandle,
    replies: &'w mut Replies,
    take: F,
    is_synced: bool,
    wants_more: bool,
}

impl<F: FnMut(&[u8], &mut Replies) -> ControlFlow<()>> Client<Job<'_>> for Collector<'_, F> {
    fn reply(&mut self, job: &Job<'_>, reply: Reply, may_repeat: bool) {
        let reply = if self.is_synced { reply } else { reply.given_up() };
        if !reply.is_reading() && !matches!(reply, Reply::Refused(_)) {
            let pushes = self.server.invalidate_written(&job.request);
            if !pushes.is_empty() {
                // Queue the invalidations behind the command's reply: that reply may be half
                // written, and no push may come between its parts.
                self.replies.pusher().queue_reply(pushes);
            }
        }
        let reply = final_reply(&job.request, &reply, may_repeat, self.replies);
        // `hold` has waited for the sync already.
        let await_sync = || true;
        let reply = self.server.exchange.open(reply, await_sync);
        if (self.take)(&reply, self.replies).is_break() {
            self.wants_more = false;
        }
    }

    fn hold(&mut self, position: u64) {
        self.is_synced &= self.server.node.await_sync(position);
    }

    fn quota_len(&mut self) -> usize {
        self.replies.quota_len()
    }

    fn claim(&mut self, len: usize) -> bool {
        self.replies.claim(len)
    }

    fn raise_claim(&mut self, len: usize) -> bool {
        self.replies.raise_claim(len)
    }
}
