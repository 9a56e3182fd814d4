//! Gives heartbeats and lease renewals a connection of their own, so that a backlog of records does
//! not make a busy server look dead (R16, R29).
//!
//! A server opens such a connection to each peer, beside the data connection. Both sides begin with
//! a handshake, their [`HeartbeatHandshake`], and then send heartbeats. The opener also sends its
//! lease renewals there.
//!
//! While this connection is not open, lease renewals use the data connection.

use super::peer_health::HeartbeatLink;
use crate::event::{Action, Link};
use crate::message::{HeartbeatHandshake, Message, Vitals};
use crate::rules::agreed_time;
use crate::server::server_machine::{Context, Server};
use crate::types::{ServerId, Session, Time};

impl Server {
    /// Returns the handshake that this server sends on its heartbeat connections.
    #[must_use]
    pub fn terms(&self) -> HeartbeatHandshake {
        let lease = self.config.lease;
        let read_lease = self.config.read_lease;
        HeartbeatHandshake { life: self.identity.life, lease, read_lease }
    }

    /// Opens missing heartbeat connections, and replaces those on which nothing arrives.
    pub(crate) fn connect_heartbeats(&mut self, cx: &mut Context<'_>) {
        let Some(incarnation) = self.membership.registered_as() else { return };
        let mut cut = Vec::new();
        for id in &self.wanted_peers {
            let Some(server) = self.map.known_servers().get(id) else { continue };
            let peer = self.peers.entry(*id).or_default();

            // Close a connection on which nothing has arrived for the failure timeout.
            let is_quiet = |own: &mut HeartbeatLink| {
                self.liveness.pauses.awake(own.heard_at, cx.now) >= self.config.grace
            };
            if let Some(quiet) = peer.health.link.take_if(is_quiet) {
                cx.actions.push(Action::Close(quiet.link));
                // Close the data connection too. After a network outage, TCP's backoff would resume
                // it only after a long delay.
                if quiet.is_connected
                    && let Some(session) = peer.sessions.outward_session()
                {
                    cut.push(Link::Out(*id, session));
                }
            }

            // Open a new connection, unless the last one has just ended.
            if peer.health.link.is_none() && peer.health.connect_at <= cx.now {
                let link = Link::Out(*id, Session { incarnation, number: self.serials.draw() });
                peer.health.link =
                    Some(HeartbeatLink { link, is_connected: false, heard_at: cx.now });
                cx.actions
                    .push(Action::ConnectHeartbeats { link, address: server.address.clone() });
            }
        }
        for link in cut {
            self.close(link, cx);
        }
    }

    /// Forgets what was heard from peers that have restarted or left, according to the map.
    pub(crate) fn forget_old_heartbeats(&mut self, cx: &mut Context<'_>) {
        for (id, peer) in &mut self.peers {
            let run_id = self.map.known_servers().get(id).map(|server| server.life);
            let has_ended = peer.health.run_id.is_some() && peer.health.run_id != run_id;
            peer.health.run_id = run_id;
            if has_ended {
                if let Some(old) = peer.health.link.take() {
                    cx.actions.push(Action::Close(old.link));
                }
                peer.health.forget_process(cx.now);
            }
        }
    }

    /// Returns the state of `link` if it is a heartbeat connection that this server opened.
    fn heartbeat_link(&mut self, link: Link) -> Option<&mut HeartbeatLink> {
        self.peers.get_mut(&link.peer())?.health.link.as_mut().filter(|own| own.link == link)
    }

    /// Records that a connection is open. Returns whether it is a heartbeat connection.
    pub(crate) fn note_heartbeats_connected(&mut self, link: Link) -> bool {
        let Some(own) = self.heartbeat_link(link) else { return false };
        own.is_connected = true;
        true
    }

    /// Records that a connection has ended, if it is a heartbeat connection.
    pub(crate) fn note_heartbeats_closed(&mut self, link: Link, now: Time) {
        let Some(peer) = self.peers.get_mut(&link.peer()) else { return };
        if peer.health.link.take_if(|own| own.link == link).is_some() {
            peer.health.connect_at = now + self.config.retry_every;
        }
    }

    /// Handles a message from a heartbeat connection, if the sender has the run id that the map
    /// lists (R9).
    pub(crate) fn handle_heard(
        &mut self,
        link: Link,
        terms: HeartbeatHandshake,
        arrived_at: Time,
        message: Message,
        cx: &mut Context<'_>,
    ) {
        // Ignore a process that has been replaced, or is not registered yet.
        let id = link.peer();
        let listed = self.map.known_servers().get(&id).filter(|server| server.life == terms.life);
        let Some(incarnation) = listed.map(|server| server.incarnation) else { return };

        // Any message shows that the connection works, and that the peer's process runs.
        if let Some(own) = self.heartbeat_link(link) {
            own.heard_at = arrived_at;
        }
        let peer = self.peers.entry(id).or_default();
        peer.health.run_id = Some(terms.life);
        peer.health.terms = Some(terms);
        peer.health.is_refusing = false;
        match message {
            Message::Heartbeat(heartbeat) => {
                peer.health.note(heartbeat, arrived_at);
                self.liveness.clocks.note_peer(id, arrived_at, heartbeat.wall_ms);
                self.agree_on_time(cx);
            }
            Message::Beacon(renewal) if self.membership.is_registered() => {
                self.handle_lease_renewal(id, incarnation, renewal, arrived_at, cx);
            }
            _ => {}
        }
    }

    /// Records what the host has measured, and stops heartbeats while this server cannot work
    /// (R16).
    pub(crate) fn handle_vitals(&mut self, vitals: Vitals, cx: &mut Context<'_>) {
        self.liveness.syncs = vitals.syncs;
        self.liveness.clocks.note_own(cx.now, vitals.wall_ms);
        self.agree_on_time(cx);
        let is_muted = !self.can_work(cx.now);
        if self.liveness.is_muted != is_muted {
            self.liveness.is_muted = is_muted;
            cx.actions.push(Action::Mute(is_muted));
        }
    }

    /// Sends the host the time of day by which values expire, if it has changed. That time is the
    /// median of the known clocks (R29).
    fn agree_on_time(&mut self, cx: &mut Context<'_>) {
        let is_only = self.map.servers().count() == 1 || self.map.replica_count() == 1;
        let is_alone = self.membership.is_registered() && is_only;
        if let Some(time) = self.liveness.clocks.agree(cx.now, is_alone) {
            cx.actions.push(Action::SetTime(time));
        }
    }

    /// Returns whether a new primary must wait for the clock of `id`: this server knows no peer's
    /// clock yet, and its heartbeat connection to `id` is open or opening. The primary's own clock
    /// may be wrong, and make live values look expired (R29).
    pub(crate) fn awaits_clock(&self, id: ServerId) -> bool {
        agreed_time::waits_for_other_clock(self.liveness.clocks.is_unchecked())
            && self.peers.get(&id).is_some_and(|peer| peer.health.link.is_some())
    }
}
