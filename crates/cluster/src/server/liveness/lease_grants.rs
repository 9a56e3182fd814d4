//! Grants and receives leases (R13 to R15, R27).
//!
//! Servers that share slots exchange lease renewals, called *beacons* on the wire. Each echoes the
//! newest one of the receiver, and says which leases it grants from then on.

use std::collections::BTreeMap;

use super::lease::Grant;
use super::peer_health::HeartbeatLink;
use crate::config::Config;
use crate::event::Action;
use crate::message::{Beacon, Message};
use crate::rules::{accusations, lease_terms};
use crate::server::peer::Peer;
use crate::server::server_machine::{Context, Server};
use crate::types::{Incarnation, ServerId, Time, Version};

/// After a change of the map, the next beacon waits only this part of the usual interval. Changes
/// in a row share one.
const URGENT_PART: u32 = 4;

/// The leases that a beacon grants.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Granted {
    Nothing,
    /// The peer may read as a primary (R13).
    PrimaryLease,
    /// It may also read as a replica (R14).
    BothLeases,
}

impl Server {
    /// Takes the leases that a peer's beacon grants, and answers it.
    pub(crate) fn handle_beacon(
        &mut self,
        id: ServerId,
        incarnation: Incarnation,
        beacon: Beacon,
        arrived_at: Time,
        cx: &mut Context<'_>,
    ) {
        let own_incarnation = self.incarnation();
        self.watch_clock(id, incarnation, beacon.sent_at, arrived_at);
        let Some(peer) = self.peers.get_mut(&id) else { return };
        peer.lease.note_beacon(arrived_at, incarnation, beacon.sent_at);
        peer.health.is_full = beacon.is_full;
        peer.health.drain_len = beacon.drain_len;
        // A time from before a restart or a pause says nothing about this server's clock.
        if let Some((echoed_incarnation, sent_at)) = beacon.echo
            && echoed_incarnation == own_incarnation
            && self.liveness.standstill.is_trusted(sent_at)
        {
            let grant = Grant {
                sent_at: lease_terms::began_at(sent_at, cx.now),
                version: beacon.version,
                is_primary: beacon.is_grant,
                is_read: beacon.is_read_grant,
                leases: beacon.leases,
            };
            let lasting = lease_terms::remembered_for(&self.config);
            peer.lease.add_grant(grant, self.map.version(), cx.now, lasting);
            self.requests.note_new_lease();
        }
        self.pull_if_behind(id, beacon.version, cx);
        self.answer_beacon(id, cx);
    }

    /// Answers a beacon at once, unless one was sent very recently. This renews leases in time on
    /// busy machines. It does not happen while ticks are missing, because the beacons would then
    /// hide that this server hangs (R16).
    fn answer_beacon(&mut self, id: ServerId, cx: &mut Context<'_>) {
        let every = self.config.beacon_every;
        let is_ticking = self.ticked_at.is_some_and(|at| cx.now.since(at) < every * 2);
        let last = self.peers.get(&id).and_then(|peer| peer.lease.beacon_at);
        if is_ticking && last.is_some_and(|at| cx.now.since(at) >= every / 2) {
            self.send_beacon(id, cx);
        }
    }

    /// Sends the beacons that are due.
    pub(crate) fn send_beacons(&mut self, cx: &mut Context<'_>) {
        let every = self.config.beacon_every;
        let is_due = |peer: &Peer| {
            let wait = if peer.lease.is_beacon_urgent { every / URGENT_PART } else { every };
            peer.lease.beacon_at.is_none_or(|at| cx.now.since(at) >= wait)
        };
        let due: Vec<ServerId> =
            self.peers.iter().filter(|(_, peer)| is_due(peer)).map(|(id, _)| *id).collect();
        for id in due {
            self.send_beacon(id, cx);
        }
    }

    /// Sends a beacon at once because the map has changed, unless one was sent very recently.
    pub(crate) fn send_urgent_beacon(&mut self, id: ServerId, cx: &mut Context<'_>) {
        let wait = self.config.beacon_every / URGENT_PART;
        let Some(peer) = self.peers.get_mut(&id) else { return };
        if peer.lease.beacon_at.is_some_and(|at| cx.now.since(at) < wait) {
            peer.lease.is_beacon_urgent = true;
        } else {
            self.send_beacon(id, cx);
        }
    }

