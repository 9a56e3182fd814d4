//! Tests the routing of Redis commands through a cluster: their order, their syncs, and their
//! errors while servers fail.

use std::thread;
use std::time::Instant;

use cluster::lines::{PeerHandshake, write_opening};
use cluster::router::Router;
use rustix::process::Signal;

use harness::cluster::Setup;
use harness::resp::Resp;
use harness::{Cluster, Server, eventually};

/// Sends requests in one write, and returns the replies.
fn together(connection: &mut Resp, requests: impl IntoIterator<Item = String>) -> Vec<String> {
    let requests: Vec<_> = requests.into_iter().collect();
    connection.send_together(&requests);
    requests.iter().map(|_| String::from_utf8(connection.reply()).unwrap()).collect()
}

fn counter(connection: &mut Resp, key: &str) -> u64 {
    connection.words(&format!("GET {key}")).lines().nth(1).map_or(0, |it| it.parse().unwrap())
}

#[test]
fn no_update_under_a_lock_is_lost_when_the_pipeline_releases_the_lock_r30() {
    let cluster = Cluster::steady(3);
    let keys = cluster.keys();
    let (n, lock) = (&keys[0], &keys[1]);
    let increment = |server: &Server| {
        let mut connection = Resp::connect(server.address());
        for _ in 0..100 {
            while connection.words(&format!("SET {lock} mine NX")) != "+OK\r\n" {}
            let next = counter(&mut connection, n) + 1;
            let replies =
                together(&mut connection, [format!("SET {n} {next}"), format!("DEL {lock}")]);
            assert_eq!(replies, ["+OK\r\n", ":1\r\n"]);
        }
    };
    thread::scope(|scope| {
        for server in cluster.servers.iter().chain(&cluster.servers) {
            scope.spawn(|| increment(server));
        }
    });
    assert_eq!(counter(&mut Resp::connect(cluster.servers[2].address()), n), 600);
}

/// Returns a cluster of three servers with one copy of each key, and one key for each server.
fn unreplicated() -> (Cluster, Vec<String>) {
    let cluster = Setup::of(3).with_ecs(&["--replicas", "1"]).start();
    let keys = cluster.keys();
    (cluster, keys)
}

#[test]
fn a_pointer_is_not_stored_without_its_data_r30() {
    let (mut cluster, keys) = unreplicated();
    let (data, pointer) = (&keys[1], &keys[2]);
    cluster.servers[1].kill();
    let mut connection = Resp::connect(cluster.servers[0].address());
    let replies = together(&mut connection, [data, pointer].map(|key| format!("SET {key} 1")));
    assert!(replies[0].starts_with('-'), "{replies:?}");
    assert_eq!(counter(&mut connection, pointer), 0, "{replies:?}");
}

#[test]
fn tryagain_means_nothing_was_executed_and_no_reply_omits_a_dead_servers_keys_r31() {
    let (mut cluster, keys) = unreplicated();
    let (live, dead) = (&keys[0], &keys[1]);
    let address = cluster.servers[0].address();
    let mut connection = Resp::connect(address);
    assert!(connection.words("CLUSTER INFO").contains("cluster_state:ok"));
    for key in [dead, &keys[2]] {
        assert_eq!(connection.words(&format!("SET {key} 1")), "+OK\r\n");
    }
    cluster.servers[1].kill();
    eventually("CLUSTER INFO tells", || {
        connection.words("CLUSTER INFO").contains("cluster_state:fail")
    });

    let ask = |requests: &[String]| together(&mut Resp::connect(address), requests.to_vec());
    let many_keys = format!("DEL {}{}", keys[2], format!(" {dead}").repeat(1024));
    let pipelines = [
        (vec![format!("SET {dead} 2"), format!("INCR {live}")], &["-TRYAGAIN", "-TRYAGAIN"][..]),
        (vec![format!("INCR {dead}"), format!("INCR {live}")], &["-TRYAGAIN", "-TRYAGAIN"]),
        (vec![format!("INCR {live}"), format!("INCR {dead}")], &[":1", "-ERR the command was not"]),
        (vec![format!("DEL {live} {dead}")], &["-TRYAGAIN"]),
        (vec![many_keys], &["-TRYAGAIN"]),
        (vec![format!("MGET {live} {dead}")], &["-TRYAGAIN"]),
        (vec!["DBSIZE".to_owned()], &["-ERR the servers of some keys are changing"]),
    ];
    thread::scope(|scope| {
        for (requests, beginnings) in &pipelines {
            scope.spawn(move || {
                let replies = ask(requests);
                let fit = replies.iter().zip(*beginnings).all(|(it, begin)| it.starts_with(begin));
                assert!(fit, "{requests:?}: {replies:?}");
            });
        }
        // These requests fill ten of the server's pipeline windows. The windows must not each wait
        // for their own timeout.
        let begun_at = Instant::now();
        let replies = ask(&vec![format!("INCR {dead}"); 1_300]);
        assert!(replies.iter().all(|reply| reply.starts_with('-')));
        assert!(begun_at.elapsed() < 4 * Router::RETRY_MAX, "the time limits add up");
    });
    assert_eq!(counter(&mut connection, live), 1);
    assert_eq!(counter(&mut connection, &keys[2]), 1);
}

