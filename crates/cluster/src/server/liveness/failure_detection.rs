//! Accuses servers that are silent, do not hear this one, or are stalled (R15, R16, R21, R27).
//!
//! A backup accuses its primary, and a primary its backups. This is checked many times a second. To
//! keep that cheap, only some slots are checked:
//!
//! | slots | checked |
//! |---|---|
//! | this server is primary, and a member is missing, surplus or not connected | always |
//! | this server is primary, and a follower has not sent an acknowledgement or an answer yet | always |
//! | all | while a peer is stalled, has been silent, or has not heard this server, for two beacons |

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::config::Config;
use crate::event::{Action, Cause};
use crate::message::Change;
use crate::rules::{accusations, membership};
use crate::server::peer::Peer;
use crate::server::replica::{Phase, Primary};
use crate::server::replication::follower_progress::{Follower, Stage};
use crate::server::server_machine::{Context, Server};
use crate::types::{ServerId, SlotId, Time};

/// How often peers are checked.
const JUDGE_EVERY: Duration = Duration::from_millis(40);

impl Server {
    /// Checks the peers and the slots that need changes.
    pub(in crate::server) fn detect_failures(&mut self, cx: &mut Context<'_>) {
        if cx.now.since(self.judged_at) < JUDGE_EVERY && !self.has_gone_since_judged(cx.now) {
            return;
        }
        self.judged_at = cx.now;
        self.judge_progress(cx.now);
        self.begin_moving(cx.now);
        self.touch_unsettled(cx);
        let slots = self.judged_slots(cx.now);
        self.mark_suspects(&slots, cx.now);
        if !self.ecs.is_ready() || !self.can_work(cx.now) || self.is_disk_hung() {
            return;
        }
        // A stopping server would take the only complete copy with it (R58).
        let may_accuse = !self.is_stopping() || mutant!("a stopping server accuses");
        if may_accuse && let Some(patience) = self.patience(cx.now) {
            let mut accused = self.accuse_primaries(&slots, patience, cx.now);
            accused.append(&mut self.accuse_backups(&slots, patience, cx.now));
            accused.into_iter().for_each(|(id, cause)| self.note_accusation(id, cause, cx));
        }
        self.resign(cx.now);
    }

    /// Returns whether a peer that refuses connections may be accused now, and could not at the last
    /// check. Clients wait for that.
    fn has_gone_since_judged(&self, now: Time) -> bool {
        let mut refusing = self.peers.iter().filter(|(_, peer)| peer.health.is_refusing);
        refusing.any(|(id, peer)| {
            let lease = peer.health.terms.map(|terms| terms.lease).unwrap_or_default();
            let is_gone = |at| self.silence(*id, Time(0), at).0 >= Config::with_margin(lease);
            is_gone(now) && !is_gone(self.judged_at)
        })
    }

    /// Checks the slots that may need changes by this primary.
    fn touch_unsettled(&mut self, cx: &mut Context<'_>) {
        let slots: Vec<SlotId> = self.unsettled.iter().collect();
        for slot in slots {
            if self.is_settled(slot) {
                self.unsettled.remove(slot);
                continue;
            }
            self.give_up(slot, cx.now);
            // A follower that refused a message may know the new epoch by now.
            self.open_slot(slot, cx);
            self.touched.insert(slot);
        }
    }

    /// Returns whether this server has nothing to do for a slot as its primary.
    pub(in crate::server) fn is_settled(&self, slot: SlotId) -> bool {
        let is_at_rest = |primary: &Primary| {
            let mut followers = primary.followers.values();
            primary.phase == Phase::Serving
                && primary.leaving_backup.is_none()
                && followers.all(|follower| !matches!(follower.stage, Stage::Away))
        };
        let Some(primary) = self.primary(slot) else { return true };
        let is_any_stopping = self.map.slot(slot).members().any(|id| self.map.is_stopping(id));
        is_at_rest(primary) && self.map.is_ideal(slot) && !is_any_stopping
    }

    /// Returns the slots to check: all while a peer is not well, otherwise those with missing answers.
    fn judged_slots(&mut self, now: Time) -> Vec<SlotId> {
        let is_broken = |at: Time| now.since(at) >= self.config.stall;
        let is_well =
            |peer: &Peer| peer.health.is_well && !peer.health.broken_at.is_some_and(is_broken);
        let is_calm =
            |id: &ServerId| self.peers.get(id).is_some_and(is_well) && !self.is_missed(*id, now);
        if !self.wanted.iter().all(is_calm) {
            return self.replicas.iter().map(|replica| replica.slot).collect();
        }
        let (owed, done): (Vec<SlotId>, Vec<SlotId>) =
            self.owed.iter().partition(|slot| self.is_owed(*slot));
        done.into_iter().for_each(|slot| self.owed.remove(slot));
        owed
    }

