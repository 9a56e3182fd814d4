//! Tests pinned databases, which keep all keys in one slot (R105), and changes of placement (R106).

mod backups;
mod changes;
mod costs;
mod data;
mod large;
mod lines;
mod primaries;
mod queues;

use harness::resp::Resp;
use harness::tool::kvclient_succeeds;
use harness::{Cluster, Server, Setup, figure};

/// Returns a cluster that was founded with these databases pinned. With five servers, two hold no
/// copy of a given database.
fn pinned(server_count: usize, databases: &str) -> Cluster {
    let setup = Setup::steady(server_count).with_servers(&["--sync=never"]);
    let cluster = setup.with_ecs(&["--pin", databases]).start();
    cluster.wait_until_settled();
    cluster
}

fn client_of(server: &Server, database: u8) -> Resp {
    let mut client = Resp::connect(server.address());
    assert_eq!(client.last_of(&format!("SELECT {database}")), "+OK");
    client
}

/// Runs `cluster pin` or `cluster unpin`.
fn change(cluster: &Cluster, verb: &str, database: u8) -> String {
    kvclient_succeeds(&cluster.servers[0], &["cluster", verb, &database.to_string()]).stdout
}

fn pinned_databases(cluster: &Cluster) -> Vec<u8> {
    cluster.status().pinned.iter().map(|pinned| pinned.database).collect()
}

/// Adds up a field of `info` over the running servers.
fn sum_of(cluster: &Cluster, name: &str) -> u64 {
    cluster.running().map(|server| figure(&cluster.ask(server, "info"), name)).sum()
}
