//! Tests requests that arrive in odd pieces, in large amounts, or never.

use harness::{Cluster, Server, Setup, eventually, figure};
use std::io::Write as _;
use std::time::Duration;

/// The number of requests that are sent at once.
const PIPELINED_COUNT: usize = 10_000;

#[test]
fn ten_thousand_pipelined_reads_are_answered_by_a_server_of_a_cluster() {
    let cluster = Cluster::steady(3);
    let key = cluster.keys().swap_remove(0);
    let primary = cluster.primary(&key);
    cluster.wait_for(primary, &format!("put {key} v"), |said| said.starts_with("put_"));
    let mut line = cluster.servers[primary].connect();
    let mut sender = line.stream().try_clone().expect("a socket can be shared");
    let requests = format!("get {key}\n").repeat(PIPELINED_COUNT);
    std::thread::scope(|scope| {
        scope.spawn(move || sender.write_all(requests.as_bytes()).expect("all is taken"));
        for _ in 0..PIPELINED_COUNT {
            assert_eq!(line.line(), format!("get_success {key} v"));
        }
    });
}

#[test]
fn a_client_that_never_reads_is_closed_and_hurts_nobody() {
    let server = Server::start(&["--sync", "never", "--write-timeout-s", "0.3"]);
    let value = "v".repeat(64 * 1024);
    assert_eq!(server.ask(&format!("put k {value}")), "put_success k");

    let mut deaf = server.connect();
    let connections = |server: &Server| figure(&server.ask("info"), "connections");
    eventually("the deaf client's connection is counted", || connections(&server) == 2);
    // The server stops reading once it has enough unsent replies, so sending may time out.
    deaf.stream().set_write_timeout(Some(Duration::from_millis(200))).expect("it takes options");
    let requests = "get k\n".repeat(4_000);
    deaf.try_send(&requests).unwrap_or_default();

    assert_eq!(server.ask("get other"), "get_error other not found");
    eventually("the deaf client is closed", || connections(&server) == 1);
    let memory = figure(&server.ask("info"), "memory_bytes");
    assert!(memory < 200 << 20, "{memory} bytes held");
}

#[test]
fn large_requests_share_little_memory_in_a_cluster_and_servers_do_not_wait_for_it() {
    let cluster = Setup::steady(3).with_servers(&["--buffer-bytes", "64KiB"]).start();
    let key = &cluster.keys()[0];
    let value = "v".repeat(1 << 20);
    let done = [format!("put_success {key}"), format!("put_update {key}")];
    std::thread::scope(|scope| {
        for _ in 0..8 {
            scope.spawn(|| {
                let mut line = cluster.servers[0].connect();
                assert!(done.contains(&line.ask(&format!("put {key} {value}"))));
            });
        }
    });

    // Each large value is queued behind a write whose outcome is pending. The values must not all
    // wait in memory for it.
    let mut line = cluster.servers[0].connect();
    let count = 50;
    let mut names = (0..).map(|n| format!("other{n}"));
    let other = names.find(|name| cluster.primary(name) == 0).expect("it is primary of some");
    let asked = format!("put {other} w\nget {key}\n").repeat(count);
    std::thread::scope(|scope| {
        let mut sender = line.stream().try_clone().expect("a socket can be had twice");
        scope.spawn(move || sender.write_all(asked.as_bytes()).expect("it is read"));
        for _ in 0..count {
            let reply = line.line();
            assert!(reply.starts_with("put_"), "{reply}");
            assert_eq!(line.line(), format!("get_success {key} {value}"));
        }
    });
    let info = line.ask("info");
    assert_eq!(figure(&info, "connections_starved"), 0);
    assert!(figure(&info, "memory_bytes") < 400 << 20, "{info}");
}

#[test]
fn an_unfinished_request_is_cut_off_at_the_request_timeout() {
    let server = Server::start(&["--request-timeout-s", "0.2", "--idle-timeout-s", "0"]);
    let mut line = server.connect();
    line.send("put k half");
    assert!(line.line().starts_with("error request not finished in time"));
    line.expect_end();
}

#[test]
fn an_idle_connection_is_closed_at_the_idle_timeout() {
    let server = Server::start(&["--idle-timeout-s", "2"]);
    let mut line = server.connect();
    assert_eq!(line.ask("put k v"), "put_success k");
    line.expect_end();
}

#[test]
fn an_answered_request_restarts_the_request_timeout() {
    let server = Server::start(&["--request-timeout-s", "3", "--idle-timeout-s", "0"]);
    let mut line = server.connect();
    for n in 0..3 {
        line.send("put k ");
        // Three of these waits together exceed the request timeout.
        line.expect_silence(Duration::from_millis(1_200));
        line.send(format!("{n}\n"));
        assert!(line.line().starts_with("put_"));
    }
}
