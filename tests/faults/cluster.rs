//! Starts and watches the ECS and the servers, and requests joins, leaves and rebalances.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use client::{Config, Coordinator};
use cluster::coordinator::{NodeRole, NodeStatus, ServerStatus, Status, WholeMap};

use crate::network::{Network, Place};
use crate::node::Node;
use crate::timeouts::wait_for;
use harness::records::copy_files;

/// The number of slots. It is small, so that each slot has many keys, and a join or leave moves
/// dozens of slots.
pub(crate) const SLOTS: &str = "64";
/// The disk space that a server keeps free. It is less than the default, because these disks are
/// small.
pub(crate) const RESERVE_LEN: u64 = 16 << 20;
/// The length of a data file. It is small, so that files are sealed and merged during a run.
const FILE_LEN: &str = "4MiB";
/// A path that leads each process to its own disk. A backup consists of hard links, so it must be
/// on that disk.
pub(crate) const OWN_DISK: &str = "/proc/self/cwd";
/// How long the ECS may take to answer.
const ECS_TIMEOUT: Duration = Duration::from_secs(2);
/// The smallest number of servers on the ring.
pub(crate) const RING_COUNT_MIN: usize = 3;
/// How long a server may be absent before the ECS takes it off the ring. This is longer than most
/// faults, but short enough for a round.
pub(crate) const REJOIN_GRACE: Duration = Duration::from_secs(5);
/// How long the cluster may take to become whole (see `lacks`). This is longer than a server that
/// was taken off the ring needs to rejoin.
const WHOLE_MAX: Duration = Duration::from_secs(60);

/// The cluster under test.
#[derive(Debug)]
pub(crate) struct Cluster {
    /// The machines' network.
    pub(crate) network: Network,
    /// The nodes of the ECS. The first has the number 1.
    pub(crate) ecs: Vec<Node>,
    /// The servers. The first has the number 1.
    pub(crate) servers: Vec<Node>,
    /// The numbers of the servers that should be on the ring.
    pub(crate) on_ring: BTreeSet<u8>,
    /// The numbers of the servers that were killed while leaving, and then restarted. Such a server
    /// continues to leave, or rejoins like a new one if it had already handed everything over.
    pub(crate) undecided: BTreeSet<u8>,
    /// Whether the ECS decides by itself which servers are on the ring. If so, any set of servers
    /// is accepted.
    pub(crate) is_elastic: bool,
    /// The servers' user file.
    pub(crate) users: PathBuf,
}

/// A change of the ring that runs while faults are injected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Movement {
    /// The ring does not change.
    Still,
    /// A server joins the ring.
    Join(u8),
    /// A server leaves the ring.
    Leave(u8),
    /// The servers' shares are rebalanced.
    Rebalance,
    /// The ECS makes the ring grow and shrink by itself.
    Elastic,
}

impl Cluster {
    /// Starts `node_count` nodes and `count` servers, with their disks below `top` and their
    /// programs from `binaries`. Does not wait until the slots are served.
    pub(crate) fn start(top: &Path, binaries: &Path, count: u8, node_count: u8) -> Self {
        let network = Network::new(count, node_count);
        let secret = top.join("secret");
        fs::write(&secret, "a secret of the fault suite\n").expect("a file can be written");
        let secret = secret.to_string_lossy().into_owned();
        let grace = REJOIN_GRACE.as_millis().to_string();
        let flags =
            ["--slots", SLOTS, "--insecure", "--secret-file", &secret, "--rejoin-grace-ms", &grace];
        let first = Place::Ecs(1).address();
        let node = |number| {
            let join: &[&str] = if number == 1 { &[] } else { &["--join", &first] };
            let flags = [&flags, join].concat();
            let mut node = Node::new(top, Place::Ecs(number), binaries.join("ecs"), &flags);
            node.start();
            node.wait_until_it_listens();
            node
        };
        let ecs: Vec<Node> = (1..=node_count).map(node).collect();
        let bootstrap = listed(&ecs);
        let users = top.join("users");
        fs::write(&users, crate::users::file()).expect("a file can be written");
        let reserve = RESERVE_LEN.to_string();
        let flags = [
            "--bootstrap",
            &bootstrap,
            "--secret-file",
            &secret,
            "--backup-dir",
            OWN_DISK,
            "--users",
            &users.to_string_lossy(),
            "--reserve-bytes",
            &reserve,
            "--file-bytes",
            FILE_LEN,
        ];
        let node = |number| {
            let mut node = Node::new(top, Place::Server(number), binaries.join("kvserver"), &flags);
            node.more_flags.push("--stay".to_owned());
            node.start();
            node
        };
        let servers: Vec<Node> = (1..=count).map(node).collect();
        for server in &servers {
            server.wait_until_it_listens();
        }
        let (on_ring, undecided) = ((1..=count).collect(), BTreeSet::new());
        Self { network, ecs, servers, on_ring, undecided, is_elastic: false, users }
    }

