//! Runs the Helm chart's hooks in the order in which Helm runs them. The hooks come from a file of
//! scenarios ("stories"), which `tests/containers/hooks.py` describes. `chart.sh` checks that the
//! chart renders exactly those hooks.

use std::collections::BTreeMap;
use std::process::{Command, Stdio};

use harness::binaries::binary;
use harness::resp::Resp;
use harness::tool::Group;
use harness::wait::DEADLINE;
use harness::{Cluster, Ended, Setup, eventually, folder};
use serde_json::Value;
use tempfile::TempDir;

use super::{FIRST, assert_fails, json, log_in, logs_in, run};

const STORIES: &str = include_str!("../../containers/apps-hook.txt");

/// Returns the password that a story calls `name`.
fn password(name: &str) -> String {
    format!("{FIRST}{name}")
}

/// A release of the chart, with the pods of its applications.
struct Release {
    cluster: Cluster,
    story: &'static str,
    /// The name of the password in each application's secret.
    secrets: BTreeMap<&'static str, &'static str>,
    /// One pod's connection for each password that a secret has held, keyed by the password's name.
    pods: BTreeMap<&'static str, Resp>,
    /// The `--wait` of the hooks, in seconds.
    wait_s: u64,
    volume: TempDir,
    recorder: Option<Group>,
}

impl Release {
    /// Installs the chart by running the story's first step.
    fn install(story: &'static str, cluster: Cluster) -> Self {
        let mut release = Self {
            cluster,
            story,
            secrets: BTreeMap::new(),
            pods: BTreeMap::new(),
            wait_s: DEADLINE.as_secs(),
            volume: folder(),
            recorder: None,
        };
        release.succeeds("install");
        release
    }

    fn lines_of(&self, step: &str) -> Vec<&'static str> {
        let heading = format!("== {}: {step}", self.story);
        let rest = STORIES.lines().skip_while(|line| *line != heading).skip(1);
        let lines: Vec<_> = rest.take_while(|line| !line.starts_with("== ")).collect();
        assert!(!lines.is_empty(), "there is no step {heading}");
        lines
    }

    #[track_caller]
    fn succeeds(&mut self, step: &str) {
        let failure = self.first_failure(&self.lines_of(step));
        assert!(failure.is_none(), "{step}: {failure:?}");
        self.start_pods();
    }

    #[track_caller]
    fn fails(&mut self, step: &str) -> Ended {
        self.first_failure(&self.lines_of(step)).expect("a hook fails")
    }

    /// Runs lines until one fails, and returns the failure. After each line, all pods must still be
    /// able to write.
    fn first_failure(&mut self, lines: &[&'static str]) -> Option<Ended> {
        lines.iter().find_map(|line| {
            let ended = self.run_line(line);
            for (name, pod) in &mut self.pods {
                let reply = pod.words("INCR writes");
                assert!(reply.starts_with(':'), "the pod with {name} after {line}: {reply}");
            }
            ended.filter(|ended| ended.code() != 0)
        })
    }

    fn run_line(&mut self, line: &'static str) -> Option<Ended> {
        let words: Vec<_> = line.split(' ').collect();
        if let ["secret", application, name] = words[..] {
            // An application's first secret is written before the application exists, so its pods
            // cannot start yet.
            if self.secrets.insert(application, name).is_some() {
                self.start_pods();
            }
            return None;
        }
        let words: Vec<_> = words[1..].iter().map(|word| self.localized(word)).collect();
        let server = &self.cluster.servers[0];
        if line.contains("--follow") {
            let mut recorder = Command::new(binary("kvclient"));
            recorder.args(["-s", &server.address().to_string()]).args(words);
            self.recorder = Some(Group::spawn(recorder.stderr(Stdio::null())));
            return None;
        }
        let ended = run(server, &words.join(" "));
        // A hook must never print a password.
        assert!(!ended.stdout.contains(FIRST) && !ended.stderr.contains(FIRST));
        Some(ended)
    }

    /// Rewrites a word of a pod's command to use this test's addresses, files and timeout.
    fn localized(&self, word: &str) -> String {
        match word.split_once('=') {
            Some(("--ecs", _)) => format!("--ecs={}", self.cluster.node_addresses()),
            Some(("--wait", _)) => format!("--wait={}", self.wait_s),
            Some(("--to", _)) => format!("--to={}", self.volume.path().join("history").display()),
            Some(("--password-file", names)) => {
                let file = self.volume.path().join("passwords");
                let passwords: Vec<_> = names.split(',').map(password).collect();
                std::fs::write(&file, passwords.join("\n")).unwrap();
                format!("--password-file={}", file.display())
            }
            _ => word.to_owned(),
        }
    }

    /// Starts pods with the passwords that the secrets hold now. Every server must accept these
    /// passwords.
    fn start_pods(&mut self) {
        for name in self.secrets.values() {
            for server in self.cluster.running() {
                assert!(logs_in(server.address(), &password(name)), "{name} is locked out");
            }
            let address = self.cluster.servers[1].address();
            self.pods.entry(name).or_insert_with(|| log_in(address, &password(name)));
        }
    }

    fn stop_pod(&mut self, name: &str) {
        self.pods.remove(name).expect("the pod runs");
    }

    fn logs_in(&self, name: &str) -> bool {
        logs_in(self.cluster.servers[1].address(), &password(name))
    }

    fn kvclient(&self, line: &str) -> Ended {
        run(&self.cluster.servers[0], line)
    }

    fn shop(&self) -> Value {
        json(self.kvclient("app show shop --json"))
    }

    /// Stores a value of this length in `shop`, and waits until the application's usage includes
    /// it.
    fn fill_shop(&mut self, len: usize) {
        let pod = self.pods.get_mut("shop1").expect("the pod runs");
        assert_eq!(pod.ask(&["SET", "data", &"x".repeat(len)]), b"+OK\r\n");
        let counted = len as u64..len as u64 + 4096;
        eventually("it is counted", || counted.contains(&self.shop()["bytes"].as_u64().unwrap()));
    }
}

