//! Tests what monitoring systems see: metrics, health checks, the dashboard and the alert rules.

use harness::binaries::{binary, scratch, top};
use harness::http::{get, site_in, site_of};
use harness::resp::Resp;
use harness::tool::Group;
use harness::{
    Cluster, Ended, Launch, Server, Setup, eventually, eventually_some, has_command, run, run_fed,
    skip,
};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::fs;
use std::process::Command;
use tempfile::TempDir;

use super::history::watching::report_history;

const METRICS: [&str; 2] = ["--metrics-port", "0"];

fn cluster(setup: Setup) -> Cluster {
    setup.with_ecs(&METRICS).with_servers(&METRICS).start()
}

fn metrics(server: &Server) -> String {
    let (status, text) = get(site_of(server, "monitors"), "/metrics");
    assert_eq!(status, 200, "{text}");
    text
}

/// Returns the metrics of a standby that follows an empty history.
fn metrics_of_a_standby() -> String {
    let place = harness::folder();
    fs::create_dir(place.path().join("past")).unwrap();
    let said = place.path().join("said");
    let mut command = Command::new(binary("kvclient"));
    command.args(["restore", "past", "data", "--follow"]).args(METRICS).current_dir(&place);
    let _follower = Group::spawn(command.stdout(fs::File::create(&said).unwrap()));
    let address = eventually_some("it names its port", || {
        fs::read_to_string(&said).ok()?.strip_prefix("metrics ")?.strip_suffix('\n')?.parse().ok()
    });
    get(address, "/metrics").1
}

