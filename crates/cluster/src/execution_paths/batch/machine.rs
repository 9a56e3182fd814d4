//! The state machine of a batch: a [`Transaction`], and the requests that run in it.
//!
//! A batch passes events to its transaction, and returns the transaction's actions. It handles two
//! things itself: it answers [`TxnAction::Gather`] with the group's keys, and after a refusal it
//! retries the requests that did not cause it. So the host only sends steps, waits for their
//! replies, and executes each [`BatchRun`] on its own thread.

use hashring::Ring;
use records::budget::{Budget, Exit};

use super::group::{Group, Progress};
use super::member::{BatchMember, BatchTime, ConnectionMembers};
use super::overlay::GroupOverlay;
use super::registry::{GroupId, Lead};
use crate::event::Reply;
use crate::execution_paths::{CallHistory, CallKind};
use crate::router::{Grouped, Try, TryOutcome};
use crate::txn::{Plan, Ran, RunHost, Runner, Transaction, TxnAction, TxnEvent, TxnView};
use crate::types::Time;

/// The state that all batches of a server share. `C` is the host's handle for a connection.
pub trait Shared<C> {
    /// Closes a group to new requests, and returns those that have joined it. See
    /// [`Registry::close`](super::Registry::close).
    fn close(&mut self, id: GroupId) -> Vec<ConnectionMembers<C>>;

    /// Calls `work` with the server's history of script calls.
    fn with_history<T>(&mut self, work: impl FnOnce(&mut CallHistory) -> T) -> T;
}

/// One or more requests that run in one transaction, and share its commit.
#[derive(Debug)]
pub struct Batch<'r, C> {
    transaction: Transaction,
    /// The batch's requests. `None` while a [`BatchRun`] owns them.
    requests: Option<BatchRequests<'r, C>>,
    connection_count: usize,
}

#[derive(Debug)]
enum BatchRequests<'r, C> {
    /// A single request. It may borrow from its connection, because that connection's thread runs
    /// it.
    One {
        request: Box<dyn BatchMember + 'r>,
        kind: CallKind,
        budget: Budget,
        /// Why the request does not fit a read or a short write, if that is known (R87).
        exit: Option<Exit>,
    },
    Group {
        group: Group<C>,
        /// The group's entry in the registry. A group of reads has none, because no other
        /// connection joins it.
        id: Option<GroupId>,
        plan: Plan,
    },
}

/// One execution of a batch's requests, ready to start. Whenever the run waits for a record, the
/// host keeps stepping the batch.
#[derive(Debug)]
pub struct BatchRun<'r, C> {
    runner: Runner,
    requests: BatchRequests<'r, C>,
}

/// The result of a run, with the requests that [`Batch::end_run`] takes back.
#[derive(Debug)]
pub struct EndedRun<'r, C> {
    ran: Ran,
    requests: BatchRequests<'r, C>,
}

impl<'r, C> Batch<'r, C> {
    /// Creates the batch for one try of a single request. The batch starts at its first
    /// [`TxnEvent::Tick`].
    pub fn of_one(
        request: Box<dyn BatchMember + 'r>,
        kind: CallKind,
        plan: Plan,
        tried: &Try,
        budget: Budget,
        shared: &mut impl Shared<C>,
    ) -> Self {
        let plan = Plan {
            request: plan.request.or(tried.request),
            small_len_max: if tried.may_be_large { None } else { plan.small_len_max },
            claimed_len: tried.claimed_len,
            ..plan
        };
        let mut transaction = Transaction::with_budget(plan, budget);
        transaction.lock_early(shared.with_history(|history| history.get(kind)));
        if tried.ignores_waits {
            transaction.ignore_waits();
        }
        if tried.is_brief {
            transaction.mark_blocked();
        }
        let requests = Some(BatchRequests::One { request, kind, budget, exit: tried.exit });
        Self { transaction, requests, connection_count: 1 }
    }

    /// Creates the batch for a group. `plan` has the settings of the leader's server and
    /// connection.
    #[must_use]
    pub fn of_group(now: Time, lead: Lead, plan: Plan, budget: Budget) -> Self {
        let group = Group::new(lead.hot_key, budget, now);
        Self::with_group(group, Some(lead.id), Plan { is_write: true, ..plan })
    }

    /// Creates a batch that runs one connection's reads as a snapshot, without locks (R151).
    #[must_use]
    pub fn of_reads(now: Time, reads: ConnectionMembers<C>, plan: Plan, budget: Budget) -> Self {
        let mut group = Group::new(None, budget, now);
        group.admit(vec![reads]);
        Self::with_group(group, None, Plan { is_write: false, ..plan })
    }

    fn with_group(group: Group<C>, id: Option<GroupId>, plan: Plan) -> Self {
        let transaction = group.transaction(&plan);
        let requests = Some(BatchRequests::Group { group, id, plan });
        Self { transaction, requests, connection_count: 0 }
    }

    /// Returns the current transaction. A group replaces its transaction when it retries.
    #[must_use]
    pub fn transaction(&self) -> &Transaction {
        &self.transaction
    }

    /// Returns whether other connections may be waiting for the batch.
    #[must_use]
    pub fn is_shared(&self) -> bool {
        self.connection_count != 1
    }

