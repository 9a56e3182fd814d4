//! Resolves an id, an address or a host name in an operator's command to a server.
//!
//! A machine that loses its disk comes back as a new server, and the map keeps the old server
//! (R85). So several servers may have the same address. The address then means the server that runs
//! there, or else the server that has not left. For any other server, the status tells the operator
//! to use the id.

use super::coordinator_machine::Coordinator;
use crate::map::listed::{Server, Standing};
use crate::types::{ServerId, Time};

/// Which server a command means if several have the same address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Preference {
    /// The server that runs at the address, if any does.
    Running,
    /// A server that does not run, because the command is about lost servers.
    Absent,
}

impl Coordinator {
    /// Returns the servers that `name` may mean. `name` is an id, a prefix of an id, or an address
    /// with an IP address or a host name. Several servers are returned only if the name is
    /// ambiguous.
    #[must_use]
    pub fn servers_called(&self, now: Time, name: &str, preference: Preference) -> Vec<ServerId> {
        let servers = self.map.known_servers();
        let is_there = |server: &Server| {
            server.address == name
                || server.names.own.as_ref().is_some_and(|own| own.to_string() == name)
        };
        let mut found: Vec<_> =
            servers.iter().filter(|(_, server)| is_there(server)).map(|(id, _)| *id).collect();
        if found.is_empty() && !name.is_empty() {
            return servers.keys().copied().filter(|id| id.to_string().starts_with(name)).collect();
        }

        let is_preferred =
            |id: &ServerId| self.is_seen(now, *id) == (preference == Preference::Running);
        if found.iter().any(is_preferred) {
            found.retain(is_preferred);
        }
        if found.iter().all(|id| self.has_left(now, *id)) {
            // All servers at this address have left. Return the one that changed last, so that a
            // repeated command succeeds again.
            let last = found.into_iter().max_by_key(|id| servers.get(id).map(|it| it.changed));
            return last.into_iter().collect();
        }
        found.retain(|id| !self.has_left(now, *id));
        found
    }

    /// Returns what an operator types for a server: its address, or its id if the address would mean
    /// another server.
    pub(super) fn name_for_commands(&self, now: Time, server: ServerId) -> String {
        let address = self.address_of(server);
        if self.servers_called(now, &address, Preference::Running) == [server] {
            address
        } else {
            server.to_string()
        }
    }

    /// Returns a server's address, or its id if the map has forgotten the server.
    pub(super) fn address_of(&self, id: ServerId) -> String {
        self.map.known_servers().get(&id).map_or_else(|| id.to_string(), |it| it.address.clone())
    }

    /// Returns whether a server was told to leave, holds nothing, and has stopped.
    pub(super) fn has_left(&self, now: Time, id: ServerId) -> bool {
        let standing = self.map.known_servers().get(&id).map(|server| server.standing);
        standing == Some(Standing::Leaving) && !self.is_seen(now, id) && !self.holds(id)
    }
}
