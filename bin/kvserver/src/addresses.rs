//! The addresses under which a server is known to other servers, and to its clients.

use std::net::{SocketAddr, ToSocketAddrs as _};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use cluster::{Endpoint, Names};

use crate::args::Args;
use crate::error::Error;

/// Interval between two DNS lookups of the server's own name. A new container's name resolves only
/// after a short time.
const LOOK_UP_EVERY: Duration = Duration::from_millis(500);

/// The addresses on which a server's ports listen.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Listening {
    pub(crate) main: SocketAddr,
    pub(crate) redis: Option<SocketAddr>,
    pub(crate) sentinel: Option<SocketAddr>,
}

/// The addresses that a server advertises to others.
#[derive(Clone, Debug)]
pub(crate) struct Addresses {
    /// The server's IP address for the map and for `keyrange`, if `--advertise` is given.
    pub(crate) advertised: Option<SocketAddr>,
    pub(crate) names: Names,
    /// The addresses that Sentinel reports to its clients.
    pub(crate) for_sentinel: redis::host::SentinelAddresses,
}

impl Addresses {
    /// Derives the addresses from the flags and the listening ports. May wait for DNS until
    /// `is_ending` is set.
    pub(crate) fn of(args: &Args, at: Listening, is_ending: &AtomicBool) -> Result<Self, Error> {
        let own = args.advertise.clone().filter(|endpoint| endpoint.as_address().is_none());
        let advertised = match &own {
            Some(name) => Some(address_behind(name, at.main, is_ending)?),
            None => args.advertise.as_ref().and_then(Endpoint::as_address),
        };
        let mut ip_address = advertised.unwrap_or(at.main);
        ip_address.set_port(at.redis.unwrap_or(ip_address).port());
        let named = own.clone().map(|own| Endpoint { port: ip_address.port(), ..own });
        let server = args.redis_advertise.clone().or(named).unwrap_or(ip_address.into());
        let own_port = at.sentinel.map(|it| Endpoint { port: it.port(), ..server.clone() });
        let sentinel = args.sentinel_advertise.clone().or(own_port).unwrap_or(server.clone());
        let for_sentinel = redis::host::SentinelAddresses {
            ip_address,
            server: for_redis(server),
            sentinel: for_redis(sentinel),
        };
        let names = Names { own, for_redis: args.redis_advertise.clone() };
        Ok(Self { advertised, names, for_sentinel })
    }
}

/// Converts an endpoint into the type that the crate `redis` uses.
pub(crate) fn for_redis(Endpoint { host, port }: Endpoint) -> redis::host::HostPort {
    redis::host::HostPort { host, port }
}

/// Returns the IP address for the server's own name. A specific listening address is used without a
/// DNS lookup, because DNS may still return the previous container's address.
fn address_behind(
    name: &Endpoint,
    mut listening: SocketAddr,
    is_ending: &AtomicBool,
) -> Result<SocketAddr, Error> {
    if !listening.ip().is_unspecified() {
        listening.set_port(name.port);
        return Ok(listening);
    }
    let mut has_warned = false;
    while !is_ending.load(Ordering::Relaxed) {
        let mut found = name.to_string().to_socket_addrs().into_iter().flatten();
        if let Some(address) = found.find(|it| listening.is_ipv6() || it.is_ipv4()) {
            return Ok(address);
        }
        if !std::mem::replace(&mut has_warned, true) {
            log::warn!("the name of --advertise {name} has no address yet; retrying");
        }
        thread::sleep(LOOK_UP_EVERY);
    }
    Err(Error::Interrupted)
}