    /// Returns the process at `place`.
    pub(crate) fn node(&mut self, place: Place) -> &mut Node {
        match place {
            Place::Ecs(number) => &mut self.ecs[usize::from(number) - 1],
            Place::Server(number) => &mut self.servers[usize::from(number) - 1],
            Place::Clients => unreachable!("clients are threads of this program"),
        }
    }

    /// Returns the addresses of all servers.
    pub(crate) fn addresses(&self) -> Vec<String> {
        self.servers.iter().map(|server| server.place.address()).collect()
    }

    /// Returns the places of the ECS's nodes.
    pub(crate) fn ecs_places(&self) -> Vec<Place> {
        self.ecs.iter().map(|node| node.place).collect()
    }

    /// Returns the comma-separated addresses of the ECS's nodes.
    pub(crate) fn ecs_addresses(&self) -> String {
        listed(&self.ecs)
    }

    /// Returns the place of the ECS's leader, if the ECS answers.
    pub(crate) fn leader(&self) -> Option<Place> {
        let leader = self.status()?.group?.leader?;
        self.ecs_places().into_iter().find(|place| place.address() == leader)
    }

    /// Returns the cluster's status, if the ECS answers.
    pub(crate) fn status(&self) -> Option<Status> {
        status(&self.ecs_addresses())
    }

    /// Returns the whole map.
    pub(crate) fn map(&self) -> Option<WholeMap> {
        let reply = ask(&self.ecs_addresses(), "map")?;
        serde_json::from_str(reply.strip_prefix("map_success ")?).ok()
    }

    /// Restarts all nodes of the ECS with these additional flags.
    pub(crate) fn restart_ecs(&mut self, more_flags: &[&str]) {
        self.ecs.iter_mut().for_each(Node::kill);
        for node in &mut self.ecs {
            node.more_flags = more_flags.iter().map(|&flag| flag.to_owned()).collect();
            node.start();
        }
        self.ecs.iter().for_each(Node::wait_until_it_listens);
    }

    /// Waits until the cluster is whole, which means that `lacks` finds nothing missing.
    ///
    /// # Errors
    /// What is still missing at the deadline, or how a process has ended unexpectedly.
    pub(crate) fn wait_until_whole(&mut self) -> Result<(), String> {
        let (mut death, mut lacks) = (None, None);
        wait_for(WHOLE_MAX, || {
            death = self.deaths();
            lacks = self.lacks();
            death.is_some() || lacks.is_none()
        });
        match (death, lacks) {
            (Some(death), _) => Err(death),
            (None, Some(lacks)) => Err(format!("not whole after {WHOLE_MAX:?}: {lacks}")),
            (None, None) => Ok(()),
        }
    }

