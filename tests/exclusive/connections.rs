//! Tests thousands of connections at one server.

use harness::resp::Resp;
use harness::{Cluster, Line, Server, Setup, eventually, eventually_some, figure};
use hashring::SlotId;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// The number of concurrent connections.
const CROWD_COUNT: usize = 2_000;

/// The additional file descriptors that are needed: the test's own, and the server's files.
const SPARE_COUNT: u64 = 200;

/// Raises this process's limit of open files to its hard limit.
fn raise_descriptor_limit() -> Rlimit {
    let limit = getrlimit(Resource::Nofile);
    let raised = Rlimit { current: limit.maximum, maximum: limit.maximum };
    setrlimit(Resource::Nofile, raised).expect("the limit may be raised to its maximum");
    raised
}

#[test]
fn two_thousand_connections_are_served_at_once() {
    let limit = raise_descriptor_limit();
    assert!(
        limit.current.is_none_or(|count| count > CROWD_COUNT as u64 + SPARE_COUNT),
        "raise the hard limit of open files (ulimit -Hn): {limit:?}"
    );
    let server = Server::start(&["--sync", "never"]);
    let mut crowd: Vec<Line> = (0..CROWD_COUNT).map(|_| server.connect()).collect();
    // All clients send before any reads, which shows that they are served concurrently.
    for (n, line) in crowd.iter_mut().enumerate() {
        line.send(format!("put key{n} {n}\nget key{n}\n"));
    }
    for (n, line) in crowd.iter_mut().enumerate() {
        assert_eq!(line.line(), format!("put_success key{n}"));
        assert_eq!(line.line(), format!("get_success key{n} {n}"));
    }
    assert_eq!(figure(&crowd[0].ask("info"), "connections"), CROWD_COUNT as u64);
    drop(crowd);
    let mut line = server.connect();
    eventually("the crowd has gone", || figure(&line.ask("info"), "connections") == 1);
}

const WRITER_COUNT: usize = 4000;

/// Returns three servers, and a key of one slot for each writer.
fn cluster_and_keys() -> (Cluster, Vec<String>) {
    raise_descriptor_limit();
    let cluster = Setup::of(3).with_servers(&["--sync=never"]).start();
    cluster.wait_until_settled();
    let keys = (0..).map(|number| format!("counter:{number}"));
    let keys = keys.filter(|key| SlotId::of_key(key.as_bytes()).index() < 64);
    (cluster, keys.take(WRITER_COUNT).collect())
}

#[test]
fn the_writes_of_4000_clients_of_one_slot_are_all_remembered_after_a_failover_r24() {
    let (mut cluster, keys) = cluster_and_keys();
    let write =
        |client: usize| format!("with id={}:1 if=absent put {} v", client + 1, keys[client]);
    let write_at = |cluster: &Cluster, client| {
        eventually_some("a primary answers", || {
            let replies = cluster.running().map(|server| server.ask(&write(client)));
            replies.into_iter().find(|it| it.starts_with("put_success") || it.contains("condition"))
        })
    };
    let first_replies: Vec<_> = (0..WRITER_COUNT).map(|it| write_at(&cluster, it)).collect();
    assert!(first_replies.iter().all(|reply| reply.starts_with("put_success")));

    let primary = cluster.primary(&keys[0]);
    cluster.servers[primary].kill();
    for (client, first_reply) in first_replies.iter().enumerate() {
        assert_eq!(write_at(&cluster, client), *first_reply);
    }
}

#[test]
fn four_thousand_connections_write_to_one_slot_through_a_failover_and_each_write_is_done_once_r24()
{
    let (mut cluster, keys) = cluster_and_keys();
    let [primary, entry, _] = cluster.members(&keys[0])[..] else { panic!("three copies") };
    let address = cluster.servers[entry].address();
    let mut clients: Vec<_> = keys.iter().map(|_| Resp::connect(address)).collect();
    clients.iter_mut().for_each(|client| assert_eq!(client.words("PING"), "+PONG\r\n"));
    for (index, (client, key)) in clients.iter_mut().zip(&keys).enumerate() {
        client.send(&["INCR", key]);
        if index == WRITER_COUNT / 2 {
            cluster.servers[primary].kill();
        }
    }

    let replies: Vec<_> = clients.iter_mut().map(Resp::reply).collect();
    let mut reader = Resp::connect(address);
    for (key, reply) in keys.iter().zip(&replies) {
        let count = eventually_some("the slot is served", || {
            Some(reader.last_of(&format!("GET {key}"))).filter(|it| !it.starts_with('-'))
        });
        let is_right = match &reply[..] {
            b":1\r\n" => count == "1",
            reply => reply.starts_with(b"-") && count != "2",
        };
        assert!(is_right, "{key} is {count} after {}", reply.escape_ascii());
    }
    assert!(replies.iter().filter(|reply| *reply == b":1\r\n").count() > WRITER_COUNT / 2);
}
