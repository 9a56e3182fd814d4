//! Tests that a request has the same result on every execution path, and regardless of other
//! clients.

mod blocked_clients;
mod comparison;
mod costs;
mod requests;
mod results;

use harness::resp::Resp;
use harness::{Launch, Server, Setup};

/// Runs a check on a standalone server, on clusters of three and six servers, and with relaxed
/// databases.
fn in_each_layout(flags: &[&str], check: impl Fn(&[Server])) {
    check(&[Launch::new(flags).start()]);
    for count in [3, 6] {
        check(&Setup::steady(count).with_servers(flags).start().servers);
    }
    let cluster = Setup::steady(3).with_servers(flags).start();
    relax(&cluster.servers);
    check(&cluster.servers);
}

/// Makes the databases that these tests use relaxed.
fn relax(servers: &[Server]) {
    assert_eq!(client_at(servers, 0).words("CONFIG SET relaxed-databases 0,1"), "+OK\r\n");
}

/// Connects to one of the servers, chosen round-robin by `turn`.
fn client_at(servers: &[Server], turn: usize) -> Resp {
    Resp::connect(servers[turn % servers.len()].address())
}

/// Returns a field of a server's `info`.
fn metric(server: &Server, name: &str) -> u64 {
    harness::figure(&server.ask("info"), name)
}

fn sum_of(servers: &[Server], name: &str) -> u64 {
    servers.iter().map(|server| metric(server, name)).sum()
}

/// Runs a script, and returns its reply in the short form of `Resp::gist`.
fn eval(client: &mut Resp, script: &str, keys: &[&str]) -> String {
    client.send(&[&["EVAL", script, &keys.len().to_string()], keys].concat());
    client.gist()
}
