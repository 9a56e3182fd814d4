//! Carries the tries and steps of the connections' threads over the simulated network, and serves
//! the threads' reads of their own server's copies.
//!
//! A *try* is one sending of a single-slot request, and a *step* is what a transaction asks of one
//! slot. The network carries each as an *attempt*.

use std::rc::Rc;
use std::sync::Arc;

use cluster::execution_paths::read::{Reader, Unanswered};
use cluster::router::TryOutcome;
use cluster::txn::{Answer, CopyCheck, Lock, Read, Settlement, Step};
use cluster::{Ask, Bytes, Durability, Refusal, Reply, ServerId, SlotId, Update};
use execution::LinkReply;
use node::optimistic_reads::{answer_by_permit, answer_unchecked};
use node::read_runs::PublishedCopies;
use node::server::{ReplyTo, Steps};
use node::{OperationOutcome, Outcomes};

use super::environment::BatchRun;
use super::{Happening, commands};
use crate::hosts::asks::{Owner, bare};
use crate::hosts::disk::Crash;
use crate::hosts::published::OfStorage;
use crate::plan::Kind;
use crate::queue::{MS, Nanos, SECOND, What};
use crate::tell;
use crate::world::World;

/// The longest time by which a message fault delays a step or a try.
const LATE_MAX: Nanos = SECOND;

/// How long a connection's steps get no answers after a fault. This is longer than a coordinator
/// retries its commit.
const DEAF_FOR: Nanos = 4_200 * MS;

/// A try of the request that was sent as `id`.
pub struct SentTry {
    pub id: usize,
    /// The index at which the try's outcome is stored for the waiting thread.
    pub position: usize,
    pub key: (SlotId, Bytes),
    pub work: TryWork,
    pub durability: Durability,
    pub repeated_reply: Option<&'static [u8]>,
}

pub enum TryWork {
    /// An operation for a state machine.
    Ask(Ask),
    /// A run on the server's own copy. Holds `None` if the request cannot run as a read.
    Read(Option<Update>),
}

/// The receiver of an attempt's reply.
#[derive(Debug)]
pub enum Waiter {
    Try {
        id: usize,
        to: Recipient,
        is_forwarded: bool,
        repeated_reply: Option<&'static [u8]>,
    },
    /// A transaction's step. `keys` are the keys that it reads, and `run` is the batch's run before
    /// it.
    Step {
        to: Recipient,
        keys: Vec<Bytes>,
        run: Option<Rc<BatchRun>>,
    },
    Settlement(usize),
    Sweep(usize),
}

/// Where to store an outcome, and the server of the thread that waits for it.
#[derive(Debug)]
pub struct Recipient {
    node: usize,
    outcomes: Arc<Outcomes>,
    position: usize,
}

/// A round of a settlement in progress. A *settlement* sends the steps that remain after a
/// transaction's batch has ended.
#[derive(Debug)]
pub struct Settling {
    settlement: Settlement,
    node: usize,
    boot: u32,
    step_count: usize,
    replies: Vec<Reply>,
}

/// Encodes a try's reply as it would come back over a link between servers.
fn over_link(reply: Reply, repeated_reply: Option<&'static [u8]>) -> OperationOutcome {
    let outcome = TryOutcome::Replied(reply);
    let mut bytes = Vec::new();
    let rest = LinkReply::of(repeated_reply, &outcome).write_head(&mut bytes);
    OperationOutcome::Forwarded([&bytes, rest].concat())
}

impl World {
    /// Registers `waiter` to receive the reply of the next attempt that is sent.
    pub(super) fn await_next_attempt(&mut self, waiter: Waiter) {
        self.threads.waiters.insert(self.attempts.len(), (waiter, Reply::Unknown));
    }

    /// Stores the reply of an attempt that the server `node` has sent, and schedules its delivery
    /// there.
    pub fn note_end(&mut self, node: usize, attempt: usize, reply: Reply) {
        if let Some((_, arrived)) = self.threads.waiters.get_mut(&attempt) {
            *arrived = reply;
            self.queue.push(self.now, What::Transactions(node, Happening::Ended(attempt)));
        }
    }

