//! Tests that the status, the status page and the alerts name the application or the server that
//! needs attention.

use harness::applications::{add, log_in};
use harness::browser::Browser;
use harness::http::{get, site_of};
use harness::prometheus::Prometheus;
use harness::resp::Resp;
use harness::{Server, Setup, eventually, kvclient};

use super::{METRICS, PAGE, await_hint, cell, send_slow, sum_of};

/// Stores one list that uses 85 % of a limit of 1,000,000 bytes.
fn fill(client: &mut Resp) {
    let elements = format!(" {}", "private-value-".repeat(71)).repeat(850);
    assert_eq!(client.last_of(&format!("RPUSH private-key{elements}")), ":850");
}

#[test]
fn the_page_begins_with_the_applications_and_names_the_one_that_needs_care() {
    let cluster =
        Setup::steady(3).with_ecs(&PAGE).with_servers(&["--sync=never"]).start_with_past();
    let address = cluster.servers[0].address();
    let mut admin = Resp::connect(address);
    let mut jobs =
        log_in(address, &add(&mut admin, "jobs", r#"{"kind":"store","len_max":1000000}"#));
    let mut pages =
        log_in(address, &add(&mut admin, "pages", r#"{"kind":"cache","len_max":50000}"#));
    let mut report = log_in(address, &add(&mut admin, "report", r#"{"kind":"store"}"#));
    fill(&mut jobs);
    await_hint(&cluster, "% of its limit of data");
    let health = kvclient(&cluster.servers[0], &["cluster", "health"]).succeeded().stdout;
    assert!(health.contains("application jobs needs care"), "{health}");

    let site = site_of(&cluster.ecs, "browsers");
    let Some(mut browser) = Browser::open(&format!("http://{site}/")) else { return };

    let rising = [
        ("report", "Slow/s"),
        ("report", "Errors/s"),
        ("pages", "Requests/s"),
        ("pages", "Evictions/s"),
    ];
    let value = "v".repeat(5000);
    let mut number = 0;
    eventually("the page has the rates", || {
        number += 1;
        send_slow(&mut report, "private-argument");
        assert!(report.words("NONSENSE").starts_with('-'));
        assert_eq!(pages.last_of(&format!("SET {number} {value}")), "+OK");
        rising.iter().all(|(name, head)| {
            browser.value(&format!("parseFloat({}) > 0", cell(name, head))) == true
        })
    });
    browser.wait_until(&format!("/^1largest [789]\\d\\d KiB$/.test({})", cell("jobs", "Keys")));
    browser.wait_until(&format!("/^8\\d\\d KiB of 977 KiB$/.test({})", cell("jobs", "Data")));
    for (name, head, text) in
        [("jobs", "State", "needs care"), ("jobs", "Errors/s", "0"), ("jobs", "Connections", "1")]
    {
        assert_eq!(browser.value(&cell(name, head)), text, "{name} {head}");
    }
    let warnings = browser.value("document.querySelector('#warnings').textContent");
    assert!(!warnings.as_str().unwrap().contains("pages has 9"), "{warnings}");
    browser.wait_until("/application jobs needs care|applications need care/.test(document.title)");
    assert_eq!(browser.value("document.querySelector('#state h2').textContent"), "Applications");
    for (head, pattern) in [("Memory", r"/^[\d.]+ MiBof /"), ("Connections", r"/^\d+of [\d,]+$/")] {
        let text = format!("document.querySelector('#servers [data-head={head}]').textContent");
        browser.wait_until(&format!("{pattern}.test({text})"));
    }
    assert!(!get(site, "/status.json").1.contains("private"));

    for width in [1200, 800, 360] {
        browser.look(width, "light");
        browser.take_picture(&format!("page-applications-{width}.png"));
        assert_eq!(browser.value("document.documentElement.scrollWidth"), width);
    }
}

#[test]
fn an_application_that_leaks_connections_is_reported_with_its_quota_and_refusals() {
    let flags = [&METRICS[..], &["--max-connections=100"]].concat();
    let cluster =
        Setup::steady(1).with_ecs(&["--replicas=1"]).with_servers(&flags).start_with_past();
    let address = cluster.servers[0].address();
    let password = add(&mut Resp::connect(address), "leaky", r#"{"kind":"store"}"#);
    let login = |_| {
        let mut client = Resp::connect(address);
        (client.last_of(&format!("AUTH {password}")) == "+OK").then_some(client)
    };
    let leaked: Vec<_> = (0..100).map_while(login).collect();
    await_hint(&cluster, &format!("of its quota of the connections at {address}"));
    eventually("the status has the connections and the refusal", || {
        let leaky = &cluster.status().applications[0];
        (leaky.connections, leaky.total.refusals) == (leaked.len() as u64, 1)
    });
    let sample =
        r#"ringcask_application_share_used_ratio{application="leaky",share="connections"}"#;
    assert!(sum_of(&cluster.servers, sample) >= 0.9);
}

#[test]
fn a_server_that_has_no_connection_left_for_the_ecs_is_named() {
    let cluster = Setup::steady(1)
        .with_ecs(&["--replicas=1"])
        .with_servers(&["--max-connections=40"])
        .start_with_past();
    let address = cluster.servers[0].address();
    let mut leaked = Vec::new();
    // The ECS's own connections come and go. So keep connecting, to take the last place whenever it
    // is free.
    eventually("the status warns", || {
        let mut client = Resp::connect(address);
        if client.try_ask(&["PING"]).is_ok_and(|reply| reply == b"+PONG\r\n") {
            leaked.push(client);
        }
        let text = format!("{address} is at its limit of connections");
        cluster.status().hints.iter().any(|hint| hint.contains(&text))
    });
    drop(leaked);
    eventually("the warning ends", || cluster.status().hints.is_empty());
}

#[test]
fn prometheus_raises_alerts_as_an_application_fills_its_limit_and_none_for_a_cache() {
    let server = Server::start(&METRICS);
    let mut admin = Resp::connect(server.address());
    let jobs = add(&mut admin, "jobs", r#"{"kind":"queue","len_max":1000000}"#);
    let pages = add(&mut admin, "pages", r#"{"kind":"cache","len_max":1000000}"#);
    let Some(prometheus) = Prometheus::watch([&server], None) else { return };
    fill(&mut log_in(server.address(), &pages));
    prometheus.expect(&[]);
    fill(&mut log_in(server.address(), &jobs));
    prometheus.expect(&["ApplicationFillsUp"]);
    assert!(admin.ask(&["APP", "SET", "jobs", r#"{"len_max":500000}"#]).starts_with(b"$"));
    prometheus.expect(&["ApplicationFillsUp", "ApplicationFull!"]);
}
