//! Tests the quota that contains an application which leaks connections.

use harness::resp::Resp;
use harness::{Server, Setup, eventually, eventually_some};

use super::{add, log_in, try_log_in};
use crate::server::memory_limit::try_connect;

/// Opens exactly `count` connections, and checks that the next is refused. Connections that were
/// just closed still count for a moment, so this may take several tries.
fn take_all(count: usize, mut connect: impl FnMut() -> Option<Resp>) -> Vec<Resp> {
    let mut clients = Vec::new();
    eventually(&format!("{count} connections are open"), || {
        clients.extend(std::iter::from_fn(&mut connect));
        clients.len() >= count
    });
    assert!(connect().is_none());
    assert_eq!(clients.len(), count);
    clients
}

#[test]
fn a_leak_stops_at_three_quarters_and_the_last_16_connections_are_the_operators_r123() {
    let server = Server::start(&["--max-connections=101"]);
    let [leaky, second, third] = ["leaky", "second", "third"].map(|it| add(&server, it, "store"));
    let mut operator = Resp::connect(server.address());
    let mut leaked = take_all(75, || try_log_in(&server, &leaky));
    let log = server.log();
    assert_eq!(log.matches("refusing logins of the application leaky: ").count(), 1, "{log}");
    assert!(!log.contains(&leaky));
    assert_eq!(leaked[0].last_of(&format!("AUTH {leaky},SET k leaky")), "+OK");

    // The quota of three quarters of the remaining connections would be 18, but the last 16 are
    // reserved for operators.
    let _second = take_all(9, || try_log_in(&server, &second));
    assert!(try_log_in(&server, &third).is_none());
    let _plain = take_all(16, || try_connect(&server));
    assert_eq!(operator.last_of("APP USE leaky,GET k"), "leaky");

    drop(leaked);
    eventually_some("the third application gets in", || try_log_in(&server, &third));
}

#[test]
fn the_connection_quota_is_based_on_the_limit_that_the_memory_sets_r123() {
    let server = Server::start(&["--max-memory=64MiB"]);
    let [leaky, other] = ["leaky", "other"].map(|name| add(&server, name, "store"));
    let _leaked = take_all(298 * 3 / 4, || try_log_in(&server, &leaky));
    assert_eq!(log_in(&server, &other).last_of("CONFIG GET maxclients"), "maxclients 298");
}

#[test]
fn a_connection_leak_at_one_server_blocks_no_other_application_and_no_other_server_r123() {
    let cluster =
        Setup::steady(2).with_servers(&["--max-connections=200", "--sync=never"]).start_with_past();
    let [first, second] = &cluster.servers[..] else { unreachable!() };
    let [leaky, other] = ["leaky", "other"].map(|name| add(first, name, "store"));
    let leaked: Vec<_> = std::iter::from_fn(|| try_log_in(first, &leaky)).collect();
    assert!((100..=150).contains(&leaked.len()), "{}", leaked.len());
    for mut client in [log_in(first, &other), log_in(second, &leaky)] {
        eventually("it is served", || client.last_of("MSET a 1 b 2 c 3,GET c") == "3");
    }
}
