//! Serves a link on which another server forwards its clients' requests. These requests are
//! executed here or not at all: they are never forwarded again.
//!
//! `wire/` defines their format. A [`Broadcast`] arrives on such a link too.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use cluster::ServerId;
use cluster::fence::{Pass, Stamp};
use net::{Next, Replies};
use node::{Attempt, Broadcast, Node, Outcomes, read_stamp};
use redis::{CallContext, Failure, OUTDATED, Request, UNKNOWN_SOURCE};
use resp::{Arg, Limits, RequestReader};

use super::admission::Admission;
use super::broadcasts;
use super::in_flight::{Expected, InFlight};
use crate::context::server_context::ServerContext;
use crate::request::job::Job;
use crate::request::level::{can_serve_by, present_context};
use crate::servers::answers::{PeerAnswer, answer_question};
use crate::wire::errors::error;
use crate::wire::link_requests::Tag;

/// Maximum number of arguments and bytes of a request: far more than the largest transaction has.
const ARG_COUNT_MAX: usize = 1 << 30;
const REQUEST_LEN_MAX: usize = 1 << 30;

/// How long a write waits for stalled replicas before its outcome is reported as unknown. This is
/// longer than a failover takes. Other clients' requests wait behind the write.
const OUTCOME_MAX: Duration = Duration::from_secs(2);

/// The first pause before a waiting link checks for more requests, a fraction of a sync; and the
/// longest pause between checks of its time limit.
const INPUT_CHECK_MIN: Duration = Duration::from_micros(500);
const CHECK_MAX: Duration = Duration::from_millis(250);

/// Maximum number of socket reads whose requests are in flight together. This bounds the memory of
/// their replies.
const IN_FLIGHT_COUNT_MAX: usize = 8;

/// How long a link waits for outcomes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Until {
    AllAnswered,
    MoreInput,
}

/// What is left to do for a request.
#[expect(clippy::large_enum_variant, reason = "most are jobs, and a box would allocate for each")]
enum Incoming<'a> {
    /// A job for the node to execute.
    Job(Job<'a>, Attempt),
    /// The reply to a request that needs no keys, or is invalid.
    Answered(Vec<u8>),
    /// The answer to a broadcast.
    Heard(Vec<u8>),
    /// This server cannot answer the request now.
    NotReady,
}

impl<'a> Incoming<'a> {
    fn job(&self) -> Option<(&Job<'a>, Attempt)> {
        if let Self::Job(job, attempt) = self { Some((job, *attempt)) } else { None }
    }

    fn into_expected(self) -> Expected {
        match self {
            Self::Job(job, _) => Expected::Outcome {
                access: job.route.access,
                repeated_reply: job.request.repeated_reply(),
            },
            Self::Answered(reply) => Expected::Answered(reply),
            Self::Heard(answer) => Expected::Heard(answer),
            Self::NotReady => Expected::NotReady,
        }
    }
}

/// The session of a link from another server.
#[derive(Debug)]
pub struct ForwardedSession {
    context: Arc<ServerContext>,
    node: Arc<Node>,
    reader: RequestReader,
    in_flight: VecDeque<InFlight>,
    spare_batch: Option<Arc<Outcomes>>,
    /// Whether a request of the arriving *round* (the requests of one client that are forwarded
    /// together) was postponed or refused, so that the round's later requests must not run.
    is_cut: bool,
    /// Whether a request of the round was refused before it reached the node, for example for an
    /// unknown script hash.
    is_round_refused: bool,
    /// The other server, and its last *stamp*, which says how current its settings are (R177).
    from: ServerId,
    stamp: Stamp,
    /// Whether arriving requests are admitted. They are unless their sender is *behind the fence*:
    /// it has missed a change of the settings that revokes access.
    has_pass: bool,
    /// The passes (proofs of admission) of the requests that are not yet submitted to the node.
    passes: Vec<Pass>,
}

