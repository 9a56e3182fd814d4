//! Checks the transactions workload: compares the replies that clients received with the committed
//! records.
//!
//! A *run* is one execution of a request, and a request may need several. A run *counts*, or is
//! *effective*, if a value that it wrote is committed or a client has its reply.
//!
//! | rule | what must hold |
//! |---|---|
//! | R24, R46 | one run of a request at most takes effect, and that is the one whose reply the client has |
//! | R11, R31 | no run of a refused request takes effect |
//! | R41 | a run takes effect in all its keys or in none |
//! | R30, R40 to R45 | those that do are strictly serializable, and keep each connection's order |
//! | R76 | nobody sees a value expire that a run then renews |
//! | R47 | a reply is lost only with a time limit, or by a stated exception |
//! | R41, R43, R54 | soon after the faults no lock, vote, commit record or garbage is left |
//!
//! An expired value counts as the same version as before its expiry, so a reader may find that
//! version present or absent. The exception is a value that a later run renewed: all clocks are
//! equal, so no reader may find that value absent.
//!
//! Transactions span slots. So nothing is checked once any slot has lost its last copy, or the last
//! copy of a vote or a commit record.

use std::collections::BTreeMap;

use bitcask::reserved::PREFIX;
use cluster::{Lsn, Record, Reply, SlotId};

use super::group_checks::settle_reads_of_batches;
use super::workload::{Kind, Run, Seen, run_in};
use super::{Sent, Transactions};
use crate::check::invariants::SlotTruth;
use crate::check::serial::{self, Transaction};
use crate::queue::{MS, Nanos, SECOND};
use crate::world::World;

/// How long locks and votes may remain after the cluster has fully recovered. `RECORDS_FOR_MAX` is
/// the same limit for commit records.
const LOCKED_FOR_MAX: Nanos = 2 * SECOND;
const RECORDS_FOR_MAX: Nanos = 4 * SECOND;

/// How long unreachable pages may remain after the cluster has fully recovered. The sweep that
/// deletes them skips a locked key, and an abandoned lock may last 30 s.
const GARBAGE_FOR_MAX: Nanos = 35 * SECOND;

/// The shortest time for which a router retries a request before it gives up.
const TRIED_FOR_MIN: Nanos = 2_400 * MS;

/// One state of a key. `lsn` belongs to the first record with that state, because repairs may write
/// the state again (R20).
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Version {
    lsn: Lsn,
    /// The run that wrote this version, or `None` if the key has no value.
    pub run: Option<usize>,
    expires_at_ms: Option<u64>,
    /// Whether the run that replaced this version found it unexpired. If so, no reader may have
    /// seen it expire.
    was_renewed: bool,
}

/// The input of the checks: the clients' replies and the committed records, of a cluster or a
/// standalone server.
pub(crate) struct Evidence<'a> {
    pub transactions: &'a Transactions,
    /// The committed records of each slot of the ring.
    pub truth: &'a [SlotTruth],
    pub has_lists: bool,
    pub now: Nanos,
}

/// The evidence, sorted by key and by request.
pub(super) struct Facts<'a> {
    pub evidence: &'a Evidence<'a>,
    pub runs: &'a [Run],
    /// The versions of each key.
    pub versions: Vec<Vec<Version>>,
    /// For each request, every time that it was sent.
    pub sent: Vec<Vec<&'a Sent>>,
}

fn versions_of<'r>(records: impl Iterator<Item = &'r Record>) -> Vec<Version> {
    let version = |Record { lsn, value, expires_at_ms, .. }: &Record| Version {
        lsn: *lsn,
        run: value.as_deref().map(run_in),
        expires_at_ms: *expires_at_ms,
        was_renewed: false,
    };
    let mut all: Vec<_> = [Version::default()].into_iter().chain(records.map(version)).collect();
    all.dedup_by_key(|version| version.run);
    all
}

impl Version {
    fn is_absent_at(&self, now: Nanos) -> bool {
        let has_expired = self.expires_at_ms.is_some_and(|at| at <= now / MS);
        self.run.is_none() || has_expired && !self.was_renewed
    }
}

