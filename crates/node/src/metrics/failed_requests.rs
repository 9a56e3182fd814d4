//! Counts the requests that were answered with a refusal or with an unknown outcome.
//!
//! A refusal counts only if the store's state caused it: a full disk, too few copies, a failover.
//! An invalid request does not count, and neither does a redirection to another server.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use cluster::{Refusal, Reply};

static REFUSED: AtomicU64 = AtomicU64::new(0);
static UNKNOWN: AtomicU64 = AtomicU64::new(0);

/// Counts a reply of the state machine that goes to a client, if it is a failure.
pub fn note(reply: &Reply) {
    match reply {
        Reply::Unknown => note_unknown(1),
        Reply::Refused(Refusal::NotResponsible | Refusal::TooLarge | Refusal::OldRequest) => {}
        Reply::Refused(Refusal::CrossSlot) => {}
        Reply::Refused(Refusal::TooMuchUsed | Refusal::SlotOverflow) => {}
        Reply::Refused(_) => note_refused(),
        _ => {}
    }
}

/// Counts a refusal.
pub fn note_refused() {
    REFUSED.fetch_add(1, Relaxed);
}

/// Counts writes whose outcome is unknown.
pub fn note_unknown(count: usize) {
    UNKNOWN.fetch_add(count as u64, Relaxed);
}

/// Returns the number of refused requests, and the number of writes with an unknown outcome.
pub fn counts() -> (u64, u64) {
    (REFUSED.load(Relaxed), UNKNOWN.load(Relaxed))
}
