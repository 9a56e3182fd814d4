//! Handles servers' requests to change slots.
//!
//! A request is handled only if it comes from the newest incarnation of a server and has a higher
//! number than every request before it. An older request is dropped without a reply, because the
//! reply to the later request settles it too (R9: a late request has no effect).
//!
//! | change | requested by | what happens |
//! |---|---|---|
//! | depose | a replica | it becomes primary in a new term; the old primary is no longer a member |
//! | remove | the primary | the replica is no longer a member |
//! | exclude | a primary that has not served since its start | like remove, and the replica is marked absent even if the slot has all its copies |
//! | promote | the primary | the learner becomes a replica, if it has not restarted since |
//! | hand over | the primary | the replica becomes primary in a new term, and the old primary becomes a replica |
//! | resign | a member | it is no longer a member, if another member is seen |
//! | ask for checks, report, give way | see `mark_changes` | the slot's marks change |
//! | fail | any server, for itself | it is removed from every slot that has another member which is seen |
//! | leave | any server, for itself | it leaves the ring, if enough servers remain: see `departures` |
//! | stop | any server, for itself | it is marked as stopping: it gets no new role, and removes nobody |
//!
//! A change is made only if the slot still has the epoch that the request names. The reply contains everything that changed since
//! the server's version, and the server sees from the epochs which changes were made. If two members accuse each other, the first
//! request wins, because it raises the epoch. An accusation is not believed if a third server reports that every peer suspects the
//! accuser (R15).

use std::collections::BTreeSet;

use super::coordinator_machine::{Coordinator, PendingReply, Request};
use super::draft::Draft;
use super::event::{Action, ConnectionId, Entry};
use super::mark_changes;
use super::slot_changes::{self, Life};
use crate::map::listed::{Server, Slot, Standing};
use crate::message::{Change, CopyReport, FromEcs};
use crate::rules::accusations;
use crate::types::{Epoch, ServerId, SlotId, Time};

/// How many changes a request may contain for each slot of the cluster. A request may contain two
/// more changes that concern the server itself.
const CHANGE_COUNT_MAX_PER_SLOT: usize = 4;

impl Coordinator {
    pub(super) fn request(
        &mut self,
        now: Time,
        connection: ConnectionId,
        request: &Request,
        actions: &mut Vec<Action>,
    ) -> Option<PendingReply> {
        let known = self.life(request.server).map(|(_, incarnation)| incarnation);
        if known.is_none_or(|known| request.incarnation < known) {
            actions.push(Action::Send(connection, FromEcs::Superseded));
            self.close(connection, actions);
            return None;
        }
        if known < Some(request.incarnation)
            || !self.is_possible(request)
            || !self.peers.may_speak(connection, request.server)
        {
            self.close(connection, actions);
            return None;
        }
        self.note_contact((connection, request.server), request.version, now, actions);
        if !self.peers.is_newest(request.server, (request.incarnation, request.number)) {
            return None;
        }
        self.note(now, request);
        let entry = self.requested(now, request);
        self.commit(now, entry, actions);
        Some(PendingReply::Answer { connection, number: request.number, version: request.version })
    }

    /// Returns whether the request is valid for this cluster.
    fn is_possible(&self, request: &Request) -> bool {
        let slot_count = self.map.slot_count();
        request.version <= self.map.version()
            && request.changes.len() <= 2 + usize::from(slot_count) * CHANGE_COUNT_MAX_PER_SLOT
            && request.loads.len() <= usize::from(slot_count)
            && request.loads.iter().all(|(slot, _)| slot.index() < slot_count)
            && request.waits.iter().flatten().all(|report| report.slot.index() < slot_count)
    }

    /// Records the loads, the waits and the disk state that come with a request.
    fn note(&mut self, now: Time, request: &Request) {
        for (slot, load) in &request.loads {
            if self.map.slot(*slot).primary_id() == Some(request.server) {
                self.ring_planner.set_load(*slot, *load);
            }
        }
        if let Some(peer) = self.peers.get_mut(request.server) {
            peer.full_since = request.is_full.then(|| peer.full_since.unwrap_or(now));
            if let Some(waits) = &request.waits {
                peer.waits = waits.iter().map(|report| (report.slot, *report)).collect();
                peer.waits_changed_at = Some(now);
            }
            if request.changes.contains(&Change::Fail) {
                peer.failed = Some(request.incarnation);
            }
        }
    }

