//! `restore HISTORY`: finds the restore point for `--at`, and opens it as a backup (R136).
//!
//! A restore that resumes with `--from-part` gets the same restore point again, whatever `--at`
//! says. If a base (a full copy of the data) is damaged, an older base is used instead.

use std::io::{self, Write as _};
use std::sync::Arc;
use std::time::Duration;

use client::Interrupt;
use eviction::Databases;
use history::{Audit, Catalog, Fault, Folder, Plan, Search, Span, Store};
use indicatif::HumanDuration;
use terminal::exit_status::complain;
use terminal::{progress, show};

use super::request::{Backup, Request};
use crate::connections::clock::Clock;
use crate::formats::backup_contents::{Contents, SavedApplication};
use crate::histories::restore_point_source::{RestorePointSource, time_of_part};
use crate::histories::restore_point_store::Survey;
use crate::histories::times::Now;
use crate::sources::source::{Amount, Source};

/// The maximum number of time spans that a restore's message lists. `verify` lists all.
const SHOWN_SPAN_COUNT_MAX: usize = 10;

/// Finds the last restore point up to `--at`, checks its files, and prints its time. A resumed
/// restore uses the restore point that `--from-part` encodes, and a repeated one uses
/// `stored_time_ms`.
pub(super) fn open(
    request: &Request<'_>,
    folder: Arc<dyn Folder + Send + Sync>,
    stored_time_ms: Option<u64>,
    target_clock: Clock,
    interrupt: Interrupt,
) -> Result<Backup, String> {
    let Request { path, from_part, application, .. } = *request;

    // Use the target's clock, so that an age such as `10m` does not depend on this machine's clock.
    let now = Now::local().by(target_clock);
    let sign = progress::bar(progress::WAIT, "checking the history", None);
    sign.enable_steady_tick(Duration::from_millis(100));
    let at = stored_time_ms.map(|it| now.show(it)).or(request.selection.at.clone());
    let found = find(&*folder, &now, at.as_deref(), from_part).and_then(|(plan, notes)| {
        let survey = Survey::of(&*folder, &plan).map_err(|error| error.to_string())?;
        Ok((plan, survey, notes))
    });
    sign.finish_and_clear();
    let (plan, survey, notes) =
        found.map_err(|why| format!("nothing was restored from {}: {why}", path.display()))?;
    let time_ms = plan.restore_point.time_ms();
    let age = HumanDuration(Duration::from_millis(now.ms().saturating_sub(time_ms)));
    drop(writeln!(io::stderr(), "using the restore point {} ({age} ago)", now.show(time_ms)));
    let contents = survey.contents.clone();
    let left_out = Databases(plan.left_out);
    for note in notes.iter().chain(&left_out_caches(&contents, left_out, application)) {
        complain(&format!("note: {note}"));
    }
    let amount = Amount::Keys(survey.key_count_max);

    let read = Box::new(move |_| -> io::Result<Box<dyn Source>> {
        let folder = Arc::clone(&folder);
        let interrupt = interrupt.clone();
        Ok(Box::new(RestorePointSource::new(folder, plan.clone(), survey.clone(), interrupt)))
    });
    Ok(Backup { read, amount, contents, time_ms, left_out })
}

/// Returns the plan for the requested restore point, and notes about bad files that the restore
/// point does not need.
pub fn find(
    folder: &dyn Folder,
    now: &Now,
    at: Option<&str>,
    from_part: u64,
) -> Result<(Plan, Vec<String>), String> {
    let mut audit = Audit::begin(folder).map_err(|error| error.to_string())?;
    let mut time_ms = at
        .map(|text| now.parse(text))
        .transpose()
        .map_err(|why| format!("{why}\n{}", nearest_times(&audit.catalog, now, now.ms())))?;
    if from_part > 1 {
        time_ms = Some(time_of_part(from_part));
    }
    let stores = audit.stores();
    if time_ms.is_none() && stores.len() > 1 {
        let lines = stores.iter().map(|store| shown_store(store, now));
        return Err(format!(
            "it has restore points of {} stores, so --at must say which is meant:\n  {}",
            stores.len(),
            Vec::from_iter(lines).join("\n  ")
        ));
    }
    match audit.search(time_ms) {
        Search::Found(plan) if from_part <= 1 || Some(plan.restore_point.time_ms()) == time_ms => {
            let faults = audit
                .faults()
                .into_iter()
                .map(|it| format!("{it}. This restore point does not need it"));
            let mut notes: Vec<String> = faults.chain(foreign_files(&audit.catalog)).collect();
            let id = audit.store_of(plan.restore_point.increment);
            if let Some(store) = stores.iter().find(|it| stores.len() > 1 && Some(it.id) == id) {
                let store = shown_store(store, now);
                notes.push(format!(
                    "the history has several stores; this restore point is of {store}"
                ));
            }
            Ok((plan, notes))
        }
        Search::Doubtful(times_ms) => {
            let options = times_ms.iter().map(|time_ms| format!("--at {}", now.show(*time_ms)));
            Err(format!(
                "the store's clock has jumped, so this time may mean another instant than it seems. \
                 Name the restore point exactly: {}\n{}",
                Vec::from_iter(options).join(" or "),
                nearest_times(&audit.catalog, now, time_ms.unwrap_or(u64::MAX))
            ))
        }
        Search::Lost { faults, last_ms } => {
            let mut lines: Vec<String> = faults.iter().map(Fault::to_string).collect();
            lines.push(match last_ms.map(|it| now.show(it)) {
                Some(last) => {
                    format!("the last usable restore point is {last}: --at {last}")
                }
                None => "no earlier restore point is usable".to_owned(),
            });
            lines.push(nearest_times(&audit.catalog, now, time_ms.unwrap_or(u64::MAX)));
            Err(lines.join("\n"))
        }
        _ if from_part > 1 => Err(format!(
            "no restore point of this history has the part {from_part}; begin again without --from-part"
        )),
        _ => {
            let times = nearest_times(&audit.catalog, now, time_ms.unwrap_or(u64::MAX));
            let outside =
                time_ms.map(|it| format!("{} is outside the history, or in a gap\n", now.show(it)));
            Err(outside.unwrap_or_default() + &times)
        }
    }
}

