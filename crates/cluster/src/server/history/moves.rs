//! Delays slot moves between two attempts at a snapshot, so that the second attempt succeeds
//! (R128).
//!
//! A snapshot is incomplete if any slot is changing its members or its primary, and during a
//! rebalance some slot nearly always is. So a primary that is asked for a snapshot requests no
//! hand-over or promotion for a while, and the next attempt finds all slots at rest. Transfers
//! continue meanwhile, and so do failovers and stops.

use std::time::Duration;

use crate::types::Time;

/// How long moves wait at most. A recorder tries again after half a second.
const WAIT_MAX: Duration = Duration::from_secs(1);

/// The shortest time between the beginnings of two waits. Without this limit, snapshots that keep
/// failing for another reason would keep a cluster from making its missing copies.
const WAIT_EVERY_MIN: Duration = Duration::from_secs(4);

/// The period during which a primary delays its moves.
#[derive(Debug, Default)]
pub(super) struct MovesWait {
    until: Time,
    /// No wait begins before this time.
    next_at: Time,
}

impl MovesWait {
    /// Begins a wait, unless the last one is too recent.
    pub(super) fn begin(&mut self, now: Time) {
        if now >= self.next_at {
            self.until = now + WAIT_MAX;
            self.next_at = now + WAIT_EVERY_MIN;
        }
    }

    /// Ends the wait, because the recorder has stored a complete snapshot.
    pub(super) fn end(&mut self) {
        self.until = Time::default();
    }

    pub(super) fn lasts_at(&self, now: Time) -> bool {
        now < self.until && !mutant!("moves that go on between the tries of a moment")
    }
}
