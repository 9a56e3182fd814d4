//! Tests Redis transactions and scripts whose keys are on different servers.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use harness::resp::Resp;
use harness::shim::Shim;
use harness::{Cluster, Setup, eventually, figure};

pub(crate) const NO_SYNC: [&str; 2] = ["--sync", "never"];

pub(crate) fn ask(client: &mut Resp, request: &[impl AsRef<[u8]>]) -> String {
    String::from_utf8_lossy(&client.ask(request)).into_owned()
}

/// Returns a command with the keys `<prefix>0` and so on, each followed by `value` if there is one.
pub(crate) fn command(name: &str, prefix: &str, count: usize, value: Option<&str>) -> Vec<String> {
    let pair = |n| [Some(format!("{prefix}{n}")), value.map(str::to_owned)];
    [name.to_owned()].into_iter().chain((0..count).flat_map(pair).flatten()).collect()
}

/// Returns the sum of a field of `info` over all servers.
fn total(cluster: &Cluster, field: &str) -> u64 {
    cluster.running().map(|server| figure(&server.ask("info"), field)).sum()
}

#[test]
fn a_script_uses_keys_that_it_does_not_declare_at_every_server_r46() {
    // With four servers and three copies, each server lacks some slots.
    let cluster = Setup::steady(4).with_servers(&NO_SYNC).start();
    for (round, server) in (1..).zip(&cluster.servers) {
        let mut client = Resp::connect(server.address());
        for (script, declared, reply) in [
            // A key that is named by a counter.
            (
                "local id = redis.call('incr', KEYS[1]) redis.call('set', 'job' .. id, id) return id",
                1,
                round,
            ),
            // Each key holds the name of the next one.
            ("for n = 1, 40 do redis.call('set', 'link' .. n, n + 1) end return 0", 0, 0),
            (
                "local at = 1 while redis.call('exists', 'link' .. at) == 1 do at = redis.call('get', 'link' .. at) end \
                 return tonumber(at)",
                1,
                41,
            ),
            // This loop would never end if keys that have not been fetched yet were treated as
            // nonexistent.
            (
                "local n = 0 repeat n = n + 1 until redis.call('get', 'link' .. (n + 39)) return n",
                0,
                1,
            ),
            // Each run of this script must draw the same random keys.
            ("return redis.call('incr', 'random' .. math.random(1e9))", 0, 1),
        ] {
            let request = ["EVAL", script, &declared.to_string(), "last"].map(str::to_owned);
            assert_eq!(ask(&mut client, &request), format!(":{reply}\r\n"), "{script}");
        }
        assert_eq!(client.number(&format!("INCRBY job{round} 0")), Some(round));
        assert_eq!(client.number("DBSIZE"), Some(41 + 2 * round));
        // The reads of discarded runs count as misses too, so this count shows whether a search for
        // keys ran away.
        let info = client.words("INFO stats");
        let miss_count = info.lines().find_map(|line| line.strip_prefix("keyspace_misses:"));
        assert!(miss_count.unwrap().parse::<u64>().unwrap() < 10_000, "a search ran away: {info}");
    }
}

#[test]
fn a_pipeline_keeps_its_order_when_only_some_of_its_scripts_need_other_keys_r46() {
    let cluster = Setup::steady(3).with_servers(&NO_SYNC).start();
    let script = "if\tARGV[1]%3==0\tthen\tredis.call('incr','other'..ARGV[1])end\treturn(redis.call('incr',KEYS[1]))";
    for (number, server) in cluster.servers.iter().enumerate() {
        let (mut client, key) = (Resp::connect(server.address()), format!("counter{number}"));
        let pair = |n| [format!("EVAL {script} 1 {key} {n}"), format!("INCR {key}")];
        client.send_together(&(1..=150).flat_map(pair).collect::<Vec<_>>());
        (1..=300).for_each(|n| assert_eq!(client.reply(), format!(":{n}\r\n").as_bytes()));
    }
    assert_eq!(Resp::connect(cluster.servers[0].address()).number("INCRBY other3 0"), Some(3));
}

#[test]
fn lists_and_counts_of_keys_include_a_transaction_as_soon_as_it_is_answered() {
    let cluster = Cluster::steady(3);
    let mut clients: Vec<_> = cluster.running().map(|it| Resp::connect(it.address())).collect();
    for round in 0..60 {
        assert_eq!(ask(&mut clients[round % 3], &command("MSET", "key", 20, Some("1"))), "+OK\r\n");
        let other = &mut clients[(round + 1) % 3];
        match round % 2 {
            0 => assert_eq!(other.number("DBSIZE"), Some(20)),
            _ => assert!(other.words("KEYS *").starts_with("*20\r\n")),
        }
        assert_eq!(ask(other, &command("DEL", "key", 21, None)), ":20\r\n");
        assert_eq!(other.number("DBSIZE"), Some(0));
    }
    eventually("all votes are resolved", || total(&cluster, "votes_open") == 0);
    assert_eq!(total(&cluster, "transactions_committed"), 120);
}

#[test]
fn keys_that_are_written_all_the_time_starve_neither_scripts_nor_reads_r44() {
    let (cluster, is_over) = (Cluster::steady(3), AtomicBool::new(false));
    let keys = cluster.keys();
    thread::scope(|scope| {
        for (key, server) in keys.iter().cycle().zip(cluster.servers.iter().rev().cycle()).take(6) {
            let (mut client, is_over) = (Resp::connect(server.address()), &is_over);
            scope.spawn(move || {
                while !is_over.load(Ordering::Relaxed) {
                    client.words(&format!("INCR {key}"));
                }
            });
        }
        let mut client = Resp::connect(cluster.servers[0].address());
        let copy =
            "return redis.call('set', 'copy', table.concat(redis.call('mget', unpack(KEYS)), ' '))";
        let requests = [
            (vec!["EVAL", copy, "3", &keys[0], &keys[1], &keys[2]], "+OK"),
            (vec!["MGET", &keys[0], &keys[1], &keys[2]], "*3"),
        ];
        eventually("all are written", || {
            client.number(&format!("EXISTS {}", keys.join(" "))) == Some(3)
        });
        let replies =
            requests.iter().cycle().take(100).map(|(request, it)| (ask(&mut client, request), it));
        let wrong: Vec<_> = replies.filter(|(reply, begin)| !reply.starts_with(**begin)).collect();
        is_over.store(true, Ordering::Relaxed);
        assert_eq!(wrong, []);
    });
}

#[test]
fn commands_at_a_new_server_wait_for_its_first_map_r48() {
    let mut cluster = Setup::of(1).with_ecs(&["--replicas", "1"]).start();
    // A server stores a map before it uses it, so slow syncs delay its first map.
    let shim = Shim::new();
    shim.delay_syncs(100);
    let new = cluster.start_server(shim.launch().with_flags(["--standby".to_owned()]));
    let mut client = Resp::connect(cluster.servers[new].address());
    assert_eq!(client.last_of("MULTI,SET a 1,RPUSH q x,EXEC"), "+OK :1");
}
