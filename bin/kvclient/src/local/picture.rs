//! Shows the state of the cluster: the processes as a table, the ring as a line of letters, and for
//! `status` the report of the ECS.

use cluster::coordinator::Status as ClusterStatus;
use terminal::answer::Answer;
use terminal::exit_status::Status;

use super::cluster_state::{ask, ecs_absence, entry};
use super::folder::Name;
use super::process::{find, is_paused};
use super::{Local, Result, ecs_nodes, refused, say};
use crate::cluster::ring::Ring;
use crate::cluster::table::{percent, table};
use crate::cluster::{ClusterArgs, Verb};
use crate::session::Session;

/// The number of letters in the line that shows the ring. Each stands for one 64th of the ring.
const RING_WIDTH: usize = 64;

/// Shows the processes, the ring, and the report of the ECS. Returns [`Status::Refused`] if nothing
/// runs.
pub(super) fn status(local: &Local) -> Result<Status> {
    let folder = &local.folder;
    let is_running = |name: &Name| find(folder, name).is_some();
    if !ecs_nodes::is_any_running(local) && !folder.servers().iter().any(is_running) {
        say("not running");
        return Ok(Status::Refused);
    }
    show(local);
    say("");
    if let Some(absence) = ecs_absence(local) {
        let remedy = ecs_nodes::remedy(local);
        say(&format!(
            "{absence}: reads and writes go on until a server fails, which nobody would replace; {remedy}"
        ));
        return Ok(Status::Done);
    }
    let answer = ask_ecs(local, Verb::Status { json: false })?;
    if answer.is_error {
        let log = folder.log(&Name::Ecs);
        return refused(format!("{}; its log is {}", answer.lines.join("\n"), log.display()));
    }
    answer.lines.iter().for_each(|line| say(line));
    answer.complaint.map_or(Ok(Status::Done), refused)
}

/// Runs a `kvclient cluster` command against the ECS of this folder.
pub(super) fn ask_ecs(local: &Local, verb: Verb) -> Result<Answer> {
    let ecs = ecs_nodes::list(local);
    if ecs.is_none() {
        return refused("the ECS has not written its address yet");
    }
    let mut session = Session::new(local.folder.addresses(), local.client_config(), None);
    Ok(crate::cluster::answer(&ClusterArgs { ecs, verb }, &mut session))
}

/// Shows every process, and the ring if the ECS answers.
pub(super) fn show(local: &Local) {
    let status =
        ecs_absence(local).is_none().then(|| ask::<ClusterStatus>(local, "status")).flatten();
    let names = [local.folder.ecs_nodes(), local.all_servers()].concat();
    let heads = ["<server", "<address", "<pid", "<state", ">share", ">primary", ">backup"];
    let rows = names.iter().map(|name| row(local, name, status.as_ref()));
    table(&heads, rows).iter().for_each(|line| say(&format!("  {line}")));
    if let Some(ring) = status.and_then(|_| ask::<Ring>(local, "ring")) {
        show_ring(local, &names, &ring);
    }
}

fn row(local: &Local, name: &Name, status: Option<&ClusterStatus>) -> Vec<String> {
    let process = find(&local.folder, name);
    let leader = status.and_then(|status| status.group.as_ref()?.leader.clone());
    let is_leader = *name != Name::Ecs && leader.is_some() && leader == local.folder.address(name);
    let state = match process {
        None => "not running",
        Some(pid) if is_paused(pid) => "paused",
        Some(_) if is_leader => "running (leader)",
        Some(_) => "running",
    };
    let none = || "-".to_owned();
    let address = local.folder.address(name).unwrap_or_else(none);
    let pid = process.map_or_else(none, |pid| pid.to_string());
    let mut row = vec![name.word(), address, pid, state.to_owned()];
    let found = status.and_then(|status| Some((status, entry(local, status, name)?)));
    match found {
        _ if name.is_ecs() => {}
        None => row.extend([none(), none(), none()]),
        Some((status, entry)) => row.extend([
            percent(entry.owned, status.slot_count.into()),
            entry.primary.to_string(),
            entry.backup.to_string(),
        ]),
    }
    row
}

/// Shows the owner of each part of the ring: `a` is server 1, `b` server 2 and so on; `1` is the
/// first server that the ECS started.
fn show_ring(local: &Local, names: &[Name], ring: &Ring) {
    let letter = |name: &Name| match name {
        Name::Server(number) => ('a'..='z').chain('A'..='Z').nth(usize::from(*number) - 1),
        Name::Spawned(_, name) => name.chars().next(),
        Name::Ecs | Name::Node(_) => None,
    };
    let of_slot = |slot: usize| {
        let owner = ring.owner(slot)?;
        letter(names.iter().find(|name| local.folder.address(name).as_deref() == Some(owner))?)
    };
    let cells = (0..RING_WIDTH).map(|cell| cell * usize::from(ring.slot_count) / RING_WIDTH);
    let line: String = cells.map(|slot| of_slot(slot).unwrap_or('?')).collect();
    let has_spawned = names.iter().any(|name| matches!(name, Name::Spawned(..)));
    let more = if has_spawned { "; 1 ...: started by the ECS" } else { "" };
    say(&format!("  the ring: 00 {line} ff   (a: server 1, b: server 2 ...{more})"));
}
