//! The errors that a client gets when its request is refused.

use records::Refusal;

use crate::base::failure::{CROSS_SLOT, Failure, RESULT_GONE};
use crate::base::memory_limits::NO_MEMORY;

/// The error for a write or a message that follows a failed write in its pipeline (R183). No retry
/// in the same pipeline can succeed.
pub(crate) const AFTER_FAILURE: &str =
    "ERR the command was not executed: an earlier write of its pipeline has failed";

/// The error for a key that is locked by a long transaction, which is making progress and will end.
pub(crate) const OCCUPIED: &str = "TRYAGAIN a long transaction keeps a key locked";

/// Returns the error text for a refused command. The command had no effect.
#[must_use]
pub fn refusal_text(refusal: Refusal) -> &'static str {
    match refusal {
        // Transient conditions.
        Refusal::NotResponsible | Refusal::WriteLock | Refusal::Stopped | Refusal::Failed => {
            "TRYAGAIN the key's server is changing"
        }
        Refusal::Locked | Refusal::NeedsLocks | Refusal::Left(_) => {
            "TRYAGAIN a transaction keeps a key locked"
        }
        Refusal::Occupied => OCCUPIED,

        // The request is too large for a cluster.
        Refusal::CrossSlot => CROSS_SLOT,
        Refusal::SlotOverflow => {
            "ERR too many bytes change together: in a cluster at most 15 MiB in one slot; split the request, or use fewer keys with one tag"
        }
        Refusal::TooMuchUsed => {
            "ERR in a cluster, the keys of a request and the values that it reads have at most 1 GiB; split the request"
        }

        // The state of the servers, and all remaining refusals.
        Refusal::Busy => "TRYAGAIN too many writes wait",
        Refusal::Broken => "ERR the disk failed; the server's log says more",
        Refusal::FewCopies => {
            "NOREPLICAS too few servers have a complete copy: run `kvclient cluster leave` for each server that is gone for good, start the others or a new one, or lower `ecs --min-copies`"
        }
        Refusal::Full => {
            "OOM the memory or the disk is full at a server that has the key; deletes go on"
        }
        Refusal::NoMemory => NO_MEMORY,
        Refusal::TooLarge => {
            "ERR in a cluster, the values of keys that are used together have at most 64 MiB"
        }
        Refusal::OldRequest => RESULT_GONE,
        Refusal::AfterFailure => AFTER_FAILURE,
    }
}

pub(crate) fn failure(refusal: Refusal) -> Failure {
    refusal_text(refusal).into()
}
