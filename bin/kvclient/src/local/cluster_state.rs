//! Asks the ECS for the state of the cluster, and waits until every slot has all its copies.

use std::time::{Duration, Instant};

use cluster::Standing;
use cluster::coordinator::{ServerStatus, Status};
use serde::de::DeserializeOwned;

use super::folder::Name;
use super::process::{find, is_paused};
use super::start::not_running;
use super::{Failure, Local, Result, ecs_nodes, say};
use terminal::show;

/// How long copying may take.
pub(super) const COPIES_MAX: Duration = Duration::from_secs(300);

/// The time between two progress messages.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

/// Sends a request to this folder's ECS, if it runs, and parses the JSON reply.
pub(super) fn ask<T: DeserializeOwned>(local: &Local, line: &str) -> Option<T> {
    ecs_nodes::request(local, ecs_nodes::list(local)?, line)
}

/// Returns why the ECS cannot make decisions, if too few of its processes run.
pub(super) fn ecs_absence(local: &Local) -> Option<&'static str> {
    let is_single = local.folder.ecs_nodes() == [Name::Ecs];
    if ecs_nodes::awake(local).is_empty() {
        return Some("the ECS does not run");
    }
    (!is_single && !ecs_nodes::has_majority(local)).then_some("the ECS has no majority")
}

/// Returns a server's entry in the cluster's status.
pub(super) fn entry<'a>(
    local: &Local,
    status: &'a Status,
    name: &Name,
) -> Option<&'a ServerStatus> {
    let address = local.folder.address(name)?;
    // Another server may have had this address before, so prefer the entry of a server that the ECS
    // sees.
    let entries = status.servers.iter().filter(|server| server.address == address);
    entries.max_by_key(|server| server.is_seen)
}

/// Returns whether the cluster has settled: all slots have their copies, every running server is
/// connected and owns its part of the ring, and all ECS nodes have joined. A new ECS lets no server
/// leave before the cluster has settled.
pub(super) fn is_settled(local: &Local, status: &Status) -> bool {
    let is_running =
        |name: &Name| find(&local.folder, name).is_some_and(|process| !is_paused(process));
    let has_share = |name: &Name| {
        entry(local, status, name).is_some_and(|entry| {
            entry.is_seen && (entry.standing == Standing::Standby || entry.owned > 0)
        })
    };
    status.slots.complete == usize::from(status.slot_count)
        && status.moves.is_empty()
        && ecs_nodes::is_settled(local, status.group.as_ref())
        && local.folder.servers().iter().all(|name| !is_running(name) || has_share(name))
}

/// Polls the status until `found` returns a value. Returns `None` after [`COPIES_MAX`].
pub(super) fn until<T>(
    local: &Local,
    mut found: impl FnMut(&Status) -> Option<T>,
) -> Result<Option<T>> {
    local.wait.until(COPIES_MAX, || found(&ask::<Status>(local, "status")?))
}

/// Waits until every slot has its copies, and reports the progress.
///
/// # Errors
/// Fails if one of the processes in `started` exits, or if copying the slots takes too long.
pub(super) fn wait(local: &Local, started: &[Name]) -> Result<Status> {
    let mut reported_at = Instant::now();
    let mut progress = "the ECS has not answered".to_owned();
    let outcome = local.wait.until(COPIES_MAX, || {
        let status = ask::<Status>(local, "status");
        let is_settled = status.as_ref().is_some_and(|status| is_settled(local, status));
        // Check the processes after fetching the status, because the cluster can look settled even
        // though one has exited.
        let is_gone = |name: &&Name| find(&local.folder, name).is_none();
        if let Some(ended) = started.iter().find(is_gone) {
            return Some(Err(not_running(local, ended, "has ended")));
        }
        if let Some(status) = status {
            if is_settled {
                return Some(Ok(status));
            }
            let (complete, all) = (status.slots.complete, show::count(status.slot_count, "slot"));
            progress = format!("copying data: {} of {all} have all copies", show::number(complete));
            if !ecs_nodes::is_settled(local, status.group.as_ref()) {
                progress += "; nodes of the ECS are joining";
            }
        }
        if reported_at.elapsed() >= PROGRESS_INTERVAL {
            reported_at = Instant::now();
            say(&format!("  {progress} ..."));
        }
        None
    })?;
    outcome.unwrap_or_else(|| {
        let (seconds, more) = (COPIES_MAX.as_secs(), local.caller.command("status"));
        Err(Failure::Late(format!("after {seconds} s: {progress}; {more} shows more")))
    })
}
