//! The processes that let in other machines without authentication. `status` and the page warn of them.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};

use access::Security;

/// Most addresses that the warning names.
const NAMED_COUNT_MAX: usize = 5;

/// What is known of the ECS and of its servers.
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

    /// Replaces the addresses of the servers that are open.
    pub(crate) fn set_servers(&self, addresses: Vec<String>) {
        *self.servers.lock().unwrap_or_else(PoisonError::into_inner) = addresses;
    }

    /// Returns the warning, if any process is open.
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
