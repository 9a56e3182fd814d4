//! What to measure: a server or a cluster, and the protocol that it speaks.

use std::fmt;
use std::net::SocketAddr;

use access::ClientAccess;
use clap::ValueEnum;

/// A protocol that a server speaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(crate) enum Protocol {
    /// Ours, native dialect
    Ringcask,
    /// Redis, RESP2
    Redis,
    /// memcached, text protocol
    Memcached,
}

impl Protocol {
    /// Returns the name, as on the command line.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Ringcask => "ringcask",
            Self::Redis => "redis",
            Self::Memcached => "memcached",
        }
    }
}

impl fmt::Display for Protocol {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

/// A server to measure, or a cluster.
#[derive(Clone, Debug)]
pub(crate) struct Target {
    pub(crate) protocol: Protocol,
    /// At least one address. Several addresses belong to one cluster, whose other servers are
    /// discovered through them.
    pub(crate) addresses: Vec<SocketAddr>,
    pub(crate) access: Box<ClientAccess>,
}

impl Target {
    /// Returns a target without TLS and users.
    pub(crate) fn plain(protocol: Protocol, addresses: Vec<SocketAddr>) -> Self {
        Self { protocol, addresses, access: Box::default() }
    }

    /// Returns the first address.
    pub(crate) fn address(&self) -> SocketAddr {
        let none = SocketAddr::from(([0, 0, 0, 0], 0));
        self.addresses.first().copied().unwrap_or(none)
    }

    /// Returns whether requests go to different servers by their keys.
    pub(crate) fn is_cluster(&self) -> bool {
        self.addresses.len() > 1
    }

    /// Returns all addresses, with commas between them.
    pub(crate) fn addresses(&self) -> String {
        let addresses: Vec<String> = self.addresses.iter().map(SocketAddr::to_string).collect();
        addresses.join(",")
    }
}
