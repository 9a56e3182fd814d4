//! The loop of a worker thread, which sends one batch of requests after another on its connection.
//! In a cluster, the connection consists of one *lane* to each server.
//!
//! ```text
//!   source ─▶ fill ─┬▶ lane: out ──send──▶ server ──receive──▶ take_replies ─▶ stats
//!    (routes)       │    └─▶ pending (kind, key, start time) ─────────┘
//!                   └▶ lane …
//! ```
//!
//! The client shares the machine with the server, so the loop allocates no memory and reads the
//! clock once per socket read. A request's latency starts when its batch is written (or, at a fixed
//! rate, when the request was due), and ends with the read that completes its reply. Equal
//! latencies are recorded together.
//!
//! A batch ends early if its requests and its replies would both exceed [`EITHER_LEN_MAX`].
//! Otherwise a server that answers while it reads could deadlock with us, each side waiting for the
//! other to read. The sets of read-modify-writes are sent in a separate batch, once their gets are
//! answered.
//!
//! With several lanes, all parts of a batch are sent before the first reply is awaited. Then the
//! lanes are read one after another. A reply on a later lane may arrive a little before it is read,
//! so with several servers and a depth above 1, latencies are upper bounds. With `--redis-wait`, a
//! batch with sets counts as answered when the reply to its `WAIT` arrives.

use std::num::NonZeroU64;
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use crate::connection::Connection;
use crate::error::{Error, Result};
use crate::key_owners::KeyOwners;
use crate::keys::{Key, index_of};
use crate::proto::{Kind, Outcome, Step, Wire, redis, ringcask};
use crate::routes::Routes;
use crate::schedule::Schedule;
use crate::source::{Op, Source};
use crate::stats::{Stats, shortened};
use crate::target::Protocol;
use crate::values::Values;

/// Either a batch's requests or its replies must fit into this many bytes. It is the capacity of
/// both sides' socket buffers with the system's default settings.
pub(crate) const EITHER_LEN_MAX: usize = 64 << 10;

/// Maximum number of bytes in a request or reply, apart from key and value.
pub(crate) const FRAME_LEN_MAX: usize = 64;

/// Maximum length of one sleep at a low rate, so that a thread notices when another has failed.
const SLEEP_MAX: Duration = Duration::from_millis(100);

/// The measured period of a run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Window {
    /// Replies are counted from this time on.
    pub(crate) measure_from: Instant,
    /// No request is started after this time.
    pub(crate) end: Option<Instant>,
    /// Maximum number of requests to count.
    pub(crate) ops_max: u64,
}

/// The number of requests that one worker has completed, for the progress bar. Each counter has its
/// own cache line.
#[derive(Debug, Default)]
#[repr(align(128))]
pub(crate) struct Progress(AtomicU64);

impl Progress {
    /// Returns the number of requests answered so far.
    pub(crate) fn ops(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// The state that all threads of a run share.
#[derive(Debug)]
pub(crate) struct Shared<'a> {
    pub(crate) values: &'a Values,
    pub(crate) value_len: RangeInclusive<usize>,
    pub(crate) key_len: usize,
    pub(crate) depth: usize,
    pub(crate) protocol: Protocol,
    pub(crate) routes: &'a Routes,
    /// The server of each key. Set only if each connection is pinned to one server.
    pub(crate) key_owners: Option<&'a KeyOwners>,
    pub(crate) spreads_reads: bool,
    /// Number of Redis replicas to wait for after a batch with sets.
    pub(crate) redis_wait: u32,
    /// Set by the first thread that fails.
    pub(crate) stop: &'a AtomicBool,
}

/// A request whose reply is outstanding.
#[derive(Clone, Copy, Debug)]
struct Pending {
    op: Op,
    value_len: usize,
    begun_at: Instant,
}

/// A connection to one server, and the part of the batch that goes there.
struct Lane {
    connection: Connection,
    out: Vec<u8>,
    pending: Vec<Pending>,
    /// Whether a reply to `WAIT` follows the replies to the requests.
    has_wait: bool,
    /// Number of received bytes that are known to hold no complete reply, so that the parser need
    /// not search them again.
    searched: usize,
    /// The cursor of the next scan; empty at the beginning.
    cursor: Vec<u8>,
}

impl Lane {
    fn clear(&mut self) {
        self.out.clear();
        self.pending.clear();
        self.has_wait = false;
    }
}

/// The requests, pace and connections of one thread.
pub(crate) struct WorkerSetup {
    /// One connection to each server, in the order of the routes. A pinned worker has only one.
    pub(crate) connections: Vec<Connection>,
    /// Index of the server to which the worker is pinned.
    pub(crate) pinned_server: Option<usize>,
    pub(crate) source: Source,
    pub(crate) window: Window,
    pub(crate) schedule: Option<Schedule>,
    pub(crate) seed: u64,
}

/// One thread of a run.
pub(crate) struct Worker<'a, W> {
    wire: W,
    shared: &'a Shared<'a>,
    progress: &'a Progress,
    lanes: Vec<Lane>,
    pinned_server: Option<usize>,
    /// Number of requests written for the next exchange, on all lanes.
    rendered: usize,
    /// A round-robin counter that selects among the servers that may serve a read.
    turn: usize,
    source: Source,
    window: Window,
    schedule: Option<Schedule>,
    key: Key,
    /// Draws versions and lengths of values.
    rng: fastrand::Rng,
    /// Keys of read-modify-writes whose gets were answered, and whose sets are sent next.
    modifies: Vec<u32>,
    /// An operation from the source that is not sent yet.
    held: Option<Op>,
    stats: Stats,
}

