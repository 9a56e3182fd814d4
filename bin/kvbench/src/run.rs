//! One run against one target: connects, starts the threads, shows progress, and adds up the results.
//!
//! In a cluster each connection consists of one socket to each server. All connections are made before the first
//! request, so a refusal shows at once and the threads start together. Each run opens its own connections and closes
//! them at its end. The first thread that fails stops the others.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::thread::{self, Scope, ScopedJoinHandle};
use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressStyle};

use crate::connection::Connection;
use crate::error::{Error, Result};
use crate::key_owners::KeyOwners;
use crate::number::rate;
use crate::plan::{Until, Workload};
use crate::proto::memcached::Memcached;
use crate::proto::redis::Redis;
use crate::proto::ringcask::Ringcask;
use crate::proto::{Kind, Wire};
use crate::routes::{Routes, SERVERS_MAX};
use crate::schedule::Schedule;
use crate::source::{RequestGenerator, Source};
use crate::stats::Stats;
use crate::target::{Protocol, Target};
use crate::values::Values;
use crate::worker::{FRAME_LEN_MAX, Progress, Shared, Window, Worker, WorkerSetup};
use crate::zipf::Zipf;

/// Stack size of a worker. It is small, because the worker's buffers are on the heap.
const STACK_LEN: usize = 128 << 10;

/// Limits on connections and batches while loading the keys. They are high enough to keep any
/// server busy.
const LOAD_CONNECTIONS_MAX: usize = 50;
const LOAD_DEPTH_MAX: usize = 64;
const LOAD_BATCH_LEN_MAX: usize = 256 << 10;

/// How often the progress bar is updated.
const BAR_PERIOD: Duration = Duration::from_millis(200);

/// The result of a run.
#[derive(Debug)]
pub(crate) struct RunResult {
    pub(crate) stats: Stats,
    /// The time from the start of the measured window to its end, or to the last reply.
    pub(crate) elapsed: Duration,
}

/// A server or cluster being measured, with the state that is kept between runs.
#[derive(Debug)]
pub(crate) struct TargetBench<'a> {
    pub(crate) target: Target,
    workload: &'a Workload,
    values: &'a Values,
    zipf: Option<Arc<Zipf>>,
    /// Number of keys that each connection inserted in earlier runs.
    inserted: Vec<u64>,
}

impl<'a> TargetBench<'a> {
    /// Returns a bench without connections.
    pub(crate) fn new(
        target: Target,
        workload: &'a Workload,
        values: &'a Values,
        zipf: Option<Arc<Zipf>>,
    ) -> Self {
        Self { target, workload, values, zipf, inserted: vec![0; workload.connections] }
    }

    /// Stores every key once.
    ///
    /// # Errors
    /// If the server cannot be reached or closes a connection.
    pub(crate) fn load(&mut self) -> Result<RunResult> {
        self.sweep(Kind::Set, u64::from(self.workload.keys), "loading")
    }

    /// Deletes the loaded keys, and the keys that the runs inserted.
    ///
    /// # Errors
    /// If the server cannot be reached or closes a connection.
    pub(crate) fn clean(&mut self) -> Result<RunResult> {
        // The connections' inserts are interleaved, so the busiest connection sets the highest
        // index.
        let turn_count = self.inserted.iter().copied().max().unwrap_or(0);
        let keys = u64::from(self.workload.keys) + turn_count * self.workload.connections as u64;
        self.sweep(Kind::Delete, keys, "deleting")
    }

    /// Sends one request of this kind for each of the first `keys` keys.
    fn sweep(&mut self, kind: Kind, keys: u64, title: &'static str) -> Result<RunResult> {
        let connections = self.workload.connections.min(LOAD_CONNECTIONS_MAX);
        let len = FRAME_LEN_MAX + self.workload.key_len + *self.workload.value_len.end();
        let depth = (LOAD_BATCH_LEN_MAX / len).clamp(1, LOAD_DEPTH_MAX);
        let routes = Routes::discover(&self.target)?;
        let opened = self.connect(&routes, &vec![None; connections], depth)?;
        let now = Instant::now();
        let window = Window { measure_from: now, end: None, ops_max: u64::MAX };
        let stride = connections as u64;
        let setups = (0_u64..).zip(opened).map(|(next, connections)| {
            let source = Source::Sweep { kind, next, stride, keys };
            WorkerSetup {
                connections,
                pinned_server: None,
                source,
                window,
                schedule: None,
                seed: u64::MAX - next,
            }
        });
        let bar = bar(title, "{pos}/{len} keys", keys);
        self.run_workers((&routes, None), setups.collect(), depth, &bar, |ops, _| ops)
    }

