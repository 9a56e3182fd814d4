//! Sends replies and new maps at the end of a step, when all its decisions are made.
//!
//! The server that made a request gets all changes since the version that it named. Every other
//! connected server gets the changes since the last map that was sent on its connection. So the
//! changes on one connection follow each other without a gap.
//!
//! | [`push_count_max`](super::Settings::push_count_max) | who else gets a change | messages for a change |
//! |---|---|---|
//! | `None` | every connected server | as many as there are servers |
//! | `Some(count)` | the primaries of the changed slots, because they must act first, then others in turn | `count` at most |
//!
//! A change of the databases' placements goes to all servers. For other changes, the servers that
//! are left out learn from gossip that there is a newer map, and fetch it from a server that has
//! it. If that fails, they get the map with the reply to their next request.

use std::collections::{BTreeMap, BTreeSet};

use super::coordinator_machine::{Coordinator, PendingReply};
use super::event::{Action, ConnectionId};
use crate::map::Delta;
use crate::message::FromEcs;
use crate::types::{Incarnation, ServerId, Version};

impl Coordinator {
    pub(super) fn send_reply(&mut self, due: Option<PendingReply>, actions: &mut Vec<Action>) {
        match due {
            None => {}
            Some(PendingReply::Command(ticket, answer)) => {
                actions.push(Action::Answer(ticket, answer))
            }
            Some(PendingReply::Answer { connection, number, version }) => {
                let (delta, min_copies) = (self.map.since(version), self.settings.min_copies);
                self.send(connection, FromEcs::Answer { number, delta, min_copies }, actions);
            }
            Some(PendingReply::Registered { connection, server, life, version }) => {
                let grace = FromEcs::RejoinGrace(self.settings.rejoin_grace);
                actions.push(Action::Send(connection, grace));
                let incarnation = self.life(server).map_or(Incarnation(0), |(_, number)| number);
                let (delta, min_copies) = (self.map.since(version), self.settings.min_copies);
                let message = FromEcs::Registered { life, incarnation, delta, min_copies };
                self.send(connection, message, actions);
            }
        }
    }

    /// Sends a message that brings a server to the current version.
    fn send(&mut self, to: ConnectionId, message: FromEcs, actions: &mut Vec<Action>) {
        let version = self.map.version();
        if let Some((.., peer)) = self.peers.connected().find(|(_, open, _)| *open == to) {
            peer.sent = version;
        }
        actions.push(Action::Send(to, message));
    }

    /// Sends the new map to other servers: to all of them, or to a few.
    pub(super) fn push_map(&mut self, actions: &mut Vec<Action>) {
        let version = self.map.version();
        if let Some(count_max) = self.settings.push_count_max {
            let since = std::mem::replace(&mut self.push_state.pushed_version, version);
            if since == version {
                return;
            }
            // Push placement changes to everyone: a database stays closed until all servers have
            // heard of the closing, and then of its new placement.
            if self.map.placements_changed() <= since {
                let chosen = self.choose_receivers(since, count_max);
                return self.push_map_to(|server| chosen.contains(&server), actions);
            }
        }
        self.push_map_to(|_| true, actions);
    }

    /// Chooses up to `count_max` servers to receive the changes after version `since`.
    fn choose_receivers(&mut self, since: Version, count_max: usize) -> BTreeSet<ServerId> {
        let version = self.map.version();
        let is_behind = |server: &ServerId| {
            let peer = self.peers.get(*server);
            peer.is_some_and(|peer| peer.connection.is_some() && peer.sent < version)
        };
        let changed = self.map.slots().filter(|(_, slot)| slot.changed > since);
        let mut chosen = BTreeSet::new();
        for primary in changed.filter_map(|(_, slot)| slot.primary_id()).filter(is_behind) {
            if chosen.len() == count_max {
                return chosen;
            }
            chosen.insert(primary);
        }
        let servers = self.map.known_servers();
        let (before, after) = (
            servers.range(..self.push_state.next_server),
            servers.range(self.push_state.next_server..),
        );
        let others = after.chain(before).map(|(id, _)| *id).filter(is_behind);
        let others: Vec<_> = others.filter(|id| !chosen.contains(id)).collect();
        let others = others.into_iter().take(count_max - chosen.len());
        for id in others {
            chosen.insert(id);
            self.push_state.next_server = ServerId(id.0.wrapping_add(1));
        }
        chosen
    }

    pub(super) fn push_map_to(
        &mut self,
        is_receiver: impl Fn(ServerId) -> bool,
        actions: &mut Vec<Action>,
    ) {
        let (map, version) = (&self.map, self.map.version());
        // Cache the deltas, because most servers have the same version.
        let mut deltas: BTreeMap<Version, Delta> = BTreeMap::new();
        for (server, connection, peer) in self.peers.connected() {
            if peer.sent >= version || !is_receiver(server) {
                continue;
            }
            let delta = deltas.entry(peer.sent).or_insert_with(|| map.since(peer.sent));
            actions.push(Action::Send(connection, FromEcs::Push(delta.clone())));
            peer.sent = version;
        }
    }
}
