//! Chooses the addresses at which an application's clients should connect.
//!
//! A server reports its advertised host, and its ports for Redis and Sentinel clients. But it may
//! know only an IP address, or listen on all addresses. The host that `kvclient` connected to is
//! then the better choice, because the certificate was valid for that host. The load balancer's
//! address takes precedence over both.
//!
//! A pinned application gets its primary's address, which saves each write a hop. Any server would
//! work, so if the ECS or the primary does not answer, the address of the connected server is used.
//!
//! The scheme is `rediss` if `kvclient` has used TLS. If the certificate does not cover the host, a
//! note says so, and `--tls-name`, if given, replaces the host.

use std::net::{IpAddr, SocketAddr, ToSocketAddrs as _};
use std::time::Duration;

use applications::Description;
use client::{Client, Config, Coordinator, Tls};
use cluster::{Endpoint, coordinator};
use resp::Reply;
use terminal::answer::{Answer, printable};
use terminal::server_address::join;

use super::connection::Admin;
use super::ecs::{ecs_of, is_cluster, request_json};
use crate::connections::server_info;

const ONLY_LOCAL: &str = "the server listens on all addresses, so clients on other machines need this machine's name in the address; kvserver --redis-advertise sets it";

const ONE_SERVER: &str =
    "this address is one server's; for failover, use Sentinel or --one-address";

/// Timeout for requests to the ECS and to the primary. It is longer than an election, but short
/// enough for commands that also work without the ECS.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

/// The addresses for an application's clients.
#[derive(Debug)]
pub struct Addresses {
    pub(super) has_tls: bool,
    /// The load balancer's address, or else the host and the port of one server.
    pub(super) server: String,
    /// The Sentinel addresses of all servers that answer.
    pub(super) sentinels: Vec<String>,
    /// Warnings that the operator should read before clients use the address.
    pub(super) notes: Vec<String>,
}

/// A host and a port, as a server reports them.
type Told = (String, u16);

impl Addresses {
    /// Returns the addresses for an application.
    pub fn ask(admin: &mut Admin<'_>, application: &Description) -> Result<Self, Answer> {
        let asked = Self::of_server(admin)?;
        if !application.is_pinned() || one_address(admin.client).is_some() {
            return Ok(asked);
        }
        let Some(mut primary) = other_primary(admin.client, application) else { return Ok(asked) };
        Ok(match Self::of_server(&mut Admin::new(&mut primary)) {
            Ok(of_primary) => Self { sentinels: asked.sentinels, ..of_primary },
            Err(_) => asked,
        })
    }

    /// Returns the addresses at which clients reach the connected server.
    fn of_server(admin: &mut Admin<'_>) -> Result<Self, Answer> {
        let (own, sentinels) = admin.ask(&["ADDRESSES"], |reply| {
            let Reply::Array(rows) = reply else { return None };
            let (servers, sentinels): (Vec<_>, Vec<_>) =
                rows.iter().map(parse_row).collect::<Option<_>>()?;
            Some((servers.into_iter().next()?, sentinels))
        })?;
        let used = admin.client.server().unwrap_or_default().to_owned();
        let used_host = used.rsplit_once(':').map_or(&*used, |(host, _)| host);
        let used_ips: Vec<IpAddr> =
            used.to_socket_addrs().into_iter().flatten().map(|it| it.ip()).collect();
        let reachable = |(host, port): &Told| {
            let is_used = |ip: IpAddr| ip.is_unspecified() || used_ips.contains(&ip);
            let host = if host.parse().is_ok_and(is_used) { used_host } else { host };
            (host.to_owned(), *port)
        };
        let sentinels = sentinels.iter().map(reachable).map(|(host, port)| join(&host, port));
        let mut sentinels: Vec<String> = sentinels.collect();
        sentinels.sort();
        sentinels.dedup();

        let mut notes = Vec::new();
        let (mut host, port) = if let Some(address) = one_address(admin.client) {
            (address.host, address.port)
        } else {
            let listens_everywhere = own.0.parse().is_ok_and(|ip: IpAddr| ip.is_unspecified());
            if listens_everywhere && used_ips.iter().any(IpAddr::is_loopback) {
                notes.push(ONLY_LOCAL.to_owned());
            }
            if is_cluster(admin.client)? {
                notes.push(ONE_SERVER.to_owned());
            }
            reachable(&own)
        };

        // Redis clients check the certificate against the host in their address, so the certificate
        // must cover the chosen host.
        let config = admin.client.config();
        if let Some(tls) = &config.tls
            && !has_certificate_for(&host, &used, tls, config)
        {
            if let Some(name) = tls.name() {
                notes.push(format!(
                    "the server's certificate has the name {name}, and not {host}. So that name must lead to {host} on the clients' machines, and Sentinel clients must expect it too"
                ));
                host = name;
            } else {
                notes.push(format!(
                    "clients will refuse the server's certificate until it has {host}"
                ));
            }
        }
        Ok(Self { has_tls: config.tls.is_some(), server: join(&host, port), sentinels, notes })
    }

