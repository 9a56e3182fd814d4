//! How often each command ran and how long it took (`INFO commandstats`), and the slow ones (`SLOWLOG`).
//!
//! A command's time is how long its connection waited for it, so in a cluster it includes the other
//! servers. Commands of a pipeline that are executed together share their time equally, and the slow
//! log has one of them for all.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use crate::call::Call;
use crate::command::Command;
use crate::connection::error_counts::ErrorCounts;
use crate::connection::hits;
use crate::connection::rate::{Rate, SAMPLE_EVERY};
use crate::flag::Flag;
use crate::shared::Shared;
use crate::table;

/// The time from which a command is slow, and how many are kept. These are Redis's defaults.
pub(crate) const SLOW: Duration = Duration::from_millis(10);
pub(crate) const SLOW_COUNT_MAX: usize = 128;

/// The slow log keeps so much of a client's name, which may be as long as a value.
const SLOW_NAME_LEN_MAX: usize = 1024;

/// How many arguments of a slow command are kept, and how much of each.
const ARG_COUNT_MAX: usize = 32;
const ARG_LEN_MAX: usize = 128;

/// The counts of one command: calls, nanoseconds, rejected calls and failed calls.
type Counts = [u64; 4];

/// The fields of `INFO stats` that only rise, with their values since the server's start.
pub(crate) type Totals = [(&'static str, u64); 9];

/// A server's statistics.
#[derive(Debug)]
pub(crate) struct Stats {
    /// In the order of the table.
    counts: Vec<[AtomicU64; 4]>,
    /// The newest first.
    slow: Mutex<VecDeque<SlowEntry>>,
    slow_count: AtomicU64,
    /// The totals at the last `CONFIG RESETSTAT`. Metrics share their counters, which must not fall.
    at_reset: Mutex<Totals>,
    pub(crate) errors: ErrorCounts,
    rate: Mutex<Rate>,
}

/// An entry of the slow log.
#[derive(Debug)]
pub(crate) struct SlowEntry {
    pub(crate) id: u64,
    pub(crate) at_ms: u64,
    pub(crate) took: Duration,
    pub(crate) args: Vec<Vec<u8>>,
    /// The client's address and name.
    pub(crate) client: (String, Vec<u8>),
}

impl Default for Stats {
    fn default() -> Self {
        let counts = table::all().iter().map(|_| Default::default()).collect();
        Self {
            counts,
            slow: Mutex::default(),
            slow_count: AtomicU64::new(0),
            at_reset: Mutex::default(),
            errors: ErrorCounts::default(),
            rate: Mutex::default(),
        }
    }
}

impl Stats {
    pub(crate) fn slow_log(&self) -> MutexGuard<'_, VecDeque<SlowEntry>> {
        self.slow.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Lets all counts begin at zero again.
    pub(crate) fn reset(&self, totals: Totals) {
        *self.at_reset.lock().unwrap_or_else(PoisonError::into_inner) = totals;
        for count in self.counts.iter().flatten() {
            count.store(0, Relaxed);
        }
        self.errors.reset();
        *self.rate() = Rate::default();
    }

    fn rate(&self) -> MutexGuard<'_, Rate> {
        self.rate.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn call_count(&self) -> u64 {
        let own_count: u64 = self.counts.iter().map(|[calls, ..]| calls.load(Relaxed)).sum();
        own_count + hits::scripted_count()
    }

    /// Returns how many commands have lately been executed in a second.
    pub(crate) fn calls_per_second(&self) -> u64 {
        self.rate().per_second(Instant::now(), self.call_count())
    }

    /// Returns by how much the totals have risen since the last reset.
    pub(crate) fn since_reset(&self, mut totals: Totals) -> Totals {
        let at_reset = *self.at_reset.lock().unwrap_or_else(PoisonError::into_inner);
        for ((_, total), (_, earlier)) in totals.iter_mut().zip(at_reset) {
            *total = total.saturating_sub(earlier);
        }
        totals
    }

    /// Returns the lines of `INFO commandstats`.
    pub(crate) fn lines(&self) -> Vec<(String, String)> {
        let line = |(command, counts): (&&Command, &[AtomicU64; 4])| {
            let [calls, nanos, rejected, failed] =
                counts.each_ref().map(|count| count.load(Relaxed));
            let (us, each) = (nanos / 1000, nanos as f64 / 1000.0 / calls.max(1) as f64);
            let text = format!(
                "calls={calls},usec={us},usec_per_call={each:.2},rejected_calls={rejected},failed_calls={failed}"
            );
            (calls + rejected > 0).then(|| (format!("cmdstat_{}", command.name), text))
        };
        table::all().iter().zip(&self.counts).filter_map(line).collect()
    }
}

/// Counts and times the commands of one connection.
#[derive(Debug)]
pub struct Meter {
    shared: Arc<Shared>,
    client: i64,
    since: Instant,
    /// When it next offers a sample for the server's rate.
    sample_at: Instant,
    /// The commands since then, with their positions in the table. The last entry stays, for its position.
    noted: Vec<(&'static Command, usize, Counts)>,
}

impl Meter {
    pub(crate) fn new(shared: &Arc<Shared>, client: i64) -> Self {
        let now = Instant::now();
        Self { shared: Arc::clone(shared), client, since: now, sample_at: now, noted: Vec::new() }
    }

    /// Begins to measure, because commands have arrived.
    pub fn start(&mut self) {
        self.since = Instant::now();
    }

    /// Counts a command that was executed.
    pub fn note(&mut self, command: &'static Command, has_failed: bool) {
        self.add(command, [1, 0, 0, has_failed.into()]);
    }

    /// Counts a reply if it is an error. Returns whether it is.
    #[inline]
    pub fn note_if_error(&self, reply: &[u8]) -> bool {
        reply.strip_prefix(b"-").inspect(|text| self.note_error(text)).is_some()
    }

    /// Counts an error reply by its text.
    #[cold]
    pub fn note_error(&self, text: &[u8]) {
        self.shared.stats.errors.add(text);
    }

    #[cold]
    fn sample_rate(&mut self, now: Instant) {
        self.sample_at = now + SAMPLE_EVERY;
        let stats = &self.shared.stats;
        stats.rate().sample(now, || stats.call_count());
    }

    /// Counts a command that was refused before it ran.
    pub fn note_rejected(&mut self, command: &'static Command) {
        self.add(command, [0, 0, 1, 0]);
    }

    fn add(&mut self, command: &'static Command, counts: Counts) {
        match self.noted.iter_mut().rfind(|(noted, ..)| std::ptr::eq(*noted, command)) {
            Some((_, _, sums)) => sums.iter_mut().zip(counts).for_each(|(sum, more)| *sum += more),
            None => self.noted.extend(table::position_of(command).map(|at| (command, at, counts))),
        }
    }

    /// Shares the time since the last call among the commands that were counted meanwhile. If it is
    /// long, `slowest` goes into the slow log.
    pub fn charge(&mut self, slowest: Option<&Call<'_>>) {
        if self.noted.iter().all(|(_, _, counts)| *counts == [0; 4]) {
            return;
        }
        let now = Instant::now();
        let took = now - std::mem::replace(&mut self.since, now);
        if now >= self.sample_at {
            self.sample_rate(now);
        }
        let call_count: u64 = self.noted.iter().map(|(_, _, [calls, ..])| calls).sum();
        let each = u64::try_from(took.as_nanos()).unwrap_or(u64::MAX) / call_count.max(1);
        for (_, position, counts) in &mut self.noted {
            let [calls, _, rejected, failed] = std::mem::take(counts);
            let sums = self.shared.stats.counts.get(*position).into_iter().flatten();
            for (sum, more) in
                sums.zip([calls, calls * each, rejected, failed]).filter(|(_, more)| *more > 0)
            {
                sum.fetch_add(more, Relaxed);
            }
        }
        self.noted.drain(..self.noted.len() - 1);
        // The commands that need no login have passwords among their arguments.
        if let Some(call) =
            slowest.filter(|it| took >= SLOW && !it.command.is_any(&[Flag::NoAuth, Flag::Secret]))
        {
            self.log_slow(call, took);
        }
    }

    fn log_slow(&self, call: &Call<'_>, took: Duration) {
        let shorten = |arg: &[u8]| match arg.split_at_checked(ARG_LEN_MAX) {
            Some((shown, more @ [_, ..])) => {
                [shown, format!("... ({} more bytes)", more.len()).as_bytes()].concat()
            }
            _ => arg.to_vec(),
        };
        let group = call.command.name.split_once('|').map(|(group, _)| group.as_bytes());
        let all = group.into_iter().chain(call.args.iter().map(|arg| &**arg));
        let count = all.clone().count();
        let shown_count = if count > ARG_COUNT_MAX { ARG_COUNT_MAX - 1 } else { count };
        let mut args: Vec<_> = all.take(shown_count).map(shorten).collect();
        args.extend(
            (count > shown_count)
                .then(|| format!("... ({} more arguments)", count - shown_count).into()),
        );
        let info = self.shared.clients.get(self.client);
        let client = info.map(|info| {
            let name = info.name.get(..SLOW_NAME_LEN_MAX).unwrap_or(&info.name);
            (info.endpoints.remote.to_string(), name.to_vec())
        });
        let client = client.unwrap_or_default();
        let mut log = self.shared.stats.slow_log();
        let id = self.shared.stats.slow_count.fetch_add(1, Relaxed);
        log.push_front(SlowEntry { id, at_ms: call.cx.now_ms, took, args, client });
        log.truncate(SLOW_COUNT_MAX);
    }
}
