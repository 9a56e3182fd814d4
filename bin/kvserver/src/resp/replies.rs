//! The node's replies in Redis's form.
//!
//! Clients repeat a command or its whole pipeline by themselves after `TRYAGAIN`, so that word says
//! that nothing of the pipeline was done (R31). Everything else gets a plain `ERR`: an `INCR` that is
//! repeated could count twice.

use std::borrow::Cow;

use cluster::{Refusal, Reply};
use net::Replies;
use node::failed_requests;
use redis::memory_limits::NO_MEMORY;
use redis::{CROSS_SLOT, NOT_EXECUTED, RESULT_GONE, Request, Tally};

/// The reply to a write whose outcome is unknown.
pub(super) const UNKNOWN: &str =
    "ERR the command may or may not have been carried out, because servers or the disk failed";

/// Returns the reply for the client, and counts it if it is a failure. `may_repeat` says that the
/// client may send its pipeline again, as far as the router knows.
pub(super) fn final_reply<'r>(
    request: &Request<'_>,
    reply: &'r Reply,
    may_repeat: bool,
    replies: &Replies,
) -> Cow<'r, [u8]> {
    failed_requests::note(reply);
    // What has not been read yet is a part of the pipeline too, and may be executed.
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

/// Returns why a command was refused. Nothing was done.
pub(super) fn refusal_text(refusal: Refusal) -> &'static str {
    match refusal {
        Refusal::NotResponsible | Refusal::WriteLock | Refusal::Stopped | Refusal::Failed => {
            "TRYAGAIN the key's server is changing"
        }
        Refusal::Locked | Refusal::NeedsLocks | Refusal::Occupied => {
            "TRYAGAIN a transaction keeps a key locked"
        }
        Refusal::CrossSlot => CROSS_SLOT,
        Refusal::TooManyKeys => "ERR in a cluster at most 1024 keys at once",
        Refusal::TooManyBytes => "ERR too many bytes change together: in a cluster at most 15 MiB",
        Refusal::SlotOverflow => {
            "ERR too many bytes change together: in a cluster at most 15 MiB in one slot; split the request, or use fewer keys with one tag"
        }
        Refusal::TooMuchUsed => {
            "ERR in a cluster, the keys of a request and the values that it reads have at most 1 GiB; split the request"
        }
        Refusal::Busy => "TRYAGAIN too many writes wait",
        Refusal::Broken => "ERR the disk failed; the server's log says more",
        Refusal::FewCopies => {
            "NOREPLICAS fewer servers have a complete copy than --min-copies asks for"
        }
        Refusal::Full => {
            "OOM the memory or the disk is full at a server that has the key; deletes go on"
        }
        Refusal::NoMemory => NO_MEMORY,
        Refusal::TooLarge => {
            "ERR in a cluster, the values of keys that are used together have at most 64 MiB"
        }
        Refusal::OldRequest => RESULT_GONE,
    }
}

/// Returns an error as a reply.
pub(super) fn error(text: &str) -> Vec<u8> {
    let mut reply = Vec::new();
    resp::Writer::new(&mut reply, resp::Protocol::Resp2).error(text);
    reply
}
