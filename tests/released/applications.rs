//! Tests opening what release ac3a1e01 added to folders and backups: applications of each kind, and
//! a history.
//!
//! The release's file `application-reads` logs in to each application and reads its keys. Today's
//! servers must reply as the old ones did, and list the same settings.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use harness::applications::log_in;
use harness::binaries::top;
use harness::resp::Resp;
use harness::tool::kvclient_succeeds;
use harness::wait::DEADLINE;
use harness::{Cluster, Launch, Server, eventually};
use serde_json::Value;

use super::types::{ask, assert_all_types, expiry};
use super::{RELEASED, cluster_on, copy_of, wait_for_format_level};

/// The fields of `app list --json` that are settings.
const SETTINGS: [&str; 9] = [
    "name",
    "kind",
    "form",
    "policy",
    "max_bytes",
    "durability",
    "has_cluster_clients",
    "password_count",
    "stage",
];

/// The applications that exist in every release with applications. Later releases also have a
/// closed one.
const OPEN_APPLICATIONS: [&str; 4] = ["mail", "shop", "pages", "legacy"];

/// Returns the folders of the releases that have applications.
fn releases() -> impl Iterator<Item = PathBuf> {
    RELEASED[6..].iter().map(|commit| top().join("tests/released").join(commit))
}

/// Returns the password that `make.sh` derives from `word`.
pub(super) fn password(word: &str) -> String {
    format!("rca_{word}{:026}", 0)
}

/// Returns the settings in the output of `app list --json`, in the order of the names.
pub(super) fn settings_in(list: &str) -> Vec<String> {
    let describe = |application: &Value| {
        let fields = SETTINGS.map(|name| application.get(name).expect(name).to_string());
        let database_count = application["databases"].as_array().unwrap().len();
        format!("{} {database_count}", fields.join(" "))
    };
    let applications: Vec<Value> = serde_json::from_str(list).unwrap();
    let mut settings: Vec<_> = applications.iter().map(describe).collect();
    settings.sort();
    settings
}

pub(super) fn settings_at(server: &Server) -> Vec<String> {
    settings_in(&kvclient_succeeds(server, &["app", "list", "--json"]).stdout)
}

/// Waits until the passwords of the open applications work at `server`.
pub(super) fn await_applications(server: &Server) {
    let client = &mut Resp::connect(server.address());
    eventually("the server knows the applications", || {
        let logs_in = |name| client.last_of(&format!("AUTH {}", password(name))) == "+OK";
        OPEN_APPLICATIONS.into_iter().all(logs_in)
    });
}

/// Asserts that `server` has the applications of the release's folder `kind`, with their passwords
/// and keys. Keys may expire up to `drift_max` earlier or later.
fn assert_applications(release: &Path, kind: &str, server: &Server, drift_max: Duration) {
    let folder = release.join(kind);
    let settings = settings_in(&fs::read_to_string(folder.join("applications.json")).unwrap());
    assert!(settings.len() >= OPEN_APPLICATIONS.len());
    await_applications(server);
    let client = &mut Resp::connect(server.address());
    assert_eq!(settings_at(server), settings, "{kind}");

    let reads = fs::read_to_string(release.join("application-reads")).unwrap();
    let replies = fs::read(folder.join("application-replies")).unwrap();
    let mut replies = replies.as_slice();
    for request in reads.lines() {
        let reply = ask(client, request);
        let (old, rest) = replies.split_at(resp::read_reply(replies).unwrap().unwrap().1);
        replies = rest;
        match expiry(request, &reply).zip(expiry(request, old)) {
            Some((new, old)) => assert!(new.abs_diff(old) <= drift_max, "{kind}: {request}"),
            None => assert!(reply == old, "{kind}: {request}: {}", reply.escape_ascii()),
        }
    }
    assert!(replies.is_empty(), "{kind}: {}", replies.escape_ascii());
    assert!(client.last_of(&format!("AUTH {}", password("gone"))).starts_with('-'));
}

/// Asserts that the applications take writes, and can be changed, removed and added.
fn assert_applications_can_be_changed(server: &Server) {
    let mail = &mut log_in(server.address(), &password("mail"));
    assert_eq!(ask(mail, "RPUSH jobs new"), b":60\r\n");
    for words in ["app set shop --maxmemory 64MiB", "app remove pages --yes", "app add new --store"]
    {
        kvclient_succeeds(server, &words.split(' ').collect::<Vec<_>>());
    }
    let settings = settings_at(server).join("\n");
    let is_changed = settings.contains("67108864") && settings.contains("\"new\"");
    assert!(is_changed && !settings.contains("pages"), "{settings}");
}

#[test]
fn released_folders_open_with_applications_of_each_kind() {
    for release in releases() {
        for kind in ["stopped/alone", "killed/alone"] {
            let copy = copy_of(&release.join(kind));
            let server = Launch::new(&[]).on(&copy.path().join("server")).start();
            assert_applications(&release, kind, &server, Duration::ZERO);
            assert_applications_can_be_changed(&server);
        }
        for kind in ["stopped/cluster", "killed/cluster"] {
            let copy = copy_of(&release.join(kind));
            let cluster = cluster_on(copy.path());
            assert_applications(&release, kind, &cluster.servers[0], Duration::ZERO);
            wait_for_format_level(&cluster);
            assert_applications_can_be_changed(&cluster.servers[1]);
        }
    }
}

#[test]
fn released_backups_and_histories_verify_and_restore_their_applications() {
    for release in releases() {
        let copy = copy_of(&release);
        for name in ["all.backup", "backup", "history"] {
            let path = copy.path().join(name);
            let path = path.to_str().unwrap();
            let cluster = Cluster::steady(2);
            wait_for_format_level(&cluster);
            let server = &cluster.servers[0];
            kvclient_succeeds(server, &["verify", path]);
            kvclient_succeeds(server, &["restore", "--cluster", path]);
            assert_applications(&release, "stopped/cluster", server, DEADLINE);
            assert_all_types(&release, "stopped/cluster", server, DEADLINE);
        }
    }
}

#[test]
fn an_earlier_restore_point_of_a_released_history_has_a_key_that_was_deleted_later() {
    for release in releases() {
        let history = copy_of(&release.join("history"));
        let time = fs::read_to_string(release.join("history-time")).unwrap();
        let server = Server::start(&[]);
        let path = history.path().to_str().unwrap();
        kvclient_succeeds(&server, &["restore", "--cluster", path, "--at", time.trim()]);
        let shop = &mut log_in(server.address(), &password("shop"));
        assert_eq!(shop.last_of("MGET mistake owner"), "made shop");
    }
}
