//! Keeps leases from running out while peers are healthy, and stops granting them to a peer that is
//! about to be replaced (R13 to R15, R27).
//!
//! Servers that share slots exchange lease renewals, which are [`Beacon`] messages. Each echoes the
//! send time of the newest renewal that came from its receiver, and says which leases the sender
//! grants from that time on.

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

/// After a change of the map, the usual interval until the next renewal is divided by this number.
/// Several changes in a row share one renewal.
const URGENT_PART: u32 = 4;

/// The leases that a renewal grants.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Granted {
    Nothing,
    /// The peer may read as a primary (R13).
    PrimaryLease,
    /// The peer may also read as a replica (R14).
    BothLeases,
}

impl Server {
    /// Stores the leases that a peer's renewal grants, and answers the renewal.
    pub(crate) fn handle_lease_renewal(
        &mut self,
        id: ServerId,
        incarnation: Incarnation,
        renewal: Beacon,
        arrived_at: Time,
        cx: &mut Context<'_>,
    ) {
        // Record the renewal for the next echo, along with what it reports about the peer's clock
        // and disk.
        let own_incarnation = self.incarnation();
        self.watch_clock(id, incarnation, renewal.sent_at, arrived_at);
        let Some(peer) = self.peers.get_mut(&id) else { return };
        peer.lease.note_renewal(arrived_at, incarnation, renewal.sent_at);
        peer.health.is_full = renewal.is_full;
        peer.health.drain_len = renewal.drain_len;
        // Store the grant. Its leases run from the echoed time, which is meaningless if it is from
        // before a restart or a pause of this server's clock.
        if let Some((echoed_incarnation, sent_at)) = renewal.echo
            && echoed_incarnation == own_incarnation
            && self.liveness.clock_pauses.is_trusted(sent_at)
        {
            let grant = Grant {
                sent_at: lease_terms::began_at(sent_at, cx.now),
                version: renewal.version,
                is_primary: renewal.is_grant,
                is_read: renewal.is_read_grant,
                leases: renewal.leases,
            };
            let lasting = lease_terms::remembered_for(&self.config);
            peer.lease.add_grant(grant, self.map.version(), cx.now, lasting);
            self.requests.note_new_lease();
        }

        // Fetch the grantor's map if it is newer, because the grant is valid only once this server
        // has that map too (R9).
        self.pull_if_behind(id, renewal.version, cx);
        self.answer_lease_renewal(id, cx);
    }

    /// Answers a renewal at once, unless this server sent one very recently. This renews leases in
    /// time on busy machines. No answer is sent while ticks are missing, because the answers would
    /// then hide that this server hangs (R16).
    fn answer_lease_renewal(&mut self, id: ServerId, cx: &mut Context<'_>) {
        let every = self.config.beacon_every;
        let is_ticking = self.ticked_at.is_some_and(|at| cx.now.since(at) < every * 2);
        let last = self.peers.get(&id).and_then(|peer| peer.lease.renewal_sent_at);
        if is_ticking && last.is_some_and(|at| cx.now.since(at) >= every / 2) {
            self.send_lease_renewal(id, cx);
        }
    }

    /// Sends the renewals that are due.
    pub(crate) fn send_lease_renewals(&mut self, cx: &mut Context<'_>) {
        let every = self.config.beacon_every;
        let is_due = |peer: &Peer| {
            let wait = if peer.lease.is_renewal_urgent { every / URGENT_PART } else { every };
            peer.lease.renewal_sent_at.is_none_or(|at| cx.now.since(at) >= wait)
        };
        let due: Vec<ServerId> =
            self.peers.iter().filter(|(_, peer)| is_due(peer)).map(|(id, _)| *id).collect();
        for id in due {
            self.send_lease_renewal(id, cx);
        }
    }

    /// Sends a renewal at once because the map has changed. If one was sent very recently,
    /// schedules an early renewal instead.
    pub(crate) fn send_urgent_lease_renewal(&mut self, id: ServerId, cx: &mut Context<'_>) {
        let wait = self.config.beacon_every / URGENT_PART;
        let Some(peer) = self.peers.get_mut(&id) else { return };
        if peer.lease.renewal_sent_at.is_some_and(|at| cx.now.since(at) < wait) {
            peer.lease.is_renewal_urgent = true;
        } else {
            self.send_lease_renewal(id, cx);
        }
    }

