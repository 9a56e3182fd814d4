//! The steps of a live upgrade from the last release, and of a rollback.

use std::path::{Path, PathBuf};

use cluster::Level;
use harness::binaries::released;
use harness::crowd::Progress;
use harness::wait::skip;
use harness::{Cluster, Server, Setup, kvclient};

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

    /// Stops the process, and restarts it with the programs in `binaries`, or with today's if that
    /// is `None`.
    pub(super) fn restart(self, cluster: &mut Cluster, binaries: Option<&Path>) {
        self.restart_with(cluster, binaries, None);
    }

    /// Like `restart`, with an additional flag.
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

/// Returns the folder with the programs of a release, or reports the test as skipped.
pub(super) fn programs_of(commit: &str) -> Option<PathBuf> {
    let binaries = released(commit);
    if binaries.is_none() {
        skip("this clone has no history to build the released version from, and cannot fetch it");
    }
    binaries
}

/// Returns a cluster of three servers and three nodes that run the programs in `old`.
pub(super) fn released_group(old: &Path) -> Cluster {
    let cluster = Setup::of(3).of_version(old).with_nodes(3).start();
    wait_until_healthy(&cluster);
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

/// Like `upgrade_held`, but upgrades only `processes`.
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

/// Rolls the cluster back: restarts one process after the other with the programs in `old`, the
/// nodes first.
pub(super) fn take_back(cluster: &mut Cluster, old: &Path, progress: &Progress) {
    for process in servers_then_nodes().into_iter().rev() {
        process.restart(cluster, Some(old));
        wait_until_healthy(cluster);
        progress.wait_for(20);
    }
}

/// Kills and restarts one server, and then stops and restarts two, so that slots shrink to a single
/// member.
pub(super) fn restart_servers(cluster: &mut Cluster) {
    cluster.servers[0].kill();
    cluster.servers[0].start_again();
    wait_until_healthy(cluster);
    for server in &mut cluster.servers[1..] {
        assert_eq!(server.terminate().code(), Some(0));
    }
    for server in &mut cluster.servers[1..] {
        server.start_again();
    }
    wait_until_healthy(cluster);
}
