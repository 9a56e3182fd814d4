//! Keeps clients out of the empty applications that a restore fills, until their keys are stored
//! (R162). Otherwise a client could find a key missing and write it, and the restore would
//! overwrite that write.

use applications::{Description, Error, Milestone, RestorePoint, Stage, Task};
use client::Client;
use terminal::answer::Answer;
use terminal::exit_status::{Status, complain};

use super::plan::{Plan, Wanted};
use super::selection::Selection;
use super::steps::WITH_DATA;
use crate::admin::connection::Admin;
use crate::admin::worker::Worker;
use crate::connections::scope::Scope;

/// Checks that no other command is working on an application that will receive keys. An unfinished
/// restore of the same restore point is taken over if it had the same options, or if this restore
/// replaces all keys.
pub(super) fn check_not_busy(
    plan: &Plan,
    restore_point: &RestorePoint,
    selection: &Selection,
) -> Result<(), String> {
    let is_finished_by_this = |task: &Task| {
        matches!(task, Task::Restore(earlier) if earlier.time_ms == restore_point.time_ms
            && (earlier.options == restore_point.options || selection.replaces_all()))
    };
    let is_own = |it: &Description| it.work.iter().all(|(_, work)| is_finished_by_this(&work.task));
    let mut others =
        plan.wanted.iter().filter_map(|it| it.present.as_ref()).filter(|it| !is_own(it));
    if let Some(why) = others.find_map(Description::busy) {
        return Err(why.to_string());
    }
    let scopes = plan.routes.scopes();
    let busy = scopes.iter().find_map(|scope| scope.application()?.busy());
    busy.map_or(Ok(()), |why| Err(why.to_string()))
}

/// Returns whether this restore repeats an interrupted restore with the same options. If so, the
/// target need not be empty, because the interrupted restore has found it empty.
pub(super) fn is_repetition(plan: &Plan, restore_point: &RestorePoint) -> bool {
    let work = plan.wanted.iter().filter_map(|it| it.present.as_ref()?.work.as_ref());
    let mut restore_points = work.filter_map(|(_, work)| work.task.restore_point());
    restore_points.any(|earlier| earlier.options == restore_point.options)
}

/// Returns the wanted applications that have no keys in the target, or only keys from an earlier
/// attempt of this restore.
///
/// # Errors
/// Any other wanted application holds keys, and `must_be_empty` is set.
pub(super) fn find_empty(
    client: &mut Client,
    plan: &Plan,
    must_be_empty: bool,
) -> Result<Vec<String>, String> {
    let mut empty = Vec::new();
    for wanted @ Wanted { name, present, .. } in &plan.wanted {
        let Some(present) = present.clone().filter(|it| it.stage == Stage::Ready) else { continue };
        let counts = Scope::from(present).beside(client).and_then(|mut own| own.key_counts());
        let has_keys = counts.map_err(|error| error.to_string())?.iter().any(|(_, it)| *it > 0);
        if wanted.is_begun() || !has_keys {
            empty.push(name.clone());
        } else if must_be_empty {
            return Err(format!("the application {name} has data; {WITH_DATA}"));
        }
    }
    Ok(empty)
}

/// The applications that a restore has closed.
#[derive(Debug, Default)]
pub(super) struct Closed {
    workers: Vec<Worker>,
    /// The applications that existed before, and have not received any restored key.
    untouched: Vec<String>,
}

impl Closed {
    /// Closes applications of the target, and updates their ids in `plan`. An application that has
    /// received keys meanwhile stays open.
    ///
    /// # Errors
    /// An application cannot be closed; or it holds keys, and `must_be_empty` is set.
    pub(super) fn close(
        &mut self,
        client: &mut Client,
        plan: &mut Plan,
        names: &[String],
        restore_point: &RestorePoint,
        must_be_empty: bool,
    ) -> Result<(), String> {
        for wanted in plan.wanted.iter_mut().filter(|it| names.contains(&it.name)) {
            let name = &wanted.name;

            wanted.present = match self.take(client, name, restore_point) {
                Ok(closed) => Some(closed),
                Err(why) if why != Error::NotEmpty(name.clone()).to_string() => {
                    return Err(format!("nothing was restored: cannot close {name}: {why}"));
                }
                Err(why) if must_be_empty => return Err(format!("{why}; {WITH_DATA}")),
                Err(_) => Some(Admin::new(client).get_ready(name).map_err(|it| it.lines.concat())?),
            };
        }
        Ok(())
    }

    /// Closes an application, or takes over from an earlier restore that closed it. Returns the
    /// application with the id that gives this restore access.
    pub(super) fn take(
        &mut self,
        client: &mut Client,
        name: &str,
        restore_point: &RestorePoint,
    ) -> Result<Description, String> {
        let admin = &mut Admin::new(client);
        let failed = |answer: Answer| answer.lines.join("; ");
        let mut worker =
            Worker::begin(admin, name, &Task::Restore(restore_point.clone())).map_err(failed)?;
        if worker.progress.work.milestone == Milestone::Begun {
            self.untouched.push(name.to_owned());
        }
        worker.advance(admin).map_err(failed)?;
        let application = worker.target().clone();
        self.workers.push(worker);
        Ok(application)
    }

    /// Reopens the untouched applications after a restore that has stored nothing.
    pub(super) fn give_up(&self, client: &mut Client) {
        for worker in &self.workers {
            let is_untouched = self.untouched.contains(&worker.target().name);
            end(client, worker, is_untouched);
        }
    }

    /// Opens the applications, if all their keys were restored.
    pub(super) fn finish(&self, client: &mut Client, has_all_keys: bool) -> Status {
        let statuses = self.workers.iter().map(|worker| end(client, worker, has_all_keys));
        statuses.max().unwrap_or(Status::Done)
    }
}

/// Ends an application's restore task, which opens the application, but only if `may_open` is set.
/// Prints a message if the application stays closed.
fn end(client: &mut Client, worker: &Worker, may_open: bool) -> Status {
    let name = &worker.target().name;
    if !may_open {
        complain(&format!(
            "{name} stays closed, because it may lack keys; the same restore finishes it, and `kvclient app open {name}` opens it as it is"
        ));
        return Status::Refused;
    }
    if let Err(answer) = worker.end(&mut Admin::new(client)) {
        let why = answer.lines.join(" ");
        complain(&format!(
            "{name} may still be closed: {why}; `kvclient app open {name}` opens it"
        ));
        return answer.status;
    }
    if worker.progress.work.closed.is_empty() {
        complain(&format!(
            "note: {name} is closed, as it was; `kvclient app open {name}` opens it"
        ));
    }
    Status::Done
}
