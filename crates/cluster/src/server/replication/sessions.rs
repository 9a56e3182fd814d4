//! Opens and closes the data connections between servers, and keeps their messages in order. A late
//! message from a broken connection must not undo a newer message (R9, R12).
//!
//! Each connection is a numbered session, and a new session ends the previous one. Messages about
//! slots are handled in order. A message that needs a newer map waits for that map, and so do all
//! messages after it. An acknowledgement covers every message before it.

use super::local_slot::{LocalSlot, SlotEpoch};
use super::session_state::{Inward, Outward};
use crate::event::{Action, Link};
use crate::message::{Message, SlotMessage};
use crate::rules::{commits, old_messages};
use crate::server::peer::Peer;
use crate::server::server_machine::{Context, Server};
use crate::types::{Epoch, ServerId, Session, SlotId, Time, Version};

/// Returns whether this server knows the epochs that a message names. If not, the message waits for
/// the map.
fn is_known(local_slots: &[LocalSlot], message: &Message) -> bool {
    let is_known = |slot: SlotId, epoch: Epoch| {
        let local = local_slots.get(usize::from(slot.index()));
        local.is_none_or(|local| epoch <= local.epoch)
    };
    match message {
        Message::Slot { slot, epoch, .. } => is_known(*slot, *epoch),
        Message::Commits(points) => points.iter().all(|point| is_known(point.slot, point.epoch)),
        Message::Hello { .. }
        | Message::Beacon(_)
        | Message::HeartbeatHandshake(_)
        | Message::Heartbeat(_)
        | Message::Pull { .. }
        | Message::Push(_)
        | Message::Ack { .. }
        | Message::AskWritten { .. }
        | Message::Written { .. } => true,
    }
}

impl Server {
    /// Opens missing sessions.
    pub(crate) fn connect_peers(&mut self, cx: &mut Context<'_>) {
        if !self.membership.is_registered() {
            return;
        }
        let wanted = std::mem::take(&mut self.wanted_peers);
        for id in &wanted {
            self.connect_peer(*id, cx);
        }
        self.wanted_peers = wanted;
        self.connect_heartbeats(cx);
    }

    /// Opens a session to a server, unless one exists, or the delay since the last attempt has not
    /// passed.
    pub(crate) fn connect_peer(&mut self, id: ServerId, cx: &mut Context<'_>) {
        let Some(incarnation) = self.membership.registered_as() else { return };
        let Some(server) = self.map.known_servers().get(&id) else { return };
        let sessions = &mut self.peers.entry(id).or_default().sessions;
        if sessions.outward.is_some() || cx.now < sessions.connect_at {
            return;
        }
        let session = Session { incarnation, number: self.serials.draw() };
        sessions.connect_at = cx.now + self.config.retry_every;
        sessions.outward = Some(Outward::new(session, server));
        let address = server.address.clone();
        cx.actions.push(Action::Connect { link: Link::Out(id, session), address });
    }

    /// Closes the sessions to servers that have restarted or moved, according to the map. Such a
    /// connection could otherwise look open for a long time.
    pub(crate) fn close_outdated_sessions(&mut self, cx: &mut Context<'_>) {
        let servers = self.map.known_servers();
        let old_link = |(id, peer): (&ServerId, &Peer)| {
            let outward = peer.sessions.outward.as_ref()?;
            let is_same = servers.get(id).is_some_and(|server| outward.leads_to(server));
            (!is_same).then_some(Link::Out(*id, outward.session))
        };
        let old: Vec<Link> = self.peers.iter().filter_map(old_link).collect();
        for link in old {
            self.close(link, cx);
            if let Some(peer) = self.peers.get_mut(&link.peer()) {
                peer.sessions.connect_at = cx.now;
            }
        }
    }

