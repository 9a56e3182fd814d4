//! Outgoing connections. A thread connects, and then serves the connection like an accepted one.
//!
//! The side that connects speaks first: `Service::open` sends the session's first lines through the connection's
//! sender. When the connection ends, its session is dropped.
//!
//! A connection to a local port without a listener may by chance get that port as its own source
//! port, and TCP then connects the socket to itself. This counts as a failure to connect.
//!
//! The caller decides how often to retry and how many connections to make.

use std::io;
use std::net::{IpAddr, SocketAddr, TcpStream, ToSocketAddrs};
use std::sync::Arc;
use std::time::Duration;

use tls::{Connector, Socket};

use crate::accept::run;
use crate::config::Config;
use crate::connection::Connection;
use crate::error::{Error, Result};
use crate::reply_budget::ReplyBudget;
use crate::service::{Peer, Service};
use crate::socket_options::set_socket_options;
use crate::threads::{ThreadKind, start_or_use_reserved};

/// The time limit of a TLS handshake. It takes milliseconds, but the peer may be busy with many
/// clients' handshakes.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(2);

/// Where to connect.
#[derive(Clone, Debug)]
pub struct Remote {
    /// `ip:port` or `name:port`. The peer's certificate must be for this host.
    pub address: String,
    /// The IP address to use instead of resolving the host name.
    pub ip: Option<IpAddr>,
}

impl Remote {
    fn socket_addresses(&self) -> io::Result<Vec<SocketAddr>> {
        let Some(ip) = self.ip else { return Ok(self.address.to_socket_addrs()?.collect()) };
        let port = self.address.rsplit_once(':').and_then(|(_, port)| port.parse().ok());
        Ok(vec![SocketAddr::new(ip, port.ok_or(io::ErrorKind::InvalidInput)?)])
    }
}

/// Connects to `address` (`ip:port` or `name:port`) on a thread of its own, which then serves the connection.
///
/// If the thread cannot connect, it calls `failed` instead of `Service::open`. Each address of a
/// host name is tried for `connect_timeout`.
///
/// # Errors
/// [`Error::Thread`] if no thread can be started. `failed` is not called then.
pub fn dial<S: Service>(
    address: &str,
    tls: Option<Connector>,
    config: &Config,
    connect_timeout: Duration,
    service: Arc<S>,
    failed: impl FnOnce(io::Error) + Send + 'static,
) -> Result<()> {
    let remote = Remote { address: address.to_owned(), ip: None };
    dial_remote(remote, tls, config, connect_timeout, service, failed)
}

/// Connects like [`dial`], but lets the caller override the host's IP address.
///
/// # Errors
/// As for [`dial`].
pub fn dial_remote<S: Service>(
    remote: Remote,
    tls: Option<Connector>,
    config: &Config,
    connect_timeout: Duration,
    service: Arc<S>,
    failed: impl FnOnce(io::Error) + Send + 'static,
) -> Result<()> {
    let config = *config;
    let serve = move |_| match connect(&remote, tls.as_ref(), connect_timeout, &config) {
        Ok((socket, peer)) => {
            let counters = Arc::default();
            let connection = Connection {
                socket: Arc::new(socket),
                peer,
                config,
                ending: Arc::default(),
                // The process makes few outgoing connections, so they need no shared limit.
                input_budget: None,
                reply_budget: ReplyBudget::new(usize::MAX, Arc::clone(&counters)),
                counters,
            };
            run(&connection, service, None, ThreadKind::Own);
        }
        Err(error) => failed(error),
    };
    start_or_use_reserved("dialled", config.stack_len, Box::new(serve))
        .map_err(|cause| Error::Thread { cause })
}

fn connect(
    remote: &Remote,
    tls: Option<&Connector>,
    timeout: Duration,
    config: &Config,
) -> io::Result<(Socket, Peer)> {
    let mut outcome = Err(io::ErrorKind::AddrNotAvailable.into());
    for address in remote.socket_addresses()? {
        outcome = connect_to(address, timeout, config);
        if outcome.is_ok() {
            break;
        }
    }
    let (socket, peer) = outcome?;
    if let Some(tls) = tls {
        tls.connect(&socket, &remote.address, HANDSHAKE_TIMEOUT)?;
    }
    Ok((socket, peer))
}

fn connect_to(
    remote: SocketAddr,
    timeout: Duration,
    config: &Config,
) -> io::Result<(Socket, Peer)> {
    let socket = TcpStream::connect_timeout(&remote, timeout)?;
    let local = set_socket_options(&socket, config)?;
    if local == remote {
        return Err(io::ErrorKind::ConnectionRefused.into());
    }
    Ok((socket.into(), Peer { remote, local, is_encrypted: false }))
}