    /// Sends a peer a beacon with the leases that it may have, if a connection is open.
    pub(crate) fn send_beacon(&mut self, id: ServerId, cx: &mut Context<'_>) {
        if !self.can_work_for(id, cx.now) {
            return;
        }
        let Some(peer) = self.peers.get(&id) else { return };
        let heartbeat_link = peer.health.link.filter(|link| link.is_connected);
        if heartbeat_link.is_none() && !peer.sessions.is_connected() {
            return;
        }
        let granted = self.leases_to_grant(id, peer, cx.now);
        let is_full = cx.storage.is_full();
        let beacon = Beacon {
            sent_at: cx.now,
            echo: peer.lease.echo(),
            is_grant: granted != Granted::Nothing,
            is_read_grant: granted == Granted::BothLeases,
            version: self.version(),
            leases: self.held_leases(cx.now),
            is_full,
            drain_len: if is_full { self.drain_len_to_grant(cx.storage) } else { None },
        };
        self.note_grants(id, &beacon);
        if let Some(HeartbeatLink { link, .. }) = heartbeat_link {
            cx.actions.push(Action::SendBeacon(link, beacon));
        } else {
            self.send(id, Message::Beacon(beacon), cx);
        }
    }

    /// Returns the peers whose primary leases this server holds, each with the version of its map.
    fn held_leases(&self, now: Time) -> BTreeMap<ServerId, Version> {
        let held = |peer: &Peer| peer.lease.primary_version(now, self.config.lease, self.version());
        self.peers.iter().filter_map(|(id, peer)| Some((*id, held(peer)?))).collect()
    }

    /// Records until when a beacon's leases bind this server. It does not accuse the peer before
    /// they end (R27).
    fn note_grants(&mut self, id: ServerId, beacon: &Beacon) {
        let Some(peer) = self.peers.get_mut(&id) else { return };
        peer.lease.beacon_at = Some(beacon.sent_at);
        peer.lease.is_beacon_urgent = false;
        // The terms are those of the incarnation in the map. Another one relies on the failure
        // timeout.
        let listed = self.map.servers().get(&id).map(|server| server.incarnation);
        let echoed = beacon.echo.map(|(incarnation, _)| incarnation);
        let terms = if echoed == listed { peer.health.terms } else { None };
        if beacon.is_grant {
            let awaited =
                terms.map(|terms| accusations::awaited_lease(terms.lease, self.config.lease));
            peer.lease.note_grant(awaited.map_or(self.config.grace, Config::with_margin));
        }
        if beacon.is_read_grant {
            let read_lease = terms.map_or(self.config.read_lease, |terms| terms.read_lease);
            peer.lease.note_read_grant(read_lease);
        }
    }

    /// Decides which leases a peer gets. One that is stalled or accused gets none (R15, R27).
    fn leases_to_grant(&self, id: ServerId, peer: &Peer, now: Time) -> Granted {
        let is_withheld = lease_terms::is_withheld(peer.health.is_stalled());
        if is_withheld || !lease_terms::may_grant(peer.health.accused.is_some()) {
            Granted::Nothing
        } else if peer.health.is_suspect || self.lacks_joiners_lease(id, now) {
            Granted::PrimaryLease
        } else {
            Granted::BothLeases
        }
    }

    /// Compares the clocks when a beacon arrives. Forgets all leases if this machine was paused.
    fn watch_clock(&mut self, id: ServerId, incarnation: Incarnation, sent_at: Time, now: Time) {
        if !self.liveness.standstill.note(
            id,
            incarnation,
            sent_at,
            now,
            lease_terms::standstill_min(),
        ) {
            return;
        }
        self.permits.withdraw_all();
        for peer in self.peers.values_mut() {
            peer.lease.forget_grants();
            // The next beacon brings new leases.
            peer.lease.is_beacon_urgent = true;
        }
    }

    /// Returns how often peers' beacons showed that this machine was paused without its clock
    /// noticing.
    #[must_use]
    pub fn standstill_count(&self) -> u64 {
        self.liveness.standstill.count
    }
}