#[test]
fn the_hooks_apply_all_settings_and_only_an_upgrade_revokes_passwords_missing_from_the_file() {
    let mut release = Release::install("all settings", Cluster::with_past(3));
    release.succeeds("upgrade");
    let listed = json(release.kvclient("app list --json"));
    let fields = ["name", "form", "policy", "max_bytes", "has_cluster_clients"];
    let row = |it: &Value| fields.map(|field| it[field].to_string()).join(" ");
    assert_eq!(
        listed.as_array().unwrap().iter().map(row).collect::<Vec<_>>(),
        [
            r#""old" "spread" "noeviction" 0 false"#,
            r#""pages" "spread" "allkeys-lfu" 4294967296 true"#,
            r#""shop" "pinned" "noeviction" 2147483648 false"#,
        ]
    );

    release.succeeds("roll back with another file");
    assert!(release.logs_in("pages1") && release.logs_in("pages2"));
    release.succeeds("upgrade with that file");
    assert!(!release.logs_in("pages1") && release.logs_in("pages2"));
}

#[test]
fn a_secret_gets_a_new_password_only_when_all_servers_know_it() {
    let cluster = Setup::of(3).with_ecs(&["--rejoin-grace-ms", "600000"]).start_with_past();
    let mut release = Release::install("new password", cluster);
    let absent = release.cluster.servers[2].address().to_string();
    release.cluster.servers[2].kill();
    eventually("the others serve", || release.kvclient("cluster health").code() == 1);

    let step = "version 2 while a server is down";
    release.wait_s = 1;
    assert_eq!(release.fails(step).code(), 1);
    assert!(!release.logs_in("shop2"));
    // The server may also die after the hook has found the cluster healthy, so skip that check.
    let after_wait = &release.lines_of(step)[1..];
    assert_fails(&release.first_failure(after_wait).expect("a hook fails"), 1, &absent);
    release.start_pods();

    release.cluster.servers[2].start_again();
    release.wait_s = DEADLINE.as_secs();
    release.succeeds("version 2");
    release.stop_pod("shop1");
    release.succeeds("drop");
    assert!(!release.logs_in("shop1"));
}

#[test]
fn a_rollback_neither_revokes_a_password_nor_restores_a_revoked_one() {
    let mut release = Release::install("rollback", Cluster::with_past(3));
    for step in ["version 2", "back to version 1", "upgrade at version 1", "version 2 again"] {
        release.succeeds(step);
        assert!(release.logs_in("shop1") && release.logs_in("shop2"), "{step}");
    }
    release.stop_pod("shop1");
    release.succeeds("drop");
    assert_fails(&release.fails("back to the ended password"), 1, "would be locked out");
    assert!(!release.logs_in("shop1"));
    for step in ["version 3", "back to the drop", "upgrade with its values"] {
        release.succeeds(step);
        assert!(release.logs_in("shop2") && release.logs_in("shop3"), "{step}");
    }
}

#[test]
fn the_hooks_keep_the_settings_that_an_operator_made_for_running_clients() {
    let mut release = Release::install("limit", Cluster::with_past(3));
    release.stop_pod("shop1");
    release.kvclient("app set shop --maxmemory 1MiB --databases 2 --cluster-clients").succeeded();
    release.kvclient("app password shop").succeeded();
    release.start_pods();
    release.fill_shop(100 << 10);
    let fields = ["max_bytes", "databases", "has_cluster_clients", "password_count"];
    let settings_of = |shop: Value| fields.map(|field| shop[field].clone());
    let given = settings_of(release.shop());
    for step in ["upgrade", "roll back"] {
        release.succeeds(step);
        assert_eq!(settings_of(release.shop()), given, "{step}");
    }
    let notes = release.kvclient("app apply shop --maxmemory 64KiB --keep-serving").succeeded();
    assert!(notes.stderr.contains("it keeps the limit that it has"), "{notes:?}");

    release.fill_shop(1 << 10);
    release.succeeds("upgrade");
    assert_eq!(release.shop()["max_bytes"], 64 << 10);
}

#[test]
fn a_hook_does_not_turn_off_eviction_for_an_application_that_is_nearly_full() {
    let mut release = Release::install("policy", Cluster::with_past(3));
    release.succeeds("evict");
    release.fill_shop(54 << 10);
    assert_fails(&release.fails("roll back"), 1, "give a higher limit too");
    assert_eq!(release.shop()["policy"], "allkeys-lru");

    release.fill_shop(1 << 10);
    release.succeeds("roll back");
    assert_eq!(release.shop()["policy"], "noeviction");
}

#[test]
fn two_servers_get_their_application_and_a_recorder_that_keeps_a_day_and_a_half() {
    let mut release = Release::install("two servers", Cluster::steady(2));
    eventually("there is a moment", || {
        assert_eq!(release.recorder.as_mut().expect("it was started").ended(), None);
        release.kvclient("cluster status").stdout.contains("newest restore point is ")
    });
}
