//! Maps each key to its server, for connections that use only one server (`--pin`).
//!
//! A cluster client has a socket to each server, and splits its batches. With three servers, each
//! server gets only five or six requests of a batch of 16. In contrast, a *pinned* connection is
//! one socket to one server, as in `redis-benchmark --cluster`. It requests only that server's
//! keys, so "50 connections, 16 requests at once" means the same load for a cluster as for a single
//! server.
//!
//! The owners of all keys are computed before the run. The table takes two bytes per key, and saves
//! hashing the key of each request.

use crate::keys::Key;
use crate::routes::Routes;

/// The server of each key.
#[derive(Debug)]
pub(crate) struct KeyOwners {
    /// The index of each key's server. There are at most
    /// [`SERVERS_MAX`](crate::routes::SERVERS_MAX) servers.
    of_keys: Vec<u16>,
    /// The servers that own at least one key.
    servers: Vec<u16>,
}

impl KeyOwners {
    /// Computes the servers of the first `keys` keys of `key_len` bytes.
    pub(crate) fn new(routes: &Routes, keys: u32, key_len: usize) -> Self {
        let mut key = Key::new(key_len);
        let server = |index| u16::try_from(routes.primary(key.render(index))).unwrap_or(u16::MAX);
        let of_keys: Vec<u16> = (0..keys).map(server).collect();
        let mut servers = of_keys.clone();
        servers.sort_unstable();
        servers.dedup();
        Self { of_keys, servers }
    }

    /// Returns the index of the server that a connection uses.
    pub(crate) fn of_connection(&self, index: usize) -> usize {
        let server = self.servers.get(index % self.servers.len().max(1));
        server.copied().unwrap_or_default().into()
    }

    /// Returns whether `server` owns the key.
    pub(crate) fn has(&self, server: usize, key: u32) -> bool {
        self.of_keys.get(key as usize).is_some_and(|owner| usize::from(*owner) == server)
    }
}
