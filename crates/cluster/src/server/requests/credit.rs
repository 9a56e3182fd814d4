//! Keeps a slow secondary from building up a backlog. A write waits until all secondaries of its
//! slot have *credit*, which is free space in their windows (R26).
//!
//! ```text
//! a write ─▶ credit at all secondaries, and no waiting write to follow? ─yes─▶ append, send
//!               │ no                        ▲
//!               ▼                           │ an acknowledgement, a closed session, a tick
//!             wait, in order of arrival ────┴─ after WAIT_MAX: refuse. Nothing was done
//! ```
//!
//! A write is charged its real length when it is sent (`replication/window.rs`). Small writes have
//! credit of their own and pass large ones, except those of the same key or client.
//!
//! Scripts, transactions and commands on collections also wait here for their *turn*. Each may hold
//! the server's lock for long, so a step of the state machine runs at most one of them, and a step
//! for a tick or a peer's message runs none. Operations that meet a locked key wait here too
//! (`txn/lock_waits.rs`).

use std::time::Duration;

use super::credit_queue::Waiting;
use super::open_batch::OpenBatch;
use super::operation::ClientOperation;
use super::state::{Blocked, Requests};
use crate::event::{Action, Ask, OpId, Refusal, Reply};
use crate::rules::{flow_control, pipelines};
use crate::server::replication::{Credit, Secondary, is_small};
use crate::server::server_machine::{Context, Server};
use crate::server::txn::{Awaited, KeyState};
use crate::storage::Storage;
use crate::types::{Bytes, ServerId, SlotId, Time};

/// How long a write may wait. A stalled secondary is removed from the slot's members sooner.
pub(crate) const WAIT_MAX: Duration = Duration::from_secs(5);

/// How long a write may wait on a standalone server while a long transaction makes progress. It may
/// wait longer there, because it holds up no link between servers. The limit stays below the 30 s
/// after which a router stops waiting for a try.
const LONG_WAIT_MAX: Duration = Duration::from_secs(25);

/// After a wait of this length, a blocking command checks whether its client is still connected.
/// The check costs a system call, so a command that only waits briefly for its turn skips it.
const WAIT_UNCHECKED_MAX: Duration = Duration::from_millis(5);

/// The maximum number of writes that a step checks and leaves waiting.
const PASSED_COUNT_MAX: usize = 256;

/// Where an operation joins the queue, if it must wait.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum QueueAt {
    /// The operation was admitted before, so the operations that wait now arrived after it.
    Front,
    Back,
}

/// Returns whether the last action refuses `op` with a refusal that makes its router run it again:
/// as a transaction, or later (`Occupied`).
fn was_sent_back(op: OpId, cx: &Context<'_>) -> bool {
    let Some(Action::Reply(to, Reply::Refused(refusal))) = cx.actions.last() else { return false };
    *to == op && (refusal.needs_batch() || *refusal == Refusal::Occupied)
}

impl Requests {
    /// Returns the keys in `slot` of the operations that need a turn and have waited since `since`
    /// or longer. Returns none unless the host has been asked for a turn. Only the first
    /// `PASSED_COUNT_MAX` operations of the queue are checked.
    pub(crate) fn keys_awaiting_turn(
        &self,
        slot: SlotId,
        since: Time,
    ) -> impl Iterator<Item = &Bytes> {
        self.places_awaiting_turn(since).filter(move |(of, _)| *of == slot).map(|(_, key)| key)
    }

    /// Like `keys_awaiting_turn`, for all slots. Returns each key with its slot.
    pub(crate) fn places_awaiting_turn(
        &self,
        since: Time,
    ) -> impl Iterator<Item = (SlotId, &Bytes)> {
        let count = if self.wants_turn { PASSED_COUNT_MAX } else { 0 };
        let first = (0..count).map_while(|index| self.credit_queue.get(index));
        let scripts = first.filter(move |waiting| waiting.may_run_long && waiting.since <= since);
        scripts.map(|it| it.awaited.as_ref().map_or((it.slot, &it.operation.key), Awaited::place))
    }
}

impl Server {
    /// Begins an operation, or lets it wait for credit or for a turn.
    pub(super) fn admit(&mut self, waiting: Waiting, end: QueueAt, cx: &mut Context<'_>) {
        let goes_first = end == QueueAt::Front || waiting.is_step();
        let index = if goes_first { 0 } else { self.requests.credit_queue.count() };
        if self.may_begin(&waiting, index, cx) && (!waiting.may_run_long || self.take_turn(cx)) {
            self.begin_admitted(waiting, index, cx);
        } else {
            self.enqueue(waiting, index, cx);
        }
    }

    /// Lets an operation wait at `index`, or refuses it if the queue is full. Returns whether it
    /// waits.
    fn enqueue(&mut self, waiting: Waiting, index: usize, cx: &mut Context<'_>) -> bool {
        if let Err(op) = self.requests.credit_queue.insert(index, waiting) {
            cx.refuse(op, Refusal::Busy);
            return false;
        }
        true
    }

