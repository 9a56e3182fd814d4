//! Tests that a closed application is shown as closed, and that a warning names it after a minute
//! (R165).

use std::time::{Duration, Instant};

use harness::applications::{add, log_in};
use harness::prometheus::Prometheus;
use harness::resp::Resp;
use harness::tool::kvclient_succeeds;
use harness::{Cluster, Setup, eventually};

use super::{METRICS, PAGE, await_hint, cell, metrics, open_page, stats_of, sum_of};

const CLOSED_SECONDS: &str = r#"ringcask_application_closed_seconds{application="shop"}"#;

/// Returns a cluster whose application `shop` was near its limit, and has just been closed.
fn cluster_with_closed_shop() -> Cluster {
    let cluster = Setup::steady(3).with_ecs(&PAGE).with_servers(&METRICS).start_with_past();
    let address = cluster.servers[0].address();
    let password = add(&mut Resp::connect(address), "shop", r#"{"kind":"store","len_max":100000}"#);
    assert_eq!(log_in(address, &password).last_of(&format!("SET k {}", "v".repeat(90_000))), "+OK");
    await_hint(&cluster, "% of its limit of data");
    kvclient_succeeds(&cluster.servers[0], &["app", "close", "shop"]);
    cluster
}

#[test]
fn a_closed_application_is_shown_as_closed_and_without_a_warning_about_its_limit_r165() {
    let cluster = cluster_with_closed_shop();
    let server = &cluster.servers[0];
    eventually("the status counts the seconds", || cluster.status().applications[0].closed_s > 0);
    let shop = &cluster.status().applications[0];
    assert!(shop.is_closed && shop.warnings.is_empty(), "{shop:?}");
    assert!(sum_of(&cluster.servers, CLOSED_SECONDS) > 0.0);
    assert!(!metrics(server).contains("used_ratio{"));
    let shown = kvclient_succeeds(server, &["cluster", "status"]).stdout;
    assert!(shown.contains("\nshop (closed) "), "{shown}");
    if let Some(mut browser) = open_page(&cluster) {
        browser.wait_until(&format!("{} === 'closed'", cell("shop", "State")));
    }

    kvclient_succeeds(server, &["app", "open", "shop"]);
    eventually("it is open", || !stats_of(server.address(), "shop").is_closed);
    assert_eq!(sum_of(&cluster.servers, CLOSED_SECONDS), 0.0);
    await_hint(&cluster, "% of its limit of data");
}

#[test]
#[ignore = "heavy: waits for a minute"]
fn after_a_minute_the_status_the_page_and_an_alert_name_a_closed_application_r165() {
    let cluster = cluster_with_closed_shop();
    let closed_at = Instant::now();
    await_hint(&cluster, "application shop has been closed for 1 min");
    assert!(closed_at.elapsed() > Duration::from_secs(50));
    if let Some(mut browser) = open_page(&cluster) {
        browser.wait_until("document.title.includes('application shop needs care')");
    }
    let Some(prometheus) = Prometheus::watch(&cluster.servers, None) else { return };
    prometheus.expect(&["ApplicationClosed!"]);
    kvclient_succeeds(&cluster.servers[0], &["app", "open", "shop"]);
    prometheus.expect(&["ApplicationFillsUp"]);
}
