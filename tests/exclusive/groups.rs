//! Tests that concurrent clients and pipelines share commits and syncs (R66 to R68).

use std::collections::BTreeSet;

use harness::resp::Resp;
use harness::shim::Shim;
use harness::{Cluster, Server, Setup, eventually, figure};

use crate::redis::groups::{count, slow_cluster, together};

#[test]
fn a_burst_of_300_enqueues_shares_commits_and_each_is_done_once_r66() {
    let shim = Shim::new();
    let alone = shim.launch().start();
    let cluster = slow_cluster(&shim, Setup::steady(3));
    for servers in [std::slice::from_ref(&alone), &cluster.servers] {
        let connect = |server: &Server| Resp::connect(server.address());
        let mut clients: Vec<_> = servers.iter().cycle().take(300).map(connect).collect();
        for client in &mut clients {
            together(client, &["MULTI", "SADD queues q", "LPUSH queue:a job"]);
        }
        for client in &mut clients {
            client.send(&["EXEC"]);
        }
        let length = |client: &mut Resp| {
            let reply = String::from_utf8(client.reply()).unwrap();
            reply.lines().last().unwrap()[1..].parse::<u32>().expect(&reply)
        };
        assert_eq!(BTreeSet::from_iter(clients.iter_mut().map(length)), (1..=300).collect());
        let sum = |name| servers.iter().map(|server| count(server, name)).sum::<u64>();
        let commit_count = 300 - sum("group_members") + sum("groups");
        assert!(commit_count <= 75, "{commit_count} commits");
    }
}

#[test]
fn a_thousand_pushes_of_50_clients_share_commits_and_records_at_any_server_r197() {
    let shim = Shim::new();
    let cluster = slow_cluster(&shim, Setup::steady(3).with_ecs(&["--pin=0"]));
    let primary = &cluster.servers[cluster.primary("any")];
    let replica = &cluster.servers[(cluster.primary("any") + 1) % 3];
    let push = ["LPUSH", "queue", &"x".repeat(400)];
    for (round, server) in [primary, replica].into_iter().enumerate() {
        let counts = || ["groups", "group_members", "disk_bytes"].map(|it| count(primary, it));
        let before = counts();
        let mut clients: Vec<_> = (0..50).map(|_| Resp::connect(server.address())).collect();
        let mut lengths = BTreeSet::new();
        for _ in 0..20 {
            clients.iter_mut().for_each(|client| client.send(&push));
            lengths.extend(clients.iter_mut().map(|it| it.gist()[1..].parse::<usize>().unwrap()));
        }
        assert_eq!(lengths, (round * 1000 + 1..=round * 1000 + 1000).collect());
        let after = counts();
        let [groups, members, len] = [0, 1, 2].map(|index| after[index] - before[index]);
        let commit_count = 1000 - members + groups;
        assert!(commit_count <= 200, "{commit_count} commits in round {round}");
        // Without sharing, each push would rewrite its list's head and half of its buffer, or a
        // path of pages.
        assert!(len <= 1000 * 900, "{len} bytes in round {round}");
    }
    assert_eq!(count(primary, "transactions_committed"), 0);
}

#[test]
fn a_pipeline_of_1000_transactions_or_mixed_writes_takes_few_commits_r68() {
    let cluster = Cluster::steady(3);
    let server = &cluster.servers[0];
    let push = format!("LPUSH queue:a {}", "x".repeat(400));
    let enqueues = ["MULTI", "SADD queues q", &push, "EXEC"].repeat(1000);
    let mixed = ["HSET h f v", "SADD s m", "ZADD z 1 m", "SET k v", "INCR n"].repeat(200);
    for (requests, last) in [(enqueues, ":1000\r\n"), (mixed, ":200\r\n")] {
        let saved_count = || count(server, "group_members") - count(server, "groups");
        let before = saved_count();
        let replies = together(&mut Resp::connect(server.address()), &requests);
        assert!(replies.last().unwrap().ends_with(last), "{:?}", replies.last());
        let commit_count = 1000 - (saved_count() - before);
        // If the server read only 16 KiB at a time, the transactions would form over 30 groups.
        assert!(commit_count <= 25, "{commit_count} commits");
    }
}

