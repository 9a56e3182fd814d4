//! What connections ask for: commands, scripts and transactions over a few keys of a few slots.
//!
//! Each run of a request is logged with what it has read and written. Its number in that log is both
//! its reply and the value that it writes. So the committed records say which runs took effect.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use cluster::execution::Way;
use cluster::feed::{Announcer, Classes, Event};
use cluster::router::{Access, Route};
use cluster::txn::Plan;
use cluster::{Bytes, Compute, Lsn, NewState, Records, Refusal, SlotId};
use fastrand::Rng;
use names::{Pinned, token_of};

use super::caches::Evicted;
use super::lists;
use crate::workloads::client::slot_of;
use crate::workloads::forms::SHARED_DATABASE;

/// Replies are kept until the year 2100, because the engine goes by the real clock.
const REPLY_UNTIL_MS: u64 = 4_102_444_800_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Get,
    Put,
    /// Reads its key and writes it.
    Change,
    /// Deletes its key if that has a value.
    Delete,
    /// Reads its keys.
    Snapshot,
    /// Asks whether its keys have values.
    Exists,
    /// Reads its key, and the one that the value names.
    Peek,
    /// Reads and writes its keys.
    Transfer,
    /// Writes its keys without reading them.
    Store,
    /// Reads its first key and writes the others.
    Copy,
    /// Reads its keys, and half the time writes the last.
    Maybe,
    /// Deletes its first key and writes the others.
    Move,
    /// Reads its key and writes the one that the value names, now and then its own too.
    Follow,
    /// A shipped command for lists.
    List,
}

const KINDS: [Kind; 18] = {
    use Kind::*;
    [
        Get, Get, Get, Put, Change, Delete, Snapshot, Snapshot, Exists, Peek, Transfer, Transfer,
        Store, Copy, Maybe, Move, Follow, Follow,
    ]
};

/// A request. One with an id of its own is sent twice.
#[derive(Clone, Debug)]
pub struct Request {
    pub kind: Kind,
    /// The keys that it names, by their numbers.
    pub keys: Vec<usize>,
    /// Whether it asks for more time.
    pub is_slow: bool,
    pub keeps_reply: bool,
    pub own_id: Option<(u64, u64)>,
    /// When the values that it writes expire.
    pub expires_at_ms: Option<u64>,
    /// Its command, if it is one for lists.
    pub list: Option<lists::Command>,
    /// Whether it goes to a coordinator although its keys have one slot.
    pub is_apart: bool,
}

/// What a run has found under a key.
#[derive(Clone, Copy, Debug)]
pub struct Seen {
    pub key: usize,
    pub lsn: Lsn,
    pub is_live: bool,
    /// The value, if it was read.
    pub value: Option<usize>,
}

impl Seen {
    /// Returns `false` if it is the change of an earlier member of the run's group.
    pub fn is_stored(&self) -> bool {
        self.lsn != Lsn(u64::MAX)
    }
}

/// One run of a request.
#[derive(Clone, Debug, Default)]
pub struct Run {
    pub request: usize,
    pub reads: Vec<Seen>,
    pub puts: Vec<usize>,
    /// The key that it deletes, which is the first that it has read.
    pub delete: Option<usize>,
    /// For lists: the real reply, the pages that it has read, and whether a coordinator has run it.
    pub reply: Vec<u8>,
    pub page_count: usize,
    pub is_apart: bool,
    /// The runs of all members in their order, if it has stayed in a group, and the time it shows.
    pub group: Vec<usize>,
    pub shown_time: usize,
}

/// The keys with their slots, and all runs so far.
#[derive(Default)]
pub struct Workload {
    pub keys: Vec<(SlotId, Bytes)>,
    pub runs: Mutex<Vec<Run>>,
    /// The numbers of the requests that make a list long.
    pub long_pushes: Vec<usize>,
    /// What the next member of a group shows as its time.
    pub shown_time: AtomicUsize,
    /// The time of day in a cluster. A run at a primary takes it when it begins (R40).
    pub now_ms: AtomicU64,
    /// Whether runs announce their changes, and the request that does not, as if its server had
    /// missed the setting.
    pub has_events: bool,
    pub unannounced: Option<usize>,
    /// Whether runs name their keys for clients' caches.
    pub has_caches: bool,
    pub evictions: Mutex<Vec<Evicted>>,
}

