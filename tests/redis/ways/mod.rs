//! A request has one result, whichever way executes it and whoever else is there.

mod blocked_clients;
mod comparison;
mod costs;
mod requests;
mod results;

use harness::resp::Resp;
use harness::{Launch, Server, Setup};

/// Runs a check on a standalone server, on three servers and on six.
fn in_each_layout(flags: &[&str], check: impl Fn(&[Server])) {
    check(&[Launch::new(flags).start()]);
    for count in [3, 6] {
        check(&Setup::steady(count).with_servers(flags).start().servers);
    }
}

/// Connects to the server whose turn it is.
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

/// Runs a script, and returns the gist of its reply.
fn eval(client: &mut Resp, script: &str, keys: &[&str]) -> String {
    client.send(&[&["EVAL", script, &keys.len().to_string()], keys].concat());
    client.gist()
}