impl Sent {
    /// Returns when the client learned that the request was executed, if it did.
    pub(super) fn done_at(&self) -> Option<Nanos> {
        let (at, reply) = self.reply.as_ref()?;
        (!matches!(reply, Reply::Refused(_) | Reply::Unknown)).then_some(*at)
    }

    pub(super) fn is_refused(&self) -> bool {
        self.may_repeat || matches!(self.reply, Some((_, Reply::Refused(_))))
    }
}

impl Facts<'_> {
    fn describe(&self, request: usize) -> String {
        let told = |sent: &&Sent| {
            let reply = sent.reply.as_ref().map(|(at, it)| (*at, crate::words::reply(it)));
            format!(", sent at {} and told {reply:?}", sent.call)
        };
        let told: String = self.sent[request].iter().map(told).collect();
        format!("request {request}, {:?}{told}", self.evidence.transactions.requests[request])
    }

    /// Maps each request to its effective run: the run that has written a committed value, or whose
    /// reply a client has. Fails if a request has two such runs.
    fn effective_runs(&self) -> Result<BTreeMap<usize, usize>, String> {
        let written = self.versions.iter().flatten().filter_map(|version| version.run);
        let replied = self.sent.iter().flatten().filter_map(|sent| match &sent.reply {
            Some((_, Reply::Updated { reply, .. })) => Some(run_in(reply)),
            _ => None,
        });
        let mut effective = BTreeMap::new();
        // A group commits as a whole, so if one member's run is effective, the runs of all members
        // are.
        let with_group = |run: usize| self.runs[run].group.iter().copied().chain([run]);
        for run in written.chain(replied).flat_map(with_group) {
            let request = self.runs[run].request;
            if let Some(other) = effective.insert(request, run).filter(|other| *other != run) {
                let request = self.describe(request);
                return Err(format!("R24: runs {other} and {run} both count, of {request}"));
            }
        }
        Ok(effective)
    }

    /// Sets `was_renewed` on each version that an effective run found unexpired and then replaced.
    fn note_renewals(&mut self, effective: impl Iterator<Item = usize>) {
        for run in effective.map(|number| &self.runs[number]) {
            for seen in run.reads.iter().filter(|seen| seen.is_live && seen.is_stored()) {
                // A long attempt may delete an expired value that it has not read (R61). So a
                // delete counts as a renewal only if the run has read the value.
                let is_replaced = run.puts.contains(&seen.key)
                    || run.delete == Some(seen.key) && seen.value.is_some();
                if is_replaced && let Some(number) = self.number_of(seen, 0) {
                    self.versions[seen.key][number].was_renewed = true;
                }
            }
        }
    }

    /// Returns the index of the version that a read has seen, or `None` if the read contradicts the
    /// committed records. `at` is the latest time at which the read can have happened.
    pub(super) fn number_of(&self, seen: &Seen, at: Nanos) -> Option<usize> {
        let versions = &self.versions[seen.key];
        let number = versions.partition_point(|version| version.lsn <= seen.lsn) - 1;
        let is_right = match (seen.is_live, versions[number]) {
            (true, Version { run, .. }) => run.is_some_and(|run| seen.value.unwrap_or(run) == run),
            (false, version) => version.is_absent_at(at),
        };
        is_right.then_some(number)
    }

    /// Returns the tombstone that a run's delete has produced: the version after the one that the
    /// run read, if that version has no value.
    fn tombstone_of(&self, run: &Run) -> Option<serial::Version> {
        let key = run.delete?;
        let number = self.number_of(run.reads.iter().find(|seen| seen.key == key)?, 0)? + 1;
        self.versions[key].get(number)?.run.is_none().then_some((key, number))
    }

    /// Adds the reads and writes of an effective run to the transaction `to`.
    fn add_run(&self, number: usize, to: &mut Transaction) -> Result<(), String> {
        let run = &self.runs[number];
        for seen in run.reads.iter().chain(&run.listed) {
            let found = self.number_of(seen, to.ret.unwrap_or(Nanos::MAX));
            let found =
                found.ok_or_else(|| format!("R40, R76: no committed record has {seen:?}"))?;
            to.reads.push((seen.key, found));
        }
        for key in &run.puts {
            let versions = self.versions[*key].iter().enumerate();
            to.writes.extend(versions.filter(|it| it.1.run == Some(number)).map(|it| (*key, it.0)));
        }
        to.writes.extend(self.tombstone_of(run));
        match to.writes.len() == run.puts.len() + run.delete.iter().len() {
            true => Ok(()),
            false => {
                Err(format!("R41: only {:?} were written by run {number}, {run:?}", to.writes))
            }
        }
    }

    /// Adds the read of a get to the transaction `to`. A reply without a value names no version, so
    /// it only gives an upper bound for the version that was read.
    fn add_get(&self, sent: &Sent, to: &mut Transaction) -> Result<(), String> {
        let key = self.evidence.transactions.requests[sent.request].keys[0];
        match &sent.reply {
            Some((at, Reply::Value(Some((value, lsn))))) => {
                // Only the state machine's reply carries the lsn. For other replies, find the lsn
                // by the value.
                let value = Some(run_in(value));
                let written = self.versions[key].iter().find(|version| version.run == value);
                let lsn =
                    if *lsn == Lsn(0) { written.ok_or("R13: no such value")?.lsn } else { *lsn };
                let seen = Seen { key, lsn, is_live: true, value };
                to.reads.push((key, self.number_of(&seen, *at).ok_or("R13: no such record")?));
            }
            Some((at, Reply::Value(None))) => {
                let fits = |it: &Version| it.lsn <= sent.newest && it.is_absent_at(*at);
                to.reads_upto.extend(self.versions[key].iter().rposition(fits).map(|it| (key, it)));
            }
            _ => {}
        }
        Ok(())
    }

    /// Returns whether the request has had a run that leaves only a tombstone. A list command can
    /// do so, and so can a `SET` whose expiry has passed.
    fn may_have_deleted(&self, request: usize) -> bool {
        let is_it = |run: &Run| {
            run.request == request && run.puts.is_empty() && self.tombstone_of(run).is_some()
        };
        let kind = self.evidence.transactions.requests[request].kind;
        matches!(kind, Kind::List | Kind::Change) && self.runs.iter().any(is_it)
    }

    /// Returns a request's reads and writes, for the serializability check. Both are empty if the
    /// request had no effect.
    fn transaction(&self, request: usize, run: Option<usize>) -> Result<Transaction, String> {
        let sent = &self.sent[request];
        for sent in sent {
            if let Some((_, Reply::Updated { reply, .. })) = &sent.reply
                && self.runs[run_in(reply)].request != request
            {
                return Err("R67: a client has the reply of another request".into());
            }
        }
        if let Some(run) = run.filter(|run| !self.runs[*run].group.is_empty()) {
            return self.member_transaction(run);
        }
        let ret = sent.iter().filter_map(|sent| sent.done_at()).min();
        let mut it = Transaction { call: sent[0].call, ret, ..Transaction::default() };
        let kind = self.evidence.transactions.requests[request].kind;
        match run {
            Some(run) => self.add_run(run, &mut it)?,
            None if kind == Kind::Get => self.add_get(sent[0], &mut it)?,
            None if ret.is_some() && kind != Kind::Delete && !self.may_have_deleted(request) => {
                return Err("R41: nothing is left of what was acknowledged".into());
            }
            None => {}
        }
        if !it.writes.is_empty() && sent.iter().all(|sent| sent.is_refused()) {
            return Err("R11: what was refused has taken effect".into());
        }
        let earlier = sent[0].follows.iter().map(|id| &self.evidence.transactions.sent[*id]);
        let counts =
            |earlier: &&Sent| earlier.done_at().is_some() && (run.is_some() || ret.is_some());
        it.follows.extend(earlier.filter(counts).map(|earlier| earlier.request));
        Ok(it)
    }

    /// Returns a transaction that explains a tombstone which no effective run has written: an
    /// eviction, or a delete whose reply was lost. Fails if there is none.
    fn unknown_deleter(
        &self,
        at @ (key, number): serial::Version,
        effective: &BTreeMap<usize, usize>,
    ) -> Result<Transaction, String> {
        if let Some(run) = self.versions[key][number].run {
            return Err(format!("R67: key {key} has the value of run {run}, which was replaced"));
        }
        if self.versions[key][number - 1].expires_at_ms.is_some() {
            // This tombstone needs no deleter: a repair rewrites an expired value as a tombstone,
            // even under a lock (R20).
            return Ok(Transaction::default());
        }
        let may_be_it = |run: &&Run| {
            if !run.group.is_empty() {
                let counting = effective.get(&run.request);
                return counting.is_none_or(|other| run.group.contains(other))
                    && !self.sent[run.request][0].is_refused()
                    && self.may_be_deleter(run, at, counting.is_some());
            }
            run.puts.is_empty()
                && self.tombstone_of(run) == Some(at)
                && !effective.contains_key(&run.request)
                && !self.sent[run.request][0].is_refused()
        };
        let calls = self.runs.iter().filter(may_be_it).map(|run| self.sent[run.request][0].call);
        let evictions = self.evidence.transactions.workload.evictions.lock().unwrap();
        let chosen_run = self.versions[key][number - 1].run;
        let of_version =
            evictions.iter().filter(|it| (it.key, Some(it.chosen_run)) == (key, chosen_run));
        let call = calls.chain(of_version.map(|it| it.at_ms * MS)).min();
        let lsn = self.versions[key][number].lsn;
        let call = call.ok_or_else(|| format!("R41: nobody has deleted key {key}, at {lsn}"))?;
        Ok(Transaction { call, writes: vec![at], ..Transaction::default() })
    }

    fn check(&mut self) -> Result<(), String> {
        let effective = self.effective_runs()?;
        self.note_renewals(effective.values().copied());
        let transaction = |request| {
            let found = self.transaction(request, effective.get(&request).copied());
            found.map_err(|what| format!("{what}: {}", self.describe(request)))
        };
        let mut all = (0..self.sent.len()).map(transaction).collect::<Result<Vec<_>, _>>()?;
        let mut writer_counts: Vec<_> = self.versions.iter().map(|it| vec![0; it.len()]).collect();
        all.iter().flat_map(|it| &it.writes).for_each(|(key, at)| writer_counts[*key][*at] += 1);
        for (key, counts) in writer_counts.iter().enumerate() {
            for (number, count) in counts.iter().enumerate().skip(1) {
                match count {
                    0 => all.push(self.unknown_deleter((key, number), &effective)?),
                    1 => {}
                    _ => return Err(format!("R40: version {number} of key {key} has two writers")),
                }
            }
        }
        let line = |id: usize| {
            let request = if id < self.sent.len() { self.describe(id) } else { "a delete".into() };
            format!("\n  {request}\n    run {:?}, {:?}", effective.get(&id), all[id])
        };
        let is_serial = serial::check(&all).map_err(|cycle| {
            let lines: String = cycle.into_iter().map(line).collect();
            format!("not strictly serializable: each must come before the next{lines}")
        });
        match is_serial {
            Ok(()) if self.evidence.has_lists => {
                self.evidence.check_lists(self.runs, effective.into_values().collect())
            }
            other => other,
        }
    }
}

