//! The thread `memory`, which measures the keys and the process, and tells the store and the
//! listeners how much memory they may use.
//!
//! Requests do no memory accounting, so the thread must measure often enough. The *margin* is how
//! much the keys may grow before a new reading could give a different result. Keys grow by no more
//! than the log does. So the thread takes a reading in three cases: the log has grown by a fraction
//! of the margin; a fraction of the allowed new connections has arrived; a quarter of a second has
//! passed. The smaller the margin, the more often the thread checks the log and the connections.

use std::io;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use bitcask::{MemoryPressure, Store};
use cluster::memory_limit::{Allowance, MemoryLimit, Reading};
use crossbeam_channel::{RecvTimeoutError, Sender, bounded};
use execution::{LocalIndexes, MemoryGauge, MemoryMetrics, ServerContext};
use net::Counters;

use super::recent_maximum::RecentMaximum;
use super::sizes::{Sizes, to_usize};
use super::system::{CONNECTION_LEN, Limit, OWN_CONNECTION_COUNT};

const PAUSE_MIN: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_millis(250);

/// Upper bound on the growth of the keys, in bytes per millisecond.
const GROWTH_LEN_MAX: u64 = 1 << 20;

/// A reading is due when the log or the connections have grown by their margin divided by this
/// number.
const MARGIN_PART: u64 = 2;

/// The limit of each kind of buffer is a request's memory limit divided by this number.
const BUFFER_PART: u64 = 2;

/// Until the next reading, new connections may use only their available memory divided by this
/// number. The rest is a safety margin: a connection's size is only an estimate, and other threads
/// start meanwhile, especially after the first reading.
const CONNECTIONS_PART: u64 = 2;

/// The log warns when the memory is `WARNING_PERCENT` full. It warns again only after usage has
/// fallen below `CALM_PERCENT`.
const WARNING_PERCENT: u64 = 80;
const CALM_PERCENT: u64 = 75;

/// A handle to the running thread. Dropping the handle ends the thread.
#[derive(Debug)]
pub(crate) struct MemoryWatch {
    stop: Sender<()>,
    thread: JoinHandle<()>,
}

impl MemoryWatch {
    /// Applies a first reading, and starts the thread.
    pub(crate) fn start(sizes: &Sizes, context: &ServerContext) -> io::Result<Self> {
        client_memory::SPARE.set_gauge(sizes.limit);
        if sizes.is_standalone {
            client_memory::SPARE.note_standalone();
        }
        let mut watcher = Watcher {
            limit: sizes.limit,
            machine: sizes.new_machine(),
            store: context.store.clone(),
            indexes: Arc::clone(&context.indexes),
            listeners: context.facts.listeners(),
            gauge: Arc::clone(&context.memory),
            has_warned: false,
            highest: RecentMaximum::default(),
        };
        let first = watcher.take_reading();
        let (stop, stopped) = bounded(0);
        let watch = move || {
            let mut last = first;
            while stopped.recv_timeout(last.pause()) == Err(RecvTimeoutError::Timeout) {
                if last.is_outdated(&watcher) {
                    last = watcher.take_reading();
                }
            }
        };
        Ok(Self { stop, thread: thread::Builder::new().name("memory".into()).spawn(watch)? })
    }

    /// Ends the thread, and waits for it.
    pub(crate) fn stop(self) {
        drop(self.stop);
        if self.thread.join().is_err() {
            log::error!("the thread that checks the memory panicked");
        }
    }
}

/// When the last reading was taken, and how long it stays valid.
struct LastReading {
    taken_at: Instant,
    /// The length of the log at that time.
    appended_len: u64,
    margin_len: u64,
    /// A new reading is due above this many open connections. Otherwise a burst of connections
    /// would soon be refused although the limit is not reached.
    open_count_max: u64,
}

impl LastReading {
    fn pause(&self) -> Duration {
        let len = self.margin_len / MARGIN_PART;
        Duration::from_millis(len / GROWTH_LEN_MAX).clamp(PAUSE_MIN, PAUSE_MAX)
    }

    fn is_outdated(&self, watcher: &Watcher) -> bool {
        self.taken_at.elapsed() >= PAUSE_MAX
            || watcher.store.appended().0 - self.appended_len >= self.margin_len / MARGIN_PART
            || watcher.open_count() > self.open_count_max
    }
}