impl<'a, W: Wire> Worker<'a, W> {
    /// Returns a worker that has sent nothing yet.
    pub(crate) fn new(
        wire: W,
        shared: &'a Shared<'a>,
        progress: &'a Progress,
        setup: WorkerSetup,
    ) -> Self {
        let WorkerSetup { connections, pinned_server, source, window, schedule, seed } = setup;
        let lane = |connection| Lane {
            connection,
            out: Vec::new(),
            pending: Vec::with_capacity(shared.depth),
            has_wait: false,
            searched: 0,
            cursor: Vec::new(),
        };
        Self {
            wire,
            shared,
            progress,
            lanes: connections.into_iter().map(lane).collect(),
            pinned_server,
            rendered: 0,
            turn: 0,
            source,
            window,
            schedule,
            key: Key::new(shared.key_len),
            rng: fastrand::Rng::with_seed(seed),
            modifies: Vec::new(),
            held: None,
            stats: Stats::new(),
        }
    }

    /// Runs until the window ends, the source is exhausted, or this or another thread fails.
    /// Returns the statistics and the number of inserted keys.
    ///
    /// # Errors
    /// If the connection fails or the server speaks another protocol.
    pub(crate) fn run(mut self) -> Result<(Stats, u64)> {
        let result = self.drive();
        if result.is_err() {
            self.shared.stop.store(true, Ordering::Relaxed);
        }
        result.map(|()| (self.stats, self.source.inserted()))
    }

    fn drive(&mut self) -> Result<()> {
        if self.schedule.is_some() {
            wake_precisely();
        }
        let mut now = Instant::now();
        while !self.has_ended(now) {
            self.fill(now);
            if self.rendered == 0 {
                let Some(schedule) = &self.schedule else { break };
                now = sleep_until(schedule.next_at(), self.window.end);
                continue;
            }
            now = self.exchange()?;
            if !self.modifies.is_empty() {
                self.fill_modifies(now);
                now = self.exchange()?;
            }
        }
        Ok(())
    }

    fn has_ended(&self, now: Instant) -> bool {
        self.window.end.is_some_and(|end| now >= end)
            || self.stats.counts.ops() >= self.window.ops_max
            || self.shared.stop.load(Ordering::Relaxed)
    }

    /// Writes the next batch: up to `depth` requests, or at a fixed rate those that are due.
    fn fill(&mut self, now: Instant) {
        self.clear();
        let left = self.window.ops_max - self.stats.counts.ops();
        let count_max = usize::try_from(left).unwrap_or(usize::MAX).min(self.shared.depth);
        let frame_len = FRAME_LEN_MAX + self.shared.key_len;
        let (mut requests_len, mut replies_len) = (0, 0);
        while self.rendered < count_max {
            let Some(op) = self.held.take().or_else(|| self.next_op()) else { break };
            let value_len = *self.shared.value_len.end();
            let (request, reply) = match op.kind {
                Kind::Scan => (frame_len, (frame_len + value_len).saturating_mul(op.key as usize)),
                Kind::Get => (frame_len, frame_len + value_len),
                Kind::Set => (frame_len + value_len, frame_len),
                Kind::Delete => (frame_len, frame_len),
            };
            replies_len += reply;
            requests_len += request;
            let is_cut = replies_len.min(requests_len) > EITHER_LEN_MAX;
            if is_cut && self.rendered > 0 {
                self.held = Some(op);
                break;
            }
            let begun_at = match &mut self.schedule {
                None => Some(now),
                Some(schedule) => schedule.take(now),
            };
            let Some(begun_at) = begun_at else {
                self.held = Some(op);
                break;
            };
            self.render(op, begun_at);
        }
    }