    /// Returns whether an acknowledgement or an answer of a follower is missing.
    pub(in crate::server) fn is_owed(&self, slot: SlotId) -> bool {
        let is_owed =
            |primary: &Primary| primary.followers.values().any(|f| f.owes_since.is_some());
        self.primary(slot).is_some_and(is_owed)
    }

    /// Returns whether a peer was silent, or did not hear this server, for two beacons. No server is
    /// accused after a shorter silence (see [`Config::check`]).
    pub(in crate::server) fn is_missed(&self, id: ServerId, now: Time) -> bool {
        let missed_after = self.config.beacon_every * 2;
        let (silence, was_heard) = self.silence(id, Time(0), now);
        !was_heard || silence >= missed_after || self.deafness(id, Time(0), now) >= missed_after
    }

    /// Finds the backups that do not answer or do not hear this server. They get no read leases (R21).
    fn mark_suspects(&mut self, slots: &[SlotId], now: Time) {
        let primaries = slots.iter().filter_map(|slot| self.replica(*slot)?.primary());
        let useless =
            primaries.flat_map(|primary| primary.followers.iter()).filter(|(id, follower)| {
                !follower.is_learner
                    && self.why_useless(**id, follower, Duration::ZERO, now).is_some()
            });
        let useless: BTreeSet<ServerId> = useless.map(|(id, _)| *id).collect();
        for (id, peer) in &mut self.peers {
            peer.is_suspect = useless.contains(id);
        }
    }

    /// Returns why a backup is of no use to this primary even if it is heard.
    fn why_useless(
        &self,
        id: ServerId,
        follower: &Follower,
        patience: Duration,
        now: Time,
    ) -> Option<Cause> {
        let deafness = self.deafness(id, follower.listed_at, now);
        let deaf = (deafness >= self.deaf_max() + patience).then_some(Cause::Deaf(deafness));
        deaf.or_else(|| self.unanswered_for((id, follower), patience, now).map(Cause::Unanswered))
    }

    /// Returns how long a peer has been silent since `listed_at`, and whether it was heard since then.
    pub(in crate::server) fn silence(
        &self,
        id: ServerId,
        listed_at: Time,
        now: Time,
    ) -> (Duration, bool) {
        let heard_at = self.peers.get(&id).and_then(Peer::heard_at);
        let was_heard = heard_at.is_some_and(|at| at >= listed_at);
        (accusations::silence(heard_at, listed_at, (&self.pauses, now)), was_heard)
    }

    /// Returns how long a peer has not heard this server, as its echoes show.
    fn deafness(&self, id: ServerId, listed_at: Time, now: Time) -> Duration {
        let echoed_at = self.peers.get(&id).and_then(Peer::echoed_at);
        accusations::deafness(echoed_at, listed_at, (&self.pauses, now))
    }

    /// Returns how long a backup may be deaf before it is removed: a little less than the time after which it would accuse this
    /// healthy primary (R15).
    fn deaf_max(&self) -> Duration {
        let before = self.config.grace.saturating_sub(self.config.beacon_every);
        before.max(self.config.silence_max)
    }

    /// As a backup, requests that failed primaries are replaced. Returns which, and why (R15).
    fn accuse_primaries(
        &mut self,
        slots: &[SlotId],
        patience: Duration,
        now: Time,
    ) -> BTreeMap<ServerId, Cause> {
        let (mut accused, mut changes) = (BTreeMap::new(), Vec::new());
        for replica in slots.iter().filter_map(|slot| self.replica(*slot)) {
            let role = replica.as_follower().filter(|role| !role.is_learner);
            let Some(id) = role.map(|role| role.primary) else { continue };
            if let Some(cause) = self.why_replace(id, replica.listed_at, patience, now) {
                accused.insert(id, cause);
                changes.push(Change::Depose { slot: replica.slot, epoch: replica.epoch });
            }
        }
        self.loose.append(&mut changes);
        accused
    }

    /// Returns why a primary must be replaced, once its leases from this server have ended (R27).
    fn why_replace(
        &self,
        id: ServerId,
        listed_at: Time,
        patience: Duration,
        now: Time,
    ) -> Option<Cause> {
        let peer = self.peers.get(&id);
        if peer.is_some_and(|peer| peer.accused.is_some()) || !self.can_work_for(id, now) {
            return None;
        }
        let is_lease_over = peer.is_none_or(|peer| peer.lease.is_primary_over(now));
        let (silence, _) = self.silence(id, listed_at, now);
        if silence >= accusations::grace(&self.config) + patience {
            let is_over = is_lease_over || !self.has_terms(id);
            return is_over.then_some(Cause::Silent(silence));
        }
        let health = &peer?.health;
        let lease = accusations::awaited_lease(health.terms?.lease, self.config.lease);
        let is_gone = health.is_refusing && accusations::is_gone(silence, lease, patience);
        let cause = if is_gone { Cause::Gone(silence) } else { health.stall? };
        let is_new = accusations::is_new_member(now.since(listed_at), self.config.grace);
        (accusations::are_grants_over(is_lease_over) && !is_new).then_some(cause)
    }

