//! What the ECS remembers about each server's connection.
//!
//! This state is not logged. Losing it in a restart does no harm, because all connections and all
//! messages in flight end with the process. For example, the number of a server's newest request
//! only serves to ignore late requests (R9), so it is not needed after a restart.
//!
//! ```text
//! connected ──first message of a server──▶ bound to it ──closed, or the server opens another──▶ gone
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::event::ConnectionId;
use crate::map::level::Level;
use crate::map::names::Names;
use crate::map::zone::Zone;
use crate::message::WaitReport;
use crate::rules::old_messages;
use crate::types::{Incarnation, Number, ServerId, SlotId, Time, Version};

/// The state of one server's connection.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Peer {
    pub(super) connection: Option<ConnectionId>,
    /// The server's newest connection so far. Messages on an earlier connection are stale.
    newest: Option<ConnectionId>,
    /// When the server was last heard from.
    pub(super) heard_at: Option<Time>,
    /// The newest version of the map that the server has, or that was sent to it on this connection.
    pub(super) sent: Version,
    /// The incarnation and number of the newest request that was handled.
    latest: (Incarnation, Number),
    /// The incarnation that reported a failed disk.
    pub(super) failed: Option<Incarnation>,
    /// Since when the server has been reporting a full disk.
    pub(super) full_since: Option<Time>,
    /// The servers that every peer suspects, as this server last reported.
    pub(super) unanimous_suspects: BTreeSet<ServerId>,
    /// The slots in which the server is waiting, as it last reported on this connection.
    pub(super) waits: BTreeMap<SlotId, WaitReport>,
    /// When the server last restarted, or reported a change in its waits.
    pub(super) waits_changed_at: Option<Time>,
    /// How many times in a row the server timed out as a learner.
    pub(super) strikes: u32,
    /// The format level that the server stated on its newest connection.
    pub(super) level: Level,
    /// The zone that the server stated on its newest connection.
    pub(super) zone: Option<Zone>,
    /// The names that the server stated on its newest connection.
    pub(super) names: Names,
}

/// All servers' connections.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Peers {
    servers: BTreeMap<ServerId, Peer>,
    connections: BTreeMap<ConnectionId, Option<ServerId>>,
    /// The format levels that were stated on open connections.
    levels: BTreeMap<ConnectionId, Level>,
    /// The zones that were stated on open connections.
    zones: BTreeMap<ConnectionId, Zone>,
    /// The names that were stated on open connections.
    names: BTreeMap<ConnectionId, Names>,
    /// Since when at least one founding server of a new cluster has been seen.
    pub(super) gathering_since: Option<Time>,
}

impl Peers {
    pub(super) fn get(&self, server: ServerId) -> Option<&Peer> {
        self.servers.get(&server)
    }

    pub(super) fn get_mut(&mut self, server: ServerId) -> Option<&mut Peer> {
        self.servers.get_mut(&server)
    }

    pub(super) fn connected(
        &mut self,
    ) -> impl Iterator<Item = (ServerId, ConnectionId, &mut Peer)> {
        self.servers.iter_mut().filter_map(|(id, peer)| Some((*id, peer.connection?, peer)))
    }

    pub(super) fn open(&mut self, connection: ConnectionId) {
        self.connections.entry(connection).or_default();
    }

    pub(super) fn state_level(&mut self, connection: ConnectionId, level: Level) {
        self.levels.extend(self.is_open(connection).then_some((connection, level)));
    }

    pub(super) fn state_zone(&mut self, connection: ConnectionId, zone: Zone) {
        if self.is_open(connection) {
            self.zones.insert(connection, zone);
        }
    }

    pub(super) fn state_names(&mut self, connection: ConnectionId, names: Names) {
        if self.is_open(connection) {
            self.names.insert(connection, names);
        }
    }

    pub(super) fn level_of(&self, connection: ConnectionId) -> Level {
        self.levels.get(&connection).copied().unwrap_or_default()
    }

    /// Forgets a connection. Later messages on it are ignored.
    pub(super) fn close(&mut self, connection: ConnectionId) {
        self.levels.remove(&connection);
        self.zones.remove(&connection);
        self.names.remove(&connection);
        let Some(Some(server)) = self.connections.remove(&connection) else { return };
        if let Some(peer) = self.servers.get_mut(&server)
            && peer.connection == Some(connection)
        {
            peer.connection = None;
            peer.unanimous_suspects.clear();
        }
    }

    pub(super) fn is_open(&self, connection: ConnectionId) -> bool {
        self.connections.contains_key(&connection)
    }

    /// Returns whether `server` may use `connection`: no other server uses the connection, and it
    /// is not older than the server's newest connection.
    pub(super) fn may_speak(&self, connection: ConnectionId, server: ServerId) -> bool {
        let is_free = self
            .connections
            .get(&connection)
            .is_some_and(|speaker| speaker.is_none_or(|speaker| speaker == server));
        is_free && self.get(server).is_none_or(|peer| peer.newest <= Some(connection))
    }

    /// Records that `server` was heard from, and has `version` of the map. Returns the server's
    /// previous connection, if `connection` replaces it.
    pub(super) fn note_contact(
        &mut self,
        (connection, server): (ConnectionId, ServerId),
        version: Version,
        now: Time,
    ) -> Option<ConnectionId> {
        self.connections.insert(connection, Some(server));
        let level = self.level_of(connection);
        let peer = self.servers.entry(server).or_default();
        (peer.heard_at, peer.level) = (Some(now), level);
        if peer.connection == Some(connection) {
            peer.sent = peer.sent.max(version);
            return None;
        }
        peer.sent = version;
        peer.zone = self.zones.get(&connection).cloned();
        peer.names = self.names.get(&connection).cloned().unwrap_or_default();
        peer.unanimous_suspects.clear();
        peer.waits.clear();
        peer.newest = Some(connection);
        peer.connection.replace(connection)
    }

    /// Returns, for each server that was heard from within `age_max`, the servers that it reported
    /// as suspected by every peer.
    pub(super) fn unanimous_suspects(
        &self,
        now: Time,
        age_max: Duration,
    ) -> impl Iterator<Item = (ServerId, &BTreeSet<ServerId>)> {
        let is_heard = move |peer: &Peer| peer.heard_at.is_some_and(|at| now.since(at) <= age_max);
        let heard = self.servers.iter().filter(move |(_, peer)| is_heard(peer));
        heard
            .map(|(id, peer)| (*id, &peer.unanimous_suspects))
            .filter(|(_, suspects)| !suspects.is_empty())
    }

    /// Returns whether a request is newer than all handled requests of `server`, and remembers its
    /// number.
    pub(super) fn is_newest(&mut self, server: ServerId, number: (Incarnation, Number)) -> bool {
        let Some(peer) = self.servers.get_mut(&server) else { return false };
        let is_newest = old_messages::is_newest_request(number, peer.latest);
        peer.latest = peer.latest.max(number);
        is_newest
    }
}
