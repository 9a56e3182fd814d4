//! Servers that get SIGTERM while Redis clients work at them.

use crate::harness::cluster::free_address;
use crate::harness::workers::Workers;
use crate::harness::{Cluster, Launch, Server, Setup};

/// What a server logs when it accuses another.
const ACCUSATION: &str = "asking the ECS to replace";

/// Returns the setup of servers that keep their addresses over a restart.
fn setup_of(count: usize) -> Setup {
    let fix = |setup: Setup, index| setup.with_launch(index, Launch::new(&[]).at(free_address()));
    (0..count).fold(Setup::of(count), fix)
}

fn workers_at(servers: &[Server]) -> Workers {
    let workers = Workers::start(servers.iter().map(Server::address).collect());
    workers.wait_for(50);
    workers
}

#[test]
fn a_server_that_stops_under_its_clients_answers_them_and_has_no_other_removed() {
    let mut cluster: Cluster = setup_of(3).start();
    let workers = workers_at(&cluster.servers[..1]);
    assert_eq!(cluster.servers[0].terminate().code(), Some(0));
    assert!(!cluster.servers[0].log().contains(ACCUSATION));
    workers.assert_nothing_lost(cluster.servers[1].address());
}