    /// Begins to use a connection that this server has opened.
    pub(crate) fn handle_connected(&mut self, link: Link, cx: &mut Context<'_>) {
        let Link::Out(id, session) = link else { return };
        let version = self.version();
        if let Some(peer) = self.peers.get_mut(&id) {
            peer.health.note_connected();
        }
        if self.note_heartbeats_connected(link) {
            return self.send_lease_renewal(id, cx);
        }
        match self.peers.get_mut(&id).and_then(|peer| peer.sessions.outward.as_mut()) {
            Some(outward) if outward.session == session => outward.is_connected = true,
            _ => return cx.actions.push(Action::Close(link)),
        }
        self.send(id, Message::Hello { session, version }, cx);
        self.send_lease_renewal(id, cx);
        self.request_reports_from(id, cx);
    }

    /// Handles a connection that was refused: probably the peer's process has ended (R27).
    pub(crate) fn handle_refused_connection(&mut self, link: Link, now: Time) {
        if let Link::Out(id, session) = link
            && let Some(peer) = self.peers.get_mut(&id)
            && peer.sessions.outward_session() == Some(session)
        {
            peer.health.note_refused();
        }
        self.handle_closed(link, now);
    }

    /// Forgets a connection, and the messages that were in flight on it.
    pub(crate) fn handle_closed(&mut self, link: Link, now: Time) {
        self.note_heartbeats_closed(link, now);
        match link {
            Link::Out(id, session) => {
                let Some(peer) = self.peers.get_mut(&id) else { return };
                if let Some(outward) =
                    peer.sessions.outward.take_if(|outward| outward.session == session)
                {
                    // A broken connection does not restart the timeout of answers that were already
                    // awaited (R16).
                    peer.health.note_broken(outward.window.oldest_sent_at().unwrap_or(now));
                    self.requests.wake_waiting();
                    peer.sessions.connect_at = now + self.config.retry_every / 4;
                    self.reset_secondaries(id);
                }
            }
            Link::In(id, session) => {
                let Some(peer) = self.peers.get_mut(&id) else { return };
                if peer.sessions.inward.as_ref().is_some_and(|inward| inward.session == session) {
                    peer.sessions.inward = None;
                }
            }
        }
    }

    /// Sends a message on the session that this server opened, if that session is connected.
    /// Returns whether the message was sent.
    pub(crate) fn send(&mut self, id: ServerId, message: Message, cx: &mut Context<'_>) -> bool {
        let outward = self.peers.get_mut(&id).and_then(|peer| peer.sessions.outward.as_mut());
        let Some(outward) = outward.filter(|outward| outward.is_connected) else { return false };
        outward.sent += 1;
        if matches!(message, Message::Slot { .. }) {
            outward.slot_sent = outward.sent;
            let len = message.byte_len();
            outward.window.charge(cx.now, outward.sent, len, self.config.window_len_min);
        }
        cx.actions.push(Action::Send(Link::Out(id, outward.session), message));
        true
    }

    /// Returns whether the session that this server opens to a peer is open.
    pub(crate) fn is_connected_to(&self, id: ServerId) -> bool {
        let outward = self.peers.get(&id).and_then(|peer| peer.sessions.outward.as_ref());
        outward.is_some_and(|outward| outward.is_connected)
    }

    /// Sends a message about a slot to a secondary. Returns whether the session is open.
    pub(super) fn send_slot(
        &mut self,
        id: ServerId,
        at: SlotEpoch,
        body: SlotMessage,
        cx: &mut Context<'_>,
    ) -> bool {
        self.send(id, Message::Slot { slot: at.slot, epoch: at.epoch, body }, cx)
    }

    /// Handles a message from a data connection.
    pub(crate) fn handle_message(&mut self, link: Link, message: Message, cx: &mut Context<'_>) {
        if !self.membership.is_registered() {
            // This server is not registered yet. The peer will try again.
            return cx.actions.push(Action::Close(link));
        }
        if message.is_nonsense() {
            // The message names an lsn of a later epoch than its own, so close the connection. If
            // that lsn became the commit point, new records would look as if they were already
            // here.
            return self.close(link, cx);
        }
        match link {
            Link::Out(id, session) => self.handle_outward_message(id, session, message, cx),
            Link::In(id, session) => self.handle_inward_message(id, session, message, cx),
        }
    }

