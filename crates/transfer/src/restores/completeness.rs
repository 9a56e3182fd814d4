//! Refuses a restore before its first write, if any selected data would be left out.
//!
//! A backup's contents list its databases, but do not say which of them hold keys. So the backup is
//! read an extra time if a selected database has no destination in the target.

use std::io;

use client::Client;
use redis::indexes::SavedIndex;
use terminal::exit_status::complain;
use terminal::signals::Signals;

use super::history_point;
use super::plan::Plan;
use super::request::{Backup, Pass, Request};
use super::selection::Selected;
use crate::connections::clock::Clock;
use crate::keys::entry::{End, Found};
use crate::sources::source::Source as _;

/// Checks that everything the request selects from a backup has a destination in the target.
///
/// # Errors
/// What would be left out, and the options that help.
pub(super) fn check(
    client: &mut Client,
    request: &Request<'_>,
    backup: &mut Backup,
    plan: &Plan,
    signals: &Signals,
) -> Result<(), String> {
    let selection = &request.selection;
    let mut plan = plan.clone();
    plan.route_present(selection, |_| true);
    let is_selected = |database| plan.selects(database, selection);
    let mut lines = history_point::lacking(&backup.contents, backup.left_out, is_selected);
    if selection.accept_risks {
        // Still warn, because `--accept-risks` may have been given for another risk.
        lines.iter().for_each(|line| complain(&format!("warning: {line}")));
        return Ok(());
    }
    if !plan.refusals.is_empty() {
        // Handle signals here: a history's restore point is built in temporary stores, which must
        // be removed after an interruption.
        let keys = signals.finish(|| refused_keys(client, request, backup, &plan));
        let keys = keys.map_err(|error| request.unreadable(&error))?;
        let all = keys.into_iter().chain(refused_indexes(request, &plan));
        lines.extend(all.map(|what| format!("it would leave out {what}")));
    }
    if lines.is_empty() {
        return Ok(());
    }
    Err(format!("nothing was restored: {}\n--accept-risks restores the rest", lines.join("\n")))
}

/// Reads the backup, and returns a line for each database that has selected keys but no route.
fn refused_keys(
    client: &mut Client,
    request: &Request<'_>,
    backup: &mut Backup,
    plan: &Plan,
) -> io::Result<Vec<String>> {
    let interrupt = client.config().interrupt.clone().unwrap_or_default();
    let mut keys = Selected::new((backup.read)(Pass::Measuring)?, &request.selection, plan);
    keys.set_target_time(End::now_on(Clock::beside(client)));
    while !matches!(keys.next()?, Found::End | Found::Hopeless(_)) {
        if interrupt.is_raised() {
            return Err(io::Error::other("interrupted"));
        }
    }
    Ok(keys.refused())
}

/// Returns a line for each index of an application whose database has no route.
fn refused_indexes(request: &Request<'_>, plan: &Plan) -> Vec<String> {
    // A restore of a prefix restores only keys, and no indexes.
    if request.selection.prefix.is_some() {
        return Vec::new();
    }
    let mut lines = Vec::new();
    for saved in plan.wanted.iter().map(|wanted| &wanted.saved) {
        for index in saved.libraries.iter().filter_map(|source| SavedIndex::in_source(source)) {
            let stored = saved.databases.get(usize::from(index.database));
            if let Some(why) = stored.and_then(|database| plan.refusals.get(database)) {
                lines.push(format!("the index {} {why}", index.name.escape_ascii()));
            }
        }
    }
    lines
}
