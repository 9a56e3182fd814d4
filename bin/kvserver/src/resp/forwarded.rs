//! Requests that servers forward to each other, and the session of a link on which they arrive. They
//! are executed here or not at all.
//!
//! ```text
//! request:  @<RESP version>:<client>:<number>:<1 if it must be small>:<0 if it is the first of its round>:<1 if it is a retry> <name> <argument> …
//! reply:    that for the client, or  -!AGAIN  (nothing was done),  -!LOST  (unknown),  -!LARGE <bytes>,  -!LOCKS  (run it as a transaction)
//! ```
//!
//! A script can return any error, so one that begins with `!` gets a second one on the way. Version
//! 0.1.1 speaks the same, but ignores that a request is a retry. A [`Broadcast`] arrives on such a link too.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use cluster::{Refusal, Reply, router};
use net::{Next, Replies};
use node::wall_clock::now_ms;
use node::{Attempt, Batch, Broadcast, Node, Outcome, Routable as _};
use redis::{CallContext, Failure, Request};
use resp::{Arg, Limits, Protocol, RequestReader, Writer, push_decimal};

use super::job::Job;
use super::replies::{FINAL_REFUSALS, encode, error, refusal_text};
use super::server::answer_question;
use crate::context::ServerContext;

pub(super) const AGAIN: &[u8] = b"-!AGAIN\r\n";
const LOST: &[u8] = b"-!LOST\r\n";
const LOCKS: &[u8] = b"-!LOCKS\r\n";
const LARGE: &str = "-!LARGE ";
const MARK: &[u8] = b"-!";
const ESCAPED_MARK: &[u8] = b"-!!";

/// Most arguments and bytes of a request: far more than those of the largest transaction.
const ARG_COUNT_MAX: usize = 1 << 30;
const REQUEST_LEN_MAX: usize = 1 << 30;

/// How long a write may wait for copies that make no progress until the other server is told that the
/// outcome is unknown: longer than a failover takes. Other clients' requests wait behind it.
const OUTCOME_MAX: Duration = Duration::from_secs(2);

/// Appends a request for another server.
pub(super) fn write_request(
    protocol: Protocol,
    attempt: Attempt,
    args: &[Arg<'_>],
    out: &mut Vec<u8>,
) {
    let (client, number) = attempt.request.unwrap_or_default();
    let mut tag = Vec::with_capacity(64);
    tag.extend_from_slice(if protocol == Protocol::Resp3 { b"@3" } else { b"@2" });
    let flags = [!attempt.may_be_large, !attempt.is_first, attempt.is_retry].map(u64::from);
    for field in [client, number].into_iter().chain(flags) {
        tag.push(b':');
        push_decimal(&mut tag, field);
    }
    let mut writer = Writer::new(out, Protocol::Resp2);
    writer.array(args.len() + 1);
    writer.bulk(tag);
    args.iter().for_each(|arg| writer.bulk(arg));
}

fn read_tag(tag: &[u8]) -> Option<(Protocol, Attempt)> {
    let text = str::from_utf8(tag).ok()?.strip_prefix('@')?;
    let mut fields = text.split(':').map(|field| field.parse::<u64>().ok()).chain([Some(0); 3]);
    let mut next = || fields.next().flatten();
    let protocol = if next()? == 3 { Protocol::Resp3 } else { Protocol::Resp2 };
    let request = Some((next()?, next()?)).filter(|(client, _)| *client > 0);
    let (may_be_large, is_first, is_retry) = (next()? == 0, next()? == 0, next()? == 1);
    Some((protocol, Attempt { is_update: false, request, is_retry, may_be_large, is_first }))
}

/// Returns what an outcome means for the router. Another server does not say whether it has written,
/// so it has if the request `may_write`.
pub(super) fn read_outcome(outcome: Outcome, may_write: bool) -> router::Outcome {
    let mut reply = match outcome {
        Outcome::Replied(reply) => return router::Outcome::Replied(reply),
        Outcome::Large(len) => return router::Outcome::Large(len),
        Outcome::Failed(reason) => error(&format!("ERR {reason}")),
        Outcome::Forwarded(reply) => reply,
    };
    let text = reply.strip_prefix(b"-").map(<[u8]>::trim_ascii_end);
    let is_it = |refusal: &Refusal| text == Some(refusal_text(*refusal).as_bytes());
    let large_len = |rest| str::from_utf8(rest).ok()?.trim_end().parse().ok();
    if let Some(len) = reply.strip_prefix(LARGE.as_bytes()).and_then(large_len) {
        return router::Outcome::Large(len);
    }
    router::Outcome::Replied(match FINAL_REFUSALS.into_iter().find(is_it) {
        Some(refusal) => Reply::Refused(refusal),
        None if reply == AGAIN => Reply::Refused(Refusal::Stopped),
        None if reply == LOCKS => Reply::Refused(Refusal::NeedsLocks),
        None if reply == LOST => Reply::Unknown,
        None => {
            if reply.starts_with(ESCAPED_MARK) {
                reply.remove(1);
            }
            Reply::Updated { reply: reply.into(), has_written: may_write }
        }
    })
}

/// Returns the reply for the other server; the outcome is `None` if it has not come in time.
fn write_outcome<'r>(job: &Job<'_>, outcome: Option<&'r router::Outcome>) -> Cow<'r, [u8]> {
    match outcome {
        None | Some(router::Outcome::Replied(Reply::Unknown)) => LOST.into(),
        Some(router::Outcome::Large(len)) => format!("{LARGE}{len}\r\n").into_bytes().into(),
        Some(router::Outcome::Replied(Reply::Refused(Refusal::NeedsLocks))) => LOCKS.into(),
        Some(router::Outcome::Replied(Reply::Refused(why))) if why.is_transient() => AGAIN.into(),
        Some(router::Outcome::Replied(reply)) => {
            let mut reply = encode(&job.request, reply, false);
            if reply.starts_with(MARK) {
                reply.to_mut().insert(1, b'!');
            }
            reply
        }
    }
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
        // The client's own server has checked the lengths, perhaps with other limits. This one's hold for each command.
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

    /// Returns a request with the way to try it, or its reply if it is no function of keys.
    /// There is no `cx` before the first map, which has the format level (R48).
    fn job<'a>(
        &self,
        mut args: Vec<Arg<'a>>,
        cx: Option<CallContext>,
    ) -> Result<(Job<'a>, Attempt), Vec<u8>> {
        if let Some(Broadcast { has_gap, hints, words }) = Broadcast::read(&args) {
            return Err(self.common.redis.hear(has_gap, hints, words));
        }
        let tag = args.first().and_then(|tag| read_tag(tag));
        let (protocol, attempt) =
            tag.ok_or_else(|| error("ERR a server has sent a request without a tag"))?;
        args.remove(0);
        if let Some(answer) = answer_question(&self.common, &self.node, &args) {
            return Err(answer);
        }
        let cx = cx.ok_or_else(|| AGAIN.to_vec())?;
        let found = Request::from_forwarded(args, cx.with_protocol(protocol));
        let (request, is_update) = found.map_err(|Failure(text)| error(&text))?;
        Ok((Job::new(&self.node, request), Attempt { is_update, ..attempt }))
    }
}

