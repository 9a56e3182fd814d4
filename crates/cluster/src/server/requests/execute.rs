//! Executes updates: commands, transactions and scripts. What an update has changed decides how it
//! is committed.
//!
//! | it changes | no other server has the slot | the slot has replicas |
//! |---|---|---|
//! | nothing | replied at once | replied when what it read is committed, and with leases (R13) |
//! | one key | one record, committed when written | one record, replicated |
//! | several keys | one atomic batch, committed when written | one atomic batch, replicated (R25) |
//!
//! Only a standalone server lets an update use keys of other slots. In a cluster it is refused, as is one that
//! takes too long, and its router then runs it as a transaction. An update that meets a locked key waits, and runs again.

use std::collections::BTreeSet;
use std::time::Duration;

use names::{is_page, token_of};
use smallvec::SmallVec;

use crate::event::{Outcome, Refusal, Reply};
use crate::rules::old_messages;
use crate::server::replica::Waiter;
use crate::server::replication::primary::Proposal;
use crate::server::requests::packed_reply;
use crate::server::requests::wait_queue::Operation;
use crate::server::requests::writes::{Newest, newest};
use crate::server::server_machine::{Context, Server};
use crate::storage::Storage;
use crate::storage_types::{Entry, Refused};
use crate::txn::ledger::{self, REPLY_COUNT, REPLY_LEN_MAX};
use crate::txn::steps::{CHANGES_LEN_MAX, Edit, READ_LEN_MAX};
use crate::types::{Bytes, Lsn, Record, Request, SlotId, Time};
use crate::update::{Compute, Current, NewState, Records};
use crate::write::Write;

/// How long the updates that were sent behind a diverted one are refused.
const DIVERTED_FOR: Duration = Duration::from_secs(1);

/// Shorter values do not count against [`READ_LEN_MAX`]: all keys of an update have 4 MiB of them.
const COUNTED_LEN_MIN: usize = 4096;

/// An update that reads more pages, or more bytes of them, runs as a transaction. That holds up no other
/// key, and has memory claimed for its reply.
const PAGE_COUNT_MAX: usize = 256;
const PAGES_LEN_MAX: usize = 512 << 10;

/// A change of one key.
#[derive(Debug)]
struct Change {
    slot: SlotId,
    /// `None` stands for the operation's own key, which needs no copy.
    key: Option<Bytes>,
    state: NewState,
}

/// Most updates change one key.
type Changes = SmallVec<[Change; 1]>;

/// What a run of an update has brought.
#[derive(Debug, Default)]
struct Ran {
    changes: Changes,
    reply: Vec<u8>,
    /// The newest pending record that it has read.
    pending: Option<Lsn>,
    /// The locked key that it has met, and whether it would write it. The run then counts for nothing.
    locked: Option<(SlotId, Bytes, bool)>,
}

/// The newest records, while an update runs.
struct Run<'a> {
    server: &'a Server,
    storage: &'a mut dyn Storage,
    home: (SlotId, &'a [u8]),
    ran: Ran,
    refusal: Option<Refusal>,
    /// The keys whose values count against [`READ_LEN_MAX`], and the bytes of these.
    counted: BTreeSet<Bytes>,
    counted_len: usize,
    /// How many pages it has read, and their bytes.
    pages: (usize, usize),
}

impl Change {
    fn as_write<'a>(&'a self, home_key: &'a [u8], request: Option<(u64, u64)>) -> Write<'a> {
        let (value, expires_at_ms) = self.state.parts();
        let key = self.key.as_deref().unwrap_or(home_key);
        Write { key, value, expires_at_ms, condition: None, request }
    }
}

/// Returns what the request table remembers of an update.
fn outcome_of(changes: &[Change]) -> Outcome {
    let is_delete = matches!(changes, [Change { state: NewState::Absent, .. }]);
    if is_delete { Outcome::Deleted } else { Outcome::Replaced }
}

impl Ran {
    fn has_put(&self) -> bool {
        let is_put = |change: &Change| change.state != NewState::Absent;
        let is_pop = || mutant!("a pop on a full disk") && !self.changes.iter().all(is_put);
        self.changes.iter().any(is_put) && !is_pop()
    }

    /// Returns the bytes of its changes, as [`CHANGES_LEN_MAX`] counts them.
    fn changes_len(&self, home_key: &[u8]) -> usize {
        let writes = self.changes.iter().map(|change| change.as_write(home_key, None));
        writes.map(|it| Edit::HEAD_LEN + it.key.len() + it.value.map_or(0, <[u8]>::len)).sum()
    }
}

