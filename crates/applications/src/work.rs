//! The multi-step tasks of operators' commands, and how a command resumes one after a crash (R159,
//! R160, R162).
//!
//! | task | steps |
//! |---|---|
//! | swap | `Swap`, `End` |
//! | rewind | `Prepare`, `Fill`, `Swap`, `End` |
//! | change of placement | `Prepare`, `Close`, `Fill`, `Swap`, `End` |
//! | restore | `Close`, `Fill`, `End` |
//!
//! [`begin`] stores the task in the application's entry. After a crash, `begin` takes the work
//! over: the work and its closed applications get new ids, so the earlier command can neither take
//! another step nor write another key. The steps then start again from the first, unless the swap
//! is already done.
//!
//! A *sibling* is the closed application that a rewind or a change of placement fills, and then
//! swaps with the original. A sibling is never overwritten. It has its own quota (R123), and does
//! not count against its application's quota.
//!
//! If a closing fails, one write both reopens the application and ends the work. Otherwise a
//! repeated request would swap in an outdated copy. The settings can be changed even while a
//! server's memory is full, so a sibling that has filled the memory does not keep its application
//! closed.
//!
//! Backups and restore points contain no unfinished sibling and no work. They mark a half-restored
//! application, which is restored only with `--accept-risks`.

use serde::{Deserialize, Serialize};

use crate::changes::{Facts, entry_mut, insert, take_free_databases};
use crate::description::Description;
use crate::error::Error;
use crate::options::NAME_LEN_MAX;
use crate::removal::Removal;
use crate::settings::{Application, Milestone, Settings, Stage, Task, Work};
use crate::siblings;

/// The next step of an operator's command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Delete any data that an earlier command has put into the sibling, and set the placement of
    /// the sibling's databases.
    Prepare,
    /// Ask a server to [close](crate::Closing::close) the application.
    Close,
    /// Store the keys and libraries in the sibling, or in the application itself if there is no
    /// sibling.
    Fill,
    /// Ask a server to [swap](crate::Closing::swap) the application with its partner.
    Swap,
    /// Ask a server to [`end`] the work, and then remove the sibling if it was marked for removal.
    End,
}

/// Returns the remaining steps for a command that has just begun this work or taken it over.
#[must_use]
pub fn steps(work: &Work) -> &'static [Step] {
    use Step::{Close, End, Fill, Prepare, Swap};
    if work.milestone == Milestone::Swapped && !mutant!("a repeated command swaps again") {
        return &[End];
    }
    match work.task {
        Task::Swap(_) => &[Swap, End],
        Task::Rewind { .. } => &[Prepare, Fill, Swap, End],
        Task::Reshape { .. } => &[Prepare, Close, Fill, Swap, End],
        Task::Restore(_) if mutant!("an application opens before its last key") => {
            &[Close, End, Fill]
        }
        Task::Restore(_) => &[Close, Fill, End],
    }
}

/// The state that a command receives after each step. The command needs the ids in it to continue.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// The work.
    pub work: Work,
    /// The application that the work is for.
    pub application: Description,
    /// The other application of a swap, or the sibling.
    pub partner: Option<Description>,
}

impl Progress {
    /// Returns the progress of the work on an application, if there is any.
    #[must_use]
    pub fn of(name: &str, settings: &Settings) -> Option<Self> {
        let describe =
            |name: &str| Some(Description::of(name, settings.applications.get(name)?, settings));
        let work = settings.applications.get(name)?.work.clone()?;
        let partner = work.partner.as_deref().and_then(describe);
        Some(Self { work, application: describe(name)?, partner })
    }
}

/// Checks that an application takes part in no work.
pub(crate) fn check_is_free(settings: &Settings, name: &str) -> Result<(), Error> {
    match settings.work_with(name) {
        Some((owner, work)) => Err(Error::Busy { name: owner.to_owned(), task: work.task.name() }),
        None => Ok(()),
    }
}

/// Returns the id with which an administrator's connection enters an application. A command that
/// passes the `expected` id never continues on different data. Only such a command may enter an
/// application that is closed for a task.
///
/// # Errors
/// The application is unknown, has another id, or is closed for a task.
pub fn id_to_enter(
    settings: &mut Settings,
    name: &str,
    expected: Option<u64>,
) -> Result<u64, Error> {
    let Application { id, is_closed, .. } = *entry_mut(settings, name)?;
    match expected {
        Some(expected) if expected != id => Err(Error::Replaced(name.to_owned())),
        None if is_closed => check_is_free(settings, name).map(|()| id),
        Some(_) | None => Ok(id),
    }
}

/// Returns the work on an application, if it still belongs to the command with `work_id`.
pub(crate) fn work_mut<'s>(
    settings: &'s mut Settings,
    name: &str,
    work_id: u64,
) -> Result<&'s mut Work, Error> {
    let work = entry_mut(settings, name)?.work.as_mut();
    work.filter(|work| work.id == work_id).ok_or_else(|| Error::TakenOver(name.to_owned()))
}

/// Returns the names of an application and of its partner.
pub(crate) fn members(settings: &Settings, name: &str) -> Vec<String> {
    let work = settings.applications.get(name).and_then(|entry| entry.work.as_ref());
    [name.to_owned()].into_iter().chain(work.and_then(|work| work.partner.clone())).collect()
}

/// Gives a new id to the application and to its partner, each only if it is closed.
pub(crate) fn fence(settings: &mut Settings, name: &str, new_id: u64) -> Result<(), Error> {
    for member in members(settings, name) {
        let entry = entry_mut(settings, &member)?;
        if entry.is_closed && !mutant!("the ids stay at a closing and a swap") {
            entry.fence(new_id);
        }
    }
    Ok(())
}

