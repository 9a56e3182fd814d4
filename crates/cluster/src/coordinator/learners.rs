//! Assigns and abandons learners, and takes absent servers off the ring. A *learner* is a server
//! that is still copying a slot.
//!
//! There is no list of moves. The ring says which members a slot should have, and the map says
//! which it has. The difference is the remaining work, so the work resumes by itself after a crash.
//! The ECS assigns learners. The slot's primary requests the other changes (promotions, hand-overs
//! and removals), because only the primary knows when they are safe.
//!
//! ```text
//! a slot lacks a member ──name──▶ learner ──the primary requests it──▶ backup
//!      ▲                             │
//!      └── no longer wanted, absent, failed, or without progress for longer than `learner_max`
//! ```
//!
//! **Order.** Slots with the fewest members come first, so that lost copies are replaced before
//! data moves for balance. For this ordering, each learner that timed out counts as a member.
//! Otherwise a slot that cannot be copied would occupy the quota for longer and longer. Ties go to
//! the slots with the fewest abandoned learners, and then to the
//! [urgent](Coordinator::urgent_slots) slots. If a slot lacks several members, its future primary
//! is copied last, so that the slot is handed over when all replicas are in place.
//!
//! **Limits.** Each primary has `learner_count_max` places for learners, and small slots take only
//! part of a place (see `copy_quota`). From its second failure on, a slot backs off exponentially
//! before it gets another learner. Each time a server times out as a learner, its number of places
//! is halved, until it is promoted in some slot. So a slow server does not hold up the others.
//!
//! **Seen and absent.** A server is *seen* if it is connected and was heard from within
//! `unseen_after`. A silent learner is abandoned after that time, and a silent server leaves the
//! ring after `rejoin_grace`. Both timers start no earlier than one failure timeout after the start
//! of the ECS. They run longer in clusters of more than 100 servers, where servers report less
//! often. While fewer than half of the servers are seen, this file changes nothing, because the ECS
//! itself is probably cut off.
//!
//! A full server becomes a learner only to regain a copy that it has lost (R79). After an election,
//! if a slot lacks copies, every server that should have a copy or is away is assumed to have lost
//! one.
//!
//! A slot that never had an epoch was never written, so it begins with all its members at once:
//! when `--replicas` servers are present, or one second after the first server arrives (R17).
//!
//! A copy is abandoned if it takes over 30 s. The copy of a large slot is abandoned only if it
//! makes no progress for that long (R109). Each further attempt gets twice the time, so that a
//! large slot on a slow link is eventually copied.

use std::time::Duration;

use super::coordinator_machine::Coordinator;
use super::copy_quota::CopyQuota;
use super::draft::Draft;
use super::event::{Action, Entry};
use super::slot_changes::{self, Life};
use crate::map::listed::{Server, Slot, Standing};
use crate::rules::keep_alives::patience;
use crate::types::{Epoch, ServerId, SlotId, Time};

/// After its second failure, a slot waits for `learner_max` divided by this. The wait doubles with
/// each further failure.
const WAIT_DIVISOR: u32 = 16;

/// How many times the wait doubles at most. It then equals `learner_max`.
const WAIT_DOUBLING_COUNT_MAX: u32 = 4;

/// How many times a learner's time limit doubles at most. The limit doubles after each learner that
/// timed out; otherwise a large slot would never be copied.
const TIME_DOUBLING_COUNT_MAX: u32 = 7;

/// Why a learner is abandoned.
#[derive(Clone, Copy, PartialEq, Eq)]
enum End {
    /// The ring no longer assigns the slot to the learner, or the learner is stopping, full or
    /// short of free space.
    NotIdeal,
    /// The learner is absent, or its disk has failed.
    Lost,
    /// The learner took too long.
    Overdue,
}

