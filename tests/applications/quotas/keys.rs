//! Tests the quotas that contain an application which fills a disk, or the memory for keys.

use harness::disk::{Mount, SMALL_DISK_FLAGS, SMALL_DISK_LEN};
use harness::resp::Resp;
use harness::wait::is_root;
use harness::{Launch, Server, Setup, eventually, skip};

use super::{add, log_in};
use crate::server::memory_limit::{Load, info, is_full};

/// With this limit, keys may use 19.2 MiB, which is enough for about 18,000 long keys.
const SMALL_MEMORY: [&str; 2] = ["--max-memory=64MiB", "--sync=never"];

const OVER_SHARE: &str = "-OOM command not allowed when used memory > 'maxmemory'.";

/// Sends `request(0)`, `request(1)` and so on, until one is refused. Returns that request's number
/// and the error.
fn write_until_refused(client: &mut Resp, request: impl Fn(usize) -> String) -> (usize, String) {
    let mut replies = (0..).map(|number| (number, client.last_of(&request(number))));
    replies.find(|(_, reply)| reply.starts_with("-OOM")).unwrap()
}

fn long_keys(number: usize) -> String {
    Load::LongKeys.request(number)
}

#[test]
fn an_application_is_refused_at_its_quota_of_the_fullest_servers_memory_r123() {
    let setup = Setup::steady(3).with_launch(2, Launch::new(&SMALL_MEMORY[..1]));
    let cluster = setup.with_servers(&SMALL_MEMORY[1..]).start_with_past();
    let [large, _, small] = &cluster.servers[..] else { unreachable!() };
    let [greedy, other] = ["greedy", "other"].map(|name| add(large, name, "store"));
    let [greedy, other] = &mut [&greedy, &other].map(|password| log_in(large, password));
    eventually("it is served", || greedy.last_of("RPUSH queue job") == ":1");
    assert_eq!(write_until_refused(greedy, long_keys).1, OVER_SHARE);
    let percent = info(small, "key_memory_bytes") * 100 / info(small, "key_memory_max_bytes");
    assert!((74..90).contains(&percent), "{percent}");
    assert!(small.log().contains("refusing writes of the application greedy: "));

    for number in 0..10 {
        assert_eq!(other.last_of(&long_keys(number)), "+OK");
    }
    assert_eq!(greedy.last_of("LPOP queue"), "job");
    assert_eq!(greedy.last_of("FLUSHALL"), "+OK");
    eventually("its writes resume", || greedy.last_of("SET k v") == "+OK");
}

#[test]
fn the_only_application_may_fill_a_server_r123() {
    let server = Server::start(&SMALL_MEMORY);
    let client = &mut log_in(&server, &add(&server, "lone", "store"));
    let (_, error) = write_until_refused(client, long_keys);
    assert!(error.starts_with("-OOM the memory") && is_full(&server), "{error}");
}

#[test]
fn an_application_is_refused_at_its_quota_of_a_disk_r123() {
    if !is_root() {
        return skip("mounting a small file system needs root");
    }
    let disk = Mount::memory(SMALL_DISK_LEN);
    let server = Launch::new(&SMALL_DISK_FLAGS).on(&disk.path().join("data")).start();
    let [greedy, other] = ["greedy", "other"].map(|name| add(&server, name, "store"));
    let [greedy, other] = &mut [&greedy, &other].map(|password| log_in(&server, password));
    // Use small values, so that usage is measured several times between reaching the quota and
    // filling the disk.
    let value = "v".repeat(1 << 10);
    let set = |number| format!("SET {number} {value}");
    let (count, error) = write_until_refused(greedy, set);
    assert_eq!(error, OVER_SHARE);
    assert!((24 << 10..32 << 10).contains(&count), "{count}");
    assert!((0..1000).all(|number| other.last_of(&set(number)) == "+OK"));
}

#[test]
fn a_noisy_cache_evicts_its_own_keys_and_none_of_a_quiet_one_r123() {
    let server = Server::start(&SMALL_MEMORY);
    let [noisy, quiet] = ["noisy", "quiet"].map(|name| add(&server, name, "cache"));
    let [noisy, quiet] = &mut [&noisy, &quiet].map(|password| log_in(&server, password));
    assert!((0..25).all(|number| quiet.last_of(&long_keys(number)) == "+OK"));
    // All caches together may hold about 11,400 keys, so the noisy cache's quota is about 8,200.
    for number in 0..650 {
        assert_eq!(noisy.last_of(&long_keys(number)), "+OK");
        eventually("it is near its share", || noisy.number("DBSIZE") < Some(9000));
    }
    assert!(noisy.number("DBSIZE") > Some(7000));
    assert_eq!(quiet.number("DBSIZE"), Some(500));
}