/// Returns a line for each file that does not belong to the history.
pub fn foreign_files(catalog: &Catalog) -> impl Iterator<Item = String> {
    let line = |name: &String| {
        format!("{} is foreign: it is no file of this history", name.escape_debug())
    };
    catalog.foreign.iter().map(line)
}

/// Formats one of a history's stores as a line for the user.
pub fn shown_store(store: &Store, now: &Now) -> String {
    let first = now.show(store.first_ms);
    let last = now.show(store.last_ms);
    format!(
        "the store {:032x}, recorded from {first}; its newest restore point is --at {last}",
        store.id
    )
}

/// Formats a span of restore points as a line for the user.
pub fn shown_span(span: &Span, now: &Now) -> String {
    let count = show::number(span.count);
    format!(
        "restore points from {} to {}: {count}",
        now.show(span.first_ms),
        now.show(span.last_ms)
    )
}

/// Lists the times that can be restored. If there are many, lists those nearest to `time_ms`.
fn nearest_times(catalog: &Catalog, now: &Now, time_ms: u64) -> String {
    let spans = catalog.spans();
    if spans.is_empty() {
        return "the history has no restore point; its first one follows when a base is complete"
            .to_owned();
    }
    let next = spans.iter().position(|span| span.last_ms >= time_ms).unwrap_or(spans.len());
    let first_max = spans.len().saturating_sub(SHOWN_SPAN_COUNT_MAX);
    let first = next.saturating_sub(SHOWN_SPAN_COUNT_MAX / 2).min(first_max);
    let mut lines = vec!["the history has these times:".to_owned()];
    let shown = spans.iter().skip(first).take(SHOWN_SPAN_COUNT_MAX);
    lines.extend(shown.map(|span| format!("  {}", shown_span(span, now))));
    if first_max > 0 {
        lines.push("  and others, which `kvclient verify` lists".to_owned());
    }
    lines.join("\n")
}

/// Returns a line for each cache whose keys are `left_out` of a restore point. `only` limits the
/// lines to one application.
pub fn left_out_caches(
    contents: &Contents,
    left_out: Databases,
    only: Option<&str>,
) -> Vec<String> {
    const ADVICE: &str = "a recorder with --with-caches keeps those";
    let is_named = |database: &u8| left_out.has(*database) && contents.is_cache(*database);
    let mut lines = Vec::new();
    for SavedApplication { name, databases, .. } in &contents.applications {
        if only.is_none_or(|only| only == name) && databases.iter().any(is_named) {
            lines.push(format!(
                "this restore point has the settings of the cache {name}, but not its keys; {ADVICE}"
            ));
        }
    }
    for database in contents.plain.iter().filter(|it| only.is_none() && is_named(it)) {
        lines.push(format!(
            "this restore point lacks the keys of database {database}, which is a cache; {ADVICE}"
        ));
    }
    lines
}

/// Returns a line for each selected application and shared database whose keys are `left_out` of a
/// restore point, although it was not a cache at that time (R131).
///
/// The recorder marks such restore points as incomplete, but this can still happen: version 0.1.16
/// did not mark them, an older base may replace a damaged one, and the recorder learns which
/// databases are caches only after each restore point.
pub fn lacking(
    contents: &Contents,
    left_out: Databases,
    is_selected: impl Fn(u8) -> bool,
) -> Vec<String> {
    let is_lacking = |it: &u8| left_out.has(*it) && !contents.is_cache(*it) && is_selected(*it);
    let applications =
        contents.applications.iter().filter(|it| it.databases.iter().any(is_lacking));
    let applications = applications.map(|it| format!("the application {}", it.name));
    let plain =
        contents.plain.iter().filter(|it| is_lacking(it)).map(|it| format!("database {it}"));
    let line = |owner| {
        format!(
            "this restore point lacks the keys of {owner}, which the recorder took for a cache; --at chooses another restore point"
        )
    };
    applications.chain(plain).map(line).collect()
}
