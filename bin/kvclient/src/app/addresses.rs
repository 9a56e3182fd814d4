//! Where an application's clients reach the servers.
//!
//! A server knows what it advertises, and its ports for Redis and Sentinel clients. But it may know
//! only an IP address, or listen on all. The host by which `kvclient` has reached it is then the
//! better one, because a certificate has passed for that.

use std::net::{IpAddr, ToSocketAddrs as _};

use resp::Reply;

use super::admin::Admin;
use crate::answer::{Answer, printable};
use terminal::server_address::join;

/// The addresses for an application's clients.
#[derive(Debug)]
pub(super) struct Addresses {
    pub(super) has_tls: bool,
    /// The host and the port of the server that `kvclient` uses.
    pub(super) server: String,
    /// The Sentinels of all servers that answer.
    pub(super) sentinels: Vec<String>,
    /// Whether the host works only on the server's own machine, although others reach the server too.
    pub(super) is_only_local: bool,
}

/// A host and a port, as a server tells them.
type Told = (String, u16);

impl Addresses {
    /// Asks the server.
    pub(super) fn ask(admin: &mut Admin<'_>) -> Result<Self, Answer> {
        let (own, sentinels) = admin.ask(&["ADDRESSES"], |reply| {
            let Reply::Array(rows) = reply else { return None };
            let (servers, sentinels): (Vec<_>, Vec<_>) =
                rows.iter().map(row_in).collect::<Option<_>>()?;
            Some((servers.into_iter().next()?, sentinels))
        })?;
        let used = admin.client.server().unwrap_or_default();
        let used_host = used.rsplit_once(':').map_or(used, |(host, _)| host);
        let used_ips: Vec<IpAddr> =
            used.to_socket_addrs().into_iter().flatten().map(|it| it.ip()).collect();
        let reachable = |(host, port): &Told| {
            let is_used = |ip: IpAddr| ip.is_unspecified() || used_ips.contains(&ip);
            join(if host.parse().is_ok_and(is_used) { used_host } else { host }, *port)
        };
        let mut sentinels: Vec<String> = sentinels.iter().map(reachable).collect();
        sentinels.sort();
        sentinels.dedup();
        Ok(Self {
            has_tls: admin.client.config().tls.is_some(),
            server: reachable(&own),
            sentinels,
            is_only_local: own.0.parse().is_ok_and(|ip: IpAddr| ip.is_unspecified())
                && used_ips.iter().any(IpAddr::is_loopback),
        })
    }

    /// Returns the address of an application.
    pub(super) fn url(&self, name: &str, password: &str) -> String {
        let scheme = if self.has_tls { "rediss" } else { "redis" };
        format!("{scheme}://{name}:{password}@{}", self.server)
    }
}

/// Returns where a server takes Redis clients, and where Sentinel clients.
fn row_in(row: &Reply<'_>) -> Option<(Told, Told)> {
    let told = |host: &Reply<'_>, port: &Reply<'_>| {
        let (Reply::Bulk(host), Reply::Integer(port)) = (host, port) else { return None };
        Some((printable(&String::from_utf8_lossy(host)), u16::try_from(*port).ok()?))
    };
    let Reply::Array(row) = row else { return None };
    let [host, port, sentinel_host, sentinel_port] = &row[..] else { return None };
    told(host, port).zip(told(sentinel_host, sentinel_port))
}
