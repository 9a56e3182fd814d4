//! `restore --rewind`: restores an application into a sibling while it serves, and swaps (R159).

use std::{io, thread};

use applications::Task;
use client::Client;
use serde_json::json;
use terminal::exit_status::{Status, complain};
use terminal::signals::Signals;
use transfer::connections::scope::Scope;
use transfer::formats::backup_contents::SavedApplication;
use transfer::histories::times::Now;
use transfer::preflight::admission::MEASURING_TIME;
use transfer::writer::store::{Rules, store_all};

use super::restore_backup::{Backup, Pass, Request};
use super::restore_plan::{Plan, Wanted};
use super::selection::Selected;
use crate::answer::Answer;
use crate::app::admin::Admin;
use crate::app::report::Report;
use crate::app::worker::{Worker, check_exchangeable, excess_for, has_swapped};
use crate::app::{conclude, refused};
use crate::cluster::confirmation::confirm;

/// Makes an application what it was at the moment of a backup.
pub(super) fn run(
    client: &mut Client,
    request: &Request<'_>,
    signals: &Signals,
) -> io::Result<Status> {
    let admin = &mut Admin::new(client);
    let outcome = rewind(admin, request, signals);
    conclude(admin, outcome, request.selection.json)
}

fn rewind(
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
    let present = [present];
    let mut backup = request.open(admin.client, &present).map_err(refused)?;
    let plan = Plan::new(backup.contents.clone(), Some(name), &request.selection, &present);
    let mut plan = plan.map_err(|why| refused(format!("nothing was restored: {why}")))?;
    let Some(Wanted { saved, .. }) = plan.wanted.pop() else { unreachable!("{name} is wanted") };
    if saved.databases.iter().any(|database| backup.left_out.has(*database)) {
        return Err(refused(format!(
            "nothing was restored: this moment lacks the keys of {name}, so a rewind would empty it"
        )));
    }

    let time = Now::local().show(backup.time_ms);
    let moment = request.moment_of(&backup);
    let task = Task::Rewind { moment, database_count: saved.databases.len() };
    let [present] = &present;
    let accepts_risks = request.selection.accept_risks;
    if !has_swapped(present, &task) {
        if saved.policy.protects_more_than(present.rule.policy) && !accepts_risks {
            return Err(refused(format!(
                "nothing was restored: {name} had the policy {}, and {} may evict keys that it kept; change that with `kvclient app set {name} --policy`, or add --accept-risks",
                saved.policy.name(),
                present.rule.policy.name()
            )));
        }
        let mut lines = Vec::from_iter(check_exchangeable(admin.client, present, &task)?);
        lines.push(format!(
            "{name} will be as it was at {time}. What has been written since will be only in a closed application beside it"
        ));
        if !request.selection.yes {
            confirm(&lines, &format!("This rewinds {name}."))?;
        }
    }
    // Data that had overshot its limit comes back under the same limit, and a cache may lose keys.
    let must_fit =
        saved.len_max != present.rule.len_max && !present.is_disposable() && !accepts_risks;
    let fill = |client: &mut Client, worker: &Worker| {
        fill(client, request, &mut backup, plan, saved, worker.target().clone().into())?;
        if !must_fit {
            return Ok(());
        }
        thread::sleep(MEASURING_TIME);
        let excess = excess_for(client, present, &worker.target().name)?;
        excess.map_or(Ok(()), |why| Err(refused(format!("{why}, and --accept-risks accepts it"))))
    };
    let (outcome, _) = signals.during(|| Worker::run(admin, name, &task, fill));
    let worker = outcome?;

    let sibling = &worker.target().name;
    let lines = vec![
        format!("{name} is as it was at {time}, and {sibling} has what was there"),
        format!("  `kvclient app swap {name} {sibling}` takes the rewind back"),
        format!("  `kvclient app remove {sibling}` deletes what was there"),
    ];
    let json =
        json!({ "name": name, "sibling": sibling, "moment": time, "moment_ms": backup.time_ms });
    let mut report = Report::new(lines, json);
    if worker.progress.application.is_closed {
        report.notes.push(format!("{name} is still closed; `kvclient app open {name}` opens it"));
    }
    Ok(Report { worker: Some(worker), ..report })
}

/// Stores the keys and libraries of a saved application in the sibling.
fn fill(
    client: &mut Client,
    request: &Request<'_>,
    backup: &mut Backup,
    mut plan: Plan,
    saved: SavedApplication,
    sibling: Scope,
) -> Result<(), Answer> {
    let source =
        (backup.read)(Pass::Storing).map_err(|error| refused(request.unreadable(&error)))?;
    plan.route(&saved, &sibling, &request.selection);
    let rules = Rules::for_sibling(client, &sibling, plan.routes.clone(), saved.libraries);
    let source = Box::new(Selected::new(source, &request.selection, &plan));
    let summary = store_all(client, source, backup.amount, request.path, rules)
        .map_err(|status| Answer::failed(status, "not all keys could be restored"))?;
    complain(&format!("note: {summary}"));
    Ok(())
}
