//! Tracks the connections of a listener, and the limits that they share.
//!
//! Each connection takes a *place*. Beyond the connection limit there are *reserved* places for
//! privileged peers, such as other servers. A connection on a reserved place is *on probation*
//! until it has shown that it is privileged. When all places are taken, the connection that has
//! been on probation longest is refused, to free a place for the next. Connections on probation do
//! not count as open, so they never keep another connection from a free place.

use std::collections::{BTreeSet, HashMap};
use std::net::{Shutdown, SocketAddr};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use tls::{Acceptor, Socket};

use crate::config::Config;
use crate::counters::Counters;
use crate::ending::Ending;
use crate::input_budget::InputBudget;
use crate::refusal::Refusal;
use crate::reply_budget::ReplyBudget;
use crate::threads;

/// The minimum time between two warnings of the same kind, because refused clients keep retrying.
const WARNING_EVERY: Duration = Duration::from_secs(10);

/// The most connections that have lost their places but whose threads have not refused them yet.
/// Each still holds a descriptor. So at this limit, no further connection loses its place until one
/// of them has ended.
const ENDING_COUNT_MAX: usize = 64;

/// The most connections on probation that get their own threads while memory limits the
/// connections. These threads let most connections from other servers succeed without using a
/// reserved thread.
const PROBATION_THREAD_COUNT_MAX: usize = 2;

/// What the accept loop, the connections and the server share.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) config: Config,
    pub(crate) counters: Arc<Counters>,
    pub(crate) is_stopping: AtomicBool,
    pub(crate) input_budget: Arc<InputBudget>,
    pub(crate) reply_budget: Arc<ReplyBudget>,
    pub(crate) tls: Option<Acceptor>,
    tls_warned_at: Mutex<Option<Instant>>,
    limit_warned_at: Mutex<Option<Instant>>,
    connected: Mutex<Connections>,
    emptied: Condvar,
    /// Whether no thread could be started for the latest connection.
    lacks_threads: AtomicBool,
}

#[derive(Debug, Default)]
struct Connections {
    sockets: HashMap<u64, Registered>,
    /// Numbers of the connections on probation, oldest first.
    on_probation: BTreeSet<u64>,
    /// The number of connections that have lost their places and have not ended yet; see
    /// [`ENDING_COUNT_MAX`].
    ending_count: usize,
    next_number: u64,
    /// Whether only privileged connections are admitted.
    is_draining: bool,
}

#[derive(Debug)]
struct Registered {
    socket: Arc<Socket>,
    ending: Arc<Ending>,
}

/// A connection's place in the registry. Dropping it frees the place.
#[derive(Debug)]
pub(crate) struct RegisteredConnection {
    pub(crate) shared: Arc<Shared>,
    number: u64,
    pub(crate) is_reserved: bool,
    pub(crate) ending: Arc<Ending>,
}

impl Shared {
    /// Returns the state of a listener that has no connections yet.
    pub(crate) fn new(config: Config, counters: Arc<Counters>, tls: Option<Acceptor>) -> Self {
        Self {
            config,
            input_budget: InputBudget::new(config.input_budget_len, Arc::clone(&counters)),
            reply_budget: ReplyBudget::new(config.reply_budget_len, Arc::clone(&counters)),
            counters,
            is_stopping: AtomicBool::new(false),
            tls,
            tls_warned_at: Mutex::default(),
            limit_warned_at: Mutex::default(),
            connected: Mutex::default(),
            emptied: Condvar::new(),
            lacks_threads: AtomicBool::new(false),
        }
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.is_stopping.load(Ordering::Relaxed)
    }

    /// Returns how many connections the settings and the free memory allow.
    pub(crate) fn connection_count_max(&self) -> usize {
        self.counters.connection_cap.apply(self.config.connection_count_max)
    }

    /// Returns whether there is memory for the thread of the newest connection on probation.
    pub(crate) fn has_memory_for_probation(&self) -> bool {
        let connected = self.lock();
        let thread_count = connected.sockets.len() + connected.ending_count;
        let paid_count = self.counters.connection_cap.apply(usize::MAX).max(connected.open_count());
        thread_count.saturating_sub(paid_count) <= PROBATION_THREAD_COUNT_MAX
    }

    /// Registers `socket`; `None` if no place is free.
    pub(crate) fn register(self: &Arc<Self>, socket: &Arc<Socket>) -> Option<RegisteredConnection> {
        let mut connected = self.lock();
        let count_max = self.connection_count_max();
        let is_reserved = connected.is_draining || connected.open_count() >= count_max;
        if is_reserved {
            let places = count_max + self.config.reserved_count;
            if connected.sockets.len() >= places && !connected.cut_off_probationer() {
                return None;
            }
        }
        let number = connected.next_number;
        connected.next_number += 1;
        let ending = Arc::<Ending>::default();
        let registered = Registered { socket: Arc::clone(socket), ending: Arc::clone(&ending) };
        connected.sockets.insert(number, registered);
        if is_reserved {
            connected.on_probation.insert(number);
        }
        self.counters.open.store(connected.open_count() as u64, Ordering::Relaxed);
        Some(RegisteredConnection { shared: Arc::clone(self), number, is_reserved, ending })
    }

