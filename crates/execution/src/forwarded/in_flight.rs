//! Tracks the requests from one read of a link, from their submission until they are answered.

use std::sync::Arc;

use cluster::router::{self, Access};
use cluster::{Reply, Time};
use net::Replies;
use node::Outcomes;

use crate::wire::link_reply::LinkReply;
use crate::wire::reply_codes::read_outcome;

/// The source of a request's reply.
#[derive(Debug)]
pub(super) enum Expected {
    /// The next outcome of the batch.
    Outcome { access: Access, repeated_reply: Option<&'static [u8]> },
    /// The reply to a request that needs no keys, or is invalid.
    Answered(Vec<u8>),
    /// The answer to a broadcast, which is sent unchanged.
    Heard(Vec<u8>),
    /// This server cannot answer the request now.
    NotReady,
}

/// Requests that have arrived together.
#[derive(Debug)]
pub(super) struct InFlight {
    pub(super) requests: Vec<Expected>,
    pub(super) batch: Arc<Outcomes>,
    pub(super) since: Time,
}

impl InFlight {
    /// Sends the replies in the order of the requests. Returns whether any must be tried again.
    pub(super) fn reply(&self, replies: &mut Replies) -> bool {
        let mut outcomes = Vec::new();
        outcomes.resize_with(self.requests.len(), || None);
        self.batch.take(|index, outcome| {
            if let Some(place) = outcomes.get_mut(index) {
                *place = Some(outcome);
            }
        });
        let mut outcomes = outcomes.into_iter();
        let mut has_refusal = false;
        for expected in &self.requests {
            let outcome;
            let reply = match expected {
                Expected::Outcome { access, repeated_reply } => {
                    outcome = match outcomes.next().flatten() {
                        Some(outcome) => read_outcome(outcome, *access),
                        // The outcome did not arrive in time.
                        None => router::TryOutcome::Replied(Reply::Unknown),
                    };
                    LinkReply::of(*repeated_reply, &outcome)
                }
                Expected::Answered(reply) => LinkReply::ForClient(reply),
                Expected::NotReady => LinkReply::Again,
                Expected::Heard(answer) => {
                    replies.push_value(answer, b"");
                    replies.end_reply();
                    continue;
                }
            };
            has_refusal |= reply == LinkReply::Again;
            let rest = reply.write_head(replies.buffer());
            replies.push_value(rest, b"");
            replies.end_reply();
        }
        has_refusal
    }
}