    /// Returns the Redis URL of an application.
    pub(super) fn url(&self, name: &str, password: &str) -> String {
        let scheme = if self.has_tls { "rediss" } else { "redis" };
        format!("{scheme}://{name}:{password}@{}", self.server)
    }
}

/// Connects to the primary of an application's database 0. Returns `None` if `client` is already
/// connected to that primary, or if the primary is stopping or cannot be found.
fn other_primary(client: &mut Client, application: &Description) -> Option<Client> {
    let config = Config { timeout: LOOKUP_TIMEOUT, ..client.config().clone() };
    let nodes = ecs_of(client).ok()?.nodes().join(",");
    let status: coordinator::Status =
        request_json(&mut Coordinator::new(nodes, config.clone()), "status").ok()?;
    let home = application.databases.first()?;
    let id = status.pinned.iter().find(|it| it.database == *home)?.members.first()?;
    let server = status.servers.iter().find(|it| it.id == *id && it.is_seen && !it.is_stopping)?;

    let address: SocketAddr = server.address.parse().ok()?;
    let used = client.server()?;
    let used_addresses: Vec<_> = used.to_socket_addrs().ok()?.collect();
    if used_addresses.contains(&address) {
        return None;
    }
    // If the primary is on the connected server's machine, reuse the host name that already worked:
    // the primary's certificate probably covers it.
    let target = if used_addresses.iter().any(|it| it.ip() == address.ip()) {
        format!("{}:{}", used.rsplit_once(':')?.0, address.port())
    } else {
        server.name.clone().unwrap_or_else(|| server.address.clone())
    };
    let mut primary = Client::new(vec![target], config);
    primary.connect().ok()?;
    Some(primary)
}

/// Returns the load balancer's address, which the server was given as `--one-address`.
fn one_address(client: &mut Client) -> Option<Endpoint> {
    server_info::figure(&client.info().ok()?, "one_address")
}

/// Tests with a handshake whether the certificate of `server` is valid for `host`.
fn has_certificate_for(host: &str, server: &str, tls: &Tls, config: &Config) -> bool {
    let Ok(tls) = tls.clone().with_name(host.trim_matches(['[', ']'])) else { return false };
    let config = Config { tls: Some(tls), ..config.clone() };
    Client::new(vec![server.to_owned()], config).connect().is_ok()
}

/// Parses a server's addresses for Redis clients and for Sentinel clients.
fn parse_row(row: &Reply<'_>) -> Option<(Told, Told)> {
    let host_and_port = |host: &Reply<'_>, port: &Reply<'_>| {
        let (Reply::Bulk(host), Reply::Integer(port)) = (host, port) else { return None };
        Some((printable(&String::from_utf8_lossy(host)), u16::try_from(*port).ok()?))
    };
    let Reply::Array(row) = row else { return None };
    let [host, port, sentinel_host, sentinel_port] = &row[..] else { return None };
    host_and_port(host, port).zip(host_and_port(sentinel_host, sentinel_port))
}