    /// Performs one measured run. Runs with the same `number` choose the same keys.
    ///
    /// # Errors
    /// If the server cannot be reached, closes a connection or speaks another protocol.
    pub(crate) fn run(&mut self, number: u64) -> Result<RunResult> {
        let load = self.workload;
        let routes = Routes::discover(&self.target)?;
        let is_pinned = load.is_pinned && !routes.is_single();
        let key_owners = is_pinned.then(|| KeyOwners::new(&routes, load.keys, load.key_len));
        let pinned_server =
            |index| key_owners.as_ref().map(|key_owners| key_owners.of_connection(index));
        let pinned_server_of: Vec<_> = (0..load.connections).map(pinned_server).collect();
        let opened = self.connect(&routes, &pinned_server_of, load.depth)?;
        let start = Instant::now();
        let setups = opened.into_iter().zip(pinned_server_of).zip(&self.inserted).enumerate();
        let setups = setups.map(|(index, ((connections, pinned_server), &inserted))| {
            let seed = fastrand::Rng::with_seed(number << 32 | index as u64).u64(..);
            let generator = RequestGenerator::new(load, self.zipf.clone(), index, inserted, seed);
            let schedule =
                load.rate.map(|rate| Schedule::new(start, rate, index, load.connections));
            let window = window(load, start, index);
            WorkerSetup {
                connections,
                pinned_server,
                source: Source::Mix(generator),
                window,
                schedule,
                seed: !seed,
            }
        });
        let total = match load.until {
            Until::Duration(time) => u64::try_from((load.warmup + time).as_millis()).unwrap_or(0),
            Until::Ops(ops) => ops,
        };
        let bar = bar(self.target.protocol.name(), "run {prefix}", total);
        bar.set_prefix((number + 1).to_string());
        let mut found = self.run_workers(
            (&routes, key_owners.as_ref()),
            setups.collect(),
            load.depth,
            &bar,
            |ops, elapsed| match load.until {
                Until::Duration(_) => u64::try_from(elapsed.as_millis()).unwrap_or(0),
                Until::Ops(_) => ops,
            },
        )?;
        let since =
            found.stats.ended_at.map(|at| at.saturating_duration_since(start + load.warmup));
        found.elapsed = match load.until {
            Until::Duration(time) => since.unwrap_or_default().max(time),
            Until::Ops(_) => since.unwrap_or_default(),
        };
        Ok(found)
    }

    /// Opens a connection for each entry of `pinned_servers`. `Some` gives one socket to that
    /// server, and `None` gives a socket to every server.
    fn connect(
        &self,
        routes: &Routes,
        pinned_servers: &[Option<usize>],
        depth: usize,
    ) -> Result<Vec<Vec<Connection>>> {
        if routes.servers.len() > SERVERS_MAX {
            let found = routes.servers.len();
            return Err(Error::Usage(format!("{found} servers are more than {SERVERS_MAX}")));
        }
        let value_len = *self.workload.value_len.end();
        let reply_len = FRAME_LEN_MAX + self.workload.key_len + value_len;
        let reply_len_max = 2 * reply_len + (1 << 20);
        let open =
            |&server| Connection::open(&self.target, server, depth * reply_len, reply_len_max);
        let servers = |pinned_server: &Option<usize>| match pinned_server {
            Some(pinned_server) => {
                routes.servers.get(*pinned_server..=*pinned_server).unwrap_or_default()
            }
            None => routes.servers.as_slice(),
        };
        pinned_servers
            .iter()
            .map(|pinned_server| servers(pinned_server).iter().map(open).collect())
            .collect()
    }

