//! Founds a new cluster: all slots get all their members at once.
//!
//! ```text
//! first server on the ring ──▶ gathering ── enough servers for all copies, or `gather_max` has passed ──▶ every slot begins
//! ```
//!
//! No slot is served before the cluster is founded. If the first server began alone and was lost,
//! its acknowledged writes would be lost too.
//!
//! Only slots that never had an epoch begin like this. Servers that are not seen are left out.
//! `gather_max` counts from when the first server is seen, and starts again if the ECS restarts.
//!
//! A server that brings existing data founds the cluster at once, and the other servers get copies.
//! If `awaits_data` is set, this is the only way to found the cluster (R210).

use hashring::Ring;
use record_names::Pinned;

use super::coordinator_machine::{Coordinator, Registration};
use super::departures::two_copies;
use super::draft::Draft;
use super::event::Action;
use super::slot_changes::{self, Life};
use crate::map::listed::Slot;
use crate::map::placements::Placements;
use crate::types::{Epoch, ServerId, SlotId, Time};

impl Coordinator {
    /// Founds the cluster if enough servers are seen, or if the first server has waited for long
    /// enough.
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

    /// Assigns the first members to the slots that never had any.
    pub(in crate::coordinator) fn begin_slots(&self, now: Time, draft: &mut Draft<'_>) {
        if self.settings.awaits_data && !mutant!("an empty cluster founded at a standby site") {
            return;
        }
        let founders = self.founders(now, draft);
        let since = self.peers.gathering_since.unwrap_or(now);
        let is_over = now.since(since) >= self.settings.gather_max;
        if self.is_founded() || founders.len() < self.map.replica_count() && !is_over {
            return;
        }
        self.draft_first_placements(draft);
        let ring = draft.ring().restricted_to(&founders);
        for (id, slot) in self.map.slots() {
            draft.set_slot(id, "begun", self.begun((id, slot), &ring, draft));
        }
    }

    /// Makes a server that brings existing data the only member of all slots, unless the cluster is
    /// already founded. The server's new writes get higher lsns than all its data (R1), and its
    /// databases keep their placements.
    pub(super) fn begin_with_data(&self, life: Life, said: &Registration, draft: &mut Draft<'_>) {
        if self.is_founded() {
            return;
        }
        for (id, slot) in self.map.slots() {
            draft.set_slot(id, "begun with data", slot_changes::begin(slot, life, said.brings));
        }
        if said.pinned != Pinned::NONE && !mutant!("brought data taken for spread") {
            draft.set_placements(Placements { pinned: said.pinned, closed: None, change_count: 1 });
        }
        if self.settings.awaits_data {
            two_copies::begin_early(&self.map, draft);
        }
    }

    /// Returns the slots that a standby site copies first after its promotion: those of the pinned
    /// databases and of the settings. Queues and changes to the settings wait until these slots
    /// have a second copy (R211).
    pub(super) fn urgent_slots(&self) -> Vec<SlotId> {
        if !self.settings.awaits_data || mutant!("queues copied in the order of their slots") {
            return Vec::new();
        }
        let settings = record_names::token_of(&record_names::of_key(
            record_names::SYSTEM_DATABASE,
            record_names::SETTINGS_KEY,
        ));
        let pinned = self
            .map
            .placements()
            .pinned
            .iter()
            .map(|it| record_names::pinned_slot(it).first_token());
        pinned.chain([settings]).map(|token| self.map.ring().slot_of(token)).collect()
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

    /// Returns a slot's first state, with the members that the ring of the `founders` assigns to
    /// it.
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