impl net::Session for ForwardedSession {
    /// Executes all whole requests in `input` together.
    fn handle(&mut self, input: &[u8], replies: &mut Replies) -> Next {
        let (mut rest, mut args, mut all) = (input, Vec::new(), Vec::new());
        let mut cx = self.common.call_context;
        let map = self.node.map();
        cx.now_ms = now_ms();
        cx.has_collections = map.has_collections();
        let cx = (map.version().0 > 0).then_some(cx);
        let next = loop {
            match self.reader.read(rest, &mut args) {
                Ok(Some(len)) => {
                    rest = rest.get(len..).unwrap_or_default();
                    all.push(self.job(std::mem::take(&mut args), cx));
                }
                Ok(None) => break Next::Continue,
                Err(error) => {
                    // There is no reply that the other server could take for one to a certain client.
                    log::warn!("closed a connection on which a server forwarded commands: {error}");
                    break Next::Close;
                }
            }
        };
        let jobs = all.iter().flatten().enumerate();
        let tries: Vec<_> = jobs.map(|(index, (job, attempt))| (index, job, *attempt)).collect();
        let mut outcomes: Vec<_> = tries.iter().map(|_| None).collect();
        // In a cluster, request ids keep the order of each connection.
        Batch::renew(&mut self.batch, tries.len(), 0);
        self.node.try_here(tries.iter().copied(), &self.batch, &mut self.is_cut);
        self.node.wait_patiently(&self.batch, OUTCOME_MAX);
        self.batch.take(|index, outcome| {
            let Some(place) = outcomes.get_mut(index) else { return };
            *place = tries.get(index).map(|(_, job, _)| job.understand(outcome));
        });
        let mut outcomes = outcomes.iter().map(Option::as_ref);
        for job in all {
            let reply = job
                .map_or_else(Cow::Owned, |(job, _)| write_outcome(&job, outcomes.next().flatten()));
            // The rest of the round may arrive later, and must not overtake this request (R30).
            self.is_cut |= *reply == *AGAIN;
            replies.push_value(&reply, b"");
            replies.end_reply();
        }
        replies.keep_rest(rest.len());
        next
    }
}
