//! The `local` commands that act on a single process, and `down`.

use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::Command;
use std::slice::from_ref;

use rustix::process::{Pid, Signal};

use super::caller::shown;
use super::cluster_state::{self, COPIES_MAX};
use super::folder::{Folder, Name, SERVER_COUNT_MAX, cannot, make, remove as remove_file, write};
use super::process::{end, find, lock, signal, wait_ended};
use super::start::{not_running, start};
use super::{Failure, Local, Result, binaries, ecs_nodes, picture, refused, say};
use crate::cluster::Verb;

/// The number of lines that `logs` shows, for all logs together.
const LOG_LINE_COUNT: usize = 60;

/// Checks that a process was ever started in this folder. Returns the name under which the folder
/// knows the process.
fn check_known(local: &Local, name: &Name) -> Result<Name> {
    let is_single = local.folder.ecs_nodes() == [Name::Ecs];
    match name {
        Name::Ecs if !is_single => {
            return Err(Failure::Usage("the ECS has several nodes: name one, as in ecs 1".into()));
        }
        Name::Node(1) if is_single && local.folder.has(name) => return Ok(Name::Ecs),
        _ if local.folder.has(name) => return Ok(name.clone()),
        _ => {}
    }
    let (dir, status) = (shown(&local.folder.root), local.caller.command("status"));
    refused(format!("{dir} has no {name}; {status} lists what it has"))
}

/// Kills a process, as in a crash.
pub(super) fn kill(local: &Local, name: &Name) -> Result<()> {
    let pid = send(local, name, Signal::KILL)?;
    wait_ended(local, name)?;
    let restart = local.caller.command(&format!("restart {}", name.word()));
    say(&format!("killed {name} (pid {pid}); {restart} starts it again"));
    Ok(())
}

/// Pauses a process.
pub(super) fn pause(local: &Local, name: &Name) -> Result<()> {
    let pid = send(local, name, Signal::STOP)?;
    let resume = local.caller.command(&format!("resume {}", name.word()));
    say(&format!("paused {name} (pid {pid}); {resume} continues it"));
    Ok(())
}

/// Continues a paused process.
pub(super) fn resume(local: &Local, name: &Name) -> Result<()> {
    let pid = send(local, name, Signal::CONT)?;
    say(&format!("{name} (pid {pid}) runs again"));
    Ok(())
}

fn send(local: &Local, name: &Name, what: Signal) -> Result<Pid> {
    check_known(local, name)?;
    let pid = signal(&local.folder, name, what)?;
    pid.ok_or_else(|| Failure::Refused(format!("{name} does not run")))
}

/// Restarts a process, or starts it if it does not run.
pub(super) fn restart(local: &Local, name: &Name) -> Result<()> {
    let name = &check_known(local, name)?;
    // `find` also checks the flags, before the running server is stopped.
    let binaries = binaries::find(local, false)?;
    let lock = lock(local)?;
    end(local, from_ref(name))?;
    let address = start(local, &binaries, name)?;
    drop(lock);
    if let Some(absence) = name.is_ecs().then(|| cluster_state::ecs_absence(local)).flatten() {
        if find(&local.folder, name).is_none() {
            return Err(not_running(local, name, "has ended"));
        }
        say(&format!("{name} runs at {address}, but {absence}; {}", ecs_nodes::remedy(local)));
        return Ok(());
    }
    say(&format!("{name} runs at {address}; waiting until every slot has its copies ..."));
    cluster_state::wait(local, from_ref(name))?;
    picture::show(local);
    Ok(())
}

/// Starts one more server, which joins the ring.
pub(super) fn add(local: &Local) -> Result<()> {
    let folder = &local.folder;
    if let Some(absence) = cluster_state::ecs_absence(local) {
        let up = local.caller.command("up");
        return refused(format!("{absence}; {up} starts the cluster"));
    }
    let binaries = binaries::find(local, false)?;
    let lock = lock(local)?;
    let name = prepare_next_server(folder)?;
    let address = start(local, &binaries, &name).inspect_err(|_| {
        // Mark the server as left, so that `up` does not count it, and the next `add` tries it
        // again.
        drop(write(&folder.home(&name).join("left"), ""));
    })?;
    drop(lock);
    say(&format!("{name} runs at {address} and joins the ring ..."));
    cluster_state::wait(local, &[name])?;
    picture::show(local);
    Ok(())
}