impl Evidence<'_> {
    /// Compares all replies with the committed records.
    pub fn check(&self) -> Result<(), String> {
        let workload = &self.transactions.workload;
        let versions = workload
            .keys
            .iter()
            .map(|(slot, key)| versions_of(self.truth[usize::from(slot.index())].records_of(key)));
        let mut sent = vec![Vec::new(); self.transactions.requests.len()];
        self.transactions.sent.iter().for_each(|it| sent[it.request].push(it));
        let mut runs = workload.runs.lock().unwrap().clone();
        settle_reads_of_batches(&mut runs, &self.transactions.sent);
        Facts { evidence: self, runs: &runs, versions: versions.collect(), sent }.check()
    }
}

/// Returns whether a key belongs to the *ledger*: the votes and commit records of transactions.
pub(crate) fn is_ledger(key: &[u8]) -> bool {
    matches!(key.strip_prefix(&PREFIX), Some([b'v' | b'c', ..]))
}

impl World {
    pub(super) fn are_transactions_checked(&self) -> bool {
        self.plan.has_transactions
            && !self.transactions.has_lost_ledger
            && !self.truth.iter().any(|it| it.is_excused || it.was_recovered())
    }

    /// Remembers where a record has become unreadable, if the record is a vote or a commit record.
    pub fn note_damage(&mut self, node: usize, slot: SlotId, key: &[u8]) {
        self.transactions.damaged_ledger = is_ledger(key).then_some((node, slot));
    }