    /// Sends a peer a renewal with the leases that it may have, if a connection is open and this
    /// server can work (R16).
    pub(crate) fn send_lease_renewal(&mut self, id: ServerId, cx: &mut Context<'_>) {
        if !self.can_work(cx.now) {
            return;
        }
        let Some(peer) = self.peers.get(&id) else { return };
        let heartbeat_link = peer.health.link.filter(|link| link.is_connected);
        if heartbeat_link.is_none() && !peer.sessions.is_connected() {
            return;
        }
        let granted = self.leases_to_grant(id, peer, cx.now);
        let is_full = cx.storage.is_full();
        let renewal = Beacon {
            sent_at: cx.now,
            echo: peer.lease.echo(),
            is_grant: granted != Granted::Nothing,
            is_read_grant: granted == Granted::BothLeases,
            version: self.version(),
            leases: self.held_leases(cx.now),
            is_full,
            drain_len: if is_full { self.drain_len_to_grant(cx.storage) } else { None },
        };
        self.note_grants(id, &renewal);
        if let Some(HeartbeatLink { link, .. }) = heartbeat_link {
            cx.actions.push(Action::SendBeacon(link, renewal));
        } else {
            self.send(id, Message::Beacon(renewal), cx);
        }
    }

    /// Returns the peers from which this server holds an unexpired primary lease, each with the map
    /// version of the grant.
    fn held_leases(&self, now: Time) -> BTreeMap<ServerId, Version> {
        let held = |peer: &Peer| peer.lease.primary_version(now, self.config.lease, self.version());
        self.peers.iter().filter_map(|(id, peer)| Some((*id, held(peer)?))).collect()
    }

    /// Records when the leases that a renewal grants will end. This server does not accuse the peer
    /// before then (R27).
    fn note_grants(&mut self, id: ServerId, renewal: &Beacon) {
        let Some(peer) = self.peers.get_mut(&id) else { return };
        peer.lease.renewal_sent_at = Some(renewal.sent_at);
        peer.lease.is_renewal_urgent = false;
        // The handshake states the lease lengths of the incarnation in the map. Another
        // incarnation's lengths are unknown, so its primary lease is assumed to last for the
        // failure timeout.
        let listed = self.map.known_servers().get(&id).map(|server| server.incarnation);
        let echoed = renewal.echo.map(|(incarnation, _)| incarnation);
        let terms = if echoed == listed { peer.health.terms } else { None };
        if renewal.is_grant {
            let awaited =
                terms.map(|terms| accusations::awaited_lease(terms.lease, self.config.lease));
            peer.lease.note_grant(awaited.map_or(self.config.grace, Config::with_margin));
        }
        if renewal.is_read_grant {
            let read_lease = terms.map_or(self.config.read_lease, |terms| terms.read_lease);
            peer.lease.note_read_grant(read_lease);
        }
    }

    /// Decides which leases a peer gets. A stalled or accused peer gets none (R15, R27).
    fn leases_to_grant(&self, id: ServerId, peer: &Peer, now: Time) -> Granted {
        let is_withheld = lease_terms::is_withheld(peer.health.is_stalled());
        if is_withheld || !lease_terms::may_grant(peer.health.accusation.is_some()) {
            Granted::Nothing
        } else if peer.health.is_suspect || self.lacks_joiners_lease(id, now) {
            Granted::PrimaryLease
        } else {
            Granted::BothLeases
        }
    }

    /// Compares the clocks when a renewal arrives. If this machine was paused, forgets all leases
    /// that this server holds.
    fn watch_clock(&mut self, id: ServerId, incarnation: Incarnation, sent_at: Time, now: Time) {
        if !self.liveness.clock_pauses.note(
            id,
            incarnation,
            sent_at,
            now,
            lease_terms::clock_pause_min(),
        ) {
            return;
        }
        self.permits.withdraw_all();
        for peer in self.peers.values_mut() {
            peer.lease.forget_grants();
            // Send the next renewal early, because its answer brings new leases.
            peer.lease.is_renewal_urgent = true;
        }
    }

    /// Returns how often peers' renewals showed that this machine was paused while its clock stood
    /// still.
    #[must_use]
    pub fn pause_count(&self) -> u64 {
        self.liveness.clock_pauses.count
    }
}
