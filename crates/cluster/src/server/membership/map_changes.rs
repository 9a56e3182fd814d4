//! Handles new maps: makes them durable, then applies them slot by slot (R9).

use std::sync::Arc;
use std::time::Duration;

use crate::event::{Action, Reply};
use crate::map::Delta;
use crate::map::listed::Slot;
use crate::rules::{hand_over, reconciliation, withdrawals};
use crate::server::replica::{FollowerRole, Phase, Primary, Replica, RoleState};
use crate::server::replication::follower_progress::Follower;
use crate::server::server_machine::{Context, Server};
use crate::storage::Storage;
use crate::types::{Lsn, ServerId, SlotId, Time, Version};

/// How often surplus slots are dropped.
const DROP_EVERY: Duration = Duration::from_secs(1);

impl Server {
    /// Accepts a change of the map from any sender, if it is valid and continues this server's map or the one being stored.
    ///
    /// Changes that arrive while another is being stored are joined into one, so a slow disk is never more than one step
    /// behind. A change that leaves a gap is dropped, and fetched again later.
    pub(in crate::server) fn take_delta(&mut self, delta: Delta, cx: &mut Context<'_>) {
        if delta.to <= self.version() || self.map.check(&delta).is_err() {
            return;
        }
        let Some(persisting) = &self.persisting else {
            if delta.from <= self.version() {
                self.persist(delta, cx);
            }
            return;
        };
        match &mut self.waiting {
            Some(waiting) => waiting.join(delta),
            None if delta.from <= persisting.to && delta.to > persisting.to => {
                self.waiting = Some(delta);
            }
            None => {}
        }
    }

    fn persist(&mut self, delta: Delta, cx: &mut Context<'_>) {
        cx.actions.push(Action::PersistMap(delta.clone()));
        self.persisting = Some(delta);
        self.persisting_since = cx.now;
    }

    pub(in crate::server) fn handle_persisted_map(
        &mut self,
        version: Version,
        cx: &mut Context<'_>,
    ) {
        let Some(delta) = self.persisting.take_if(|delta| delta.to == version) else { return };
        delta.slots.iter().for_each(|(slot, _)| withdrawals::before_epoch(&self.permits, *slot));
        if Arc::make_mut(&mut self.map).apply(&delta).is_ok() {
            cx.actions.push(Action::MapChanged(version));
            if self.ecs.incarnation.is_some() {
                self.put_in_force(&delta, cx);
            }
            self.settle(cx);
        }
        if let Some(next) = self.waiting.take() {
            self.take_delta(next, cx);
        }
    }

    fn put_in_force(&mut self, delta: &Delta, cx: &mut Context<'_>) {
        match delta.ring {
            // With a new ring, all slots that this server will hold are created at once. Otherwise every few slots would cost a
            // sync.
            Some(_) => self.create_held(self.all_slots(), cx),
            None => self.create_held(delta.slots.iter().map(|(slot, _)| *slot), cx),
        }
        for (slot, _) in &delta.slots {
            self.take_role(*slot, cx);
        }
        if delta.ring.is_some() || delta.servers.iter().any(|(_, server)| server.is_stopping) {
            self.touched.extend(self.all_slots());
            self.unsettled.extend(self.all_slots());
        }
        self.connect_by_map(cx);
    }

    /// Takes the role in every slot, because this server is now registered.
    pub(in crate::server) fn take_all_roles(&mut self, cx: &mut Context<'_>) {
        self.permits.withdraw_all();
        self.create_held(self.all_slots(), cx);
        for slot in self.all_slots() {
            self.take_role(slot, cx);
        }
        self.connect_by_map(cx);
    }

    fn all_slots(&self) -> impl Iterator<Item = SlotId> + use<> {
        SlotId::all().take(usize::from(self.map.slot_count()))
    }

    /// Creates the slots in the storage that this server holds or will hold, all in one step. A learner's copy that cannot be read
    /// begins anew (R4).
    fn create_held(&mut self, slots: impl Iterator<Item = SlotId>, cx: &mut Context<'_>) {
        let me = self.me();
        let is_held = |slot: &SlotId| {
            self.map.slot(*slot).is_holder(me) || self.map.ideal(*slot).contains(&me)
        };
        let held: Vec<SlotId> = slots.filter(is_held).collect();
        let mut missing = Vec::new();
        for slot in held {
            let is_learner = self.map.slot(slot).learner_id() == Some(me);
            let Some(replica) = self.replica_mut(slot) else { continue };
            if replica.is_damaged && is_learner {
                replica.begin_anew(cx.storage);
            }
            if !std::mem::replace(&mut replica.is_stored, true) {
                missing.push(slot);
            }
        }
        if !missing.is_empty() {
            cx.storage.create(&missing);
        }
    }

