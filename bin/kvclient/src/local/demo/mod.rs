//! `demo`: starts a separate cluster, causes failures, and shows that no data is lost.
//!
//! The cluster is always stopped at the end. After a success its folder is removed too. After a failure the logs stay until the
//! next demonstration in that folder.
//!
//! **Owns** the cluster and the clients of a demonstration.
//!
//! **May call** the commands of `local/`.

mod elastic;
mod load;

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use super::caller::{quoted, shown};
use super::command_line::{DemoKind, Wish};
use super::folder::{Name, SERVER_COUNT_MAX, cannot, make, remove, write};
use super::{Local, Result, binaries, cluster_state, picture, process, refused, say, up, verbs};
use load::{client, put, read_back, while_writing};

/// The entries of a demonstration's folder, apart from the servers' folders.
const ENTRIES: [&str; 7] = ["ecs", "bin", "port", "redis-port", "flags", "turn", "demo"];

/// How many keys are written before the first failure.
const KEY_COUNT: usize = 1000;

/// Runs a demonstration.
pub(super) fn run(local: &Local, kind: Option<DemoKind>) -> Result<()> {
    let began_at = Instant::now();
    // Silence the client's log: its errors are counted, and reported at the end.
    log::set_max_level(log::LevelFilter::Off);
    let local = &Local { port: local.port.or(Some(0)), ..local.clone() };
    take_folder(local)?;
    let shown = binaries::find(local, true).and_then(|binaries| match kind {
        None => show(local, &binaries),
        Some(DemoKind::Elastic) => elastic::show(local, &binaries),
    });
    if let Err(failure) = shown {
        local.wait.interrupt.clear();
        verbs::stop(local)?;
        return Err(failure);
    }
    tell(&format!("done in {} s", began_at.elapsed().as_secs()));
    clear(local)?;
    let up = if kind.is_some() { "up 3 --standby 3 --elastic" } else { "up" };
    say(&format!("{} starts a cluster like this that stays", local.caller.usual_command(up)));
    Ok(())
}

/// Prepares the folder for the demonstration. Files of an interrupted demonstration are removed. A folder with any other contents
/// is refused.
fn take_folder(local: &Local) -> Result<()> {
    let root = &local.folder.root;
    let dir = shown(root);
    if root.join("demo").exists() {
        if process::find(&local.folder, &Name::Ecs).is_some() {
            let down = local.caller.usual_command(&format!("down --dir {}", quoted(&dir)));
            return refused(format!("a demo runs in {dir}; {down} ends it"));
        }
        clear(local)?;
    }
    make(root)?;
    let mut entries = fs::read_dir(root).map_err(|error| cannot("read", root, &error))?;
    if entries.next().is_some() {
        return refused(format!(
            "{dir} is not empty, and the demo needs a new folder: name one with --dir"
        ));
    }
    write(&root.join("demo"), "")
}

/// Stops the processes of a demonstration, and removes its files.
fn clear(local: &Local) -> Result<()> {
    verbs::stop(local)?;
    let root = &local.folder.root;
    let servers = (1..=SERVER_COUNT_MAX).map(|number| number.to_string());
    for entry in ENTRIES.into_iter().map(str::to_owned).chain(servers) {
        let path = root.join(entry);
        if path.is_dir() {
            fs::remove_dir_all(&path).map_err(|error| cannot("remove", &path, &error))?;
        } else {
            remove(&path)?;
        }
    }
    // Ignore the error: the folder stays if it holds other files by now.
    fs::remove_dir(root).unwrap_or_default();
    Ok(())
}

/// Prints the heading of a step.
fn tell(heading: &str) {
    say(&format!("\n== {heading}"));
}

/// Runs the default demonstration: while a client writes, a server crashes, another joins, the ECS
/// is down for a time, and a server leaves.
fn show(local: &Local, binaries: &Path) -> Result<()> {
    tell("an ECS and three servers, from nothing");
    up::start_all(local, binaries, &Wish::default(), &mut Vec::new())?;
    cluster_state::wait(local, &[])?;
    picture::show(local);

    tell("1,000 keys, each on three disks before it is acknowledged");
    let mut client = client(local);
    let stored = (0..KEY_COUNT).filter(|number| put(&mut client, "key", *number)).count();
    say(&format!("{stored} writes, one after the other, are acknowledged"));
    read_back(local, "key", KEY_COUNT)?;

    tell("kill -9 of server 1 while a client writes on");
    let written = while_writing(local, || {
        local.wait.nap(Duration::from_secs(1))?;
        verbs::kill(local, &Name::Server(1))?;
        local.wait.nap(Duration::from_secs(4))
    })?;
    read_back(local, "key", KEY_COUNT)?;
    read_back(local, "live", written)?;

    tell("a fourth server joins while a client writes on");
    let written = while_writing(local, || verbs::add(local))?;
    read_back(local, "live", written)?;

    tell("server 1 comes back and takes its share again");
    verbs::restart(local, &Name::Server(1))?;

    tell("without the ECS reads and writes go on");
    verbs::kill(local, &Name::Ecs)?;
    let written = while_writing(local, || local.wait.nap(Duration::from_secs(2)))?;
    verbs::restart(local, &Name::Ecs)?;

    tell("server 2 leaves");
    verbs::remove(local, &Name::Server(2))?;
    read_back(local, "key", KEY_COUNT)?;
    read_back(local, "live", written)
}