    /// As a primary, requests the removal of failed backups. Returns which, and why (R15).
    fn accuse_backups(
        &mut self,
        slots: &[SlotId],
        patience: Duration,
        now: Time,
    ) -> BTreeMap<ServerId, Cause> {
        let mut removals = Vec::new();
        for replica in slots.iter().filter_map(|slot| self.replica(*slot)) {
            let Some(primary) =
                replica.primary().filter(|primary| primary.requested_change.is_none())
            else {
                continue;
            };
            let mut members = primary.followers.iter().filter(|(_, follower)| !follower.is_learner);
            let due = members.find_map(|(id, follower)| {
                Some((*id, self.why_remove(*id, follower, patience, now)?))
            });
            removals.extend(due.map(|due| (replica.slot, replica.epoch, due)));
        }
        for (slot, epoch, (member, _)) in removals.iter().copied() {
            self.request_change(slot, Change::Remove { slot, epoch, member });
        }
        removals.into_iter().map(|(_, _, due)| due).collect()
    }

    /// Returns why a backup must be removed, once its read leases have ended (R21, R27).
    fn why_remove(
        &self,
        id: ServerId,
        follower: &Follower,
        patience: Duration,
        now: Time,
    ) -> Option<Cause> {
        let cause = self.why_failed(id, follower, patience, now)?;
        let peer = self.peers.get(&id);
        let margin = match (cause, peer.and_then(|peer| peer.health.terms)) {
            (Cause::Gone(_), Some(terms)) => {
                Config::with_margin(terms.read_lease) - terms.read_lease
            }
            _ => self.config.silence_max.saturating_sub(self.config.read_lease),
        };
        let is_over = |peer: &Peer| peer.lease.is_read_over(now, margin);
        let is_read_over = membership::are_reads_over(peer.is_none_or(is_over));
        // A backup may still have a read lease from the previous primary. This server does not know that lease, but it has ended
        // after a full grace (R21).
        let listed_for = now.since(follower.listed_at);
        let is_old_grant_over = membership::are_old_reads_over(listed_for, self.config.grace);
        (is_read_over && is_old_grant_over && self.can_work_for(id, now)).then_some(cause)
    }

    /// Returns why a backup counts as failed, whatever its leases.
    fn why_failed(
        &self,
        id: ServerId,
        follower: &Follower,
        patience: Duration,
        now: Time,
    ) -> Option<Cause> {
        let (silence, was_heard) = self.silence(id, follower.listed_at, now);
        let peer = self.peers.get(&id);
        let refusing = peer.map(|peer| &peer.health).filter(|health| health.is_refusing);
        let terms = refusing.and_then(|health| health.terms);
        if terms.is_some_and(|terms| accusations::is_gone(silence, terms.read_lease, patience)) {
            return Some(Cause::Gone(silence));
        }
        let is_soon = was_heard && patience.is_zero();
        let silence_max = if is_soon { self.config.silence_max } else { self.config.grace };
        if silence >= silence_max + patience {
            return Some(Cause::Silent(silence));
        }
        let useless = || self.why_useless(id, follower, patience, now);
        peer?.health.stall.or_else(|| peer?.is_suspect.then(useless)?)
    }

    /// Records that a peer is accused in the next request. It gets no more leases (R15).
    fn note_accusation(&mut self, id: ServerId, cause: Cause, cx: &mut Context<'_>) {
        let peer = self.peers.entry(id).or_default();
        peer.accused = Some(self.ecs.next_number());
        if cause.is_stall() && peer.health.terms.is_some() {
            peer.health.begin_quarantine(cx.now);
        }
        self.accused_at = Some(cx.now);
        cx.actions.push(Action::Accused { peer: id, cause });
    }

    /// Returns how much longer than usual this server waits before it accuses others, or `None` if it must not accuse now.
    ///
    /// A server that hears none of several others, or is heard by none, is probably cut off itself. It gives them more time
    /// (R15). If the ECS did not believe it, it waits before it asks again.
    fn patience(&self, now: Time) -> Option<Duration> {
        // The others may have fallen silent at slightly different times, within a few beacons.
        let is_silent = |id: &ServerId| {
            let (silence, was_heard) = self.silence(*id, Time(0), now);
            !was_heard || silence >= self.config.silence_max / 2
        };
        let is_deaf = |id: &ServerId| self.deafness(*id, Time(0), now) >= self.config.silence_max;
        let mut wanted = self.wanted.iter();
        let is_cut_off = wanted.clone().all(is_silent) || wanted.all(is_deaf);
        if self.wanted.len() < 2 || !accusations::is_own_fault(is_cut_off) {
            return Some(Duration::ZERO);
        }
        let is_soon = self.accused_at.is_some_and(|at| now.since(at) < self.config.grace);
        (!is_soon).then_some(self.config.silence_max)
    }
}
