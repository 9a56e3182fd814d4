//! The addresses of the ECS's nodes: `ip:port` or `name:port`, separated by commas.
//!
//! A name is resolved again for each attempt to connect. Containers and computers start in any
//! order, so the name may not exist yet, and a restarted ECS may have another address.

use std::fmt;
use std::net::{Ipv6Addr, SocketAddr};
use std::str::FromStr;
use std::sync::{Arc, Mutex, PoisonError};

/// The ECS's addresses. Clones share the address at which its leader was last reached.
#[derive(Clone, Debug)]
pub struct EcsAddress {
    given: Arc<str>,
    /// The socket address at which the ECS was last reached.
    found: Arc<Mutex<Option<SocketAddr>>>,
}

impl EcsAddress {
    /// Returns the addresses as given on the command line.
    #[must_use]
    pub fn as_given(&self) -> &str {
        &self.given
    }

    /// Returns each node's address.
    pub fn nodes(&self) -> impl Iterator<Item = &str> {
        self.given.split(',').map(str::trim)
    }

    /// Stores the address at which the ECS was reached.
    pub fn note(&self, found: SocketAddr) {
        *self.found.lock().unwrap_or_else(PoisonError::into_inner) = Some(found);
    }
}

impl FromStr for EcsAddress {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let is_name = |(name, port): (&str, &str)| {
            let has_invalid_char = name.contains(|c: char| c.is_whitespace() || ":[]/".contains(c));
            // The last colon separates the port, even after an IPv6 address without brackets. Such
            // an address may include a zone.
            let without_zone = name.split('%').next().unwrap_or_default();
            let is_host = !name.is_empty() && !has_invalid_char;
            (is_host || without_zone.parse::<Ipv6Addr>().is_ok()) && port.parse::<u16>().is_ok()
        };
        let is_address = |text: &str| {
            text.parse::<SocketAddr>().is_ok() || text.rsplit_once(':').is_some_and(is_name)
        };
        let address = Self { given: text.into(), found: Arc::default() };
        let is_valid = address.nodes().all(is_address);
        is_valid.then_some(address).ok_or("expected ip:port or name:port, or several with commas")
    }
}

impl fmt::Display for EcsAddress {
    /// Writes `ip:port` if the ECS was ever reached, because the reader may not know the name.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self.found.lock().unwrap_or_else(PoisonError::into_inner) {
            Some(found) => found.fmt(f),
            None => f.write_str(self.nodes().next().unwrap_or_default()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_need_not_exist_yet_and_need_a_port() {
        for good in [
            "127.0.0.1:5100",
            "[::1]:5100",
            "::1:5100",
            "fe80::1%eth0:5100",
            "localhost:5100",
            "not-there-yet.invalid:1",
        ] {
            assert_eq!(good.parse::<EcsAddress>().unwrap().to_string(), good);
        }
        let list: EcsAddress = "a:1, [::1]:2".parse().unwrap();
        assert!(list.nodes().eq(["a:1", "[::1]:2"]));
        for bad in [
            "",
            "a:1,",
            "a:1,b",
            "ecs",
            ":5100",
            "ecs:",
            "ecs:65536",
            "a:b:1",
            "http://ecs:5100",
            "e s:1",
        ] {
            assert!(bad.parse::<EcsAddress>().is_err(), "{bad}");
        }
    }

    #[test]
    fn the_address_is_displayed_as_where_the_ecs_was_last_reached() {
        let address: EcsAddress = "ecs:5100".parse().unwrap();
        address.clone().note(SocketAddr::from(([127, 0, 0, 1], 5100)));
        assert_eq!(
            (address.as_given(), address.to_string().as_str()),
            ("ecs:5100", "127.0.0.1:5100")
        );
    }
}