    /// Begins an operation. If it meets a locked key, it waits at `index`. Returns whether it
    /// waits.
    fn begin_admitted(&mut self, waiting: Waiting, index: usize, cx: &mut Context<'_>) -> bool {
        let Waiting { slot, operation, since, sender, may_run_long, awaited } = waiting;
        let op = operation.op;
        // Refuse a pop whose client has gone while the pop waited, or its element would be lost
        // (R57). The refusal is final, so that the router does not try again.
        let has_waited = awaited.is_some() || cx.now.since(since) > WAIT_UNCHECKED_MAX;
        if has_waited && operation.is_abandoned() {
            self.refuse_waiting(&operation, Refusal::AfterFailure, cx);
            return false;
        }
        // Only the short path (`unreplicated`) can change keys of several slots. This flag opens
        // that path although other operations still wait in the queue.
        self.requests.is_admitted = self.config.is_standalone;
        if self.config.is_standalone
            && let Some(reply) = self.execute_alone(slot, &operation, cx)
        {
            cx.reply(operation.op, reply);
        } else if operation.ask == Ask::Get
            && let Some(vote) =
                self.vote_before_get(slot, &operation.key, awaited.as_ref(), cx.storage)
        {
            self.requests.block(operation, vote);
        } else {
            self.start_operation(slot, operation, cx);
        }
        self.requests.is_admitted = false;
        if self.config.is_standalone
            && let Some(sender) = sender
            && was_sent_back(op, cx)
        {
            self.refuse_waiting_of(sender, index, cx);
        }

        // An operation that has met a locked key waits, unless the key will stay locked for long.
        let Some(Blocked { operation, awaited }) = self.requests.blocked.take() else {
            return false;
        };
        if let Some(refusal) = self.refusal_for(&awaited, cx.now) {
            self.refuse_waiting(&operation, refusal, cx);
            return false;
        }
        let waiting =
            Waiting { slot, operation, since, sender, may_run_long, awaited: Some(awaited) };
        self.enqueue(waiting, index, cx)
    }

    /// Refuses a connection's operations that wait from `index` on. They would overtake its earlier
    /// operation, which was refused and will run again (R30). In a cluster, request ids keep that
    /// order (`overtaking`).
    fn refuse_waiting_of(&mut self, sender: u64, index: usize, cx: &mut Context<'_>) {
        if mutant!("a long script overtaken by writes that wait") {
            return;
        }
        let queue = &mut self.requests.credit_queue;
        for index in (index..queue.count()).rev() {
            let is_same_sender =
                queue.get(index).is_some_and(|it| it.sender == Some(sender) && !it.is_step());
            if is_same_sender && let Some(waiting) = queue.remove(index) {
                cx.refuse(waiting.operation.op, Refusal::Stopped);
            }
        }
    }

    /// Refuses an operation that has waited, so that no later one of its client overtakes it.
    fn refuse_waiting(
        &mut self,
        operation: &ClientOperation,
        refusal: Refusal,
        cx: &mut Context<'_>,
    ) {
        self.divert(operation);
        cx.refuse(operation.op, refusal);
    }

    /// Returns how long an operation may wait.
    fn wait_max(&self, waiting: &Waiting) -> Duration {
        if self.config.is_standalone && self.transactions.was_prolonged_since(waiting.since) {
            LONG_WAIT_MAX
        } else {
            WAIT_MAX
        }
    }

    /// Begins the waiting operations that can go on now. Refuses those that have waited too long,
    /// or whose key will stay locked.
    pub(crate) fn admit_waiting(&mut self, cx: &mut Context<'_>) {
        if self.requests.credit_queue.count() == 0 {
            return;
        }
        // Transfers to learners go first. Otherwise writes would take all credit, and no transfer
        // would ever finish.
        self.request_pages(cx);
        let mut index = 0;
        while index < PASSED_COUNT_MAX
            && let Some(waiting) = self.requests.credit_queue.get(index)
        {
            let may_run_long = waiting.may_run_long;
            let is_late = cx.now.since(waiting.since) >= self.wait_max(waiting);
            // Stay behind an earlier write of the slot that is waiting for leases.
            let is_next =
                !self.requests.deferred_writes.slots_awaiting_leases.contains(&waiting.slot);
            let awaits_turn = may_run_long && self.requests.wants_turn && !self.requests.has_turn;
            let is_ready = is_next && !awaits_turn && self.may_begin(waiting, index, cx);
            let key = match waiting.awaited.clone() {
                Some(awaited) => self.check_awaited(&awaited, cx.now),
                None => KeyState::Free,
            };
            let begins = is_ready && key == KeyState::Free && (!may_run_long || self.take_turn(cx));

            // Pass over an operation that must go on waiting.
            if !begins && !is_late && !matches!(key, KeyState::StaysLocked(_)) {
                index += 1;
                continue;
            }

            // Any other operation begins now, or is refused.
            let Some(waiting) = self.requests.credit_queue.remove(index) else { return };
            if begins {
                let waits_again = self.begin_admitted(waiting, index, cx);
                if waits_again {
                    index += 1;
                }
            } else if key == KeyState::Free {
                cx.refuse(waiting.operation.op, Refusal::Busy);
            } else if let KeyState::StaysLocked(refusal) = key {
                self.refuse_waiting(&waiting.operation, refusal, cx);
            } else {
                self.refuse_waiting(&waiting.operation, Refusal::Locked, cx);
            }
        }
    }

