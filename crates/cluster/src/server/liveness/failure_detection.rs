//! Gets a failed server removed from its slots, because their writes wait for every member. To
//! *accuse* a peer is to ask the ECS for its removal. A server accuses a peer that is silent, does
//! not hear the server, or is stalled (R15, R16, R21, R27).
//!
//! A replica accuses its primary, and a primary its replicas. This is checked many times a second.
//! To keep that cheap, only some slots are checked:
//!
//! | slots | checked |
//! |---|---|
//! | this server is primary, and a member is missing, surplus or not connected | always |
//! | this server is primary, and a secondary has not sent an acknowledgement or an answer yet | always |
//! | all | while a peer is stalled or owes an overdue answer, or its data connection has long been broken |
//! | all | while a peer has been silent, or has not heard this server, for two intervals of lease renewals |
//!
//! Silence counts only while this server was running. After its start, and as a new member, a
//! server waits a full failure timeout before it accuses anybody. Neither a refused connection nor
//! a stall shortens that wait, because a lease from the server's previous incarnation may still be
//! valid (R27). A server with several peers that hears none of them waits 0.6 s longer. So if two
//! of three servers die at once, the third accuses them after 1.6 s.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::config::Config;
use crate::event::{Action, Cause};
use crate::rules::{accusations, membership};
use crate::server::peer::Peer;
use crate::server::replication::{LocalSlot, Secondary};
use crate::server::server_machine::{Context, Server};
use crate::types::{ServerId, SlotId, Time};

/// How often peers are checked.
const CHECK_EVERY: Duration = Duration::from_millis(40);

impl Server {
    /// Checks the peers and the slots that need changes.
    pub(crate) fn detect_failures(&mut self, cx: &mut Context<'_>) {
        if cx.now.since(self.liveness.checked_at) < CHECK_EVERY
            && !self.has_gone_since_check(cx.now)
        {
            return;
        }
        self.liveness.checked_at = cx.now;
        self.check_progress(cx.now);
        self.begin_moving(cx.now);
        self.touch_unsettled(cx);
        let slots = self.slots_to_check(cx.now);
        self.mark_suspects(&slots, cx.now);

        // A server that is itself unable to work accuses nobody.
        if !self.membership.can_request_changes() || !self.can_work(cx.now) || self.is_disk_hung() {
            return;
        }
        // A stopping server accuses nobody either. If it got the others removed, it would exit with
        // the only complete copy (R58).
        let may_accuse = !self.is_stopping() || mutant!("a stopping server accuses");
        if may_accuse && let Some(extra_wait) = self.extra_wait(cx.now) {
            let mut accused = self.accuse_primaries(&slots, extra_wait, cx);
            accused.append(&mut self.accuse_replicas(&slots, extra_wait, cx));
            for (id, cause) in accused {
                self.note_accusation(id, cause, cx);
            }
        }
        self.resign(cx.now);
    }

    /// Returns whether a peer that refuses connections has just become accusable: since the last
    /// check, its silence has outlasted its lease and the margin. The next check then runs early,
    /// because clients wait for the accusation.
    fn has_gone_since_check(&self, now: Time) -> bool {
        let mut refusing = self.peers.iter().filter(|(_, peer)| peer.health.is_refusing);
        refusing.any(|(id, peer)| {
            let lease = peer.health.terms.map(|terms| terms.lease).unwrap_or_default();
            let is_gone = |at| self.silence(*id, Time(0), at) >= Config::with_margin(lease);
            is_gone(now) && !is_gone(self.liveness.checked_at)
        })
    }

    /// Returns the slots to check: all slots while any peer is unhealthy, otherwise those with
    /// missing answers.
    fn slots_to_check(&mut self, now: Time) -> Vec<SlotId> {
        let is_broken = |at: Time| now.since(at) >= self.config.stall;
        let is_well =
            |peer: &Peer| peer.health.is_well && !peer.health.broken_at.is_some_and(is_broken);
        let is_calm =
            |id: &ServerId| self.peers.get(id).is_some_and(is_well) && !self.is_missed(*id, now);
        if !self.wanted_peers.iter().all(is_calm) {
            return self.local_slots.iter().map(LocalSlot::slot).collect();
        }
        self.slots_with_missing_answers()
    }

    /// Finds the replicas that do not answer or do not hear this server. They get no read leases
    /// (R21).
    fn mark_suspects(&mut self, slots: &[SlotId], now: Time) {
        let mut useless = BTreeSet::new();
        for primary in slots.iter().filter_map(|slot| self.primary(*slot)) {
            for (id, secondary) in primary.secondaries.members() {
                if self.why_useless(*id, secondary, Duration::ZERO, now).is_some() {
                    useless.insert(*id);
                }
            }
        }
        for (id, peer) in &mut self.peers {
            peer.health.is_suspect = useless.contains(id);
        }
    }

