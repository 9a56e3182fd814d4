//! Tracks the progress of each secondary of a slot. From this the primary knows what to send, what
//! can be committed, and when a learner may become a member.
//!
//! The secondaries are kept in a sorted list, because there are only two or three and each put
//! accesses them ten times. A tree would take two kilobytes for each slot, and the trees would not
//! fit into the CPU cache.

use std::collections::{BTreeMap, BTreeSet};

use crate::rules::membership;
use crate::types::{Bytes, Lsn, Request, ServerId, Time};

/// A replica or the learner of a slot, as the primary sees it in this epoch and session.
#[derive(Debug, Default)]
pub(crate) struct Secondary {
    pub(super) is_learner: bool,
    /// When the map first listed the secondary, or when this server became primary. Silence is
    /// counted from this time at the earliest (R15).
    pub(super) listed_at: Time,
    /// A number that changes whenever this progress is reset, as with each session, epoch and
    /// refusal. An acknowledgement is valid only if its message was sent under the current number
    /// (R9).
    pub(super) serial: u64,
    pub(super) catch_up: CatchUp,
    /// Up to this lsn, every record of the primary's log is durable at the secondary.
    pub(super) acked: Lsn,
    /// Up to this lsn, the secondary has written every record to its kernel. It reports this only
    /// when the primary asks.
    pub(super) written: Lsn,
    /// Since when the primary has waited for an acknowledgement or an answer. The timer restarts
    /// whenever one arrives (R16).
    pub(super) awaited_since: Option<Time>,
    /// How many awaited acknowledgements have not arrived.
    pub(super) unacked_count: usize,
    /// The last commit point that the secondary was sent in this session and epoch.
    pub(super) sent_commit: Option<Lsn>,
    /// Whether the secondary was told that it may serve reads.
    pub(super) was_allowed_to_read: bool,
    /// Whether a learner has acknowledged that its copy is complete.
    pub(super) has_acked_completion: bool,
    /// Whether the secondary may be sent commit points. This is true for a learner once its copy is
    /// complete. It is true for a member as soon as the member is live, because the records that it
    /// lacked were sent first.
    pub(super) is_complete: bool,
    /// Since when commits wait for this learner, which is about to become a member (R22).
    pub(super) counted_since: Option<Time>,
    /// Whether the replica was told to stop serving reads (R21).
    pub(super) was_told_to_stop_reads: bool,
    /// Whether the replica has confirmed that it no longer serves reads (R21).
    pub(super) has_stopped_reads: bool,
    /// The lsns of the records that overwrite a learner's leftovers (its records that were never
    /// committed). The replacements must be committed, and durable at the learner, before its copy
    /// is complete (R20).
    pub(super) replacements: BTreeSet<Lsn>,
    /// The commit point at which a learner's transfer began. The transfer ends at this lsn, because
    /// the learner gets all later records as new writes.
    pub(super) transfer_end: Lsn,
    /// How many chunks of a learner's copy have been sent but not acknowledged.
    pub(super) unstored_chunk_count: u64,
    /// When the progress of a learner's transfer was last reported to the ECS.
    pub(super) progress_reported_at: Option<Time>,
}

/// How far a secondary has been brought up to date.
#[derive(Debug, Default)]
pub(super) enum CatchUp {
    /// The secondary is not connected, or has not been asked yet which records it holds.
    #[default]
    Away,
    /// The secondary is reporting which records it holds. `report` is the part that has arrived.
    Reporting { report: RecordReport },
    /// The member has reported everything, and waits for the reports of the other members (R18).
    Reported { report: RecordReport },
    /// The secondary is sent every new record.
    Live { transfer: Transfer },
}

/// What a secondary has reported: the records above its commit point, without their values.
#[derive(Clone, Debug, Default)]
pub(super) struct RecordReport {
    /// The secondary's commit point.
    pub(super) commit: Lsn,
    /// The lsn up to which the secondary has the committed records.
    pub(super) held: Lsn,
    /// Whether the secondary is a learner that stores nothing of the slot.
    pub(super) is_empty: bool,
    /// The lsn up to which the report has arrived.
    pub(super) upto: Lsn,
    pub(super) records: RecordNames,
}

/// Records without their values: by lsn and key, each with its request id.
pub(super) type RecordNames = BTreeMap<(Lsn, Bytes), Option<Request>>;

/// How far the committed records have been copied to a learner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Transfer {
    /// Sent up to `above`. The next page is being read, or waits for its turn.
    At { number: u64, above: Lsn, is_reading: bool },
    /// All chunks are sent, and the last one is not acknowledged yet.
    Sent,
    /// All chunks are durable at the learner. A member needs no transfer, and starts here.
    Done,
}

impl Secondary {
    pub(crate) fn is_learner(&self) -> bool {
        self.is_learner
    }

    pub(crate) fn listed_at(&self) -> Time {
        self.listed_at
    }

    /// Returns since when the primary has waited for an acknowledgement or an answer.
    pub(crate) fn awaited_since(&self) -> Option<Time> {
        self.awaited_since
    }

    /// Returns whether the secondary has yet to be asked which records it holds.
    pub(crate) fn is_away(&self) -> bool {
        matches!(self.catch_up, CatchUp::Away)
    }

    /// Returns whether the secondary is sent every new record.
    pub(crate) fn is_live(&self) -> bool {
        matches!(self.catch_up, CatchUp::Live { .. })
    }

    /// Returns whether a commit must wait for this secondary's acknowledgement.
    pub(crate) fn counts(&self) -> bool {
        !self.is_learner || self.counted_since.is_some()
    }

