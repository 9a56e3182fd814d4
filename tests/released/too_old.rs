//! Tests that a program that is too old for a store is refused (R191, R192).
//!
//! The first tests send by hand the requests that both 0.1.15 and 0.1.16 send. The last tests run
//! the programs of the last release.

use std::fs;
use std::path::Path;
use std::process::Command;

use cluster::Level;
use cluster::history::{RecorderId, Request, RestorePointId, Take};
use harness::binaries::{LAST_RELEASE, top};
use harness::resp::Resp;
use harness::tool::{Group, kvclient_succeeds};
use harness::{Cluster, Launch, Server, Setup, eventually, folder, run};

use super::upgrades::programs_of;
use super::{copy_of, wait_for_format_level};

const REFUSAL: &str =
    "this kvclient is too old: the store has format level 10, which needs Ringcask 0.1.17 or later";

const MARK: &[u8] = b"RCMANIB\n";

fn held_cluster() -> Cluster {
    let hold = format!("--max-format-level={}", Level::OLDEST.0);
    Setup::steady(1).with_ecs(&["--replicas=1", &hold]).start()
}

fn raise(cluster: &Cluster) {
    kvclient_succeeds(&cluster.servers[0], &["cluster", "raise-level"]);
    wait_for_format_level(cluster);
}

/// Returns the requests that begin or confirm a backup, or take a recorder's restore point.
fn saving_requests(backup: &Path) -> [String; 4] {
    let take = Take { id: RestorePointId(1), recorder: Some(RecorderId(7)), pause_max_ms: 50 };
    let prepare = format!("cut prepare {backup:?}");
    ["cut pull".into(), prepare, "cut saved".into(), Request::Take(take).to_line()]
}

/// Sends `first` on a new connection, and returns the replies to two `APP LIST` commands after it.
fn list_after(server: &Server, first: &[&str]) -> [String; 2] {
    let client = &mut Resp::connect(server.address());
    assert!(!client.ask(first).starts_with(b"-"), "{first:?}");
    [(); 2].map(|()| client.last_of("APP LIST"))
}

fn has_noted_backup(server: &Server) -> bool {
    !server.ask("info").contains("last_backup_at_s none")
}

fn is_marked(folder: &Path) -> bool {
    fs::read(folder.join("MANIFEST")).unwrap().starts_with(MARK)
}

#[test]
fn a_client_with_no_level_or_a_lower_one_can_neither_back_up_nor_silence_an_alert_r191() {
    let (server, home) = (&Server::start(&[]), folder());
    for request in saving_requests(&home.path().join("copy")) {
        for line in [request.clone(), format!("level 9 {request}")] {
            assert_eq!(server.ask(&line), format!("error {REFUSAL}"), "{line}");
        }
    }
    assert!(!has_noted_backup(server) && !server.ask("info").contains("history_age_s"));
    for line in ["level 10 cut saved", "level 11 cut saved"] {
        assert_eq!(server.ask(line), "cut_success null");
    }
    assert!(has_noted_backup(server));
}

#[test]
fn an_old_kvclient_cannot_list_applications_but_other_redis_clients_can_r191() {
    let server = &Server::start(&[]);
    let refusal = format!("-ERR the command was not executed: {REFUSAL}");
    assert_eq!(list_after(server, &["PING"]), [refusal.as_str(); 2]);
    assert_eq!(
        Resp::connect(server.address()).ask(&["PING", "level 9"]),
        format!("{refusal}\r\n").as_bytes()
    );
    for first in [&["PING", "level 10"][..], &["PING", "hello"], &["COMMAND", "COUNT"]] {
        assert_eq!(list_after(server, first), ["[]"; 2], "{first:?}");
    }
    assert_eq!(Resp::connect(server.address()).last_of("PING,SET k v,APP LIST"), "[]");
}

