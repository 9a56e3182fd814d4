//! A slot's followers, as its primary sees them.
//!
//! They are kept in a sorted list, because there are two or three of them and each put uses them
//! ten times. A tree would take two kilobytes for each slot, and these would not fit into the
//! processor's cache.

use std::collections::{BTreeMap, BTreeSet};

use crate::rules::membership;
use crate::types::{Bytes, Lsn, Request, ServerId, Time};

/// Another member or learner of the slot, as its primary sees it in this epoch and session.
#[derive(Debug, Default)]
pub(crate) struct Follower {
    pub(super) is_learner: bool,
    /// When it was listed, or when this server became primary. Its silence is counted from here at
    /// the earliest (R15).
    pub(super) listed_at: Time,
    /// Changes with each session and epoch. Acknowledgements of an earlier life do not count.
    pub(super) life: u64,
    pub(super) stage: Stage,
    /// Up to here, every record of the primary's log is durable at the follower.
    pub(super) acked: Lsn,
    /// Since when an acknowledgement is missing. The time starts again with each one that arrives
    /// (R16).
    pub(super) owes_since: Option<Time>,
    /// How many messages it has not acknowledged.
    pub(super) owes: usize,
    /// The last commit point that it was sent in this session and epoch.
    pub(super) sent_commit: Option<Lsn>,
    /// Whether it was told that it may serve reads.
    pub(super) sent_has_reads: bool,
    /// Whether a learner has acknowledged that its copy is complete.
    pub(super) knows_complete: bool,
    /// Whether its copy is complete, so that it may be sent commit points. A member's is as soon as
    /// it is live.
    pub(super) is_complete: bool,
    /// Since when commits wait for it although it is still a learner (R22).
    pub(super) counted_at: Option<Time>,
    /// Whether it was told to stop serving reads (R21).
    pub(super) was_stopped: bool,
    /// Whether it has confirmed that it no longer serves reads (R21).
    pub(super) has_stopped_reads: bool,
    /// Records that replace its leftovers. They must be committed, and durable at the learner,
    /// before its copy is complete (R20).
    pub(super) replacements: BTreeSet<Lsn>,
    /// The commit point when a learner's copy began. It is sent all later records as new ones.
    pub(super) sent_above: Lsn,
    /// How many chunks of its copy are sent, and not acknowledged.
    pub(super) unstored_chunk_count: u64,
    /// When the ECS was last told that its copy advances.
    pub(super) progress_told_at: Option<Time>,
}

/// How far a follower has been brought up to date.
#[derive(Debug, Default)]
pub(super) enum Stage {
    /// Not connected, or not asked yet which records it holds.
    #[default]
    Away,
    /// Reporting which records it holds. `report` is the part that has arrived.
    Reporting { report: RecordReport },
    /// It has reported everything, and waits for the reports of the other members (R18).
    Reported { report: RecordReport },
    /// It is sent every new record.
    Live { transfer: Transfer },
}

/// What a follower has reported: the records above its commit point, without their values.
#[derive(Clone, Debug, Default)]
pub(super) struct RecordReport {
    pub(super) commit: Lsn,
    pub(super) held: Lsn,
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
    /// Copied up to `above`. The next page is being read, or waits for its turn.
    At { number: u64, above: Lsn, is_reading: bool },
    /// All are sent, and the last ones are not acknowledged yet.
    Sent,
    /// All are durable at the learner.
    Done,
}

impl Follower {
    pub(crate) fn is_learner(&self) -> bool {
        self.is_learner
    }

    pub(crate) fn listed_at(&self) -> Time {
        self.listed_at
    }

    /// Returns since when its primary waits for an acknowledgement or an answer.
    pub(crate) fn owes_since(&self) -> Option<Time> {
        self.owes_since
    }

    /// Returns whether it has yet to be asked which records it holds.
    pub(crate) fn is_away(&self) -> bool {
        matches!(self.stage, Stage::Away)
    }

    /// Returns whether it is sent every new record.
    pub(crate) fn is_live(&self) -> bool {
        matches!(self.stage, Stage::Live { .. })
    }

    /// Returns whether a commit must wait for its acknowledgement.
    pub(crate) fn counts(&self) -> bool {
        !self.is_learner || self.counted_at.is_some()
    }

    /// Returns whether all records that were committed when copying began are durable there.
    pub(super) fn is_copied(&self) -> bool {
        matches!(self.stage, Stage::Live { transfer: Transfer::Done })
    }

    /// Returns whether a learner knows that its copy is complete, as it must before it joins (R22).
    pub(crate) fn may_join(&self) -> bool {
        membership::may_join(self.knows_complete, self.is_complete)
    }

