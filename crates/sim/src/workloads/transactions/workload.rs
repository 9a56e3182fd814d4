//! The requests of the transactions workload: commands, scripts and transactions over a few keys of
//! a few slots.
//!
//! Each run of a request is logged with what it has read and written. The run's number in that log
//! is its reply, and is also appended to each value that it writes, as a *mark*. So the committed
//! records show which runs took effect.

use std::sync::{Arc, Mutex};

use cluster::{Bytes, Lsn, SlotId};
use fastrand::Rng;
use record_names::{Numbering, Pinned};

use super::caches::Evicted;
use super::commands::Command;
use super::lists;
use crate::workloads::client::slot_of;

/// The number of digits in the mark at the end of a value or a collection's head.
pub const MARK_LEN: usize = 8;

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
    /// Reads its key, and then the key that the value selects.
    Peek,
    /// Reads and writes its keys.
    Transfer,
    /// Writes its keys without reading them.
    Store,
    /// Reads its first key and writes the others.
    Copy,
    /// Reads its keys, and two times in three writes the last.
    Maybe,
    /// Deletes its first key and writes the others.
    Move,
    /// Reads its key, and writes the key that the value selects. Now and then it writes its own key
    /// too.
    Follow,
    /// A command for lists.
    List,
}

const KINDS: [Kind; 18] = {
    use Kind::*;
    [
        Get, Get, Get, Put, Change, Delete, Snapshot, Snapshot, Exists, Peek, Transfer, Transfer,
        Store, Copy, Maybe, Move, Follow, Follow,
    ]
};

/// A request of the workload. A request with an id of its own is sent twice.
#[derive(Clone, Debug)]
pub struct Request {
    pub kind: Kind,
    /// The keys that the request names, as indexes into `Workload::keys`.
    pub keys: Vec<usize>,
    /// The request's Redis command, or the commands of its `MULTI`.
    pub commands: Arc<[Command]>,
    /// Whether the request exceeds the time limit of a short request.
    pub is_slow: bool,
    /// The request's id, if it is a `txn` of the line protocol.
    pub own_id: Option<(u64, u64)>,
    /// When the written values expire. Most commands send a time to live, which counts from their
    /// run, so their values expire a little later.
    pub expires_at_ms: Option<u64>,
    /// Whether the request must run as a batch, even if all its keys are in one slot.
    pub is_apart: bool,
    /// Whether this is the try of a blocked client that has disconnected, so that no group may
    /// execute it.
    pub is_abandoned: bool,
    /// Whether this is the pop of a blocked client that waits for a job (R57).
    pub is_blocked: bool,
    /// Whether each run of the request first lists the keys of its first key's database (R193).
    pub has_listing: bool,
}

/// What a run has found under a key.
#[derive(Clone, Copy, Debug)]
pub struct Seen {
    pub key: usize,
    pub lsn: Lsn,
    pub is_live: bool,
    /// The number of the run that wrote the value, if the value was read.
    pub value: Option<usize>,
}

impl Seen {
    /// Returns whether the read saw a stored record, and not the change of an earlier member of the
    /// run's group.
    pub fn is_stored(&self) -> bool {
        self.lsn != Lsn(u64::MAX)
    }
}

/// One run of a request.
#[derive(Clone, Debug, Default)]
pub struct Run {
    pub request: usize,
    pub reads: Vec<Seen>,
    /// What the run's listing saw of each key, whether present or absent.
    pub listed: Vec<Seen>,
    pub puts: Vec<usize>,
    /// The key that the run deletes. The run has read that key first.
    pub delete: Option<usize>,
    /// The run's real reply. `page_count` counts the pages that it read, and `is_apart` tells
    /// whether it ran in a batch.
    pub reply: Vec<u8>,
    pub page_count: usize,
    pub is_apart: bool,
    /// The runs of all members of this run's group, in order, or empty outside a group. `shown_us`
    /// is the time that the run has shown to its client.
    pub group: Vec<usize>,
    pub shown_us: Option<u64>,
    /// The lsn of the primary's batch that this run shared with others (R197).
    pub batch_lsn: Option<Lsn>,
}

/// The keys with their slots, and all runs so far.
#[derive(Default)]
pub struct Workload {
    pub keys: Vec<(SlotId, Bytes)>,
    /// The connections' numbering of databases. It is an application's numbering if some keys are
    /// in a database that clients without an application cannot select.
    pub numbering: Numbering,
    pub runs: Mutex<Vec<Run>>,
    /// The numbers of the requests that make a list long.
    pub long_pushes: Vec<usize>,
    /// Whether strings replace the lists, on the same keys.
    pub has_strings: bool,
    /// The requests by their numbers, for the threads that run them.
    pub requests: Mutex<Vec<Request>>,
    /// The scripts that the servers know.
    pub shared: redis::Shared,
    /// Whether runs emit keyspace events. `unannounced` is one request that emits none, as if its
    /// server had missed the setting.
    pub has_events: bool,
    pub unannounced: Option<usize>,
    pub relaxed: eviction::Databases,
    pub evictions: Mutex<Vec<Evicted>>,
    /// The listing that a server has just made for a run; `None` if a slot has refused.
    pub listed: Mutex<Option<Vec<Seen>>>,
}

/// Omits all fields. Otherwise the trace of each try would print the whole log.
impl std::fmt::Debug for Workload {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Workload").finish_non_exhaustive()
    }
}

/// Returns whether a key belongs to this workload.
pub fn is_of_transactions(key: &[u8]) -> bool {
    record_names::key_in(key).is_some_and(|(_, key)| key.starts_with(b"txn"))
}

