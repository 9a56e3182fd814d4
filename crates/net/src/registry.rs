//! The connections of a listener, and the limits that they share.
//!
//! A connection on a reserved place is *on probation* until it has shown that it is privileged. When all places are
//! taken, the connection that has been on probation longest is refused to make room for the next. Connections
//! on probation do not count as open, so those that are being refused keep nobody from a free place.

use std::collections::{BTreeSet, HashMap};
use std::net::{Shutdown, SocketAddr};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use tls::{Acceptor, Socket};

use crate::config::Config;
use crate::counters::Counters;
use crate::input_budget::InputBudget;
use crate::reply_budget::ReplyBudget;
use crate::threads;

/// Least time between two warnings about handshakes. Clients with wrong settings try again and again.
const TLS_WARNING_EVERY: Duration = Duration::from_secs(10);

/// Connections that have lost their places and whose threads have yet to refuse them. Each still
/// holds a descriptor, so no further one loses its place until one of them has ended.
const ENDING_COUNT_MAX: usize = 64;

/// What the accept loop, the connections and the server share.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) config: Config,
    pub(crate) counters: Arc<Counters>,
    pub(crate) is_stopping: Arc<AtomicBool>,
    pub(crate) input_budget: Arc<InputBudget>,
    pub(crate) reply_budget: Arc<ReplyBudget>,
    pub(crate) tls: Option<Acceptor>,
    tls_warned_at: Mutex<Option<Instant>>,
    connected: Mutex<Connections>,
    emptied: Condvar,
    /// Whether the system had no thread for the latest connection.
    lacks_threads: AtomicBool,
}

#[derive(Debug, Default)]
struct Connections {
    sockets: HashMap<u64, Arc<Socket>>,
    /// Numbers of the connections on probation, oldest first.
    on_probation: BTreeSet<u64>,
    /// See [`ENDING_COUNT_MAX`].
    ending_count: usize,
    next_number: u64,
}

/// A connection's place in the register. Dropping it frees the place.
#[derive(Debug)]
pub(crate) struct RegisteredConnection {
    pub(crate) shared: Arc<Shared>,
    number: u64,
    pub(crate) is_reserved: bool,
}

impl Shared {
    /// Returns the state of a listener that has no connections yet.
    pub(crate) fn new(config: Config, counters: Arc<Counters>, tls: Option<Acceptor>) -> Self {
        Self {
            config,
            input_budget: InputBudget::new(config.input_budget_len, Arc::clone(&counters)),
            reply_budget: ReplyBudget::new(config.reply_budget_len, Arc::clone(&counters)),
            counters,
            is_stopping: Arc::default(),
            tls,
            tls_warned_at: Mutex::default(),
            connected: Mutex::default(),
            emptied: Condvar::new(),
            lacks_threads: AtomicBool::new(false),
        }
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.is_stopping.load(Ordering::Relaxed)
    }

    /// Registers `socket`; `None` if no place is free.
    pub(crate) fn register(self: &Arc<Self>, socket: &Arc<Socket>) -> Option<RegisteredConnection> {
        let mut connected = self.lock();
        let is_reserved = connected.open_count() >= self.config.connection_count_max;
        if is_reserved {
            let places = self.config.connection_count_max + self.config.reserved_count;
            if connected.sockets.len() >= places && !connected.cut_off_probationer() {
                return None;
            }
        }
        let number = connected.next_number;
        connected.next_number += 1;
        connected.sockets.insert(number, Arc::clone(socket));
        if is_reserved {
            connected.on_probation.insert(number);
        }
        self.counters.open.store(connected.open_count() as u64, Ordering::Relaxed);
        Some(RegisteredConnection { shared: Arc::clone(self), number, is_reserved })
    }

    /// Called when a connection got a thread: the system has threads, so the reserve is refilled.
    pub(crate) fn note_thread_started(&self) {
        self.lacks_threads.store(false, Ordering::Relaxed);
        if self.config.reserved_count > 0 {
            threads::refill();
        }
    }

    /// Called when a connection got no thread. Logs the first failure.
    pub(crate) fn note_thread_refused(&self, remote: SocketAddr, error: &std::io::Error) {
        if !self.lacks_threads.swap(true, Ordering::Relaxed) {
            log::warn!("{remote}: cannot start a thread for the connection: {error}");
        }
    }

    /// Logs why a connection did not begin TLS, as a warning unless there just was one.
    pub(crate) fn note_tls_failure(&self, remote: SocketAddr, why: &dyn std::fmt::Display) {
        let mut warned_at = self.tls_warned_at.lock().unwrap_or_else(PoisonError::into_inner);
        if warned_at.is_some_and(|at| at.elapsed() < TLS_WARNING_EVERY) {
            return log::debug!("{remote}: no TLS handshake: {why}");
        }
        *warned_at = Some(Instant::now());
        log::warn!("{remote}: no TLS handshake: {why}");
    }

    /// Refuses the connection that has been on probation longest.
    pub(crate) fn cut_off_probationer(&self) {
        self.lock().cut_off_probationer();
    }

    /// Shuts one or both sides of every connection and returns how many there are.
    pub(crate) fn shut_all(&self, side: Shutdown) -> usize {
        let connected = self.lock();
        for socket in connected.sockets.values() {
            // The socket may be closed already.
            socket.shutdown(side).unwrap_or_default();
        }
        connected.sockets.len()
    }

    pub(crate) fn wait_emptied(&self, wait: Duration) {
        let until = Instant::now() + wait;
        let mut connected = self.lock();
        while !connected.sockets.is_empty() {
            let left = until.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return;
            }
            let outcome = self.emptied.wait_timeout(connected, left);
            connected = outcome.unwrap_or_else(PoisonError::into_inner).0;
        }
    }

    fn lock(&self) -> MutexGuard<'_, Connections> {
        self.connected.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Connections {
    fn open_count(&self) -> usize {
        self.sockets.len() - self.on_probation.len()
    }

    /// Refuses the connection that has been on probation longest and frees its place at once; `false` if there is none.
    fn cut_off_probationer(&mut self) -> bool {
        if self.ending_count >= ENDING_COUNT_MAX {
            return false;
        }
        let Some(socket) = self.on_probation.pop_first().and_then(|one| self.sockets.remove(&one))
        else {
            return false;
        };
        // The socket may be closed already. The connection's thread stops waiting, refuses it and ends.
        socket.shutdown(Shutdown::Read).unwrap_or_default();
        self.ending_count += 1;
        true
    }
}

impl RegisteredConnection {
    /// Begins the time in which the connection must show that it is privileged.
    pub(crate) fn begin_probation(&self) {
        let mut connected = self.shared.lock();
        // It may have been closed meanwhile, and then has no place.
        if connected.sockets.contains_key(&self.number) {
            connected.on_probation.insert(self.number);
        }
    }

    /// Ends the probation, and returns whether the connection still has its place.
    pub(crate) fn end_probation(&self) -> bool {
        let mut connected = self.shared.lock();
        let has_place = connected.on_probation.remove(&self.number);
        self.shared.counters.open.store(connected.open_count() as u64, Ordering::Relaxed);
        has_place
    }
}

impl Drop for RegisteredConnection {
    fn drop(&mut self) {
        let mut connected = self.shared.lock();
        if connected.sockets.remove(&self.number).is_none() {
            connected.ending_count -= 1;
        }
        connected.on_probation.remove(&self.number);
        self.shared.counters.open.store(connected.open_count() as u64, Ordering::Relaxed);
        self.shared.emptied.notify_all();
    }
}
