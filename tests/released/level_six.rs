//! A cluster of 6522e09 with three nodes is upgraded while it serves. Until the last process is
//! upgraded, each can go back.

use std::path::Path;
use std::thread;

use cluster::Level;
use harness::binaries::released;
use harness::crowd::Progress;
use harness::oracle::End;
use harness::resp::Resp;
use harness::wait::{DEADLINE, skip};
use harness::{Cluster, Launch, Server, Setup, assert_serves_while, eventually, kvclient};

use super::fields::assert_notifies;
use super::types::ask;
use super::{Counting, RELEASED, wait_for_format_level};
use crate::redis::sweeps::page_count;

/// A process of the cluster, by its index.
#[derive(Clone, Copy, Debug)]
pub(super) enum Process {
    Server(usize),
    Node(usize),
}

impl Process {
    fn of(self, cluster: &mut Cluster) -> &mut Server {
        match self {
            Self::Server(index) => &mut cluster.servers[index],
            Self::Node(index) => cluster.node_mut(index),
        }
    }

    /// Stops the process, and starts it with the programs in `binaries`, or else with today's.
    fn restart(self, cluster: &mut Cluster, binaries: Option<&Path>) {
        self.restart_with(cluster, binaries, None);
    }

    /// Does the same, with one more flag.
    fn restart_with(self, cluster: &mut Cluster, binaries: Option<&Path>, flag: Option<&str>) {
        let mut launch = match self {
            Self::Server(_) => cluster.launch(),
            Self::Node(index) => cluster.joining(cluster.node(index).given_address()),
        };
        if let Some(binaries) = binaries {
            launch = launch.of_version(binaries);
        }
        assert_eq!(self.of(cluster).terminate().code(), Some(0), "{self:?}");
        self.of(cluster).start_again_as(launch.with_flags(flag.map(String::from)));
    }
}

/// Returns a released cluster with an expiring field and notifications.
pub(super) fn released_group(old: &Path) -> Cluster {
    let mut cluster = Setup::of(0).of_version(old).with_nodes(3).start_only();
    (1..3).for_each(|index| Process::Node(index).restart(&mut cluster, Some(old)));
    for _ in 0..3 {
        cluster.start_server(Launch::new(&[]).of_version(old));
    }
    wait_until_healthy(&cluster);
    let client = &mut Resp::connect(cluster.servers[0].address());
    ask(client, "HSET session token secret");
    ask(client, "HPEXPIREAT session 5000000000000 FIELDS 1 token");
    eventually("notifications are on", || {
        client.words("CONFIG SET notify-keyspace-events Eh") == "+OK\r\n"
    });
    cluster
}

pub(super) fn wait_until_healthy(cluster: &Cluster) {
    cluster.wait_until_level();
    kvclient(&cluster.servers[0], &["cluster", "health", "--wait", "150"]).succeeded();
}

/// Returns all processes, in the order in which the manual upgrades them.
fn servers_then_nodes() -> Vec<Process> {
    [[0, 1, 2].map(Process::Server), [0, 1, 2].map(Process::Node)].concat()
}

/// Upgrades one process after the other, and holds the cluster at `level`.
pub(super) fn upgrade_held(cluster: &mut Cluster, level: Level, progress: &Progress) {
    upgrade_some_held(cluster, servers_then_nodes(), level, progress);
}

/// Does the same with only these processes.
pub(super) fn upgrade_some_held(
    cluster: &mut Cluster,
    processes: impl IntoIterator<Item = Process>,
    level: Level,
    progress: &Progress,
) {
    let flag = format!("--max-format-level={}", level.0);
    for process in processes {
        let hold = matches!(process, Process::Node(_)).then_some(flag.as_str());
        process.restart_with(cluster, None, hold);
        wait_until_healthy(cluster);
        progress.wait_for(20);
    }
}

/// Starts one process after the other with the programs in `old`, the nodes first.
pub(super) fn take_back(cluster: &mut Cluster, old: &Path, progress: &Progress) {
    for process in servers_then_nodes().into_iter().rev() {
        process.restart(cluster, Some(old));
        wait_until_healthy(cluster);
        progress.wait_for(20);
    }
}