    /// Returns the decision that follows from a request, if any.
    fn requested(&self, now: Time, request: &Request) -> Option<Entry> {
        let asker = (request.server, request.incarnation);
        let mut draft = Draft::new(&self.map);
        let standing = self.map.known_servers().get(&asker.0).map(|server| server.standing);
        if standing == Some(Standing::Away) && !request.changes.contains(&Change::Leave) {
            // Put the server back on the ring. It was only silent: no other process has registered
            // with its id.
            self.join(asker.0, &mut draft);
        }
        if request.changes.contains(&Change::Fail) {
            self.fail(now, asker.0, &mut draft);
        }
        let is_stopping = request.changes.contains(&Change::Stop);
        if request.changes.contains(&Change::Leave) {
            if is_stopping {
                self.take_leave_back(now, asker.0, &mut draft);
            } else {
                self.grant_leave(now, asker.0, &mut draft);
            }
        }
        for change in &request.changes {
            self.apply_change(now, asker, *change, &mut draft);
        }
        let what = if is_stopping { "is stopping" } else { "asked" };
        draft.finish(&format!("{} {what}", asker.0))
    }

    fn apply_change(&self, now: Time, asker: Life, change: Change, draft: &mut Draft<'_>) {
        match change {
            // Remove no member right after a recovery, because a silent member may have records
            // that no other member has.
            Change::Depose { slot, .. }
            | Change::Remove { slot, .. }
            | Change::Exclude { slot, .. }
                if self.is_merging(now, slot) => {}
            // Ignore these changes, because they would leave the slot to a server that is about to
            // exit (R58). The requester did not know yet that the server is marked as stopping.
            Change::Depose { .. } | Change::Remove { .. } | Change::Exclude { .. }
                if is_stopping(draft, asker.0) => {}
            Change::HandOver { to, .. } if is_stopping(draft, to) => {}
            Change::Depose { slot, epoch } => self.depose(now, asker, (slot, epoch), draft),
            Change::Remove { slot, epoch, member } => {
                let Some(at) = at_epoch(draft, slot, epoch) else { return };
                let next = slot_changes::remove(at, asker, member);
                let is_right =
                    self.is_surplus(slot, at, member) || self.believes(now, asker.0, member);
                if is_stopping(draft, member) {
                    draft.set_served_slot(slot, "stopped", next);
                } else if is_right && draft.set_served_slot(slot, "removed", next) {
                    draft.accuse(member);
                }
            }
            Change::Exclude { slot, epoch, member } => {
                let Some(at) = at_epoch(draft, slot, epoch) else { return };
                let next = slot_changes::remove(at, asker, member);
                if is_stopping(draft, member) {
                    draft.set_slot(slot, "stopped", next);
                } else if self.believes(now, asker.0, member)
                    && draft.set_slot(slot, "removed", next)
                {
                    draft.accuse(member);
                }
            }
            Change::ForgetCopies { slot, epoch } => {
                let Some(at) = at_epoch(draft, slot, epoch) else { return };
                if at.primary == Some(asker) && self.map.has_needless_marks(slot) {
                    draft.set_served_slot(slot, "copies forgotten", Some(slot_changes::raised(at)));
                }
            }
            Change::Promote { slot, epoch, learner } => {
                let Some(at) = at_epoch(draft, slot, epoch) else { return };
                let next = slot_changes::promote(at, asker, learner);
                draft.set_served_slot(slot, "promoted", next);
            }
            Change::HandOver { slot, epoch, to } => {
                let Some(at) = at_epoch(draft, slot, epoch) else { return };
                let next = self.life(to).and_then(|to| slot_changes::hand_over(at, asker, to));
                draft.set_served_slot(slot, "handed over", next);
            }
            Change::Resign { slot, epoch } => self.resign(now, asker.0, (slot, epoch), draft),
            Change::AskForChecks { slot, epoch, .. }
            | Change::Report { slot, epoch, .. }
            | Change::GiveWay { slot, epoch } => {
                let Some(at) = at_epoch(draft, slot, epoch) else { return };
                if let Some((kind, next)) = self.changed_marks(now, asker, at, change) {
                    draft.set_slot(slot, kind, Some(next));
                }
            }
            // `requested` has handled these before the other changes.
            Change::Fail | Change::Leave => {}
            Change::Stop => {
                if let Some(server) = draft.server(asker.0).cloned() {
                    draft.set_server(asker.0, Server { is_stopping: true, ..server });
                }
            }
        }
    }