    fn connect_by_map(&mut self, cx: &mut Context<'_>) {
        let me = self.me();
        // The same few servers appear again and again. Collecting all of them first would mean sorting thousands.
        let before = std::mem::take(&mut self.wanted);
        for (_, slot) in self.map.slots().filter(|(_, slot)| slot.is_holder(me)) {
            self.wanted.extend(slot.holders().filter(|id| *id != me));
        }
        for id in self.wanted.difference(&before) {
            self.peers.entry(*id).or_default().health.wanted_at = cx.now;
        }
        // An accused server may have been removed by now, so that others can be accused.
        self.accused_at = None;
        self.leave_old_lives(cx);
        self.forget_old_heartbeats(cx);
        self.connect_peers(cx);
        // Leases for the new epochs need beacons of the new version, so these are sent as soon as possible.
        let peers: Vec<ServerId> = self.peers.keys().copied().collect();
        for id in peers {
            self.send_urgent_beacon(id, cx);
            self.unblock(id, cx);
        }
    }

    /// Takes the role in a slot that the map gives to this server.
    fn take_role(&mut self, slot: SlotId, cx: &mut Context<'_>) {
        let listed = self.map.slot(slot).clone();
        let (me, incarnation) = (self.me(), self.incarnation());
        let Some(replica) = self.replica(slot) else { return };
        if replica.epoch == listed.epoch && replica.role_number > 0 {
            return;
        }
        let is_same_term = replica.term == listed.term && replica.role_number > 0;
        let was_primary = replica.primary().is_some();
        // The slot has a new epoch, so the outcome of the resignation is known.
        self.resigning.remove(&slot);
        self.touched.insert(slot);
        self.unsettled.insert(slot);
        if listed.primary == Some((me, incarnation)) {
            match is_same_term && was_primary {
                true => self.stay_primary(slot, &listed, cx),
                false => self.begin_primary(slot, &listed, cx),
            }
        } else {
            let is_learner = listed.learner == Some((me, incarnation));
            let is_holder = is_learner || listed.backups.contains(&me);
            let primary = listed.primary_id().filter(|_| is_holder);
            self.begin_following(slot, &listed, primary.map(|id| (id, is_learner)), cx);
        }
        if let Some(replica) = self.replica_mut(slot) {
            replica.epoch = listed.epoch;
            replica.term = listed.term;
        }
        self.open_slot(slot, cx);
    }

    /// Becomes a slot's learner or backup, or gives up its role.
    fn begin_following(
        &mut self,
        slot: SlotId,
        listed: &Slot,
        held: Option<(ServerId, bool)>,
        cx: &mut Context<'_>,
    ) {
        self.drop_waiters(usize::from(slot.index()), cx);
        if !mutant!("locks kept in a new term") {
            self.drop_locks(slot, cx);
        }
        let Some(replica) = self.replica_mut(slot) else { return };
        if replica.term != listed.term || replica.as_follower().is_none_or(|h| h.is_learner) {
            replica.listed_at = cx.now;
        }
        replica.role_number += 1;
        let was_primary = replica.primary().is_some();
        let role = |(primary, is_learner)| FollowerRole {
            primary,
            is_learner,
            was_primary,
            has_reads: hand_over::keeps_reads(was_primary),
            has_stopped: false,
        };
        replica.state = held.map_or(RoleState::None, |held| RoleState::Follower(role(held)));
    }

    /// Becomes a slot's primary. It serves nothing until all members are reconciled (R18).
    fn begin_primary(&mut self, slot: SlotId, listed: &Slot, cx: &mut Context<'_>) {
        if !mutant!("locks kept in a new term") {
            self.drop_locks(slot, cx);
        }
        let followers = self.followers(listed, cx.now);
        if let Some(last) = self.replica(slot).and_then(|replica| replica.pending.end()) {
            self.await_sync(slot, last);
        }
        let Some(replica) = self.replica_mut(slot) else { return };
        replica.role_number += 1;
        replica.listed_at = cx.now;
        let last = replica.pending.last().unwrap_or(replica.commit);
        let next = reconciliation::first_counter(listed.term, last);
        replica.state = RoleState::Primary(Box::new(Primary {
            phase: Phase::Reconciling,
            next,
            followers: followers.into_iter().collect(),
            quiet_until: cx.now,
            ..Primary::default()
        }));
    }

    /// Stays a slot's primary, with other members.
    fn stay_primary(&mut self, slot: SlotId, listed: &Slot, cx: &mut Context<'_>) {
        let fresh = self.followers(listed, cx.now);
        let Some(primary) = self.primary_mut(slot) else { return };
        let mut old = std::mem::take(&mut primary.followers);
        for (id, mut follower) in fresh {
            if let Some(before) = old.remove(&id) {
                follower.listed_at = before.listed_at;
            }
            primary.followers.insert(id, follower);
        }
        primary.next = 1;
        // The slot has a new epoch, so the outcome of the request is known.
        primary.requested_change = None;
        primary.leaving_backup = None;
        if let Phase::HandingOver { .. } = primary.phase {
            primary.phase = Phase::Serving;
        }
    }

