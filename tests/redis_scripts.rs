//! Lua scripts as applications use them: very often, from many clients, and at their limits.

use crate::harness::resp::Resp;
use crate::harness::{Cluster, Server};

#[test]
fn a_connection_runs_thousands_of_scripts_standalone_and_at_every_server_of_a_cluster() {
    let (standalone, cluster) = (Server::start(&[]), Cluster::of(3));
    for server in cluster.servers.iter().chain([&standalone]) {
        let mut client = Resp::connect(server.address());
        for request in [&["EVAL", "return 1", "0"][..], &["EVAL", "return 1", "1", "key"]] {
            for count in 1..=2_000 {
                let reply = String::from_utf8(client.ask(request)).unwrap();
                assert_eq!(reply, ":1\r\n", "script number {count}");
            }
        }
    }
}
