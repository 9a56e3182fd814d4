//! What released versions leave to this one: their folders, and clusters that run.
//!
//! `tests/released/COMMIT` has folders that the binaries of that commit wrote, made by `tests/released/make.sh`: of a server alone and
//! of a cluster with its ECS, stopped in good order and killed. Beside each stands what the old servers answered to `read`
//! of every key: value and version. Today's must answer the same.

mod applications;
mod fields;
mod functions;
mod history;
mod level_eight;
mod level_nine;
mod level_seven;
mod level_six;
mod pinned;
mod queues;
mod types;

use bitcask::{Config, Lsn, SlotId, Store};
use cluster::Level;
use cluster::coordinator::WholeMap;
use harness::binaries::{binary, released, scratch, top};
use harness::cluster::SLOT_COUNT;
use harness::copies::assert_equal;
use harness::oracle::End;
use harness::resp::Resp;
use harness::wait::{DEADLINE, skip};
use harness::{
    Cluster, Launch, Line, Server, Setup, assert_serves_while, eventually, folder, kvclient, run,
};
use std::collections::BTreeSet;
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, SystemTime};
use tempfile::TempDir;

/// The commits that were released.
const RELEASED: [&str; 7] =
    ["e85dd80", "23c9d8a", "bac2199", "6522e09", "ecf31804", "965368d5", "ac3a1e01"];
/// Numbers of keys that only a value tells of.
const PLANTED: std::ops::Range<u32> = 0..32;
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