    /// Delivers the stored reply of an attempt to its waiter.
    pub(super) fn end_attempt(&mut self, attempt: usize) {
        match self.threads.waiters.remove(&attempt).unwrap() {
            (Waiter::Try { id, to, is_forwarded, repeated_reply }, reply) => {
                if let Reply::Refused(refusal) = reply {
                    self.transactions.sent[id].may_lose_reply |=
                        !refusal.is_transient() && !refusal.needs_batch();
                }
                // The reply of a get is not encoded, so that it keeps its lsn, which a link would
                // not carry.
                let has_link = is_forwarded && !matches!(reply, Reply::Value(_));
                let outcome = if has_link {
                    over_link(reply, repeated_reply)
                } else {
                    OperationOutcome::Replied(reply)
                };
                self.hand_over(&to, outcome);
            }
            (Waiter::Step { to, keys, run }, reply) => {
                self.note_validation(run, &keys, reply.answer());
                self.hand_over(&to, OperationOutcome::Replied(reply));
            }
            (Waiter::Settlement(number), reply) => self.continue_settlement(number, reply),
            (Waiter::Sweep(number), reply) => self.continue_sweep(number, &reply),
        }
    }

    fn hand_over(&mut self, to: &Recipient, outcome: OperationOutcome) {
        to.outcomes.add([(to.position, outcome)], None);
        self.wake_parked(to.node);
    }

    /// Now and then delays an attempt that was just sent, breaks its connection, or does both.
    fn risk_message_fault(&mut self, attempt: usize, factor: u32) {
        if !self.has_message_fault(factor) {
            return;
        }
        let rng = &mut self.transactions.rng;
        let (kind, late) = (rng.u8(..3), rng.u64(..LATE_MAX) >> rng.u8(..8));
        if kind > 0 {
            self.attempts[attempt].held_until = self.now + late;
        }
        if kind < 2 {
            self.lose_attempt(attempt, MS / 2);
        }
    }

    /// Sends the tries of a connection to one server. They arrive in order.
    pub(super) fn send_tries(
        &mut self,
        index: usize,
        to: ServerId,
        tries: Vec<SentTry>,
        outcomes: &Arc<Outcomes>,
    ) {
        let from = self.threads.node_of(index);
        let node = self.node_of(to);
        let mut attempts = Vec::new();
        for SentTry { id, position, key, work, durability, repeated_reply } in tries {
            let to = Recipient { node: from, outcomes: Arc::clone(outcomes), position };
            let mut ask = match work {
                TryWork::Ask(ask) => ask,
                TryWork::Read(update) => {
                    let ran =
                        update.map_or(Err(Unanswered::NotNow), |it| self.run_read(from, &key, &it));
                    let reply = match ran {
                        Ok(reply) => Reply::Updated { reply: reply.into(), has_written: false },
                        Err(Unanswered::Left(why)) => Reply::Refused(Refusal::Left(why)),
                        Err(Unanswered::NotNow) => Reply::Refused(Refusal::Stopped),
                    };
                    self.hand_over(&to, OperationOutcome::Replied(reply));
                    continue;
                }
            };
            // Each try of a put gets a value of its own, so that the checks can detect a second
            // execution.
            if let Ask::Put { value, .. }
            | Ask::TimedPut { value, .. }
            | Ask::BlindPut { value, .. } = &mut ask
            {
                let all = &self.transactions;
                let number = all.sent[id].request;
                *value =
                    all.workload.log_put(number, all.requests[number].keys[0]).into_bytes().into();
            }
            self.await_next_attempt(Waiter::Try {
                id,
                to,
                is_forwarded: node != from,
                repeated_reply,
            });
            let before = attempts.last().copied();
            attempts.push(self.attempts.len());
            self.ask_behind(before, (Owner::Transactions(from), id as u64), node, key, ask);
            self.attempts.last_mut().unwrap().durability = durability;
        }
        if let Some(first) = attempts.first() {
            self.risk_message_fault(*first, 3);
        }
    }

    /// Runs a request at a replica, on the production execution path for reads (R87).
    fn run_read(
        &mut self,
        node: usize,
        (slot, key): &(SlotId, Bytes),
        Update(read): &Update,
    ) -> Result<Vec<u8>, Unanswered> {
        self.step(node, cluster::Event::PermitWanted(*slot));
        let host = &mut self.servers[node];
        let machine = host.machine.as_ref().ok_or(Unanswered::NotNow)?;
        host.disk.set_clock(self.now / MS);
        let now = host.local(self.now);
        let copies = &mut PublishedCopies {
            records: &OfStorage(&*host.disk),
            now: &|| now,
            is_durable: &|_| true,
            buf: &mut Vec::new(),
        };
        let permits = &machine.permits();
        let allowance = read.budget().read;
        Reader { copies, permits, ring: machine.map().ring(), allowance }.run(*slot, key, &**read)
    }

