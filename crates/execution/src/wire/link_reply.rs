//! A primary's reply to a forwarded request, independent of its encoding on the link.

use cluster::execution_paths::Exit;
use cluster::router::{self, Access};
use cluster::{Refusal, Reply};

/// The prefix of all errors that carry a code for the forwarding server.
pub(crate) const MARK: &[u8] = b"-!";

/// A primary's reply to the server that forwarded a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LinkReply<'r> {
    /// A reply in the client's protocol.
    ForClient(&'r [u8]),
    /// The request had no effect. It is retried only if the refusal is `Occupied`.
    Refused(Refusal),
    /// The request has been executed before, and its reply is no longer known.
    ResultGone,
    /// The request had no effect for a transient reason, and is retried.
    Again,
    /// The request must run as a batch. Carries the reason why a run left its execution path, if
    /// one did.
    NeedsLocks(Option<Exit>),
    /// The request had no effect, because its values need this many bytes and no memory is reserved
    /// for them.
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

/// Wraps a reply that another server has already encoded for the client.
pub(crate) fn for_client(reply: Vec<u8>, access: Access) -> Reply {
    // The other server does not report whether it wrote anything, so assume that every write did.
    Reply::Updated { reply: reply.into(), has_written: access == Access::Write }
}