    /// Takes the next operation from the source; on a pinned connection, the next one for its server.
    fn next_op(&mut self) -> Option<Op> {
        loop {
            let op = self.source.next()?;
            let is_elsewhere = match (self.pinned_server, self.shared.key_owners) {
                (Some(pinned_server), Some(key_owners)) => !key_owners.has(pinned_server, op.key),
                (None, _) | (_, None) => false,
            };
            if !is_elsewhere {
                return Some(op);
            }
        }
    }

    /// Writes the sets of read-modify-writes whose gets were answered.
    fn fill_modifies(&mut self, now: Instant) {
        self.clear();
        while let Some(key) = self.modifies.pop() {
            self.render(Op { kind: Kind::Set, key, is_modify: false }, now);
        }
    }

    fn clear(&mut self) {
        self.rendered = 0;
        self.lanes.iter_mut().for_each(Lane::clear);
    }

    fn render(&mut self, op: Op, begun_at: Instant) {
        let Self { wire, shared, key, lanes, rng, turn, .. } = self;
        let key = key.render(op.key);
        let index = match op.kind {
            _ if shared.routes.is_single() || self.pinned_server.is_some() => 0,
            Kind::Scan => {
                *turn = turn.wrapping_add(1);
                *turn % lanes.len().max(1)
            }
            Kind::Get if shared.spreads_reads => {
                *turn = turn.wrapping_add(1);
                shared.routes.member(key, *turn)
            }
            Kind::Get | Kind::Set | Kind::Delete => shared.routes.primary(key),
        };
        let Some(lane) = lanes.get_mut(index) else { return };
        let mut value_len = 0;
        match op.kind {
            Kind::Get => wire.get(&mut lane.out, key),
            Kind::Delete => wire.delete(&mut lane.out, key),
            Kind::Scan => wire.scan(&mut lane.out, &lane.cursor, op.key),
            Kind::Set => {
                let (from, to) = (*shared.value_len.start(), *shared.value_len.end());
                value_len = if from == to { to } else { rng.usize(from..=to) };
                let version = rng.u32(..);
                wire.set(&mut lane.out, key, value_len, |out| {
                    shared.values.render(out, op.key, version, value_len);
                });
                lane.has_wait |= shared.redis_wait > 0;
            }
        }
        lane.pending.push(Pending { op, value_len, begun_at });
        self.rendered += 1;
    }

    /// Sends the batch and reads all its replies. Returns the time of the last one.
    fn exchange(&mut self) -> Result<Instant> {
        for lane in self.lanes.iter_mut().filter(|lane| !lane.pending.is_empty()) {
            if lane.has_wait {
                redis::wait(&mut lane.out, self.shared.redis_wait);
            }
            lane.connection.send(&lane.out)?;
        }
        let mut now = Instant::now();
        for index in 0..self.lanes.len() {
            now = self.collect(index)?.unwrap_or(now);
        }
        self.progress.0.fetch_add(self.rendered as u64, Ordering::Relaxed);
        Ok(now)
    }

    /// Reads all replies on one lane. Returns the time of the last reply, or `None` if the lane had
    /// no requests.
    fn collect(&mut self, index: usize) -> Result<Option<Instant>> {
        let mut answered = 0;
        loop {
            let Some(lane) = self.lanes.get_mut(index).filter(|lane| !lane.pending.is_empty())
            else {
                return Ok(None);
            };
            let received = lane.connection.receive().map_err(|error| match error {
                Error::Closed { address, .. } => {
                    Error::Closed { address, said: self.stats.first_bad.clone() }
                }
                other => other,
            })?;
            if !received {
                return Err(nonsense(self.shared, &lane.connection, 0));
            }
            let now = Instant::now();
            answered = self.take_replies(index, answered, now)?;
            let Some(lane) = self.lanes.get_mut(index) else { return Ok(None) };
            if answered < lane.pending.len() || lane.has_wait {
                continue;
            }
            return match lane.connection.received() {
                [] => Ok(Some(now)),
                _ => Err(nonsense(self.shared, &lane.connection, 0)),
            };
        }
    }

