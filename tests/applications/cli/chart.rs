//! The command lines of the Helm chart's hook. `tests/containers/chart.py` checks that the chart
//! renders exactly these.

use harness::{Cluster, folder};

use super::{FIRST, json, log_in, run};

const LINES: &str = include_str!("../../containers/apps-hook.txt");

#[test]
fn the_hook_of_the_chart_adds_its_applications_and_may_be_repeated() {
    let cluster = Cluster::with_past(3);
    let server = &cluster.servers[0];
    let folder = folder();
    let file = folder.path().join("passwords");
    let password_of = |name: &str| format!("{FIRST}{name}");
    for round in 1..=2 {
        for line in LINES.lines() {
            let words: Vec<_> = line.split(' ').skip(1).collect();
            std::fs::write(&file, password_of(words.get(2).unwrap_or(&""))).unwrap();
            let local = words.iter().map(|word| match word.split_once('=') {
                Some(("--ecs", _)) => format!("--ecs={}", cluster.node_addresses()),
                Some(("--password-file", _)) => format!("--password-file={}", file.display()),
                _ => (*word).to_owned(),
            });
            let ended = run(server, &local.collect::<Vec<_>>().join(" ")).succeeded();
            // The hook's log is no place for a password.
            assert!(!ended.stdout.contains(FIRST) && !ended.stderr.contains(FIRST));
        }
        for name in ["old", "pages", "shop"] {
            let client = &mut log_in(cluster.servers[1].address(), &password_of(name));
            assert_eq!(client.number("INCR rounds"), Some(round));
        }
    }
    let listed = json(run(server, "app list --json"));
    let fields = ["name", "form", "policy", "max_bytes", "has_cluster_clients"];
    let row = |it: &serde_json::Value| fields.map(|field| it[field].to_string()).join(" ");
    assert_eq!(
        listed.as_array().unwrap().iter().map(row).collect::<Vec<_>>(),
        [
            r#""old" "spread" "noeviction" 0 false"#,
            r#""pages" "spread" "allkeys-lfu" 4294967296 true"#,
            r#""shop" "pinned" "noeviction" 2147483648 false"#,
        ]
    );
}
