//! Moves the primary of a pinned slot to the server that receives the slot's writes (R196).
//! CockroachDB calls this *follow-the-workload*.
//!
//! Servers report how many writes their own clients have sent to each pinned slot, and the ECS adds
//! up the counts in *rounds*. A member *wins* a round if nearly all writes came through it. When a
//! member other than the intended primary has won enough rounds in a row, the map names that member
//! as the slot's *preferred primary*. The slot's primary then hands the slot over, as in any move
//! (R23).
//!
//! The first change needs two rounds, and each further change twice as many as the previous one. So
//! clients that alternate between two members soon stop moving the slot. The requirement drops back
//! to two rounds after an hour in which no other member has won a round.
//!
//! Limits: a new leader of the ECS does not know of earlier changes. Rebalancing counts a slot's
//! operations for its owner on the ring, regardless of which member is its primary.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::coordinator::coordinator_machine::Coordinator;
use crate::coordinator::draft::Draft;
use crate::coordinator::event::Action;
use crate::coordinator::slot_changes;
use crate::map::feature::Feature;
use crate::map::listed::Slot;
use crate::types::{ServerId, SlotId, Time};

/// The percentage of a round's writes that a server needs to win the round. The rest may come from
/// a monitor or a scheduler.
const WINNING_PERCENT: u64 = 90;

/// How many rounds in a row the first change needs. One round could be a single burst.
const ROUND_COUNT_MIN: u32 = 2;

/// A slot's earlier changes are forgotten after no other member has won a round for this long.
const FORGET_AFTER: Duration = Duration::from_secs(3600);

/// Settings for the rounds in which the ECS determines where a pinned slot's clients are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WriteRounds {
    /// The length of a round. It should span several reports from each server.
    pub length: Duration,
    /// The minimum number of writes that wins a round. With fewer writes, a hand-over's pause costs
    /// more than forwarding them.
    pub write_count_min: u64,
}

impl Default for WriteRounds {
    fn default() -> Self {
        Self { length: Duration::from_secs(3), write_count_min: 100 }
    }
}

/// Where the writes of the pinned slots come from.
#[derive(Clone, Debug, Default)]
pub(in crate::coordinator) struct WriteOrigins {
    round_began_at: Option<Time>,
    /// The write counts of this round, by slot and by the server that the clients are connected to.
    counts: BTreeMap<SlotId, BTreeMap<ServerId, u64>>,
    contests: BTreeMap<SlotId, Contest>,
}

/// Tracks the attempts of other members to become a slot's preferred primary.
#[derive(Clone, Copy, Debug)]
struct Contest {
    /// The last member other than the intended primary that won a round. `won_at` says when.
    challenger: ServerId,
    won_at: Time,
    /// How many of the most recent rounds the challenger has won in a row.
    won_count: u32,
    /// How many rounds in a row the challenger must win.
    needed_count: u32,
}

impl WriteOrigins {
    /// Records the outcome of a slot's round. `challenger` is the winner, if that is a member other
    /// than the intended primary. Returns the challenger if it has won enough rounds.
    fn note_round(
        &mut self,
        now: Time,
        slot: SlotId,
        challenger: Option<ServerId>,
    ) -> Option<ServerId> {
        let Some(challenger) = challenger else {
            self.contests.get_mut(&slot)?.won_count = 0;
            return None;
        };
        let first =
            Contest { challenger, won_at: now, won_count: 0, needed_count: ROUND_COUNT_MIN };
        let contest = self.contests.entry(slot).or_insert(first);
        let earlier_count = if contest.challenger == challenger { contest.won_count } else { 0 };
        *contest = Contest { challenger, won_at: now, won_count: earlier_count + 1, ..*contest };
        (contest.won_count >= contest.needed_count).then_some(challenger)
    }

    /// Records that a slot has a new preferred primary, and doubles the rounds that the next change
    /// needs.
    fn note_change(&mut self, slot: SlotId) {
        let Some(contest) = self.contests.get_mut(&slot) else { return };
        contest.won_count = 0;
        if !mutant!("two members that take a slot from each other for ever") {
            contest.needed_count = contest.needed_count.saturating_mul(2);
        }
    }
}

