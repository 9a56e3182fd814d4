//! A slot's followers, as its primary sees them.
//!
//! They are kept in a sorted list, because there are two or three of them and each put uses them ten times. A tree would take two
//! kilobytes for each slot, and these would not fit into the processor's cache.

use std::collections::{BTreeMap, BTreeSet};

use crate::types::{Bytes, Lsn, Request, ServerId, Time};

/// Another member or learner of the slot, as its primary sees it in this epoch and session.
#[derive(Debug, Default)]
pub(crate) struct Follower {
    pub(crate) is_learner: bool,
    /// When it was listed, or when this server became primary. Its silence is counted from here at the earliest (R15).
    pub(crate) listed_at: Time,
    /// Changes with each session and epoch. Acknowledgements of an earlier life do not count.
    pub(crate) life: u64,
    pub(crate) stage: Stage,
    /// Up to here, every record of the primary's log is durable at the follower.
    pub(crate) acked: Lsn,
    /// Since when an acknowledgement is missing. The time starts again with each one that arrives (R16).
    pub(crate) owes_since: Option<Time>,
    /// How many messages it has not acknowledged.
    pub(crate) owes: usize,
    /// The last commit point that it was sent in this session and epoch.
    pub(crate) sent_commit: Option<Lsn>,
    /// Whether it was told that it may serve reads.
    pub(crate) sent_has_reads: bool,
    /// Whether a learner has acknowledged that its copy is complete.
    pub(crate) knows_complete: bool,
    /// Whether its copy is complete, so that it may be sent commit points. A member's is as soon as it is live.
    pub(crate) is_complete: bool,
    /// Since when commits wait for it although it is still a learner (R22).
    pub(crate) counted_at: Option<Time>,
    /// Whether it was told to stop serving reads (R21).
    pub(crate) was_stopped: bool,
    /// Whether it has confirmed that it no longer serves reads (R21).
    pub(crate) has_stopped_reads: bool,
    /// Records that replace its leftovers. They must be committed, and durable at the learner, before its copy is complete
    /// (R20).
    pub(crate) replacements: BTreeSet<Lsn>,
    /// The commit point when a learner's copy began. It is sent all later records as new ones.
    pub(crate) sent_above: Lsn,
}

/// How far a follower has been brought up to date.
#[derive(Debug, Default)]
pub(crate) enum Stage {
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
pub(crate) struct RecordReport {
    pub(crate) commit: Lsn,
    pub(crate) held: Lsn,
    pub(crate) is_empty: bool,
    /// The lsn up to which the report has arrived.
    pub(crate) upto: Lsn,
    pub(crate) records: BTreeMap<(Lsn, Bytes), Option<Request>>,
}

/// How far the committed records have been copied to a learner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Transfer {
    /// Copied up to `above`. The next page is being read, or waits for its turn.
    At { number: u64, above: Lsn, is_reading: bool },
    /// All are sent, and the last ones are not acknowledged yet.
    Sent,
    /// All are durable at the learner.
    Done,
}

impl Follower {
    pub(crate) fn new(is_learner: bool, listed_at: Time) -> Self {
        Self { is_learner, listed_at, ..Self::default() }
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
    pub(crate) fn is_copied(&self) -> bool {
        matches!(self.stage, Stage::Live { transfer: Transfer::Done })
    }

    /// Resets everything that belonged to the last session or epoch.
    pub(crate) fn reset(&mut self, life: u64) {
        let (counted_at, is_learner) = (self.counted_at, self.is_learner);
        *self = Self { counted_at, life, ..Self::new(is_learner, self.listed_at) };
    }
}

#[derive(Debug, Default)]
pub(crate) struct Followers(Vec<(ServerId, Follower)>);

impl Followers {
    fn place(&self, id: &ServerId) -> Result<usize, usize> {
        self.0.binary_search_by_key(id, |(at, _)| *at)
    }

    pub(crate) fn is_empty(&self) -> bool {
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
    pub(crate) fn insert(&mut self, id: ServerId, follower: Follower) {
        self.remove(&id);
        let (Ok(place) | Err(place)) = self.place(&id);
        self.0.insert(place, (id, follower));
    }

    pub(crate) fn remove(&mut self, id: &ServerId) -> Option<Follower> {
        let place = self.place(id).ok()?;
        Some(self.0.remove(place).1)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&ServerId, &Follower)> {
        self.0.iter().map(|(id, follower)| (id, follower))
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = (&ServerId, &mut Follower)> {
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
        all.into_iter().for_each(|(id, follower)| followers.insert(id, follower));
        followers
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn followers_stand_in_the_order_of_their_ids_and_each_once() {
        let follower = |life| Follower { life, ..Follower::new(false, Time(0)) };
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