    /// Handles all complete replies that have arrived, starting with the reply to pending request
    /// `answered`. Returns the index of the first request that is still unanswered.
    fn take_replies(&mut self, index: usize, mut answered: usize, now: Instant) -> Result<usize> {
        let Self { wire, shared, lanes, key, stats, window, modifies, .. } = self;
        let Some(lane) = lanes.get_mut(index) else { return Ok(answered) };
        let is_measured = now >= window.measure_from;
        let mut streak = Streak::default();
        let mut at = 0;
        while let Some(pending) = lane.pending.get(answered) {
            let input = lane.connection.received().get(at..).unwrap_or_default();
            let key = key.render(pending.op.key);
            match wire.reply(pending.op.kind, key, input, lane.searched) {
                Step::More => {
                    lane.searched = input.len();
                    break;
                }
                Step::Nonsense => return Err(nonsense(shared, &lane.connection, at)),
                Step::Reply { len, outcome } => {
                    shared.count_reply(stats, pending, key, outcome, is_measured);
                    if let Outcome::Scanned { next, .. } = outcome {
                        lane.cursor.clear();
                        lane.cursor.extend_from_slice(next);
                    }
                    if is_measured && !lane.has_wait {
                        streak.add(stats, pending, now);
                    }
                    if pending.op.is_modify {
                        modifies.push(pending.op.key);
                    }
                    lane.searched = 0;
                    at += len;
                    answered += 1;
                }
            }
        }
        if answered == lane.pending.len() && lane.has_wait {
            let input = lane.connection.received().get(at..).unwrap_or_default();
            if let Some((copies, len)) = redis::waited(input) {
                let words = input.get(..len).unwrap_or_default();
                if copies.is_none_or(|copies| copies < shared.redis_wait) {
                    stats.record_bad(b"WAIT", Outcome::Unknown(words.trim_ascii_end()));
                }
                for pending in lane.pending.iter().filter(|_| is_measured) {
                    streak.add(stats, pending, now);
                }
                lane.has_wait = false;
                at += len;
            }
        }
        streak.record(stats, now);
        lane.connection.consume(at);
        Ok(answered)
    }
}

/// Returns the error for received bytes that are not valid from `at` on.
fn nonsense(shared: &Shared<'_>, connection: &Connection, at: usize) -> Error {
    let found = connection.received().get(at..).unwrap_or_default();
    let line = found.split(|&byte| byte == b'\n').next().unwrap_or(found);
    Error::Nonsense {
        address: connection.address(),
        protocol: shared.protocol,
        found: shortened(line.strip_suffix(b"\r").unwrap_or(line)),
    }
}

impl Shared<'_> {
    /// Counts a reply. Bad replies always count. Value bytes and missing keys count only in the
    /// measured window.
    fn count_reply(
        &self,
        stats: &mut Stats,
        pending: &Pending,
        key: &[u8],
        outcome: Outcome<'_>,
        is_measured: bool,
    ) {
        let value_len = match outcome {
            Outcome::Value(value) if self.values.is_right(pending.op.key, value) => value.len(),
            Outcome::Stored => pending.value_len,
            Outcome::Scanned { items, .. } => self.check_items(stats, items),
            Outcome::NotFound if !is_measured => return,
            _ => return stats.record_bad(key, outcome),
        };
        if is_measured {
            stats.counts.value_bytes += value_len as u64;
        }
    }

    /// Counts wrong values among the entries of a scan, and returns the length of all values. Entries of other
    /// programs are ignored.
    fn check_items(&self, stats: &mut Stats, items: &[u8]) -> usize {
        let value_lens = ringcask::items(items).map(|(key, value)| {
            if index_of(key).is_some_and(|index| !self.values.is_right(index, value)) {
                stats.record_bad(key, Outcome::Value(value));
            }
            value.len()
        });
        value_lens.sum()
    }
}

/// A run of successive replies that are recorded together, because they have the same kind, start
/// time and end time.
#[derive(Default)]
struct Streak {
    first: Option<(Kind, Instant)>,
    count: u32,
}

impl Streak {
    fn add(&mut self, stats: &mut Stats, pending: &Pending, now: Instant) {
        let this = Some((pending.op.kind, pending.begun_at));
        if self.first != this {
            self.record(stats, now);
            self.first = this;
        }
        self.count += 1;
    }

    fn record(&mut self, stats: &mut Stats, now: Instant) {
        if let (Some((kind, begun_at)), 1..) = (self.first, self.count) {
            stats.record(kind, now.saturating_duration_since(begun_at), self.count);
            stats.ended_at = Some(now);
        }
        *self = Self::default();
    }
}

/// Asks the system to end this thread's sleeps on time. By default they may end 50 µs late, which would count as latency.
fn wake_precisely() {
    // If this fails, the measured latencies are only a little higher.
    rustix::thread::set_current_timer_slack(NonZeroU64::new(1)).ok();
}

/// Sleeps until `at`, but not past `end`, and no longer than [`SLEEP_MAX`]. Returns the current
/// time.
fn sleep_until(at: Instant, end: Option<Instant>) -> Instant {
    let until = end.map_or(at, |end| at.min(end));
    std::thread::sleep(until.saturating_duration_since(Instant::now()).min(SLEEP_MAX));
    Instant::now()
}