impl Run<'_> {
    fn refuse<T>(&mut self, refusal: Refusal) -> Result<T, Refusal> {
        Err(*self.refusal.get_or_insert(refusal))
    }

    /// Checks that a key is in reach, and not locked.
    #[inline]
    fn check(&mut self, slot: SlotId, key: &[u8], is_write: bool) -> Result<(), Refusal> {
        if slot != self.home.0 && !self.server.config.is_standalone {
            let refusal = if self.leave() { Refusal::NeedsLocks } else { Refusal::CrossSlot };
            return self.refuse(refusal);
        }
        if self.server.is_locked(slot, key, is_write) && !mutant!("a sweep passes locks") {
            self.ran.locked.get_or_insert_with(|| (slot, key.into(), is_write));
            return self.refuse(Refusal::Locked);
        }
        Ok(())
    }

    /// Returns the key's newest record if that is pending, or why the key cannot be used.
    fn pending(&mut self, slot: SlotId, key: &[u8]) -> Result<Option<Newest>, Refusal> {
        self.check(slot, key, false)?;
        let replica = self.server.replica(slot).filter(|it| slot == self.home.0 || it.is_alone());
        let Some(replica) = replica else { return self.refuse(Refusal::Stopped) };
        if replica.pending.is_empty() || mutant!("pending pages overlooked") && is_page(key) {
            return Ok(None);
        }
        let pending = newest(replica, key, self.storage).filter(|newest| newest.is_pending);
        self.ran.pending = self.ran.pending.max(pending.map(|newest| newest.lsn));
        Ok(pending)
    }

    /// Returns a pending record, if it is a value.
    fn value_of(&mut self, key: &[u8], newest: Newest) -> Result<Option<Record>, Refusal> {
        match newest.is_live.then(|| self.storage.read_pending(self.home.0, newest.lsn, key)) {
            // It exists and cannot be read (R4).
            Some(None) => self.refuse(Refusal::Broken),
            record => Ok(record.flatten()),
        }
    }
}

impl Records for Run<'_> {
    fn slot_of(&self, key: &[u8]) -> SlotId {
        if key == self.home.1 { self.home.0 } else { self.server.map.ring().slot_of(token_of(key)) }
    }

    fn read(
        &mut self,
        slot: SlotId,
        key: &[u8],
        look: &mut dyn FnMut(Option<Current<'_>>),
    ) -> Result<(), Refusal> {
        if self.refusal == Some(Refusal::NeedsLocks) {
            return Err(Refusal::NeedsLocks);
        }
        let mut len = 0;
        let mut look = |current: Option<Current<'_>>| {
            len = current.map_or(0, |current| current.value.len());
            look(current);
        };
        match self.pending(slot, key)? {
            Some(newest) => look(self.value_of(key, newest)?.as_ref().and_then(Record::current)),
            None if self.storage.look_at(slot, key, &mut look) => {}
            None => return self.refuse(Refusal::Broken),
        }
        if is_page(key) {
            self.pages = (self.pages.0 + 1, self.pages.1 + len);
            let is_long = self.pages.0 > PAGE_COUNT_MAX || self.pages.1 > PAGES_LEN_MAX;
            let is_long = is_long && !mutant!("many pages read in the state machine");
            return if is_long && self.leave() { Err(Refusal::NeedsLocks) } else { Ok(()) };
        }
        let is_counted = len >= COUNTED_LEN_MIN && !self.server.config.is_standalone;
        if is_counted && self.counted.insert(key.into()) {
            self.counted_len += len;
        }
        if self.counted_len > READ_LEN_MAX { self.refuse(Refusal::TooLarge) } else { Ok(()) }
    }

    fn newest(&mut self, slot: SlotId, key: &[u8], now_ms: u64) -> Result<Option<Entry>, Refusal> {
        if let Some(newest) = self.pending(slot, key)? {
            let is_live = self.value_of(key, newest)?.is_some_and(|record| {
                record.expires_at_ms.is_none_or(|expires_at_ms| expires_at_ms > now_ms)
            });
            return Ok(Some(Entry { lsn: newest.lsn, is_live }));
        }
        if self.server.has_failed {
            // Only a read shows whether the failure has lost this record.
            self.read(slot, key, &mut |_| ())?;
        }
        let newest = self.storage.newest(slot, key);
        let lsn = Entry::version(newest, || self.storage.horizon(slot));
        Ok(Some(Entry { lsn, is_live: newest.is_some_and(|it| it.is_live) }))
    }

    fn write(&mut self, slot: SlotId, key: &[u8], state: NewState) {
        if state != NewState::Same && self.check(slot, key, true).is_ok() {
            let key = ((slot, key) != self.home).then(|| key.into());
            self.ran.changes.push(Change { slot, key, state });
        }
    }

    fn peek(&mut self, slot: SlotId, key: &[u8]) -> Result<Option<Record>, Refusal> {
        if self.server.is_locked(slot, key, true) && !mutant!("a sweep passes locks") {
            return Err(Refusal::Locked);
        }
        match self.pending(slot, key)? {
            Some(newest) => self.value_of(key, newest),
            None if self.storage.newest(slot, key).is_none() => Ok(None),
            None => match self.storage.read(slot, key) {
                Some(record) => Ok(Some(record).filter(|record| record.value.is_some())),
                None => self.refuse(Refusal::Broken),
            },
        }
    }

    fn commit_point(&self, slot: SlotId) -> Lsn {
        self.server.replica(slot).map(|replica| replica.commit).unwrap_or_default()
    }

    fn leave(&mut self) -> bool {
        let may_leave = self.server.map.has_transactions();
        if may_leave {
            self.refusal.get_or_insert(Refusal::NeedsLocks);
        }
        may_leave
    }
}

