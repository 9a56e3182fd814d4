//! What released versions leave to this one: their folders, and clusters that run.
//!
//! `tests/released/COMMIT` has folders that the binaries of that commit wrote, made by `tests/released/make.sh`: of a server alone and
//! of a cluster with its ECS, stopped in good order and killed. Beside each stands what the old servers answered to `read`
//! of every key: value and version. Today's must answer the same.
//!
//! Only a cluster of the last release is upgraded while it runs. Older ones are stopped first (R155).
//!
//! Each release's folders have the kinds of data that it knew. For some releases `make_busy.py` has
//! added the folders of a cluster that was killed under transactions and a join, which today's
//! programs must raise to their level.
//!
//! CI upgrades a cluster of `7c9437f9` with applications under load, holds it at level 9, takes it
//! back, and raises it to level 10. The old programs must restore the backups that are made
//! meanwhile, and are refused afterwards. Other tests check that new programs refuse to join
//! running ones of `ac3a1e01`.
//!
//! The tests build these programs from the repository's history, so a shallow clone first runs
//! `git fetch --unshallow`. They stay in `${XDG_CACHE_HOME:-~/.cache}/ringcask-released/COMMIT`.
//! Delete that folder to have them built again.

mod applications;
mod busy;
mod documents;
mod fields;
mod functions;
mod held_values;
mod history;
mod incidents;
mod level_ten;
mod linked_copies;
mod old_programs;
mod outdated;
mod pinned;
mod queues;
mod rolling;
mod too_old;
mod types;
mod upgrades;

use bitcask::{Config, Lsn, SlotId, Store};
use cluster::Level;
use harness::binaries::{LAST_RELEASE, binary, scratch, top};
use harness::cluster::SLOT_COUNT;
use harness::copies::assert_equal;
use harness::wait::DEADLINE;
use harness::{Cluster, Launch, Line, Server, Setup, assert_serves_while, eventually, run};
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::SystemTime;
use tempfile::TempDir;

/// The commits that were released.
const RELEASED: [&str; 8] =
    ["e85dd80", "23c9d8a", "bac2199", "6522e09", "ecf31804", "965368d5", "ac3a1e01", LAST_RELEASE];
/// Milliseconds of eighty years: `session` was put to live for some fifteen more.
const EIGHTY_YEARS_MS: u128 = 80 * 365 * 24 * 3_600_000;

/// A folder that may be written: a copy of one of the released ones.
fn copy_of(folder: &Path) -> TempDir {
    let copy = TempDir::new_in(scratch()).expect("a folder can be made below the target folder");
    run(Command::new("cp").arg("-r").arg(folder.join(".")).arg(copy.path())).succeeded();
    copy
}

/// Returns each folder of that kind that a released version wrote.
fn folders(kind: &str) -> Vec<PathBuf> {
    let of = |commit| {
        let ends = ["stopped", "killed"].into_iter();
        ends.map(move |end| top().join("tests/released").join(commit).join(end).join(kind))
    };
    RELEASED.into_iter().flat_map(of).collect()
}

/// Asserts that `servers` together answer the reads of every key as the old ones did.
fn assert_replies<'a>(folder: &Path, servers: impl Iterator<Item = &'a Server>) {
    let replies = fs::read(folder.join("replies")).expect("the old replies are there");
    let replies: BTreeSet<_> = replies.split(|&byte| byte == b'\n').collect();
    let replies: Vec<_> = replies.into_iter().filter(|reply| !reply.is_empty()).collect();
    assert!(replies.len() > 50, "only {} replies", replies.len());
    let mut lines: Vec<Line> = servers.map(Server::connect).collect();
    for reply in replies {
        let key = reply.split(|&byte| byte == b' ').nth(1).expect("a reply names its key");
        let request = [b"read ", key, b"\n"].concat();
        // The one that is responsible may still wait for its leases.
        eventually(&format!("{}", String::from_utf8_lossy(reply)), || {
            lines.iter_mut().any(|line| {
                line.send(&request);
                line.line_bytes() == reply
            })
        });
    }
}

#[test]
fn a_released_server_s_folder_opens_with_every_value_and_version() {
    for folder in folders("alone") {
        let copy = copy_of(&folder);
        let mut server = Launch::new(&[]).on(&copy.path().join("server")).start();
        assert_replies(&folder, [&server].into_iter());
        assert_eq!(server.ask("put city Bern"), "put_update city");
        server.kill();
        server.start_again();
        assert_eq!(server.ask("get city"), "get_success city Bern");
    }
}

