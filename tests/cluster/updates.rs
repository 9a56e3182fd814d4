//! Tests what a supervisor needs to update and shrink a cluster, and what an operator needs to roll
//! an upgrade back.

use cluster::Level;
use harness::cluster::free_address;
use harness::http::{get, site_of};
use harness::resp::Resp;
use harness::tool::kvclient_succeeds;
use harness::{Launch, Server, Setup, eventually};

fn status_code(server: &Server, path: &str) -> u16 {
    get(site_of(server, "monitors"), path).0
}

#[test]
fn a_server_reports_caught_up_once_it_has_all_its_copies_and_stays_so() {
    let flags = ["--metrics-port=0", "--sync=never", "--move-rate=1MiB"];
    let mut cluster = Setup::of(3).with_servers(&flags).start();
    let caught_up = |server: &Server| status_code(server, "/readyz?caught-up") == 200;
    eventually("all have caught up", || cluster.running().all(caught_up));

    cluster.servers[2].kill();
    let client = &mut Resp::connect(cluster.servers[0].address());
    for number in 0..300 {
        let request = format!("SET k{number} {}", "v".repeat(10_000));
        eventually("it is stored", || client.last_of(&request) == "+OK");
    }
    eventually("nobody waits for the absent server", || cluster.running().all(caught_up));

    cluster.servers[2].start_again();
    eventually("it has caught up", || caught_up(&cluster.servers[2]));
    assert_eq!(harness::figure(&cluster.servers[2].ask("info"), "keys"), 300);

    cluster.servers.iter_mut().for_each(Server::kill);
    cluster.servers.iter_mut().for_each(Server::start_again);
    eventually("a cluster that starts at once is ready", || cluster.running().all(caught_up));
}

#[test]
fn a_server_that_has_lost_its_disk_has_caught_up_when_all_slots_have_their_copies_r85() {
    let flags = ["--metrics-port=0", "--sync=never", "--move-rate=1MiB"];
    let caught_up = |server: &Server| status_code(server, "/readyz?caught-up") == 200;
    for count in [3, 5] {
        let launch = Launch::new(&[]).at(free_address());
        let setup = Setup::of(count).with_servers(&flags).with_launch(2, launch.clone());
        let mut cluster = setup.with_ecs(&["--rejoin-grace-ms=3600000"]).start();
        let client = &mut Resp::connect(cluster.servers[0].address());
        for number in 0..300 {
            let request = format!("SET k{number} {}", "v".repeat(10_000));
            eventually("it is stored", || client.last_of(&request) == "+OK");
        }

        cluster.servers[2].kill();
        let successor = cluster.start_server(launch);
        eventually("it has caught up", || caught_up(&cluster.servers[successor]));
        let key_count = |server: &Server| harness::figure(&server.ask("info"), "keys");
        let copy_count: u64 = cluster.running().map(key_count).sum();
        assert!(copy_count >= 900, "{copy_count} copies on {count} servers");
    }
}

#[test]
fn a_server_that_has_left_can_wait_for_its_signal() {
    let mut cluster = Setup::of(3).with_launch(2, Launch::new(&["--wait-after-leave"])).start();
    let address = cluster.servers[2].address().to_string();
    kvclient_succeeds(&cluster.servers[0], &["cluster", "leave", &address]);
    let server = &mut cluster.servers[2];
    eventually("it has left", || server.log().contains("left the ring; waiting for a signal"));
    assert_eq!(server.terminate().code(), Some(0));
}

#[test]
fn shrink_returns_when_the_servers_with_high_numbers_hold_nothing() {
    let cluster = Setup::of(5).with_servers(&["--wait-after-leave", "--sync=never"]).start();
    // The servers share a host, so their ports serve as the numbers that `shrink` compares.
    let mut addresses: Vec<_> = cluster.running().map(Server::address).collect();
    addresses.sort();
    let prefix = format!("{}:", addresses[0].ip());
    let count = addresses[3].port().to_string();
    let shrink =
        || kvclient_succeeds(&cluster.servers[0], &["cluster", "shrink", &prefix, &count]).stdout;
    assert_eq!(shrink(), "the surplus servers have left\n");
    let status = cluster.status();
    for server in &status.servers {
        let is_kept = addresses[..3].iter().any(|it| it.to_string() == server.address);
        let held_count = if is_kept { usize::from(status.slot_count) } else { 0 };
        assert_eq!(server.primary + server.backup, held_count, "{}", server.address);
    }
    assert_eq!(shrink(), "no server is surplus\n");
}

#[test]
fn a_held_format_level_outlasts_the_flag_until_an_operator_raises_it_r48() {
    // A level below 9 counts as 9 (R155).
    let mut cluster = Setup::of(3).with_ecs(&["--max-format-level", "8"]).start();
    let launch = Launch::new(&[]).of("ecs").at(cluster.ecs.address());
    cluster.node_mut(0).kill();
    cluster.node_mut(0).start_again_as(launch);
    cluster.wait_until_level();
    let server = &cluster.servers[0];
    let status = kvclient_succeeds(server, &["cluster", "status"]).stdout;
    assert!(status.contains("the cluster is held at level 9"), "{status}");
    assert_eq!(cluster.status().level, Some(Level::OLDEST));

    kvclient_succeeds(server, &["cluster", "raise-level"]);
    eventually("the level rises", || cluster.status().level == Some(Level::OWN));
    assert_eq!(cluster.status().level_obstacles, [""; 0]);
}