/// Each try would tell the whole log.
impl std::fmt::Debug for Workload {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Workload").finish_non_exhaustive()
    }
}

/// A try of a request, as it is executed.
#[derive(Clone, Debug)]
pub struct Program {
    pub workload: Arc<Workload>,
    pub request: (usize, Request),
    pub now_ms: u64,
    /// Whether that is the time of an attempt. Otherwise each run takes its own.
    pub has_fixed_time: bool,
    pub is_retry: bool,
    /// Whether a coordinator runs it.
    pub is_apart: bool,
}

/// Returns whether a key is one of this workload.
pub fn is_of_transactions(key: &[u8]) -> bool {
    names::key_in(key).is_some_and(|(_, key)| key.starts_with(b"txn"))
}

/// Returns the run that a value or a reply names.
pub fn run_in(bytes: &[u8]) -> usize {
    let digits = &bytes[bytes.len().saturating_sub(lists::MARK_LEN)..];
    std::str::from_utf8(digits).unwrap().parse().unwrap()
}

impl Workload {
    /// Draws two to four slots, with two keys in each.
    pub fn new(slot_count: u16, rng: &mut Rng) -> Self {
        let count = rng.usize(2..=4);
        let keys_of = |index| {
            let all = (0..).map(|number| Bytes::from(format!("txn{number}").into_bytes()));
            let all = all.map(|key| (slot_of(&key, slot_count), key));
            all.filter(move |(slot, _)| slot.index() == index).take(2)
        };
        let keys = rng.choose_multiple(0..slot_count, count).into_iter().flat_map(keys_of);
        Self { keys: keys.collect(), ..Self::default() }
    }

    /// Moves the second key of each slot into database 1, which is a cache.
    pub fn add_cache_database(&mut self) {
        self.has_caches = true;
        for (_, key) in self.keys.iter_mut().skip(1).step_by(2) {
            *key = Bytes::from(&*names::of_key(1, key));
        }
    }

    /// Gives the keys of database 1 their pinned names. If there are none, every second key moves there.
    pub fn pin_shared_database(&mut self, slot_count: u16) {
        let is_shared = |name: &[u8]| names::key_in(name).unwrap().0 == SHARED_DATABASE;
        let has_any = self.keys.iter().any(|(_, name)| is_shared(name));
        for (index, (slot, name)) in self.keys.iter_mut().enumerate() {
            if is_shared(name) || !has_any && index % 2 == 1 {
                let pinned = Pinned::from_iter([SHARED_DATABASE]);
                *name = Bytes::from(&*pinned.name(SHARED_DATABASE, names::key_of(name)));
                *slot = slot_of(name, slot_count);
            }
        }
    }

    /// Returns whether a request can use only keys of a pinned database.
    pub fn is_within_pinned(&self, request: &Request) -> bool {
        let is_pinned = |key: &usize| Pinned::NONE.matching(&self.keys[*key].1) != Pinned::NONE;
        request.keys.iter().all(is_pinned) && !matches!(request.kind, Kind::Peek | Kind::Follow)
    }

    /// Draws the keys of lists. In one workload in six, two requests make a list long.
    pub fn of_lists(slot_count: u16, rng: &mut Rng) -> Self {
        let count = if rng.u8(..6) == 0 { 2 } else { 0 };
        let long_pushes = (0..count).map(|_| rng.usize(..150)).collect();
        Self { keys: lists::draw_keys(slot_count, rng), long_pushes, ..Self::default() }
    }

    /// Logs a run, and returns its number as a value.
    pub fn log(&self, run: Run) -> Vec<u8> {
        let mut runs = self.runs.lock().unwrap();
        runs.push(run);
        (runs.len() - 1).to_string().into_bytes()
    }