    /// Sets `has_lost_ledger` if a damaged vote or commit record is now on its slot's only member.
    /// This cannot wait for the final checks, because a later write may hide the loss.
    pub fn watch_damaged_ledger(&mut self) {
        if self.plan.has_rot && self.plan.has_transactions {
            self.transactions.has_lost_ledger |= self.ecs.map.slots().any(|(slot, listed)| {
                let host = self.servers.iter().find(|host| listed.members().eq([host.id]));
                let damaged = host.and_then(|host| host.disk.model()).map(|it| it.unreadable(slot));
                damaged.into_iter().flatten().any(|record| is_ledger(&record.key))
            });
        }
        let Some((node, slot)) = self.transactions.damaged_ledger else { return };
        let host = &self.servers[node];
        self.transactions.has_lost_ledger |=
            self.ecs.map.slot(slot).members().eq([host.id]) && host.disk.is_damaged(slot);
    }

    /// Checks that a script's reply is not lost in a case where the cluster must keep it (R47).
    pub(super) fn check_kept_reply(&mut self, id: usize, reply: &Reply) {
        let sent = &self.transactions.sent[id];
        let request = &self.transactions.requests[sent.request];
        let has_been = |fault| self.faults.told.iter().any(|told| told.contains(fault));
        let is_lost = match reply {
            Reply::Unknown => self.now < sent.call + TRIED_FOR_MIN && request.own_id.is_none(),
            Reply::Stored(_) | Reply::Replaced(_) | Reply::Deleted => {
                request.keeps_reply() && !has_been("is full") && !has_been("cannot read")
            }
            _ => false,
        };
        if is_lost && !request.is_simple() && !sent.may_lose_reply {
            self.fail(format!("R47: the reply is lost: request {} got {reply:?}", sent.request));
        }
    }

