//! Simulates operators, who execute the steps of their commands at any server. Several may work on
//! the same application at once.
//!
//! An operation dies with its server, or at random before any step. After a failed step it undoes
//! what the real hosts would undo. So applications can stay half added, half removed or closed,
//! until a later command finishes or abandons the work.

use std::collections::VecDeque;

use applications::work::{self, Progress};
use applications::{
    Closing, ClosingChange, Confirmation, ConnectionId, Grant, Needed, Removal, RemovalStep,
    Settings, Stage, Task,
};
use cluster::{Ask, Bytes, Condition, Lsn, Reply};
use record_names::Numbering;

use super::changes::Change;
use super::ledger::{Content, value_of};
use super::requests::{Origin, Pending};
use super::{KEYS, OPERATOR_COUNT, commands, settings_name};
use crate::queue::{Nanos, SECOND};
use crate::tell;
use crate::world::World;

/// In about one of this many turns, some operator begins an operation.
const OPERATION_EVERY: usize = 6;

/// An operator dies before one in `DEATH_EVERY` steps. Few steps lie between a swap and the end of
/// its work, so operators die more often there.
const DEATH_EVERY: u8 = 150;
const DEATH_BEFORE_END_EVERY: u8 = 6;

/// How long a change waits for the servers' confirmations.
const CONFIRMATION_WAIT_MAX: Nanos = 10 * SECOND;

/// An operator's command in progress.
#[derive(Debug, Default)]
pub(super) struct Operation {
    /// The application that the command is for.
    pub name: String,
    /// The operation's connections that have entered an application.
    pub connections: Vec<ConnectionId>,
    /// Whether the server has closed one of those connections, because another command has
    /// intervened.
    pub must_end: bool,
    pub removal: Option<Removal>,
    pub closing: Option<Closing>,
    /// The server's last report on the progress of the work.
    progress: Option<Progress>,
    steps: VecDeque<Step>,
    /// The attempt that the current step waits for.
    pending: Option<Pending>,
    /// The settings after the operation's last change, and the time of that change.
    pub settings: Settings,
    changed_at: Nanos,
    /// The revision that servers must confirm: that of the operation's last change, or that of
    /// raising the fence (R177) after the change.
    awaited_revision: u64,
    /// The revision of the settings that the operation read first.
    first_revision: Option<u64>,
}

/// An operation's next step. Databases are named by their stored numbers, not by the numbers that
/// clients see.
#[derive(Clone, Debug)]
pub(super) enum Step {
    /// Reads the settings, and stores them with a change unless another writer has intervened.
    Change(Change),
    /// Waits until these servers have confirmed the last change.
    Await(Needed),
    /// Adds the steps that confirm the last change, and shut the other servers out.
    Confirm(Needed),
    /// Lets another connection enter an application.
    Enter(Grant),
    /// Closes all connections.
    Leave,
    Delete {
        database: u8,
        key: &'static str,
    },
    Store {
        database: u8,
        key: &'static str,
        content: Content,
    },
    Copy {
        from: u8,
        to: u8,
        key: &'static str,
    },
    /// Adds the steps of the removal that has just begun.
    PlanRemoval,
    /// Adds the steps of the work that has just been begun or taken over.
    PlanWork,
    Work(work::Step),
    /// Begins a closing. Until `EndClosing`, a failure undoes the closing.
    BeginClosing(Closing),
    EndClosing,
    /// Continues the removal of a sibling (a temporary application) that the work has left behind.
    RemoveLeftover,
}

impl From<Confirmation> for Step {
    fn from(confirmation: Confirmation) -> Self {
        match confirmation {
            Confirmation::Await(needed) => Self::Await(needed),
            Confirmation::RaiseFence => Self::Change(Change::RaiseFence),
        }
    }
}

/// The outcome of a step.
enum Outcome {
    Waits,
    /// The step is done, and these steps are inserted before the remaining ones.
    Done(Vec<Step>),
    Failed,
}

const DONE: Outcome = Outcome::Done(Vec::new());

impl Operation {
    /// Continues the removal of a sibling that an earlier operation has left half removed.
    fn turn_to_leftover(&mut self) -> Outcome {
        let mut entries = self.settings.applications.iter();
        let leftover = entries.find(|(_, it)| {
            it.stage == Stage::Removing && it.sibling_of.as_ref() == Some(&self.name)
        });
        let Some((name, _)) = leftover else { return DONE };
        let name = name.clone();
        let steps = std::mem::take(&mut self.steps);
        *self = Self { name, steps, ..Self::default() };
        Outcome::Done(commands::removal())
    }

    /// Returns the `Origin` with which a request of this operation reaches a stored database.
    fn origin(&self, database: u8) -> Origin {
        let numbering = Numbering::of_application(&[database]).unwrap();
        Origin { numbering, revision: self.settings.revision }
    }

    /// Remembers the settings after a change. The settings after raising a fence are not
    /// remembered, because they may show another command's work.
    fn note_settings(&mut self, settings: Settings, change: &Change) {
        self.awaited_revision = settings.revision;
        if !matches!(change, Change::RaiseFence) {
            self.settings = settings;
        }
    }