/// Adds an application, and waits until the server has all its metrics.
pub(crate) fn add_application(server: &Server) {
    harness::applications::add(&mut Resp::connect(server.address()), "shop", r#"{"kind":"store"}"#);
    eventually("its data is measured", || metrics(server).contains("_limit_used_ratio{"));
}

/// Returns the value of the sample with this name and these labels.
fn value(metrics: &str, sample: &str) -> f64 {
    let found = metrics.lines().find_map(|line| line.strip_prefix(&format!("{sample} ")));
    found.unwrap_or_else(|| panic!("no {sample} in {metrics}")).parse().unwrap()
}

/// Returns the names of the samples in a text of metrics.
fn names(metrics: &str) -> impl Iterator<Item = String> {
    let samples = metrics.lines().filter(|line| !line.starts_with('#'));
    samples.filter_map(|line| line.split(['{', ' ']).next()).map(str::to_owned)
}

/// Returns the names of Ringcask's metrics in an expression.
fn used_in(expression: &str) -> impl Iterator<Item = &str> {
    let words = expression.split(|c: char| !c.is_alphanumeric() && c != '_');
    words.filter(|word| word.starts_with("ringcask_") || word.starts_with("process_"))
}

/// Returns whether `promtool` is installed. If not, reports the test as skipped.
fn has_promtool() -> bool {
    let has_it = has_command("promtool");
    if !has_it {
        skip("`promtool` is not here: install Debian's prometheus");
    }
    has_it
}

fn promtool(words: &[&str], input: &str) -> Ended {
    run_fed(Command::new("promtool").args(words).current_dir(top()), input.as_bytes())
}

#[test]
fn metrics_follow_the_conventions_of_prometheus() {
    if !has_promtool() {
        return;
    }
    let cluster = cluster(Setup::steady(3));
    let alone = Server::start(&METRICS);
    add_application(&cluster.servers[0]);
    add_application(&alone);
    report_history(&alone, 1, Some(1));
    for server in [&cluster.ecs, &cluster.servers[0], &alone] {
        let checked = promtool(&["check", "metrics"], &metrics(server)).succeeded();
        assert_eq!(checked.stdout + &checked.stderr, "");
    }
}

#[test]
fn dashboard_and_alerts_use_only_metrics_that_exist() {
    let cluster = cluster(Setup::steady(3));
    harness::kvclient(&cluster.servers[0], &["backup", "--to", "/dev/null"]).succeeded();
    add_application(&cluster.servers[0]);
    report_history(&cluster.servers[0], 1, Some(1));
    let mut known: BTreeSet<_> =
        names(&metrics(&cluster.ecs)).chain(names(&metrics(&cluster.servers[0]))).collect();
    // Only a process with TLS has this metric. `alerts.rs` tests its alert.
    known.insert("ringcask_certificate_expiry_timestamp_seconds".to_owned());
    known.extend(names(&metrics_of_a_standby()));
    let read = |path: &str| fs::read_to_string(top().join(path)).unwrap();
    let dashboard: Value = serde_json::from_str(&read("docs/grafana.json")).unwrap();
    let panels = dashboard["panels"].as_array().unwrap().iter();
    let targets = panels.flat_map(|panel| panel["targets"].as_array().unwrap());
    let mut expressions: Vec<_> =
        targets.map(|target| target["expr"].as_str().unwrap().to_owned()).collect();
    expressions.push(read("docs/alerts.yml"));
    let used: Vec<_> = expressions.iter().flat_map(|expression| used_in(expression)).collect();
    assert!(used.len() > 20, "{used:?}");
    let unknown: Vec<_> = used.iter().filter(|name| !known.contains(**name)).collect();
    assert!(unknown.is_empty(), "{unknown:?} are not in {known:?}");
}

/// Returns a `promtool` test for an alert. The series must not trigger it in the first hour, but
/// must in the second. The fastest bucket of the histogram `slow` stays empty.
fn alert_test(alert: &str, series: &str, values: &str, slow: &str) -> String {
    format!(
        "rule_files: [{}]\nevaluation_interval: 1m\ntests:\n  - interval: 1m\n    input_series:\n      - series: '{series}'\n        \
             values: '{values}'\n      - series: '{slow},le=\"+Inf\"}}'\n        values: '0x60 0+600x60'\n      \
             - series: 'ringcask_key_memory_max_bytes'\n        values: '100x120'\n      \
             - series: 'ringcask_standby_delay_seconds'\n        values: '3600x120'\n      \
             - series: 'ringcask_connections_max'\n        values: '100x120'\n      \
             - series: 'ringcask_application_requests_total'\n        values: '0+600x120'\n      \
             - series: 'ringcask_application_slow_commands_total'\n        values: '0+60x120'\n      \
             - series: 'ringcask_application_limit_used_ratio{{policy=\"allkeys-lru\"}}'\n        values: '1x120'\n      \
             - series: 'ringcask_cluster_ecs_voters'\n        values: '3x120'\n      \
             - series: 'ringcask_requests_total{{instance=\"a\"}}'\n        values: '0+600x120'\n    promql_expr_test:\n      \
             - expr: count(ALERTS{{alertname=\"{alert}\",alertstate=\"firing\"}}) or vector(0)\n        eval_time: 59m\n        \
             exp_samples: [{{value: 0}}]\n      - expr: count(ALERTS{{alertname=\"{alert}\",alertstate=\"firing\"}}) or vector(0)\n        \
             eval_time: 110m\n        exp_samples: [{{value: 1}}]\n",
        top().join("docs/alerts.yml").display()
    )
}

#[test]
fn each_alert_fires_when_it_should_and_not_before() {
    if !has_promtool() {
        return;
    }
    promtool(&["check", "rules", "docs/alerts.yml"], "").succeeded();
    let rules = fs::read_to_string(top().join("docs/alerts.yml")).unwrap();
    let alerts = rules.lines().filter_map(|line| line.trim().strip_prefix("- alert: "));
    let slow = r#"ringcask_request_duration_seconds_bucket{instance="a",verb="put""#;
    let limit = r#"ringcask_application_limit_used_ratio{policy="noeviction"}"#;
    let cases = [
        ("RingcaskProcessDown", r#"up{job="ringcask",instance="a"}"#, "1x60 0x60"),
        ("RingcaskStoreDown", r#"up{job="ringcask",instance="a"}"#, "1x60 0x60"),
        ("RingcaskWritesFail", "ringcask_slots_unavailable", "0x60 7x60"),
        ("RingcaskSlotsUnserved", "ringcask_cluster_slots_unserved", "0x60 7x60"),
        ("RingcaskCopiesMissing", "ringcask_cluster_slots_short_of_copies", "0x60 7x60"),
        ("RingcaskCopiesDiffer", "ringcask_cluster_differing_copies", "0x60 7x60"),
        ("RingcaskEcsNoLeader", "ringcask_ecs_has_leader", "1x60 0x60"),
        ("RingcaskSlotsInOneZone", "ringcask_cluster_zone_slots_at_risk", "0x60 7x60"),
        ("RingcaskEcsInOneZone", "ringcask_cluster_zone_ecs_at_risk", "0x60 1x60"),
        ("RingcaskEcsNodeMissing", "ringcask_cluster_ecs_node_seen", "1x60 0x60"),
        ("RingcaskEcsNoSpareVoter", "ringcask_cluster_ecs_spare_voters", "1x60 0x60"),
        ("RingcaskEcsElectsOften", "ringcask_ecs_elections_total", "0x50 5x9 5+1x60"),
        ("RingcaskEcsFlagsDiffer", "ringcask_cluster_ecs_differing_flags", "0x60 1x60"),
        ("RingcaskFilesSetAside", "ringcask_cluster_server_aside_bytes", "0x60 7x60"),
        ("RingcaskNoRoomForCopies", "ringcask_cluster_copies_without_room", "0x60 1x60"),
        ("RingcaskDiskFailed", "ringcask_disk_failed", "0x60 1x60"),
        ("RingcaskDamageRemains", "ringcask_damaged_records", "0x60 1x60"),
        ("RingcaskDamageFound", "ringcask_damage_found_total", "0x60 0+1x60"),
        ("RingcaskDiskFull", "ringcask_disk_full", "0x60 1x60"),
        ("RingcaskDiskFillsUp", "ringcask_disk_free_bytes", "1000000-2000x60 880000-10000x60"),
        ("RingcaskMemoryFull", "ringcask_memory_full", "0x60 1x60"),
        ("RingcaskIndexFreed", "ringcask_indexes_freed", "0x60 1x60"),
        ("RingcaskMemoryFillsUp", "ringcask_key_memory_bytes", "79x60 80x60"),
        (
            "RingcaskRequestsFail",
            r#"ringcask_requests_failed_total{instance="a"}"#,
            "0+5x60 300+7x60",
        ),
        (
            "RingcaskCertificateExpires",
            "ringcask_certificate_expiry_timestamp_seconds",
            "1213200x120",
        ),
        // This timestamp is two days before the end of the first hour.
        ("RingcaskBackupOld", "ringcask_last_backup_timestamp_seconds", "-169200x120"),
        ("RingcaskHistoryOld", "ringcask_history_age_seconds", "300x60 301x60"),
        ("RingcaskStandbyOld", "ringcask_standby_moment_age_seconds", "3900x60 3901x60"),
        ("RingcaskStandbyDown", r#"up{job="ringcask-standby",instance="a"}"#, "1x60 0x60"),
        ("RingcaskSiteClosed", "ringcask_site_closed", "0x60 1x60"),
        ("RingcaskHistoryChainEnded", "ringcask_history_chain_end_age_seconds", "3600x60 0+60x60"),
        ("RingcaskDiskSlow", "ringcask_disk_slow", "0x60 1x60"),
        ("RingcaskClockWrong", "ringcask_clock_skew_seconds", "0.9x60 -7200x60"),
        ("RingcaskVotesStuck", "ringcask_votes_stuck", "0x60 1x60"),
        ("RingcaskSlow", &format!(r#"{slow},le="1"}}"#), "0x60 0+600x60"),
        ("RingcaskConnectionsRunOut", "ringcask_connections", "79x60 80x60"),
        ("RingcaskApplicationClosed", "ringcask_application_closed_seconds", "59x60 60x60"),
        ("RingcaskApplicationFull", limit, "0.99x60 1x60"),
        ("RingcaskApplicationFillsUp", limit, "0.79x60 0.8x60"),
        ("RingcaskApplicationNearShare", "ringcask_application_share_used_ratio", "0.79x60 0.8x60"),
        ("RingcaskApplicationErrors", "ringcask_application_errors_total", "0+59x60 3540+61x60"),
        (
            "RingcaskApplicationSlow",
            "ringcask_application_slow_seconds_total",
            "0+29x60 1740+31x60",
        ),
    ];
    assert_eq!(alerts.collect::<Vec<_>>(), cases.map(|(alert, ..)| alert));
    for (alert, series, values) in cases {
        assert_rules_pass(&alert_test(alert, series, values, slow));
    }
}

/// Runs a test of the alert rules with `promtool`.
fn assert_rules_pass(test: &str) {
    let folder = TempDir::new_in(scratch()).unwrap();
    let path = folder.path().join("test.yml");
    fs::write(&path, test).unwrap();
    promtool(&["test", "rules", path.to_str().unwrap()], "").succeeded();
}

#[test]
fn an_alert_about_the_cluster_survives_a_change_of_leader() {
    if !has_promtool() {
        return;
    }
    let series = |instance: &str, values: &str| {
        let name = format!("ringcask_cluster_slots_short_of_copies{{instance='{instance}'}}");
        json!({ "series": name, "values": values })
    };
    let firing = "count(ALERTS{alertname='RingcaskCopiesMissing',alertstate='firing'})";
    let test = json!({
        "rule_files": [top().join("docs/alerts.yml")],
        "tests": [{
            "interval": "1m",
            "input_series": [series("a", "7x9 stale"), series("b", "_x10 7x9")],
            "promql_expr_test": [{ "expr": firing, "eval_time": "16m", "exp_samples": [{ "value": 1 }] }],
        }],
    });
    assert_rules_pass(&test.to_string());
}

#[test]
fn an_application_that_evicts_is_full_only_while_its_writes_are_refused_at_its_limit() {
    if !has_promtool() {
        return;
    }
    let firing =
        "count(ALERTS{alertname='RingcaskApplicationFull',alertstate='firing'}) or vector(0)";
    let case = |(ratio, refusals, count): (&str, &str, u8)| {
        let used = "ringcask_application_limit_used_ratio{application='a',instance='1',policy='volatile-lru'}";
        let refused = "ringcask_application_refusals_total{application='a',instance='2'}";
        json!({
            "interval": "1m",
            "input_series": [{ "series": used, "values": ratio }, { "series": refused, "values": refusals }],
            "promql_expr_test": [{ "expr": firing, "eval_time": "5m", "exp_samples": [{ "value": count }] }],
        })
    };
    let cases = [("1x5", "0+9x5", 1), ("1x5", "9x5", 0), ("0.5x5", "0+9x5", 0)].map(case);
    let test = json!({ "rule_files": [top().join("docs/alerts.yml")], "tests": cases });
    assert_rules_pass(&test.to_string());
}

#[test]
fn a_history_is_old_if_all_servers_of_a_cluster_say_so_or_a_standalone_one_does() {
    if !has_promtool() {
        return;
    }
    let firing = "count(ALERTS{alertname='RingcaskHistoryOld',alertstate='firing'}) or vector(0)";
    let case = |(standalone, ages, count): (u8, [u32; 2], u8)| {
        let series = |name: &str, instance: usize, value: u32| json!({ "series": format!("{name}{{instance='{instance}'}}"), "values": format!("{value}x5") });
        let of_server = |(instance, age)| {
            let kind = series("ringcask_standalone", instance, standalone.into());
            [kind, series("ringcask_history_age_seconds", instance, age)]
        };
        json!({
            "interval": "1m",
            "input_series": ages.into_iter().enumerate().flat_map(of_server).collect::<Vec<_>>(),
            "promql_expr_test": [{ "expr": firing, "eval_time": "3m", "exp_samples": [{ "value": count }] }],
        })
    };
    let cases = [(0, [9, 900], 0), (0, [400, 900], 1), (1, [9, 900], 1), (1, [400, 900], 2)];
    let test = json!({ "rule_files": [top().join("docs/alerts.yml")], "tests": cases.map(case) });
    assert_rules_pass(&test.to_string());
}

#[test]
fn with_the_helm_charts_labels_only_the_faulty_release_has_an_alert() {
    if !has_promtool() {
        return;
    }
    // The labels of the Prometheus operator, after the relabelings of the chart's ServiceMonitor.
    let series = |name: &str, release: &str, pod: &str, value: u8| {
        let labels = format!(
            "job='ringcask',endpoint='metrics',namespace='shop',service='{release}-pods',instance='{release}-{pod}'"
        );
        json!({ "series": format!("{name}{{{labels}}}"), "values": format!("{value}x30") })
    };
    // In release `a`, one node has no leader, and one server's pod is pending and therefore not a
    // scrape target.
    let mut input = vec![series("ringcask_cluster_slots_short_of_copies", "a", "ecs-0", 9)];
    for (release, values) in [("a", [1, 1, 0]), ("b", [0, 0, 0])] {
        for (pod, value) in ["ecs-0", "ecs-1", "ecs-2"].into_iter().zip(values) {
            input.push(series("ringcask_ecs_has_leader", release, pod, value));
        }
    }
    let firing = "count by (alertname, service) (ALERTS{alertstate='firing'})";
    let expected = [("RingcaskCopiesMissing", "a"), ("RingcaskEcsNoLeader", "b")].map(|(alert, release)| {
        json!({ "labels": format!("{{alertname='{alert}',service='{release}-pods'}}"), "value": 1 })
    });
    let test = json!({
        "rule_files": [top().join("docs/alerts.yml")],
        "tests": [{
            "interval": "1m",
            "input_series": input,
            "promql_expr_test": [{ "expr": firing, "eval_time": "20m", "exp_samples": expected }],
        }],
    });
    assert_rules_pass(&test.to_string());
}

#[test]
fn a_server_is_ready_while_it_serves_its_slots() {
    let mut cluster = cluster(Setup::of(3));
    let ready = |server: &Server| get(site_of(server, "monitors"), "/readyz");
    assert_eq!(ready(&cluster.servers[0]), (200, "ok\n".to_owned()));
    assert_eq!(ready(&cluster.ecs), (200, "ok\n".to_owned()));
    // Without the ECS, nobody removes the dead servers, whose leases the first server needs.
    cluster.ecs.kill();
    cluster.servers[1].kill();
    cluster.servers[2].kill();
    let why = "it serves 0 of its 16 slots; the cluster lists it as serving\n";
    eventually("it is not ready", || ready(&cluster.servers[0]) == (503, why.to_owned()));
    assert_eq!(get(site_of(&cluster.servers[0], "monitors"), "/healthz").0, 200);
}

#[test]
fn a_starting_server_is_healthy_but_not_ready() {
    // Nothing listens at that address, so the server keeps waiting for its ECS.
    let mut waiting = Launch::new(&[&METRICS[..], &["-b", "127.0.0.1:1"]].concat()).start_refused();
    let site = eventually_some("it has a port", || site_in(&waiting.log(), "monitors"));
    assert_eq!(get(site, "/healthz"), (200, "ok\n".to_owned()));
    for path in ["/readyz", "/metrics"] {
        assert_eq!(get(site, path), (503, "the server is starting\n".to_owned()));
    }
    waiting.terminate();
}

#[test]
fn requests_are_counted_and_timed_whoever_sends_them() {
    let alone = Server::start(&[&METRICS[..], &["--redis-port", "0"]].concat());
    let cluster = cluster(Setup::steady(3));
    for server in [&alone, &cluster.servers[0]] {
        let mut line = server.connect();
        line.send("put a 1\nput b 2\nget a\ndelete b\n");
        (0..4).for_each(|_| drop(line.next()));
        let mut redis = Resp::connect(server.address());
        for command in [&["SET", "c", "3"][..], &["GET", "c"], &["DEL", "c"], &["PING"]] {
            redis.ask(command);
        }
        let metrics = metrics(server);
        for (verb, count) in [("get", 2.0), ("put", 3.0), ("delete", 2.0)] {
            let of_verb = format!("{{verb=\"{verb}\"}}");
            for name in ["ringcask_requests_total", "ringcask_request_duration_seconds_count"] {
                assert_eq!(value(&metrics, &format!("{name}{of_verb}")), count, "{name} {verb}");
            }
            let sum = value(&metrics, &format!("ringcask_request_duration_seconds_sum{of_verb}"));
            assert!(sum > 0.0, "{verb}");
        }
    }
}

#[test]
fn a_folder_with_a_strange_name_stays_one_label() {
    let folder = TempDir::new_in(scratch()).unwrap();
    let dir = folder.path().join("a \"b\"\\ é\n} 1");
    let server = Launch::new(&METRICS).on(&dir).start();
    let metrics = metrics(&server);
    let line = metrics.lines().find(|line| line.starts_with("ringcask_server_info{")).unwrap();
    assert!(line.contains(r#"/a \"b\"\\ é\n} 1",sync="always"} 1"#), "{line}");
}

#[test]
fn a_port_that_is_in_use_is_reported_with_its_flag() {
    let server = Server::start(&METRICS);
    let port = site_of(&server, "monitors").port().to_string();
    for program in ["kvserver", "ecs"] {
        let folder = TempDir::new_in(scratch()).unwrap();
        let mut command = Command::new(harness::binaries::binary(program));
        command.args(["-p", "0", "-ll", "OFF", "--metrics-port", &port, "-d"]);
        let ended = run(command.arg(folder.path().join("data")));
        assert_eq!(ended.code(), 1);
        assert!(
            ended.stderr.contains(&port) && ended.stderr.contains("--metrics-port"),
            "{ended:?}"
        );
    }
}

#[test]
fn commands_in_an_http_request_from_a_browser_are_not_executed() {
    let cluster = cluster(Setup::steady(3));
    let victim = cluster.servers[0].address();
    let order = format!("leave {victim}\n");
    for (address, text) in [(cluster.ecs.address(), &*order), (victim, "put planted 1\n")] {
        for first in ["POST / HTTP/1.1", "GET / HTTP/1.1", "Host: localhost"] {
            let mut line = harness::Line::connect(address);
            line.send(format!(
                "{first}\r\nHost: {address}\r\nContent-Length: 99\r\n\r\n{text}ping\n"
            ));
            let mut said = Vec::new();
            while let Some(bytes) = line.next() {
                said.extend(bytes);
            }
            let said = String::from_utf8(said).unwrap();
            assert!(said.contains("400 Bad Request") && !said.contains("success"), "{said}");
            assert!(!said.contains("pong"), "{said}");
        }
    }
    assert!(cluster.servers[0].ask("get planted").starts_with("get_error"));
    assert!(cluster.status().servers.iter().all(|server| server.owned > 0));
}

#[test]
fn the_commands_of_the_guide_work_as_written() {
    if !["curl", "promtool"].into_iter().all(has_command) {
        return skip("`curl` and `promtool` are needed");
    }
    let document = fs::read_to_string(top().join("docs/guide/monitor.md")).unwrap();
    let commands: Vec<_> = document.lines().filter_map(|line| line.strip_prefix("$ ")).collect();
    let flags = |program: &str| {
        let command = commands.iter().find_map(|line| line.strip_prefix(program)).unwrap();
        let flags = command.split_whitespace().filter(|word| !word.contains("127.0.0.1"));
        // In this test the system chooses every port, and the harness passes the ECS's address.
        let flags = flags.filter(|flag| *flag != "--bootstrap");
        flags.map(|flag| if flag.starts_with("--") { flag } else { "0" }).collect::<Vec<_>>()
    };
    let cluster = Setup::of(1).with_ecs(&flags("ecs ")).with_servers(&flags("kvserver ")).start();
    let ports = [
        ("127.0.0.1:8152", site_of(&cluster.ecs, "browsers")),
        ("127.0.0.1:9152", site_of(&cluster.ecs, "monitors")),
        ("127.0.0.1:9153", site_of(&cluster.servers[0], "monitors")),
    ];
    let others =
        commands.iter().filter(|line| !line.starts_with("ecs") && !line.starts_with("kvserver"));
    let mut run_count = 0;
    for command in others {
        let command = ports.iter().fold((*command).to_owned(), |command, (documented, real)| {
            command.replace(documented, &real.to_string())
        });
        let ended = run(Command::new("sh").args(["-c", &command]).current_dir(top())).succeeded();
        assert!(!ended.stdout.is_empty(), "{command}");
        run_count += 1;
    }
    assert_eq!(run_count, 5);

    let folder = TempDir::new_in(scratch()).unwrap();
    let settings = document.split("```yaml\n").nth(1).and_then(|rest| rest.split("```").next());
    fs::write(folder.path().join("prometheus.yml"), settings.unwrap()).unwrap();
    fs::copy(top().join("docs/alerts.yml"), folder.path().join("alerts.yml")).unwrap();
    let check = ["check", "config", "prometheus.yml"];
    run(Command::new("promtool").args(check).current_dir(folder.path())).succeeded();
}