/// Prepares a folder for the next server. A new server gets the flags of the last `up`, or else
/// those of server 1.
pub(super) fn prepare_next_server(folder: &Folder) -> Result<Name> {
    let full = || Failure::Refused(format!("there are {SERVER_COUNT_MAX} servers already"));
    let name = folder.next_server().ok_or_else(full)?;
    let home = folder.home(&name);
    if !folder.has(&name) {
        make(&home)?;
        let places = [folder.root.clone(), folder.home(&Name::Server(1))];
        let flags = places.map(|place| place.join("flags")).into_iter().find(|path| path.exists());
        if let Some(flags) = flags {
            std::fs::copy(&flags, home.join("flags"))
                .map_err(|error| cannot("copy", &flags, &error))?;
        }
    }
    remove_file(&home.join("left"))?;
    remove_file(&home.join("standby"))?;
    Ok(name)
}

/// Makes a server hand over its slots, leave the ring, and exit.
pub(super) fn remove(local: &Local, name: &Name) -> Result<()> {
    let folder = &local.folder;
    check_known(local, name)?;
    if find(folder, name).is_none() {
        return refused(format!(
            "{name} does not run, so it cannot hand over: restart it first, or leave it to the ECS, which replaces it after ten seconds"
        ));
    }
    if let Some(absence) = cluster_state::ecs_absence(local) {
        let remedy = ecs_nodes::remedy(local);
        return refused(format!("{absence}, and it decides who leaves; {remedy}"));
    }
    let server = folder.address(name).unwrap_or_default();
    let answer = picture::ask_ecs(local, Verb::Leave { yes: false, server })?;
    if answer.is_error {
        return refused(format!("{}; {name} stays", answer.lines.join("\n")));
    }
    say(&format!("{name} hands over what it has ..."));
    let is_empty = cluster_state::until(local, |status| {
        let entry = cluster_state::entry(local, status, name);
        entry.is_none_or(|it| it.owned + it.primary + it.backup + it.learner == 0).then_some(())
    })?;
    if is_empty.is_none() {
        let (seconds, more) = (COPIES_MAX.as_secs(), local.caller.command("status"));
        return refused(format!("after {seconds} s {name} still has slots; {more} shows more"));
    }
    let lock = lock(local)?;
    end(local, from_ref(name))?;
    write(&folder.home(name).join("left"), "")?;
    drop(lock);
    cluster_state::wait(local, &[])?;
    say(&format!("{name} has left and ended; {} brings it back", local.caller.command("add")));
    picture::show(local);
    Ok(())
}

/// Replaces this process with `tail` to show the last lines of the logs. Returns only if that fails.
pub(super) fn logs(local: &Local, name: Option<&Name>, follow: bool) -> Result<()> {
    let names = match name {
        Some(Name::Ecs) if local.folder.has(&Name::Ecs) => local.folder.ecs_nodes(),
        Some(name) => vec![check_known(local, name)?],
        None => [local.folder.ecs_nodes(), local.folder.servers()].concat(),
    };
    let logs = names.iter().map(|name| local.folder.log(name));
    let logs: Vec<PathBuf> = logs.filter(|log| log.is_file()).collect();
    let Some(count) = LOG_LINE_COUNT.checked_div(logs.len()) else {
        let dir = local.folder.root.display();
        return refused(format!("{dir} has no log: no cluster was started there"));
    };
    let mut tail = Command::new("tail");
    tail.args(["-n", &count.to_string()]).args(follow.then_some("-f")).args(logs);
    refused(format!("cannot start tail: {}", tail.exec()))
}

/// Stops all processes, and reports how many were running.
pub(super) fn down(local: &Local) -> Result<()> {
    match stop(local)? {
        0 => say("not running"),
        count => {
            let processes = if count == 1 { "process" } else { "processes" };
            let dir = shown(&local.folder.root);
            say(&format!("stopped {count} {processes}; the data stays in {dir}"));
        }
    }
    Ok(())
}

/// Stops all processes. Returns how many were running.
pub(super) fn stop(local: &Local) -> Result<usize> {
    let nodes = local.folder.ecs_nodes();
    if !nodes.iter().any(|name| local.folder.has(name)) {
        return Ok(0);
    }
    let _lock = lock(local)?;
    let end_ecs = || end(local, &nodes);
    // Stop the ECS last, so that the servers keep their connection to it while they stop. But with
    // `--spawn`, stop the ECS first, because it would start servers again.
    let is_spawning = local.folder.is_marked(&Name::Ecs, "spawn");
    let first = if is_spawning { end_ecs()? } else { Vec::new() };
    let servers = end(local, &local.all_servers())?;
    Ok(first.len() + servers.len() + end_ecs()?.len())
}
