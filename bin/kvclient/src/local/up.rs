//! `up`: starts the processes of a cluster that are not running, and waits until every slot has its
//! copies.
//!
//! If a process fails to start, or a signal arrives, all newly started processes are stopped again.
//! If only the copying takes too long, the cluster keeps running.

use std::ffi::OsString;
use std::fs;
use std::path::Path;

use cluster::coordinator::GroupStatus;

use super::caller::shown;
use super::command_line::Wish;
use super::folder::{Name, SERVER_COUNT_MAX, make, write, write_flags};
use super::process::{end, find, lock};
use super::start::{spawn_word, start};
use super::verbs::prepare_next_server;
use super::{
    Failure, Local, Result, advice, binaries, cluster_state, complain, ecs_nodes, picture, say,
};
use terminal::exit_status::Status;
use terminal::show::count;

/// The default number of servers in a new cluster: one for each copy.
const SERVER_COUNT_USUAL: usize = 3;

/// The flags for `--elastic`: limits that a laptop can reach, and a cool-down of seconds.
const ELASTIC: &str =
    "--elastic on --scale-up-bytes 268435456 --scale-down-bytes 134217728 --cool-down-s 10";

/// Starts the cluster of the folder.
pub(super) fn run(local: &Local, wish: &Wish) -> Result<Status> {
    let folder = &local.folder;
    let before = folder.servers();
    let all_count = count_all(wish, before.len(), folder.standby_count())?;
    let nodes = folder.ecs_nodes();
    let is_up = nodes.iter().chain(&before).all(|name| find(folder, name).is_some());
    let ignored = advice::ignored_requests(local, wish);
    let say_ignored = || {
        if !ignored.is_empty() {
            say("\nNot changed:");
        }
        ignored.iter().for_each(|note| say(&format!("  {note}")));
    };
    if is_up && all_count <= before.len() && usize::from(wish.ecs.unwrap_or(1)) <= nodes.len() {
        say("already running:");
        let status = picture::status(local)?;
        say_ignored();
        return Ok(status);
    }
    let binaries = binaries::find(local, !is_up)?;
    let mut started = Vec::new();
    let outcome = start_all(local, &binaries, wish, &mut started);
    let outcome = outcome.and_then(|()| cluster_state::wait(local, &started));
    let outcome = outcome.inspect_err(|failure| stop_started(local, failure, &started))?;

    let server_count = folder.servers().len();
    let address = folder.list(&folder.ecs_nodes());
    let copies = count(outcome.replica_count.min(server_count), "server");
    say(&format!(
        "Ringcask runs: {} and the ECS at {address}; each write is on {copies} before it is acknowledged.",
        count(server_count, "server")
    ));
    picture::show(local);
    say(&format!("Data and logs are in {}.", shown(&folder.root)));
    show_pages(local, outcome.group.as_ref());
    advice::show_examples(local, &binaries);
    say_ignored();
    Ok(Status::Done)
}

/// Prints the addresses of the ECS's web pages. Only the leader's page shows the servers.
fn show_pages(local: &Local, group: Option<&GroupStatus>) {
    let (folder, leader) = (&local.folder, group.and_then(|group| group.leader.clone()));
    let mut nodes = folder.ecs_nodes();
    nodes.sort_by_key(|name| folder.address(name) != leader);
    let pages: Vec<_> = nodes.iter().filter_map(|name| page(&folder.log(name))).collect();
    if let Some((first, others)) = pages.split_first() {
        say(&format!("{first} shows the cluster in a browser."));
        if !others.is_empty() {
            say(&format!("When another node leads, its page does: {}", others.join(" ")));
        }
    }
}

/// Finds the address of an ECS's status page in its log.
fn page(log: &Path) -> Option<String> {
    let text = fs::read(log).ok()?;
    let text = String::from_utf8_lossy(&text);
    let mut addresses = text.lines().rev().filter_map(|line| line.split_once(" for browsers: "));
    addresses.next().map(|(_, address)| address.to_owned())
}

/// Returns how many servers the cluster should have, including those on standby. The folder
/// currently holds `all_count` servers, `standby_count` of them on standby.
fn count_all(wish: &Wish, all_count: usize, standby_count: usize) -> Result<usize> {
    // Without a number, the cluster keeps its servers.
    let on_ring = Some(all_count.saturating_sub(standby_count)).filter(|count| *count > 0);
    let on_ring = wish.count.map(usize::from).or(on_ring).unwrap_or(SERVER_COUNT_USUAL);
    let all = on_ring + usize::from(wish.standby);
    if all <= usize::from(SERVER_COUNT_MAX) {
        return Ok(all);
    }
    Err(Failure::Usage(format!("{all} servers are too many: at most {SERVER_COUNT_MAX}")))
}