    /// Runs the threads, each with the loop for the server's protocol, and adds up their results.
    fn run_workers(
        &mut self,
        (routes, key_owners): (&Routes, Option<&KeyOwners>),
        setups: Vec<WorkerSetup>,
        depth: usize,
        bar: &ProgressBar,
        position: impl Fn(u64, Duration) -> u64,
    ) -> Result<RunResult> {
        let stop = AtomicBool::new(false);
        let shared = Shared {
            values: self.values,
            value_len: self.workload.value_len.clone(),
            key_len: self.workload.key_len,
            depth,
            protocol: self.target.protocol,
            routes,
            key_owners,
            spreads_reads: self.workload.spreads_reads,
            redis_wait: match self.target.protocol {
                Protocol::Redis => self.workload.redis_wait,
                Protocol::Ringcask | Protocol::Memcached => 0,
            },
            stop: &stop,
        };
        let progress: Vec<Progress> = setups.iter().map(|_| Progress::default()).collect();
        let start = Instant::now();
        let results = thread::scope(|scope| {
            let started = setups.into_iter().zip(&progress).map(|(setup, progress)| {
                match shared.protocol {
                    Protocol::Ringcask => {
                        spawn(scope, Worker::new(Ringcask, &shared, progress, setup))
                    }
                    Protocol::Redis => {
                        let wire = Redis { transaction_keys: self.workload.transaction_keys };
                        spawn(scope, Worker::new(wire, &shared, progress, setup))
                    }
                    Protocol::Memcached => {
                        spawn(scope, Worker::new(Memcached, &shared, progress, setup))
                    }
                }
                .inspect_err(|_| stop.store(true, std::sync::atomic::Ordering::Relaxed))
            });
            let threads: Vec<_> = started.collect();
            show(bar, &progress, start, &position, || {
                threads.iter().flatten().all(|thread| thread.is_finished())
            });
            threads.into_iter().map(|thread| thread.and_then(join)).collect::<Vec<_>>()
        });
        bar.finish_and_clear();
        self.add_up(results, start)
    }

    fn add_up(&mut self, results: Vec<Result<(Stats, u64)>>, start: Instant) -> Result<RunResult> {
        let mut total = Stats::new();
        for (index, result) in results.into_iter().enumerate() {
            let (stats, inserted) = result?;
            total.merge(&stats);
            if let Some(before) = self.inserted.get_mut(index) {
                *before = inserted.max(*before);
            }
        }
        let elapsed =
            total.ended_at.map_or(Duration::ZERO, |at| at.saturating_duration_since(start));
        Ok(RunResult { stats: total, elapsed })
    }
}

/// Returns the measured period of connection `index`. If the run has a fixed number of requests,
/// the connection gets an equal part of them.
fn window(load: &Workload, start: Instant, index: usize) -> Window {
    let measure_from = start + load.warmup;
    match load.until {
        Until::Duration(time) => {
            Window { measure_from, end: Some(measure_from + time), ops_max: u64::MAX }
        }
        Until::Ops(ops) => {
            let (count, index) = (load.connections as u64, index as u64);
            let ops_max = ops / count + u64::from(index < ops % count);
            Window { measure_from, end: None, ops_max }
        }
    }
}

type Handle<'scope> = ScopedJoinHandle<'scope, Result<(Stats, u64)>>;

fn spawn<'scope, 'env, W: Wire + 'scope>(
    scope: &'scope Scope<'scope, 'env>,
    worker: Worker<'scope, W>,
) -> Result<Handle<'scope>> {
    thread::Builder::new()
        .stack_size(STACK_LEN)
        .spawn_scoped(scope, move || worker.run())
        .map_err(|source| Error::Thread { source })
}

fn join(thread: Handle<'_>) -> Result<(Stats, u64)> {
    thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

fn bar(message: &'static str, position: &str, len: u64) -> ProgressBar {
    let template = format!("{{msg}} [{{wide_bar}}] {position} {{elapsed}}");
    let style =
        ProgressStyle::with_template(&template).unwrap_or_else(|_| ProgressStyle::default_bar());
    ProgressBar::new(len).with_style(style).with_message(message)
}

/// Updates the bar until the threads have finished. A hidden bar costs nothing.
fn show(
    bar: &ProgressBar,
    progress: &[Progress],
    start: Instant,
    position: &impl Fn(u64, Duration) -> u64,
    is_done: impl Fn() -> bool,
) {
    if bar.is_hidden() {
        return;
    }
    let name = bar.message();
    let mut last = (0, start);
    while !is_done() {
        thread::sleep(BAR_PERIOD);
        let now = Instant::now();
        let ops = progress.iter().map(Progress::ops).sum();
        let seconds = now.saturating_duration_since(last.1).as_secs_f64();
        let per_second = rate(u64::saturating_sub(ops, last.0) as f64 / seconds);
        bar.set_message(format!("{name}: {per_second}/s"));
        bar.set_position(position(ops, now.saturating_duration_since(start)));
        last = (ops, now);
    }
}