    fn await_attempt(&mut self, pending: Option<Pending>) -> Outcome {
        self.pending = pending;
        if pending.is_some() { Outcome::Waits } else { Outcome::Failed }
    }

    /// Replaces the steps with those that follow a failure. `kvclient` abandons its work only if
    /// the failure `is_certain`, and never abandons a half-done restore.
    fn fail(&mut self, is_certain: bool) {
        let is_undoing =
            matches!(self.steps[0], Step::Change(Change::Closing(ClosingChange::Undo)));
        self.steps = [Step::Leave].into();
        if is_undoing {
            self.closing = None;
        } else if self.closing.is_some() {
            self.steps.push_back(Step::Change(Change::Closing(ClosingChange::Undo)));
        }
        if let Some(Progress { work, .. }) = self.progress.take()
            && is_certain
            && !matches!(work.task, Task::Restore(_))
        {
            self.steps.extend([Step::Change(Change::End(work.id)), Step::RemoveLeftover]);
        }
    }
}

impl World {
    /// Lets one of a server's operators begin an operation, or take its next step.
    pub(super) fn run_operator(&mut self, node: usize, index: usize) {
        let Some(mut operation) = self.application_server(node).operations[index].take() else {
            self.application_server(node).operations[index] = self.draw_operation(node);
            return;
        };
        let outcome = match operation.pending {
            Some(pending) => match self.take_outcome(node, pending) {
                Some(reply) => self.end_attempt_of(node, &mut operation, reply),
                None => Outcome::Waits,
            },
            None if operation.must_end && !matches!(operation.steps[0], Step::Leave) => {
                Outcome::Failed
            }
            None => self.begin_step(node, &mut operation),
        };
        match outcome {
            Outcome::Waits => {}
            Outcome::Done(next) => {
                operation.steps.pop_front();
                next.into_iter().rev().for_each(|step| operation.steps.push_front(step));
                self.maybe_kill_operator(&mut operation);
            }
            Outcome::Failed => {
                tell!(self, "{}: {:?} fails", operation.name, operation.steps[0]);
                operation.fail(self.applications.rng.bool());
            }
        }
        if operation.steps.is_empty() {
            self.leave_applications(node, &mut operation);
        } else {
            self.application_server(node).operations[index] = Some(operation);
        }
    }

    fn draw_operation(&mut self, node: usize) -> Option<Operation> {
        let operator_count = OPERATOR_COUNT * self.servers.len();
        if self.applications.rng.usize(..OPERATION_EVERY * operator_count) > 0 {
            return None;
        }
        let number = self.applications.next_number();
        let (name, steps) = self.draw_command(node, number)?;
        Some(Operation { name, steps: steps.into(), ..Operation::default() })
    }

    fn maybe_kill_operator(&mut self, operation: &mut Operation) {
        let Some(next) = operation.steps.front() else { return };
        let is_end = matches!(next, Step::Work(work::Step::End));
        let every = if is_end { DEATH_BEFORE_END_EVERY } else { DEATH_EVERY };
        if self.applications.rng.u8(..every) == 0 {
            tell!(self, "{}: the operator dies before {next:?}", operation.name);
            operation.steps.clear();
        }
    }

    fn leave_applications(&mut self, node: usize, operation: &mut Operation) {
        let logins = &mut self.application_server(node).logins;
        operation.connections.drain(..).for_each(|connection| logins.close(connection));
        operation.must_end = false;
    }

    fn begin_step(&mut self, node: usize, operation: &mut Operation) -> Outcome {
        match operation.steps[0].clone() {
            Step::Change(_) => {
                operation.await_attempt(self.send_ask(node, settings_name(), Ask::Get))
            }
            Step::Await(needed) if self.is_confirmed(node, operation.awaited_revision, needed) => {
                DONE
            }
            Step::Await(_) if self.now < operation.changed_at + CONFIRMATION_WAIT_MAX => {
                Outcome::Waits
            }
            Step::Await(_) => Outcome::Failed,
            Step::Confirm(needed) => {
                let steps = needed.steps(self.has_fences(node));
                Outcome::Done(steps.into_iter().map(Step::from).collect())
            }
            Step::Enter(grant) => self.enter_application(node, operation, grant),
            Step::Leave => {
                self.leave_applications(node, operation);
                DONE
            }
            Step::Delete { database, key } => {
                let origin = operation.origin(database);
                operation.await_attempt(self.send_command(node, origin, 0, &["DEL", key]))
            }
            Step::Copy { from, key, .. } => {
                let origin = operation.origin(from);
                operation.await_attempt(self.send_command(node, origin, 0, &["GET", key]))
            }
            Step::Store { database, key, content } => {
                let origin = operation.origin(database);
                let value = value_of(self.attempts.len());
                let pending = self.send_command(node, origin, 0, &["SET", key, &value]);
                if let Some(pending) = pending {
                    let Progress { application, partner, .. } =
                        operation.progress.as_ref().unwrap();
                    let owner = &partner.as_ref().unwrap_or(application).name;
                    self.note_write(pending, owner, origin, 0, content);
                }
                operation.await_attempt(pending)
            }
            Step::PlanRemoval => {
                let steps = operation.removal.as_ref().unwrap().steps();
                Outcome::Done(steps.into_iter().flat_map(steps_of_removal).collect())
            }
            Step::PlanWork => {
                self.maybe_pause_other_server(node);
                operation.progress = Progress::of(&operation.name, &operation.settings);
                let steps = work::steps(&operation.progress.as_ref().unwrap().work);
                Outcome::Done(steps.iter().copied().map(Step::Work).collect())
            }
            Step::Work(step) => {
                let progress = operation.progress.as_ref().unwrap();
                Outcome::Done(commands::steps_of(step, progress, &mut self.applications.rng))
            }
            Step::BeginClosing(closing) => {
                let steps = commands::steps_of_closing(&closing, self.has_fences(node));
                operation.closing = Some(closing);
                Outcome::Done(steps)
            }
            Step::EndClosing => {
                self.end_closing(operation);
                DONE
            }
            Step::RemoveLeftover => operation.turn_to_leftover(),
        }
    }