    /// Returns why a replica is of no use to this primary, even if the primary hears it: the
    /// replica does not hear the primary, or does not answer.
    fn why_useless(
        &self,
        id: ServerId,
        secondary: &Secondary,
        extra_wait: Duration,
        now: Time,
    ) -> Option<Cause> {
        let deafness = self.deafness(id, secondary.listed_at(), now);
        if deafness >= self.deaf_max() + extra_wait {
            return Some(Cause::Deaf(deafness));
        }
        self.unanswered_for(id, secondary, extra_wait, now).map(Cause::Unanswered)
    }

    /// Returns how long a replica may fail to hear this server before it is removed: a little less
    /// than the failure timeout, after which the replica would accuse this healthy primary (R15).
    fn deaf_max(&self) -> Duration {
        let before = self.config.grace.saturating_sub(self.config.beacon_every);
        before.max(self.config.silence_max)
    }

    /// As a replica, requests the replacement of failed primaries. Returns the accused primaries,
    /// each with the cause (R15).
    fn accuse_primaries(
        &mut self,
        slots: &[SlotId],
        extra_wait: Duration,
        cx: &Context<'_>,
    ) -> BTreeMap<ServerId, Cause> {
        let now = cx.now;
        let mut accused = BTreeMap::new();
        for &slot in slots {
            if let Some(local) = self.local_slot(slot)
                && let Some(role) = local.as_secondary()
                && !role.is_learner
                && self.can_do_without(slot, role.primary, cx)
                && let Some(cause) =
                    self.why_replace(role.primary, local.listed_at(), extra_wait, now)
            {
                accused.insert(role.primary, cause);
                self.request_new_primary(slot, local.epoch());
            }
        }
        accused
    }

    /// Returns whether this server may continue without `member`. It may not if it would be left
    /// alone with a doubtful copy. A copy is doubtful if it is damaged and has not been compared
    /// with another yet (R81), or if it may have been restored from an old disk image (R100).
    fn can_do_without(&self, slot: SlotId, member: ServerId, cx: &Context<'_>) -> bool {
        !self.needs_to_compare_with(slot, member, cx.now)
            && !self.awaits_return_of(slot, member, cx)
    }

    /// Returns why a primary must be replaced, or `None` if it must not be accused now. The leases
    /// that this server has granted to it must have ended first (R27).
    fn why_replace(
        &self,
        id: ServerId,
        listed_at: Time,
        extra_wait: Duration,
        now: Time,
    ) -> Option<Cause> {
        let peer = self.peers.get(&id);
        if peer.is_some_and(|peer| peer.health.accusation.is_some()) || !self.can_work(now) {
            return None;
        }

        // A primary that was silent for the failure timeout is replaced.
        let is_lease_over = peer.is_none_or(|peer| peer.lease.is_primary_over(now));
        let silence = self.silence(id, listed_at, now);
        if silence >= accusations::grace(&self.config) + extra_wait {
            return is_lease_over.then_some(Cause::Silent(silence));
        }

        // A primary that refuses connections or is stalled can be replaced sooner.
        let health = &peer?.health;
        let lease = accusations::awaited_lease(health.terms?.lease, self.config.lease);
        let is_gone = health.is_refusing && accusations::is_gone(silence, lease, extra_wait);
        let cause = if is_gone { Cause::Gone(silence) } else { health.stall? };
        let is_new = accusations::is_new_member(now.since(listed_at), self.config.grace);
        (accusations::are_grants_over(is_lease_over) && !is_new).then_some(cause)
    }

    /// As a primary, requests the removal of failed replicas. Returns the accused replicas, each
    /// with the cause (R15).
    fn accuse_replicas(
        &mut self,
        slots: &[SlotId],
        extra_wait: Duration,
        cx: &Context<'_>,
    ) -> BTreeMap<ServerId, Cause> {
        let now = cx.now;
        let mut accused = BTreeMap::new();
        for &slot in slots {
            let Some(local) = self.local_slot(slot) else { continue };
            let Some(primary) = local.primary() else { continue };
            // Skip the slot while another change is in flight, because a slot's members change one
            // at a time.
            if primary.moves.awaits_outcome() {
                continue;
            }
            let failed = primary.secondaries.members().find_map(|(id, secondary)| {
                let cause = self.why_remove(*id, secondary, extra_wait, now)?;
                self.can_do_without(slot, *id, cx).then_some((*id, cause))
            });
            if let Some((member, cause)) = failed {
                accused.insert(member, cause);
                self.request_change(slot, self.removal_of(slot, member));
            }
        }
        accused
    }