/// Starts a cluster on a copy of a released one's folders.
fn cluster_on(copy: &Path) -> Cluster {
    let mut setup = Setup::of(3).with_ecs_on(&copy.join("ecs"));
    for index in 0..3 {
        let folder = copy.join(format!("server{}", index + 1));
        setup = setup.with_launch(index, Launch::new(&[]).on(&folder));
    }
    setup.start()
}

/// Returns a setup without servers, whose ECS has the folder of the released one in `copy`.
fn ecs_on(copy: &Path) -> Setup {
    Setup::of(0).with_ecs_on(&copy.join("ecs"))
}

/// Returns the folders of the servers of the released cluster in `copy`.
fn server_folders(copy: &Path) -> Vec<PathBuf> {
    (1..).map(|number| copy.join(format!("server{number}"))).take_while(|it| it.exists()).collect()
}

fn start_servers(cluster: &mut Cluster, folders: &[PathBuf]) {
    for folder in folders {
        cluster.start_server(Launch::new(&[]).on(folder));
    }
}

/// Waits until the ECS and all servers have this version's format level.
fn wait_for_format_level(cluster: &Cluster) {
    // The reply to `map` can show a level that the server has heard of, and does not use yet.
    let level = |server: &Server| harness::figure(&server.ask("info"), "format_level");
    eventually("the format level is raised", || {
        cluster.status().level == Some(Level::OWN)
            && cluster.running().all(|server| level(server) == u64::from(Level::OWN.0))
    });
}

#[test]
fn a_released_cluster_s_folders_open_with_every_value_version_and_time_to_live() {
    for folder in folders("cluster") {
        let copy = copy_of(&folder);
        let server = |n: usize| copy.path().join(format!("server{n}"));
        let mut cluster = cluster_on(copy.path());
        assert_replies(&folder, cluster.running());
        wait_for_format_level(&cluster);
        assert_equal(&mut cluster);
        (1..=3).for_each(|n| assert_lives_long(&server(n), b"session"));
    }
}

#[test]
fn a_released_ecs_s_folder_opens_as_a_group_of_one_and_grows_to_three_while_clients_write() {
    // How a folder was left matters only for its opening, which the test above covers.
    for folder in folders("cluster").iter().filter(|it| it.ends_with("killed/cluster")) {
        let copy = copy_of(folder);
        assert_serves_while(&mut cluster_on(copy.path()), DEADLINE, |cluster, progress| {
            cluster.wait_for_group(1, 0);
            progress.wait_for(50);
            cluster.start_node();
            cluster.start_node();
            cluster.wait_for_group(3, 0);
            // Writes go on only if the new nodes decide.
            cluster.ecs.kill();
            cluster.servers[0].kill();
            progress.wait_for(50);
            cluster.servers[0].start_again();
            cluster.wait_until_level();
            assert_replies(folder, cluster.running());
        });
    }
}

#[test]
fn a_released_cluster_s_backup_is_restored_with_every_value() {
    let released = top().join("tests/released/23c9d8a");
    let (copy, cluster) = (copy_of(&released.join("backup")), Cluster::steady(2));
    let mut restore = Command::new(binary("kvclient"));
    run(restore.args(["-s", &cluster.addresses()[0], "restore", "--cluster"]).arg(copy.path()))
        .succeeded();
    let replies =
        fs::read(released.join("stopped/cluster/replies")).expect("the old replies are there");
    let replies = String::from_utf8_lossy(&replies);
    // A restored value has a new version.
    let values = replies.lines().filter_map(|reply| {
        let (key, rest) = reply.strip_prefix("read_success ")?.split_once(' ')?;
        Some((key, rest.split_once(' ')?.1))
    });
    assert!(values.clone().count() > 50, "{replies}");
    for (key, value) in values {
        let expected = format!("get_success {key} {value}");
        eventually(&expected, || {
            let mut line = cluster.servers[0].connect();
            line.send(format!("get {key}\n"));
            String::from_utf8_lossy(&line.line_bytes()) == expected
        });
    }
}

/// Asserts that the value of `key` in a stopped server's folder ends, and not in this lifetime.
fn assert_lives_long(folder: &Path, key: &[u8]) {
    let (store, _) = Store::open(folder, Config::default()).expect("the folder opens");
    let slots = (0..SLOT_COUNT).filter_map(SlotId::new);
    let records = slots.filter_map(|slot| store.records(slot, Lsn::default()).ok()).flatten();
    let mut records = records.map(|record| record.expect("every record can be read"));
    let found = records.find(|record| record.key == key).expect("the key is there");
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).expect("it is after 1970");
    let left = found.expires_at_ms.map(|at| u128::from(at).saturating_sub(now.as_millis()));
    assert!(left.is_some_and(|left| left > EIGHTY_YEARS_MS), "{left:?} ms are left");
}