/// Returns the run that a value or a reply names.
pub fn run_in(bytes: &[u8]) -> usize {
    let digits = &bytes[bytes.len().saturating_sub(MARK_LEN)..];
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
        for (_, key) in self.keys.iter_mut().skip(1).step_by(2) {
            *key = Bytes::from(&*record_names::of_key(1, key));
        }
    }

    /// Moves some keys into database 1. The first two slots get keys of both databases, and each
    /// further slot has keys of only one.
    pub fn add_second_database(&mut self) {
        for (index, (_, key)) in self.keys.iter_mut().enumerate() {
            if matches!(index, 1 | 3 | 6 | 7) {
                *key = Bytes::from(&*record_names::of_key(1, key));
            }
        }
    }

    /// Moves the keys of database 1 into a pinned database. If there are none, every second key moves.
    pub fn pin_shared_database(&mut self, database: u8, slot_count: u16) {
        if self.numbering.number_of(database).is_none() {
            self.numbering = Numbering::of_application(&[0, database]).unwrap();
        }
        let is_shared = |name: &[u8]| record_names::key_in(name).unwrap().0 == 1;
        let has_any = self.keys.iter().any(|(_, name)| is_shared(name));
        for (index, (slot, name)) in self.keys.iter_mut().enumerate() {
            if is_shared(name) || !has_any && index % 2 == 1 {
                let pinned = Pinned::from_iter([database]);
                *name = Bytes::from(&*pinned.name(database, record_names::key_of(name)));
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

    /// Logs a run, and returns its number.
    pub fn log(&self, run: Run) -> usize {
        let mut runs = self.runs.lock().unwrap();
        runs.push(run);
        runs.len() - 1
    }

    /// Logs a run for a plain put, which has no update function that could be watched. Returns the
    /// value to put.
    pub fn log_put(&self, request: usize, key: usize) -> String {
        let run = self.log(Run { request, puts: vec![key], ..Run::default() });
        format!("{request}{run:0MARK_LEN$}")
    }

    /// Draws a request without its commands. It often has the same kind or first key as `before`,
    /// the previous request of its pipeline.
    pub fn draw(&self, before: Option<&Request>, rng: &mut Rng) -> Request {
        let kind =
            before.filter(|_| rng.bool()).map_or(KINDS[rng.usize(..KINDS.len())], |it| it.kind);
        let mut keys: Vec<_> = (0..self.keys.len()).collect();
        rng.shuffle(&mut keys);
        if let Some(before) = before.filter(|_| rng.bool()) {
            keys.sort_by_key(|key| *key != before.keys[0]);
        }
        let has_undeclared = matches!(kind, Kind::Peek | Kind::Follow);
        if has_undeclared && rng.bool() {
            // Often declare the same key, because a server predicts undeclared keys from earlier
            // calls that declared the same keys.
            keys[0] = self.keys.len() - 1;
        }
        let has_one = kind.is_simple() || has_undeclared;
        keys.truncate(if has_one { 1 } else { [2, 2, 2, 3, 4][rng.usize(..5)] });
        Request { is_slow: !kind.is_simple() && rng.u8(..24) == 0, ..Request::new(kind, keys) }
    }

    /// Draws a `txn` of the line protocol, which has only database 0.
    pub fn draw_txn(&self, id: (u64, u64), rng: &mut Rng) -> Request {
        let mut keys: Vec<_> =
            (0..self.keys.len()).filter(|key| self.key_of(*key).0 == 0).collect();
        rng.shuffle(&mut keys);
        keys.truncate(rng.usize(2..=4));
        let kind = rng.choice([Kind::Store, Kind::Copy, Kind::Move]).unwrap();
        Request { own_id: Some(id), is_apart: true, ..Request::new(kind, keys) }
    }

    /// Returns the database of a key, and the key as its clients write it.
    pub fn key_of(&self, key: usize) -> (u8, String) {
        let (database, key) = record_names::key_in(&self.keys[key].1).unwrap();
        (database, String::from_utf8_lossy(key).into_owned())
    }
}

impl Kind {
    /// Returns whether a request of this kind may begin with a listing: it is a script or a
    /// transaction that may write.
    pub(super) fn may_list(self) -> bool {
        matches!(self, Self::Transfer | Self::Copy | Self::Maybe | Self::Move | Self::Follow)
    }

    fn is_simple(self) -> bool {
        matches!(self, Self::Get | Self::Put | Self::Change | Self::Delete)
    }
}

impl Request {
    pub fn new(kind: Kind, keys: Vec<usize>) -> Self {
        Self {
            kind,
            keys,
            commands: Arc::default(),
            is_slow: false,
            own_id: None,
            expires_at_ms: None,
            is_apart: false,
            is_abandoned: false,
            is_blocked: false,
            has_listing: false,
        }
    }

    /// Returns the name of the request's first command.
    pub fn name(&self) -> &str {
        &self.commands[0].words[0]
    }

    /// Returns whether the request is a single command that needs only its key's own record.
    pub fn is_simple(&self) -> bool {
        match self.kind {
            Kind::List => {
                matches!(self.name(), "DEL" | "PEXPIRE" | "PERSIST" | "SET" | "GETEX" | "APPEND")
            }
            kind => kind.is_simple(),
        }
    }

    /// Returns whether the slot must keep the request's reply for a retry, because the reply cannot
    /// be derived from the change (R47).
    pub fn keeps_reply(&self) -> bool {
        match self.kind {
            Kind::List => {
                matches!(self.name(), "LPUSH" | "RPUSH" | "LPOP" | "RPOP" | "LMOVE" | "LREM")
            }
            kind => kind != Kind::Put && self.name() != "MSET",
        }
    }
}
