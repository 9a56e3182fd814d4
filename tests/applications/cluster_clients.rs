//! Tests that Redis Cluster clients are shown one master with all hash slots, and its replicas
//! (R163).

use std::thread;

use harness::addresses::Address;
use harness::resp::Resp;
use harness::{Cluster, Server, Setup, eventually, eventually_some, has_command, skip};

use crate::redis::clients::{clients_command, install_clients};

/// The programs in `tests/clients/cluster` that can keep running while a server is killed. Each is
/// listed with the prefix of its keys.
const SURVIVORS: [(&str, &str); 3] = [
    ("ioredis_cluster", "cluster/ioredis_cluster.js"),
    ("node_redis_cluster", "cluster/node_redis_cluster.js"),
    ("redis_py_cluster", "cluster/redis_py_cluster.py"),
];

/// Returns three servers, and a spread application for cluster clients.
fn start() -> (Cluster, Address) {
    let cluster = Setup::of(3).with_servers(&["--sync=never"]).start_with_past();
    let shop = Address::add(&cluster.servers[0], &["shop", "--store", "--cluster-clients"]);
    (cluster, shop)
}

/// Connects as a client of `application`, or without an application if it is `None`.
fn connect(server: &Server, application: Option<&Address>) -> Resp {
    match application {
        Some(application) => application.connect_at(server.address()),
        None => Resp::connect(server.address()),
    }
}

/// Returns the ports in `CLUSTER SLOTS`, with the master's port first. The reply must have one
/// range.
fn ports(client: &mut Resp) -> Vec<u16> {
    let reply = client.last_of("CLUSTER SLOTS");
    let nodes = reply.strip_prefix(":0 :16383 ").unwrap_or_else(|| panic!("{reply}"));
    let words: Vec<_> = nodes.split(' ').collect();
    let port = |node: &[&str]| match node {
        ["127.0.0.1", port, _id] => port[1..].parse().unwrap(),
        _ => panic!("{reply}"),
    };
    words.chunks(3).map(port).collect()
}

/// Waits until all running servers list each other, with the master that Sentinel names. Returns
/// the master's index.
fn agreed_master(cluster: &Cluster, application: Option<&Address>) -> usize {
    let name = application.map_or("mymaster", |it| &it.name);
    eventually_some("all servers show the same shard", || {
        let mut clients: Vec<_> = cluster.running().map(|it| connect(it, application)).collect();
        let shown: Vec<_> = clients.iter_mut().map(ports).collect();
        let port = shown[0][0];
        let named = clients[0].last_of(&format!("SENTINEL GET-MASTER-ADDR-BY-NAME {name}"));
        let is_agreed = shown.iter().all(|it| *it == shown[0] && it.len() == clients.len())
            && named == format!("127.0.0.1 {port}");
        let is_master = |it: &Server| it.is_running() && it.address().port() == port;
        cluster.servers.iter().position(is_master).filter(|_| is_agreed)
    })
}

/// Checks that the other subcommands of `CLUSTER` agree with `CLUSTER SLOTS`.
fn check_descriptions(clients: &mut [Resp], master: usize) {
    let ids: Vec<_> = clients.iter_mut().map(|it| it.last_of("CLUSTER MYID")).collect();
    let shard_id = clients[0].last_of("CLUSTER MYSHARDID");
    let addresses: Vec<_> = clients.iter().map(Resp::peer_address).collect();
    for (asked, client) in clients.iter_mut().enumerate() {
        let nodes = client.words("CLUSTER NODES");
        let shards = client.last_of("CLUSTER SHARDS");
        assert!(shards.starts_with("slots :0 :16383 nodes "), "{shards}");
        for (index, (id, address)) in ids.iter().zip(&addresses).enumerate() {
            let myself = if index == asked { "myself," } else { "" };
            let (role, rest) = if index == master {
                ("master", "master - 0 0 1 connected 0-16383".to_owned())
            } else {
                ("replica", format!("slave {} 0 0 1 connected", ids[master]))
            };
            assert!(nodes.contains(&format!("{id} {address}@0 {myself}{rest}\n")), "{nodes}");
            let port = address.port();
            let node = format!("id {id} port :{port} ip 127.0.0.1 endpoint 127.0.0.1 role {role} ");
            assert!(shards.contains(&node), "{shards}");
        }
        assert_eq!(client.last_of("CLUSTER MYSHARDID"), shard_id);
        // Lettuce reads from no replica whose offset is 0.
        assert_eq!(shards.matches("replication-offset :1 ").count(), ids.len(), "{shards}");
        assert!(client.words("INFO replication").contains("master_repl_offset:1\r\n"));
        let info = client.last_of("CLUSTER INFO");
        assert!(info.contains("cluster_known_nodes:3 cluster_size:1"), "{info}");
    }
}