impl Coordinator {
    /// Makes the decisions that are due: takes absent servers off the ring, abandons learners and
    /// assigns new ones.
    pub(super) fn follow_up(&mut self, now: Time, actions: &mut Vec<Action>) {
        self.raise_level(now, actions);
        self.follow_zones(now, actions);
        self.begin_cluster(now, actions);
        if !self.is_half_seen(now) {
            return;
        }
        let entry = self.without_absent(now);
        self.commit(now, entry, actions);
        if self.complete_at == Some(self.map.version()) {
            return;
        }
        self.review_space(now);
        let ends = self.learners_to_give_up(now);
        self.note_ends(now, &ends);
        let entry = self.learner_changes(now, &ends);
        self.commit(now, entry, actions);
        self.complete_at = self.is_complete().then_some(self.map.version());
    }

    /// Returns whether no slot has a learner or needs one. If so, `follow_up` skips the learners
    /// until the map changes.
    fn is_complete(&self) -> bool {
        self.map.slots().all(|(id, slot)| {
            let has_all = || self.map.ideal(id).iter().all(|ideal| slot.is_member(*ideal));
            slot.learner.is_none() && (slot.primary.is_none() || has_all())
        })
    }

    pub(super) fn is_half_seen(&self, now: Time) -> bool {
        let (seen_count, count) = self.witness_counts(now);
        seen_count * 2 >= count
    }

    /// Counts the servers that hold slots or are on the ring. Returns how many of them are seen,
    /// and their total.
    pub(super) fn witness_counts(&self, now: Time) -> (usize, usize) {
        // A server that is leaving, or going back to standby, counts for as long as it holds a slot.
        let holds = |id| self.map.slots().any(|(_, slot)| slot.is_holder(id));
        let servers =
            self.map.known_servers().iter().filter(|(id, server)| match server.standing {
                Standing::Serving => true,
                Standing::Leaving | Standing::Standby => holds(**id),
                Standing::Away => false,
            });
        let (mut count, mut seen_count) = (0, 0);
        for (id, _) in servers {
            count += 1;
            seen_count += usize::from(self.is_seen(now, *id));
        }
        (seen_count, count)
    }

    /// Returns whether a server is connected and was heard from recently.
    pub(super) fn is_seen(&self, now: Time, server: ServerId) -> bool {
        self.peers.get(server).is_some_and(|peer| {
            let is_lately = |heard_at| now.since(heard_at) <= self.unseen_after();
            peer.connection.is_some() && peer.heard_at.is_some_and(is_lately)
        })
    }

    /// Returns how long a server may be silent before it counts as absent.
    pub(super) fn unseen_after(&self) -> Duration {
        self.settings.unseen_after + patience(self.map.known_servers().len())
    }

    /// Returns whether a server has been silent for longer than `limit`. Large clusters get extra
    /// time.
    pub(super) fn is_unheard(&self, now: Time, server: ServerId, limit: Duration) -> bool {
        let heard_at = self.peers.get(server).and_then(|peer| peer.heard_at).unwrap_or_default();
        let from = heard_at.max(self.started_at.unwrap_or(now) + self.settings.grace);
        from + limit + patience(self.map.known_servers().len()) <= now
    }

    /// Takes servers off the ring that have been absent for too long.
    fn without_absent(&self, now: Time) -> Option<Entry> {
        let mut draft = Draft::new(&self.map);
        let serving =
            self.map.known_servers().iter().filter(|(_, s)| s.standing == Standing::Serving);
        let (seen, unseen): (Vec<_>, Vec<_>) =
            serving.map(|(id, _)| *id).partition(|id| self.is_seen(now, *id));
        let is_absent = |id: &ServerId| self.is_unheard(now, *id, self.settings.rejoin_grace);
        if seen.is_empty() && unseen.iter().all(is_absent) {
            // All servers on the ring are gone. Leaving servers cannot hand over their data, so
            // they join again.
            for id in self.leaving_holders(now) {
                self.join(id, &mut draft);
            }
        }
        for id in unseen.into_iter().filter(|id| is_absent(id) || self.has_successor(now, *id)) {
            if self.leave(id, Standing::Away, &mut draft) {
                draft.accuse(id);
                if mutant!("an absent server ends the need for two copies") {
                    draft.allow_one_copy();
                }
            }
        }
        draft.finish("away for longer than --rejoin-grace-ms, or replaced")
    }

