//! `restore --rewind`: restores an application into a sibling while the original keeps serving, and
//! then swaps the two (R159).

use std::thread;

use applications::{Description, Task, siblings};
use client::Client;
use serde_json::json;
use terminal::answer::{Answer, refused};
use terminal::confirmation::confirm;
use terminal::exit_status::Status;
use terminal::signals::Signals;

use super::request::Request;
use super::rewind_in_place;
use super::rewind_point::RewindPoint;
use crate::admin::connection::Admin;
use crate::admin::free_space;
use crate::admin::report::Report;
use crate::admin::worker::{Worker, check_exchangeable, excess_for, has_swapped};
use crate::preflight::admission::MEASURING_TIME;

/// Part of the error text when too few databases are free for a sibling.
const TOO_FEW_DATABASES: &str = "of the databases for applications are free";

/// The advice if the cluster has no space for a sibling.
const IN_PLACE_ADVICE: &str =
    "with --set-aside FILE the rewind needs no second copy, but clients wait until its end";

/// Rewinds an application to a backup's restore point. The caller prints the report, and then ends
/// its task.
pub fn run(
    admin: &mut Admin<'_>,
    request: &Request<'_>,
    signals: &Signals,
) -> Result<Report, Answer> {
    let Some(name) = request.application else {
        return Err(Answer::failed(
            Status::Usage,
            "--rewind needs --app, with the application's name",
        ));
    };
    let Some(present) = admin.find(name)? else {
        return Err(refused(format!(
            "there is no application {name} to rewind; without --rewind the restore adds it"
        )));
    };
    let point = RewindPoint::open(admin.client, request, &present)?;
    if let Some(file) = &request.selection.set_aside {
        return rewind_in_place::run(admin, &present, point, file, signals);
    }
    rewind_by_sibling(admin, &present, point, signals).map_err(|mut answer| {
        if answer.lines.concat().contains(TOO_FEW_DATABASES) {
            answer.lines.push(IN_PLACE_ADVICE.to_owned());
        }
        answer
    })
}

fn rewind_by_sibling(
    admin: &mut Admin<'_>,
    present: &Description,
    mut point: RewindPoint<'_>,
    signals: &Signals,
) -> Result<Report, Answer> {
    let name = &present.name;
    let time = point.time();
    let time_ms = point.backup.time_ms;
    let restore_point = point.request.restore_point_of(&point.backup);
    let (database_count, _) = signals.during(|| needed_count(admin, present, &mut point));
    let task = Task::Rewind { restore_point, database_count: database_count? };
    if !has_swapped(present, &task) {
        point.check_policy(present)?;
        let mut lines = Vec::from_iter(check_exchangeable(admin.client, present, &task)?);
        lines.push(format!(
            "{name} will be as it was at {time}. What has been written since will be only in a closed application beside it"
        ));
        if !point.request.selection.yes {
            confirm(&lines, &format!("This rewinds {name}."))?;
        }
    }
    let mut failure = None;
    let fill = |client: &mut Client, worker: &Worker| {
        failure = fill(client, present, point, worker.target())?;
        Ok(())
    };
    let (outcome, _) = signals.during(|| Worker::run(admin, name, &task, fill));
    let worker = outcome?;

    let sibling = &worker.target().name;
    let lines = vec![
        format!("{name} is as it was at {time}, and {sibling} has what was there"),
        format!("  `kvclient app swap {name} {sibling}` takes the rewind back"),
        format!("  `kvclient app remove {sibling}` deletes what was there"),
    ];
    let json = json!({ "name": name, "sibling": sibling, "moment": time, "moment_ms": time_ms });
    let mut report = Report::new(lines, json);
    report.notes.extend(worker.align_placements(admin).err().map(|answer| answer.lines.concat()));
    if worker.progress.application.is_closed {
        report.notes.push(format!("{name} is still closed; `kvclient app open {name}` opens it"));
    }
    Ok(Report { worker: Some(worker), failure, ..report })
}

/// Returns the minimum number of databases that the sibling needs. Finding out which databases
/// receive keys takes a pass over the backup, so that is done only if free databases are scarce
/// (R185).
fn needed_count(
    admin: &mut Admin<'_>,
    present: &Description,
    point: &mut RewindPoint<'_>,
) -> Result<usize, Answer> {
    let saved_count = point.saved.databases.len();
    let held = admin.list()?.into_iter().flat_map(|it| [it.databases, it.reserved]).flatten();
    let full_count = saved_count.max(present.databases.len());
    if saved_count > 1 && siblings::is_scarce(held, full_count) {
        return point.used_database_count(admin.client);
    }
    Ok(saved_count)
}

/// Stores the restore point in the sibling, and checks it against the application's limit.
fn fill(
    client: &mut Client,
    present: &Description,
    point: RewindPoint<'_>,
    sibling: &Description,
) -> Result<Option<Answer>, Answer> {
    let must_fit = point.must_fit(present);
    let failure = point.store(client, &sibling.clone().into()).map_err(|mut answer| {
        let shortage = free_space::shortage(&mut Admin::new(client), &sibling.name);
        answer.lines.extend(shortage.map(|why| format!("{why}; {IN_PLACE_ADVICE}")));
        answer
    })?;
    if !must_fit {
        return Ok(failure);
    }
    thread::sleep(MEASURING_TIME);
    let excess = excess_for(client, present, &sibling.name)?;
    excess.map_or(Ok(failure), |why| Err(refused(format!("{why}, and --accept-risks accepts it"))))
}