    /// Draws a request, often of the kind or for the first key of the one before it.
    pub fn draw(&self, before: Option<&Request>, rng: &mut Rng) -> Request {
        let kind =
            before.filter(|_| rng.bool()).map_or(KINDS[rng.usize(..KINDS.len())], |it| it.kind);
        let mut keys: Vec<_> = (0..self.keys.len()).collect();
        rng.shuffle(&mut keys);
        if let Some(before) = before.filter(|_| rng.bool()) {
            keys.sort_by_key(|key| *key != before.keys[0]);
        }
        let has_one = is_simple(kind) || matches!(kind, Kind::Peek | Kind::Follow);
        keys.truncate(if has_one { 1 } else { [2, 2, 2, 3, 4][rng.usize(..5)] });
        let is_slow = !is_simple(kind) && rng.u8(..24) == 0;
        let keeps_reply = kind != Kind::Put && rng.bool();
        Request {
            kind,
            keys,
            is_slow,
            keeps_reply,
            own_id: None,
            expires_at_ms: None,
            list: None,
            is_apart: false,
        }
    }

    /// Returns what the router must know of a request.
    pub fn command(&self, request: &Request) -> Route {
        let (slot, key) = &self.keys[request.keys[0]];
        let has_one_slot = request.keys.iter().all(|key| self.keys[*key].0 == *slot);
        Route {
            slot: *slot,
            key: request
                .keys
                .iter()
                .all(|it| *it == request.keys[0])
                .then(|| Route::hash_of(token_of(key))),
            shape: request.shipped().map_or(request.kind as u64, |it| it.shape()),
            access: request.access(),
            may_run_long: request.is_script(),
            way: if !has_one_slot || request.own_id.is_some() || request.is_apart {
                Way::Batch
            } else {
                Way::ShortWrite
            },
        }
    }

    /// Returns what a coordinator must know of a request to which its router has given this id.
    pub fn plan(&self, request: &Request, id: Option<(u64, u64)>) -> Plan {
        Plan {
            keys: request.keys.iter().map(|key| self.keys[*key].1.clone()).collect(),
            is_blind: matches!(request.kind, Kind::Exists | Kind::Store),
            is_write: request.access() == Access::Write,
            request: request.own_id.or(id),
            reply_until_ms: request.own_id.map(|_| REPLY_UNTIL_MS),
            ..Plan::default()
        }
    }
}

fn is_simple(kind: Kind) -> bool {
    matches!(kind, Kind::Get | Kind::Put | Kind::Change | Kind::Delete)
}

impl Request {
    /// Returns its command for lists.
    fn shipped(&self) -> Option<redis::Request<'_>> {
        self.list.as_ref().map(|command| command.parse(0))
    }

    pub fn access(&self) -> Access {
        match self.kind {
            Kind::List if self.shipped().is_some_and(|it| !it.is_write()) => Access::Inspect,
            Kind::Get => Access::Read,
            Kind::Snapshot | Kind::Exists | Kind::Peek => Access::Inspect,
            _ => Access::Write,
        }
    }

    pub fn is_script(&self) -> bool {
        self.shipped().map_or(!is_simple(self.kind), |it| !it.is_simple())
    }
}

impl Program {
    /// Reads a key and notes what is there. Returns a number that depends on it.
    fn read(&self, key: usize, records: &mut dyn Records, run: &mut Run) -> Result<usize, Refusal> {
        let ((slot, name), mut seen) = (&self.workload.keys[key], None);
        let is_blind = self.request.1.kind == Kind::Exists;
        if !is_blind {
            records.read(*slot, name, &mut |found| {
                let found = found.filter(|it| it.expires_at_ms.is_none_or(|ms| ms > self.now_ms));
                let value = found.map(|it| run_in(it.value));
                seen = found.map(|it| Seen { key, lsn: it.version, is_live: true, value });
            })?;
        }
        if seen.is_none() {
            let newest = records.newest(*slot, name, self.now_ms)?;
            seen = newest.map(|it| Seen { key, lsn: it.lsn, is_live: it.is_live, value: None });
        }
        run.reads.extend(seen);
        Ok(seen.and_then(|seen| seen.value).unwrap_or(0))
    }