    /// Handles a peer's answer on the session that this server opened.
    fn handle_outward_message(
        &mut self,
        id: ServerId,
        session: Session,
        message: Message,
        cx: &mut Context<'_>,
    ) {
        let outward = self.peers.get(&id).and_then(|peer| peer.sessions.outward.as_ref());
        let is_newest = old_messages::is_of_newest(outward.map(|outward| outward.session), session);
        if let Message::Written { upto } = message {
            // `Written` does not count as progress for the detection of stalls (R16), because a
            // peer with a hanging disk sends it too.
            if is_newest || mutant!("a write reported on an earlier connection") {
                self.handle_written(id, upto, cx);
            }
            return;
        }
        if !is_newest {
            return;
        }
        // A peer that is blocked by a missing map asks for it again and again, so a `Pull` does not
        // count as progress either.
        let is_answer = !matches!(message, Message::Pull { .. });
        if is_answer && let Some(peer) = self.peers.get_mut(&id) {
            peer.health.note_answer(cx.now);
        }
        match message {
            Message::Ack { upto } => self.handle_acknowledgement(id, upto, cx),
            Message::Pull { version } => self.send_newer_map(id, version, cx),
            Message::Push(delta) => self.take_delta(delta, cx),
            Message::Slot { slot, epoch, body } => {
                self.handle_answer(id, SlotEpoch { slot, epoch }, body, cx)
            }
            Message::Written { .. } => unreachable!("it was handled above"),
            // Only the opener of a connection sends these.
            Message::Hello { .. }
            | Message::Beacon(_)
            | Message::Commits(_)
            | Message::AskWritten { .. } => {}
            // These belong on heartbeat connections.
            Message::HeartbeatHandshake(_) | Message::Heartbeat(_) => {}
        }
    }

    /// Handles a message on the session that the peer opened.
    fn handle_inward_message(
        &mut self,
        id: ServerId,
        session: Session,
        message: Message,
        cx: &mut Context<'_>,
    ) {
        if let Message::Hello { version, .. } = message {
            self.begin_inward_session(id, session, version, cx);
        }

        // Accept messages only on the peer's newest session (R12).
        let inward = self.peers.get_mut(&id).and_then(|peer| peer.sessions.inward.as_mut());
        let is_newest =
            |inward: &&mut Inward| old_messages::is_of_newest(Some(inward.session), session);
        let Some(inward) = inward.filter(is_newest) else {
            return cx.actions.push(Action::Close(Link::In(id, session)));
        };
        inward.received += 1;
        let position = inward.received;
        match message {
            Message::Hello { .. } | Message::HeartbeatHandshake(_) | Message::Heartbeat(_) => {}
            Message::Beacon(renewal) => {
                self.handle_lease_renewal(id, session.incarnation, renewal, cx.now, cx);
            }
            Message::Push(delta) => self.take_delta(delta, cx),
            Message::Slot { .. } | Message::Commits(_) | Message::AskWritten { .. } => {
                // These messages are handled in order, so they wait behind any message that needs a
                // newer map.
                if !inward.is_blocked() && is_known(&self.local_slots, &message) {
                    return self.take_in_order(id, position, message, cx);
                }
                if !inward.block(position, message) {
                    return self.close_inward(id, cx);
                }
                self.unblock(id, cx);
            }
            // Only the acceptor of a connection sends these.
            Message::Ack { .. } | Message::Pull { .. } | Message::Written { .. } => {}
        }
    }

    /// Begins a new session of a peer, and ends every earlier session. A peer that is not in the
    /// map yet is ignored, and will try again.
    fn begin_inward_session(
        &mut self,
        id: ServerId,
        session: Session,
        version: Version,
        cx: &mut Context<'_>,
    ) {
        let Some(newest) = self.map.known_servers().get(&id).map(|server| server.incarnation)
        else {
            return;
        };
        let peer = self.peers.entry(id).or_default();
        let is_late = peer.sessions.inward.as_ref().is_some_and(|inward| inward.session >= session);
        if is_late || session.incarnation < newest {
            return;
        }
        if let Some(old) = peer.sessions.inward.replace(Inward::new(session)) {
            cx.actions.push(Action::Close(Link::In(id, old.session)));
        }
        self.pull_if_behind(id, version, cx);
    }

