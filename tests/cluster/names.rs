//! Servers that are known by host names, and by other addresses to Redis clients.

use harness::cluster::free_address;
use harness::resp::Resp;
use harness::tool::kvclient_succeeds;
use harness::{Launch, Setup, eventually};

/// Returns a server that is known as `localhost` with this port, and at `front` to Redis clients.
fn named(front: Option<&str>) -> (Launch, String) {
    let address = free_address();
    let name = format!("localhost:{}", address.port());
    let mut flags = vec!["--advertise", &name];
    flags.extend(front.into_iter().flat_map(|front| ["--redis-advertise", front]));
    (Launch::new(&flags).at(address), name)
}

#[test]
fn maps_status_sentinel_and_cluster_carry_a_name_and_keyrange_keeps_the_address() {
    let servers = [named(None), named(None), named(Some("front.test:7000"))];
    let mut setup = Setup::steady(3);
    for (index, (launch, _)) in servers.iter().enumerate() {
        setup = setup.with_launch(index, launch.clone());
    }
    let cluster = setup.start();
    let first = &cluster.servers[0];
    let [(_, own), (_, second), (_, third)] = &servers;

    let status = kvclient_succeeds(first, &["cluster", "status"]).stdout;
    assert!([own, second, third].iter().all(|name| status.contains(*name)), "{status}");
    assert!(cluster.status().servers.iter().all(|server| server.zone == "127.0.0.1"));
    assert!(!first.ask("keyrange").contains("localhost"));

    let client = &mut Resp::connect(first.address());
    let nodes = client.last_of("CLUSTER NODES");
    assert!([own, second, "front.test:7000"].iter().all(|it| nodes.contains(it)), "{nodes}");
    let others = client.last_of("SENTINEL SENTINELS mymaster");
    assert!(
        others.contains("ip localhost") && others.contains("ip front.test port 7000"),
        "{others}"
    );

    kvclient_succeeds(first, &["cluster", "leave", third]);
    eventually("it has left", || !client.last_of("CLUSTER NODES").contains("front.test"));
}
