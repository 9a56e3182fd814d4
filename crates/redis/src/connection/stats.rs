//! Command statistics: how often each command ran and how long it took (`INFO commandstats`). The
//! meter that collects them also feeds each database's counts and the slow log.
//!
//! A command's time is how long its connection waited for it, so in a cluster it includes the work
//! of other servers. Commands of a pipeline that are executed together share their time equally,
//! and one of them represents them all in the slow log.

use std::ptr;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use crate::call::Call;
use crate::command::Command;
use crate::connection::slow_log::{self, SLOW, SlowEntry, SlowLog};
use crate::counts::command_counts::{CommandCounts, Counts};
use crate::counts::database_counts::{Counted, DatabaseCounts};
use crate::counts::database_errors::DatabaseErrors;
use crate::counts::error_counts::ErrorCounts;
use crate::counts::error_kinds::{ErrorKind, is_handshake};
use crate::counts::hits;
use crate::counts::per_database::Audience;
use crate::counts::rate::{Rate, SAMPLE_EVERY};
use crate::shared::Shared;
use crate::table::{ROW_COUNT_MAX, Table};

/// The monotonic counters of `INFO stats`, with their values since the server's start.
pub(crate) type Totals = [(&'static str, u64); 9];

/// A server's statistics.
#[derive(Debug)]
pub(crate) struct Stats {
    commands: CommandCounts,
    pub(crate) slow_log: SlowLog,
    /// `CONFIG RESETSTAT` does not reset these counts, because they are exported as metrics.
    pub(crate) databases: DatabaseCounts,
    database_errors: DatabaseErrors,
    /// Whether each command of the table is a *handshake*: a command with which client libraries
    /// set up or check a connection. Computed on first use.
    handshakes: OnceLock<Vec<bool>>,
    /// The totals at the last `CONFIG RESETSTAT`. The counters themselves are not reset, because
    /// the metrics share them and must not decrease.
    at_reset: Mutex<Totals>,
    pub(crate) errors: ErrorCounts,
    rate: Mutex<Rate>,
}

impl Default for Stats {
    fn default() -> Self {
        Self {
            commands: CommandCounts::new(ROW_COUNT_MAX),
            slow_log: SlowLog::default(),
            databases: DatabaseCounts::default(),
            database_errors: DatabaseErrors::default(),
            handshakes: OnceLock::new(),
            at_reset: Mutex::default(),
            errors: ErrorCounts::default(),
            rate: Mutex::default(),
        }
    }
}

impl Stats {
    /// Clears the statistics of a database that an application has given up, so that its next owner
    /// sees neither the counts nor the slow commands.
    pub(crate) fn forget_database(&self, database: u8) {
        self.commands.forget(database);
        self.errors.forget(database);
        self.databases.forget(database);
        self.database_errors.forget(database);
        self.slow_log.forget(database);
    }

    /// Resets all counts to zero.
    pub(crate) fn reset(&self, totals: Totals) {
        *self.at_reset.lock().unwrap_or_else(PoisonError::into_inner) = totals;
        self.commands.reset();
        self.errors.reset();
        *self.rate() = Rate::default();
    }

    fn rate(&self) -> MutexGuard<'_, Rate> {
        self.rate.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns whether the command at a position of the table is a handshake.
    fn is_handshake(&self, table: &Table, position: usize) -> bool {
        let of_all = || table.all().iter().map(|command| is_handshake(command.name)).collect();
        self.handshakes.get_or_init(of_all).get(position) == Some(&true)
    }

    fn call_count(&self) -> u64 {
        self.commands.call_count() + hits::scripted_count()
    }

    /// Returns the recent rate of commands per second.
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

    /// Returns the lines of `INFO commandstats` for `audience`.
    pub(crate) fn lines(&self, table: &Table, audience: Audience) -> Vec<(String, String)> {
        let line = |(command, [calls, nanos, rejected, failed]): (&&Command, Counts)| {
            let (us, each) = (nanos / 1000, nanos as f64 / 1000.0 / calls.max(1) as f64);
            let text = format!(
                "calls={calls},usec={us},usec_per_call={each:.2},rejected_calls={rejected},failed_calls={failed}"
            );
            (calls + rejected > 0).then(|| (format!("cmdstat_{}", command.name), text))
        };
        table.all().iter().zip(self.commands.shown_to(audience)).filter_map(line).collect()
    }
}

impl Shared {
    /// Returns the counts of each stored database.
    #[must_use]
    pub fn database_counts(&self) -> &DatabaseCounts {
        &self.stats.databases
    }

    /// Returns the errors of each stored database.
    #[must_use]
    pub fn database_errors(&self) -> &DatabaseErrors {
        &self.stats.database_errors
    }

    /// Returns the slow log.
    #[must_use]
    pub fn slow_log(&self) -> &SlowLog {
        &self.stats.slow_log
    }

    /// Returns how many connections have selected each stored database.
    #[must_use]
    pub fn connection_counts(&self) -> Vec<u64> {
        self.clients.counts_by_database()
    }
}

/// Counts and times the commands of one connection.
#[derive(Debug)]
pub struct Meter {
    shared: Arc<Shared>,
    table: &'static Table,
    client: i64,
    since: Instant,
    /// When the meter next tries to take a sample for the server's rates.
    sample_at: Instant,
    /// The commands counted since the time `since`. `charge` keeps the last entry, to cache that
    /// command's position in the table.
    noted: Vec<Noted>,
}

/// The calls of one command in one stored database.
#[derive(Debug)]
struct Noted {
    command: &'static Command,
    database: u8,
    /// The command's position in the table.
    position: usize,
    counts: Counts,
}

fn nanos_of(time: Duration) -> u64 {
    time.as_nanos().try_into().unwrap_or(u64::MAX)
}

impl Meter {
    pub(crate) fn new(shared: &Arc<Shared>, table: &'static Table, client: i64) -> Self {
        let now = Instant::now();
        Self {
            shared: Arc::clone(shared),
            table,
            client,
            since: now,
            sample_at: now,
            noted: Vec::new(),
        }
    }

    /// Starts the timer. Call this when commands arrive.
    pub fn start(&mut self) {
        self.since = Instant::now();
    }

    /// Counts a command that was executed.
    pub fn note(&mut self, call: &Call<'_>, has_failed: bool) {
        self.add(call.command, call.cx.database, [1, 0, 0, has_failed.into()]);
    }

    /// Counts a reply to a command in a stored database, if the reply is an error. Returns `true`
    /// for an error.
    #[inline]
    pub fn note_if_error(&self, database: u8, command: Option<&Command>, reply: &[u8]) -> bool {
        reply.strip_prefix(b"-").inspect(|text| self.note_error(database, command, text)).is_some()
    }

    /// Counts an error reply by its text. `command` is `None` for an unknown command.
    #[cold]
    pub fn note_error(&self, database: u8, command: Option<&Command>, text: &[u8]) {
        let stats = &self.shared.stats;
        stats.errors.add(database, text);
        let kind = ErrorKind::of(command.map(|command| command.name), text);
        stats.database_errors.add(Instant::now(), database, kind);
        if kind.is_probe() {
            // An error that client libraries expect counts as a handshake, not as an error. Count
            // only unknown commands here, because `charge` counts those that have a row in the
            // table.
            if command.is_none() {
                stats.databases.add(database, Counted::Handshakes, 1);
            }
            return;
        }
        stats.databases.add(database, Counted::Errors, 1);
        if text.starts_with(b"OOM") {
            stats.databases.add_sampled(database, Counted::Refusals, 1);
        }
    }

    #[cold]
    fn sample_rates(&mut self, now: Instant) {
        self.sample_at = now + SAMPLE_EVERY;
        let stats = &self.shared.stats;
        stats.rate().sample(now, || stats.call_count());
        stats.databases.sample(now);
    }

    /// Counts a command that was refused before it ran. `command` is `None` for an unknown command.
    #[cold]
    pub fn note_rejected(&mut self, database: u8, command: Option<&'static Command>) {
        match command {
            Some(command) => self.add(command, database, [0, 0, 1, 0]),
            None => self.shared.stats.databases.add(database, Counted::Requests, 1),
        }
    }

    fn add(&mut self, command: &'static Command, database: u8, counts: Counts) {
        let is_same = |it: &&mut Noted| ptr::eq(it.command, command) && it.database == database;
        match self.noted.iter_mut().rfind(is_same) {
            Some(noted) => noted.counts.iter_mut().zip(counts).for_each(|(sum, more)| *sum += more),
            None => self.noted.extend(self.table.position_of(command).map(|position| Noted {
                command,
                database,
                position,
                counts,
            })),
        }
    }

    /// Divides the time since the previous call among the commands that were counted meanwhile, and
    /// adds them to the server's statistics. If that time is long, `slowest` goes into the slow
    /// log.
    pub fn charge(&mut self, slowest: Option<&Call<'_>>) {
        if self.noted.iter().all(|noted| noted.counts == [0; 4]) {
            return;
        }
        let now = Instant::now();
        let took = now - std::mem::replace(&mut self.since, now);
        if now >= self.sample_at {
            self.sample_rates(now);
        }
        let call_count: u64 =
            self.noted.iter().map(|Noted { counts: [calls, ..], .. }| calls).sum();
        let each = nanos_of(took) / call_count.max(1);
        let stats = &self.shared.stats;
        for Noted { database, position, counts, .. } in &mut self.noted {
            let [calls, _, rejected, failed] = std::mem::take(counts);
            stats.commands.add(*database, *position, [calls, calls * each, rejected, failed]);
            stats.databases.add_sampled(*database, Counted::Requests, calls + rejected);
            stats.databases.add_sampled(*database, Counted::RequestNanos, calls * each);
            if stats.is_handshake(self.table, *position) {
                stats.databases.add_sampled(*database, Counted::Handshakes, calls + rejected);
            }
        }
        self.noted.drain(..self.noted.len() - 1);
        if let Some(call) = slowest.filter(|it| took >= SLOW && slow_log::may_show(it.command)) {
            self.log_slow(call, took);
        }
    }

    #[cold]
    fn log_slow(&self, call: &Call<'_>, took: Duration) {
        let Shared { stats, clients, .. } = &*self.shared;
        stats.slow_log.push(SlowEntry::new(call, took, clients.get(self.client)));
        stats.databases.add_sampled(call.cx.database, Counted::SlowCommands, 1);
        stats.databases.add_sampled(call.cx.database, Counted::SlowNanos, nanos_of(took));
    }
}
