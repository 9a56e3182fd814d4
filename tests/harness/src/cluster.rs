//! A cluster: an `ecs` and several `kvserver`s, each in a folder of its own.
//!
//! The ring has few slots, so that all of them get their copies quickly. Servers run with `--stay`,
//! so they remain members when they are stopped, as in a restart. [`Cluster::wait_until_level`]
//! waits until the cluster is *level*: every running server owns its share of the ring, and every
//! slot has its copies at the right servers.
//!
//! Servers listen on whatever port the system assigns, even after a restart. The ECS must keep its
//! address across restarts, so its port comes from a range that the system never assigns by itself.

use super::info::figure;
use super::line::Line;
use super::server::{Launch, Server};
use super::wait::eventually;
use client::{Client, Config, Coordinator};
use cluster::coordinator::Status;
use rustix::net::{self, AddressFamily, SocketFlags, SocketType};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

/// The number of slots on the ring.
pub const SLOT_COUNT: u16 = 16;
/// The range of the ECS's ports, which is below the ephemeral ports that the system assigns.
const ECS_PORTS: std::ops::Range<u16> = 10_000..32_000;

/// Flags for leases and failure timeouts so long that they never expire on a busy machine.
pub const STEADY: [&str; 5] = [
    "--lease-ms=9000",
    "--read-lease-ms=9000",
    "--silence-ms=20000",
    "--grace-ms=20000",
    "--stall-ms=60000",
];

/// The options with which a cluster is started.
#[derive(Clone, Debug)]
pub struct Setup {
    pub(super) ecs: Launch,
    pub(super) node_count: usize,
    server: Vec<String>,
    pub(super) wrappers: Vec<Launch>,
    config: Config,
}

impl Setup {
    /// Returns the setup of a cluster of `count` servers.
    pub fn of(count: usize) -> Self {
        let ecs = Launch::new(&["--slots", &SLOT_COUNT.to_string()]).of("ecs");
        Self {
            ecs,
            node_count: 1,
            server: vec!["--stay".to_owned()],
            wrappers: vec![Launch::new(&[]); count],
            config: Config::default(),
        }
    }

    /// Returns the setup of a cluster of `count` servers for a test without a failover. Even on a
    /// busy machine its leases do not expire, and its slots keep their primaries.
    pub fn steady(count: usize) -> Self {
        Self::of(count).with_servers(&STEADY)
    }

    /// Divides the ring into so many slots that copying them takes a while.
    pub fn with_many_slots(mut self) -> Self {
        self.ecs = Launch::new(&["--slots", "256"]).of("ecs");
        self
    }

    /// Divides the ring into as many slots as a standalone server has.
    pub fn with_whole_ring(mut self) -> Self {
        self.ecs = Launch::new(&[]).of("ecs");
        self
    }

    /// Adds `flags` to those of the ECS.
    pub fn with_ecs(mut self, flags: &[&str]) -> Self {
        self.ecs = self.ecs.with_flags(flags.iter().map(|&flag| flag.to_owned()));
        self
    }

    /// Makes the ECS a group of `node_count` voters.
    pub fn with_nodes(self, node_count: usize) -> Self {
        Self { node_count, ..self }
    }

    /// Stores the ECS's data in `dir`, which may already hold that of a cluster.
    pub fn with_ecs_on(mut self, dir: &Path) -> Self {
        self.ecs = self.ecs.on(dir);
        self
    }

    /// Starts the ECS and the servers from `binaries`, a folder with another version's programs.
    pub fn of_version(mut self, binaries: &Path) -> Self {
        self.ecs = self.ecs.of_version(binaries);
        self.wrappers = self.wrappers.into_iter().map(|one| one.of_version(binaries)).collect();
        self
    }

    /// Adds `flags` to those of all servers.
    pub fn with_servers(mut self, flags: &[&str]) -> Self {
        self.server.extend(flags.iter().map(|&flag| flag.to_owned()));
        self
    }

    /// Adds `flags` to those of the ECS and of all servers.
    pub fn with_all(mut self, flags: Vec<String>) -> Self {
        self.server.extend(flags.clone());
        Self { ecs: self.ecs.with_flags(flags), ..self }
    }

    /// Gives the cluster's clients these settings.
    pub fn with_clients(self, config: Config) -> Self {
        Self { config, ..self }
    }

    /// Starts server `index` with the wrapper, address and folder of `launch`. The setup adds the
    /// cluster's flags.
    pub fn with_launch(mut self, index: usize, launch: Launch) -> Self {
        self.wrappers[index] = launch;
        self
    }

    /// Starts the cluster, and waits until it is level and serves requests.
    pub fn start(self) -> Cluster {
        let cluster = self.start_only();
        cluster.wait_until_level();
        cluster.wait_until_served();
        cluster
    }

