//! Distinguishes a cluster whose servers are down from a cluster that has too few servers. The
//! remedies differ: a restarted server has most of its data, but a new server must copy all of it.

use super::{ServerStatus, Status};
use crate::map::listed::Standing;

impl Status {
    /// Returns the servers that should run and are not seen, except those that another server has
    /// replaced.
    pub fn absent_servers(&self) -> impl Iterator<Item = &ServerStatus> {
        self.servers.iter().filter(|server| {
            matches!(server.standing, Standing::Serving | Standing::Away)
                && !server.is_seen
                && !is_replaced(server, &self.servers)
        })
    }

    /// Returns whether there would be too few servers for all copies even if every absent server
    /// ran.
    #[must_use]
    pub fn needs_more_servers(&self) -> bool {
        self.ring_server_count() + returning_count(&self.servers) < self.replica_count
    }
}

/// Returns how many servers are off the ring only because they were absent.
pub(super) fn returning_count(servers: &[ServerStatus]) -> usize {
    let is_away = |server: &&ServerStatus| server.standing == Standing::Away;
    servers.iter().filter(is_away).filter(|server| !is_replaced(server, servers)).count()
}

/// Returns whether another server runs at a server's address or under its host name.
pub(super) fn is_replaced(server: &ServerStatus, servers: &[ServerStatus]) -> bool {
    let has_its_place = |other: &ServerStatus| {
        other.address == server.address || (server.name.is_some() && other.name == server.name)
    };
    servers.iter().any(|other| other.id != server.id && other.is_seen && has_its_place(other))
}
