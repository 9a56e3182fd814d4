//! Executes requests whose replies are parts of another command's work, and do not go to the client
//! as they are.

use std::ops::ControlFlow;
use std::sync::Arc;

use cluster::Reply;
use net::Replies;
use node::{BATCH_COUNT_MAX, Client};
use redis::Request;

use super::connection::{Connection, Reach};
use super::job::Job;
use super::member::EndWatch;
use super::replies::final_reply;
use super::window::Window;

/// How long refused requests are tried again.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Retries {
    Usual,
    /// The client is blocked, and tries again by itself.
    Brief,
}

impl Window<'_, '_> {
    /// Executes requests after all earlier ones, and gives their replies to `take` in order. If that
    /// breaks, it still gets the rest of its batch, but no further batch is executed.
    pub(super) fn collect<'r>(
        &mut self,
        mut requests: impl Iterator<Item = Request<'r>>,
        retries: Retries,
        take: impl FnMut(&[u8], &mut Replies) -> ControlFlow<()>,
    ) {
        self.flush();
        self.wait_count += 1;
        let Connection { reach, pipeline, .. } = self.connection;
        let mut collector =
            Collector { reach, replies: self.replies, take, is_synced: true, wants_more: true };
        while collector.wants_more && !collector.replies.is_dead() {
            let batch = requests.by_ref().take(BATCH_COUNT_MAX);
            let mut jobs: Vec<_> = batch.map(|request| Job::of_client(reach, request)).collect();
            if jobs.is_empty() {
                return;
            }
            for job in jobs.iter_mut().filter(|job| job.request.may_block()) {
                job.blocked_client = Some(EndWatch(Arc::new(collector.replies.end_watch())));
            }
            if retries == Retries::Brief {
                pipeline.shorten_time_limit();
            }
            pipeline.run(&mut jobs, &mut collector);
        }
    }
}

/// Gives replies to a function, when they are as durable as `--sync` says.
struct Collector<'w, F> {
    reach: &'w Reach,
    replies: &'w mut Replies,
    take: F,
    is_synced: bool,
    wants_more: bool,
}

impl<F: FnMut(&[u8], &mut Replies) -> ControlFlow<()>> Client<Job<'_>> for Collector<'_, F> {
    fn reply(&mut self, job: &Job<'_>, reply: Reply, may_repeat: bool) {
        let reply = if self.is_synced { reply } else { reply.given_up() };
        if !reply.is_reading() && !matches!(reply, Reply::Refused(_)) {
            let pushes = self.reach.invalidate_written(&job.request);
            if !pushes.is_empty() {
                // The command's reply may be half written, and no push may come between its parts.
                self.replies.pusher().queue(pushes.into());
            }
        }
        let reply = final_reply(&job.request, &reply, may_repeat, self.replies);
        // `hold` has waited for the sync already.
        let await_sync = || true;
        let reply = self.reach.exchange.open(reply, await_sync);
        if (self.take)(&reply, self.replies).is_break() {
            self.wants_more = false;
        }
    }

    fn hold(&mut self, position: u64) {
        self.is_synced &= self.reach.node.await_sync(position);
    }

    fn claim(&mut self, len: usize) -> bool {
        self.replies.claim(len)
    }

    fn raise_claim(&mut self, len: usize) -> bool {
        self.replies.raise_claim(len)
    }
}