/// The state of the thread.
struct Watcher {
    limit: Limit,
    machine: MemoryLimit,
    store: Store,
    indexes: Arc<LocalIndexes>,
    listeners: Vec<Arc<Counters>>,
    gauge: Arc<MemoryGauge>,
    has_warned: bool,
    highest: RecentMaximum,
}

impl Watcher {
    fn open_count(&self) -> u64 {
        self.listeners.iter().map(|it| it.read().open).sum()
    }

    fn take_reading(&mut self) -> LastReading {
        let appended_len = self.store.appended().0;
        let open_count = self.open_count();
        let reading = Reading {
            connections_len: open_count.saturating_sub(OWN_CONNECTION_COUNT) * CONNECTION_LEN,
            keys_len: self.store.keys_len(),
            indexes_len: self.indexes.memory_len(),
            cache_len: self.store.cache_len(),
            ..self.limit.read()
        };
        let allowance = self.machine.step(reading);
        let lasting_count = self.new_connection_count(&allowance, open_count, 1);
        let metrics = MemoryMetrics {
            connection_count_max: to_usize(open_count).saturating_add(lasting_count),
            limit_len: self.limit.len,
            keys_len: reading.keys_len,
            keys_len_max: allowance.keys_len_max,
            lasting_keys_len_max: self.highest.note(Instant::now(), allowance.keys_len_max),
            is_full: allowance.pressure != MemoryPressure::None,
        };
        self.log_change(metrics, reading.process_len);
        self.gauge.set(metrics);
        let new_count = self.new_connection_count(&allowance, open_count, CONNECTIONS_PART);
        let new_count_per_port = new_count / self.listeners.len().max(1);
        self.apply(&allowance, new_count_per_port);
        LastReading {
            taken_at: Instant::now(),
            appended_len,
            margin_len: allowance.margin_len,
            open_count_max: open_count + new_count_per_port as u64 / MARGIN_PART,
        }
    }

    fn apply(&self, allowance: &Allowance, new_count_per_port: usize) {
        self.store.set_memory_pressure(allowance.pressure);
        client_memory::SPARE.set_len(to_usize(allowance.spare_len));
        redis::memory_limits::limit_requests(to_usize(allowance.request_len_max));
        let buffer_len = to_usize(allowance.request_len_max / BUFFER_PART);
        for listener in &self.listeners {
            listener.limit_memory(buffer_len, new_count_per_port);
        }
        self.store.limit_cache(to_usize(allowance.cache_len_max));
    }

    /// Returns how many more connections may be opened. They may use the process's remaining memory
    /// divided by `part`.
    fn new_connection_count(&self, allowance: &Allowance, open_count: u64, part: u64) -> usize {
        let own_count = OWN_CONNECTION_COUNT.saturating_sub(open_count);
        let counted_count = own_count + allowance.allowances_len_max / CONNECTION_LEN;
        let fitting_count = allowance.connections_len_max / self.limit.connection_len();
        let mut fitting_count = fitting_count.div_ceil(part);
        if !self.limit.counts_mappings() {
            // Always admit some of the connections that `OWN_CONNECTION_COUNT` provides for. A
            // process near its limit may be holding memory that it has already freed, and it must
            // stay reachable.
            fitting_count = fitting_count.max(own_count / part);
        }
        to_usize(fitting_count.min(counted_count))
    }

    fn log_change(&mut self, metrics: MemoryMetrics, process_len: u64) {
        let percent = metrics.percent();
        if percent >= WARNING_PERCENT && !self.has_warned {
            log::warn!(
                "memory is {percent} % full: raise --max-memory, add servers or delete keys before puts are refused"
            );
        }
        self.has_warned = percent >= if self.has_warned { CALM_PERCENT } else { WARNING_PERCENT };
        match (self.gauge.read().is_full, metrics.is_full) {
            (false, true) => log::warn!(
                "memory full: keys take {} MiB, and the process {} of {} MiB; puts are refused until memory is free",
                metrics.keys_len >> 20,
                process_len >> 20,
                metrics.limit_len >> 20
            ),
            (true, false) => log::info!("memory is free again: puts are accepted"),
            (false, false) | (true, true) => {}
        }
    }
}
