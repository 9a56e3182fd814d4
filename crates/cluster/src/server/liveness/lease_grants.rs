//! Beacons: the messages that carry leases between servers that share slots (R13 to R15, R27).

use std::collections::BTreeMap;

use crate::config::Config;
use crate::event::Action;
use crate::message::{Beacon, Message};
use crate::rules::{accusations, lease_terms};
use crate::server::liveness::lease::Grant;
use crate::server::peer::Peer;
use crate::server::server_machine::{Context, Server};
use crate::types::{Incarnation, ServerId, Time, Version};

/// After a change of the map, the next beacon waits only this part of the usual interval. Changes in a row share one.
const URGENT_PART: u32 = 4;

impl Server {
    pub(in crate::server) fn handle_beacon(
        &mut self,
        (id, incarnation): (ServerId, Incarnation),
        beacon: Beacon,
        arrived_at: Time,
        cx: &mut Context<'_>,
    ) {
        let (own, at) = (self.incarnation(), self.version());
        self.watch_clock((id, incarnation), beacon.sent_at, arrived_at);
        let Some(peer) = self.peers.get_mut(&id) else { return };
        peer.lease.note_beacon(arrived_at, incarnation, beacon.sent_at);
        peer.version = peer.version.max(beacon.version);
        peer.is_full = beacon.is_full;
        let version = beacon.version;
        let is_trusted = |sent_at: Time| self.standstill.is_trusted(sent_at);
        let echo = beacon.echo.filter(|(life, sent_at)| *life == own && is_trusted(*sent_at));
        if let Some((_, sent_at)) = echo {
            let sent_at = lease_terms::began_at(sent_at, cx.now);
            let (is_primary, is_read) = (beacon.is_grant, beacon.is_read_grant);
            let leases = beacon.leases;
            let lasting = lease_terms::remembered_for(&self.config);
            let grant = Grant { sent_at, version, is_primary, is_read, leases };
            peer.lease.add_grant(grant, at, (cx.now, lasting));
            self.has_new_lease = true;
        }
        self.pull_if_behind(id, version, cx);
        self.answer_beacon(id, cx);
    }

    /// Answers a beacon at once, unless one was sent very recently. This renews leases in time on busy machines. It does not happen
    /// while ticks are missing, because the beacons would then hide that this server hangs (R16).
    fn answer_beacon(&mut self, id: ServerId, cx: &mut Context<'_>) {
        let every = self.config.beacon_every;
        let is_ticking = self.ticked_at.is_some_and(|at| cx.now.since(at) < every * 2);
        let last = self.peers.get(&id).and_then(|peer| peer.beacon_at);
        if is_ticking && last.is_some_and(|at| cx.now.since(at) >= every / 2) {
            self.send_beacon(id, cx);
        }
    }

    pub(in crate::server) fn send_beacons(&mut self, cx: &mut Context<'_>) {
        let every = self.config.beacon_every;
        let is_due = |peer: &Peer| {
            let wait = if peer.is_beacon_urgent { every / URGENT_PART } else { every };
            peer.beacon_at.is_none_or(|at| cx.now.since(at) >= wait)
        };
        let due: Vec<ServerId> =
            self.peers.iter().filter(|(_, peer)| is_due(peer)).map(|(id, _)| *id).collect();
        for id in due {
            self.send_beacon(id, cx);
        }
    }

    /// Sends a beacon at once because the map has changed, unless one was sent very recently.
    pub(in crate::server) fn send_urgent_beacon(&mut self, id: ServerId, cx: &mut Context<'_>) {
        let wait = self.config.beacon_every / URGENT_PART;
        let Some(peer) = self.peers.get_mut(&id) else { return };
        match peer.beacon_at.is_some_and(|at| cx.now.since(at) < wait) {
            true => peer.is_beacon_urgent = true,
            false => self.send_beacon(id, cx),
        }
    }

    pub(in crate::server) fn send_beacon(&mut self, id: ServerId, cx: &mut Context<'_>) {
        if !self.can_work_for(id, cx.now) {
            return;
        }
        let (is_grant, is_read_grant) = self.grants(id, cx.now);
        let (version, lease) = (self.version(), self.config.lease);
        let held = |peer: &Peer| peer.lease.primary_version(cx.now, lease, version);
        let leases: BTreeMap<ServerId, Version> =
            self.peers.iter().filter_map(|(id, peer)| Some((*id, held(peer)?))).collect();
        let is_full = cx.storage.is_full();
        let listed = self.map.servers().get(&id).map(|server| server.incarnation);
        let Some(peer) = self.peers.get_mut(&id) else { return };
        let link = peer.health.link.filter(|it| it.is_connected).map(|it| it.link);
        if link.is_none() && peer.outward.as_ref().is_none_or(|outward| !outward.is_connected) {
            return;
        }
        peer.beacon_at = Some(cx.now);
        peer.is_beacon_urgent = false;
        let echo = peer.lease.echo();
        // The terms are those of the life in the map. Another one relies on the grace.
        let terms = peer.health.terms.filter(|_| echo.map(|(life, _)| life) == listed);
        if is_grant {
            let awaited = terms.map(|terms| accusations::awaited_lease(terms.lease, lease));
            peer.lease.note_grant(awaited.map_or(self.config.grace, Config::with_margin));
        }
        if is_read_grant {
            peer.lease.note_read_grant(terms.map_or(self.config.read_lease, |it| it.read_lease));
        }
        let sent_at = cx.now;
        let beacon = Beacon { sent_at, echo, is_grant, is_read_grant, version, leases, is_full };
        if let Some(link) = link {
            return cx.actions.push(Action::SendBeacon(link, beacon));
        }
        self.send(id, Message::Beacon(beacon), cx);
    }

    /// Returns whether a peer is granted a primary lease, and a read lease.
    fn grants(&self, id: ServerId, now: Time) -> (bool, bool) {
        let Some(peer) = self.peers.get(&id) else { return (false, false) };
        let is_withheld = lease_terms::is_withheld(peer.health.stall.is_some());
        if is_withheld || !lease_terms::may_grant(peer.accused.is_some()) {
            return (false, false);
        }
        (true, !peer.is_suspect && !self.lacks_joiners_lease(id, now))
    }

    /// Compares the clocks when a beacon arrives. Forgets all leases if this machine was paused.
    pub(in crate::server) fn watch_clock(
        &mut self,
        from: (ServerId, Incarnation),
        sent_at: Time,
        now: Time,
    ) {
        if !self.standstill.note(from, sent_at, now, lease_terms::standstill_min()) {
            return;
        }
        self.permits.withdraw_all();
        for peer in self.peers.values_mut() {
            peer.lease.forget_grants();
            // The next beacon brings new leases.
            peer.is_beacon_urgent = true;
        }
    }

    /// Returns how often peers' beacons showed that this machine was paused without its clock noticing.
    #[must_use]
    pub fn standstill_count(&self) -> u64 {
        self.standstill.count
    }
}
