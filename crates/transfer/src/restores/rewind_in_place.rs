//! `restore --rewind --set-aside`: rewinds an application in place, for when there is no space for
//! a sibling (R185).
//!
//! ```text
//! read the backup ─▶ close ─▶ save the application to the file ─▶ begin a restore ─▶ flush ─▶ store ─▶ open
//! ```
//!
//! No key is deleted before the file is synced, and no file is ever overwritten. The restore task
//! in the application's entry names the file. So a repeated command knows that the file is
//! complete, and does not save what is left after the flush (R160).

use std::io;
use std::path::Path;

use applications::{Description, Task};
use serde_json::json;
use terminal::answer::{Answer, refused};
use terminal::confirmation::confirm;
use terminal::exit_status::Status;
use terminal::signals::Signals;

use super::rewind_point::RewindPoint;
use crate::admin::connection::Admin;
use crate::admin::report::Report;
use crate::admin::worker::{Worker, check_exchangeable};
use crate::backups::pull::{self, Confirming};
use crate::sources::cluster::pulled_copy::{Extent, PulledCopy};

/// Saves the `present` application to `file`, and replaces its data with the restore point's.
pub(super) fn run(
    admin: &mut Admin<'_>,
    present: &Description,
    mut point: RewindPoint<'_>,
    file: &Path,
    signals: &Signals,
) -> Result<Report, Answer> {
    let name = &present.name;
    let time = point.time();
    let time_ms = point.backup.time_ms;
    let shown = file.display();
    let restore_point = point.request.restore_point_of(&point.backup);
    let is_repeated = present.work.as_ref().is_some_and(|(_, work)| {
        matches!(&work.task, Task::Restore(it) if it.time_ms == time_ms && it.options == restore_point.options)
    });
    let task = Task::Restore(restore_point);
    if !is_repeated {
        signals.during(|| check(admin, present, &mut point, &task, file)).0?;
    }
    if !is_repeated && !point.request.selection.yes {
        let line = format!(
            "{name} will be as it was at {time}, and is closed until then. What has been written since will be only in {shown}"
        );
        confirm(&[line], &format!("This rewinds {name}."))?;
    }

    let rewind = || {
        let worker = if is_repeated {
            Worker::begin(admin, name, &task)?
        } else {
            set_aside(admin, present, &task, file)?
        };
        let failure = replace(admin, worker, point).map_err(|mut answer| {
            answer.lines.push(format!(
                "{name} may be closed and lack keys, and {shown} has what was there; the same command finishes the rewind"
            ));
            answer
        })?;
        if !present.is_closed {
            open(admin, name)?;
        }
        Ok::<_, Answer>(failure)
    };
    let failure = signals.during(rewind).0?;

    let lines = vec![
        format!("{name} is as it was at {time}, and {shown} has what was there"),
        format!("  a rewind to {shown} takes this one back"),
    ];
    let json =
        json!({ "name": name, "file": shown.to_string(), "moment": time, "moment_ms": time_ms });
    let mut report = Report::new(lines, json);
    if !file.exists() {
        report.notes.push(format!("{shown} is no longer there; only it can take this rewind back"));
    }
    if present.is_closed {
        report.notes.push(format!("{name} is still closed; `kvclient app open {name}` opens it"));
    }
    Ok(Report { failure, ..report })
}

/// Checks in advance for everything that would otherwise fail after the keys are deleted.
fn check(
    admin: &mut Admin<'_>,
    present: &Description,
    point: &mut RewindPoint<'_>,
    task: &Task,
    file: &Path,
) -> Result<(), Answer> {
    let name = &present.name;
    let nothing = |why: String| Err(refused(format!("nothing was restored: {why}")));
    if let Some(why) = present.busy() {
        return Err(refused(why.to_string()));
    }
    if file == Path::new("-") || file.symlink_metadata().is_ok() {
        return nothing(format!(
            "--set-aside needs a new file, which {} is not; choose another name",
            file.display()
        ));
    }
    point.check_policy(present)?;
    let has_adopted = check_exchangeable(admin.client, present, task)?.is_some();
    if has_adopted && !point.request.selection.accept_risks {
        return nothing(format!(
            "{name} has adopted databases, whose clients without an application cannot be closed and may lose writes; stop those, and add --accept-risks"
        ));
    }
    let saved_len_max = point.saved.len_max;
    let len_max = present.rule.len_max;
    let is_limit_lower = len_max > 0 && (saved_len_max == 0 || len_max < saved_len_max);
    if is_limit_lower && point.must_fit(present) {
        return nothing(format!(
            "{name} has a lower limit than it had; raise it with `kvclient app set {name} --maxmemory`, or add --accept-risks"
        ));
    }
    let count = point.used_database_count(admin.client)?;
    if count > present.databases.len() {
        return nothing(format!(
            "{name} had data in {count} databases; `kvclient app set {name} --databases {count}` adds the missing ones"
        ));
    }
    Ok(())
}