    /// Reads the copy at a connection's server.
    pub(super) fn read_copy(
        &mut self,
        index: usize,
        slot: SlotId,
        read: &Read,
        check: CopyCheck,
    ) -> Option<Answer> {
        let node = self.threads.node_of(index);
        let host = &mut self.servers[node];
        host.disk.set_clock(self.now / MS);
        let now = host.local(self.now);
        let machine = host.machine.as_ref()?;
        match check {
            CopyCheck::None => {
                let run = self.threads.connections[index].notes.running.borrow();
                run.guessed.borrow_mut().extend(read.keys.iter().cloned());
                answer_unchecked(&OfStorage(&*host.disk), slot, read)
            }
            CopyCheck::Permit => {
                let answer = answer_by_permit(
                    &OfStorage(&*host.disk),
                    &machine.permits(),
                    slot,
                    read,
                    || now,
                );
                tell!(self, "s{} looks by its permit: {answer:?}", node + 1);
                self.note_validation(self.last_run_of(index), &read.keys, answer.as_ref());
                answer
            }
            CopyCheck::Busy(head) => machine.read_busy_copy(now, slot, read, head, &mut *host.disk),
        }
    }

    fn last_run_of(&self, index: usize) -> Option<Rc<BatchRun>> {
        self.threads.connections[index].notes.last_run.borrow().clone()
    }

    /// Updates the logged reads of a run with the versions that its validation has found. A key
    /// that was optimistically read as absent may be absent in a later version by then. The checks
    /// must treat that later version as the one that the run has read (R60).
    fn note_validation(&self, run: Option<Rc<BatchRun>>, keys: &[Bytes], answer: Option<&Answer>) {
        let Some(Answer::Found(found, _) | Answer::Granted(found, ..)) = answer else { return };
        let Some(run) = run else { return };
        let workload = &self.transactions.workload;
        let mut logged = workload.runs.lock().unwrap();
        for (key, found) in
            keys.iter().zip(found).filter(|(key, _)| run.guessed.borrow_mut().remove(*key))
        {
            for number in &run.numbers {
                for seen in logged[*number].reads.iter_mut().filter(|seen| seen.is_stored()) {
                    if workload.keys[seen.key].1 == *key && !seen.is_live {
                        seen.lsn = found.version;
                    }
                }
            }
        }
    }

    /// Draws whether a connection's thread dies here, in the middle of its batch.
    fn vanishes(&mut self, index: usize) -> bool {
        let vanishes = self.has_message_fault(1) && self.transactions.rng.u8(..3) == 0;
        self.threads.connections[index].vanishes |= vanishes;
        self.threads.connections[index].vanishes
    }

    /// Sends the steps of a connection's batch to one server.
    pub(super) fn send_steps(
        &mut self,
        index: usize,
        to: ServerId,
        steps: Steps,
        reply_to: &ReplyTo,
    ) {
        let from = self.threads.node_of(index);
        for (position, (slot, step)) in reply_to.indexes.clone().zip(steps) {
            if self.vanishes(index) {
                return;
            }
            self.check_vote(index, &step);
            let recipient =
                Recipient { node: from, outcomes: Arc::clone(&reply_to.batch), position };

            // Few outages last until a group gives up its commit. So now and then the connection
            // gets no answers from its commit on. In half of these cases the commit is still
            // delivered.
            let run = self.last_run_of(index);
            let is_group = run.as_ref().is_some_and(|run| run.is_group);
            let is_deaf = self.now < self.threads.connections[index].deaf_until;
            let goes_deaf = !is_deaf
                && is_group
                && matches!(bare(&step), Step::Commit(_) | Step::RelaxedCommit(..))
                && self.has_message_fault(5);
            if goes_deaf {
                tell!(self, "c{index} hears nothing from now on");
                self.threads.connections[index].deaf_until = self.now + DEAF_FOR;
                if self.transactions.rng.bool() {
                    let ask = Ask::Step(Box::new(step.clone()));
                    self.ask(
                        Owner::Transactions(from),
                        0,
                        self.node_of(to),
                        slot,
                        Bytes::from([]),
                        ask,
                    );
                }
            }
            if is_deaf || goes_deaf {
                self.hand_over(&recipient, OperationOutcome::Replied(Reply::Unknown));
                continue;
            }

            let keys = match &step {
                Step::Look(read) | Step::Lock(Lock { read, .. }) => read.keys.clone(),
                _ => Vec::new(),
            };
            self.send_step(from, to, (slot, step), Waiter::Step { to: recipient, keys, run });
        }
    }