    fn decide(&self, records: &mut dyn Records) -> Result<Run, Refusal> {
        let (request, Request { kind, keys, .. }) = &self.request;
        let mut run = Run { request: *request, ..Run::default() };
        let read_count = match kind {
            Kind::Put | Kind::Store => 0,
            Kind::Copy | Kind::Move => 1,
            _ => keys.len(),
        };
        let mut sum = 0;
        for key in &keys[..read_count] {
            sum += self.read(*key, records, &mut run)?;
        }
        let named = sum % self.workload.keys.len();
        if *kind == Kind::Peek || *kind == Kind::Follow && sum % 3 > 0 {
            self.read(named, records, &mut run)?;
        }
        run.puts = match kind {
            Kind::Put | Kind::Change | Kind::Transfer | Kind::Store => keys.clone(),
            Kind::Copy | Kind::Move => keys[1..].to_vec(),
            Kind::Maybe if sum % 2 == 0 => keys[keys.len() - 1..].to_vec(),
            Kind::Follow if sum % 5 < 2 && named != keys[0] => vec![keys[0], named],
            Kind::Follow => vec![named],
            _ => Vec::new(),
        };
        let deleted = run.reads.first().filter(|_| matches!(kind, Kind::Delete | Kind::Move));
        run.delete = deleted.filter(|seen| seen.is_live).map(|seen| seen.key);
        Ok(run)
    }

    /// Runs the request as of `now_ms`, and returns its reply.
    fn run_at_own_time(&self, records: &mut dyn Records) -> Vec<u8> {
        let Request { is_slow, expires_at_ms, ref list, .. } = self.request.1;
        if let Some(command) = list {
            return self.run_on_lists(command, records);
        }
        let Ok(run) = self.decide(records) else { return Vec::new() };
        if is_slow && records.leave() {
            return Vec::new();
        }
        let value = self.workload.log(run.clone());
        let put = |key| (key, NewState::Value { value: value.clone(), expires_at_ms });
        let delete = run.delete.map(|key| (key, NewState::Absent));
        let is_announced =
            self.workload.has_events && self.workload.unannounced != Some(run.request);
        let classes = if is_announced { Classes::ALL } else { Classes::default() };
        let mut announcer = Announcer::new(classes, self.now_ms);
        for (key, state) in run.puts.into_iter().map(put).chain(delete) {
            let (slot, name) = &self.workload.keys[key];
            records.write(*slot, name, state);
            announcer.push(*slot, Event { class: Classes::GENERIC, what: &value, name });
            if self.workload.has_caches {
                announcer.push(*slot, Event::changed(name, b""));
            }
        }
        announcer.finish(records);
        value
    }
}

impl Compute for Program {
    fn byte_len(&self) -> usize {
        size_of::<Self>()
    }

    fn run(&self, _: SlotId, _: &[u8], records: &mut dyn Records) -> Vec<u8> {
        let now_ms = self.workload.now_ms.load(Ordering::Relaxed);
        if !self.has_fixed_time && self.now_ms < now_ms {
            return Self { now_ms, ..self.clone() }.run_at_own_time(records);
        }
        self.run_at_own_time(records)
    }

    fn may_run_long(&self) -> bool {
        self.request.1.is_script()
    }

    fn is_retry(&self) -> bool {
        self.is_retry
    }

    fn reply_until_ms(&self) -> Option<u64> {
        let (request, is_kept) =
            (&self.request.1, |it: redis::Request<'_>| it.repeated_reply().is_none());
        request.shipped().map_or(request.keeps_reply, is_kept).then_some(REPLY_UNTIL_MS)
    }

    fn code_of(&self, reply: &[u8]) -> Option<i64> {
        Some(run_in(reply) as i64).filter(|run| run % 2 == 0)
    }

    fn reply_of(&self, code: i64) -> Vec<u8> {
        code.to_string().into_bytes()
    }
}