impl Coordinator {
    /// Records a server's report of its clients' writes.
    pub(in crate::coordinator) fn note_writes(
        &mut self,
        server: ServerId,
        counts: &[(SlotId, u32)],
    ) {
        let pinned = self.map.pinned_slots();
        for (slot, count) in counts.iter().filter(|(slot, _)| pinned.contains(*slot)) {
            let total = self.write_origins.counts.entry(*slot).or_default().entry(server);
            *total.or_default() += u64::from(*count);
        }
    }

    /// Ends the round if its time is up, and makes the changes of preferred primaries that are due.
    pub(in crate::coordinator) fn follow_writes(&mut self, now: Time, actions: &mut Vec<Action>) {
        let origins = &mut self.write_origins;
        let began_at = origins.round_began_at.get_or_insert(now);
        if now.since(*began_at) < self.settings.write_rounds.length {
            return;
        }
        *began_at = now;
        origins.contests.retain(|_, contest| now.since(contest.won_at) < FORGET_AFTER);
        let counts = std::mem::take(&mut origins.counts);
        if !self.map.allows(Feature::PreferredPrimaries) {
            return;
        }

        for id in self.map.pinned_slots().iter() {
            let winner = counts.get(&id).and_then(|counts| self.winner_of(counts));
            let challenger = winner.filter(|server| self.may_challenge(id, *server));
            if let Some(server) = self.write_origins.note_round(now, id, challenger)
                && self.set_preferred(now, id, Some(server), actions)
            {
                self.write_origins.note_change(id);
            }
        }
        self.drop_stale_preferences(now, actions);
    }

    /// Returns the server through which nearly all writes of a round have come, if there is one.
    fn winner_of(&self, counts: &BTreeMap<ServerId, u64>) -> Option<ServerId> {
        let total: u64 = counts.values().sum();
        let (server, count) = counts.iter().max_by_key(|(_, count)| **count)?;
        let has_nearly_all = count.saturating_mul(100) >= total.saturating_mul(WINNING_PERCENT)
            || mutant!("a slot that follows the busiest of all its servers");
        (has_nearly_all && *count >= self.settings.write_rounds.write_count_min).then_some(*server)
    }

    /// Returns whether a server could take the place of a slot's intended primary.
    fn may_challenge(&self, id: SlotId, server: ServerId) -> bool {
        let ideal = self.map.ideal(id);
        ideal.first() != Some(&server)
            && ideal.contains(&server)
            && self.map.slot(id).is_member(server)
            && !self.map.is_stopping(server)
    }

    /// Clears a slot's preferred primary if the ring no longer assigns the slot to that server, or
    /// if the slot no longer has a pinned database.
    fn drop_stale_preferences(&mut self, now: Time, actions: &mut Vec<Action>) {
        let pinned = self.map.pinned_slots();
        let is_stale = |(id, slot): &(SlotId, &Slot)| {
            let is_wanted = |server| pinned.contains(*id) && self.map.ideal(*id).contains(&server);
            slot.preferred.is_some_and(|server| !is_wanted(server))
        };
        let stale: Vec<_> = self.map.slots().filter(is_stale).map(|(id, _)| id).collect();
        for id in stale {
            self.set_preferred(now, id, None, actions);
        }
    }

    /// Changes a slot's preferred primary, if the slot may change now. Returns whether it changed.
    fn set_preferred(
        &mut self,
        now: Time,
        id: SlotId,
        preferred: Option<ServerId>,
        actions: &mut Vec<Action>,
    ) -> bool {
        let slot = self.map.slot(id);
        // Wait until the slot is at rest. If a member is not seen, its reports are missing, so
        // another member may only appear to get all writes. Also, a new epoch would interrupt a
        // learner's copy or a comparison of copies.
        let is_calm = slot.members().all(|member| self.is_seen(now, member))
            && slot.learner.is_none()
            && !slot.marks.is_disputed()
            && !self.is_merging(now, id);
        if !is_calm || !self.is_half_seen(now) {
            return false;
        }
        let why = match preferred {
            Some(server) => format!("the clients of slot {} are at {server}", id.index()),
            None => format!("slot {} follows the ring again", id.index()),
        };
        let mut draft = Draft::new(&self.map);
        draft.set_slot(id, "preferred primaries", slot_changes::prefer(slot, preferred));
        let entry = draft.finish(&why);
        self.commit(now, entry, actions)
    }
}
