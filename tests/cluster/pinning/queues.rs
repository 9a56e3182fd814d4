//! Measures the bytes and syncs that the jobs of a pinned queue cost (R66, R147).

use std::thread;

use harness::resp::Resp;
use harness::shim::Shim;
use harness::{Cluster, Setup, figure};

use super::client_of;

/// The bytes that a server has written to its log, and the number of its syncs.
#[derive(Debug)]
struct Cost {
    len: u64,
    sync_count: u64,
}

/// Returns three servers with database 0 pinned. The first server's syncs are so slow that all
/// requests which can share a sync do so.
fn slow_cluster(shim: &Shim) -> Cluster {
    let cluster = Setup::steady(3).with_ecs(&["--pin=0"]).with_launch(0, shim.launch()).start();
    cluster.wait_until_settled();
    shim.delay_syncs(100);
    cluster
}

/// Returns what `work` costs the slow server, which has a copy of every slot.
fn cost_of(cluster: &Cluster, work: impl FnOnce()) -> Cost {
    let total = || {
        let info = cluster.servers[0].ask("info");
        let len = figure(&info, "live_bytes") + figure(&info, "dead_bytes");
        Cost { len, sync_count: figure(&info, "syncs") }
    };
    let before = total();
    work();
    let after = total();
    Cost { len: after.len - before.len, sync_count: after.sync_count - before.sync_count }
}

/// Sends the requests of one Sidekiq thread whose jobs each enqueue the next job.
fn work_as_sidekiq(client: &mut Resp) {
    let job = "x".repeat(500);
    for _ in 0..8 {
        let length = client.last_of(&format!("SADD queues q,LPUSH queue:q {job}"));
        assert!(length.starts_with(':'), "{length}");
        assert_eq!(client.last_of("BRPOP queue:q 0"), format!("queue:q {job}"));
    }
}

#[test]
fn a_pinned_sidekiq_job_costs_about_the_bytes_and_syncs_of_a_spread_one_r66() {
    let shim = Shim::new();
    let cluster = slow_cluster(&shim);
    let server = &cluster.servers[cluster.primary("any")];
    let [pinned, spread] = [0, 1].map(|database| {
        let mut clients: Vec<_> = (0..30).map(|_| client_of(server, database)).collect();
        cost_of(&cluster, || {
            thread::scope(|scope| {
                for client in &mut clients {
                    scope.spawn(move || work_as_sidekiq(client));
                }
            });
        })
    });
    // Allow a margin, because it is random which requests share a group.
    let is_near = |pinned: u64, spread: u64| spread > 0 && 2 * pinned <= 3 * spread;
    assert!(
        is_near(pinned.len, spread.len) && is_near(pinned.sync_count, spread.sync_count),
        "pinned: {pinned:?}, spread: {spread:?}"
    );
}

#[test]
fn a_pipeline_of_calls_of_a_long_script_shares_its_syncs_and_keeps_its_order_r147() {
    const CALL_COUNT: u64 = 100;
    let shim = Shim::new();
    let cluster = slow_cluster(&shim);
    let script = format!("--{}\nreturn redis.call('rpush', KEYS[1], 'job')", "x".repeat(150_000));
    for (index, server) in cluster.servers.iter().enumerate() {
        let client = &mut client_of(server, 0);
        client.send(&["SCRIPT", "LOAD", &script]);
        let call = format!("EVALSHA {} 1 queue{index}", client.gist());
        let calls: Vec<_> = (0..CALL_COUNT).map(|_| call.clone()).collect();
        let cost = cost_of(&cluster, || {
            client.send_together(&calls);
            // Each reply is the list's length, so it shows the order of execution.
            (1..=CALL_COUNT).for_each(|length| assert_eq!(client.gist(), format!(":{length}")));
        });
        // If the script's source counted towards each call's size, only two calls would share a
        // sync.
        assert!((1..=CALL_COUNT / 5).contains(&cost.sync_count), "at server {index}: {cost:?}");
    }
}