    /// Closes a connection at once.
    pub(crate) fn close(&mut self, link: Link, cx: &mut Context<'_>) {
        cx.actions.push(Action::Close(link));
        self.handle_closed(link, cx.now);
    }

    pub(super) fn close_inward(&mut self, id: ServerId, cx: &mut Context<'_>) {
        let inward = self.peers.get_mut(&id).and_then(|peer| peer.sessions.inward.take());
        if let Some(inward) = inward {
            cx.actions.push(Action::Close(Link::In(id, inward.session)));
        }
    }

    /// Handles the waiting messages of a peer, up to the first one that needs a newer map.
    pub(crate) fn unblock(&mut self, id: ServerId, cx: &mut Context<'_>) {
        loop {
            let local_slots = &self.local_slots;
            let inward = self.peers.get_mut(&id).and_then(|peer| peer.sessions.inward.as_mut());
            let Some(inward) = inward else { return };
            let Some((position, message)) =
                inward.unblock(|message| is_known(local_slots, message))
            else {
                if inward.is_blocked() {
                    self.pull(id, cx);
                }
                return;
            };
            self.take_in_order(id, position, message, cx);
        }
    }

    /// Handles a message about slots, once all earlier messages have been handled.
    fn take_in_order(
        &mut self,
        id: ServerId,
        position: u64,
        message: Message,
        cx: &mut Context<'_>,
    ) {
        match message {
            Message::Slot { slot, epoch, body } => {
                self.take_slot_message(id, SlotEpoch { slot, epoch }, body, cx);
                self.resume(slot, cx);
            }
            Message::Commits(points) => return self.take_commit_points(id, &points, cx),
            Message::AskWritten { may_delay_sync } => {
                return self.handle_ask_written(id, position, may_delay_sync, cx);
            }
            _ => unreachable!("other messages wait for nothing"),
        }
        let inward = self.peers.get_mut(&id).and_then(|peer| peer.sessions.inward.as_mut());
        if let Some(inward) = inward {
            inward.queue_ack(position, cx.storage.appended());
        }
    }

    /// Asks a peer for its map, if `version` is newer than this server's.
    pub(crate) fn pull_if_behind(&mut self, id: ServerId, version: Version, cx: &mut Context<'_>) {
        if version > self.version() {
            self.pull(id, cx);
        }
    }

    /// Asks a peer for its newer map, at most five times in each interval between lease renewals.
    fn pull(&mut self, id: ServerId, cx: &mut Context<'_>) {
        let version = self.version();
        let Some(peer) = self.peers.get_mut(&id) else { return };
        let wait = self.config.beacon_every / 5;
        if peer.sessions.pulled_at.is_some_and(|at| cx.now.since(at) < wait) {
            return;
        }
        let Some(inward) = &peer.sessions.inward else { return };
        peer.sessions.pulled_at = Some(cx.now);
        cx.actions.push(Action::Send(Link::In(id, inward.session), Message::Pull { version }));
    }

    fn send_newer_map(&mut self, id: ServerId, version: Version, cx: &mut Context<'_>) {
        if version < self.version() {
            let delta = self.map.since(version);
            self.send(id, Message::Push(delta), cx);
        }
    }

    /// Acknowledges the messages whose records have become durable.
    pub(crate) fn send_acks(&mut self, cx: &mut Context<'_>) {
        let durable = commits::acknowledged_upto(self.disk.durable(), cx.storage);
        for (id, peer) in &mut self.peers {
            let Some(inward) = &mut peer.sessions.inward else { continue };
            if let Some(upto) = inward.pop_due_ack(durable)
                && !self.disk.has_failed()
            {
                let link = Link::In(*id, inward.session);
                cx.actions.push(Action::Send(link, Message::Ack { upto }));
            }
        }
    }
}
