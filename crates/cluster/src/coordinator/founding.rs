//! The start of a new cluster: all slots get all their members at once.
//!
//! ```text
//! first server on the ring ──▶ gathering ── enough servers for all copies, or `gather_max` has passed ──▶ every slot begins
//! ```
//!
//! No slot is served before that. If the first server began alone and was lost, its acknowledged writes would be lost too.
//!
//! Only slots that never had an epoch begin like this. Servers that are not seen are left out. The time runs from when the first
//! server is seen, and starts again if the ECS restarts.

use hashring::Ring;

use super::coordinator_machine::Coordinator;
use super::draft::Draft;
use super::event::Action;
use super::slot_changes;
use crate::map::listed::Slot;
use crate::types::{Epoch, ServerId, SlotId, Time};

impl Coordinator {
    /// Founds the cluster if enough servers are there, or if the first one has waited for long enough.
    pub(super) fn begin_cluster(&mut self, now: Time, actions: &mut Vec<Action>) {
        if self.is_founded() {
            return;
        }
        let mut draft = Draft::new(&self.map);
        if self.founders(now, &draft).is_empty() {
            self.peers.gathering_since = None;
            return;
        }
        self.peers.gathering_since.get_or_insert(now);
        self.begin_slots(now, &mut draft);
        let entry = draft.finish("a new cluster");
        self.commit(now, entry, actions);
    }

    /// Gives first members to the slots that never had any.
    pub(in crate::coordinator) fn begin_slots(&self, now: Time, draft: &mut Draft<'_>) {
        let founders = self.founders(now, draft);
        let since = self.peers.gathering_since.unwrap_or(now);
        let is_over = now.since(since) >= self.settings.gather_max;
        if self.is_founded() || founders.len() < self.map.replica_count() && !is_over {
            return;
        }
        self.draft_first_forms(draft);
        let ring = draft.ring().restricted_to(&founders);
        for (id, slot) in self.map.slots() {
            draft.set_slot(id, "begun", self.begun((id, slot), &ring, draft));
        }
    }

    /// Returns whether every slot has had members.
    pub(in crate::coordinator) fn is_founded(&self) -> bool {
        self.map.slots().all(|(_, slot)| slot.epoch > Epoch(0))
    }

    /// Returns the servers on the ring that are seen.
    fn founders(&self, now: Time, draft: &Draft<'_>) -> Vec<ServerId> {
        let is_there = |server: &ServerId| self.is_seen(now, *server) && !self.has_failed(*server);
        draft.ring().servers().into_iter().filter(is_there).collect()
    }

    /// Returns a new slot with the members that the ring of the `founders` asks for.
    fn begun(
        &self,
        (id, slot): (SlotId, &Slot),
        founders: &Ring,
        draft: &Draft<'_>,
    ) -> Option<Slot> {
        let mut members = founders.ideal(id, self.map.replica_count()).into_iter();
        let first = members.next()?;
        let next = slot_changes::begin(slot, (first, draft.server(first)?.incarnation), Epoch(0))?;
        Some(Slot { backups: members.collect(), ..next })
    }
}
