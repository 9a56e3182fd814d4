//! What a primary tells the server that has forwarded a request, whatever its form on the link.

use cluster::router::{self, Access};
use cluster::ways::Exit;
use cluster::{Refusal, Reply};

/// How all errors with a code begin.
pub(crate) const MARK: &[u8] = b"-!";

/// What a primary tells the server that has forwarded a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LinkReply<'r> {
    /// A reply in the client's protocol.
    ForClient(&'r [u8]),
    /// Nothing was done. Another try follows only if the key is occupied.
    Refused(Refusal),
    /// The request has been executed before, and its reply is no longer known.
    ResultGone,
    /// Nothing was done, for a reason that passes. The request is tried again.
    Again,
    /// The request must run as a batch, for this reason if a run has given one.
    NeedsLocks(Option<Exit>),
    /// Nothing was done, because the values have this many bytes and no memory is claimed for them.
    Large(usize),
    /// The primary does not know whether the request has taken effect.
    Lost,
}

impl<'r> LinkReply<'r> {
    /// Returns the reply to a request with this outcome.
    #[must_use]
    pub fn of(repeated_reply: Option<&'static [u8]>, outcome: &'r router::TryOutcome) -> Self {
        let reply = match outcome {
            router::TryOutcome::Large(len) => return Self::Large(*len),
            router::TryOutcome::Replied(reply) => reply,
        };
        match reply {
            Reply::Updated { reply, .. } => Self::ForClient(reply),
            Reply::Stored(_) | Reply::Replaced(_) | Reply::Deleted => {
                repeated_reply.map_or(Self::ResultGone, Self::ForClient)
            }
            Reply::Unknown => Self::Lost,
            Reply::Refused(Refusal::NeedsLocks) => Self::NeedsLocks(None),
            Reply::Refused(Refusal::Left(why)) => Self::NeedsLocks(Some(*why)),
            Reply::Refused(Refusal::OldRequest) => Self::ResultGone,
            Reply::Refused(Refusal::Occupied) => Self::Refused(Refusal::Occupied),
            Reply::Refused(refusal) if refusal.is_transient() => Self::Again,
            Reply::Refused(refusal) => Self::Refused(*refusal),
            Reply::Value(_)
            | Reply::Missing
            | Reply::ConditionFailed(_)
            | Reply::Answered { .. } => {
                unreachable!("Redis's reads and conditions are updates: {reply:?}")
            }
        }
    }
}

/// Returns a reply that another server has worded for the client.
pub(crate) fn for_client(reply: Vec<u8>, access: Access) -> Reply {
    // Another server does not say whether it has written, so every write counts as having done so.
    Reply::Updated { reply: reply.into(), has_written: access == Access::Write }
}
