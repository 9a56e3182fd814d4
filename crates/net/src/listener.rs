//! A listening socket before it is started.

use std::io;
use std::net::{SocketAddr, TcpListener, ToSocketAddrs};
use std::sync::Arc;

use rustix::process::{Resource, getrlimit, setrlimit};
use socket2::{Domain, Protocol, Socket, Type};
use tls::Acceptor;

use crate::config::Config;
use crate::counters::Counters;
use crate::error::{Error, Result};

/// Connections that may wait for the accept loop. The kernel lowers this to `net.core.somaxconn`.
const BACKLOG: i32 = 4096;

/// A listening socket. Connections queue in the kernel until it is started.
#[derive(Debug)]
pub struct Listener {
    pub(crate) socket: TcpListener,
    pub(crate) address: SocketAddr,
    pub(crate) config: Config,
    pub(crate) counters: Arc<Counters>,
    pub(crate) tls: Option<Acceptor>,
}

impl Listener {
    /// Listens on `host`, a name or an IP address, and `port`. With port 0 the kernel chooses one.
    ///
    /// # Errors
    /// [`Error::InUse`] or [`Error::Unavailable`] if it cannot listen on any address of `host`.
    pub fn bind(host: &str, port: u16, config: Config) -> Result<Self> {
        let wanted = || {
            if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
        };
        let unavailable = |cause| Error::Unavailable { address: wanted(), cause };
        let mut outcome = Err(unavailable(io::ErrorKind::AddrNotAvailable.into()));
        for address in (host, port).to_socket_addrs().map_err(unavailable)? {
            match listen(address) {
                Ok(socket) => {
                    let address = socket.local_addr().map_err(unavailable)?;
                    return Ok(Self {
                        socket,
                        address,
                        config,
                        counters: Arc::default(),
                        tls: None,
                    });
                }
                Err(cause) if cause.kind() == io::ErrorKind::AddrInUse => {
                    outcome = Err(Error::InUse { address: wanted() });
                }
                Err(cause) => outcome = Err(unavailable(cause)),
            }
        }
        outcome
    }

    /// Makes connections begin with a TLS handshake, if `tls` is given.
    #[must_use]
    pub fn with_tls(self, tls: Option<Acceptor>) -> Self {
        Self { tls, ..self }
    }

    /// Returns the listening address, with the port that the kernel chose.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns the counts that the server will keep.
    #[must_use]
    pub fn counters(&self) -> Arc<Counters> {
        Arc::clone(&self.counters)
    }
}

fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
    socket.set_reuse_address(true)?;
    socket.bind(&address.into())?;
    socket.listen(BACKLOG)?;
    Ok(socket.into())
}

/// Raises this process's limit of open files and sockets as far as the system allows.
///
/// Returns the new limit. `None` means no limit.
///
/// # Errors
/// The operating system's error. The limit is then unchanged.
pub fn raise_descriptor_limit() -> io::Result<Option<u64>> {
    let mut limit = getrlimit(Resource::Nofile);
    if limit.current != limit.maximum {
        limit.current = limit.maximum;
        setrlimit(Resource::Nofile, limit)?;
    }
    Ok(limit.current)
}