    /// Returns the leaving servers that are seen and still hold slots.
    fn leaving_holders(&self, now: Time) -> Vec<ServerId> {
        let holds = |id| self.map.slots().any(|(_, slot)| slot.is_holder(id));
        let is_leaving = |s: &Server| matches!(s.standing, Standing::Leaving | Standing::Standby);
        let leaving = self.map.known_servers().iter().filter(|(_, s)| is_leaving(s));
        let ids = leaving.map(|(id, _)| *id);
        ids.filter(|id| self.is_seen(now, *id) && holds(*id)).collect()
    }

    fn learners_to_give_up(&self, now: Time) -> Vec<(SlotId, ServerId, End)> {
        let ends = self.map.slots().filter_map(|(id, slot)| {
            let learner = slot.learner_id()?;
            self.reason_to_give_up(now, id, learner).map(|end| (id, learner, end))
        });
        ends.collect()
    }

    fn reason_to_give_up(&self, now: Time, slot: SlotId, learner: ServerId) -> Option<End> {
        if !self.map.ideal(slot).contains(&learner)
            || self.map.is_stopping(learner)
            || !self.takes_copy(slot, learner)
        {
            return Some(End::NotIdeal);
        }
        if self.has_failed(learner) || self.is_unheard(now, learner, self.settings.unseen_after) {
            return Some(End::Lost);
        }
        let named_at = self.named_at.get(&slot).copied().or(self.started_at).unwrap_or(now);
        let overdue_count = self.learner_backoff.get(&slot).map_or(0, |it| it.overdue_count);
        let time_max =
            self.settings.learner_max * (1 << overdue_count.min(TIME_DOUBLING_COUNT_MAX));
        (now.since(named_at) > time_max).then_some(End::Overdue)
    }

    /// Restarts a learner's timer, because its primary reports that the copy is making progress
    /// (R109).
    pub(super) fn note_copy_progress(
        &mut self,
        now: Time,
        primary: ServerId,
        slot: SlotId,
        epoch: Epoch,
    ) {
        let Some((_, listed)) = self.map.slots().nth(slot.index().into()) else { return };
        if listed.epoch == epoch && listed.primary_id() == Some(primary) && listed.learner.is_some()
        {
            self.named_at.insert(slot, now);
        }
    }

    /// Ends the learner roles of a server that has restarted, and forgets what it has reported.
    pub(super) fn note_restart(&mut self, now: Time, server: ServerId) {
        let is_its = |(_, slot): &(SlotId, &Slot)| slot.learner_id() == Some(server);
        let ends = self.map.slots().filter(is_its).map(|(id, _)| (id, server, End::Lost));
        let ends: Vec<_> = ends.collect();
        self.note_ends(now, &ends);
        if let Some(peer) = self.peers.get_mut(server) {
            peer.strikes = 0;
            peer.waits.clear();
            peer.waits_changed_at = Some(now);
        }
        self.receivers.remove(&server);
    }

    fn note_ends(&mut self, now: Time, ends: &[(SlotId, ServerId, End)]) {
        let mut overdue: Vec<ServerId> = Vec::new();
        for (slot, learner, end) in ends {
            if *end == End::NotIdeal {
                continue;
            }
            let learner_backoff = self.learner_backoff.entry(*slot).or_default();
            learner_backoff.until = now + wait(learner_backoff.count, self.settings.learner_max);
            learner_backoff.count = learner_backoff.count.saturating_add(1);
            learner_backoff.overdue_count =
                learner_backoff.overdue_count.saturating_add(u32::from(*end == End::Overdue));
            if *end == End::Overdue && !overdue.contains(learner) {
                overdue.push(*learner);
            }
        }
        for learner in overdue {
            if let Some(peer) = self.peers.get_mut(learner) {
                peer.strikes = peer.strikes.saturating_add(1);
            }
        }
    }

