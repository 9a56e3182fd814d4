//! Executes updates: commands, transactions and scripts. What an update has changed decides how it
//! is committed.
//!
//! | it changes | no other server has the slot | the slot has replicas |
//! |---|---|---|
//! | nothing | replied at once | replied when what it read is committed, and with leases (R13) |
//! | one key | one record, committed when written | one record, replicated |
//! | several keys | one atomic batch, committed when written | one atomic batch, replicated (R25) |
//!
//! Only a standalone server lets an update use keys of other slots.

use std::collections::BTreeSet;

use hashring::Token;
use smallvec::SmallVec;

use crate::event::{Outcome, Refusal, Reply};
use crate::replica::Waiter;
use crate::rules::old_messages;
use crate::server::clients::{Newest, newest};
use crate::server::primary::Proposal;
use crate::server::server_machine::{Context, Server};
use crate::server::wait_queue::Operation;
use crate::storage::Storage;
use crate::storage_types::{Entry, Refused};
use crate::types::{Bytes, Lsn, Record, SlotId};
use crate::update::{Compute, Current, NewState, Records};
use crate::write::Write;

/// Most bytes of the values that an update reads in a cluster. Leases wait meanwhile.
const READ_LEN_MAX: usize = 64 << 20;

/// Shorter values do not count against [`READ_LEN_MAX`]: all keys of an update have 4 MiB of them.
const COUNTED_LEN_MIN: usize = 4096;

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
        self.changes.iter().any(|change| change.state != NewState::Absent)
    }
}

impl Run<'_> {
    fn refuse<T>(&mut self, refusal: Refusal) -> Result<T, Refusal> {
        Err(*self.refusal.get_or_insert(refusal))
    }

    /// Returns the key's newest record if that is pending, or why the key cannot be used.
    fn pending(&mut self, slot: SlotId, key: &[u8]) -> Result<Option<Newest>, Refusal> {
        let may_leave = self.server.config.is_standalone;
        let replica = self.server.replica(slot);
        let replica = replica.filter(|it| slot == self.home.0 || may_leave && it.is_alone());
        let Some(replica) = replica else { return self.refuse(Refusal::Stopped) };
        if replica.pending.is_empty() {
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
        if key == self.home.1 {
            self.home.0
        } else {
            self.server.map.ring().slot_of(Token::of_key(key))
        }
    }

    fn read(
        &mut self,
        slot: SlotId,
        key: &[u8],
        look: &mut dyn FnMut(Option<Current<'_>>),
    ) -> Result<(), Refusal> {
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
        Ok(self.storage.newest(slot, key))
    }

    fn write(&mut self, slot: SlotId, key: &[u8], state: NewState) {
        if state != NewState::Same {
            let key = ((slot, key) != self.home).then(|| key.into());
            self.ran.changes.push(Change { slot, key, state });
        }
    }
}

impl Server {
    fn run(
        &self,
        home: (SlotId, &[u8]),
        compute: &dyn Compute,
        storage: &mut dyn Storage,
    ) -> Result<Ran, Refusal> {
        let (ran, refusal, counted, counted_len) = Default::default();
        let mut run = Run { server: self, storage, home, ran, refusal, counted, counted_len };
        run.ran.reply = compute.run(home.0, home.1, &mut run);
        let has_left = run.ran.changes.iter().any(|change| change.slot != home.0);
        match run.refusal {
            Some(refusal) => Err(refusal),
            None if has_left && !self.config.is_standalone => Err(Refusal::Stopped),
            None => Ok(run.ran),
        }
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
    pub(super) fn update(
        &mut self,
        slot: SlotId,
        asked: Operation,
        (compute, writable): (&dyn Compute, Result<(), Refusal>),
        cx: &mut Context<'_>,
    ) -> Result<Option<Reply>, Refusal> {
        let ran = self.run((slot, &asked.key), compute, cx.storage)?;
        let (has_put, has_written) = (ran.has_put(), !ran.changes.is_empty());
        let Ran { changes, reply, pending } = ran;
        let reply = Reply::Updated { reply: reply.into(), has_written };
        let fence = asked.request().filter(|_| old_messages::must_fence(compute.is_retry()));
        if has_written || pending.is_some() && self.has_failed || fence.is_some() {
            writable?;
        }
        let proposals = match fence {
            _ if has_written => Self::proposals(&asked, slot, changes)?,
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

    /// Returns the records of an update's changes. The first has its request id.
    fn proposals(
        asked: &Operation,
        slot: SlotId,
        changes: Changes,
    ) -> Result<Vec<Proposal>, Refusal> {
        if changes.iter().any(|change| change.slot != slot) {
            return Err(Refusal::Stopped);
        }
        let mut request = asked.request().map(|request| outcome_of(&changes).request(request));
        let proposal = |Change { key, state, .. }| {
            let (value, expires_at_ms) = state.parts();
            let key = key.unwrap_or_else(|| Bytes::clone(&asked.key));
            Proposal { key, value: value.map(Bytes::from), expires_at_ms, request: request.take() }
        };
        Ok(changes.into_iter().map(proposal).collect())
    }
}