    /// Starts the cluster, and waits only until its processes run and the ECS has its voters.
    pub fn start_only(self) -> Cluster {
        let mut cluster = Cluster {
            ecs_flags: self.ecs.flags().to_vec(),
            ecs: self.ecs.at(free_address()).start(),
            joined: Vec::new(),
            flags: self.server,
            servers: Vec::new(),
            config: self.config,
        };
        if self.node_count > 1 {
            for _ in 1..self.node_count {
                let launch = cluster.joining(free_address()).of_same_version(&cluster.ecs);
                cluster.joined.push(launch.start());
            }
            cluster.wait_for_group(self.node_count, 0);
        }
        for launch in self.wrappers {
            cluster.start_server(launch);
        }
        cluster
    }
}

/// A running cluster.
#[derive(Debug)]
pub struct Cluster {
    /// The ECS, or its first node.
    pub ecs: Server,
    /// The other nodes of the ECS.
    pub(super) joined: Vec<Server>,
    pub(super) ecs_flags: Vec<String>,
    flags: Vec<String>,
    /// The servers; some may have been killed.
    pub servers: Vec<Server>,
    /// The settings of the cluster's clients.
    pub config: Config,
}

impl Cluster {
    /// Starts a cluster of `count` servers and waits until it is level.
    pub fn of(count: usize) -> Self {
        Setup::of(count).start()
    }

    /// Starts a [steady](Setup::steady) cluster of `count` servers and waits until it is level.
    pub fn steady(count: usize) -> Self {
        Setup::steady(count).start()
    }

    /// Starts one more server, which joins the ring by itself, and returns its index.
    pub fn start_server(&mut self, launch: Launch) -> usize {
        self.servers.push(launch.with_flags(self.server_flags()).start());
        self.servers.len() - 1
    }

    /// Returns the launch options of an ordinary server of this cluster.
    pub fn launch(&self) -> Launch {
        Launch::new(&[]).with_flags(self.server_flags())
    }

    fn server_flags(&self) -> impl Iterator<Item = String> + use<> {
        ["--bootstrap".to_owned(), self.node_addresses()].into_iter().chain(self.flags.clone())
    }

    /// Makes servers that are started from now on leave the ring on SIGTERM.
    pub fn leave_on_sigterm(&mut self) {
        self.flags.retain(|flag| flag != "--stay");
    }

    /// Returns the servers that run.
    pub fn running(&self) -> impl Iterator<Item = &Server> {
        self.servers.iter().filter(|server| server.is_running())
    }

    /// Returns the addresses of the servers that run.
    pub fn addresses(&self) -> Vec<String> {
        self.running().map(|server| server.address().to_string()).collect()
    }

    /// Returns a client of the cluster whose operations may take up to `timeout`.
    pub fn client(&self, timeout: Duration) -> Client {
        Client::new(self.addresses(), Config { timeout, ..self.config.clone() })
    }

    /// Sends a line to one of the cluster's processes, using the settings of the cluster's clients.
    pub fn ask(&self, process: &Server, line: &str) -> String {
        let timeout = super::wait::DEADLINE;
        let config = Config {
            timeout,
            connect_timeout: timeout,
            attempt_timeout: timeout,
            ..self.config.clone()
        };
        Coordinator::new(process.address().to_string(), config).ask(line).expect("it answers")
    }

    /// Sends a line to the ECS. An ECS of one node must answer at the first try.
    fn ask_ecs(&self, line: &str) -> String {
        if self.joined.is_empty() { self.ask(&self.ecs, line) } else { self.ask_leader(line) }
    }

    /// Returns the cluster's status from the ECS.
    pub fn status(&self) -> Status {
        let reply = self.ask_ecs("status");
        let json = reply.strip_prefix("status_success ").unwrap_or_else(|| panic!("{reply}"));
        serde_json::from_str(json).unwrap_or_else(|e| panic!("{e}: {json}"))
    }

    /// Waits until the ECS reports that every running server owns its share, and every slot has its
    /// copies at the right servers.
    pub fn wait_until_level(&self) {
        eventually("every slot has its copies", || self.is_level(&self.status()));
    }

    /// Waits until every server can read all slots that the ECS lists for it, which means that it
    /// has the map and leases from its peers.
    pub(super) fn wait_until_served(&self) {
        let serves = |server: &Server, status: &Status| {
            let info = self.ask(server, "info");
            // Compare with the ECS's count, because a server without a map holds no slots, and so
            // can trivially read all of them.
            let listed = listed_slot_count(server, status);
            ["slots", "slots_readable"].iter().all(|name| Some(figure(&info, name)) == listed)
        };
        eventually("servers serve", || {
            let status = self.status();
            self.running().all(|server| serves(server, &status))
        });
    }

