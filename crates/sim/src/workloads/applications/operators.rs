//! Operators who add and remove applications at any server, also the same one at once.
//!
//! An operation stops at its first step that fails, and dies with its server. So entries stay half
//! added or half removed, until a later removal takes them.

use std::collections::VecDeque;

use applications::changes::{self, Facts};
use applications::{ConnectionId, Error, Kind, Options, Removal, RemovalStep};
use cluster::{Ask, Bytes, Condition, Lsn, Reply};
use names::Numbering;
use settings::Settings;

use super::requests::{Origin, Pending};
use super::{FIRST_FREE_DATABASE, KEYS, Server, settings_name};
use crate::queue::{Nanos, SECOND};
use crate::tell;
use crate::world::World;

/// Some server begins an operation in about one of so many turns.
const OPERATION_EVERY: usize = 20;

/// How long a removal waits for the servers' confirmations.
const CONFIRMATION_WAIT_MAX: Nanos = 10 * SECOND;

/// An addition or a removal under way.
#[derive(Debug)]
pub(super) struct Operation {
    pub connection: ConnectionId,
    /// Whether the server has closed its connection, because a later removal has taken over.
    pub must_end: bool,
    name: String,
    steps: VecDeque<Step>,
    /// The attempt of its first step.
    pending: Option<Pending>,
    removal: Option<Removal>,
    /// The revision of the settings that it has stored last, and when.
    revision: u64,
    stored_at: Nanos,
}

#[derive(Clone, Debug)]
enum Step {
    /// Reads the settings, and stores them with a change unless somebody else has come between.
    Change(Change),
    Removal(RemovalStep),
    /// Deletes a key of a stored database.
    Delete(u8, &'static str),
}

#[derive(Clone, Copy, Debug)]
enum Change {
    Reserve { database_count: u8 },
    AddPassword,
    BeginRemoval,
    FinishRemoval,
}

/// What has become of a step.
enum Progress {
    Waits,
    Done,
    Failed,
}

impl World {
    /// Lets a server's operator begin an operation, or take its next step.
    pub(super) fn run_operator(&mut self, node: usize) {
        let Some(mut operation) = self.application_server(node).operation.take() else {
            self.application_server(node).operation = self.draw_operation(node);
            return;
        };
        let progress = match operation.pending {
            Some(pending) => match self.take_outcome(node, pending) {
                Some(reply) => self.end_attempt_of(node, &mut operation, reply),
                None => Progress::Waits,
            },
            None if operation.must_end => Progress::Failed,
            None => self.begin_step(node, &mut operation),
        };
        match progress {
            Progress::Waits => {}
            Progress::Done => _ = operation.steps.pop_front(),
            Progress::Failed => operation.steps.clear(),
        }
        let server = self.application_server(node);
        if operation.steps.is_empty() {
            server.logins.close(operation.connection);
        } else {
            server.operation = Some(operation);
        }
    }

    fn draw_operation(&mut self, node: usize) -> Option<Operation> {
        let mut rng = self.applications.rng.fork();
        if rng.usize(..OPERATION_EVERY * self.servers.len()) > 0 {
            return None;
        }
        let number = self.applications.next_number();
        let known = &self.application_server(node).settings.applications;
        let (name, changes) = match rng.choice(known.keys()) {
            Some(name) if rng.usize(..3) < known.len() => {
                (name.clone(), vec![Change::BeginRemoval])
            }
            _ => {
                let reserve = Change::Reserve { database_count: rng.u8(1..=2) };
                (format!("a{number}"), vec![reserve, Change::AddPassword])
            }
        };
        Some(Operation {
            connection: ConnectionId(number.into()),
            must_end: false,
            name,
            steps: changes.into_iter().map(Step::Change).collect(),
            pending: None,
            removal: None,
            revision: 0,
            stored_at: 0,
        })
    }

    fn begin_step(&mut self, node: usize, operation: &mut Operation) -> Progress {
        operation.pending = match operation.steps[0].clone() {
            Step::Change(_) => self.send_ask(node, settings_name(), Ask::Get),
            Step::Delete(database, key) => {
                let numbering = Numbering::of_application(&[database]).unwrap();
                let origin = Origin { numbering, revision: operation.revision };
                self.send_command(node, origin, 0, &["DEL", key])
            }
            Step::Removal(step) => return self.take_removal_step(node, operation, step),
        };
        if operation.pending.is_some() { Progress::Waits } else { Progress::Failed }
    }

