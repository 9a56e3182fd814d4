//! Executes the [steps](applications::work::steps) of a task: a swap, a rewind, a change of
//! placement or a restore (R160). The caller stores the keys.
//!
//! A task's *partner* is the second application that it involves. A rewind and a change of
//! placement build their copy in a *sibling*, a partner that is created for the task.

use std::time::Instant;

use applications::work::{self, Progress, Step};
use applications::{Description, Milestone, Stage, Task};
use client::Client;
use terminal::answer::{Answer, refused};
use terminal::exit_status::Status;

use super::connection::{Admin, explain};
use super::report::size;
use super::{placements, removal};
use crate::connections::scope::Scope;
use crate::migrations::unfinished::Unfinished;

/// A task that this command has begun, or has taken over.
#[derive(Debug)]
pub struct Worker {
    /// The progress that the server last reported.
    pub progress: Progress,
    steps: &'static [Step],
    /// Whether the application and its partner had different numbers of databases when the task
    /// began.
    is_uneven: bool,
}

impl Worker {
    /// Begins a task, or takes it over from an earlier command.
    pub fn begin(admin: &mut Admin<'_>, name: &str, task: &Task) -> Result<Self, Answer> {
        // Serializing numbers and names cannot fail.
        let json = serde_json::to_string(task).unwrap_or_default();
        let progress: Progress = admin.step(&["BEGIN", name, &json]).map_err(|answer| {
            if answer.status == Status::Unknown { with_advice(answer, name) } else { answer }
        })?;
        let count = progress.application.databases.len();
        let is_uneven = progress.partner.as_ref().is_some_and(|it| it.databases.len() != count);
        Ok(Self { steps: work::steps(&progress.work), progress, is_uneven })
    }

    /// Begins a task that ends with a swap, and executes all its steps but the last. `fill` stores
    /// the sibling's keys. A failure before the swap leaves the application unchanged.
    pub fn run(
        admin: &mut Admin<'_>,
        name: &str,
        task: &Task,
        fill: impl FnOnce(&mut Client, &Self) -> Result<(), Answer>,
    ) -> Result<Self, Answer> {
        Self::begin(admin, name, task)?.swap(admin, fill)
    }

    /// Executes all steps but the last of a task that has already begun. `fill` stores the
    /// sibling's keys.
    pub fn swap(
        mut self,
        admin: &mut Admin<'_>,
        fill: impl FnOnce(&mut Client, &Self) -> Result<(), Answer>,
    ) -> Result<Self, Answer> {
        let outcome = self.advance(admin).and_then(|is_fill_due| {
            if is_fill_due {
                // Whatever `fill` has stored is removed with the sibling, so the outcome is never
                // unknown.
                let failed = |answer| Answer { status: Status::Refused, ..answer };
                fill(admin.client, &self).map_err(failed)?;
                self.advance(admin)?;
            }
            Ok(())
        });
        match outcome {
            Ok(()) => Ok(self),
            Err(answer) => Err(self.give_up(admin, answer)),
        }
    }

    fn name(&self) -> &str {
        &self.progress.application.name
    }

    /// Returns the scope of the application.
    pub fn own_scope(&self) -> Scope {
        self.progress.application.clone().into()
    }

    /// Returns the application into which keys are stored.
    pub fn target(&self) -> &Description {
        self.progress.partner.as_ref().unwrap_or(&self.progress.application)
    }

    /// Executes the next steps. Returns `true` when the caller must store the keys, and `false`
    /// when only the last step, `End`, is left.
    pub(crate) fn advance(&mut self, admin: &mut Admin<'_>) -> Result<bool, Answer> {
        let id = self.progress.work.id.to_string();
        while let Some(step) = self.steps.split_off_first() {
            match step {
                Step::Prepare => self.prepare(admin)?,
                Step::Close => self.progress = admin.step(&["CLOSE", self.name(), &id])?,
                Step::Fill => return Ok(true),
                Step::Swap => self.progress = admin.step(&["SWAP", self.name(), &id])?,
                Step::End => break,
            }
        }
        Ok(false)
    }

    /// Deletes the keys, indexes and libraries of the [`target`](Self::target).
    pub(crate) fn flush_target(&self, admin: &mut Admin<'_>) -> Result<(), Answer> {
        let mut connection = Scope::from(self.target().clone()).beside(admin.client)?;
        for words in [&[&b"FLUSHALL"[..]][..], &[b"FUNCTION", b"FLUSH"]] {
            connection.call(words, |_| Some(())).map_err(explain)?;
        }
        Ok(())
    }

    fn prepare(&self, admin: &mut Admin<'_>) -> Result<(), Answer> {
        let Progress { work, application, .. } = &self.progress;
        self.flush_target(admin)?;
        let keeps_placements = !matches!(work.task, Task::Reshape { .. });
        placements::prepare_sibling(admin, self.target(), keeps_placements.then_some(application))
    }

