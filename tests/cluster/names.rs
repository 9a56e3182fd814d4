//! Tests servers that advertise host names, and separate addresses for Redis clients.

use harness::cluster::free_address;
use harness::resp::Resp;
use harness::secrets::Secrets;
use harness::tool::kvclient_succeeds;
use harness::{Launch, Setup, eventually, run};

/// Returns the launch options and the name of a server that advertises `localhost` and its port. It
/// advertises `front` to Redis clients.
fn named(front: Option<&str>) -> (Launch, String) {
    let address = free_address();
    let name = format!("localhost:{}", address.port());
    let mut flags = vec!["--advertise", &name];
    flags.extend(front.into_iter().flat_map(|front| ["--redis-advertise", front]));
    (Launch::new(&flags).at(address), name)
}

#[test]
fn maps_status_sentinel_and_cluster_show_the_host_name_and_keyrange_keeps_the_address() {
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

#[test]
fn kvclient_reaches_all_servers_although_their_certificates_have_no_addresses() {
    let secrets = Secrets::new(&[]);
    secrets.self_sign_as("localhost", (-1, 100), false);
    let tls = secrets.config().tls.map(|tls| tls.with_name("localhost").unwrap());
    let config = client::Config { tls, credentials: None, ..secrets.config() };
    let servers = [named(None), named(None), named(None)];
    let mut setup =
        Setup::steady(3).with_all(secrets.flags("TLS --tls-name=localhost")).with_clients(config);
    for (index, (launch, _)) in servers.iter().enumerate() {
        setup = setup.with_launch(index, launch.clone());
    }
    let cluster = setup.start();
    let kvclient = |server: &str, words: &str| {
        run(&mut secrets.command(&format!("kvclient -s {server} --tls-ca certs/ca.pem {words}")))
    };

    let name = &servers[0].1;
    for key in 0..10 {
        kvclient(name, &format!("put key{key} value")).succeeded();
    }
    kvclient(name, "backup --to all.backup").succeeded();
    kvclient(name, "restore --cluster --replace all.backup").succeeded();
    let by_address = kvclient(&cluster.servers[0].address().to_string(), "ping");
    assert!(by_address.stderr.contains("not valid for name"), "{by_address:?}");
}