    /// Takes a step of the shipped removal, or puts the steps that it needs behind it.
    fn take_removal_step(
        &mut self,
        node: usize,
        operation: &mut Operation,
        step: RemovalStep,
    ) -> Progress {
        match step {
            RemovalStep::AwaitServers if self.is_confirmed(node, operation.revision) => {}
            RemovalStep::AwaitServers if self.now < operation.stored_at + CONFIRMATION_WAIT_MAX => {
                return Progress::Waits;
            }
            RemovalStep::AwaitServers => return Progress::Failed,
            RemovalStep::Enter(grant) => {
                // A real server has read the settings when its change of them returns.
                let logins = &mut self.application_server(node).logins;
                if logins.revision() < Some(operation.revision) {
                    return Progress::Waits;
                }
                if !logins.open(operation.connection, grant) {
                    return Progress::Failed;
                }
            }
            RemovalStep::DeleteKeys(database) => {
                for key in KEYS {
                    operation.steps.insert(1, Step::Delete(database, key));
                }
            }
            RemovalStep::DeleteLibraries => {}
            RemovalStep::Finish => {
                self.application_server(node).logins.close(operation.connection);
                operation.steps.insert(1, Step::Change(Change::FinishRemoval));
            }
        }
        Progress::Done
    }

    /// Returns whether every server in a server's map answers it now, and confirms a revision.
    fn is_confirmed(&mut self, node: usize, revision: u64) -> bool {
        let map = self.servers[node].machine.as_ref().unwrap().shared_map();
        let (asked, others): (Vec<_>, Vec<_>) = (0..self.servers.len()).partition(|other| {
            *other == node || map.servers().any(|(id, _)| id == self.servers[*other].id)
        });
        let is_confirmed = asked.into_iter().all(|other| {
            self.servers[other].machine.is_some()
                && self.faults.paused_until[other] <= self.now
                && !self.net.is_cut(node, other)
                && self.application_server(other).logins.confirmed_revision() >= Some(revision)
        });
        // A server outside the map is not asked, which is the limit of R126. So it starts anew.
        for other in others.into_iter().filter(|_| is_confirmed) {
            let boot = self.servers[other].boot;
            self.applications.servers[other] = Server { boot, ..Server::default() };
        }
        is_confirmed
    }

    fn end_attempt_of(&mut self, node: usize, operation: &mut Operation, reply: Reply) -> Progress {
        operation.pending = None;
        match (operation.steps[0].clone(), reply) {
            (_, Reply::Refused(_) | Reply::Unknown) => Progress::Failed,
            (Step::Change(change), Reply::Value(stored)) => {
                operation.pending = self.store_change(node, operation, change, stored);
                if operation.pending.is_some() { Progress::Waits } else { Progress::Failed }
            }
            // The step begins again.
            (Step::Change(_), Reply::ConditionFailed(_)) => Progress::Waits,
            (Step::Change(change), _) => {
                tell!(self, "{}: {change:?} is revision {}", operation.name, operation.revision);
                operation.stored_at = self.now;
                if let (Change::BeginRemoval, Some(removal)) = (change, &operation.removal) {
                    operation.steps.extend(removal.steps().into_iter().map(Step::Removal));
                }
                self.tally.removals += u64::from(matches!(change, Change::FinishRemoval));
                Progress::Done
            }
            _ => Progress::Done,
        }
    }

    /// Sends the changed settings, on the condition that the stored ones are still there.
    fn store_change(
        &mut self,
        node: usize,
        operation: &mut Operation,
        change: Change,
        stored: Option<(Bytes, Lsn)>,
    ) -> Option<Pending> {
        let mut settings = Settings::from_stored(stored.as_ref().map(|it| &*it.0)).unwrap();
        self.apply_change(&mut settings, operation, change).ok()?;
        settings.revision += 1;
        operation.revision = settings.revision;
        let condition = Some(stored.map_or(Condition::Absent, |(_, lsn)| Condition::Version(lsn)));
        let value = settings.to_stored().into();
        let put = Ask::Put { value, expires_at_ms: None, condition, request: None };
        self.send_ask(node, settings_name(), put)
    }

    fn apply_change(
        &self,
        settings: &mut Settings,
        operation: &mut Operation,
        change: Change,
    ) -> Result<(), Error> {
        let name = &operation.name;
        let new_id = changes::next_id(settings);
        match change {
            Change::Reserve { database_count } => {
                let is_empty =
                    &mut |database| database >= FIRST_FREE_DATABASE && self.is_empty(database);
                let pinned = self.ecs.map.forms().pinned;
                let facts = &mut Facts { new_id, pinned, event_letters: "", is_empty };
                let kind = Some(Kind::Store);
                let options =
                    Options { kind, database_count: Some(database_count), ..Options::default() };
                changes::reserve(settings, name, &options, facts)
            }
            Change::AddPassword => {
                changes::add_password(settings, name, &format!("{:064x}", operation.connection.0))
            }
            Change::BeginRemoval => {
                operation.removal = Some(Removal::begin(settings, name, new_id)?);
                Ok(())
            }
            Change::FinishRemoval => operation.removal.as_ref().unwrap().finish(settings),
        }
    }
}
