//! Tests that load only slows clients down, and that a member is removed only if it makes no
//! progress.

use harness::http::{get, site_of};
use harness::resp::Resp;
use harness::shim::Shim;
use harness::throttle::Throttle;
use harness::{Cluster, Launch, Server, Setup, eventually, eventually_some, figure, run};
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

pub(crate) const OK: &[u8] = b"+OK\r\n";

/// The words that the ECS logs when a primary or a replica loses slots.
const REMOVALS: [&str; 2] = ["deposed", "removed"];

pub(crate) fn assert_nobody_accused(cluster: &Cluster) {
    for line in cluster.ecs.log().lines().filter(|line| line.contains("asked:")) {
        assert!(!REMOVALS.iter().any(|word| line.contains(word)), "{line}");
    }
    for server in &cluster.servers {
        assert!(!server.log().contains("asking the ECS to replace"), "{}", server.address());
    }
}

/// Repeats a request until it succeeds. It may be refused with `TRYAGAIN`, but its outcome must
/// never be unknown.
pub(crate) fn retry_until_done(client: &mut Resp, request: &[&[u8]]) -> Vec<u8> {
    loop {
        let reply = client.ask(request);
        if !reply.starts_with(b"-TRYAGAIN") {
            assert!(!reply.starts_with(b"-"), "{}", reply.escape_ascii());
            return reply;
        }
    }
}

/// Runs `work` for `count` clients at once, which are spread over the servers.
pub(crate) fn crowd(cluster: &Cluster, count: usize, work: impl Fn(usize, &Server) + Sync) {
    thread::scope(|scope| {
        for (index, server) in (0..count).zip(cluster.servers.iter().cycle()) {
            let work = &work;
            scope.spawn(move || work(index, server));
        }
    });
}

/// Starts a cluster of three servers, each with a shim that lets the test delay or block its disk.
fn shimmed(shims: &[Shim; 3]) -> Cluster {
    let setup = Setup::of(3).with_servers(&["--metrics-port", "0"]);
    let with =
        |setup: Setup, (index, shim): (usize, &Shim)| setup.with_launch(index, shim.launch());
    shims.iter().enumerate().fold(setup, with).start()
}

#[test]
fn a_value_that_takes_longer_than_the_stall_timeout_to_send_gets_no_server_removed_r16() {
    let throttles = [(); 3].map(|()| Throttle::new(4_000_000));
    let mut cluster = Setup::of(0).start_only();
    for throttle in &throttles {
        let index = cluster.start_server(Launch::new(&[]).with_flags(throttle.flags()));
        throttle.forward_to(cluster.servers[index].address());
    }
    eventually("all copies are there", || cluster.status().slots.complete == 16);
    let zeros = vec![0; 16_000_000];
    assert_eq!(
        retry_until_done(&mut Resp::connect(cluster.servers[0].address()), &[b"SET", b"k", &zeros]),
        OK
    );
    assert_nobody_accused(&cluster);
}

#[test]
fn a_small_write_passes_large_ones_that_wait_for_a_replica_r26() {
    let shim = Shim::new();
    let cluster = Setup::steady(3).with_launch(1, shim.launch()).start();
    let primary = &cluster.servers[0];
    let mut keys = (0..).map(|n| format!("key-{n}-")).filter(|key| cluster.primary(key) == 0);
    let metric = |name| figure(&primary.ask("info"), name);
    let put = |key: &str, len| {
        let mut line = primary.connect();
        line.send(format!("put {key} {}\n", "v".repeat(len)));
        line
    };
    let mut large_writers = Vec::new();
    shim.hold_syncs(true);
    // The first large writes fill the replication window. Later ones wait until they are refused.
    let mut small_writer = eventually_some("a small write passes", || {
        large_writers.push(put(&keys.next().unwrap(), 2 << 20));
        let refused_count = metric("requests_refused");
        let waiting_count = metric("writes_throttled");
        let key = keys.next().unwrap();
        let line = put(&key, 1);
        eventually("it reaches the other replica", || is_in_log(&cluster.servers[2], &key));
        let still_wait = metric("writes_throttled") >= waiting_count
            && metric("requests_refused") == refused_count;
        (waiting_count > 0 && still_wait).then_some(line)
    });
    shim.hold_syncs(false);
    let reply = small_writer.line();
    assert!(reply.starts_with("put_success"), "{reply}");
}

/// Returns whether a server has appended a record of `key`, committed or not.
fn is_in_log(server: &Server, key: &str) -> bool {
    run(Command::new("grep").args(["-rqF", "--include=*.data", key]).arg(server.dir())).code() == 0
}

/// Makes thirty clients write and read a few times each.
fn write_and_read(cluster: &Cluster) {
    crowd(cluster, 30, |index, server| {
        let (mut client, key) = (Resp::connect(server.address()), format!("key{index}"));
        for count in 1..=5 {
            let sum = retry_until_done(&mut client, &[b"INCR", key.as_bytes()]);
            assert_eq!(sum, format!(":{count}\r\n").as_bytes());
            let value = retry_until_done(&mut client, &[b"GET", key.as_bytes()]);
            assert_eq!(value, format!("$1\r\n{count}\r\n").as_bytes());
        }
    });
}

