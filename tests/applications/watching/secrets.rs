//! Tests that nothing that an operator or a monitoring system sees contains an application's
//! password or its digest.

use access::application_password::digest;
use harness::applications::{add, add_password, log_in};
use harness::http::{get, site_of};
use harness::resp::Resp;
use harness::shim::Shim;
use harness::{Setup, eventually, kvclient};

use super::{METRICS, PAGE, metrics, send_slow};

#[test]
fn no_log_status_page_metric_monitor_or_slow_log_contains_a_password_or_digest() {
    let shim = Shim::new();
    let setup = Setup::steady(2).with_ecs(&[&METRICS[..], &PAGE, &["--replicas=2"]].concat());
    let setup = setup.with_servers(&METRICS).with_all(vec!["--log-level=ALL".to_owned()]);
    let cluster = setup.with_launch(0, shim.launch()).start_with_past();
    let address = cluster.servers[0].address();
    let mut monitor = Resp::connect(address);
    assert_eq!(monitor.words("MONITOR"), "+OK\r\n");

    // Slow down syncs, so that each password change appears in the slow log.
    shim.delay_syncs(20);
    let mut admin = Resp::connect(address);
    let first = add(&mut admin, "shop", r#"{"kind":"store"}"#);
    let second = add_password(&mut admin, "shop");
    let wrong = format!("{first}x");
    let digests = [&first, &second].map(|password| digest(password.as_bytes()));
    let mut shown = vec![
        admin.words(&format!("APP SETPASSWORDS shop {} {}", digests[0], digests[1])),
        admin.words(&format!("APP ADDPASSWORD nobody {}", digests[0])),
        admin.words("APP CONNECTIONS shop"),
    ];
    for request in [
        format!("AUTH {wrong}"),
        format!("AUTH {first} shop"),
        format!("AUTH other {first}"),
        format!("HELLO 2 AUTH shop {second}"),
    ] {
        shown.push(Resp::connect(address).words(&request));
    }
    let mut shop = log_in(address, &first);
    send_slow(&mut shop, "the-last-command");
    while !shown.last().unwrap().contains("the-last-command") {
        shown.push(String::from_utf8(monitor.reply()).unwrap());
    }

    eventually("the status has the application", || !cluster.status().applications.is_empty());
    for request in ["SLOWLOG GET -1", "APP SLOWLOG shop"] {
        shown.push(admin.words(request));
        assert!(shown.last().unwrap().contains("the-last-command"), "{request}");
    }
    let requests = ["APP STATS", "APP LIST", "APP LARGEST shop", "CLIENT LIST", "INFO everything"];
    shown.extend(requests.map(|request| admin.words(request)));
    shown.extend(["info", "databases", "applications"].map(|line| cluster.servers[0].ask(line)));
    for words in [&["cluster", "status"][..], &["cluster", "status", "--json"]] {
        shown.push(kvclient(&cluster.servers[0], words).succeeded().stdout);
    }
    shown.push(get(site_of(&cluster.ecs, "browsers"), "/status.json").1);
    for process in cluster.servers.iter().chain([&cluster.ecs]) {
        shown.extend([metrics(process), process.log()]);
    }
    for text in shown {
        for secret in [&first, &second].into_iter().chain(&digests) {
            assert!(!text.contains(&secret[4..20]), "{secret} in {text}");
        }
    }
}
