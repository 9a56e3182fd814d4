//! The server addresses that are reported to clients.

use std::fmt;
use std::net::{IpAddr, SocketAddr};

/// A host name or an IP address, with a port.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct HostPort {
    /// The name or the address, without brackets.
    pub host: String,
    /// The port.
    pub port: u16,
}

/// Where clients reach one server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SentinelAddresses {
    /// The IP address of the server's port for Redis clients, for Sentinels that do not support
    /// host names.
    pub ip_address: SocketAddr,
    /// Where clients send commands.
    pub server: HostPort,
    /// Where clients query the server as a Sentinel.
    pub sentinel: HostPort,
}

impl HostPort {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (host, port) = text.rsplit_once(':')?;
        Some(Self { host: host.to_owned(), port: port.parse().ok()? })
    }

    /// Returns whether the host is the wildcard address, which stands for all addresses of a
    /// machine.
    pub(crate) fn is_unspecified(&self) -> bool {
        self.host.parse::<IpAddr>().is_ok_and(|ip| ip.is_unspecified())
    }
}

impl From<SocketAddr> for HostPort {
    fn from(address: SocketAddr) -> Self {
        Self { host: address.ip().to_string(), port: address.port() }
    }
}

impl fmt::Display for HostPort {
    /// Like Redis, puts no brackets around an IPv6 address.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.host, self.port)
    }
}
