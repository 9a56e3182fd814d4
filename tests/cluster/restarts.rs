//! Tests servers that receive SIGTERM while Redis clients are using them.

use cluster::coordinator::ServerStatus;
use harness::cluster::free_address;
use harness::http::{get, site_of};
use harness::resp::Resp;
use harness::workers::{ACCUSATION, Workers};
use harness::{Cluster, Launch, Server, Setup, eventually, kvclient};
use rustix::process::Signal;

/// Returns the setup of servers that keep their addresses across a restart.
pub(crate) fn setup_of(count: usize) -> Setup {
    let fix = |setup: Setup, index| setup.with_launch(index, Launch::new(&[]).at(free_address()));
    (0..count).fold(Setup::of(count), fix)
}

pub(crate) fn workers_at(servers: &[Server]) -> Workers {
    let workers = Workers::start(servers.iter().map(Server::address).collect());
    workers.wait_for(50);
    workers
}

fn status_of(cluster: &Cluster, index: usize) -> ServerStatus {
    let address = cluster.servers[index].given_address().to_string();
    cluster.status().servers.into_iter().find(|server| server.address == address).unwrap()
}

/// Asserts that no server has accused another, or has had to close a connection by force.
pub(crate) fn assert_orderly(cluster: &Cluster) {
    for log in cluster.servers.iter().map(Server::log) {
        assert!(!log.contains(ACCUSATION) && !log.contains("did not end within"), "{log}");
    }
}

#[test]
fn a_standalone_server_answers_all_that_it_executes_before_it_stops() {
    let mut server = Launch::new(&[]).at(free_address()).start();
    let workers = workers_at(std::slice::from_ref(&server));
    assert_eq!(server.terminate().code(), Some(0));
    server.start_again();
    workers.assert_nothing_lost(server.address());
}

#[test]
fn a_stopped_server_keeps_its_place_on_the_ring_and_nothing_is_copied() {
    let mut cluster = setup_of(4).with_ecs(&["--rejoin-grace-ms", "600000"]).start();
    let shares = |cluster: &Cluster| -> Vec<_> {
        let all = (0..4).map(|index| status_of(cluster, index));
        all.map(|it| (it.owned, it.primary + it.backup + it.learner)).collect()
    };
    let mut expected = shares(&cluster);
    assert_eq!(cluster.servers[0].terminate().code(), Some(0));
    expected[0].1 = 0;
    assert_eq!(shares(&cluster), expected);
    assert!(status_of(&cluster, 0).is_stopping);
    cluster.servers[0].start_again();
    cluster.wait_until_level();
    assert!(!status_of(&cluster, 0).is_stopping);
    assert_orderly(&cluster);
}

#[test]
fn a_stopping_server_that_min_copies_needs_stays_a_member_until_its_clients_are_answered() {
    let mut cluster = setup_of(3).with_ecs(&["--min-copies", "3"]).start();
    let mut workers = workers_at(&cluster.servers[..1]);
    assert_eq!(cluster.servers[0].terminate().code(), Some(0));
    assert_eq!(status_of(&cluster, 0).primary, 0);
    // Stop the clients, because writes are rightly refused without this server.
    workers.stop();
    cluster.servers[0].start_again();
    cluster.wait_until_level();
    workers.assert_nothing_lost(cluster.servers[1].address());
}

#[test]
fn a_stopping_server_is_unready_and_the_cluster_is_not_healthy() {
    let mut cluster =
        setup_of(1).with_ecs(&["--replicas", "1"]).with_servers(&["--metrics-port", "0"]).start();
    let server = &cluster.servers[0];
    let site = site_of(server, "monitors");
    eventually("it is ready", || get(site, "/readyz").0 == 200);
    // Keep the server in its shutdown, which waits for a client that has not read its replies yet.
    let mut reader = Resp::connect(server.address());
    reader.words("SETRANGE large 1000000 x");
    reader.send_together(&vec!["GET large".to_owned(); 30]);
    let first = reader.reply();
    server.signal(Signal::TERM);
    eventually("it is marked", || status_of(&cluster, 0).is_stopping);
    assert_eq!(get(site, "/readyz"), (503, "the server is stopping\n".to_owned()));
    let ecs = cluster.ecs.address().to_string();
    let health = kvclient(&cluster.ecs, &["cluster", "--ecs", &ecs, "health"]);
    assert_eq!(health.status.code(), Some(1), "{health:?}");
    assert!((1..30).all(|_| reader.reply() == first));
    assert_eq!(cluster.servers[0].ended().code(), Some(0));
}