    /// Applies a change to a slot's marks. Returns a description for the log, and the new slot.
    fn changed_marks(
        &self,
        now: Time,
        asker: Life,
        slot: &Slot,
        change: Change,
    ) -> Option<(&'static str, Slot)> {
        match change {
            Change::AskForChecks { log_end, .. } => {
                Some(("copies to check", mark_changes::ask_for_checks(slot, asker, log_end)?))
            }
            Change::Report { report, .. } => {
                let kind = match report {
                    CopyReport::Behind => "copies checked",
                    CopyReport::Tail(_) => "tails offered",
                    CopyReport::DeclinesTails => "tails declined",
                    CopyReport::Ahead | CopyReport::AheadWithHoles => "copies ahead",
                    CopyReport::Differs => "copies differ",
                    CopyReport::Equal => "copies equal again",
                    CopyReport::Dropped => "copies discarded",
                };
                Some((kind, mark_changes::report(slot, asker.0, report)?))
            }
            Change::GiveWay { .. } => {
                let Some(successor) = self.successor(now, slot) else {
                    // No successor is ready, so decline any offered tails. A primary does not wait
                    // for a server that offers only a tail (R181).
                    return Some(("tails declined", mark_changes::decline_tails(slot, asker.0)?));
                };
                Some(("given to the other copy", mark_changes::give_way(slot, asker, successor)?))
            }
            _ => None,
        }
    }

    fn depose(
        &self,
        now: Time,
        asker: Life,
        (slot, epoch): (SlotId, Epoch),
        draft: &mut Draft<'_>,
    ) {
        let Some(at) = at_epoch(draft, slot, epoch) else { return };
        let Some(accused) = at.primary_id() else { return };
        let next = slot_changes::depose(at, asker);
        if self.believes(now, asker.0, accused) && draft.set_slot(slot, "deposed", next) {
            draft.accuse(accused);
        }
    }

    /// Returns whether a member is surplus: the slot has too many members, and the ring does not
    /// assign the slot to this one. A surplus member may be removed without an accusation.
    fn is_surplus(&self, slot: SlotId, at: &Slot, member: ServerId) -> bool {
        let ideal = self.map.ideal(slot);
        at.members().count() > ideal.len() && !ideal.contains(&member)
    }

    /// Returns whether the ECS believes an accusation. It does not if a third server reports that every peer suspects the
    /// accuser, unless the accused is suspected too (R15). Old reports do not count.
    fn believes(&self, now: Time, accuser: ServerId, accused: ServerId) -> bool {
        let is_suspected = |server: ServerId| {
            let mut said = self.peers.unanimous_suspects(now, self.unseen_after());
            said.any(|(by, suspects)| by != accuser && by != accused && suspects.contains(&server))
        };
        accusations::is_believed(is_suspected(accuser), is_suspected(accused))
    }

    /// Records a server's report of the servers that every peer suspects.
    pub(super) fn note_unanimous_suspects(
        &mut self,
        connection: ConnectionId,
        (server, incarnation): Life,
        suspects: BTreeSet<ServerId>,
    ) {
        let is_known = self.life(server).is_some_and(|(_, known)| known == incarnation);
        if let Some(peer) = self.peers.get_mut(server)
            && is_known
            && peer.connection == Some(connection)
        {
            peer.unanimous_suspects = suspects;
        }
    }

    /// Removes a server with a failed disk from every slot that has another member.
    fn fail(&self, now: Time, server: ServerId, draft: &mut Draft<'_>) {
        for (id, slot) in self.map.slots().filter(|(_, slot)| slot.is_holder(server)) {
            draft.set_slot(id, "failed", self.without(now, server, (id, slot)));
        }
    }

    /// Removes a server from a slot that it cannot read completely (R4). It comes back as a learner with an empty copy.
    fn resign(
        &self,
        now: Time,
        server: ServerId,
        (id, epoch): (SlotId, Epoch),
        draft: &mut Draft<'_>,
    ) {
        let Some(slot) = at_epoch(draft, id, epoch) else { return };
        let next = self.without(now, server, (id, slot)).filter(|_| slot.is_member(server));
        draft.set_slot(id, "resigned", next);
    }

    /// Returns the slot without a server, if another member that can replace it is seen.
    fn without(&self, now: Time, server: ServerId, (id, slot): (SlotId, &Slot)) -> Option<Slot> {
        // Keep the server unless another member is seen. Absent members may never come back, and
        // this copy can still be read.
        let has_others = slot.members().any(|m| m != server && self.is_seen(now, m));
        let heir = self.heir(now, id, slot);
        has_others.then(|| slot_changes::take_out(slot, server, heir)).flatten()
    }
}

fn is_stopping(draft: &Draft<'_>, server: ServerId) -> bool {
    draft.server(server).is_some_and(|server| server.is_stopping)
}

/// Returns a slot if it still has the epoch that the request names, and this request has not changed it yet.
fn at_epoch<'a>(draft: &'a Draft<'_>, slot: SlotId, epoch: Epoch) -> Option<&'a Slot> {
    draft.unchanged_slot(slot).filter(|at| at.epoch == epoch)
}