impl ForwardedSession {
    /// Returns the session of a link that has just been opened.
    pub fn new(
        context: &Arc<ServerContext>,
        node: &Arc<Node>,
        from: ServerId,
        replies: &mut Replies,
    ) -> Self {
        replies.frame_by_session();
        replies.limit_idle(None);
        replies.limit_lines(REQUEST_LEN_MAX);
        // Exempt the link from the limits on input, because other servers' clients depend on it.
        replies.exempt_input();
        // The other server waits for this greeting before it sends client data.
        replies.buffer().extend_from_slice(b"+OK\r\n");
        // Accept arguments up to the format's ceiling: the client's own server has checked the
        // lengths, perhaps with other limits. This server's limits still apply to each command.
        let arg_len_max = bitcask::Config::VALUE_LEN_CEILING;
        let mut reader = RequestReader::new(Limits { arg_count_max: ARG_COUNT_MAX, arg_len_max });
        reader.allow_payloads(REQUEST_LEN_MAX);
        Self {
            context: Arc::clone(context),
            node: Arc::clone(node),
            reader,
            in_flight: VecDeque::new(),
            spare_batch: None,
            is_cut: false,
            is_round_refused: false,
            from,
            stamp: Stamp::UNSTATED,
            has_pass: false,
            passes: Vec::new(),
        }
    }

    /// Decides whether the requests that follow come from behind the fence.
    fn check_stamp(&mut self) {
        let pass = self.node.admit_stamp(self.from, self.stamp);
        self.has_pass = pass.is_some();
        self.passes.extend(pass);
    }

    /// Returns the context for commands; `None` until the first map, which carries the format
    /// level, has arrived (R48).
    fn call_context(&self) -> Option<CallContext> {
        if !can_serve_by(&self.node.map()) {
            return None;
        }
        let mut cx = present_context(self.context.call_context, &self.node);
        cx.own_channels = self.context.redis.applications.own_channels();
        Some(cx)
    }

    /// Accepts one request, and answers it at once if it needs no keys.
    fn accept<'a>(&mut self, mut args: Vec<Arg<'a>>, cx: Option<CallContext>) -> Incoming<'a> {
        if let Some(tag) = args.first().and_then(|first| Tag::read(first)) {
            args.remove(0);
            return self.accept_command(tag, args, cx);
        }
        Incoming::Heard(match Broadcast::read(&args) {
            Some(broadcast) => {
                broadcasts::hear(&self.context, &self.node, &broadcast, self.stamp, self.has_pass)
            }
            None => error("ERR a server has sent a request without a tag"),
        })
    }

    fn accept_command<'a>(
        &mut self,
        tag: Tag,
        args: Vec<Arg<'a>>,
        cx: Option<CallContext>,
    ) -> Incoming<'a> {
        if self.has_pass {
            match answer_question(&self.context, &self.node, &args) {
                Some(PeerAnswer::Given(answer)) => return Incoming::Answered(answer),
                Some(PeerAnswer::NotReady) => return Incoming::NotReady,
                None => {}
            }
        }
        let Some(cx) = cx else { return Incoming::NotReady };
        // The rest of a round must not overtake a refused request (R30).
        self.is_round_refused &= !tag.attempt.is_first;
        if self.is_round_refused {
            return Incoming::NotReady;
        }
        let shared = &self.context.redis;
        let (request, is_update) =
            match Request::read_forwarded(args, cx.with_protocol(tag.protocol), shared) {
                Ok(read) => read,
                Err(Failure(text)) if self.has_pass && text != UNKNOWN_SOURCE => {
                    return Incoming::Answered(error(&text));
                }
                // Either the script is unknown, and the retry carries its source, or this is a
                // question from behind the fence.
                Err(_) => return self.refuse_round(),
            };
        let is_outdated = match Admission::of(&request, tag.attempt, self.has_pass, shared) {
            Admission::Admitted => false,
            Admission::Recalled => true,
            Admission::Outdated => return Incoming::Answered(error(OUTDATED)),
            Admission::Postponed => return self.refuse_round(),
        };
        let mut job = Job::new(&self.node, None, request);
        job.durability = tag.durability;
        if is_outdated {
            job.mark_outdated();
        }
        Incoming::Job(job, Attempt { is_update, ..tag.attempt })
    }

    /// Makes the sender retry this request and the rest of its round.
    fn refuse_round<'a>(&mut self) -> Incoming<'a> {
        self.is_round_refused = true;
        Incoming::NotReady
    }

    /// Submits the jobs to the node together.
    fn execute(&mut self, arrivals: Vec<Incoming<'_>>) {
        let jobs = arrivals.iter().filter_map(Incoming::job);
        let tries: Vec<_> =
            jobs.enumerate().map(|(at, (job, attempt))| (at, job, attempt)).collect();
        let mut batch = self.spare_batch.take().unwrap_or_default();
        // In a cluster, request ids keep the order of each connection, so any number will do.
        let connection_number = 0;
        Outcomes::renew(&mut batch, tries.len(), connection_number);
        self.passes.drain(..).for_each(|pass| batch.keep_pass(pass));
        self.node.try_here(tries.iter().copied(), &batch, &mut self.is_cut);
        let requests = arrivals.into_iter().map(Incoming::into_expected);
        let since = self.node.now();
        self.in_flight.push_back(InFlight { requests: requests.collect(), batch, since });
    }

    /// Waits for the requests in flight and answers them, the oldest first.
    fn answer(&mut self, until: Until, replies: &mut Replies) {
        let mut pause = if until == Until::MoreInput { INPUT_CHECK_MIN } else { CHECK_MAX };
        while let Some(oldest) = self.in_flight.front() {
            if !oldest.batch.wait(pause) && !self.node.has_timed_out(oldest.since, OUTCOME_MAX) {
                if until == Until::MoreInput && replies.has_more_input() {
                    return;
                }
                pause = (pause + pause / 2).min(CHECK_MAX);
                continue;
            }
            // The rest of a round may arrive later, and must not overtake a refused request (R30).
            self.is_cut |= oldest.reply(replies);
            self.spare_batch = self.in_flight.pop_front().map(|answered| answered.batch);
            if self.in_flight.front().is_some_and(|next| !next.batch.wait(Duration::ZERO)) {
                replies.flush_all();
            }
        }
    }
}

