//! The machine's replies in Redis's form.
//!
//! Clients repeat a command by themselves after `TRYAGAIN`, `CLUSTERDOWN`, `LOADING` and `READONLY`, so these words say that nothing was done.
//! A write whose outcome is unknown gets a plain `ERR`: an `INCR` that is repeated could count twice.

use cluster::{Refusal, Reply};
use resp::{Protocol, Writer};

use crate::failed_requests;

/// The reply to a write whose outcome is unknown.
pub(in crate::node) const UNKNOWN: &str =
    "ERR the command may or may not have been carried out, because servers or the disk failed";

/// The reply to a repeated command whose first result is gone.
const RESULT_GONE: &str = "ERR the command was carried out, but its result is no longer known";

/// Appends the reply to a command for one key. `is_set` is a `SET` that was carried out as a put.
pub(in crate::node) fn encode(is_set: bool, reply: &Reply, out: &mut Vec<u8>) {
    let mut writer = Writer::new(out, Protocol::Resp2);
    match reply {
        Reply::Updated { reply, .. } => writer.raw(reply),
        Reply::Stored(_) | Reply::Replaced(_) if is_set => writer.simple("OK"),
        Reply::Stored(_) | Reply::Replaced(_) | Reply::Deleted => writer.error(RESULT_GONE),
        Reply::Unknown => writer.error(UNKNOWN),
        Reply::Refused(refusal) => writer.error(refusal_text(refusal)),
        Reply::Value(_) | Reply::Missing | Reply::ConditionFailed(_) => {
            unreachable!("Redis's reads and conditions are no requests of their own: {reply:?}")
        }
    }
}

/// Counts a reply that goes to a client, if it is one of the failures above.
pub(super) fn count(reply: &[u8]) {
    use Refusal::{Broken, Busy, FewCopies, Full, Stopped};
    let Some(text) = reply.strip_prefix(b"-") else { return };
    let is = |known: &str| text.starts_with(known.as_bytes());
    if is(UNKNOWN) {
        failed_requests::note_unknown(1);
    } else if [Stopped, Busy, Broken, FewCopies, Full].iter().map(refusal_text).any(is) {
        failed_requests::note_refused();
    }
}

/// Appends an error. Nothing was done.
pub(in crate::node) fn refuse(reason: &str, out: &mut Vec<u8>) {
    Writer::new(out, Protocol::Resp2).error(format!("ERR {reason}"));
}

/// Returns why a command was refused. Nothing was done.
pub(in crate::node) fn refusal_text(refusal: &Refusal) -> &'static str {
    match refusal {
        Refusal::NotResponsible | Refusal::WriteLock | Refusal::Stopped | Refusal::Failed => {
            "TRYAGAIN the key's server is changing"
        }
        Refusal::Busy => "TRYAGAIN too many writes wait",
        Refusal::Broken => "ERR the disk failed; the server's log says more",
        Refusal::FewCopies => {
            "NOREPLICAS fewer servers have a complete copy than --min-copies asks for"
        }
        Refusal::Full => "OOM the disk is full at a server that has the key; deletes go on",
        Refusal::TooLarge => {
            "ERR in a cluster, the values of keys that are used together have at most 64 MiB"
        }
        Refusal::OldRequest => RESULT_GONE,
    }
}

/// Returns an error as a reply.
pub(super) fn error_reply(text: &str) -> Vec<u8> {
    let mut reply = Vec::new();
    Writer::new(&mut reply, Protocol::Resp2).error(text);
    reply
}
