//! Sends the same random requests down every execution path, and to a real Redis. Replies, final
//! data, TTLs, messages and each key's events must be equal.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use fastrand::Rng;
use harness::resp::Resp;
use harness::{Server, Setup, has_command, skip};

use super::requests::{SUFFIXES, TYPES, draw_pipeline};
use super::{relax, sum_of};
use crate::redis::replies::start_redis;

const PIPELINE_COUNT: usize = 250;

/// The values of the hidden flag `--budget`, which forces requests onto different execution paths.
const BUDGETS: [&str; 4] = ["usual", "short-writes", "batches", "tiny"];

/// Everything that the clients have received.
struct Transcript {
    /// Each request with its reply.
    replies: Vec<(String, String)>,
    /// The messages of each channel. They are kept apart because the events of different keys have
    /// no defined order.
    messages: BTreeMap<String, Vec<String>>,
}

/// Returns the requests that read all data, and then cause one final event for each key.
fn final_requests() -> Vec<String> {
    let fields: String = (0..90).map(|field| format!(" {field}")).collect();
    let hash = format!("HMGET $ count{fields}");
    let reads = [
        "GET $",
        "LRANGE $ 0 -1",
        &hash,
        "SORT $ ALPHA",
        "ZRANGE $ 0 -1 WITHSCORES",
        "XRANGE $ - +",
    ];
    let mut requests = Vec::new();
    for database in 0..2 {
        requests.extend([format!("SELECT {database}"), "DBSIZE".to_owned()]);
        for (kind, read) in TYPES.into_iter().zip(reads) {
            for key in SUFFIXES.map(|suffix| format!("{kind}{suffix}")) {
                let all = [read, "PEXPIRETIME $", "DEL $", "SETBIT $ 0 1"];
                requests.extend(all.map(|request| request.replace('$', &key)));
            }
        }
    }
    requests
}

fn record(addresses: &[SocketAddr], seed: u64) -> Transcript {
    let mut subscriber = Resp::connect(addresses[0]);
    subscriber.last_of("CONFIG SET notify-keyspace-events KA,PSUBSCRIBE __key*,PSUBSCRIBE news");
    let mut clients: Vec<_> = addresses.iter().copied().map(Resp::connect).collect();
    let rng = &mut Rng::with_seed(seed);
    let pipelines = (0..PIPELINE_COUNT).map(|_| draw_pipeline(rng)).chain([final_requests()]);
    let mut replies = Vec::new();
    for (turn, pipeline) in pipelines.enumerate() {
        let client = &mut clients[turn % addresses.len()];
        client.send_together(&pipeline);
        for request in pipeline {
            replies.push((request, client.reply().escape_ascii().to_string()));
        }
    }
    let mut messages = BTreeMap::<_, Vec<_>>::new();
    let mut open_count = 2 * TYPES.len() * SUFFIXES.len();
    while open_count > 0 {
        let message = subscriber.gist();
        let (channel, text) = message.rsplit_once(' ').unwrap();
        messages.entry(channel.to_owned()).or_default().push(text.to_owned());
        open_count -= usize::from(text == "setbit");
    }
    Transcript { replies, messages }
}

/// Compares each execution path of the servers that `with_servers` starts with Redis.
fn compare(with_servers: impl Fn(&[&str], &dyn Fn(&[Server]))) {
    if !has_command("redis-server") {
        return skip("the reference is Debian's package redis-server");
    }
    let seed = harness::draws::seeds().u64(..);
    let (_redis, address, _folder) = start_redis();
    let expected = record(&[address], seed);
    for budget in BUDGETS {
        with_servers(&["--budget", budget], &|servers| {
            let found = record(&servers.iter().map(Server::address).collect::<Vec<_>>(), seed);
            for (index, reply) in found.replies.iter().enumerate() {
                let before = &found.replies[index.saturating_sub(5)..index];
                assert_eq!(*reply, expected.replies[index], "{budget}, after {before:#?}");
            }
            for (channel, texts) in &found.messages {
                assert_eq!(*texts, expected.messages[channel], "{budget}: {channel}");
            }
            assert_eq!(found.messages.len(), expected.messages.len());
            assert_forced(budget, servers);
        });
    }
}

/// Asserts that the budget has really forced requests onto another execution path.
fn assert_forced(budget: &str, servers: &[Server]) {
    match budget {
        "batches" => assert_eq!(sum_of(servers, "exits_listing"), 0),
        "tiny" => assert!(sum_of(servers, "exits_size") > 0),
        _ => assert!(sum_of(servers, "operations") > PIPELINE_COUNT as u64),
    }
}

#[test]
fn every_execution_path_of_a_standalone_server_matches_redis_r87() {
    compare(|flags, check| check(&[Server::start(flags)]));
}

fn compare_cluster(setup: &Setup) {
    compare(|flags, check| {
        check(&setup.clone().with_servers(&["--sync=never"]).with_servers(flags).start().servers);
    });
}

#[test]
fn every_execution_path_of_three_servers_matches_redis_r87() {
    compare_cluster(&Setup::steady(3));
}

#[test]
fn every_execution_path_of_six_servers_matches_redis_r87() {
    compare_cluster(&Setup::steady(6));
}

#[test]
fn every_execution_path_of_three_servers_with_one_pinned_database_matches_redis_r105() {
    compare_cluster(&Setup::steady(3).with_ecs(&["--pin=0"]));
}

#[test]
fn every_execution_path_of_six_servers_with_pinned_databases_matches_redis_r105() {
    compare_cluster(&Setup::steady(6).with_ecs(&["--pin=0,1"]));
}

#[test]
fn every_execution_path_of_three_servers_with_relaxed_databases_matches_redis_r141() {
    // One of the two databases is pinned. Syncs stay on, because otherwise no write would be
    // answered before its sync.
    let setup = Setup::steady(3).with_ecs(&["--pin=1"]);
    compare(|flags, check| {
        let cluster = setup.clone().with_servers(flags).start();
        relax(&cluster.servers);
        check(&cluster.servers);
    });
}
