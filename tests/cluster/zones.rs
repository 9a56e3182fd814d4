//! Tests zones with real processes: the loss of a whole zone, the warnings about zones, and the
//! command that resolves them.

use harness::binaries::binary;
use harness::browser::Browser;
use harness::cluster::free_address;
use harness::http::{get, site_of};
use harness::prometheus::Prometheus;
use harness::wait::DEADLINE;
use harness::{Cluster, Ended, Launch, Setup, eventually, run};
use std::fs;
use std::process::Command;

const ZONES: [&str; 3] = ["east", "north", "west"];
const KEY_COUNT: usize = 100;

fn in_zone(launch: Launch, zone: &str) -> Launch {
    launch.with_flags(["--zone", zone].map(str::to_owned))
}

/// Asserts that every key has the value `old`, and sets it to `new`.
fn replace_values(cluster: &Cluster, old: Option<&str>, new: &str) {
    let mut client = cluster.client(DEADLINE);
    for key in (0..KEY_COUNT).map(|number| format!("key{number}")) {
        let found = client.get(key.as_bytes()).expect("its slot is served");
        assert_eq!(found.as_deref(), old.map(str::as_bytes), "{key}");
        eventually("it is written", || client.put(key.as_bytes(), new.as_bytes()).is_done());
    }
}

fn operate(cluster: &Cluster, words: &str) -> Ended {
    let mut command = Command::new(binary("kvclient"));
    run(command.args(["cluster", "--ecs", &cluster.node_addresses()]).args(words.split(' ')))
}

#[test]
fn nine_servers_survive_the_loss_of_any_of_three_zones_with_all_keys_intact_and_writable_r59() {
    for lost in 0..3 {
        // The rejoin timeout is too long for any new copy to be made. So writes continue only if
        // each slot already has two copies in other zones.
        let flags = ["--min-copies", "2", "--rejoin-grace-ms", "3600000"];
        let mut cluster = Setup::of(0).with_ecs(&flags).with_nodes(3).start_only();
        for index in 0..9 {
            cluster.start_server(in_zone(Launch::new(&[]), ZONES[index / 3]));
        }
        cluster.wait_until_level();
        replace_values(&cluster, None, "before");
        cluster.wait_until_level();
        cluster.node_mut(lost).kill();
        for server in &mut cluster.servers[3 * lost..3 * lost + 3] {
            server.kill();
            fs::remove_dir_all(server.dir()).unwrap();
        }
        replace_values(&cluster, Some("before"), "after");
    }
}

#[test]
fn status_page_metrics_and_alerts_name_a_zone_at_risk_until_that_is_fixed() {
    let flags = ["--metrics-port", "0", "--page-port", "0", "--rejoin-grace-ms", "3600000"];
    let mut cluster = Setup::of(5).with_ecs(&flags).start();
    replace_values(&cluster, None, "before");
    let launch = in_zone(cluster.launch(), "west");
    cluster.servers[4].kill();
    cluster.servers[4].start_again_as(launch);
    cluster.wait_until_level();

    let shown = operate(&cluster, "status").succeeded().stdout;
    for warning in ["no copy in another zone", "the ECS's majority", "kvclient cluster spread"] {
        assert!(shown.contains(warning), "{shown}");
    }
    let prometheus = Prometheus::watch([&cluster.ecs], None);
    if let Some(prometheus) = &prometheus {
        prometheus.expect(&["SlotsInOneZone", "EcsInOneZone"]);
    }
    if let Some(mut page) = Browser::open(&format!("http://{}/", site_of(&cluster.ecs, "browsers")))
    {
        page.wait_until("document.querySelector('#verdict.warn p')?.textContent.startsWith('Losing zone 127.0.0.1')");
        page.wait_until("document.querySelector('#servers').textContent.includes('zone west')");
    }

    assert!(operate(&cluster, "plan spread").succeeded().stdout.contains("would be made"));
    eventually("the sizes are known", || operate(&cluster, "spread").code() == 0);
    let _nodes =
        ["east", "west"].map(|zone| in_zone(cluster.joining(free_address()), zone).start());
    eventually("no zone is at risk", || {
        let metrics = get(site_of(&cluster.ecs, "monitors"), "/metrics").1;
        let risks = metrics.lines().filter(|line| line.contains("_at_risk{zone="));
        risks.filter(|line| line.ends_with(" 0")).count() == 6
    });
    if let Some(prometheus) = &prometheus {
        prometheus.expect(&[]);
    }
    replace_values(&cluster, Some("before"), "after");
}

#[test]
fn health_exits_with_0_only_when_the_next_zone_can_be_stopped_safely() {
    let flags = ["--min-copies", "2", "--rejoin-grace-ms", "1000"];
    let mut cluster = Setup::of(0).with_ecs(&flags).start_only();
    for zone in ["a", "a", "b", "c", "c"] {
        cluster.start_server(in_zone(Launch::new(&[]), zone));
    }
    cluster.wait_until_level();
    replace_values(&cluster, None, "before");
    cluster.servers[2].kill();
    eventually("zones a and c have all copies", || {
        let status = cluster.status();
        status.ring_server_count() == 4 && status.slots.complete == usize::from(status.slot_count)
    });
    let early = operate(&cluster, "health");
    assert!(early.code() == 1 && early.stderr.contains("would stop writes"), "{early:?}");

    cluster.servers[2].start_again();
    operate(&cluster, "health --wait 150").succeeded();
    // Restart the ECS with a long rejoin timeout. Otherwise it could hide the loss by making new
    // copies in the other zones.
    let patient = Launch::new(&["--min-copies", "2", "--rejoin-grace-ms", "3600000"]);
    let launch = patient.of("ecs").at(cluster.ecs.address());
    cluster.ecs.kill();
    cluster.servers[3..].iter_mut().for_each(harness::Server::kill);
    cluster.ecs.start_again_as(launch);
    replace_values(&cluster, Some("before"), "after");
}

#[test]
fn health_fails_for_a_server_that_has_just_fallen_silent() {
    let cluster = Cluster::steady(3);
    operate(&cluster, "health --wait 150").succeeded();
    cluster.servers[2].pause();
    assert_ne!(operate(&cluster, "health").code(), 0);
}
