//! A link on which another server's forwarded requests arrive. They are executed here or not at all.
//!
//! `link_requests.rs` and `link_replies.rs` have their form. A [`Broadcast`] arrives on such a link
//! too.

use std::sync::Arc;
use std::time::Duration;

use cluster::{ForwardingCapabilities, Reply, Version, router};
use net::{Next, Replies};
use node::wall_clock::now_ms;
use node::{Attempt, Batch, Broadcast, Node, Routable as _};
use redis::{CallContext, Failure, Request};
use resp::{Arg, Limits, RequestReader};

use super::job::Job;
use super::link_replies::LinkReply;
use super::link_requests::Tag;
use super::questions::{Answer, answer_question};
use super::replies::error;
use crate::context::ServerContext;

/// Most arguments and bytes of a request: far more than those of the largest transaction.
const ARG_COUNT_MAX: usize = 1 << 30;
const REQUEST_LEN_MAX: usize = 1 << 30;

/// How long a write may wait for copies that make no progress until the other server is told that the
/// outcome is unknown: longer than a failover takes. Other clients' requests wait behind it.
const OUTCOME_MAX: Duration = Duration::from_secs(2);

/// A request that has arrived.
struct Arrival<'a> {
    incoming: Incoming<'a>,
    /// What its sender understands in the reply.
    capabilities: ForwardingCapabilities,
}

/// What is left to do for a request.
#[expect(clippy::large_enum_variant, reason = "most are jobs, and a box would allocate for each")]
enum Incoming<'a> {
    /// The node must execute it.
    Job(Job<'a>, Attempt),
    /// It needs no keys, or is invalid, and this is its reply.
    Answered(Vec<u8>),
    /// This server cannot answer it now.
    NotReady,
}

/// A link of another server.
#[derive(Debug)]
pub(crate) struct ForwardedSession {
    common: Arc<ServerContext>,
    node: Arc<Node>,
    reader: RequestReader,
    batch: Arc<Batch>,
    /// Whether a request of the round that is arriving was postponed or refused.
    is_cut: bool,
}

impl ForwardedSession {
    pub(crate) fn new(
        common: &Arc<ServerContext>,
        node: &Arc<Node>,
        replies: &mut Replies,
    ) -> Self {
        replies.frame_by_session();
        replies.limit_idle(None);
        replies.limit_lines(REQUEST_LEN_MAX);
        // Other servers' clients depend on it.
        replies.exempt_input();
        // The other server waits for this before it sends what clients wrote.
        replies.buffer().extend_from_slice(b"+OK\r\n");
        // The client's own server has checked the lengths, perhaps with other limits.
        // This one's hold for each command.
        let arg_len_max = bitcask::Config::VALUE_LEN_CEILING;
        let reader = RequestReader::new(Limits { arg_count_max: ARG_COUNT_MAX, arg_len_max });
        Self {
            common: Arc::clone(common),
            node: Arc::clone(node),
            reader,
            batch: Arc::default(),
            is_cut: false,
        }
    }

    /// Returns what commands need to know of this server; `None` before the first map, which has the
    /// format level (R48).
    fn call_context(&self) -> Option<CallContext> {
        let map = self.node.map();
        if map.version() == Version(0) {
            return None;
        }
        let mut cx = self.common.call_context;
        cx.now_ms = now_ms();
        cx.has_collections = map.has_collections();
        cx.has_backlogs = map.level() >= cluster::Level::BACKLOGS;
        Some(cx)
    }