#[test]
fn a_server_with_a_slow_disk_stays_and_is_reported_in_log_status_and_metrics_r28() {
    let shims = [(); 3].map(|()| Shim::new());
    shims[2].delay_syncs(800);
    let cluster = shimmed(&shims);
    write_and_read(&cluster);
    assert_nobody_accused(&cluster);
    let slow = format!("the disk of {} is slow", cluster.servers[2].address());
    eventually("the status names it", || {
        cluster.status().hints.iter().any(|it| it.contains(&slow))
    });
    let server = &cluster.servers[2];
    assert!(server.log().contains(&format!("the disk of {} is slow", server.dir().display())));
    let (_, metrics) = get(site_of(server, "monitors"), "/metrics");
    assert!(metrics.contains("\nringcask_disk_slow 1\n"), "{metrics}");
    shims[2].delay_syncs(0);
    eventually("it is fast again", || {
        Resp::connect(server.address()).words("INCR more");
        server.log().contains("is no longer slow")
    });
}

#[test]
fn three_slow_disks_remove_nobody_r28() {
    let shims = [(); 3].map(|()| Shim::new());
    let cluster = shimmed(&shims);
    shims.iter().zip([700, 800, 900]).for_each(|(shim, ms)| shim.delay_syncs(ms));
    write_and_read(&cluster);
    assert_nobody_accused(&cluster);
}

/// Stalls the first server. Asserts that all keys accept writes again, whether it was their primary
/// or their replica, and that its peers log `cause`.
fn assert_replaced(stall: fn(&Shim), cause: &str) {
    let shims = [(); 3].map(|()| Shim::new());
    let cluster = shimmed(&shims);
    let (keys, mut client) = (cluster.keys(), cluster.client(Duration::from_secs(60)));
    keys.iter().for_each(|key| assert!(client.put(key.as_bytes(), b"before").is_done()));
    stall(&shims[0]);
    keys.iter().for_each(|key| assert!(client.put(key.as_bytes(), b"after").is_done()));
    let logs = cluster.servers[1].log() + &cluster.servers[2].log();
    assert!(logs.contains(&format!("at {}: {cause}", cluster.servers[0].address())), "{logs}");
}

#[test]
fn a_server_whose_disk_hangs_is_replaced_r16() {
    assert_replaced(|shim| shim.hold_syncs(true), "a sync of its disk has not returned");
}

#[test]
fn a_server_whose_main_lock_is_stuck_is_replaced_r16() {
    assert_replaced(|shim| shim.hang_writes(true), "it ");
}

#[test]
fn a_script_during_which_its_server_stalls_is_not_repeated_by_the_successor() {
    let shims = [(); 3].map(|()| Shim::new());
    let cluster = shimmed(&shims);
    let (key, mut client) = (&cluster.keys()[0], Resp::connect(cluster.servers[1].address()));
    let source = "redis.call('get', KEYS[1]) return redis.call('incr', KEYS[1])";
    let script = ["EVAL", source, "1", key];
    assert_eq!(client.ask(&script), b":1\r\n");
    shims[0].hang_writes(true);
    assert!(client.ask(&script).starts_with(b"-ERR the command may or may not"));
    // The record is queued for the replicas before the write hangs, so another thread may still
    // send it. So the value does not show which server ran the script. The count of script starts
    // does.
    for successor in &cluster.servers[1..] {
        assert_eq!(harness::figure(&successor.ask("info"), "script_starts"), 0);
    }
    let value = retry_until_done(&mut client, &[b"GET", key.as_bytes()]);
    assert!(value == b"$1\r\n1\r\n" || value == b"$1\r\n2\r\n", "{}", value.escape_ascii());
}

#[test]
fn a_killed_server_is_replaced_when_its_leases_end_without_the_full_failure_timeout_r27() {
    let times = ["--grace-ms", "5000"].map(String::from).to_vec();
    let setup = Setup::of(3).with_all(times).with_servers(&["--silence-ms", "5000"]);
    let mut cluster = setup.start();
    let (keys, mut client) = (cluster.keys(), cluster.client(Duration::from_secs(60)));
    // New members always wait a full failure timeout, so let that pass first.
    let formed_at = Instant::now();
    eventually("the members are no longer new", || formed_at.elapsed().as_secs() > 5);
    cluster.servers[0].kill();
    keys.iter().for_each(|key| assert!(client.put(key.as_bytes(), b"after").is_done()));
    for server in cluster.running() {
        let log = server.log();
        let (_, rest) = log.split_once("it refuses connections and has been silent for ").unwrap();
        let silent_ms: u64 = rest.split(' ').next().unwrap().parse().unwrap();
        assert!((450..5000).contains(&silent_ms), "{log}");
    }
}
