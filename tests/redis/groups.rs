//! Tests that requests waiting for the same keys share a commit without affecting each other (R66
//! to R68).

use std::thread;

use client::{Config, Credentials};
use harness::resp::Resp;
use harness::secrets::Secrets;
use harness::shim::Shim;
use harness::{Cluster, Server, Setup, eventually, figure};

pub(crate) fn count(server: &Server, name: &str) -> u64 {
    figure(&server.ask("info"), name)
}

/// Sends requests in one write, and returns the replies.
pub(crate) fn together(connection: &mut Resp, requests: &[impl ToString]) -> Vec<String> {
    connection.send_together(&requests.iter().map(ToString::to_string).collect::<Vec<_>>());
    requests.iter().map(|_| String::from_utf8(connection.reply()).unwrap()).collect()
}

pub(crate) fn slow_cluster(shim: &Shim, setup: Setup) -> Cluster {
    let cluster = setup.with_launch(0, shim.launch()).start();
    shim.delay_syncs(20);
    cluster
}

/// Runs `work` concurrently for each client index, and returns the results.
fn crowd<T: Send>(client_count: usize, work: impl Fn(usize) -> T + Sync) -> Vec<T> {
    thread::scope(|scope| {
        let work = &work;
        let all: Vec<_> = (0..client_count).map(|index| scope.spawn(move || work(index))).collect();
        all.into_iter().map(|client| client.join().unwrap()).collect()
    })
}

#[test]
fn one_client_that_waits_for_each_reply_forms_no_group_r66() {
    let shim = Shim::new();
    let alone = shim.launch().start();
    let cluster = Cluster::steady(3);
    for server in [&alone, &cluster.servers[0]] {
        let mut client = Resp::connect(server.address());
        for _ in 0..20 {
            together(&mut client, &["MULTI", "SADD queues q", "LPUSH queue:a job", "EXEC"]);
            assert_eq!(client.words("RPOP queue:a"), "$3\r\njob\r\n");
        }
        assert_eq!(count(server, "groups"), 0);
    }
}

#[test]
fn a_failing_long_or_large_group_member_does_not_reorder_the_others_r67() {
    let cluster = Cluster::steady(3);
    let server = &cluster.servers[0];
    let mut client = Resp::connect(server.address());
    for (key, len) in [("large", 300_001), ("huge", 9_000_001), ("huger", 9_000_001)] {
        client.ask(&["SET", key, &"x".repeat(len)]);
    }
    let many = "for i = 1, 3000 do redis.call('incr','m'..i) end return redis.call('incr','m1')";
    let sha = String::from_utf8(client.ask(&["SCRIPT", "LOAD", many])).unwrap();
    for (odd, beginning) in [
        (vec!["INCR list".to_owned()], "-WRONGTYPE"),
        (vec![format!("EVALSHA {} 0", sha.lines().nth(1).unwrap())], ":2\r\n"),
        (vec!["GET large".to_owned()], "$300001\r\n"),
        (vec!["GETRANGE huge 0 0".to_owned(), "GETRANGE huger 0 0".to_owned()], "$1\r\nx"),
    ] {
        client.words("DEL list n set");
        let around = ["RPUSH list a", "INCR n", "SADD set a"].map(str::to_owned);
        let replies = together(&mut client, &[&around[..], &odd, &around].concat());
        assert_eq!(replies[..3], [":1\r\n"; 3], "{odd:?}");
        assert!(replies[3].starts_with(beginning), "{odd:?}: {:.99}", replies[3]);
        assert_eq!(replies[3 + odd.len()..], [":2\r\n", ":2\r\n", ":0\r\n"], "{odd:?}");
    }
    assert_eq!(count(server, "group_members"), 7 + 3 + 3, "the last group needs too much memory");
}

#[test]
fn watch_sees_an_earlier_group_member_restore_the_value_and_time_rises_in_a_group_r67() {
    let cluster = Cluster::steady(3);
    let mut client = Resp::connect(cluster.servers[0].address());
    client.words("SET k old");
    client.words("WATCH k");
    let requests = ["SET k new", "INCR n", "SET k old", "MULTI", "LPUSH q job", "EXEC"];
    assert_eq!(together(&mut client, &requests)[5], "*-1\r\n");
    assert!(count(&cluster.servers[0], "group_members") > 0);

    let replies = together(&mut client, &["MULTI", "INCR n", "TIME", "EXEC"].repeat(50));
    let time_in =
        |reply: &String| reply.lines().filter_map(|line| line.parse().ok()).collect::<Vec<u64>>();
    let times: Vec<_> = replies.iter().skip(3).step_by(4).map(time_in).collect();
    assert!(times.is_sorted_by(|a, b| a < b), "{times:?}");
}

#[test]
fn each_group_member_has_its_own_user_and_protocol_r67() {
    let secrets = Secrets::new(&["a read=q write=q write=a: read=a:", "b read=q write=q"]);
    let credentials = Some(Credentials::new("root", "root-word"));
    let setup = Setup::steady(3).with_all(secrets.flags("USERS SECRET"));
    let shim = Shim::new();
    let cluster =
        slow_cluster(&shim, setup.with_clients(Config { credentials, ..Config::default() }));
    let server = &cluster.servers[0];
    let script = "redis.call('lpush', KEYS[1], 1)
        return {type(redis.pcall('incr', 'a:n')), redis.call('lindex', KEYS[1], 1e9)}";
    let mut root = server.connect();
    root.ask("auth root root-word");
    eventually("users have met in groups", || {
        crowd(8, |index| {
            let (user, kind) = [("a", "$6\r\nnumber"), ("b", "$5\r\ntable")][index % 2];
            let (protocol, null) = [(2, "$-1"), (3, "_")][index / 4];
            let mut client = Resp::connect(server.address());
            client.words(&format!("HELLO {protocol} AUTH {user} {user}-word"));
            for _ in 0..10 {
                let reply = String::from_utf8(client.ask(&["EVAL", script, "1", "q"])).unwrap();
                assert_eq!(reply, format!("*2\r\n{kind}\r\n{null}\r\n"));
            }
        });
        let info = root.ask("info");
        figure(&info, "group_members") >= figure(&info, "groups") + 30
    });
}