    /// Returns whether all records that were committed when copying began are durable at the
    /// learner.
    pub(super) fn is_copied(&self) -> bool {
        matches!(self.catch_up, CatchUp::Live { transfer: Transfer::Done })
    }

    /// Returns whether a learner knows that its copy is complete, as it must before it joins (R22).
    pub(crate) fn may_join(&self) -> bool {
        membership::may_join(self.has_acked_completion, self.is_complete)
    }

    /// Returns whether the secondary has acknowledged all records up to the commit point.
    pub(crate) fn is_caught_up(&self, commit: Lsn) -> bool {
        membership::is_caught_up(self.acked, commit)
    }

    /// Returns the lsn up to which the secondary's records survive a crash of its process.
    pub(crate) fn written_upto(&self) -> Lsn {
        self.written.max(self.acked)
    }

    /// Makes commits wait for a learner that is about to join (R22).
    pub(crate) fn count_for_writes(&mut self, now: Time) {
        membership::count_for_writes(&mut self.counted_since, now);
    }

    /// Returns since when commits wait for this learner.
    pub(crate) fn counted_since(&self) -> Option<Time> {
        self.counted_since
    }

    /// Lets commits proceed without waiting for this learner.
    pub(crate) fn stop_counting(&mut self) {
        self.counted_since = None;
    }

    /// Returns whether the slot can be handed over to this secondary.
    pub(crate) fn can_take_over(&self) -> bool {
        self.is_live() && self.is_complete
    }

    /// Returns whether a healthy replica has stopped reading, as it must before its removal (R21).
    pub(crate) fn may_be_removed(&self) -> bool {
        membership::may_let_go(self.has_stopped_reads)
    }

    /// Undoes the preparations for the secondary's promotion or removal.
    pub(crate) fn cancel_move(&mut self) {
        self.stop_counting();
        self.was_told_to_stop_reads = false;
    }

    /// Resets everything that belonged to the last session or epoch.
    pub(super) fn reset(&mut self, serial: u64) {
        let Self { is_learner, listed_at, counted_since, .. } = *self;
        *self = Self { is_learner, listed_at, counted_since, serial, ..Self::default() };
    }
}

/// The secondaries of one slot, sorted by their ids.
#[derive(Debug, Default)]
pub(crate) struct Secondaries(Vec<(ServerId, Secondary)>);

impl Secondaries {
    fn place(&self, id: &ServerId) -> Result<usize, usize> {
        self.0.binary_search_by_key(id, |(at, _)| *at)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn get(&self, id: &ServerId) -> Option<&Secondary> {
        self.0.get(self.place(id).ok()?).map(|(_, secondary)| secondary)
    }

    pub(crate) fn get_mut(&mut self, id: &ServerId) -> Option<&mut Secondary> {
        let place = self.place(id).ok()?;
        self.0.get_mut(place).map(|(_, secondary)| secondary)
    }

    pub(crate) fn contains_key(&self, id: &ServerId) -> bool {
        self.place(id).is_ok()
    }

    /// Adds a secondary, or replaces the one with the same id.
    pub(super) fn insert(&mut self, id: ServerId, secondary: Secondary) {
        self.remove(&id);
        let (Ok(place) | Err(place)) = self.place(&id);
        self.0.insert(place, (id, secondary));
    }

    pub(super) fn remove(&mut self, id: &ServerId) -> Option<Secondary> {
        let place = self.place(id).ok()?;
        Some(self.0.remove(place).1)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&ServerId, &Secondary)> {
        self.0.iter().map(|(id, secondary)| (id, secondary))
    }

    /// Returns the replicas, which are all secondaries but the learner.
    pub(crate) fn members(&self) -> impl Iterator<Item = (&ServerId, &Secondary)> {
        self.iter().filter(|(_, secondary)| !secondary.is_learner)
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = (&ServerId, &mut Secondary)> {
        self.0.iter_mut().map(|(id, secondary)| (&*id, secondary))
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = &ServerId> {
        self.0.iter().map(|(id, _)| id)
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = &Secondary> {
        self.0.iter().map(|(_, secondary)| secondary)
    }

    pub(crate) fn values_mut(&mut self) -> impl Iterator<Item = &mut Secondary> {
        self.0.iter_mut().map(|(_, secondary)| secondary)
    }
}

impl FromIterator<(ServerId, Secondary)> for Secondaries {
    fn from_iter<I: IntoIterator<Item = (ServerId, Secondary)>>(all: I) -> Self {
        let mut secondaries = Self::default();
        for (id, secondary) in all {
            secondaries.insert(id, secondary);
        }
        secondaries
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secondaries_are_sorted_by_id_without_duplicates() {
        let secondary = |serial| Secondary { serial, ..Secondary::default() };
        let ids = [5, 2, 9, 2].map(ServerId);
        let mut secondaries: Secondaries = ids.into_iter().zip((1..).map(secondary)).collect();
        let serials = |secondaries: &Secondaries| {
            secondaries.iter().map(|(id, secondary)| (id.0, secondary.serial)).collect::<Vec<_>>()
        };
        assert_eq!(serials(&secondaries), [(2, 4), (5, 1), (9, 3)]);
        assert_eq!(secondaries.remove(&ServerId(5)).map(|secondary| secondary.serial), Some(1));
        assert!(
            secondaries.remove(&ServerId(5)).is_none() && !secondaries.contains_key(&ServerId(5))
        );
        assert_eq!(secondaries.get_mut(&ServerId(9)).map(|secondary| secondary.serial), Some(3));
        assert_eq!(serials(&secondaries), [(2, 4), (9, 3)]);
    }
}
