//! Thousands of connections at one server.

use harness::{Line, Server, eventually, figure};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Connections of a crowd.
const CROWD_COUNT: usize = 2_000;

/// Descriptors besides: the test's own, and the server's files.
const SPARE_COUNT: u64 = 200;

/// Raises this process's limit of open files, as far as it may be.
fn raise_descriptor_limit() -> Rlimit {
    let limit = getrlimit(Resource::Nofile);
    let raised = Rlimit { current: limit.maximum, maximum: limit.maximum };
    setrlimit(Resource::Nofile, raised).expect("the limit may be raised to its maximum");
    raised
}

#[test]
fn two_thousand_connections_are_served_at_once() {
    let limit = raise_descriptor_limit();
    assert!(
        limit.current.is_none_or(|count| count > CROWD_COUNT as u64 + SPARE_COUNT),
        "raise the hard limit of open files (ulimit -Hn): {limit:?}"
    );
    let server = Server::start(&["--sync", "never"]);
    let mut crowd: Vec<Line> = (0..CROWD_COUNT).map(|_| server.connect()).collect();
    // All ask before any reads: they are served at once and not one after the other.
    for (n, line) in crowd.iter_mut().enumerate() {
        line.send(format!("put key{n} {n}\nget key{n}\n"));
    }
    for (n, line) in crowd.iter_mut().enumerate() {
        assert_eq!(line.line(), format!("put_success key{n}"));
        assert_eq!(line.line(), format!("get_success key{n} {n}"));
    }
    assert_eq!(figure(&crowd[0].ask("info"), "connections"), CROWD_COUNT as u64);
    drop(crowd);
    let mut line = server.connect();
    eventually("the crowd has gone", || figure(&line.ask("info"), "connections") == 1);
}
