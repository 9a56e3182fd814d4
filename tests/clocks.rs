//! One wrong clock destroys nothing (R29).

use crate::harness::copies::assert_equal;
use crate::harness::http::{get, site_of};
use crate::harness::resp::Resp;
use crate::harness::shim::Shim;
use crate::harness::{Server, Setup, eventually, figure};

const KEY_COUNT: usize = 5000;
const TWO_HOURS: i64 = 7200;

/// Sends one request for each key, with `K` for the key, and asserts that each gets this reply.
fn assert_each(server: &Server, request: &str, expected: &str) {
    let mut client = Resp::connect(server.address());
    let requests: Vec<_> =
        (0..KEY_COUNT).map(|n| request.replace('K', &format!("key{n}"))).collect();
    client.send_together(&requests);
    for request in &requests {
        assert_eq!(String::from_utf8_lossy(&client.reply()), expected, "{request}");
    }
}

/// Overwrites a key until the server has finished two more merges.
fn merge(server: &Server) {
    let (mut client, value) = (Resp::connect(server.address()), "v".repeat(30_000));
    let merge_count = || figure(&server.ask("info"), "merges");
    let before = merge_count();
    eventually("merges run", || {
        client.ask(&["SET", "dead", &value]) == b"+OK\r\n" && merge_count() > before + 1
    });
}

#[test]
fn a_server_whose_clock_is_two_hours_ahead_expires_nothing_and_is_named_r29() {
    let shim = Shim::new();
    let setup = Setup::of(3).with_servers(&["--file-bytes", "64KiB", "--metrics-port", "0"]);
    let mut cluster = setup.with_launch(0, shim.launch()).start();
    assert_each(&cluster.servers[0], "SET K session EX 3600", "+OK\r\n");
    shim.set_clock_ahead(TWO_HOURS);
    for is_restarted in [false, true] {
        if is_restarted {
            cluster.servers[0].kill();
            cluster.servers[0].start_again();
            cluster.wait_until_level();
        }
        let server = &cluster.servers[0];
        merge(server);
        assert_each(server, "SET K intruder NX", "$-1\r\n");
        assert_each(server, "GET K", "$7\r\nsession\r\n");
    }
    let server = &cluster.servers[0];
    let mut client = Resp::connect(server.address());
    for key in cluster.keys() {
        assert_eq!(client.words(&format!("SET {key} 1 EX 600")), "+OK\r\n");
        let left = Resp::connect(cluster.servers[1].address()).number(&format!("TTL {key}"));
        assert!((500..=602).contains(&left.unwrap()), "{left:?}");
    }
    let named = |hint: &String| hint.contains(&format!("the clock of {} is 7", server.address()));
    eventually("the status names it", || cluster.status().hints.iter().any(named));
    assert!(server.log().contains("ms ahead of those of the other servers"));
    let (_, metrics) = get(site_of(server, "monitors"), "/metrics");
    assert!(metrics.contains("\nringcask_clock_skew_seconds 7"), "{metrics}");
    shim.set_clock_ahead(0);
    eventually("the warning ends", || !cluster.status().hints.iter().any(named));
    assert_equal(&mut cluster);
}

#[test]
fn merges_of_a_standalone_server_do_not_follow_a_jump_of_its_clock_r29() {
    let shim = Shim::new();
    let server = shim.launch().with_flags(["--file-bytes", "64KiB"].map(String::from)).start();
    assert_each(&server, "SET K session EX 3600", "+OK\r\n");
    merge(&server);
    shim.set_clock_ahead(TWO_HOURS);
    merge(&server);
    shim.set_clock_ahead(0);
    assert_each(&server, "GET K", "$7\r\nsession\r\n");
}
