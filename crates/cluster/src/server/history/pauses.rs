//! Pauses commits, so that the commit points of all primaries belong to one instant. Each primary
//! records its commit points, and stops committing until the snapshot is released (R128). Appends,
//! replication and syncs continue.
//!
//! Correctness does not depend on the pause, which only lets a snapshot succeed under load. A
//! slot's commit point is valid if it passes the check at the release: the slot's epoch and commit
//! point are unchanged, no later write was acknowledged early, and the slot's leases hold.

use std::time::Duration;

use super::History;
use crate::history::restore_point::HOLD_MAX;
use crate::history::{Kept, PAUSE_MAX, Refusal, Reply, Report, RestorePointId, SlotPoint, Take};
use crate::server::replication::{LocalSlot, Phase};
use crate::server::server_machine::Server;
use crate::storage::Storage;
use crate::types::{SlotId, Time};

/// The interval of ticks. A pause ends at the last tick before its limit.
const TICK: Duration = Duration::from_millis(10);

/// How long a snapshot is kept for its release after its pause has ended. By then the server that
/// takes the snapshot has stopped waiting.
const RELEASE_WAIT_MAX: Duration = Duration::from_secs(5);

/// The most snapshots that wait for their release. One more evicts the oldest.
const PAUSE_COUNT_MAX: usize = 4;

/// A snapshot that waits for its release.
#[derive(Debug)]
pub(super) struct Pause {
    id: RestorePointId,
    /// When commits resume even without a release.
    until: Time,
    report: Report,
}

impl History {
    /// Returns whether commits are paused now.
    #[inline]
    pub(crate) fn is_paused(&self) -> bool {
        self.is_paused
    }

    /// Returns whether relaxed writes wait for their commit now (R146).
    pub(crate) fn holds_early_replies(&self, now: Time) -> bool {
        self.is_paused || self.hold.is_some_and(|(_, until)| now < until)
    }

    /// Returns whether primaries delay their moves now, so that the next attempt at a snapshot
    /// succeeds.
    pub(crate) fn delays_moves(&self, now: Time) -> bool {
        self.moves_wait.lasts_at(now)
    }

    /// Notes that a slot's commit waits for the end of the pause.
    pub(crate) fn defer_commit(&mut self, slot: SlotId) {
        self.waiting.insert(slot);
    }
}

impl Server {
    /// Stops acknowledging relaxed writes before their commit, until the snapshot's release or a
    /// timeout (R146). The reply says whether all writes that were acknowledged early are
    /// committed.
    pub(super) fn hold_early_replies(&mut self, now: Time, id: RestorePointId) -> Reply {
        if self.history.hold.is_none_or(|(held, _)| held != id) {
            // The pause begins within `HOLD_MAX`. The second `HOLD_MAX` allows for the delay of the
            // request to pause.
            self.history.hold = Some((id, now + 2 * HOLD_MAX));
        }
        match self.early_reply_points().next() {
            Some(_) => Reply::Uncommitted,
            None => Reply::Committed,
        }
    }

    /// Records the commit points of the slots that this server leads, and stops committing.
    pub(super) fn pause(
        &mut self,
        now: Time,
        take: Take,
        storage: &mut dyn Storage,
    ) -> Result<(), Refusal> {
        if self.history.pauses.iter().any(|pause| pause.id == take.id) {
            return Ok(());
        }
        if let Some(recorder) = take.recorder {
            self.history.admit_recorder(now, recorder)?;
        }
        let slots: Vec<SlotPoint> =
            self.local_slots.iter().filter_map(|it| self.point_of(it)).collect();
        if let Some(recorder) = take.recorder {
            let kept = slots.iter().map(|point| Kept {
                slot: point.slot,
                above: self.history.position(recorder, point.slot),
                upto: point.commit,
                has_votes: point.has_votes,
            });
            let kept: Vec<Kept> = kept.filter(|it| it.above < it.upto || it.has_votes).collect();
            storage.begin_moment(take.id, &kept, self.history.limits.kept_len_max);
            self.history.kept_since = Some(now);
        }

        // Record the committed transactions now, not at the release. By then a primary that was
        // released earlier may have resolved its vote, and the home slot may have forgotten the
        // commit (R129).
        let committed = self.committed_attempts();
        let report =
            Report { version: self.version(), placements: self.map.placements(), slots, committed };

        // A standalone server records all commit points in this one step, so it needs no pause.
        let pause_max = Duration::from_millis(take.pause_max_ms).min(PAUSE_MAX);
        let until = if self.config.is_standalone { now } else { now + pause_max };
        if self.history.pauses.len() == PAUSE_COUNT_MAX {
            self.history.pauses.remove(0);
        }
        self.history.pauses.push(Pause { id: take.id, until, report });
        self.history.is_paused |= until > now;
        self.history.moves_wait.begin(now);
        Ok(())
    }

    /// Returns a slot's state for a snapshot, if this server is its primary and has reconciled it.
    fn point_of(&self, local: &LocalSlot) -> Option<SlotPoint> {
        local.primary().filter(|primary| primary.phase() != Phase::Reconciling)?;
        Some(SlotPoint {
            slot: local.slot(),
            primary: self.me(),
            epoch: local.epoch(),
            commit: local.commit_point(),
            lost_in: self.map.slot(local.slot()).marks.lost_in,
            has_votes: local.has_votes(),
            is_exact: true,
        })
    }

    /// Ends a snapshot's pause, and returns this server's part of the snapshot. Returns `None` if
    /// the snapshot is unknown or has expired.
    pub(super) fn release(&mut self, now: Time, id: RestorePointId) -> Option<Report> {
        self.history.hold.take_if(|(held, _)| *held == id);
        let index = self.history.pauses.iter().position(|pause| pause.id == id)?;
        let mut report = self.history.pauses.remove(index).report;
        if !self.config.is_standalone {
            for point in &mut report.slots {
                point.is_exact = self.has_stood_still(point, now);
            }
        }
        self.end_overdue_pauses(now);
        Some(report)
    }

    /// Returns whether no server has committed in a slot since `point` was recorded, and no later
    /// write was acknowledged early (R146). Valid leases in the same epoch prove that no other
    /// server has become the slot's primary (R13).
    fn has_stood_still(&self, point: &SlotPoint, now: Time) -> bool {
        let Some(local) = self.local_slot(point.slot) else { return false };
        local.epoch() == point.epoch
            && (local.commit_point() == point.commit
                || mutant!("a slot that counts after its pause"))
            && (!local.has_early_replies() || mutant!("a moment before the reply points"))
            && (self.may_read(point.slot, now).is_ok()
                || mutant!("a slot that counts without leases"))
    }

    /// Forgets the snapshots whose release is overdue, and resumes commits unless a pause lasts
    /// until the next tick.
    pub(super) fn end_overdue_pauses(&mut self, now: Time) {
        let history = &mut self.history;
        history.pauses.retain(|pause| now < pause.until + RELEASE_WAIT_MAX);
        let lasts = |pause: &Pause| now + TICK <= pause.until || mutant!("a pause without an end");
        if history.is_paused && !history.pauses.iter().any(lasts) {
            history.is_paused = false;
            self.touched.add_all(&std::mem::take(&mut history.waiting));
        }
    }
}
