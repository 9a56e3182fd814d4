//! Chooses a request's execution path, before anything runs (R87).

use records::budget::{Budget, ExecutionPath, Exit};

use crate::router::Settings;

/// What a request does with its keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Nature {
    /// The request is known not to write.
    Read,
    /// The request may write, or compares versions that only primaries have.
    Write,
    /// Only the state machine of the request's primary can execute it: `WATCH`, or clearing a slot.
    Internal,
}

/// What is known of a request from its arguments, and from its script's last call.
#[derive(Clone, Copy, Debug)]
pub struct Profile {
    /// What the request does with its keys.
    pub nature: Nature,
    /// Whether the request's keys, or its user's permissions, rule out any single primary.
    pub needs_batch: bool,
    /// Why the request will probably not fit into a short write.
    pub expected_exit: Option<Exit>,
}

/// How a request is executed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Choice {
    /// The execution path that is tried first.
    pub path: ExecutionPath,
    /// The execution path that follows if no permit answers a read. A batch that only reads takes
    /// no locks (R45).
    pub fallback: ExecutionPath,
    /// Whether the request may share a batch with others, where that saves syncs (R66, R68).
    pub may_share: bool,
}

/// Chooses the execution path of a request.
#[must_use]
#[inline(always)]
pub fn choose(profile: Profile, settings: Settings, budget: &Budget) -> Choice {
    if profile.nature == Nature::Internal {
        return Choice {
            path: ExecutionPath::ShortWrite,
            fallback: ExecutionPath::ShortWrite,
            may_share: false,
        };
    }
    // Predict whether this call would have to leave the short-write path, from the reason why the
    // last call left it.
    let would_leave_primary = match profile.expected_exit {
        None | Some(Exit::Expiry | Exit::Held | Exit::UndeclaredKey) => false,
        Some(Exit::OtherSlot | Exit::Subscribers) => !settings.is_standalone,
        Some(Exit::Size | Exit::Time | Exit::Listing | Exit::LongScript) => true,
    };
    let needs_batch =
        profile.needs_batch || would_leave_primary || budget.first_path == ExecutionPath::Batch;
    let fallback = if needs_batch { ExecutionPath::Batch } else { ExecutionPath::ShortWrite };
    // A read tries the permits of this server first.
    let fits_read =
        profile.expected_exit < Some(Exit::Subscribers) && budget.first_path == ExecutionPath::Read;
    Choice {
        path: if profile.nature == Nature::Read && fits_read {
            ExecutionPath::Read
        } else {
            fallback
        },
        fallback,
        may_share: !profile.expected_exit.is_some_and(Exit::needs_own_batch),
    }
}
