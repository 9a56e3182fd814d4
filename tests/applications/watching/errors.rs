//! Tests that operators see which errors an application gets, and that client libraries' harmless
//! probes cause no warning (R165).

use harness::applications::{add, log_in};
use harness::http::{get, site_of};
use harness::resp::Resp;
use harness::tool::kvclient_succeeds;
use harness::{Server, Setup, eventually};
use serde_json::{Value, json};

use super::{METRICS, PAGE, cell, open_page, stats_of, sum_of};

const STORE: &str = r#"{"kind":"store"}"#;

/// Requests that client libraries try when they connect, and that get an error.
const PROBES: [&str; 6] = [
    "CLIENT MAINT_NOTIFICATIONS ON moving-endpoint-type internal-ip",
    "CLIENT SETINFO LIB-FLAVOUR x",
    "HELLO 4",
    "CONFIG REWRITE",
    "CLUSTER SLOTS",
    "SENTINEL private",
];

#[test]
fn an_application_whose_requests_fail_is_reported_as_unhealthy_with_its_error_r165() {
    let cluster =
        Setup::steady(3).with_ecs(&PAGE).with_servers(&["--sync=never"]).start_with_past();
    let server = &cluster.servers[0];
    let mut admin = Resp::connect(server.address());
    let password = add(&mut admin, "shop", STORE);
    add(&mut admin, "idle", STORE);
    let mut first = log_in(server.address(), &password);
    assert_eq!(first.last_of("RPUSH private-key private-value"), ":1");
    assert!(first.words("private-command").starts_with("-ERR"));
    assert!(first.ask(&["EVAL", "return {err='PRIVATE <b>'}", "0"]).starts_with(b"-PRIVATE"));

    // These clients reconnect for each request. So most of their commands are connection setup,
    // which succeeds.
    let mut failed_count = 0;
    let mut fail = || {
        for server in &cluster.servers {
            let mut client = log_in(server.address(), &password);
            let requests = "CLIENT SETNAME a,SELECT 0,PING,GET private-key";
            assert!(client.last_of(requests).starts_with("-WRONGTYPE"));
            failed_count += 1;
        }
    };
    eventually("the status names the error", || {
        fail();
        cluster.status().hints.iter().any(|hint| {
            hint.starts_with("most requests of application shop fail")
                && hint.contains("most often with WRONGTYPE for GET")
        })
    });
    if let Some(mut browser) = open_page(&cluster) {
        let is_shown = format!("/WRONGTYPE for GET/.test({})", cell("shop", "Errors/s"));
        eventually("the page names the error", || {
            fail();
            browser.value(&is_shown) == true
                && browser.value(&cell("shop", "State")) == "needs care"
                && browser.value("document.title.includes('application shop needs care')") == true
        });
        assert_eq!(browser.value(&cell("idle", "State")), "well");
    }
    let public = get(site_of(&cluster.ecs, "browsers"), "/status.json").1;
    assert!(public.contains("OTHER") && !public.to_lowercase().contains("private"), "{public}");

    let shown = kvclient_succeeds(server, &["app", "show", "shop"]).stdout;
    let mut rows = shown.lines().skip_while(|line| *line != "the commonest errors:");
    let row: Vec<_> = rows.nth(2).unwrap().split_whitespace().collect();
    assert_eq!([row[0], row[2], row[3]], [&failed_count.to_string(), "WRONGTYPE", "GET"]);
    let shown = kvclient_succeeds(server, &["app", "show", "shop", "--json"]).stdout;
    let shown: Value = serde_json::from_str(&shown).unwrap();
    let errors = shown["common_errors"].as_array().unwrap();
    let mut errors: Vec<_> =
        errors.iter().map(|it| json!([it["code"], it["command"], it["total"]])).collect();
    errors.sort_by_key(Value::to_string);
    let expected =
        json!([["ERR", null, 1], ["OTHER", "eval", 1], ["WRONGTYPE", "get", failed_count]]);
    assert_eq!(json!(errors), expected);
}

#[test]
fn probes_at_a_login_count_for_no_alert_and_no_warning_r165() {
    let server = Server::start(&METRICS);
    let password = add(&mut Resp::connect(server.address()), "shop", STORE);
    for _ in 0..20 {
        let mut client = log_in(server.address(), &password);
        for probe in PROBES {
            assert!(client.words(probe).starts_with('-'), "{probe}");
        }
    }
    let shop = stats_of(server.address(), "shop");
    assert_eq!((shop.total.errors, &shop.warnings[..]), (0, &[][..]), "{shop:?}");
    assert_eq!(shop.common_errors.iter().map(|it| it.total).sum::<u64>(), 120);
    for counter in ["ringcask_application_errors_total", "ringcask_requests_failed_total"] {
        assert_eq!(sum_of([&server], counter), 0.0, "{counter}");
    }
    let shown = kvclient_succeeds(&server, &["app", "show", "shop"]).stdout;
    assert!(shown.contains("HELLO (a harmless probe)"), "{shown}");
}