    /// Returns the decision that abandons the learners in `ends` and assigns new ones.
    fn learner_changes(&self, now: Time, ends: &[(SlotId, ServerId, End)]) -> Option<Entry> {
        let mut draft = Draft::new(&self.map);
        for (id, _, end) in ends {
            let kind = match end {
                End::NotIdeal => "learners no longer needed",
                End::Lost => "learners lost",
                End::Overdue => "learners overdue",
            };
            draft.set_slot(*id, kind, slot_changes::drop_learner(self.map.slot(*id)));
        }
        let mut copy_quota = CopyQuota::default();
        for (id, _) in self.map.slots() {
            let slot = draft.slot(id);
            if let (Some(primary), Some(learner)) = (slot.primary_id(), slot.learner_id()) {
                copy_quota.take(primary, learner, self.ring_planner.load(id));
            }
        }
        for (id, slot) in self.queue(now) {
            let Some(learner) = self.candidate(now, id, slot, &copy_quota) else { continue };
            if draft.set_slot(id, "learners named", slot_changes::name(slot, learner))
                && let Some(primary) = slot.primary_id()
            {
                copy_quota.take(primary, learner.0, self.ring_planner.load(id));
            }
        }
        draft.finish("towards the ideal members")
    }

    /// Returns the slots that lack a member and have no learner, the most urgent first.
    fn queue(&self, now: Time) -> Vec<(SlotId, &Slot)> {
        let learner_backoff =
            |id: &SlotId| self.learner_backoff.get(id).copied().unwrap_or_default();
        let mut queue: Vec<_> = self
            .map
            .slots()
            .filter(|(_, slot)| slot.primary.is_some() && slot.learner.is_none())
            .filter(|(id, slot)| self.map.ideal(*id).iter().any(|ideal| !slot.is_member(*ideal)))
            .filter(|(id, _)| learner_backoff(id).until <= now)
            .collect();
        let urgent = self.urgent_slots();
        queue.sort_by_key(|(id, slot)| {
            let backoff = learner_backoff(id);
            let copy_count = slot.members().count() + backoff.overdue_count as usize;
            (copy_count, backoff.count, !urgent.contains(id), *id)
        });
        queue
    }

    /// Returns the server that can become the slot's learner now.
    fn candidate(
        &self,
        now: Time,
        id: SlotId,
        slot: &Slot,
        copy_quota: &CopyQuota,
    ) -> Option<Life> {
        let primary = slot.primary_id()?;
        let place_count = self.settings.learner_count_max;
        if !self.is_seen(now, primary) || !copy_quota.has_room(primary, place_count) {
            return None;
        }
        let (owner, others) = self.map.ideal(id).split_first()?;
        let is_fit = |server: &ServerId| {
            let strikes = self.peers.get(*server).map_or(0, |peer| peer.strikes);
            let place_count = place_count.checked_shr(strikes).unwrap_or(0).max(1);
            !slot.is_member(*server)
                && slot.marks.allows_learner(*server)
                && self.is_seen(now, *server)
                && !self.has_failed(*server)
                && !self.map.is_stopping(*server)
                && self.takes_copy(id, *server)
                && !self.awaits_space(now, id, *server)
                && copy_quota.has_room_for(primary, *server, place_count)
        };
        let learner = others.iter().chain([owner]).copied().find(is_fit)?;
        self.life(learner)
    }

    /// Returns whether a server's disk has failed since its last start.
    pub(super) fn has_failed(&self, server: ServerId) -> bool {
        let failed = self.peers.get(server).and_then(|peer| peer.failed);
        self.life(server).is_some_and(|(_, incarnation)| failed == Some(incarnation))
    }
}

/// Returns how long a slot waits for another learner after `count` failures in a row.
fn wait(count: u32, learner_max: Duration) -> Duration {
    let Some(doubling_count) = count.checked_sub(1) else { return Duration::ZERO };
    learner_max / WAIT_DIVISOR * (1 << doubling_count.min(WAIT_DOUBLING_COUNT_MAX))
}
