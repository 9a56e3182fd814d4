//! Tests that health, the hints and the status page name a dead server, and do not advise starting
//! more servers.

use std::net::SocketAddr;

use cluster::Standing;
use harness::browser::Browser;
use harness::http::site_of;
use harness::{Cluster, Setup, eventually, kvclient};

/// Returns a cluster of three servers, and the address of the last one. That server is dead, and
/// has been removed from its slots.
fn with_dead_server(rejoin_grace_ms: &str) -> (Cluster, SocketAddr) {
    let flags = ["--page-port", "0", "--rejoin-grace-ms", rejoin_grace_ms];
    let mut cluster = Setup::of(3).with_ecs(&flags).with_servers(&["--sync=never"]).start();
    let dead = cluster.servers[2].address();
    cluster.servers[2].kill();
    eventually("the others serve without it", || {
        let status = cluster.status();
        let is_gone = |it: &cluster::coordinator::ServerStatus| it.primary + it.backup == 0;
        status.servers.iter().any(|server| !server.is_seen && is_gone(server))
    });
    (cluster, dead)
}

fn assert_health_names_it(cluster: &Cluster, dead: SocketAddr) {
    let advice = format!("{dead} is not seen: start it again");
    eventually("health names it, and asks for no further server", || {
        let ended = kvclient(&cluster.servers[0], &["cluster", "health"]);
        let said = format!("{}{}", ended.stdout, ended.stderr);
        said.contains(&advice) && !said.contains("start more")
    });
    let hints = cluster.status().hints;
    assert!(!hints.concat().contains("start more"), "{hints:?}");
}

#[test]
fn health_names_a_dead_server_while_it_is_on_the_ring() {
    let (cluster, dead) = with_dead_server("600000");
    assert_health_names_it(&cluster, dead);
}

#[test]
fn health_and_the_top_of_the_page_name_a_dead_server_that_is_off_the_ring() {
    let (cluster, dead) = with_dead_server("500");
    eventually("it is away", || {
        cluster.status().servers.iter().any(|server| server.standing == Standing::Away)
    });
    assert_health_names_it(&cluster, dead);

    let page = format!("http://{}/", site_of(&cluster.ecs, "browsers"));
    let Some(mut browser) = Browser::open(&page) else { return };
    let advice = format!("{dead} does not answer: start it again.");
    browser.wait_until(&format!(
        "document.querySelector('#verdict p')?.textContent.startsWith('{advice}')"
    ));
    assert_eq!(browser.value("/start more/i.test(document.body.textContent)"), false);
}