    /// Checks that a short request within a pinned database has no vote (R105).
    fn check_vote(&mut self, index: usize, step: &Step) {
        if !matches!(bare(step), Step::Vote(..) | Step::VotePart(..)) {
            return;
        }
        let all = &self.transactions;
        let run = self.last_run_of(index).expect("a vote follows a run");
        let number = all.workload.runs.lock().unwrap()[run.numbers[0]].request;
        let is_short = !run.is_group && !commands::has_parts(number, &self.plan);
        if is_short && all.workload.is_within_pinned(&all.requests[number]) {
            self.fail("R105: a short request within a pinned database votes".to_owned());
        }
    }

    /// Sends a step independently of all others, so that any two steps may overtake each other.
    fn send_step(
        &mut self,
        from: usize,
        to: ServerId,
        (slot, step): (SlotId, Step),
        waiter: Waiter,
    ) {
        let attempt = self.attempts.len();
        self.await_next_attempt(waiter);
        let ask = Ask::Step(Box::new(step));
        self.ask(Owner::Transactions(from), 0, self.node_of(to), slot, Bytes::from([]), ask);
        self.risk_message_fault(attempt, 1);
    }

    /// Now and then isolates or crashes a primary just when a writing step or list command arrives.
    /// Random faults seldom hit the millisecond in which that write's record is pending.
    pub fn strike_at_step(&mut self, attempt: usize) {
        if matches!(&self.attempts[attempt].ask, Ask::Step(step) if step.as_lock().is_some()) {
            // A fault may delay a lock request until after the faults have ended. The lock's
            // lifetime begins only now, so restart the time limit for leftover locks.
            self.transactions.whole_at = None;
        }
        let writes = match &self.attempts[attempt].ask {
            Ask::Step(step) => step.is_write() || matches!(**step, Step::Resolve(_, true)),
            Ask::Update { request: Some(_), .. } => {
                self.plan.has_transactions && self.plan.has_lists
            }
            _ => false,
        };
        if writes {
            self.count_step_of_drill(self.attempts[attempt].node);
            self.begin_outage_at_pop(attempt);
            self.check_repetition(attempt);
        }
        if !writes || !self.is_time_for_faults() || !self.has_message_fault(1) {
            return;
        }
        let kind = self.transactions.rng.choice([Kind::Isolate, Kind::Kill, Kind::Power]);
        let node = self.attempts[attempt].node;
        match kind.filter(|kind| self.plan.kinds.iter().any(|(planned, _)| planned == kind)) {
            Some(Kind::Kill) => self.down(node, Crash::Kill),
            Some(Kind::Power) => self.down(node, Crash::Power),
            Some(_) => self.cut_off(node),
            None => {}
        }
    }

    /// Begins the settlement of a connection's batch.
    pub(super) fn settle_unless_vanished(&mut self, index: usize, settlement: Settlement) {
        if !self.vanishes(index) {
            self.settle(self.threads.node_of(index), settlement);
        }
    }

    /// Sends one round of a settlement from the server `node`.
    pub fn settle(&mut self, node: usize, settlement: Settlement) {
        let (steps, number) = (settlement.steps(), self.transactions.next_number());
        let (boot, step_count, replies) = (self.servers[node].boot, steps.len(), Vec::new());
        let settling = Settling { settlement, node, boot, step_count, replies };
        self.transactions.settlements.insert(number, settling);
        for (slot, step) in steps {
            match self.servers[node]
                .machine
                .as_ref()
                .and_then(|it| it.map().slot(slot).primary_id())
            {
                Some(to) => self.send_step(node, to, (slot, step), Waiter::Settlement(number)),
                None => self.continue_settlement(number, Reply::Refused(Refusal::Stopped)),
            }
        }
    }

    fn continue_settlement(&mut self, number: usize, reply: Reply) {
        let settling = self.transactions.settlements.get_mut(&number).unwrap();
        settling.replies.push(reply);
        if settling.replies.len() < settling.step_count {
            return;
        }
        let Settling { settlement, node, boot, replies, .. } =
            self.transactions.settlements.remove(&number).unwrap();
        if let Some(next) = settlement.next(&replies).filter(|_| self.is_alive(node, boot)) {
            self.settle(node, next);
        }
    }
}
