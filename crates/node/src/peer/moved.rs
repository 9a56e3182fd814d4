//! Finds a server whose IP address has changed, by its host name.
//!
//! A connection goes to the IP address in the map, so it needs no resolver. After a failure, the
//! dialling thread reports the failure first, and only then looks up the server's name. If the name
//! no longer resolves to the map's address, the next connections go to the new one.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{SocketAddr, ToSocketAddrs as _};
use std::sync::{Mutex, MutexGuard, PoisonError};

use cluster::{Endpoint, ServerId};

/// The servers whose names resolve to a different address from the one in the map.
#[derive(Debug, Default)]
pub(super) struct MovedPeers(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// For each such server, its address in the map and the address that is used instead.
    moves: BTreeMap<ServerId, (String, SocketAddr)>,
    /// The servers whose names are being looked up. A hung resolver thus blocks only one thread per
    /// server.
    running_lookups: BTreeSet<ServerId>,
}

impl MovedPeers {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the address at which to connect to a server whose address in the map is `listed`.
    pub(super) fn address_of(&self, server: ServerId, listed: &str) -> String {
        match self.state().moves.get(&server) {
            Some((from, to)) if from == listed => to.to_string(),
            _ => listed.to_owned(),
        }
    }

    /// Looks up a server's name after a connection to `failed` has failed. This may block for long.
    pub(super) fn look_up(&self, server: ServerId, listed: &str, failed: &str, name: &Endpoint) {
        self.note_failure(server, listed, failed, || {
            name.to_string().to_socket_addrs().map(Vec::from_iter).unwrap_or_default()
        });
    }

    fn note_failure(
        &self,
        server: ServerId,
        listed: &str,
        failed: &str,
        resolve: impl FnOnce() -> Vec<SocketAddr>,
    ) {
        let mut state = self.state();
        // The looked-up address has failed too, so return to the map's address. It may be the
        // resolver that is out of date.
        if failed != listed {
            state.moves.remove(&server);
            return;
        }
        if !state.running_lookups.insert(server) {
            return;
        }
        drop(state);
        let found = resolve();
        let mut state = self.state();
        state.running_lookups.remove(&server);
        if let Some(first) = found.first()
            && found.iter().all(|address| address.to_string() != listed)
        {
            state.moves.insert(server, (listed.to_owned(), *first));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn after_a_failure_connections_use_the_resolved_address_until_that_fails_too() {
        let peers = MovedPeers::default();
        let server = ServerId(1);
        let [listed, other] = ["10.0.0.1:1", "10.0.0.2:1"];
        for (failed, found, next) in [
            (listed, &[][..], listed),
            (listed, &[other, listed], listed),
            (listed, &[other], other),
            (other, &[other], listed),
            (listed, &[other], other),
        ] {
            peers.note_failure(server, listed, failed, || {
                peers.note_failure(server, listed, listed, || panic!("a second look-up"));
                found.iter().map(|it| it.parse().unwrap()).collect()
            });
            assert_eq!(peers.address_of(server, listed), next);
        }
        assert_eq!(peers.address_of(server, "10.0.0.3:1"), "10.0.0.3:1", "it has registered anew");
    }
}
