//! Converts the node's replies into Redis replies.
//!
//! After `TRYAGAIN`, clients automatically repeat the command or its whole pipeline. So that code
//! is used only if no part of the pipeline was executed (R31). All other failures get a plain
//! `ERR`, because a repeated `INCR` could count twice.

use std::borrow::Cow;

use cluster::Reply;
use net::Replies;
use node::failed_requests;
pub(crate) use redis::run::refusal_text;
use redis::{NOT_EXECUTED, RESULT_GONE, Request, Tally};

/// The reply to a write whose outcome is unknown.
pub(crate) const UNKNOWN: &str =
    "ERR the command may or may not have been carried out, because servers or the disk failed";

/// The reply to a command on the whole keyspace when some primary has not answered.
pub(crate) const CHANGING: &str = "ERR the servers of some keys are changing";

/// Returns the reply for the client, and counts failures. `may_repeat` says that the client can
/// safely resend its pipeline, as far as the router knows.
pub(crate) fn final_reply<'r>(
    request: &Request<'_>,
    reply: &'r Reply,
    may_repeat: bool,
    replies: &Replies,
) -> Cow<'r, [u8]> {
    failed_requests::note(reply);
    // Do not invite a retry while there is unread input: it belongs to the pipeline too, and may
    // still be executed.
    encode(request, reply, may_repeat && !replies.has_more_input())
}

fn encode<'r>(request: &Request<'_>, reply: &'r Reply, may_repeat: bool) -> Cow<'r, [u8]> {
    match reply {
        Reply::Updated { reply, .. } => {
            let (tally, reply) = Tally::split_off(reply);
            tally.count();
            Cow::Borrowed(reply)
        }
        Reply::Stored(_) | Reply::Replaced(_) | Reply::Deleted => {
            request.repeated_reply().map_or_else(|| error(RESULT_GONE).into(), Cow::Borrowed)
        }
        Reply::Unknown => error(UNKNOWN).into(),
        Reply::Refused(refusal) => match refusal_text(*refusal).strip_prefix("TRYAGAIN ") {
            Some(why) if !may_repeat => error(&format!("{NOT_EXECUTED}: {why}")).into(),
            _ => error(refusal_text(*refusal)).into(),
        },
        Reply::Value(_) | Reply::Missing | Reply::ConditionFailed(_) | Reply::Answered { .. } => {
            unreachable!("Redis's reads and conditions are updates: {reply:?}")
        }
    }
}

/// Encodes an error reply.
pub(crate) fn error(text: &str) -> Vec<u8> {
    let mut reply = Vec::new();
    resp::Writer::new(&mut reply, resp::Protocol::Resp2).error(text);
    reply
}
