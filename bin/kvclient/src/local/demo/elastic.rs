//! The demonstration of elastic scaling. It writes large values and deletes them again, while the
//! ECS adds and removes servers to match.

use std::fs;
use std::path::Path;
use std::thread::{self, JoinHandle};
use std::time::Instant;

use cluster::Standing;
use cluster::coordinator::Status;

use super::super::cluster_state::{self, COPIES_MAX};
use super::super::command_line::Wish;
use super::super::folder::Name;
use super::super::{Failure, Local, Result, refused, say, up};
use super::load::{client, read_back, while_writing};
use super::tell;

/// How many values are written, and their length. Three copies take 67 MiB, or 11 MiB on each of
/// six servers.
const VALUE_COUNT: usize = 480;
const VALUE_LEN: usize = 49_152;

/// The thresholds at which servers join and leave.
const ECS_FLAGS: &str =
    "--elastic on --scale-up-bytes 10485760 --scale-down-bytes 5242880 --cool-down-s 3";

/// Few slots, so that each step takes only seconds.
const SLOTS: &str = "--slots 256";

/// The number of stored bytes that one cell of a bar represents, and the maximum number of cells.
const CELL_LEN: u64 = 512 * 1024;
const CELL_COUNT_MAX: u64 = 60;

/// Runs the demonstration with the programs in `binaries`.
pub(super) fn show(local: &Local, binaries: &Path) -> Result<()> {
    let began_at = Instant::now();
    // The caller's flags come last and so take precedence.
    let own = local.ecs_flags.as_deref().unwrap_or_default();
    let slots = if own.contains("--slots") { "" } else { SLOTS };
    let ecs_flags = Some(format!("{ECS_FLAGS} {slots} {own}"));
    let local = &Local { ecs_flags, ..local.clone() };
    tell(
        "an ECS, three servers on the ring and three on standby; one more joins when a server stores 10 MiB",
    );
    let wish = Wish { count: Some(3), standby: 3, ..Wish::default() };
    up::start_all(local, binaries, &wish, &mut Vec::new())?;
    draw(local, &cluster_state::wait(local, &[])?, began_at);

    tell("values are written: the ring grows");
    let written = while_writing(local, || {
        let bulk_client = spawn_bulk_client(local, true);
        watch_until(local, 6, began_at)?;
        say(&format!("{} of {VALUE_COUNT} values were written", done(bulk_client)?));

        tell(
            "they are deleted again: the ring shrinks, and servers that have handed over wait on standby",
        );
        let bulk_client = spawn_bulk_client(local, false);
        watch_until(local, 3, began_at)?;
        say(&format!("{} of {VALUE_COUNT} values were deleted", done(bulk_client)?));
        Ok(())
    })?;
    read_back(local, "live", written)?;

    tell("what the ECS decided");
    let log = fs::read_to_string(local.folder.log(&Name::Ecs)).unwrap_or_default();
    let places = log.lines().filter_map(|line| Some((line, line.find("map ")?)));
    let decisions = places.map(|(line, at)| line.split_at(at).1);
    decisions.filter(|line| line.contains(": elastic: ")).for_each(say);
    Ok(())
}

/// Starts a thread that writes or deletes the large values. The thread returns how many of its
/// requests succeeded.
fn spawn_bulk_client(local: &Local, is_put: bool) -> JoinHandle<usize> {
    let (mut client, value) = (client(local), vec![b'x'; VALUE_LEN]);
    thread::spawn(move || {
        let keys = (1..=VALUE_COUNT).map(|number| format!("large-{number}"));
        keys.filter(|key| {
            let key = key.as_bytes();
            if is_put { client.put(key, &value).is_done() } else { client.delete(key).is_done() }
        })
        .count()
    })
}

fn done(bulk_client: JoinHandle<usize>) -> Result<usize> {
    bulk_client.join().ok().ok_or_else(|| Failure::Refused("a client has failed".to_owned()))
}

/// Waits until `count` servers are on the ring, and draws the servers' bars whenever their number
/// changes.
fn watch_until(local: &Local, count: usize, began_at: Instant) -> Result<()> {
    let mut drawn = 0;
    let reached = cluster_state::until(local, |status| {
        let serving = serving_count(status);
        if serving != drawn && cluster_state::is_settled(local, status) {
            drawn = serving;
            draw(local, status, began_at);
        }
        (drawn == count).then_some(())
    })?;
    if reached.is_none() {
        let seconds = COPIES_MAX.as_secs();
        return refused(format!("after {seconds} s {drawn} servers are on the ring, not {count}"));
    }
    Ok(())
}

fn serving_count(status: &Status) -> usize {
    status.servers.iter().filter(|server| server.standing == Standing::Serving).count()
}

/// Draws a bar for each server that shows how many bytes it stores, counting all copies.
fn draw(local: &Local, status: &Status, began_at: Instant) {
    let (seconds, serving) = (began_at.elapsed().as_secs(), serving_count(status));
    say(&format!("{seconds:3} s  {serving} servers on the ring"));
    for name in local.folder.servers() {
        let Some(entry) = cluster_state::entry(local, status, &name) else { continue };
        let standing = if entry.standing == Standing::Serving { "serving" } else { "standby" };
        let cells = ((entry.bytes + CELL_LEN / 2) / CELL_LEN).min(CELL_COUNT_MAX);
        let bar: String = (0..cells).map(|_| '#').collect();
        let (name, kib) = (name.word(), entry.bytes / 1024);
        say(format!("       {name}  {standing:8} {kib:6} KiB  {bar}").trim_end());
    }
}