    /// Describes what keeps the cluster from being whole. It is whole when every node votes, every
    /// slot has its ideal members, and the ring has exactly the expected servers.
    fn lacks(&mut self) -> Option<String> {
        let Some(status) = self.status() else { return Some("the ECS does not answer".to_owned()) };
        let nodes = &status.group.as_ref().expect("the status has the nodes").nodes;
        let votes = |node: &&NodeStatus| node.is_seen && node.role != NodeRole::Learner;
        if nodes.iter().filter(votes).count() != self.ecs.len() {
            return Some(format!("the nodes of the ECS are {nodes:?}"));
        }
        let owners = owners(&status);
        if let Some(leaver) =
            self.leavers().find(|node| node.is_running() && !owners.contains(&node.place.number()))
        {
            return Some(format!("{} still runs, though asked to leave", leaver.place));
        }
        let slots = &status.slots;
        if slots.complete != usize::from(status.slot_count) || !status.moves.is_empty() {
            return Some(format!("{slots:?}, {} moves, {:?}", status.moves.len(), status.hints));
        }
        // Also require that the ECS sees the servers. If all have just been restarted, the map
        // still looks as it did before they were killed.
        if let Some(unseen) =
            status.servers.iter().find(|server| server.owned > 0 && !server.is_seen)
        {
            return Some(format!("the ECS does not see {}", unseen.address));
        }
        if self.is_elastic {
            return (owners.len() < RING_COUNT_MIN).then(|| format!("on the ring are {owners:?}"));
        }
        let stayed: Vec<u8> = self.undecided.intersection(&owners).copied().collect();
        let expected: BTreeSet<u8> = self.on_ring.iter().copied().chain(stayed).collect();
        if owners != expected {
            return Some(format!("on the ring are {owners:?} and not {expected:?}"));
        }
        self.on_ring = expected;
        self.undecided.clear();
        None
    }

    /// Returns the servers that are not on the ring.
    pub(crate) fn away(&self) -> Vec<u8> {
        let all = self.servers.iter().map(|server| server.place.number());
        all.filter(|number| !self.on_ring.contains(number)).collect()
    }

    /// Chooses a random movement that the ring allows.
    pub(crate) fn draw(&self, rng: &mut fastrand::Rng) -> Movement {
        let away = self.away();
        match rng.u8(0..5) {
            0 => Movement::Still,
            1 => Movement::Rebalance,
            2..4 if !away.is_empty() => Movement::Join(away[rng.usize(..away.len())]),
            _ if self.on_ring.len() > RING_COUNT_MIN => {
                let on_ring: Vec<u8> = self.on_ring.iter().copied().collect();
                Movement::Leave(on_ring[rng.usize(..on_ring.len())])
            }
            _ => away.first().map_or(Movement::Rebalance, |number| Movement::Join(*number)),
        }
    }

    /// Begins a movement. A server that has left has also exited, so it joins by being started.
    /// Leaves and rebalances are commands to the ECS.
    ///
    /// # Panics
    /// If the ECS refuses, which it must not, because the cluster is whole at this point.
    pub(crate) fn begin(&mut self, movement: Movement) {
        let line = match movement {
            // The round itself begins and ends an elastic movement.
            Movement::Still | Movement::Elastic => return,
            Movement::Join(number) => {
                self.on_ring.insert(number);
                return self.node(Place::Server(number)).start();
            }
            Movement::Leave(number) => {
                self.on_ring.remove(&number);
                format!("leave {}", Place::Server(number).address())
            }
            Movement::Rebalance => "rebalance".to_owned(),
        };
        let reply = ask(&self.ecs_addresses(), &line).expect("the ECS answers");
        assert!(reply.contains("_success"), "{line}: {reply}");
    }

    /// Returns a server's entry in the status, if the ECS answers.
    pub(crate) fn standing(&self, number: u8) -> Option<ServerStatus> {
        let servers = self.status()?.servers;
        servers.into_iter().find(|server| number_of(server) == Some(number))
    }