/// Closes the application, saves it to `file`, and begins the restore task. If this fails, no key
/// has been deleted.
fn set_aside(
    admin: &mut Admin<'_>,
    present: &Description,
    task: &Task,
    file: &Path,
) -> Result<Worker, Answer> {
    let name = &present.name;
    if let Some(failure) = admin.change(&["CLOSE", name])? {
        return Err(undo_closing(admin, present, failure));
    }
    // Compare the application's id before the save and after the task has begun. Each closing
    // changes the id, so an equal id proves that the application stayed closed. Once the task has
    // begun, opening changes the id too, which stops the flush.
    let begun = save(admin, name, file).and_then(|id| Ok((id, Worker::begin(admin, name, task)?)));
    let (closed_id, worker) = begun.map_err(|answer| undo_closing(admin, present, answer))?;
    let application = &worker.progress.application;
    if !application.is_closed || application.id != closed_id {
        let why = format!("{name} was opened meanwhile, so {} may lack writes", file.display());
        return Err(worker.give_up(admin, refused(why)));
    }
    Ok(worker)
}

/// Reopens an application that was open, after a `failure` before the flush. Returns the failure,
/// with advice if the application may stay closed.
fn undo_closing(admin: &mut Admin<'_>, present: &Description, mut failure: Answer) -> Answer {
    let name = &present.name;
    if present.is_closed {
        return failure;
    }
    // Do not reopen the application: a request with an unknown outcome may still be executed
    // afterwards.
    if failure.status == Status::Unknown {
        failure.lines.push(may_be_closed(name));
        return failure;
    }
    let opened = admin.despite_interrupt(|admin| match admin.find(name) {
        // The application may be open already, because a server usually reverts a closing that the
        // other servers have not confirmed.
        Ok(Some(found)) if !found.is_closed => Ok(()),
        _ => open(admin, name),
    });
    failure.lines.extend(opened.err().into_iter().flat_map(|it| it.lines));
    failure
}

/// Saves a closed application to a file. Returns the application's id from before the save.
fn save(admin: &mut Admin<'_>, name: &str, file: &Path) -> Result<u64, Answer> {
    let id = admin.get_ready(name)?.id;
    let copy = PulledCopy::open_at_once(admin.client, Extent::Application(name));
    let pulled =
        copy.map_err(io::Error::other).and_then(|copy| pull::replace_file(copy, file, &[]));
    if pull::report(pulled, &file.display().to_string(), Confirming::Later) != Status::Done {
        return Err(refused(format!("nothing was restored, because {name} could not be saved")));
    }
    Ok(id)
}

/// Replaces the data of an application that has been saved to a file, and ends the restore task.
/// `Ok(Some(_))` is a failure despite which all keys are stored.
fn replace(
    admin: &mut Admin<'_>,
    mut worker: Worker,
    point: RewindPoint<'_>,
) -> Result<Option<Answer>, Answer> {
    worker.flush_target(admin)?;
    worker.advance(admin)?;
    let failure = point.store(admin.client, &worker.own_scope())?;
    worker.end(admin)?;
    Ok(failure)
}

fn open(admin: &mut Admin<'_>, name: &str) -> Result<(), Answer> {
    let opened = admin.change(&["OPEN", name]).and_then(|failure| failure.map_or(Ok(()), Err));
    opened.map_err(|mut answer| {
        answer.lines.push(may_be_closed(name));
        answer
    })
}

fn may_be_closed(name: &str) -> String {
    format!("{name} may still be closed; `kvclient app open {name}` opens it")
}