    fn followers(&mut self, listed: &Slot, now: Time) -> Vec<(ServerId, Follower)> {
        let me = self.me();
        let learner = listed.learner_id();
        let others: Vec<ServerId> = listed.holders().filter(|id| *id != me).collect();
        let follower = |id: ServerId| {
            let follower = Follower::new(learner == Some(id), now);
            (id, Follower { life: self.next_number(), ..follower })
        };
        others.into_iter().map(follower).collect()
    }

    /// Replies to all operations that wait for a record of the slot. Their outcome is unknown here.
    pub(in crate::server) fn drop_waiters(&mut self, index: usize, cx: &mut Context<'_>) {
        let primary = self.replicas.get_mut(index).and_then(Replica::primary_mut);
        let Some(primary) = primary else { return };
        for waiter in std::mem::take(&mut primary.waiters).into_all() {
            cx.actions.push(Action::Reply(waiter.op, waiter.reply.given_up()));
        }
    }

    /// Records a slot whose copy on this server is surplus, because all the servers that the ring asks for hold it.
    pub(in crate::server) fn note_surplus(&mut self, slot: SlotId) {
        if self.is_surplus(slot) {
            self.surplus.insert(slot);
        }
    }

    fn is_surplus(&self, slot: SlotId) -> bool {
        let me = self.me();
        let (listed, ideal) = (self.map.slot(slot), self.map.ideal(slot));
        // A server that was given up in a recovery may have records that no other has.
        let is_elsewhere = listed.primary.is_some()
            && !listed.former.contains(&me)
            && !ideal.is_empty()
            && ideal.iter().all(|id| listed.is_member(*id))
            && !listed.is_holder(me)
            && !ideal.contains(&me);
        let is_here =
            |replica: &Replica| replica.is_stored && matches!(replica.state, RoleState::None);
        is_elsewhere && self.replica(slot).is_some_and(is_here)
    }

    /// Drops the surplus copies (R6), after a while, because a slot may come back while data moves.
    pub(in crate::server) fn drop_surplus(&mut self, cx: &mut Context<'_>) {
        if cx.now.since(self.dropped_at) < DROP_EVERY {
            return;
        }
        self.dropped_at = cx.now;
        self.drop_surplus_now(cx);
    }

    pub(in crate::server) fn drop_surplus_now(&mut self, cx: &mut Context<'_>) {
        let mut dropped = Vec::new();
        while let Some(slot) = self.surplus.pop_first() {
            // This server may hold the slot again.
            if !self.is_surplus(slot) {
                continue;
            }
            if let Some(replica) = self.replica_mut(slot) {
                replica.forget_data();
                replica.is_stored = false;
                dropped.push(slot);
            }
        }
        if !dropped.is_empty() {
            cx.storage.drop_slots(&dropped);
        }
    }
}

impl Replica {
    /// Loads the state that the storage has recovered.
    pub(in crate::server) fn recover(&mut self, storage: &dyn Storage) {
        self.is_stored = true;
        self.commit = storage.commit_point(self.slot);
        self.held = self.commit;
        let position = storage.appended();
        for info in storage.pending(self.slot) {
            self.pending.insert(info, position);
        }
    }

    /// Resets the replica to an empty copy.
    pub(in crate::server) fn forget_data(&mut self) {
        self.commit = Lsn(0);
        self.held = Lsn(0);
        self.request_floor = Lsn(0);
        self.is_damaged = false;
        self.is_unfinished = false;
        self.pending = Default::default();
    }
}

impl Reply {
    /// Returns whether the reply only reports what is stored.
    #[must_use]
    pub fn is_reading(&self) -> bool {
        match self {
            Self::Value(_) | Self::Missing | Self::ConditionFailed(_) => true,
            Self::Updated { has_written, .. } | Self::Answered { has_written, .. } => !has_written,
            _ => false,
        }
    }

    /// Returns the reply if the server can no longer follow its record, or could not write it. A write's outcome is unknown. A
    /// reply that reports no write becomes a refusal.
    #[must_use]
    pub fn given_up(self) -> Self {
        match self {
            Self::Stored(_)
            | Self::Replaced(_)
            | Self::Deleted
            | Self::Updated { has_written: true, .. }
            | Self::Answered { has_written: true, .. }
            | Self::Unknown => Self::Unknown,
            Self::Value(_)
            | Self::Missing
            | Self::ConditionFailed(_)
            | Self::Updated { has_written: false, .. }
            | Self::Answered { has_written: false, .. }
            | Self::Refused(_) => Self::Refused(crate::event::Refusal::Stopped),
        }
    }
}
