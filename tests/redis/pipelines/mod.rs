//! Tests Redis clients that send many commands at once. Servers execute them in groups, which must
//! not change the results.

mod halts;

use crate::redis::replies::start_redis;
use harness::resp::Resp;
use harness::{Cluster, Server, has_command, skip};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

/// Command templates, with `K` for a key and `N` for a number. The server sends the value of
/// `large` without copying it.
const COMMANDS: [&str; 21] = [
    "GET K",
    "GET K",
    "GET large",
    "STRLEN K",
    "SET K N",
    "SET K N EX 900",
    "SET K N EX 0",
    "SET K N PXAT 1",
    "SET K N NX GET",
    "PSETEX K 900000 N",
    "PERSIST K",
    "INCR K",
    "DEL K",
    "MGET K k1",
    "SETRANGE k1 300000 N",
    "GETSET K N",
    "GETDEL K",
    "MGET large k1 large",
    "EXISTS large K",
    "GET",
    "ECHO N",
];

/// Returns a random pipeline made of runs of the same command, and how many of its commands get a
/// reply.
fn pipeline(seed: u64) -> (Vec<String>, usize) {
    let (mut rng, mut requests, mut reply_count) = (fastrand::Rng::with_seed(seed), Vec::new(), 0);
    for _ in 0..30 {
        let command = rng.choice(COMMANDS).unwrap();
        // The longest runs do not fit into one batch.
        let count = rng.choice([1, 1, 2, 3, if command.contains('K') { 140 } else { 1 }]).unwrap();
        let is_first_silent = rng.u8(..4) == 0;
        requests.extend(is_first_silent.then(|| "CLIENT REPLY SKIP".to_owned()));
        requests.extend((0..count).map(|_| {
            let filled = command.split(' ').map(|word| match word {
                "K" => format!("k{}", rng.u8(..20)),
                "N" => rng.u8(..120).to_string(),
                word => word.to_owned(),
            });
            filled.collect::<Vec<_>>().join(" ")
        }));
        reply_count += count - usize::from(is_first_silent);
    }
    (requests, reply_count)
}

#[test]
fn mixed_commands_get_the_replies_of_redis_on_a_standalone_server_and_in_a_cluster() {
    if !has_command("redis-server") {
        return skip("the reference is Debian's package redis-server");
    }
    let (_redis, reference, _folder) = start_redis();
    let (alone, cluster) = (Server::start(&[]), Cluster::steady(4));
    let mut all = [reference, alone.address(), cluster.servers[0].address()].map(Resp::connect);
    for connection in &mut all {
        assert_eq!(connection.ask(&["SET", "large", &"v".repeat(300_000)]), b"+OK\r\n");
    }
    for seed in 0..12 {
        let (requests, reply_count) = pipeline(seed);
        all.iter_mut().for_each(|connection| connection.send_together(&requests));
        for index in 0..reply_count {
            let [redis, ours @ ..] =
                all.each_mut().map(|one| String::from_utf8(one.reply()).unwrap());
            for (reply, place) in ours.iter().zip(["alone", "cluster"]) {
                assert!(
                    *reply == redis,
                    "{place}, seed {seed}, reply {index}: {reply:.80} for {redis:.80}"
                );
            }
        }
    }
}

#[test]
fn reads_of_a_rising_counter_never_fall_and_never_fail_at_any_server() {
    let (cluster, is_over) = (Cluster::steady(3), AtomicBool::new(false));
    let mut writer = Resp::connect(cluster.servers[0].address());
    assert_eq!(writer.number("INCR counter"), Some(1));
    thread::scope(|scope| {
        for server in &cluster.servers {
            let (mut reader, is_over) = (Resp::connect(server.address()), &is_over);
            scope.spawn(move || {
                let (requests, mut last) = (vec!["GET counter".to_owned(); 100], 0);
                while !is_over.load(Ordering::Relaxed) {
                    reader.send_together(&requests);
                    for _ in &requests {
                        let reply = String::from_utf8(reader.reply()).unwrap();
                        let seen = reply.lines().nth(1).and_then(|digits| digits.parse().ok());
                        assert!(seen >= Some(last), "{reply:?} after {last}");
                        last = seen.unwrap();
                    }
                }
            });
        }
        let until = Instant::now() + Duration::from_secs(4);
        while Instant::now() < until && writer.try_ask(&["INCR", "counter"]).is_ok() {}
        is_over.store(true, Ordering::Relaxed);
    });
    assert!(writer.number("INCR counter") > Some(2));
}
