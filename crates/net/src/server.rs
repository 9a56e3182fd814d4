//! A running listener, and how it stops.
//!
//! To stop, the server (1) accepts no more connections; (2) shuts the read side of every connection, so that its
//! thread answers what has arrived and ends; (3) waits for a limited time; (4) closes the remaining connections.
//!
//! A server in a cluster first *drains* its clients: it answers their outstanding requests and
//! closes their connections. Those requests need the other servers. So the other servers'
//! connections, which are *privileged*, stay open meanwhile, and new ones are accepted.

use std::net::{Shutdown, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use crate::accept::accept_loop;
use crate::ending::Ending;
use crate::error::{Error, Result};
use crate::listener::Listener;
use crate::registry::Shared;
use crate::service::Service;
use crate::threads;

/// How long the server waits for the threads of forcibly closed connections to end.
const CUT_OFF_WAIT: Duration = Duration::from_secs(1);

/// How long a draining client may be silent before its connection is woken to close. By then it has
/// had time to read its last reply.
const SILENT_MAX: Duration = Duration::from_millis(100);

/// A running listener. It keeps running if it is dropped without [`Server::stop`].
#[derive(Debug)]
pub struct Server {
    shared: Arc<Shared>,
    listener: Arc<std::net::TcpListener>,
    accept: JoinHandle<()>,
    address: SocketAddr,
}

impl Server {
    /// Returns the listening address.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Tells the connections of clients to answer what has arrived and to close. New clients are
    /// disconnected before any of their requests is executed.
    pub fn begin_drain(&self) {
        self.shared.begin_drain();
    }

    /// Waits for the clients after [`begin_drain`](Self::begin_drain). Returns how many connections
    /// had to be closed at the deadline.
    #[must_use = "who was cut off may be worth a line in the log"]
    pub fn finish_drain(&self, deadline: Instant) -> usize {
        while !self.shared.wait_ended(SILENT_MAX) {
            if Instant::now() >= deadline {
                return self.shared.shut(Shutdown::Both, Ending::is_due);
            }
            self.shared.shut(Shutdown::Read, Ending::must_be_woken);
        }
        0
    }

    /// Stops as the module describes. Returns how many connections had to be closed after `drain`.
    #[must_use = "who was cut off may be worth a line in the log"]
    pub fn stop(self, drain: Duration) -> usize {
        self.shared.is_stopping.store(true, Ordering::Relaxed);
        // On Linux the shutdown wakes the accept loop from `poll`. If the shutdown fails, the loop
        // has already ended.
        rustix::net::shutdown(&*self.listener, rustix::net::Shutdown::Both).unwrap_or_default();
        self.accept.thread().unpark();
        if self.accept.join().is_err() {
            log::error!("the accept loop panicked");
        }
        self.shared.input_budget.close();
        self.shared.reply_budget.close();
        self.shared.end_all();
        self.shared.shut(Shutdown::Read, Ending::is_due);
        self.shared.wait_ended(drain);
        let left = self.shared.shut(Shutdown::Both, Ending::is_due);
        self.shared.wait_ended(CUT_OFF_WAIT);
        left
    }
}

impl Listener {
    /// Starts to accept connections. A session of `service` serves each one.
    ///
    /// # Errors
    /// [`Error::Thread`] if the accept loop cannot be started.
    pub fn start<S: Service>(self, service: Arc<S>) -> Result<Server> {
        let Listener { socket, address, config, counters, tls } = self;
        let shared = Arc::new(Shared::new(config, counters, tls));
        if config.reserved_count > 0 {
            threads::refill();
        }
        // Make the socket non-blocking. The accept loop waits with `poll`, so that it keeps
        // iterating when no client connects.
        socket
            .set_nonblocking(true)
            .map_err(|cause| Error::Unavailable { address: address.to_string(), cause })?;
        let listener = Arc::new(socket);
        let (socket, of_loop) = (Arc::clone(&listener), Arc::clone(&shared));
        let accept = thread::Builder::new()
            .name("accept".into())
            .spawn(move || accept_loop(&socket, &of_loop, &service))
            .map_err(|cause| Error::Thread { cause })?;
        Ok(Server { shared, listener, accept, address })
    }
}