/// This test must run alone, because an open vote counts as stuck after two seconds.
#[test]
fn a_blocked_client_that_disconnects_while_its_pop_waits_takes_no_element_r57() {
    let shim = Shim::new();
    let cluster = slow_cluster(&shim, Setup::steady(3));
    // Use the second server. The first is only a replica here, and may not answer `info` while its
    // syncs are blocked.
    let server = &cluster.servers[1];
    let keys = cluster.keys().split_off(1);
    let mut producer = Resp::connect(server.address());
    // Push an element first, because a pop that finds nothing would need no lock.
    assert_eq!(producer.number(&format!("LPUSH {} first", keys[0])), Some(1));
    let pushes = keys.iter().map(|key| format!("LPUSH {key} job"));
    together(&mut producer, &Vec::from_iter(["MULTI".to_owned()].into_iter().chain(pushes)));
    shim.hold_syncs(true);
    producer.send(&["EXEC"]);
    eventually("the producer votes", || count(&cluster.servers[2], "votes_open") == 1);

    let mut worker = Resp::connect(server.address());
    worker.send(&["BRPOP", &keys[0], "0"]);
    eventually("the pop waits for the lock", || count(server, "writes_throttled") == 1);
    drop(worker);
    shim.hold_syncs(false);
    assert!(producer.reply().starts_with(b"*2"));
    eventually("the worker has left", || producer.words("INFO").contains("blocked_clients:0"));
    assert_eq!(producer.number(&format!("LLEN {}", keys[0])), Some(2));
}

#[test]
fn a_forwarded_request_does_not_wait_for_the_sync_of_the_one_before_it_r66() {
    let shim = Shim::new();
    let cluster = slow_cluster(&shim, Setup::steady(3));
    let [_, front, primary] = &cluster.servers[..] else { unreachable!() };
    let keys = (0..).map(|number| format!("k{number}")).filter(|key| cluster.primary(key) == 2);
    let keys: Vec<_> = keys.take(5).collect();
    shim.hold_syncs(true);
    // There are only two links between the servers. Send each request when the one before it is in
    // progress.
    let mut clients = Vec::new();
    for key in &keys {
        let mut client = Resp::connect(front.address());
        client.send(&["LPUSH", key, "job"]);
        clients.push(client);
        eventually("it is in flight", || {
            count(primary, "operations_waiting") >= clients.len() as u64
        });
    }
    shim.hold_syncs(false);
    assert!(clients.iter_mut().all(|client| client.reply() == b":1\r\n"));
}

/// Several ways to increment the key `K`, each as a list of requests.
const WAYS_TO_COUNT: [&[&str]; 4] = [
    &["INCR K"],
    &["EVAL return(redis.call('incr',KEYS[1])) 1 K"],
    &["MULTI", "INCR K", "EXPIRE K 900", "EXEC"],
    &["INCR K", "TTL K"],
];

/// Makes each client increment `key_count` keys in one pipeline, and returns how many syncs that
/// takes.
fn count_syncs(server: &Server, clients: &mut [Resp], key_count: usize, requests: &[&str]) -> u64 {
    let before = figure(&server.ask("info"), "syncs");
    for (client, connection) in clients.iter_mut().enumerate() {
        let of_key =
            |key| requests.iter().map(move |it| it.replace(" K", &format!(" {client}.{key}")));
        connection.send_together(&(0..key_count).flat_map(of_key).collect::<Vec<_>>());
    }
    for connection in clients {
        assert!((0..key_count * requests.len()).all(|_| connection.reply()[0] != b'-'));
    }
    figure(&server.ask("info"), "syncs") - before
}

/// Asserts that no way to increment needs more than three times the syncs of a simple `INCR`.
fn assert_syncs_are_shared(server: &Server, shim: &Shim, client_count: usize, key_count: usize) {
    let mut clients: Vec<_> = (0..client_count).map(|_| Resp::connect(server.address())).collect();
    let mut count = |requests, delay_ms| {
        shim.delay_syncs(delay_ms);
        count_syncs(server, &mut clients, key_count, requests)
    };
    // Allow one more sync for chance.
    let most = 3 * (count(WAYS_TO_COUNT[0], 100) + 1);
    for requests in &WAYS_TO_COUNT[1..] {
        // Requests share a sync only if they run while it lasts, so a slow machine needs longer
        // syncs. Requests that wait for each other's syncs need too many at every delay.
        let mut sync_counts = [100, 300, 900].into_iter().map(|delay_ms| count(requests, delay_ms));
        assert!(sync_counts.any(|it| (1..=most).contains(&it)), "{requests:?} need over {most}");
    }
}

#[test]
fn scripts_and_transactions_share_syncs_in_a_pipeline_and_among_300_clients() {
    let shim = Shim::new();
    let alone = shim.launch().start();
    let cluster = Setup::steady(3).with_launch(0, shim.launch()).start();
    for server in [&alone, &cluster.servers[0]] {
        assert_syncs_are_shared(server, &shim, 1, 200);
        assert_syncs_are_shared(server, &shim, 300, 1);
    }
}