impl Server {
    fn run(
        &self,
        home: (SlotId, &[u8]),
        compute: &dyn Compute,
        storage: &mut dyn Storage,
    ) -> Result<Ran, Refusal> {
        let (ran, refusal, counted, counted_len, pages) = Default::default();
        let mut run =
            Run { server: self, storage, home, ran, refusal, counted, counted_len, pages };
        run.ran.reply = compute.run(home.0, home.1, &mut run);
        let is_limited = run.ran.changes.len() > 1 && !self.config.is_standalone;
        match run.refusal {
            None if is_limited && run.ran.changes_len(home.1) > CHANGES_LEN_MAX => {
                Err(Refusal::TooManyBytes)
            }
            None | Some(Refusal::Locked) => Ok(run.ran),
            Some(refusal) => Err(refusal),
        }
    }

    /// Notes that a write is refused and will be tried again. The writes that its router has sent behind
    /// it in the same round must not overtake it (R30).
    pub(in crate::server) fn divert(&mut self, asked: &Operation, now: Time) {
        let mark = |(client, number)| (client, (number, now + DIVERTED_FOR));
        self.diverted.extend(asked.request().map(mark));
    }

    /// Returns whether a write is behind one that was [diverted](Self::divert).
    pub(in crate::server) fn is_diverted(&self, request: Option<(u64, u64)>) -> bool {
        request.is_some_and(|(client, number)| {
            let is_behind =
                |first: u64| number > first && number / REPLY_COUNT == first / REPLY_COUNT;
            self.diverted.get(&client).is_some_and(|(first, _)| is_behind(*first))
                && !mutant!("an update that was sent away overtaken")
        })
    }

    /// Executes an update if this also commits it, as [`write_alone`](Self::write_alone) does with a
    /// write. The host gives it no more scripts in a row than its leases can wait for.
    pub fn update_alone(
        &mut self,
        slot: SlotId,
        key: &[u8],
        compute: &dyn Compute,
        request: Option<(u64, u64)>,
        storage: &mut dyn Storage,
    ) -> Option<Reply> {
        // Only the replicated path writes a request id with an atomic batch, or without a change.
        let needs_id = request.is_some() && (compute.is_script() || compute.is_retry());
        self.replica_alone(slot, request, storage).filter(|_| !needs_id)?;
        let ran = match self.run((slot, key), compute, storage) {
            Ok(ran) if ran.locked.is_some() => return None,
            Ok(ran) if ran.has_put() && storage.is_full() => {
                return Some(Reply::Refused(Refusal::Full));
            }
            Ok(ran) => ran,
            Err(refusal) => return Some(Reply::Refused(refusal)),
        };
        match &ran.changes[..] {
            [] => {}
            [one] if one.slot == slot => {
                let write = one.as_write(key, request);
                self.replica_mut(slot)?.commit_write(&write, outcome_of(&ran.changes), storage)?;
            }
            several => {
                let writes: Vec<_> =
                    several.iter().map(|it| (it.slot, it.as_write(key, None))).collect();
                match self.commit_alone(self.ticked_at.unwrap_or_default(), &writes, storage)? {
                    Ok(()) => {}
                    Err(Refused::Full) => return Some(Reply::Refused(Refusal::Full)),
                    // Some of it may be in the log, and count after a restart (R11).
                    Err(Refused::Failed) => return Some(Reply::Unknown),
                }
            }
        }
        Some(Reply::Updated { reply: ran.reply.into(), has_written: !ran.changes.is_empty() })
    }