/// Starts the ECS and the servers that do not run, and adds them to `started`.
pub(super) fn start_all(
    local: &Local,
    binaries: &Path,
    wish: &Wish,
    started: &mut Vec<Name>,
) -> Result<()> {
    let folder = &local.folder;
    let lock = lock(local)?;
    if !ecs_nodes::is_any_running(local) {
        prepare_ecs(local, binaries, wish)?;
    }
    (1..=wish.ecs.unwrap_or(0)).try_for_each(|number| make(&folder.home(&Name::Node(number))))?;
    start_missing(local, binaries, &folder.ecs_nodes(), started)?;
    make_servers(local, wish)?;
    let servers = folder.servers();
    start_missing(local, binaries, &servers, started)?;
    // Save the ports and flags for servers that are added later.
    if let Some(port) = local.port {
        write(&folder.root.join("port"), format!("{port}\n"))?;
    }
    if let Some(port) = local.redis_port {
        write(&folder.root.join("redis-port"), format!("{port}\n"))?;
    }
    if let Some(flags) = &local.flags {
        write_flags(&folder.root.join("flags"), flags)?;
    }
    drop(lock);
    let new_count = started.iter().filter(|name| !name.is_ecs()).count();
    let servers = count(servers.len(), "server");
    say(&format!(
        "the ECS and {servers} run ({new_count} started now); waiting until every slot has its copies ..."
    ));
    Ok(())
}

/// Starts each process in `names` that is not running, and adds it to `started`.
fn start_missing(
    local: &Local,
    binaries: &Path,
    names: &[Name],
    started: &mut Vec<Name>,
) -> Result<()> {
    for name in names.iter().filter(|name| find(&local.folder, name).is_none()) {
        start(local, binaries, name)?;
        started.push(name.clone());
    }
    Ok(())
}

/// Saves the settings of --elastic and --spawn, for an ECS that is about to start.
fn prepare_ecs(local: &Local, binaries: &Path, wish: &Wish) -> Result<()> {
    let home = local.folder.home(&Name::Ecs);
    make(&home)?;
    if wish.elastic || wish.spawn {
        write(&home.join("flags"), ELASTIC)?;
    }
    if wish.spawn {
        let flags = local.flags.as_deref().unwrap_or_default();
        write(&home.join("spawn"), spawn_command(binaries, flags))?;
    }
    Ok(())
}

/// Returns the command with which the ECS starts servers, each in its own folder and with these flags.
fn spawn_command(binaries: &Path, flags: &[OsString]) -> Vec<u8> {
    let first = spawn_word(binaries.join("kvserver").as_os_str());
    let own = b"--bootstrap {ecs} --standby --stay --address 127.0.0.1 --port 0 --dir {dir}/data";
    let words = [first, own.to_vec()].into_iter().chain(flags.iter().map(|flag| spawn_word(flag)));
    [words.collect::<Vec<_>>().join(&b' '), b"\n".to_vec()].concat()
}

/// Creates folders for the missing servers, and marks the last ones as standby servers if
/// `--standby` asks for more.
fn make_servers(local: &Local, wish: &Wish) -> Result<()> {
    let folder = &local.folder;
    let (all_count, standby_count) = (folder.servers().len(), folder.standby_count());
    let standby = usize::from(wish.standby).saturating_sub(standby_count);
    let missing = count_all(wish, all_count, standby_count)?.saturating_sub(all_count);
    for left in (1..=missing).rev() {
        let name = prepare_next_server(folder)?;
        if left <= standby {
            write(&folder.home(&name).join("standby"), "")?;
        }
    }
    Ok(())
}

/// Stops the processes that this command started, unless the only failure was slow copying.
fn stop_started(local: &Local, failure: &Failure, started: &[Name]) {
    if matches!(failure, Failure::Late(_)) || started.is_empty() {
        return;
    }
    say("stopping what was started ...");
    local.wait.interrupt.clear();
    let ended = lock(local).and_then(|_lock| {
        end(local, started)?;
        // Also stop the servers that the ECS has spawned, because nothing would restart them
        // without the ECS.
        let is_ecs_new = !ecs_nodes::is_any_running(local) && started.iter().any(Name::is_ecs);
        let spawned = if is_ecs_new { local.running_spawned() } else { Vec::new() };
        end(local, &spawned)
    });
    if let Err(Failure::Refused(message)) = ended {
        complain(&message);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cluster_keeps_its_server_count_unless_a_number_is_given() {
        let count = |count, standby, all_count, standby_count| {
            count_all(&Wish { count, standby, ..Wish::default() }, all_count, standby_count)
        };
        assert_eq!(count(None, 0, 0, 0), Ok(3));
        assert_eq!(count(None, 2, 0, 0), Ok(5));
        assert_eq!(count(None, 0, 7, 0), Ok(7));
        assert_eq!(count(None, 1, 4, 1), Ok(4), "the one on standby is there already");
        assert_eq!(count(Some(1), 1, 7, 0), Ok(2));
        assert_eq!(count(Some(32), 0, 0, 0), Ok(32));
        assert!(count(Some(32), 1, 0, 0).is_err());
    }

    #[test]
    fn the_spawn_command_quotes_each_flag_as_one_word() {
        let flags = ["--log-file", "it's mine"].map(OsString::from);
        let command = String::from_utf8(spawn_command(Path::new("/my bin"), &flags)).unwrap();
        assert!(command.starts_with("'/my bin/kvserver' --bootstrap {ecs} --standby "));
        assert!(command.ends_with(" --dir {dir}/data '--log-file' \"it's mine\"\n"), "{command}");
    }
}
