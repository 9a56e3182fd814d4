//! Tracks the processes that accept connections from other machines without authentication.
//! `status` and the web page warn about these *open* processes.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};

use access::Security;

/// Maximum number of addresses that the warning lists.
const NAMED_COUNT_MAX: usize = 5;

/// Records whether the ECS and which of its servers are open to unauthenticated clients.
#[derive(Debug, Default)]
pub(crate) struct OpenPorts {
    /// The ECS's own address, if other machines can reach it.
    own: Option<SocketAddr>,
    pub(crate) security: Arc<Security>,
    servers: Mutex<Vec<String>>,
}

impl OpenPorts {
    /// Returns the state of an ECS that listens on `address`.
    pub(crate) fn new(address: SocketAddr, security: &Arc<Security>) -> Self {
        let own = (!address.ip().is_loopback()).then_some(address);
        Self { own, security: Arc::clone(security), servers: Mutex::default() }
    }

    /// Replaces the list of servers that are open to unauthenticated clients.
    pub(crate) fn set_servers(&self, addresses: Vec<String>) {
        *self.servers.lock().unwrap_or_else(PoisonError::into_inner) = addresses;
    }

    /// Returns a warning if any process is open to unauthenticated clients.
    pub(crate) fn warning(&self) -> Option<String> {
        let own = self.own.iter().filter(|_| !self.security.authenticates());
        let mut names: Vec<_> = own.map(|address| format!("the ECS at {address}")).collect();
        names.extend_from_slice(&self.servers.lock().unwrap_or_else(PoisonError::into_inner));
        if names.len() > NAMED_COUNT_MAX {
            let more = format!("or {} more", names.split_off(NAMED_COUNT_MAX).len());
            names.push(more);
        }
        let advice = "Start each with `--users` or `--tls-client-certs`";
        let names = Some(names.join(", ")).filter(|names| !names.is_empty())?;
        Some(format!("NO AUTHENTICATION: everyone who can reach {names} is let in. {advice}"))
    }
}
