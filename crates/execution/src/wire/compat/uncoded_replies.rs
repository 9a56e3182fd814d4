//! Replies on a link to or from a server without refusal codes.
//!
//! | meaning | form |
//! |---|---|
//! | an error for the client | `-<text>`; a leading `!` is doubled |
//! | refused for good; executed earlier, result unknown | a sentence of `legacy_refusals` |
//! | all others | as with codes |

use cluster::router::Access;
use cluster::{Refusal, Reply};
use redis::RESULT_GONE;

use super::legacy_refusals;
use crate::wire::errors::{error, refusal_text};
use crate::wire::link_reply::{LinkReply, MARK, for_client};

/// How an error for the client begins instead of [`MARK`].
const ESCAPED_MARK: &[u8] = b"-!!";

/// Appends the beginning of a reply and returns the rest, if its form differs from that with codes.
pub(crate) fn write_head<'r>(reply: LinkReply<'r>, out: &mut Vec<u8>) -> Option<&'r [u8]> {
    match reply {
        LinkReply::ForClient(reply) => {
            let Some(text) = reply.strip_prefix(MARK) else { return Some(reply) };
            out.extend_from_slice(ESCAPED_MARK);
            return Some(text);
        }
        LinkReply::Refused(refusal) => write_refusal(refusal, out),
        LinkReply::ResultGone => out.extend_from_slice(legacy_refusals::RESULT_GONE),
        LinkReply::Again | LinkReply::NeedsLocks(_) | LinkReply::Large(_) | LinkReply::Lost => {
            return None;
        }
    }
    Some(b"")
}

fn write_refusal(refusal: Refusal, out: &mut Vec<u8>) {
    match legacy_refusals::sentence_of(refusal) {
        Some(sentence) => out.extend_from_slice(sentence),
        // The other server gives it to its client like any error.
        None => out.extend(error(refusal_text(refusal))),
    }
}

/// Returns whether an error has a form that only such a server sends.
pub(crate) fn is_uncoded(error: &[u8]) -> bool {
    !error.starts_with(MARK) || error.starts_with(ESCAPED_MARK)
}

/// Returns what such an error means.
pub(crate) fn read_error(mut reply: Vec<u8>, access: Access) -> Reply {
    if let Some(refusal) = legacy_refusals::recognize(&reply) {
        return Reply::Refused(refusal);
    }
    if reply == legacy_refusals::RESULT_GONE {
        return for_client(error(RESULT_GONE), access);
    }
    if reply.starts_with(ESCAPED_MARK) {
        reply.remove(1);
    }
    for_client(reply, access)
}