    /// After a swap between applications with different numbers of databases, gives the databases
    /// that were not exchanged the same placement as the application's new ones (R185).
    pub fn align_placements(&self, admin: &mut Admin<'_>) -> Result<(), Answer> {
        if !self.is_uneven {
            return Ok(());
        }
        placements::align(admin, &self.progress.application)?;
        match self.progress.work.task {
            Task::Swap(_) => placements::align(admin, self.target()),
            _ => Ok(()),
        }
    }

    /// Ends the task, which reopens the applications that the task closed, and removes a temporary
    /// sibling.
    pub fn end(&self, admin: &mut Admin<'_>) -> Result<(), Answer> {
        let name = self.name();
        if let Some(failure) = admin.change(&["END", name, &self.progress.work.id.to_string()])? {
            return Err(failure);
        }
        remove_leftovers(admin, name)
    }

    /// Ends the task before its swap. The sibling's keys are deleted first, because ending the task
    /// changes the settings, which is refused while a server's memory is full.
    fn end_unfinished(&self, admin: &mut Admin<'_>) -> Result<(), Answer> {
        if matches!(self.progress.work.task, Task::Rewind { .. } | Task::Reshape { .. }) {
            // Ignore a failure: if another command has taken the task over, or the swap has
            // happened, the sibling has another id, and the server refuses this flush.
            drop(self.flush_target(admin));
        }
        let began_at = Instant::now();
        loop {
            match self.end(admin) {
                Err(why) if why.lines.concat().starts_with("OOM") && admin.may_retry(began_at) => {}
                outcome => return outcome,
            }
        }
    }

    /// Abandons the task after a failure, unless the swap may have happened. Returns the error to
    /// report.
    pub fn give_up(&self, admin: &mut Admin<'_>, mut answer: Answer) -> Answer {
        let name = self.name();
        if answer.status == Status::Unknown {
            return with_advice(answer, name);
        }
        match admin.despite_interrupt(|admin| self.end_unfinished(admin)) {
            Ok(()) => {
                let task = self.progress.work.task.name();
                answer.lines.push(format!("this {task} of {name} is given up"));
                answer
            }
            Err(failure) => {
                answer.lines.extend(failure.lines);
                answer.lines.dedup();
                with_advice(answer, name)
            }
        }
    }
}

fn with_advice(mut answer: Answer, name: &str) -> Answer {
    answer.lines.push(format!(
        "`kvclient app list` shows whether work on {name} is left; the same command then finishes it"
    ));
    answer
}

/// Removes the siblings that an application's tasks have marked for removal.
pub fn remove_leftovers(admin: &mut Admin<'_>, name: &str) -> Result<(), Answer> {
    let mut all = admin.list()?;
    all.retain(|it| it.stage == Stage::Removing && it.sibling_of.as_deref() == Some(name));
    all.iter().try_for_each(|sibling| removal::remove_now(admin, sibling))
}

/// Returns a warning if `taker`, which is about to receive the data of the application `giver`, has
/// a memory limit below the size of that data.
pub fn excess_for(
    client: &mut Client,
    taker: &Description,
    giver: &str,
) -> Result<Option<String>, Answer> {
    let Description { name, rule, .. } = taker;
    let counted = Admin::new(client).stats()?.items;
    let len = counted.iter().find(|it| it.name == giver).map_or(0, |it| it.bytes);
    if rule.len_max == 0 || len <= rule.len_max {
        return Ok(None);
    }
    let effect = if rule.policy.evicts() { "evict keys" } else { "refuse writes" };
    Ok(Some(format!(
        "{name} would get {} and has a limit of {}, so it would {effect}; `kvclient app set {name} --maxmemory` raises that",
        size(len),
        size(rule.len_max)
    )))
}

/// Returns whether an earlier command has already executed this task's swap, so that only the `End`
/// step is left.
pub fn has_swapped(present: &Description, task: &Task) -> bool {
    let mut work = present.work.iter().map(|(_, work)| work);
    work.any(|work| work.task.is_same(task) && work.milestone == Milestone::Swapped)
}

/// Checks that an application's data can be swapped for `task`. Returns a warning if the
/// application has adopted shared databases: clients without an application may use those, and
/// closing the application does not stop them (R158).
pub fn check_exchangeable(
    client: &mut Client,
    present: &Description,
    task: &Task,
) -> Result<Option<String>, Answer> {
    let name = &present.name;
    let is_same = present.work.as_ref().is_some_and(|(_, work)| work.task.is_same(task));
    if let Some(why) = present.busy().filter(|_| !is_same) {
        return Err(refused(why.to_string()));
    }
    if Unfinished::find(client, &present.clone().into()).has_any() {
        return Err(refused(format!(
            "a migration from a Redis into {name} is not finished; `kvclient import --finish` it first"
        )));
    }
    let adopted: Vec<_> = present.adopted().iter().map(u8::to_string).collect();
    if adopted.is_empty() {
        return Ok(None);
    }
    Ok(Some(format!(
        "{name} has adopted database {}. Clients without its password go on using that, and will no longer share keys with {name}",
        adopted.join(", ")
    )))
}