    /// Takes one request, and answers it at once if it needs no keys.
    fn accept<'a>(&self, mut args: Vec<Arg<'a>>, cx: Option<CallContext>) -> Arrival<'a> {
        if let Some(tag) = args.first().and_then(|first| Tag::read(first)) {
            args.remove(0);
            let incoming = self.accept_command(tag, args, cx);
            return Arrival { incoming, capabilities: tag.capabilities };
        }
        let reply = match Broadcast::read(&args) {
            Some(Broadcast { has_gap, hints, words }) => {
                self.common.redis.hear(has_gap, hints, words)
            }
            None => error("ERR a server has sent a request without a tag"),
        };
        Arrival { incoming: Incoming::Answered(reply), capabilities: ForwardingCapabilities::NONE }
    }

    fn accept_command<'a>(
        &self,
        tag: Tag,
        args: Vec<Arg<'a>>,
        cx: Option<CallContext>,
    ) -> Incoming<'a> {
        match answer_question(&self.common, &self.node, &args) {
            Some(Answer::Given(answer)) => return Incoming::Answered(answer),
            Some(Answer::NotReady) => return Incoming::NotReady,
            None => {}
        }
        let Some(cx) = cx else { return Incoming::NotReady };
        match Request::from_forwarded(args, cx.with_protocol(tag.protocol)) {
            Ok((request, is_update)) => {
                Incoming::Job(Job::new(&self.node, request), Attempt { is_update, ..tag.attempt })
            }
            Err(Failure(text)) => Incoming::Answered(error(&text)),
        }
    }

    /// Executes the jobs together, and returns their outcomes in order.
    fn execute(&mut self, arrivals: &[Arrival<'_>]) -> Vec<router::Outcome> {
        let mut tries = Vec::new();
        for arrival in arrivals {
            if let Incoming::Job(job, attempt) = &arrival.incoming {
                tries.push((tries.len(), job, *attempt));
            }
        }
        // In a cluster, request ids keep the order of each connection, so any number will do.
        let connection_number = 0;
        Batch::renew(&mut self.batch, tries.len(), connection_number);
        self.node.try_here(tries.iter().copied(), &self.batch, &mut self.is_cut);
        self.node.wait_patiently(&self.batch, OUTCOME_MAX);
        // An outcome that has not come in time stays unknown.
        let mut outcomes = vec![router::Outcome::Replied(Reply::Unknown); tries.len()];
        self.batch.take(|index, outcome| {
            if let Some(place) = outcomes.get_mut(index)
                && let Some((_, job, _)) = tries.get(index)
            {
                *place = job.understand(outcome);
            }
        });
        outcomes
    }

    /// Sends the replies in the order of the requests. `outcomes` are those of the jobs.
    fn reply(
        &mut self,
        arrivals: Vec<Arrival<'_>>,
        outcomes: &[router::Outcome],
        replies: &mut Replies,
    ) {
        let mut outcomes = outcomes.iter();
        for Arrival { incoming, capabilities } in arrivals {
            let reply = match &incoming {
                Incoming::Job(job, _) => {
                    let Some(outcome) = outcomes.next() else { unreachable!("each job has one") };
                    LinkReply::of(&job.request, outcome)
                }
                Incoming::Answered(reply) => LinkReply::ForClient(reply),
                Incoming::NotReady => LinkReply::Again,
            };
            if reply == LinkReply::Again {
                // The rest of the round may arrive later, and must not overtake this request (R30).
                self.is_cut = true;
            }
            let rest = reply.write_head(capabilities, replies.buffer());
            replies.push_value(rest, b"");
            replies.end_reply();
        }
    }
}

impl net::Session for ForwardedSession {
    /// Executes all whole requests in `input` together.
    fn handle(&mut self, mut input: &[u8], replies: &mut Replies) -> Next {
        let cx = self.call_context();
        let mut arrivals = Vec::new();
        let next = loop {
            let mut args = Vec::new();
            match self.reader.read(input, &mut args) {
                Ok(Some(len)) => {
                    input = input.get(len..).unwrap_or_default();
                    arrivals.push(self.accept(args, cx));
                }
                Ok(None) => break Next::Continue,
                Err(error) => {
                    // No error is sent, because the other server would give it to some client.
                    log::warn!("closed a connection on which a server forwarded commands: {error}");
                    break Next::Close;
                }
            }
        };
        let outcomes = self.execute(&arrivals);
        self.reply(arrivals, &outcomes, replies);
        replies.keep_rest(input.len());
        next
    }
}