    /// Called when a connection got a thread. Threads can evidently be started, so the reserved
    /// threads are refilled.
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

    /// Logs why a connection's TLS handshake failed. Uses a warning, unless one was logged
    /// recently.
    pub(crate) fn note_tls_failure(&self, remote: SocketAddr, why: &dyn std::fmt::Display) {
        // A stopping server cuts handshakes short itself, so they deserve no warning.
        if self.is_draining() || !take_warning(&self.tls_warned_at) {
            return log::debug!("{remote}: no TLS handshake: {why}");
        }
        log::warn!("{remote}: no TLS handshake: {why}");
    }

    /// Returns the refusal for a connection that finds no place. Logs a warning, unless one was
    /// logged recently.
    pub(crate) fn refuse_at_limit(&self, local: SocketAddr) -> Refusal {
        let limit = self.connection_count_max();
        if !self.is_draining() && take_warning(&self.limit_warned_at) {
            let is_by_memory = limit < self.config.connection_count_max;
            let cause = if is_by_memory { "the memory" } else { "its limit" };
            let port = local.port();
            log::warn!("refusing connections at port {port}: {cause} allows only {limit}");
        }
        Refusal::TooManyConnections { limit }
    }

    /// Refuses the connection that has been on probation longest.
    pub(crate) fn cut_off_probationer(&self) {
        self.lock().cut_off_probationer();
    }

    pub(crate) fn is_draining(&self) -> bool {
        self.lock().is_draining
    }

    /// Tells all but the privileged connections to end, and puts later ones on probation.
    pub(crate) fn begin_drain(&self) {
        let mut connected = self.lock();
        connected.is_draining = true;
        for Registered { ending, .. } in connected.sockets.values() {
            if !ending.is_privileged() {
                ending.set_due();
            }
        }
    }

    /// Tells all connections to end.
    pub(crate) fn end_all(&self) {
        for Registered { ending, .. } in self.lock().sockets.values() {
            ending.set_due();
        }
    }

    /// Shuts down `side` of the connections for which `is_chosen` holds, and returns their number.
    pub(crate) fn shut(&self, side: Shutdown, is_chosen: impl Fn(&Ending) -> bool) -> usize {
        let mut count = 0;
        for Registered { socket, ending } in self.lock().sockets.values() {
            if is_chosen(ending) {
                // Ignore errors: the socket may be closed already.
                socket.shutdown(side).unwrap_or_default();
                count += 1;
            }
        }
        count
    }

    /// Waits up to `wait` for the connections that were told to end. Returns whether they all have
    /// ended.
    pub(crate) fn wait_ended(&self, wait: Duration) -> bool {
        let is_any_left =
            |connected: &mut Connections| connected.sockets.values().any(|it| it.ending.is_due());
        let outcome = self.emptied.wait_timeout_while(self.lock(), wait, is_any_left);
        !outcome.unwrap_or_else(PoisonError::into_inner).1.timed_out()
    }

    fn lock(&self) -> MutexGuard<'_, Connections> {
        self.connected.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns whether a warning is due. If so, records that one is logged now.
fn take_warning(warned_at: &Mutex<Option<Instant>>) -> bool {
    let mut warned_at = warned_at.lock().unwrap_or_else(PoisonError::into_inner);
    let is_due = warned_at.is_none_or(|at| at.elapsed() >= WARNING_EVERY);
    if is_due {
        *warned_at = Some(Instant::now());
    }
    is_due
}

impl Connections {
    fn open_count(&self) -> usize {
        self.sockets.len() - self.on_probation.len()
    }

    /// Refuses the connection that has been on probation longest, and frees its place at once.
    /// Returns `false` if no place was freed.
    fn cut_off_probationer(&mut self) -> bool {
        if self.ending_count >= ENDING_COUNT_MAX {
            return false;
        }
        let Some(Registered { socket, .. }) =
            self.on_probation.pop_first().and_then(|one| self.sockets.remove(&one))
        else {
            return false;
        };
        // Wake the connection's thread, which then sends the refusal and ends. Ignore errors: the
        // socket may be closed already.
        socket.shutdown(Shutdown::Read).unwrap_or_default();
        self.ending_count += 1;
        true
    }
}

impl RegisteredConnection {
    /// Begins the period in which the connection must show that it is privileged.
    pub(crate) fn begin_probation(&self) {
        let mut connected = self.shared.lock();
        // The connection may have been closed meanwhile, and then has no place.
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
