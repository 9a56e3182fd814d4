//! The state machine of a batch: a [`Transaction`], and the requests that run in it.
//!
//! A batch has the events and actions of its transaction. It answers `Gather` itself, and after a
//! refusal it goes on with the requests that are not to blame. So a host only sends steps, waits,
//! and lends its thread to each [`Run`].

use budget::{Budget, Exit};
use hashring::Ring;

use super::group::{Group, Progress};
use super::member::{BatchTime, Member, Party};
use super::overlay::Overlay;
use super::registry::{GroupId, Lead};
use crate::event::Reply;
use crate::execution::{CallHistory, CallKind};
use crate::router::{Grouped, Outcome, Try};
use crate::txn::{Action, Event, Plan, Ran, RunHost, Runner, Transaction, View};
use crate::types::Time;

/// What the batches of a server share. The host reaches a connection by a `C`.
pub trait Shared<C> {
    /// Calls [`Registry::close`](super::Registry::close).
    fn close(&mut self, now: Time, id: GroupId) -> Vec<Party<C>>;

    /// Gives the history of calls to `work`.
    fn with_history<T>(&mut self, work: impl FnOnce(&mut CallHistory) -> T) -> T;
}

/// One or more requests on their way to one commit.
#[derive(Debug)]
pub struct Batch<'r, C> {
    transaction: Transaction,
    /// `None` while a run has them.
    requests: Option<Requests<'r, C>>,
    connection_count: usize,
}

#[derive(Debug)]
enum Requests<'r, C> {
    /// The request may borrow from its connection, whose thread runs it.
    One {
        request: Box<dyn Member + 'r>,
        kind: CallKind,
        budget: Budget,
        exit: Option<Exit>,
    },
    Group {
        group: Group<C>,
        id: GroupId,
        plan: Plan,
    },
}

/// A run that has not begun. The host goes on stepping the batch whenever the run waits.
#[derive(Debug)]
pub struct Run<'r, C> {
    runner: Runner,
    requests: Requests<'r, C>,
}

/// A run that has ended.
#[derive(Debug)]
pub struct EndedRun<'r, C> {
    ran: Ran,
    requests: Requests<'r, C>,
}

impl<'r, C> Batch<'r, C> {
    /// Returns the batch for a router's try of one request. It begins at the first [`Event::Tick`].
    pub fn of_one(
        request: Box<dyn Member + 'r>,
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
            transaction.shorten_time_limit();
        }
        let requests = Some(Requests::One { request, kind, budget, exit: None });
        Self { transaction, requests, connection_count: 1 }
    }

    /// Returns the batch of a group. `plan` has what the leader's server and connection add.
    #[must_use]
    pub fn of_group(now: Time, lead: Lead, plan: Plan, budget: Budget) -> Self {
        let group = Group::new(lead.hot_key, budget, now);
        let transaction = group.transaction(&plan);
        let requests = Some(Requests::Group { group, id: lead.id, plan });
        Self { transaction, requests, connection_count: 0 }
    }

    /// Returns the present transaction.
    #[must_use]
    pub fn transaction(&self) -> &Transaction {
        &self.transaction
    }

    /// Returns whether other connections may be waiting for the batch.
    #[must_use]
    pub fn is_shared(&self) -> bool {
        self.connection_count != 1
    }

    /// Returns the group, unless this is a batch of one or a run has the requests.
    #[must_use]
    pub fn group(&self) -> Option<&Group<C>> {
        if let Some(Requests::Group { group, .. }) = &self.requests { Some(group) } else { None }
    }

    /// Handles one event and appends the actions that follow from it.
    pub fn step(
        &mut self,
        now: Time,
        event: Event,
        view: View<'_>,
        shared: &mut impl Shared<C>,
        actions: &mut Vec<Action>,
    ) {
        let mut next = Some(event);
        while let Some(event) = next.take() {
            let old_count = actions.len();
            self.transaction.step(now, event, view, actions);
            // Both of these are the last action of their step.
            next = match actions.get(old_count..).and_then(<[_]>::last) {
                Some(Action::Gather) => Some(self.gather(now, shared)),
                Some(Action::End(outcome)) => {
                    match self.take_outcome(now, outcome, view.map.ring(), shared) {
                        Progress::TryAgain => Some(Event::Tick),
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

    fn gather(&mut self, now: Time, shared: &mut impl Shared<C>) -> Event {
        let Some(Requests::Group { group, id, .. }) = &mut self.requests else {
            unreachable!("only a group gathers, and before it runs")
        };
        group.admit(shared.close(now, *id));
        self.connection_count = group.connection_count();
        Event::Gathered(group.gather())
    }

    fn take_outcome(
        &mut self,
        now: Time,
        outcome: &Outcome,
        ring: &Ring,
        shared: &mut impl Shared<C>,
    ) -> Progress {
        let transaction = &mut self.transaction;
        match &mut self.requests {
            Some(Requests::One { kind, exit, .. }) => shared.with_history(|history| {
                if let Outcome::Replied(Reply::Updated { .. }) = outcome {
                    history.note(*kind, transaction.undeclared_keys());
                    history.note_exit(*kind, transaction.exit_by_keys().max(*exit));
                } else {
                    history.forget(*kind);
                }
                Progress::Ended
            }),
            Some(Requests::Group { group, id, plan }) => {
                // The group is still open if its first lock was refused.
                group.admit(shared.close(now, *id));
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

    /// Returns the run that [`Action::Run`] asks for. `now_us` is the time of day of that step.
    pub fn begin_run(&mut self, now_us: u64) -> Run<'r, C> {
        let Some(mut requests) = self.requests.take() else { unreachable!("runs do not overlap") };
        if self.transaction.has_new_time() {
            let time = BatchTime { now_us, shown_us: self.transaction.granted_us() };
            match &mut requests {
                Requests::One { request, .. } => request.fix_time(time),
                Requests::Group { group, .. } => group.fix_time(time),
            }
        }
        let runner = self.transaction.begin_run();
        if let Requests::One { request, .. } = &mut requests
            && runner.has_long_limit
        {
            request.make_long();
        }
        Run { runner, requests }
    }

    /// Takes the requests back, and returns the event that reports their run.
    pub fn end_run(&mut self, EndedRun { ran, requests }: EndedRun<'r, C>) -> Event {
        self.requests = Some(requests);
        Event::Ran(ran)
    }

    /// Returns what the routers of a group must be told after [`Action::End`]. For a batch of one,
    /// that action has the outcome.
    #[must_use]
    pub fn finish(self) -> Vec<(C, Grouped)> {
        match self.requests {
            Some(Requests::Group { group, .. }) => group.finish().collect(),
            _ => Vec::new(),
        }
    }
}

impl<'r, C> Run<'r, C> {
    /// Runs the requests in their order.
    pub fn execute(
        self,
        ring: &Ring,
        host: &mut dyn RunHost,
        clock: &dyn Fn() -> Time,
    ) -> EndedRun<'r, C> {
        let Self { runner, mut requests } = self;
        let ran = runner.run_with(ring, host, &mut |records| match &mut requests {
            Requests::One { request, budget, exit, .. } => {
                let run = Overlay::new(records, budget).run_only(&**request);
                *exit = run.exit;
                run.reply
            }
            Requests::Group { group, .. } => {
                group.run(records, clock);
                // The group keeps the replies itself.
                Vec::new()
            }
        });
        EndedRun { ran, requests }
    }
}