    /// Returns whether it has acknowledged all records up to the commit point.
    pub(crate) fn is_caught_up(&self, commit: Lsn) -> bool {
        membership::is_caught_up(self.acked, commit)
    }

    /// Makes commits wait for a learner that is about to join (R22).
    pub(crate) fn count_for_writes(&mut self, now: Time) {
        membership::count_for_writes(&mut self.counted_at, now);
    }

    /// Returns since when commits wait for it although it is a learner.
    pub(crate) fn counted_since(&self) -> Option<Time> {
        self.counted_at
    }

    /// Lets commits go on without a learner.
    pub(crate) fn stop_counting(&mut self) {
        self.counted_at = None;
    }

    /// Returns whether the slot can be handed over to it.
    pub(crate) fn can_take_over(&self) -> bool {
        self.is_live() && self.is_complete
    }

    /// Returns whether a healthy replica has stopped reading, as it must before its removal (R21).
    pub(crate) fn may_be_removed(&self) -> bool {
        membership::may_let_go(self.has_stopped_reads)
    }

    /// Undoes what was prepared for its promotion or its removal.
    pub(crate) fn cancel_move(&mut self) {
        self.stop_counting();
        self.was_stopped = false;
    }

    /// Resets everything that belonged to the last session or epoch.
    pub(super) fn reset(&mut self, life: u64) {
        let Self { is_learner, listed_at, counted_at, .. } = *self;
        *self = Self { is_learner, listed_at, counted_at, life, ..Self::default() };
    }
}

#[derive(Debug, Default)]
pub(crate) struct Followers(Vec<(ServerId, Follower)>);

impl Followers {
    fn place(&self, id: &ServerId) -> Result<usize, usize> {
        self.0.binary_search_by_key(id, |(at, _)| *at)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn get(&self, id: &ServerId) -> Option<&Follower> {
        self.0.get(self.place(id).ok()?).map(|(_, follower)| follower)
    }

    pub(crate) fn get_mut(&mut self, id: &ServerId) -> Option<&mut Follower> {
        let place = self.place(id).ok()?;
        self.0.get_mut(place).map(|(_, follower)| follower)
    }

    pub(crate) fn contains_key(&self, id: &ServerId) -> bool {
        self.place(id).is_ok()
    }

    /// Adds a follower, or replaces the one with the same id.
    pub(super) fn insert(&mut self, id: ServerId, follower: Follower) {
        self.remove(&id);
        let (Ok(place) | Err(place)) = self.place(&id);
        self.0.insert(place, (id, follower));
    }

    pub(super) fn remove(&mut self, id: &ServerId) -> Option<Follower> {
        let place = self.place(id).ok()?;
        Some(self.0.remove(place).1)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&ServerId, &Follower)> {
        self.0.iter().map(|(id, follower)| (id, follower))
    }

    /// Returns all but the learner.
    pub(crate) fn members(&self) -> impl Iterator<Item = (&ServerId, &Follower)> {
        self.iter().filter(|(_, follower)| !follower.is_learner)
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = (&ServerId, &mut Follower)> {
        self.0.iter_mut().map(|(id, follower)| (&*id, follower))
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = &ServerId> {
        self.0.iter().map(|(id, _)| id)
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = &Follower> {
        self.0.iter().map(|(_, follower)| follower)
    }

    pub(crate) fn values_mut(&mut self) -> impl Iterator<Item = &mut Follower> {
        self.0.iter_mut().map(|(_, follower)| follower)
    }
}

impl FromIterator<(ServerId, Follower)> for Followers {
    fn from_iter<I: IntoIterator<Item = (ServerId, Follower)>>(all: I) -> Self {
        let mut followers = Self::default();
        for (id, follower) in all {
            followers.insert(id, follower);
        }
        followers
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn followers_stand_in_the_order_of_their_ids_and_each_once() {
        let follower = |life| Follower { life, ..Follower::default() };
        let ids = [5, 2, 9, 2].map(ServerId);
        let mut followers: Followers = ids.into_iter().zip((1..).map(follower)).collect();
        let lives = |followers: &Followers| {
            followers.iter().map(|(id, follower)| (id.0, follower.life)).collect::<Vec<_>>()
        };
        assert_eq!(lives(&followers), [(2, 4), (5, 1), (9, 3)]);
        assert_eq!(followers.remove(&ServerId(5)).map(|follower| follower.life), Some(1));
        assert!(followers.remove(&ServerId(5)).is_none() && !followers.contains_key(&ServerId(5)));
        assert_eq!(followers.get_mut(&ServerId(9)).map(|follower| follower.life), Some(3));
        assert_eq!(lives(&followers), [(2, 4), (9, 3)]);
    }
}