    /// Executes an update, and appends its changes in the same step. `writable` says whether the slot
    /// takes any.
    pub(in crate::server) fn update(
        &mut self,
        slot: SlotId,
        asked: Operation,
        (compute, writable): (&dyn Compute, Result<(), Refusal>),
        cx: &mut Context<'_>,
    ) -> Result<Option<Reply>, Refusal> {
        let fence = asked.request().filter(|_| old_messages::must_fence(compute.is_retry()));
        let (mut ran, needs_locks) = match self.run((slot, &asked.key), compute, cx.storage) {
            Err(Refusal::NeedsLocks) => (Ran::default(), true),
            ran => (ran?, false),
        };
        if let Some((slot, key, is_write)) = ran.locked.take() {
            self.block(asked, slot, key, is_write);
            return Ok(None);
        }
        if needs_locks {
            self.divert(&asked, cx.now);
            // The transaction has another number, so an earlier try must be fenced off first.
            fence
                .filter(|_| !mutant!("a retry sent away without a fence"))
                .ok_or(Refusal::NeedsLocks)?;
        }
        let (has_put, has_written) = (ran.has_put(), !ran.changes.is_empty());
        let records = self.request_records(slot, (&asked, compute), &ran, cx.storage);
        let Ran { changes, reply, pending, .. } = ran;
        let reply = match needs_locks {
            true => Reply::Refused(Refusal::NeedsLocks),
            false => Reply::Updated { reply: reply.into(), has_written },
        };
        if has_written || pending.is_some() && self.has_failed || fence.is_some() {
            writable?;
        }
        // A report needs the leases (R13). Its fence would bar the next try, so it waits for them first.
        if fence.is_some() && reply.is_reading() && self.may_read(slot, cx.now).is_err() {
            return self.report_state_or_wait(slot, asked, None, reply, cx.now);
        }
        let proposals = match fence {
            _ if has_written => Self::proposals(&asked, slot, changes, records)?,
            Some((client, number)) => {
                let request = Some(Outcome::Void.request((client, number.saturating_add(1))));
                vec![Proposal { key: Bytes::from([]), value: None, expires_at_ms: None, request }]
            }
            None => return self.report_state_or_wait(slot, asked, pending, reply, cx.now),
        };
        self.check_room(slot, has_put, cx.storage)?;
        let lsn = self.propose_group(slot, proposals, cx)?;
        self.wait(slot, lsn, Waiter { op: asked.op, reply });
        Ok(None)
    }

    /// Returns an update's request entry, and the record of its reply if that needs one (R47). The record is
    /// left out where it could make the update fail.
    fn request_records(
        &self,
        slot: SlotId,
        (asked, compute): (&Operation, &dyn Compute),
        ran: &Ran,
        storage: &dyn Storage,
    ) -> (Option<Request>, Option<Edit>) {
        let Some(request) = asked.request() else { return (None, None) };
        let entry = Some(outcome_of(&ran.changes).request(request));
        let is_kept = !ran.changes.is_empty()
            && self.map.has_transactions()
            && !mutant!("a reply that is not recorded");
        let Some(until_ms) = compute.reply_until_ms().filter(|_| is_kept) else {
            return (entry, None);
        };
        let packed = compute.code_of(&ran.reply).and_then(|code| packed_reply::pack(request, code));
        let needs_record = packed.is_none()
            && ran.reply.len() <= REPLY_LEN_MAX
            && ran.reply.len() + ran.changes_len(&asked.key) <= CHANGES_LEN_MAX
            && self.check_room(slot, true, storage).is_ok();
        (
            packed.or(entry),
            needs_record.then(|| ledger::reply_record(request, &ran.reply, until_ms)),
        )
    }

    /// Returns the records of an update's changes. The first has its request id.
    fn proposals(
        asked: &Operation,
        slot: SlotId,
        changes: Changes,
        (mut request, reply): (Option<Request>, Option<Edit>),
    ) -> Result<Vec<Proposal>, Refusal> {
        if changes.iter().any(|change| change.slot != slot) {
            return Err(Refusal::Stopped);
        }
        let proposal = |Change { key, state, .. }| {
            let (value, expires_at_ms) = state.parts();
            let key = key.unwrap_or_else(|| Bytes::clone(&asked.key));
            Proposal { key, value: value.map(Bytes::from), expires_at_ms, request: request.take() }
        };
        Ok(changes.into_iter().map(proposal).chain(reply.map(Proposal::from)).collect())
    }
}