/// Opens the applications that the work on `name` has closed.
pub(crate) fn reopen(settings: &mut Settings, name: &str) -> Result<(), Error> {
    let work = entry_mut(settings, name)?.work.as_mut();
    for member in work.map(|work| std::mem::take(&mut work.closed)).unwrap_or_default() {
        entry_mut(settings, &member)?.is_closed = false;
    }
    Ok(())
}

/// Begins a task, or takes over the same task from an earlier command. Before the next step, the
/// members of all slots must confirm the change, so that no request of an earlier command is left.
///
/// # Errors
/// An application is not ready or takes part in other work, or too few databases are free.
pub fn begin(
    settings: &mut Settings,
    name: &str,
    task: &Task,
    facts: &mut Facts<'_>,
) -> Result<(), Error> {
    let work = entry_mut(settings, name)?.work.as_mut();
    if let Some(work) = work.filter(|work| work.task.is_same(task)) {
        work.id = facts.new_id;
        work.task = task.clone();
        return fence(settings, name, facts.new_id);
    }

    check_may_begin(settings, name, task)?;
    let entry = entry_mut(settings, name)?.clone();
    let partner = match task {
        Task::Restore(_) => None,
        Task::Swap(other) if other == name => return Err(Error::SameApplication),
        Task::Swap(other) => {
            check_may_begin(settings, other, task).map(|()| Some(other.clone()))?
        }
        Task::Rewind { database_count, .. } => {
            let count = siblings::database_count(settings, &entry, *database_count, facts);
            Some(add_sibling(settings, name, count, entry.is_pinned(), facts)?)
        }
        Task::Reshape { is_pinned } => {
            let count = siblings::database_count(settings, &entry, 1, facts);
            Some(add_sibling(settings, name, count, *is_pinned, facts)?)
        }
    };
    entry_mut(settings, name)?.work = Some(Work {
        id: facts.new_id,
        task: task.clone(),
        milestone: Milestone::Begun,
        partner,
        closed: Vec::new(),
    });
    Ok(())
}

fn check_may_begin(settings: &mut Settings, name: &str, task: &Task) -> Result<(), Error> {
    let entry = entry_mut(settings, name)?;
    if entry.stage == Stage::Adding {
        return Err(Error::HalfAdded(name.to_owned()));
    }
    // Refuse an application without a common rule, because the rules of its individual databases
    // would move to the partner along with the databases.
    if entry.rule.is_none() && !matches!(task, Task::Restore(_)) {
        return Err(Error::NoCommonRule(name.to_owned()));
    }
    check_is_free(settings, name)
}

/// Adds a sibling: a closed application with the rule of `name` and no password. Returns the
/// sibling's name.
fn add_sibling(
    settings: &mut Settings,
    name: &str,
    database_count: usize,
    is_pinned: bool,
    facts: &mut Facts<'_>,
) -> Result<String, Error> {
    if database_count > record_names::DATABASE_COUNT.into() {
        return Err(Error::DatabaseCount);
    }
    let databases = take_free_databases(settings, database_count, facts)?;
    let Application { kind, rule, durability, .. } = *entry_mut(settings, name)?;
    let mut sibling = Application {
        stage: Stage::Ready,
        rule,
        durability,
        is_closed: true,
        sibling_of: Some(name.to_owned()),
        ..Application::new(facts.new_id, kind, databases)
    };
    sibling.set_kind_and_placement(kind, is_pinned);
    let mut names = (1..).map(|number| sibling_name(name, number));
    let free_name = names.find(|it| !settings.applications.contains_key(it)).unwrap_or_default();
    insert(settings, &free_name, sibling);
    Ok(free_name)
}

/// Returns the name of a sibling: `shop-before` for the first one of `shop`, then `shop-before-2`.
/// A long name is shortened.
fn sibling_name(name: &str, number: u32) -> String {
    let suffix = if number == 1 { "-before".to_owned() } else { format!("-before-{number}") };
    format!("{name:.len$}{suffix}", len = NAME_LEN_MAX - suffix.len())
}

/// Ends the work with `work_id`, whether it is done or abandoned. Reopens the applications that the
/// work has closed, and marks a temporary sibling for removal. The call can safely be repeated.
///
/// # Errors
/// Another command has taken the work over.
pub fn end(settings: &mut Settings, name: &str, work_id: u64, new_id: u64) -> Result<(), Error> {
    if entry_mut(settings, name)?.work.is_none() {
        return Ok(());
    }
    let work = work_mut(settings, name, work_id)?.clone();
    fence(settings, name, new_id)?;
    reopen(settings, name)?;
    entry_mut(settings, name)?.work = None;
    if let Some(partner) = &work.partner
        && work.discards(entry_mut(settings, partner)?)
    {
        Removal::begin(settings, partner, new_id)?;
    }
    Ok(())
}

/// Opens an application for an operator, and [ends](end) any work on it.
///
/// # Errors
/// The application is unknown, or is the partner in another application's work.
pub fn open(settings: &mut Settings, name: &str, new_id: u64) -> Result<(), Error> {
    if let Some(work_id) = entry_mut(settings, name)?.work.as_ref().map(|work| work.id) {
        end(settings, name, work_id, new_id)?;
    }
    check_is_free(settings, name)?;
    let entry = entry_mut(settings, name)?;
    entry.is_closed = false;
    entry.sibling_of = None;
    Ok(())
}

#[cfg(test)]
mod tests;
