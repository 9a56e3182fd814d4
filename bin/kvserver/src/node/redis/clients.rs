//! The connections of Redis clients, for `CLIENT LIST`.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

/// What is known of a connection.
#[derive(Clone, Debug)]
pub(in crate::node) struct ClientInfo {
    pub(super) id: i64,
    pub(super) remote: SocketAddr,
    pub(super) local: SocketAddr,
    pub(super) begun_at: Instant,
    pub(super) name: Vec<u8>,
    pub(super) user: String,
    pub(super) library: [Vec<u8>; 2],
    pub(super) protocol_number: u8,
}

impl ClientInfo {
    /// Appends the line of `CLIENT LIST`.
    pub(super) fn write(&self, out: &mut Vec<u8>) {
        let Self { id, remote, local, begun_at, name, user, library, protocol_number } = self;
        let age = begun_at.elapsed().as_secs();
        out.extend_from_slice(format!("id={id} addr={remote} laddr={local} fd=0 name=").as_bytes());
        out.extend_from_slice(name);
        let more = format!(
            " age={age} idle=0 flags=N db=0 sub=0 psub=0 multi=-1 user={user} resp={protocol_number}"
        );
        out.extend_from_slice(more.as_bytes());
        for (field, text) in [" lib-name=", " lib-ver="].iter().zip(library) {
            out.extend_from_slice(field.as_bytes());
            out.extend_from_slice(text);
        }
        out.push(b'\n');
    }
}

/// The open connections by their numbers.
#[derive(Debug, Default)]
pub(in crate::node) struct RedisClients {
    open: Mutex<BTreeMap<i64, ClientInfo>>,
    last_id: AtomicI64,
}

impl RedisClients {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<i64, ClientInfo>> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns how many connections there have ever been.
    pub(super) fn total(&self) -> i64 {
        self.last_id.load(Ordering::Relaxed)
    }

    pub(super) fn list(&self) -> Vec<ClientInfo> {
        self.lock().values().cloned().collect()
    }
}

/// The entry of one connection, which disappears with it.
#[derive(Debug)]
pub(super) struct Registration {
    clients: Arc<RedisClients>,
    pub(super) info: ClientInfo,
}

impl Registration {
    /// Adds a connection, and gives it a number.
    pub(super) fn new(clients: &Arc<RedisClients>, info: ClientInfo) -> Self {
        let id = clients.last_id.fetch_add(1, Ordering::Relaxed) + 1;
        let info = ClientInfo { id, ..info };
        clients.lock().insert(info.id, info.clone());
        Self { clients: Arc::clone(clients), info }
    }

    /// Changes what is known of the connection.
    pub(super) fn change(&mut self, change: impl FnOnce(&mut ClientInfo)) {
        change(&mut self.info);
        self.clients.lock().insert(self.info.id, self.info.clone());
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.clients.lock().remove(&self.info.id);
    }
}