#[test]
fn a_held_cluster_admits_old_clients_and_marks_no_folder_until_it_is_raised_r191() {
    let (cluster, home) = (held_cluster(), folder());
    let server = &cluster.servers[0];
    let requests = saving_requests(&home.path().join("copy"));
    let mut line = server.connect();
    for request in &requests {
        assert!(line.ask(request).contains("_success "), "{request}");
        assert_eq!(line.ask("cut end"), "cut_success null");
    }
    assert_eq!(list_after(server, &["PING"]), ["[]"; 2]);
    assert!(!is_marked(server.dir()));

    raise(&cluster);
    for request in &requests {
        assert_eq!(line.ask(request), format!("error {REFUSAL}"), "{request}");
    }
    assert!(list_after(server, &["PING"])[0].ends_with(REFUSAL));
    let backup = home.path().join("backup");
    kvclient_succeeds(server, &["backup", backup.to_str().unwrap()]);
    assert!(is_marked(server.dir()) && is_marked(&backup));
}

#[test]
fn a_standalone_server_marks_a_released_folder_before_it_serves_r192() {
    let copy =
        copy_of(&top().join("tests/released").join(LAST_RELEASE).join("stopped/alone/server"));
    assert!(!is_marked(copy.path()));
    let _server = Launch::new(&[]).on(copy.path()).start();
    assert!(is_marked(copy.path()));
}

#[test]
#[ignore = "heavy: builds the released version"]
fn the_released_kvclient_moves_data_only_while_the_level_is_held_r191() {
    let Some(old) = programs_of(LAST_RELEASE) else { return };
    let (cluster, home) = (held_cluster(), folder());
    let server = &cluster.servers[0];
    let command = |words: &str| {
        let mut command = Command::new(old.join("kvclient"));
        command.args(["-s", &server.address().to_string()]).current_dir(&home);
        command.args(words.replace("HOME", home.path().to_str().unwrap()).split(' '));
        command
    };
    for words in ["app add shop --store", "put k v", "backup --to held.backup", "export held.jsonl"]
    {
        run(&mut command(words)).succeeded();
    }
    let log = home.path().join("log");
    let mut recorder = command("backup --to past --follow --every 1s");
    let _recorder = Group::spawn(recorder.stderr(fs::File::create(&log).unwrap()));
    eventually("the recorder reports", || server.ask("info").contains("history_age_s"));

    raise(&cluster);
    run(&mut command("delete k")).succeeded();
    eventually("the recorder is told", || fs::read_to_string(&log).unwrap().contains(REFUSAL));
    for words in [
        "backup --to new.backup",
        "backup --cluster HOME/copies",
        "backup --confirm",
        "backup --to other --follow",
        "export new.jsonl",
        "export new.rdb",
        "--app shop export shop.jsonl",
        "restore --cluster --replace held.backup",
    ] {
        let ended = run(&mut command(words));
        assert!(ended.code() == 1 && ended.stderr.contains(REFUSAL), "{words}: {ended:?}");
    }
    for name in ["new.backup", "copies/cluster.json", "new.jsonl", "new.rdb", "shop.jsonl"] {
        assert!(!home.path().join(name).exists(), "{name}");
    }
    assert_eq!(Resp::connect(server.address()).last_of("EXISTS k"), ":0");
}

#[test]
#[ignore = "heavy: builds the released version"]
fn the_released_server_refuses_a_standalone_folder_that_the_current_one_has_used_r192() {
    let Some(old) = programs_of(LAST_RELEASE) else { return };
    let mut server = Launch::new(&[]).of_version(&old).start();
    assert_eq!(server.ask("put city Bern"), "put_success city");
    server.kill();
    server.upgrade();
    server.kill();

    let mut refused = Launch::new(&[]).of_version(&old).on(server.dir()).start_refused();
    assert_eq!(refused.ended().code(), Some(1));
    assert!(refused.log().contains("not a manifest of this version"), "{}", refused.log());
    server.start_again();
    assert_eq!(server.ask("get city"), "get_success city Bern");
}
