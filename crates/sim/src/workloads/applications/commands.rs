//! The commands that operators give, and the steps that `kvclient` and a server take for them.
//!
//! The order of the steps comes from the production [`work::steps`], [`Closing`] and `Removal`.
//! This file adds what their hosts do: enter applications, and delete, copy and store keys.

use applications::work::{self, Progress};
use applications::{
    Application, Closing, Description, Grant, Kind, Needed, Options, RestorePoint, Restored, Stage,
    Task,
};
use fastrand::Rng;

use super::KEYS;
use super::changes::Change;
use super::ledger::Content;
use super::operators::Step;
use crate::world::World;

/// The shared databases that applications adopt. Clients without an application use other
/// databases, because such clients cannot be shut out.
const ADOPTED_DATABASES: [u8; 2] = [2, 3];

/// One in this many requests for a closing is sent twice, as after a lost reply.
const REPEAT_EVERY: u8 = 8;

impl World {
    /// Draws an operator's next command. Returns the name of its application, and its first steps.
    /// `number` names a new application or restore point.
    pub(super) fn draw_command(&mut self, node: usize, number: u32) -> Option<(String, Vec<Step>)> {
        let rng = &mut self.applications.rng.fork();
        let known = self.application_server(node).settings.applications.clone();
        let restore_point = RestorePoint { time_ms: number.into(), ..RestorePoint::default() };
        // Add applications less often as their number grows. With more than two, few databases are
        // left for *siblings*: the temporary applications that a rewind or a change of placement
        // fills.
        let is_addition = rng.u8(..8) < [8, 4, 1, 0][known.len().min(3)];
        let Some((name, entry)) = rng.choice(&known).filter(|_| !is_addition) else {
            return Some((format!("a{number}"), draw_addition(restore_point, rng)));
        };

        // Usually avoid an application that another command is working on, because most new
        // commands would only make the running one fail.
        let servers = self.applications.servers.iter();
        let mut running = servers.flat_map(|server| server.operations.iter().flatten());
        if running.any(|it| it.name == *name) && rng.u8(..8) > 0 {
            return None;
        }
        let is_useless = entry.stage != Stage::Ready || entry.passwords.is_empty();
        let steps = match &entry.work {
            Some(work) if rng.u8(..4) > 0 => beginning(work.task.clone()),
            _ if is_useless && rng.u8(..4) > 0 => removal(),
            _ if entry.is_closed && rng.u8(..3) > 0 => opening(),
            _ => {
                let others: Vec<_> = known.keys().filter(|other| *other != name).collect();
                draw_for_existing(
                    name,
                    entry,
                    rng.choice(others).unwrap_or(name),
                    restore_point,
                    rng,
                )
            }
        };
        Some((name.clone(), steps))
    }
}

/// Returns the steps of `app add`, or of a restore that adds an application or runs right after
/// `app add`.
fn draw_addition(restore_point: RestorePoint, rng: &mut Rng) -> Vec<Step> {
    let mut options = Options { kind: Some(Kind::Store), ..Options::default() };
    if rng.u8(..6) == 0 {
        options.adopted = rng.choice(ADOPTED_DATABASES).map(|database| vec![database]);
    }
    options.database_count = Some(if rng.u8(..3) == 0 { 2 } else { 1 });
    let has_restore = rng.u8(..4) == 0;
    if has_restore && rng.bool() {
        options.restored =
            Some(Restored { restore_point: restore_point.clone(), ..Restored::default() });
    }
    let mut steps = vec![Step::Change(Change::Reserve(options)), Step::Change(Change::AddPassword)];
    if has_restore {
        steps.extend(beginning(Task::Restore(restore_point)));
    }
    steps
}

fn draw_for_existing(
    name: &str,
    entry: &Application,
    other: &str,
    restore_point: RestorePoint,
    rng: &mut Rng,
) -> Vec<Step> {
    match rng.u8(..20) {
        0..4 => removal(),
        4..9 => beginning(Task::Swap(other.to_owned())),
        9..12 => beginning(Task::Rewind { restore_point, database_count: 1 }),
        12..16 => beginning(Task::Reshape { is_pinned: !entry.is_pinned() }),
        16 => beginning(Task::Restore(restore_point)),
        17 => vec![Step::Change(Change::EvictPlainKeys)],
        _ => closing(Closing::close(name, None)),
    }
}

/// Returns the steps of `APP REMOVE`.
pub(super) fn removal() -> Vec<Step> {
    vec![Step::Change(Change::BeginRemoval), Step::PlanRemoval]
}

/// Returns the steps of `APP BEGIN`, followed by the task.
fn beginning(task: Task) -> Vec<Step> {
    vec![Step::Change(Change::Begin(task)), Step::Confirm(Needed::Holders), Step::PlanWork]
}

/// Returns the steps of `APP OPEN`.
fn opening() -> Vec<Step> {
    vec![Step::Change(Change::Open), Step::Await(Needed::Serving), Step::RemoveLeftover]
}

/// Returns the steps of `APP CLOSE` or `APP SWAP`.
fn closing(closing: Closing) -> Vec<Step> {
    vec![Step::BeginClosing(closing), Step::EndClosing]
}

/// Returns what a server does between the beginning and the end of a closing.
pub(super) fn steps_of_closing(closing: &Closing, has_fences: bool) -> Vec<Step> {
    let mut steps = Vec::new();
    for step in closing.steps(has_fences) {
        steps.push(Step::Change(Change::Closing(step.change)));
        steps.extend(step.confirmations.into_iter().map(Step::from));
    }
    steps
}

/// Returns the steps of `APP USE` with an id.
fn entering(application: &Description) -> Vec<Step> {
    let grant = Grant { name: application.name.clone(), id: application.id, digest: None };
    vec![Step::Change(Change::Use(grant.clone())), Step::Enter(grant)]
}

/// Returns what `kvclient` does for a step of a task.
pub(super) fn steps_of(step: work::Step, progress: &Progress, rng: &mut Rng) -> Vec<Step> {
    let Progress { work, application, partner } = progress;
    let target = partner.as_ref().unwrap_or(application);
    let keys = target.databases.iter().flat_map(|database| KEYS.map(|key| (*database, key)));
    let mut repeated = |steps: Vec<Step>| match rng.u8(..REPEAT_EVERY) {
        0 => [steps.clone(), steps].concat(),
        _ => steps,
    };
    let mut steps = entering(target);
    match (step, work.task.restore_point()) {
        (work::Step::Close, _) => {
            return repeated(closing(Closing::close(&application.name, Some(work.id))));
        }
        (work::Step::Swap, _) => {
            return repeated(closing(Closing::swap(&application.name, work.id)));
        }
        (work::Step::End, _) => {
            let end = Step::Change(Change::End(work.id));
            return vec![end, Step::Await(Needed::Serving), Step::RemoveLeftover];
        }
        (work::Step::Prepare, _) => {
            steps.extend(keys.map(|(database, key)| Step::Delete { database, key }));
        }
        (work::Step::Fill, Some(restore_point)) => {
            let content = Content::Saved(restore_point.time_ms);
            steps.extend(keys.map(|(database, key)| Step::Store { database, key, content }));
        }
        (work::Step::Fill, None) => {
            steps.extend(entering(application));
            for (&from, &to) in application.databases.iter().zip(&target.databases) {
                steps.extend(KEYS.map(|key| Step::Copy { from, to, key }));
            }
        }
    }
    steps.push(Step::Leave);
    steps
}