    /// Returns whether a server is off the ring, and all slots are complete without it.
    pub(crate) fn is_off(&self, number: u8) -> bool {
        let Some(status) = self.status() else { return false };
        let server = status.servers.iter().find(|server| number_of(server) == Some(number));
        let is_off = server.is_some_and(|server| server.owned == 0);
        is_off && status.slots.complete == usize::from(status.slot_count)
    }

    /// Returns whether every incomplete slot has its last copy on a server that is down. Only that
    /// server can then make the cluster whole.
    pub(crate) fn waits_for_the_dead(&self) -> bool {
        let Some(status) = self.status() else { return false };
        let dead = status.servers.iter().filter(|server| !server.is_seen && server.owned == 0);
        let last: usize = dead.map(|server| server.primary).sum();
        last > 0 && status.slots.complete + last >= usize::from(status.slot_count)
    }

    /// Returns the servers that were asked to leave, or have left.
    fn leavers(&mut self) -> impl Iterator<Item = &mut Node> {
        let on_ring = &self.on_ring;
        let numbered = self.servers.iter_mut().zip(1..);
        numbered.filter(|(_, number)| !on_ring.contains(number)).map(|(node, _)| node)
    }

    /// Describes a process that has ended unexpectedly, with the end of its log. A server that was
    /// asked to leave is expected to exit.
    pub(crate) fn deaths(&mut self) -> Option<String> {
        for node in self.leavers() {
            if node.ended().is_some_and(|status| status.success()) {
                node.forget();
            }
        }
        let nodes = self.servers.iter_mut().chain(&mut self.ecs);
        for node in nodes {
            if let Some(status) = node.ended() {
                return Some(format!(
                    "{} ended by itself: {status}\n{}",
                    node.place,
                    last(&node.log())
                ));
            }
        }
        None
    }

    /// Returns the lines of the logs that report a panic.
    pub(crate) fn panics(&self) -> Vec<String> {
        let nodes = self.servers.iter().chain(&self.ecs);
        let told = nodes.flat_map(|node| {
            let log = node.log();
            let lines: Vec<String> =
                log.lines().filter(|line| line.contains("panicked")).map(str::to_owned).collect();
            lines.into_iter().map(move |line| format!("{}: {line}", node.place))
        });
        told.collect()
    }

    /// Copies logs and data into `folder`.
    pub(crate) fn keep_files(&self, folder: &Path) {
        for node in self.servers.iter().chain(&self.ecs) {
            let path: PathBuf = folder.join(format!("{}.log", node.place));
            fs::write(path, node.log()).expect("a log can be kept");
            let data = folder.join(node.place.to_string());
            // Ignore errors. A running server may delete a file during the copy, and the other
            // files are still useful.
            let _kept = fs::create_dir_all(&data).and_then(|()| copy_files(&node.data(), &data));
        }
    }
}

fn listed(nodes: &[Node]) -> String {
    nodes.iter().map(|node| node.place.address()).collect::<Vec<_>>().join(",")
}

/// Returns the status from the ECS at the addresses `ecs`, if it answers.
pub(crate) fn status(ecs: &str) -> Option<Status> {
    serde_json::from_str(ask(ecs, "status")?.strip_prefix("status_success ")?).ok()
}

fn ask(ecs: &str, line: &str) -> Option<String> {
    let config = Config { timeout: ECS_TIMEOUT, ..Config::default() };
    Coordinator::new(ecs.to_owned(), config).ask(line).ok()
}

/// Returns the numbers of the servers that own slots.
pub(crate) fn owners(status: &Status) -> BTreeSet<u8> {
    status.servers.iter().filter(|server| server.owned > 0).filter_map(number_of).collect()
}

/// Returns the number of a server in the status, which is derived from its address.
pub(crate) fn number_of(server: &ServerStatus) -> Option<u8> {
    server.address.split(':').next()?.rsplit('.').next()?.parse().ok()
}

/// Returns the last lines of a log.
fn last(log: &str) -> String {
    let lines: Vec<&str> = log.lines().collect();
    lines[lines.len().saturating_sub(20)..].join("\n")
}