    /// Returns the group. Returns `None` for a single request, and while a run owns the requests.
    #[must_use]
    pub fn group(&self) -> Option<&Group<C>> {
        if let Some(BatchRequests::Group { group, .. }) = &self.requests {
            Some(group)
        } else {
            None
        }
    }

    /// Handles one event and appends the actions that follow from it.
    pub fn step(
        &mut self,
        now: Time,
        event: TxnEvent,
        view: TxnView<'_>,
        shared: &mut impl Shared<C>,
        actions: &mut Vec<TxnAction>,
    ) {
        let mut next = Some(event);
        while let Some(event) = next.take() {
            let old_count = actions.len();
            self.transaction.step(now, event, view, actions);
            // `Gather` and `End` are always the last action of a step.
            next = match actions.get(old_count..).and_then(<[_]>::last) {
                Some(TxnAction::Gather) => Some(self.gather(shared)),
                Some(TxnAction::End(outcome)) => {
                    match self.take_outcome(now, outcome, view.map.ring(), shared) {
                        Progress::TryAgain => Some(TxnEvent::Tick),
                        Progress::Ended => None,
                    }
                }
                _ => None,
            };
            if next.is_some() {
                actions.pop();
            }
        }
    }

    fn gather(&mut self, shared: &mut impl Shared<C>) -> TxnEvent {
        let Some(BatchRequests::Group { group, id, .. }) = &mut self.requests else {
            unreachable!("only a group gathers, and before it runs")
        };
        if let Some(id) = *id {
            group.admit(shared.close(id));
        }
        self.connection_count = group.connection_count();
        TxnEvent::Gathered(group.gather())
    }

    fn take_outcome(
        &mut self,
        now: Time,
        outcome: &TryOutcome,
        ring: &Ring,
        shared: &mut impl Shared<C>,
    ) -> Progress {
        let transaction = &mut self.transaction;
        match &mut self.requests {
            Some(BatchRequests::One { kind, exit, .. }) => shared.with_history(|history| {
                if let TryOutcome::Replied(Reply::Updated { .. }) = outcome {
                    history.note(*kind, transaction.undeclared_keys());
                    history.note_exit(*kind, transaction.exit_by_keys().max(*exit));
                } else {
                    history.forget(*kind);
                }
                Progress::Ended
            }),
            Some(BatchRequests::Group { group, id, plan }) => {
                // Close the group, in case it is still open. That happens if its first lock was
                // refused.
                if let Some(id) = *id {
                    group.admit(shared.close(id));
                }
                let failed = transaction.failed_slots();
                let progress = shared.with_history(|history| {
                    group.take_outcome(now, outcome, failed, ring, history)
                });
                if progress == Progress::TryAgain {
                    let ended = std::mem::replace(transaction, group.transaction(plan));
                    transaction.succeed(&ended);
                }
                progress
            }
            None => unreachable!("a run ends before its transaction"),
        }
    }

    /// Returns the run that [`TxnAction::Run`] asks for. `now_us` is the wall-clock time of the
    /// step that returned this action.
    pub fn begin_run(&mut self, now_us: u64) -> BatchRun<'r, C> {
        let Some(mut requests) = self.requests.take() else { unreachable!("runs do not overlap") };
        if self.transaction.has_new_time() {
            let time = BatchTime { now_us, shown_us: self.transaction.granted_us() };
            match &mut requests {
                BatchRequests::One { request, .. } => request.fix_time(time),
                BatchRequests::Group { group, .. } => group.fix_time(time),
            }
        }
        let runner = self.transaction.begin_run();
        if let BatchRequests::One { request, .. } = &mut requests
            && runner.has_long_limit
        {
            request.make_long();
        }
        BatchRun { runner, requests }
    }

    /// Takes the requests back from a finished run, and returns the event to step the batch with.
    pub fn end_run(&mut self, EndedRun { ran, requests }: EndedRun<'r, C>) -> TxnEvent {
        self.requests = Some(requests);
        TxnEvent::Ran(ran)
    }

    /// Returns the outcome for each connection of a group. Call this after [`TxnAction::End`]. For
    /// a single request the result is empty, because that action carries the outcome.
    #[must_use]
    pub fn finish(self) -> Vec<(C, Grouped)> {
        match self.requests {
            Some(BatchRequests::Group { group, .. }) => group.finish().collect(),
            _ => Vec::new(),
        }
    }
}

impl<'r, C> BatchRun<'r, C> {
    /// Runs the requests in their order.
    pub fn execute(
        self,
        ring: &Ring,
        host: &mut dyn RunHost,
        clock: &dyn Fn() -> Time,
    ) -> EndedRun<'r, C> {
        let Self { runner, mut requests } = self;
        let ran = runner.run_with(ring, host, &mut |records| match &mut requests {
            BatchRequests::One { request, budget, exit, .. } => {
                let run = GroupOverlay::new(records, budget).run_only(&**request);
                *exit = run.exit.max(*exit);
                run.reply
            }
            BatchRequests::Group { group, .. } => {
                group.run(records, clock);
                // The group keeps the replies itself.
                Vec::new()
            }
        });
        EndedRun { ran, requests }
    }
}