    /// Returns whether a write may begin, although `before_count` earlier writes wait.
    fn may_begin(&self, write: &Waiting, before_count: usize, cx: &Context<'_>) -> bool {
        if !write.is_write() {
            return true;
        }
        let has_credit = match self.credit(write.slot) {
            Credit::Any => true,
            Credit::Small if self.is_small_write(write, cx) => true,
            // A write that will be refused anyway need not wait for credit.
            Credit::Small | Credit::None => self.may_write(write.slot).is_err(),
        };
        // Keep the order of one connection's operations, even if they carry no client id. On a
        // standalone server no write has one, and scripts may use any slots, so a write stays
        // behind all earlier operations of its connection. In a cluster only reads have no client
        // id, so any two reads of a slot are assumed to come from one connection (R30).
        let queue = &self.requests.credit_queue;
        let may_share_connection = if self.config.is_standalone {
            queue.has_same_sender(write, before_count)
        } else {
            write.is_read_as_update()
                && queue.has_read_of(write.slot, before_count)
                && pipelines::stays_behind_waiting_read()
        };
        let is_behind = may_share_connection || queue.precedes(write, before_count);
        flow_control::may_begin(has_credit)
            && !flow_control::must_stay_behind(is_behind && !write.is_step())
    }

    /// Uses this step's turn for a script. If the step has no turn left, asks the host for another
    /// step and returns `false`.
    fn take_turn(&mut self, cx: &mut Context<'_>) -> bool {
        if flow_control::may_run_script(self.requests.has_turn) {
            self.requests.end_turn();
            return true;
        }
        if !self.requests.wants_turn {
            self.requests.wants_turn = true;
            cx.actions.push(Action::WantTurn);
        }
        false
    }

    /// Returns whether a write fits the credit for small writes. An update may rewrite the key's
    /// whole value, so the stored length is added to its own. So is the slot's open batch, because
    /// that is charged as one write.
    fn is_small_write(&self, write: &Waiting, cx: &Context<'_>) -> bool {
        let Waiting { slot, operation, .. } = write;
        let is_update = matches!(operation.ask, Ask::Update { .. });
        let stored_len =
            if is_update { self.stored_len(*slot, &operation.key, cx.storage) } else { 0 };
        let open_len = self.open_batch(*slot).map_or(0, OpenBatch::byte_len);
        is_small(operation.byte_len() + stored_len + open_len, self.config.window_len_min)
    }

    /// Returns the bytes of a key's newest record, which may be pending.
    pub(crate) fn stored_len(&self, slot: SlotId, key: &[u8], storage: &dyn Storage) -> usize {
        let pending = self.local_slot(slot).and_then(|local| local.pending.newest(key));
        pending.map_or_else(|| storage.record_len(slot, key), |item| item.info.record_len)
    }

    /// Returns the least credit among the secondaries of a slot.
    fn credit(&self, slot: SlotId) -> Credit {
        let secondaries =
            self.primary(slot).into_iter().flat_map(|primary| primary.secondaries.iter());
        let credits = secondaries.map(|(id, secondary)| self.credit_of_secondary(*id, secondary));
        credits.min().unwrap_or(Credit::Any)
    }

    fn credit_of_secondary(&self, id: ServerId, secondary: &Secondary) -> Credit {
        let peer = self.peers.get(&id);
        let is_well = peer.is_some_and(|peer| peer.health.keeps_up());
        if !flow_control::waits_for(secondary.counts(), is_well) {
            return Credit::Any;
        }
        let credit = peer.map_or(Credit::Any, |peer| peer.sessions.credit(&self.config));
        // Send only small writes while a secondary is still reporting its records, because it will
        // then be sent all pending records in one piece.
        let is_expected = secondary.counts() || !secondary.is_away();
        if is_expected && !secondary.is_live() { credit.min(Credit::Small) } else { credit }
    }

    /// Sets the connection from which the operations of the next steps come. On a standalone
    /// server, these may then overtake other connections' operations that wait for a lock. Without
    /// this call, writes overtake no waiting operation.
    pub fn set_sender(&mut self, sender: u64) {
        self.requests.credit_queue.sender = Some(sender);
    }

    /// Returns how many operations wait for credit, for a turn or for a locked key.
    #[must_use]
    pub fn throttled_count(&self) -> usize {
        self.requests.credit_queue.count()
    }
}