    fn enter_application(
        &mut self,
        node: usize,
        operation: &mut Operation,
        grant: Grant,
    ) -> Outcome {
        let connection = ConnectionId(self.applications.next_number().into());
        let logins = &mut self.application_server(node).logins;
        // Wait, as a real server does, until the server has read the settings that the command is
        // based on.
        if logins.revision() < Some(operation.settings.revision) {
            return Outcome::Waits;
        }
        if !logins.open(connection, grant) {
            return Outcome::Failed;
        }
        operation.connections.push(connection);
        DONE
    }

    /// Handles the success of a closing.
    fn end_closing(&mut self, operation: &mut Operation) {
        operation.closing = None;
        if operation.progress.is_some() {
            operation.progress = Progress::of(&operation.name, &operation.settings);
            return;
        }
        self.tally.closings += 1;
        let ledger = &mut self.applications.ledger;
        if !ledger.is_opened_after(&operation.name, operation.first_revision.unwrap()) {
            ledger.closed.insert(operation.name.clone());
        }
    }

    fn end_attempt_of(&mut self, node: usize, operation: &mut Operation, reply: Reply) -> Outcome {
        operation.pending = None;
        match (operation.steps[0].clone(), reply) {
            (_, Reply::Refused(_) | Reply::Unknown) => Outcome::Failed,
            (Step::Change(change), Reply::Value(stored)) => {
                self.store_change(node, operation, &change, stored)
            }
            // Another writer has changed the settings, so the step begins again.
            (Step::Change(_), Reply::ConditionFailed(_)) => Outcome::Waits,
            (Step::Change(change), _) => {
                let revision = operation.awaited_revision;
                tell!(self, "{}: {change:?} is revision {revision}", operation.name);
                operation.changed_at = self.now;
                self.announce_change(node);
                self.tally.removals += u64::from(matches!(change, Change::FinishRemoval));
                DONE
            }
            (Step::Copy { to: database, key, .. }, Reply::Updated { reply, .. }) => {
                let original = self.applications.ledger.write_in(&reply);
                let store = original.map(|it| Step::Store { database, key, content: it.content });
                Outcome::Done(store.into_iter().collect())
            }
            _ => DONE,
        }
    }

    /// Sends the changed settings, on the condition that the stored ones have not changed.
    fn store_change(
        &mut self,
        node: usize,
        operation: &mut Operation,
        change: &Change,
        stored: Option<(Bytes, Lsn)>,
    ) -> Outcome {
        let old = Settings::from_stored(stored.as_ref().map(|it| &*it.0)).unwrap();
        let mut new = old.clone();
        operation.first_revision.get_or_insert(old.revision);
        if self.apply_change(&mut new, operation, change).is_err() {
            return Outcome::Failed;
        }
        if new == old {
            operation.note_settings(new, change);
            operation.changed_at = self.now;
            return DONE;
        }
        new.revision += 1;
        if matches!(change, Change::Open) {
            let ledger = &mut self.applications.ledger;
            ledger.openings.insert((operation.name.clone(), new.revision));
            ledger.closed.remove(&operation.name);
        }
        let condition = Some(stored.map_or(Condition::Absent, |(_, lsn)| Condition::Version(lsn)));
        let value = new.to_stored().into();
        let put = Ask::Put { value, expires_at_ms: None, condition, request: None };
        operation.note_settings(new, change);
        operation.await_attempt(self.send_ask(node, settings_name(), put))
    }
}

/// Returns what a server does for a step of the production removal.
fn steps_of_removal(step: RemovalStep) -> Vec<Step> {
    match step {
        RemovalStep::AwaitServers(needed) => vec![Step::Confirm(needed)],
        RemovalStep::Enter(grant) => vec![Step::Enter(grant)],
        RemovalStep::DeleteKeys(database) => KEYS.map(|key| Step::Delete { database, key }).into(),
        RemovalStep::DeleteLibraries(_) => Vec::new(),
        RemovalStep::Finish => vec![Step::Leave, Step::Change(Change::FinishRemoval)],
    }
}