/// Waits until the ECS and all servers have this version's format level.
fn wait_for_format_level(cluster: &Cluster) {
    let level = |server: &Server| {
        let reply = server.ask("map");
        let (_, json) = reply.split_once(' ').expect("a word, then JSON");
        serde_json::from_str::<WholeMap>(json).expect("a map").delta.level
    };
    eventually("the format level is raised", || {
        cluster.status().level == Some(Level::OWN)
            && cluster.running().all(|server| level(server) == Level::OWN)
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

/// Lets a Redis client write what an older server would take for requests, if it were sent there. So many keys belong to every server.
fn write_lines_as_values(server: &Server) {
    let mut connection = Resp::connect(server.address());
    let planted: String = PLANTED.map(|n| format!("\nput planted{n} 1")).collect();
    PLANTED.for_each(|n| connection.send(&["SET", &format!("redis{n}"), &format!("{planted}\n")]));
    for reply in PLANTED.map(|_| connection.reply()) {
        // Whether a server would still take what waits for it is unknown when the client's time is over.
        let expected = [
            &b"+OK"[..],
            b"-TRYAGAIN",
            b"-ERR the command was not executed",
            b"-ERR the command may or may not",
        ];
        let is_expected = expected.iter().any(|text| reply.starts_with(text));
        assert!(is_expected, "{}", reply.escape_ascii());
    }
}

/// Redis clients that count, one at each server. They connect again when their server is back.
#[derive(Debug, Default)]
struct Counting {
    addresses: Mutex<Vec<SocketAddr>>,
    done_count: AtomicU64,
    is_over: AtomicBool,
}

impl Counting {
    /// Counts by `INCR` and by script, and now and then writes a large value, until it is over. Each result must follow the last one.
    fn count(&self, index: usize) {
        const SCRIPT: &str = "return redis.call('incr', KEYS[1])";
        let (key, large) = (format!("counter{index}"), "\0\n".repeat(50_000));
        let (mut last, mut unknown_count) = (0, 0);
        while !self.is_over.load(Ordering::Relaxed) {
            let address = self.addresses.lock().unwrap()[index];
            let Ok(mut client) = Resp::open(address, DEADLINE) else {
                thread::yield_now();
                continue;
            };
            for round in (0..).take_while(|_| !self.is_over.load(Ordering::Relaxed)) {
                let request: &[&str] = match round % 20 {
                    0 => &["SET", "large", &large],
                    // Version 0.1.1 fails at the 889th script of a connection.
                    1 if round < 2000 => &["EVAL", SCRIPT, "1", &key],
                    _ => &["INCR", &key],
                };
                let Ok(reply) = client.try_ask(request) else { break };
                let reply = String::from_utf8_lossy(&reply);
                if let Some(sum) = reply.strip_prefix(':') {
                    let sum: u64 = sum.trim_end().parse().unwrap();
                    assert!(
                        (last + 1..=last + 1 + unknown_count).contains(&sum),
                        "{sum} after {last}"
                    );
                    (last, unknown_count) = (sum, 0);
                    self.done_count.fetch_add(1, Ordering::Relaxed);
                } else if reply.starts_with("-ERR the command ") {
                    unknown_count += 1;
                } else {
                    assert!(reply == "+OK\r\n" || reply.starts_with("-TRYAGAIN"), "{reply}");
                }
            }
            unknown_count += 1;
        }
    }

    /// Tells the clients where the servers are, and waits until they have counted on.
    fn follow(&self, cluster: &Cluster) {
        *self.addresses.lock().unwrap() = cluster.servers.iter().map(Server::address).collect();
        let enough = self.done_count.load(Ordering::Relaxed) + 200;
        eventually("Redis clients count", || self.done_count.load(Ordering::Relaxed) >= enough);
    }
}

/// Waits until the ECS says that old servers keep it from growing, and asserts that it has one voter.
fn assert_old_servers_hold_back(cluster: &Cluster) {
    cluster.wait_for_group(1, 2);
    eventually("the status says why", || {
        cluster.status().hints.iter().any(|hint| hint.contains("does not grow"))
    });
    assert_eq!(cluster.wait_for_group(1, 2).spare_count, 0);
}

/// Asserts that a server, old or new, refuses a transaction because the cluster is not upgraded yet.
fn assert_refuses_transactions(server: &Server) {
    let mut client = client::Client::at(server.address().to_string());
    let outcome = client.transaction().put(b"half", b"1").put(b"other half", b"1").commit();
    let client::Outcome::Refused(client::Error::Rejected { reason, .. }) = outcome else {
        panic!("{outcome:?}")
    };
    assert!(reason.starts_with("transactions "), "{reason}");
    assert_eq!(client.get(b"half").unwrap(), None);
}

fn assert_refuses_collections(upgraded: &Server) {
    let mut connection = Resp::connect(upgraded.address());
    for request in ["SELECT 1", "PUBLISH channel message"] {
        let reply = connection.words(request);
        assert!(reply.contains("0.1.6 or later"), "{request}: {reply}");
    }
    // The error depends on the version of the key's server.
    assert!(connection.words("RPUSH list element").starts_with('-'));
}

/// Upgrades the cluster server by server while line clients write and read, the ECS at `ecs_turn`. Calls `after_each` with each turn.
/// Two more nodes are started as soon as the ECS is upgraded, and get votes when the last server is.
fn upgrade(cluster: &mut Cluster, ecs_turn: usize, after_each: impl Fn(&Cluster, usize)) {
    assert_serves_while(cluster, Duration::from_secs(30), |cluster, progress| {
        for turn in 0..=3 {
            if turn == ecs_turn {
                cluster.ecs.kill();
                cluster.ecs.upgrade();
                cluster.wait_until_level();
                cluster.start_node();
                cluster.start_node();
            }
            if (ecs_turn..3).contains(&turn) {
                assert_old_servers_hold_back(cluster);
                let status = cluster.status();
                assert_eq!(status.level, Some(Level::BASE));
                assert_eq!(status.level_obstacles.len(), 3 - turn, "{:?}", status.level_obstacles);
                cluster.running().for_each(assert_refuses_transactions);
                cluster.servers[..turn].iter().for_each(assert_refuses_collections);
            }
            if let Some(server) = cluster.servers.get_mut(turn) {
                progress.wait_for(100);
                assert_eq!(server.terminate().code(), Some(0));
                server.upgrade();
            }
            cluster.wait_until_level();
            after_each(cluster, turn);
        }
        cluster.wait_for_group(3, 0);
        wait_for_format_level(cluster);
        // The servers were given only this node's address.
        cluster.ecs.kill();
        cluster.start_server(Launch::new(&[]));
        cluster.wait_until_level();
        progress.wait_for(100);
    });
}

/// Returns a cluster of a released version, unless that cannot be built.
fn released_cluster(commit: &str) -> Option<Cluster> {
    let binaries = released(commit);
    if binaries.is_none() {
        skip("this clone has no history to build the released version from, and cannot fetch it");
    }
    Some(Setup::of(3).of_version(&binaries?).start())
}

#[test]
#[ignore = "heavy: builds the released version"]
fn a_released_cluster_is_upgraded_server_by_server_while_it_serves() {
    for ecs_turn in [0, 3] {
        let Some(mut cluster) = released_cluster(RELEASED[0]) else { return };
        upgrade(&mut cluster, ecs_turn, |cluster, turn| {
            if turn == 0 {
                write_lines_as_values(&cluster.servers[0]);
            }
            let mut connection = Resp::connect(cluster.servers[0].address());
            for n in PLANTED.filter(|_| turn == 3) {
                let found = connection.number(&format!("EXISTS planted{n}"));
                assert_eq!(found, Some(0), "a value was taken for a request");
            }
        });
    }
}

#[test]
#[ignore = "heavy: builds the released version"]
fn a_released_cluster_is_upgraded_while_it_serves_redis_and_line_clients() {
    for ecs_turn in [0, 3] {
        let Some(mut cluster) = released_cluster(RELEASED[1]) else { return };
        let counting = &Counting::default();
        *counting.addresses.lock().unwrap() = cluster.servers.iter().map(Server::address).collect();
        thread::scope(|scope| {
            (0..3).for_each(|index| drop(scope.spawn(move || counting.count(index))));
            let _end = End(&counting.is_over);
            upgrade(&mut cluster, ecs_turn, |cluster, turn| {
                counting.follow(cluster);
                let home = folder();
                let words = ["backup", "--cluster", home.path().to_str().unwrap()];
                kvclient(&cluster.servers[0], &words).succeeded();
                counting.is_over.store(turn == 3, Ordering::Relaxed);
            });
        });
    }
}
