//! Tests a machine that comes back with an empty disk. Each of three machines runs a node of the
//! ECS and a server.

use std::fs;
use std::net::SocketAddr;
use std::process::Command;

use cluster::coordinator::Status;
use harness::binaries::binary;
use harness::cluster::free_address;
use harness::resp::Resp;
use harness::{Launch, Server, eventually, eventually_some, folder, kvclient, run};

/// Three machines, whose processes keep their addresses.
struct Machines {
    /// The comma-separated addresses of all nodes.
    list: String,
    nodes: Vec<Server>,
    servers: Vec<Server>,
}

impl Machines {
    /// Starts the machines, and takes a lock as a client. Without `has_same_flags`, the first node
    /// gets no `--join`.
    fn start(has_same_flags: bool) -> Self {
        let addresses = [(); 3].map(|()| free_address());
        let list = addresses.map(|address| address.to_string()).join(",");
        let node = |(index, address): (usize, SocketAddr)| {
            let mut flags = vec!["--slots", "16", "--rejoin-grace-ms", "2000"];
            if has_same_flags || index > 0 {
                flags.extend(["--join", &list]);
            }
            Launch::new(&flags).of("ecs").at(address).start()
        };
        let nodes = addresses.into_iter().enumerate().map(node).collect();
        let server = |_| Launch::new(&["--stay", "--bootstrap", &list]).at(free_address()).start();
        let servers = (0..3).map(server).collect();
        let machines = Self { list, nodes, servers };
        machines.wait_until_whole();
        assert_eq!(take_lock(&machines.servers[0], "first"), "first");
        machines
    }

    /// Waits until the cluster is healthy and lists three servers, and returns its status.
    fn wait_until_whole(&self) -> Status {
        let ask = |words: &[&str]| kvclient(&self.servers[1], &[&["cluster"], words].concat());
        eventually_some("three servers are listed, and have all copies", || {
            let is_healthy = ask(&["health", "--settled", "--wait", "5"]).code() == 0;
            let status: Status = serde_json::from_str(&ask(&["status", "--json"]).stdout).ok()?;
            let has_spare = status.group.as_ref().is_some_and(|group| group.spare_count == 1);
            (is_healthy && has_spare && status.servers.len() == 3).then_some(status)
        })
    }

    /// Kills all processes, and deletes the first machine's folders.
    fn stop_and_lose_first_disk(&mut self) {
        self.nodes.iter_mut().chain(&mut self.servers).for_each(Server::kill);
        empty(&self.nodes[0]);
        empty(&self.servers[0]);
    }

    fn start_other_machines(&mut self) {
        self.nodes[1..].iter_mut().chain(&mut self.servers[1..]).for_each(Server::start_again);
    }

    /// Returns the launch options of the first machine's server, with its old address and folder.
    fn first_server(&self, bootstrap: &str) -> Launch {
        let first = &self.servers[0];
        Launch::new(&["--stay", "--bootstrap", bootstrap]).at(first.given_address()).on(first.dir())
    }
}

fn empty(process: &Server) {
    fs::remove_dir_all(process.dir()).unwrap();
}

/// Tries to take the lock for `holder`, and returns who holds it afterwards.
fn take_lock(server: &Server, holder: &str) -> String {
    let mut client = Resp::connect(server.address());
    eventually_some("the lock has a holder", || {
        client.words(&format!("SET lock {holder} NX"));
        let reply = client.words("GET lock");
        reply.starts_with('$').then(|| reply.lines().nth(1).map(str::to_owned))?
    })
}

#[test]
fn with_identical_flags_an_empty_first_machine_waits_joins_and_replaces_its_old_entry_r83_r85() {
    let mut machines = Machines::start(true);
    let before = machines.wait_until_whole();
    machines.stop_and_lose_first_disk();
    machines.nodes[0].start_again();
    let server = machines.first_server(&machines.list).start_refused();
    eventually("node and server wait", || {
        machines.nodes[0].log().contains("no cluster is founded until the nodes at")
            && server.log().contains("has no cluster yet")
    });

    machines.start_other_machines();
    eventually("the server starts", || server.log().contains("listening on"));
    drop(server);
    machines.servers[0].start_again();
    let after = machines.wait_until_whole();
    assert_eq!(after.cluster, before.cluster);
    assert!(after.servers.iter().all(|server| server.is_seen), "{after:?}");
    for server in &machines.servers {
        assert_eq!(take_lock(server, "second"), "first");
    }
}

#[test]
fn empty_nodes_create_no_cluster_while_servers_have_maps_and_join_a_rebuilt_one_r83() {
    let mut machines = Machines::start(true);
    let before = machines.wait_until_whole();
    machines.nodes.iter_mut().for_each(Server::kill);
    machines.nodes.iter().for_each(empty);
    machines.nodes.iter_mut().for_each(Server::start_again);
    for node in &machines.nodes {
        eventually("its log has the advice", || node.log().contains("run `ecs rebuild`"));
    }
    assert_eq!(take_lock(&machines.servers[2], "second"), "first");

    machines.nodes[0].kill();
    empty(&machines.nodes[0]);
    let from: Vec<_> = machines.servers.iter().map(|it| it.address().to_string()).collect();
    let mut rebuild = Command::new(binary("ecs"));
    rebuild.args(["rebuild", "--from", &from.join(","), "--dir"]).arg(machines.nodes[0].dir());
    run(&mut rebuild).succeeded();
    machines.nodes[0].start_again();
    assert_eq!(machines.wait_until_whole().cluster, before.cluster);
}

#[test]
fn a_server_of_a_second_cluster_stops_when_the_other_nodes_return_and_keeps_its_data_r84() {
    let mut machines = Machines::start(false);
    machines.stop_and_lose_first_disk();
    machines.nodes[0].start_again();
    machines.servers[0].start_again();
    assert_eq!(take_lock(&machines.servers[0], "second"), "second");

    machines.start_other_machines();
    assert_eq!(machines.servers[0].ended().code(), Some(1));
    let log = machines.servers[0].log();
    let reason = log.lines().last().unwrap();
    assert!(reason.contains("most addresses of --bootstrap belong to another cluster"), "{log}");
    assert!(reason.contains(&machines.nodes[2].address().to_string()), "{reason}");
    assert_eq!(take_lock(&machines.servers[1], "third"), "first");

    // The server refuses to start again, even while the nodes that contradict it are down.
    machines.nodes[1..].iter_mut().for_each(Server::kill);
    assert_eq!(machines.first_server(&machines.list).start_refused().ended().code(), Some(1));
    machines.nodes[1..].iter_mut().for_each(Server::start_again);

    // Try both remedies that the server's last log line suggests.
    let alone = machines.first_server(&machines.nodes[0].address().to_string()).start();
    assert_eq!(take_lock(&alone, "third"), "second");
    let home = folder();
    kvclient(&alone, &["backup", "--to", home.path().join("saved").to_str().unwrap()]).succeeded();
    drop(alone);
    machines.nodes[0].kill();
    empty(&machines.nodes[0]);
    empty(&machines.servers[0]);
    let joining = Launch::new(&["--join", &machines.list]).of("ecs");
    let launch = joining.at(machines.nodes[0].given_address());
    machines.nodes[0].start_again_as(launch);
    machines.servers[0].start_again();
    machines.wait_until_whole();
    assert_eq!(take_lock(&machines.servers[0], "third"), "first");
}