#[test]
#[ignore = "heavy: builds the released version"]
fn a_released_cluster_reaches_level_6_while_it_serves_and_can_go_back_until_then_r48() {
    let Some(old) = released(RELEASED[3]) else {
        return skip("this clone has no history to build the released version from");
    };
    let servers = [0, 1, 2].map(Process::Server);
    let nodes = [0, 1, 2].map(Process::Node);
    for order in [[servers, nodes].concat(), [nodes, servers].concat()] {
        let mut cluster = released_group(&old);
        // The first of each kind goes back once, when all others of its kind are upgraded.
        let mut steps: Vec<_> = order.iter().map(|process| (*process, None)).collect();
        steps.splice(5..5, [(order[3], Some(old.as_path())), (order[3], None)]);
        steps.splice(3..3, [(order[0], Some(old.as_path())), (order[0], None)]);
        assert_serves_while(&mut cluster, DEADLINE, |cluster, progress| {
            let counting = &Counting::default();
            *counting.addresses.lock().unwrap() =
                cluster.servers.iter().map(Server::address).collect();
            thread::scope(|scope| {
                (0..3).for_each(|index| drop(scope.spawn(move || counting.count(index))));
                let _end = End(&counting.is_over);
                for (process, binaries) in steps {
                    assert_eq!(cluster.status().level, Some(Level::EVENTS), "before {process:?}");
                    process.restart(cluster, binaries);
                    wait_until_healthy(cluster);
                    counting.follow(cluster);
                    progress.wait_for(20);
                }
                wait_for_format_level(cluster);
                counting.follow(cluster);
            });
            assert!(cluster.status().level >= Some(Level::REPAIRS));
            let client = &mut Resp::connect(cluster.servers[1].address());
            let deadline = ask(client, "HPEXPIRETIME session FIELDS 1 token");
            assert_eq!(deadline, b"*1\r\n:5000000000000\r\n");
            assert_notifies(&cluster.servers[2]);
        });
    }
}

#[test]
#[ignore = "heavy: builds the released version"]
fn a_connection_gets_strings_in_pages_and_newer_commands_with_level_6_r91() {
    let Some(old) = released(RELEASED[3]) else {
        return skip("this clone has no history to build the released version from");
    };
    let mut cluster = released_group(&old);
    let edit = |cluster: &Cluster, client: &mut Resp| {
        ask(client, &format!("SETRANGE large 0 {}", "x".repeat(100_000)));
        // The hash with an expiring field has an anchor.
        page_count(&cluster.servers) > 1
    };
    (0..3).for_each(|index| Process::Server(index).restart(&mut cluster, None));
    wait_until_healthy(&cluster);
    let client = &mut Resp::connect(cluster.servers[0].address());
    assert!(!edit(&cluster, client));
    assert!(client.last_of("GEOADD places 1 2 a").contains("needs Ringcask 0.1.13"));
    assert_eq!(client.last_of("ZINCRBY scores 0.1 a"), "0.10000000000000001");
    (0..3).for_each(|index| Process::Node(index).restart(&mut cluster, None));
    wait_for_format_level(&cluster);
    eventually("the string has pages", || edit(&cluster, client));
    assert_eq!(client.last_of("GEOADD places 1 2 a"), ":1");
    assert_eq!(client.last_of("ZSCORE scores a"), "0.1");
}

#[test]
#[ignore = "heavy: builds the released version"]
fn a_held_cluster_is_upgraded_used_and_taken_back_server_by_server_r48() {
    let Some(old) = released(RELEASED[3]) else {
        return skip("this clone has no history to build the released version from");
    };
    let mut cluster = released_group(&old);
    assert_serves_while(&mut cluster, DEADLINE, |cluster, progress| {
        upgrade_held(cluster, Level::EVENTS, progress);
        let client = &mut Resp::connect(cluster.servers[0].address());
        ask(client, &format!("SETRANGE large 0 {}", "x".repeat(100_000)));
        for number in 0..50 {
            ask(client, &format!("LPUSH backlog {number:0100}"));
        }
        ask(client, "XADD jobs 1-1 f v");
        ask(client, "XGROUP CREATE jobs workers 0");
        ask(client, "XGROUP CREATECONSUMER jobs workers idle");
        assert!(client.last_of("CONFIG SET maxmemory 1gb").contains("needs Ringcask 0.1.13"));
        assert_eq!(cluster.status().level, Some(Level::EVENTS));

        take_back(cluster, &old, progress);
        let client = &mut Resp::connect(cluster.servers[1].address());
        assert_eq!(client.last_of("STRLEN large"), ":100000");
        assert_eq!(client.last_of("LLEN backlog"), ":50");
        assert!(client.last_of("XINFO CONSUMERS jobs workers").starts_with("name idle pending :0"));
    });
}