impl net::Session for ForwardedSession {
    /// Executes all whole requests in `input` together.
    fn handle(&mut self, mut input: &[u8], replies: &mut Replies) -> Next {
        let cx = self.call_context();
        let mut arrivals = Vec::new();
        self.check_stamp();
        let next = loop {
            let mut args = Vec::new();
            match self.reader.read(input, &mut args) {
                Ok(Some(len)) => {
                    input = input.get(len..).unwrap_or_default();
                    if let Some(stamp) = read_stamp(&args) {
                        self.stamp = stamp;
                        self.check_stamp();
                    } else {
                        arrivals.push(self.accept(args, cx));
                    }
                }
                Ok(None) => break Next::Continue,
                Err(error) => {
                    // No error is sent, because the other server would give it to some client.
                    log::warn!("closed a connection on which a server forwarded commands: {error}");
                    break Next::Close;
                }
            }
        };
        let jobs = || arrivals.iter().filter_map(Incoming::job);
        if jobs().next().is_some_and(|(_, attempt)| !attempt.is_first) {
            // These requests continue a round. Wait for the outcomes of the round's earlier
            // requests, because these must not overtake one that was refused (R30).
            self.answer(Until::AllAnswered, replies);
        }
        // Keep reading the link only if that can help. Scripts and commands on collections may wait
        // long for the locks of groups (R66). Plain writes wait only for a sync, which later
        // requests could not share anyway.
        let may_wait_for_locks = jobs().any(|(job, _)| job.route.may_run_long);
        let may_keep_reading = (may_wait_for_locks || !self.in_flight.is_empty())
            && self.in_flight.len() + 1 < IN_FLIGHT_COUNT_MAX
            && next == Next::Continue;
        self.execute(arrivals);
        self.answer(if may_keep_reading { Until::MoreInput } else { Until::AllAnswered }, replies);
        replies.keep_rest(input.len());
        next
    }
}