    fn is_level(&self, status: &Status) -> bool {
        let is_placed = |server: &Server| {
            let address = server.address().to_string();
            status.servers.iter().any(|s| s.address == address && s.is_seen && s.owned > 0)
        };
        status.slots.complete == usize::from(status.slot_count)
            && status.moves.is_empty()
            && self.running().all(is_placed)
    }

    /// Waits until the cluster is level, and every server has dropped the slots that have moved
    /// away. Servers do that once a second.
    pub fn wait_until_settled(&self) {
        let has_its_own_only = |server: &Server, status: &Status| {
            listed_slot_count(server, status) == Some(figure(&server.ask("info"), "slots"))
        };
        eventually("servers hold the slots that are theirs, only", || {
            let status = self.status();
            self.is_level(&status) && self.running().all(|server| has_its_own_only(server, &status))
        });
    }

    /// Sends the ECS the command `order` for the server at `address`, which may have stopped.
    /// Asserts that it succeeds.
    pub fn order(&self, order: &str, address: SocketAddr) {
        let reply = self.ask_ecs(&format!("{order} {address}"));
        assert!(reply.starts_with(&format!("{order}_success")), "{reply}");
    }

    /// Returns the indices of the servers that may serve `key`, its primary first.
    pub fn members(&self, key: &str) -> Vec<usize> {
        let token = hashring::Token::of_key(key.as_bytes());
        let nodes = self.nodes().map(|node| node.given_address().to_string());
        let mut asker = Client::new(nodes.collect::<Vec<_>>(), Config::default());
        let ranges = asker.keyrange_read().expect("the ECS knows the ring");
        let found = ranges.iter().filter(|range| range.arc.contains(token));
        found.filter_map(|range| self.index_of(range.server)).collect()
    }

    /// Returns the index of the primary of `key`.
    pub fn primary(&self, key: &str) -> usize {
        self.members(key).first().copied().unwrap_or_else(|| panic!("nobody serves `{key}`"))
    }

    fn index_of(&self, address: SocketAddr) -> Option<usize> {
        self.servers.iter().position(|s| s.is_running() && s.address() == address)
    }

    /// Returns, for each server, a key of which that server is the primary.
    pub fn keys(&self) -> Vec<String> {
        let own = |index| {
            let mut names = (0..10_000).map(|n| format!("own{n}"));
            names.find(|name| self.primary(name) == index).expect("it is primary of something")
        };
        (0..self.servers.len()).map(own).collect()
    }

    /// Repeats `request` at the server at `index` until `is_it` accepts the reply.
    pub fn wait_for(&self, index: usize, request: &str, is_it: impl Fn(&str) -> bool) {
        let mut line: Line = self.servers[index].connect();
        let mut said = String::new();
        eventually(&format!("server {index} answers `{request}` as it shall"), || {
            said = line.ask(request);
            is_it(&said)
        });
    }
}

/// Returns an address of this machine with a [`free_port`].
pub fn free_address() -> SocketAddr {
    SocketAddr::from((Ipv4Addr::LOCALHOST, free_port()))
}

/// Returns a free port outside the ephemeral range. Ports are handed out in turn, so no other test
/// takes this one or its two neighbours while its server is down.
pub fn free_port() -> u16 {
    static NEXT: LazyLock<AtomicUsize> =
        LazyLock::new(|| fastrand::usize(..ECS_PORTS.len()).into());
    // Wait for this test's turn first, because the port might not stay free during a later wait.
    crate::processors::acquire();
    let indexes = std::iter::repeat_with(|| NEXT.fetch_add(3, Ordering::Relaxed) % ECS_PORTS.len());
    let mut ports = indexes.filter_map(|index| ECS_PORTS.clone().nth(index));
    ports.find(|port| is_free(*port)).expect("there are twenty thousand")
}

/// Returns whether a port is free, by binding it without listening. A child that another test forks
/// meanwhile inherits the socket for a moment, and a listening socket would keep the server from
/// using its port.
fn is_free(port: u16) -> bool {
    let socket =
        net::socket_with(AddressFamily::INET, SocketType::STREAM, SocketFlags::CLOEXEC, None)
            .expect("a socket can be made");
    net::sockopt::set_socket_reuseaddr(&socket, true).expect("a fresh socket takes options");
    net::bind(&socket, &SocketAddr::from((Ipv4Addr::LOCALHOST, port))).is_ok()
}

/// Returns how many slots the ECS lists for a server.
fn listed_slot_count(server: &Server, status: &Status) -> Option<u64> {
    let address = server.address().to_string();
    let listed = status.servers.iter().find(|listed| listed.address == address)?;
    Some((listed.primary + listed.backup + listed.learner) as u64)
}