    /// Returns why a replica must be removed, once its read leases have ended (R21, R27).
    fn why_remove(
        &self,
        id: ServerId,
        secondary: &Secondary,
        extra_wait: Duration,
        now: Time,
    ) -> Option<Cause> {
        let cause = self.why_failed(id, secondary, extra_wait, now)?;
        let peer = self.peers.get(&id);
        let margin = match (cause, peer.and_then(|peer| peer.health.terms)) {
            (Cause::Gone(_), Some(terms)) => {
                Config::with_margin(terms.read_lease) - terms.read_lease
            }
            _ => self.config.silence_max.saturating_sub(self.config.read_lease),
        };
        let is_over = |peer: &Peer| peer.lease.is_read_over(now, margin);
        let is_read_over = membership::are_reads_over(peer.is_none_or(is_over));
        // A replica may still have a read lease from the previous primary. This server does not
        // know that lease, but it has ended after a full failure timeout (R21).
        let listed_for = now.since(secondary.listed_at());
        let is_old_grant_over = membership::are_old_reads_over(listed_for, self.config.grace);
        (is_read_over && is_old_grant_over && self.can_work(now)).then_some(cause)
    }

    /// Returns why a replica counts as failed, regardless of its leases.
    fn why_failed(
        &self,
        id: ServerId,
        secondary: &Secondary,
        extra_wait: Duration,
        now: Time,
    ) -> Option<Cause> {
        // A replica whose process has ended refuses connections.
        let silence = self.silence(id, secondary.listed_at(), now);
        let peer = self.peers.get(&id);
        let refusing = peer.map(|peer| &peer.health).filter(|health| health.is_refusing);
        let terms = refusing.and_then(|health| health.terms);
        if terms.is_some_and(|terms| accusations::is_gone(silence, terms.read_lease, extra_wait)) {
            return Some(Cause::Gone(silence));
        }

        // A replica that was heard since the map listed it gets the shorter timeout, unless this
        // server seems to be cut off itself.
        let is_soon = self.was_heard_since(id, secondary.listed_at()) && extra_wait.is_zero();
        let silence_max = if is_soon { self.config.silence_max } else { self.config.grace };
        if silence >= silence_max + extra_wait {
            return Some(Cause::Silent(silence));
        }

        // The replica is heard, but it may be stalled, or may not hear this server.
        let health = &peer?.health;
        if health.is_suspect && !health.is_stalled() {
            return self.why_useless(id, secondary, extra_wait, now);
        }
        health.stall
    }

    /// Records that a peer is accused in the next request. The peer gets no leases until the
    /// outcome is known (R15).
    fn note_accusation(&mut self, id: ServerId, cause: Cause, cx: &mut Context<'_>) {
        let peer = self.peers.entry(id).or_default();
        peer.health.accusation = Some(self.membership.next_request_number());
        if cause.is_stall() && peer.health.terms.is_some() {
            peer.health.begin_quarantine(cx.now);
        }
        self.liveness.accused_at = Some(cx.now);
        cx.actions.push(Action::Accused { peer: id, cause });
    }

    /// Grants leases again to accused peers, once the outcome of the accusation is known (R15).
    pub(crate) fn forget_settled_accusations(&mut self) {
        for peer in self.peers.values_mut() {
            if peer.health.accusation.is_some_and(|number| self.membership.knows_outcome(number)) {
                peer.health.accusation = None;
            }
        }
    }

    /// Returns how much longer than usual this server waits before it accuses others, or `None` if
    /// it must not accuse now.
    ///
    /// A server with several peers is probably cut off itself if it hears none of them, or if none
    /// of them hears it. So it gives the peers more time (R15). After an accusation, such a server
    /// makes no other until a new map arrives or the failure timeout has passed.
    fn extra_wait(&self, now: Time) -> Option<Duration> {
        // Count a peer as silent after half the limit, because the peers may have fallen silent a
        // few lease renewals apart.
        let is_silent =
            |id: &ServerId| !self.was_heard_within(*id, self.config.silence_max / 2, now);
        let is_deaf = |id: &ServerId| self.deafness(*id, Time(0), now) >= self.config.silence_max;
        let is_cut_off =
            self.wanted_peers.iter().all(is_silent) || self.wanted_peers.iter().all(is_deaf);
        if self.wanted_peers.len() < 2 || !accusations::is_own_fault(is_cut_off) {
            return Some(Duration::ZERO);
        }
        let has_just_accused =
            self.liveness.accused_at.is_some_and(|at| now.since(at) < self.config.grace);
        if has_just_accused { None } else { Some(self.config.silence_max) }
    }
}