#[test]
fn a_hung_server_blocks_nothing_after_its_failover_and_is_found_at_its_new_address() {
    let mut cluster = Cluster::of(3);
    let key = cluster.keys().swap_remove(1);
    let mut connection = Resp::connect(cluster.servers[0].address());
    assert_eq!(connection.number(&format!("INCR {key}")), Some(1));
    let port = format!(":{}\r\n", cluster.servers[1].address().port());
    assert!(connection.words("CLUSTER SLOTS").contains(&port));

    cluster.servers[1].pause();
    assert_eq!(connection.number(&format!("INCR {key}")), Some(2));
    eventually("cluster clients are sent elsewhere", || {
        !connection.words("CLUSTER SLOTS").contains(&port)
    });
    // A request that went to the hung server would exceed this timeout.
    let mut hasty = Resp::open(cluster.servers[0].address(), Router::RETRY_MAX * 3 / 4).unwrap();
    assert!(hasty.words("KEYS *").contains(&key));
    assert!(hasty.words("SCRIPT LOAD return(1)").starts_with("$40"));

    // The old process keeps its address and its connections, like a machine that hangs.
    let copy = tempfile::tempdir().unwrap();
    let mut cp = std::process::Command::new("cp");
    assert!(
        cp.arg("-aT").arg(cluster.servers[1].dir()).arg(copy.path()).status().unwrap().success()
    );
    let hung = cluster.servers.remove(1);
    cluster.servers.insert(1, cluster.launch().on(copy.path()).start());
    cluster.wait_until_level();
    let key = cluster.keys().swap_remove(1);
    assert_eq!(hasty.words(&format!("SET {key} back")), "+OK\r\n");
    hung.signal(Signal::KILL);
}

#[test]
fn watch_notices_a_key_that_was_created_and_deleted_at_every_server() {
    let (alone, cluster) = (Server::start(&[]), Cluster::steady(2));
    for server in cluster.servers.iter().chain([&alone]) {
        let [mut watcher, mut other] = [server.address(); 2].map(Resp::connect);
        assert_eq!(watcher.words("WATCH k"), "+OK\r\n");
        assert_eq!(together(&mut other, ["SET k 1", "DEL k"].map(String::from))[1], ":1\r\n");
        let replies = together(&mut watcher, ["MULTI", "SET k 2", "EXEC"].map(String::from));
        assert_eq!(replies[2], "*-1\r\n");
    }
}

#[test]
fn a_link_refuses_the_rest_of_a_round_that_arrives_after_a_refusal_r30() {
    const AGAIN: &str = "-!AGAIN\r\n";
    let (cluster, keys) = unreplicated();
    let (server, own, foreign) = (&cluster.servers[0], &keys[0], &keys[1]);
    let [to, from] = [0, 1].map(|index| {
        let info = cluster.servers[index].ask("info");
        info.split(' ').skip_while(|word| *word != "server").nth(1).unwrap().parse().unwrap()
    });
    let (mut link, mut handshake) = (Resp::connect(server.address()), Vec::new());
    write_opening(&mut handshake, &PeerHandshake::Redis { from, to, secret: None });
    link.send_bytes(&handshake);
    assert_eq!(link.reply(), b"+OK\r\n");

    // Each request is only sent after the previous reply, so the server reads it separately.
    let rows = [
        (true, foreign, AGAIN),
        (false, own, AGAIN),
        (false, own, AGAIN),
        (true, own, ":1\r\n"),
        (false, own, ":2\r\n"),
    ];
    for (number, (is_first, key, reply)) in (1..).zip(rows) {
        let request = format!("@2:7:{number}:1:{}:0:3:0:0 incr {key}", u8::from(!is_first));
        assert_eq!(link.words(&request), reply, "{request}");
    }
}
