//! Wraps a service to measure the latency of its requests. It works for any service whose sessions
//! count their requests in [`Counts`](node::request_counts::Counts).
//!
//! For each read of its socket, a connection's thread reads the clock twice, and does one addition
//! for each kind of request that it read.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Instant;

use execution::ServerContext;
use net::{Next, Peer, Refusal, Replies, Service, Session};

use node::request_counts::{KIND_COUNT, take_blocked, take_read};

/// A service whose requests are timed.
#[derive(Debug)]
pub(crate) struct TimedService<S> {
    service: S,
    context: Arc<ServerContext>,
    next_number: AtomicU64,
}

/// A connection whose requests are timed.
#[derive(Debug)]
pub(crate) struct TimedSession<S> {
    session: S,
    context: Arc<ServerContext>,
    /// Selects which shard of the latency counters the connection uses.
    number: u64,
}

impl<S> TimedService<S> {
    pub(crate) fn new(service: S, context: &Arc<ServerContext>) -> Self {
        Self { service, context: Arc::clone(context), next_number: AtomicU64::new(0) }
    }
}

impl<S: Service> Service for TimedService<S> {
    type Session = TimedSession<S::Session>;

    fn open(&self, peer: &Peer, replies: &mut Replies) -> Self::Session {
        TimedSession {
            session: self.service.open(peer, replies),
            context: Arc::clone(&self.context),
            number: self.next_number.fetch_add(1, Relaxed),
        }
    }

    fn is_privileged(&self, line: &[u8]) -> bool {
        self.service.is_privileged(line)
    }

    fn refusal(&self, refusal: Refusal) -> Vec<u8> {
        self.service.refusal(refusal)
    }

    fn refusal_after(&self, first_byte: u8, refusal: Refusal) -> Vec<u8> {
        self.service.refusal_after(first_byte, refusal)
    }
}

impl<S: Session> Session for TimedSession<S> {
    fn handle(&mut self, input: &[u8], replies: &mut Replies) -> Next {
        let read_at = Instant::now();
        let next = self.session.handle(input, replies);
        let (counts, read_at) = (take_read(), read_at + take_blocked());
        if counts == [0; KIND_COUNT] {
            return next;
        }
        if replies.is_idle() {
            self.context.latencies.add(self.number, counts, read_at.elapsed());
        } else {
            let (context, number) = (Arc::clone(&self.context), self.number);
            replies.call_when_complete(Box::new(move || {
                context.latencies.add(number, counts, read_at.elapsed());
            }));
        }
        next
    }

    fn refusal(&self, refusal: Refusal) -> Option<Vec<u8>> {
        self.session.refusal(refusal)
    }

    fn is_large(&self) -> bool {
        self.session.is_large()
    }

    fn rest(&mut self) {
        self.session.rest();
    }
}
