//! Applies new maps, slot by slot. A map is made durable first, so that a restart never takes this
//! server back to a role that it has given up (R9).

use std::sync::Arc;

use crate::event::Action;
use crate::map::{Delta, Map};
use crate::rules::withdrawals;
use crate::server::server_machine::{Context, Server};
use crate::types::{ServerId, SlotId, Version};

impl Server {
    /// Accepts a change of the map from any sender, if it is valid and continues this server's map
    /// or the one being stored.
    ///
    /// Changes that arrive while another is being stored are joined into one, so at most one change
    /// waits for a slow disk. A change that leaves a gap is dropped, and fetched again later.
    pub(crate) fn take_delta(&mut self, delta: Delta, cx: &mut Context<'_>) {
        if delta.to <= self.version() || self.map.check(&delta).is_err() {
            return;
        }
        let Some(persisting) = &self.membership.persisting else {
            if delta.from <= self.version() {
                self.persist(delta, cx);
            }
            return;
        };
        match &mut self.membership.next_delta {
            Some(waiting) => waiting.join(delta),
            None if delta.from <= persisting.to && delta.to > persisting.to => {
                self.membership.next_delta = Some(delta);
            }
            None => {}
        }
    }

    fn persist(&mut self, delta: Delta, cx: &mut Context<'_>) {
        cx.actions.push(Action::PersistMap(delta.clone()));
        self.membership.persisting = Some(delta);
        self.membership.persisting_since = cx.now;
    }

    /// Returns the newest map that this server has received, with the changes that are not durable
    /// yet.
    ///
    /// If the ECS has lost its folder, this is the map to continue from. The ECS sends only durable
    /// maps, so even a map that is not stored here yet may have taken effect elsewhere.
    #[must_use]
    pub fn newest_heard(&self) -> Map {
        let mut map = Map::clone(&self.map);
        for delta in self.membership.persisting.iter().chain(&self.membership.next_delta) {
            // A change that cannot be applied is skipped here, as it would be once stored.
            map.apply(delta).unwrap_or_default();
        }
        map
    }

    /// Applies a change of the map that has become durable, and begins to store the next.
    pub(crate) fn handle_persisted_map(&mut self, version: Version, cx: &mut Context<'_>) {
        let Some(delta) = self.membership.persisting.take_if(|delta| delta.to == version) else {
            return;
        };
        for (slot, _) in &delta.slots {
            withdrawals::before_epoch(&self.permits, *slot);
        }
        if Arc::make_mut(&mut self.map).apply(&delta).is_ok() {
            self.permits.set_placements(self.map.placements());
            cx.actions.push(Action::MapChanged(version));
            if self.membership.is_registered() {
                self.act_on_delta(&delta, cx);
            }
            self.settle(cx);
        }
        if let Some(next) = self.membership.next_delta.take() {
            self.take_delta(next, cx);
        }
    }

    /// Takes on the roles and opens the connections that a change of the map calls for.
    fn act_on_delta(&mut self, delta: &Delta, cx: &mut Context<'_>) {
        if delta.ring.is_some() {
            // With a new ring, all slots that this server will hold are created at once. Otherwise
            // every few slots would cost a sync.
            self.create_held(self.all_slots(), cx);
        } else {
            self.create_held(delta.slots.iter().map(|(slot, _)| *slot), cx);
        }
        for (slot, _) in &delta.slots {
            self.take_role(*slot, cx);
        }
        if delta.ring.is_some() || delta.servers.iter().any(|(_, server)| server.is_stopping) {
            self.touched.extend(self.all_slots());
            self.membership.unsettled.extend(self.all_slots());
        } else if !delta.servers.is_empty() {
            // A server's entry has changed, perhaps because it was told to leave. It can leave only
            // when the map no longer marks its copies as absent (R101). So check the slots with
            // such marks, whose primaries request that the marks be removed.
            let with_marks = self.all_slots().filter(|slot| self.map.has_needless_marks(*slot));
            self.membership.unsettled.extend(with_marks);
        }
        // Execute the verdicts of `lineage/` now, so that a primary which must give way to another
        // copy accepts no write first.
        self.execute_verdicts(cx);
        self.note_primaries();
        self.connect_by_map(cx);
    }

    /// Takes on this server's role in every slot, once the server is registered.
    pub(super) fn take_all_roles(&mut self, cx: &mut Context<'_>) {
        self.permits.withdraw_all();
        self.create_held(self.all_slots(), cx);
        for slot in self.all_slots() {
            self.take_role(slot, cx);
        }
        self.plan_wait_report(cx.now);
        self.note_primaries();
        self.connect_by_map(cx);
    }

    /// Creates, in the storage and in one step, the slots that this server holds or will hold.
    fn create_held(&mut self, slots: impl Iterator<Item = SlotId>, cx: &mut Context<'_>) {
        let me = self.me();
        let is_held = |slot: &SlotId| {
            self.map.slot(*slot).is_holder(me) || self.map.ideal(*slot).contains(&me)
        };
        let held: Vec<SlotId> = slots.filter(is_held).collect();
        let mut missing = Vec::new();
        for slot in held {
            let is_learner = self.map.slot(slot).learner_id() == Some(me);
            let Some(local) = self.local_slot_mut(slot) else { continue };
            if local.damage.is_found() && is_learner && mutant!("a damaged copy given up") {
                local.begin_anew(cx.storage);
            }
            if !local.is_stored() {
                local.note_created();
                missing.push(slot);
            }
        }
        if !missing.is_empty() {
            cx.storage.create(&missing);
        }
    }

    /// Connects to the servers that share a slot with this one, and renews their leases.
    fn connect_by_map(&mut self, cx: &mut Context<'_>) {
        let me = self.me();
        // The same few servers appear in many slots, so they are inserted one by one. `collect`
        // would first sort thousands of duplicates.
        let before = std::mem::take(&mut self.wanted_peers);
        for (_, slot) in self.map.slots().filter(|(_, slot)| slot.is_holder(me)) {
            self.wanted_peers.extend(slot.holders().filter(|id| *id != me));
        }
        for id in self.wanted_peers.difference(&before) {
            self.peers.entry(*id).or_default().health.note_wanted(cx.now);
        }
        // The new map may have removed an accused server, so the next accusation need not wait.
        self.liveness.allow_next_accusation();
        self.close_outdated_sessions(cx);
        self.forget_old_heartbeats(cx);
        self.connect_peers(cx);
        // Leases for the new epochs need renewals that carry the new version, so send renewals as
        // soon as possible.
        let peers: Vec<ServerId> = self.peers.keys().copied().collect();
        for id in peers {
            self.send_urgent_lease_renewal(id, cx);
            self.unblock(id, cx);
        }
    }
}
