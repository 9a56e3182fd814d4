//! The names by which others reach a server, besides its IP address.

use std::fmt;
use std::net::SocketAddr;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// The longest host name in bytes, as in DNS.
const HOST_LEN_MAX: usize = 253;

/// A host name or an IP address, with a port. It is written as a single word in lines, tables and
/// logs.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Endpoint {
    /// The name or the address, without brackets.
    pub host: String,
    /// The port.
    pub port: u16,
}

/// The error for text that is not a valid [`Endpoint`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EndpointError;

/// The names that a server states for itself, besides its IP address.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Names {
    /// The server's `--advertise`, if that has a host name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub own: Option<Endpoint>,
    /// The server's `--redis-advertise`, which servers of 0.1.15 show to cluster clients.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub for_redis: Option<Endpoint>,
}

impl Names {
    /// Returns whether the server has no names.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

impl Endpoint {
    /// Returns the endpoint as a socket address, unless its host is a name.
    #[must_use]
    pub fn as_address(&self) -> Option<SocketAddr> {
        self.to_string().parse().ok()
    }
}

impl From<SocketAddr> for Endpoint {
    fn from(address: SocketAddr) -> Self {
        let host = match address {
            SocketAddr::V6(it) if it.scope_id() != 0 => format!("{}%{}", it.ip(), it.scope_id()),
            _ => address.ip().to_string(),
        };
        Self { host, port: address.port() }
    }
}

impl FromStr for Endpoint {
    type Err = EndpointError;

    fn from_str(text: &str) -> Result<Self, EndpointError> {
        if let Ok(address) = text.parse::<SocketAddr>() {
            return Ok(address.into());
        }
        let (host, port) = text.rsplit_once(':').ok_or(EndpointError)?;
        let is_name =
            host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte))
                && host.bytes().any(|byte| byte.is_ascii_alphabetic());
        match port.parse() {
            Ok(port @ 1..) if is_name && host.len() <= HOST_LEN_MAX => {
                Ok(Self { host: host.to_owned(), port })
            }
            _ => Err(EndpointError),
        }
    }
}

impl TryFrom<String> for Endpoint {
    type Error = EndpointError;

    fn try_from(text: String) -> Result<Self, EndpointError> {
        text.parse()
    }
}

impl From<Endpoint> for String {
    fn from(endpoint: Endpoint) -> Self {
        endpoint.to_string()
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { host, port } = self;
        if host.contains(':') { write!(f, "[{host}]:{port}") } else { write!(f, "{host}:{port}") }
    }
}

impl fmt::Display for EndpointError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("expected ip:port or name:port")
    }
}

impl std::error::Error for EndpointError {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endpoint_is_an_address_or_a_name_with_a_port() {
        let longest = format!("{}:1", "a".repeat(HOST_LEN_MAX));
        for (good, is_address) in [
            ("10.0.0.5:5153", true),
            ("[fe80::1%2]:1", true),
            ("server-0.ring.svc:5153", false),
            (&longest, false),
        ] {
            let endpoint: Endpoint = good.parse().unwrap();
            assert_eq!(
                (&*endpoint.to_string(), endpoint.as_address().is_some()),
                (good, is_address)
            );
        }
        for bad in ["", "a", "a:0", ":1", "a b:1", "10.0.0.256:1", "::1:1", &format!("a{longest}")]
        {
            assert_eq!(bad.parse::<Endpoint>(), Err(EndpointError), "{bad}");
        }
    }
}
