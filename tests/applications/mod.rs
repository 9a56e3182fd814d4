//! Tests applications: isolated tenants, each of which is added with one command and replaces one
//! Redis (R116 to R127).

mod cli;
mod cluster_clients;
mod databases;
mod event_gaps;
mod lifecycle;
mod limited_users;
mod logins;
mod outages;
mod privacy;
mod quotas;
mod removal;
mod sentinel;
mod transfers;
mod watching;
pub(crate) mod whole_table;

use harness::applications::add;
use harness::resp::Resp;
use harness::{Cluster, Server, Setup, eventually};

/// Returns a cluster of two servers without replicas, so that for each key one of the servers must
/// forward requests.
fn forwarding_cluster() -> Cluster {
    let setup = Setup::steady(2).with_ecs(&["--replicas=1"]).with_servers(&["--sync=never"]);
    let cluster = setup.start_with_past();
    cluster.wait_until_settled();
    cluster
}

/// Adds a spread application with two databases to servers without users. Returns its password.
fn add_store(server: &Server, name: &str) -> String {
    add(&mut Resp::connect(server.address()), name, r#"{"kind":"store","database_count":2}"#)
}

/// Pins an empty stored database. On a busy machine that can take several tries.
fn pin(cluster: &Cluster, database: u8) {
    let is_pinned =
        || cluster.ask(&cluster.ecs, &format!("pin {database}")).starts_with("pin_success");
    eventually("the database is pinned", is_pinned);
}

/// Asserts that the server closes a connection without sending anything first.
fn assert_closed(client: &mut Resp) {
    let ended = client.next_frame(|_| None::<usize>);
    let is_reset = |error: &std::io::Error| error.kind() == std::io::ErrorKind::ConnectionReset;
    assert!(matches!(ended, Ok(None)) || ended.as_ref().is_err_and(is_reset), "{ended:?}");
}