    /// Returns whether no lock, vote, commit record or unreachable page is left, and reports a
    /// violation if one stays too long. Call it once the cluster has fully recovered.
    pub fn are_transactions_settled(&mut self) -> bool {
        if !self.are_transactions_checked() {
            return true;
        }
        // A server whose state machine is still stuck in a step cannot know that its locks have
        // ended, so wait for it.
        if self.servers.iter().any(|host| host.locked_until > self.now) {
            return false;
        }
        let whole_for = self.now - *self.transactions.whole_at.get_or_insert(self.now);
        let has_record = |kind: u8| {
            let begin = [&PREFIX[..], &[kind]].concat();
            self.truth.iter().any(|truth| {
                truth.keys().any(|key| key.starts_with(&begin) && truth.value(key).is_some())
            })
        };
        let has_locks = self.servers.iter().any(|host| {
            let counts =
                host.machine.as_ref().map(|it| it.transaction_counts(host.local(self.now)));
            counts.is_some_and(|counts| counts.holder_count > 0)
        });
        let garbage = self.evidence().garbage();
        let (what, time_max) = match &garbage {
            _ if has_record(b'v') => ("R41: a vote", LOCKED_FOR_MAX),
            _ if has_locks => ("R41: a lock", LOCKED_FOR_MAX),
            _ if has_record(b'c') => ("R43: a commit record", RECORDS_FOR_MAX),
            Some(what) => (&**what, GARBAGE_FOR_MAX),
            None => return true,
        };
        if whole_for > time_max {
            self.fail(format!("{what} is left {} ms after the cluster is whole", whole_for / MS));
        }
        false
    }

    /// Compares all replies with the committed records.
    pub fn check_transactions(&mut self) {
        if !self.are_transactions_checked() {
            return;
        }
        if let Err(complaint) = self.evidence().check() {
            self.fail(complaint);
        }
        self.check_evictions();
    }

    pub(super) fn evidence(&self) -> Evidence<'_> {
        Evidence {
            transactions: &self.transactions,
            truth: &self.truth,
            has_lists: self.plan.has_lists,
            now: self.now,
        }
    }
}