/// Checks that a cluster client, which adds up the replies of all nodes, counts a subscriber once.
/// Any other connection must count it once too.
fn check_subscribers(clients: &mut [Resp], master: usize, subscriber: &mut Resp) {
    subscriber.last_of("SSUBSCRIBE room,SUBSCRIBE news,PSUBSCRIBE n*");
    for (request, whole, none) in [
        ("PUBSUB SHARDNUMSUB room", "room :1", "room :0"),
        ("PUBSUB NUMSUB news", "news :1", "news :0"),
        ("PUBSUB SHARDCHANNELS", "room", ""),
        ("PUBSUB CHANNELS", "news", ""),
        ("PUBSUB NUMPAT", ":1", ":0"),
    ] {
        for (index, client) in clients.iter_mut().enumerate() {
            let expected = if index == master { whole } else { none };
            assert_eq!(client.last_of(&format!("READONLY,{request}")), expected, "{request}");
            assert_eq!(client.last_of("SET written 1"), "+OK");
            assert_eq!(client.last_of(&format!("READWRITE,{request}")), whole);
        }
    }
}

/// Checks the counts of subscribers for GLIDE, which sends no `READONLY`. Its cluster client is
/// recognised by its management connection, which its standalone client lacks.
fn check_glide(cluster: &Cluster, login: Option<&Address>, master: usize) {
    const HELLO: &str = "CLIENT SETINFO LIB-NAME GlidePy";
    for (index, server) in cluster.servers.iter().enumerate() {
        let mut client = connect(server, login);
        assert_eq!(client.last_of(&format!("{HELLO},PUBSUB NUMSUB news")), "news :1");
        let mut management = connect(server, login);
        management.last_of(&format!("{HELLO},CLIENT SETNAME glide_management_connection"));
        let expected = if index == master { "news :1" } else { "news :0" };
        assert_eq!(client.last_of("PUBSUB NUMSUB news"), expected);
        assert_eq!(connect(server, login).last_of("PUBSUB NUMSUB news"), "news :1");
        assert_eq!(management.last_of("CLIENT SETNAME ended"), "+OK");
    }
}

#[test]
fn cluster_clients_see_one_master_that_stays_until_it_fails_r163() {
    let (mut cluster, shop) = start();
    let logins = [None, Some(&shop)];
    for login in logins {
        let master = agreed_master(&cluster, login);
        let mut clients: Vec<_> = cluster.servers.iter().map(|it| connect(it, login)).collect();
        check_descriptions(&mut clients, master);
        let mut subscriber = connect(&cluster.servers[(master + 1) % 3], login);
        check_subscribers(&mut clients, master, &mut subscriber);
        check_glide(&cluster, login, master);
    }

    let first = agreed_master(&cluster, Some(&shop));
    cluster.servers[first].kill();
    let successors = logins.map(|login| agreed_master(&cluster, login));
    cluster.servers[first].start_again();
    assert_eq!(logins.map(|login| agreed_master(&cluster, login)), successors);
}

#[test]
#[ignore = "heavy: installs clients from their registries"]
fn real_cluster_clients_get_correct_answers_and_survive_the_loss_of_the_master_r163() {
    if !["python3", "npm"].into_iter().all(has_command) {
        return skip("cluster clients need python3 and npm");
    }
    if !install_clients() {
        return;
    }
    let (mut cluster, shop) = start();
    for login in [None, Some(&shop)] {
        let master = agreed_master(&cluster, login);
        let prefix = login.map(Address::login).unwrap_or_default();
        let addresses: Vec<_> = cluster.addresses().iter().map(|it| prefix.clone() + it).collect();
        let run = |program: &str| {
            let mut command = clients_command();
            command.args([program, "--"]).args(&addresses);
            let output =
                command.env("CLIENTS_SECONDS", "90").env("AWAITS_KILL", "1").output().unwrap();
            assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stdout));
        };
        run("cluster/socket_io_cluster.js");
        run("cluster/glide_cluster.py");

        let mut observer = connect(&cluster.servers[(master + 1) % 3], login);
        thread::scope(|scope| {
            let running = SURVIVORS.map(|(name, program)| (name, scope.spawn(|| run(program))));
            for (name, thread) in &running {
                eventually(&format!("{name} waits for the kill"), || {
                    thread.is_finished()
                        || observer.last_of(&format!("EXISTS writing:{name}")) == ":1"
                });
            }
            cluster.servers[master].kill();
            eventually("the clients are told", || observer.last_of("SET killed 1") == "+OK");
        });
        cluster.servers[master].start_again();
        cluster.wait_until_level();
    }
}
