//! Tests `kvclient` against a real server: one-shot commands, pipes, imports and exports.

use client::{Client, Config, Outcome};
use harness::binaries::{binary, scratch};
use harness::{Ended, Launch, Server, figure, run, run_fed};
use std::process::Command;
use tempfile::TempDir;

/// The number of records that are imported and exported.
const RECORD_COUNT: usize = 2_500;

fn client(server: &Server, words: &[&str]) -> Command {
    let mut command = Command::new(binary("kvclient"));
    command.args(["-s", &server.address().to_string()]).args(words);
    command
}

fn one_shot(server: &Server, words: &[&str]) -> Ended {
    run(&mut client(server, words))
}

fn folder() -> TempDir {
    TempDir::new_in(scratch()).expect("a folder can be made below the target folder")
}

/// Returns a key and a value with bytes of every kind.
fn record(n: usize) -> (Vec<u8>, Vec<u8>) {
    let odd: Vec<u8> = (0..n % 300).map(|at| (at * 7 + n).to_le_bytes()[0]).collect();
    ([format!("key {n}\n").as_bytes(), &odd[..n % 5]].concat(), odd)
}

#[test]
fn an_unknown_option_in_the_value_of_put_is_refused_unless_it_follows_the_end_of_options() {
    let server = Server::start(&["--sync", "never"]);
    let put = |words: &str| {
        let line: Vec<&str> = ["put", "a"].into_iter().chain(words.split(' ')).collect();
        one_shot(&server, &line)
    };
    for (words, option) in [
        ("2 --database 1", "--database"),
        ("2 --database=1 --ttl 1h", "--database=1"),
        ("--replace 2", "--replace"),
        ("2 --ap shop", "--ap"),
        ("2 -app shop", "-app"),
    ] {
        let refused = put(words);
        assert_eq!(refused.code(), 2, "{refused:?}");
        assert!(refused.stderr.contains(&format!("no option {option};")), "{refused:?}");
        assert_eq!(one_shot(&server, &["get", "a"]).code(), 1);
    }
    for (words, value) in [("-- 2 --database 1", "2 --database 1"), ("df -h -5", "df -h -5")] {
        assert_eq!(put(words).succeeded().stderr, "");
        assert_eq!(one_shot(&server, &["get", "a"]).stdout, value);
    }
}

#[test]
fn the_client_speaks_the_dialect_of_the_server_or_says_what_that_cannot_do() {
    let path = r"D:\new\readme.txt";
    for dialect in ["toronto", "tum"] {
        let server = Server::start(&["--dialect", dialect]);
        assert_eq!(one_shot(&server, &["put", "path", path]).code(), 0, "{dialect}");
        assert_eq!(one_shot(&server, &["get", "path"]).stdout, path, "{dialect}");
        let missing = one_shot(&server, &["delete", "two words"]);
        assert!(missing.code() == 1 && missing.stderr.contains("not found"), "{missing:?}");
        let typed = format!("put path {path}\nget path\nput \"two words\" v\n");
        let piped = run_fed(&mut client(&server, &[]), typed.as_bytes()).stdout;
        assert!(piped.starts_with(&format!("replaced path\n{path}\nerror: ")), "{piped}");
        assert!(piped.contains(&format!("its dialect {dialect} has no way to put a key with")));
        let scanning = ["export", "-", "--without", "snapshot"];
        for words in [&scanning[..], &["cluster", "status"], &["bench", "--ops", "9"]] {
            let ended = one_shot(&server, words);
            assert!(ended.code() == 1 && ended.stderr.contains("--dialect"), "{ended:?}");
        }
    }
}

#[test]
fn at_the_connection_limit_every_command_reports_the_servers_error() {
    let server = Server::start(&["--max-connections", "1"]);
    let mut taken = server.connect();
    assert_eq!(taken.ask("ping"), "pong");
    for words in [
        &["put", "k", "v"][..],
        &["get", "k"],
        &["info"],
        &["export", "-"],
        &["cluster", "status"],
        &["backup", "/no such folder"],
        &["bench", "--ops", "9", "-c", "1"],
    ] {
        let ended = one_shot(&server, words);
        assert!(ended.code() == 1 && ended.stderr.contains("too many connections"), "{ended:?}");
    }
}

#[test]
fn bench_measures_the_server_that_the_client_uses() {
    let server = Server::start(&[]);
    let flags = ["bench", "--load", "--keys", "100", "--ops", "500", "-c", "2"];
    let table = one_shot(&server, &flags);
    assert_eq!(table.code(), 0, "{}", table.stderr);
    assert!(table.stdout.contains("p99"), "{}", table.stdout);
    assert!(server.ask("info").contains(" keys 100 "));
    let scans = one_shot(&server, &[&flags[..], &["--mix", "e"]].concat());
    assert!(scans.code() == 0 && scans.stdout.contains(" scans "), "{scans:?}");
    let typed = format!("{}\nget k\n", flags.join(" "));
    let piped = run_fed(&mut client(&server, &[]), typed.as_bytes());
    let lines: Vec<_> = piped.stdout.lines().collect();
    assert!(lines.len() == 2 && lines[0].starts_with('{'), "{}", piped.stdout);
}

#[test]
fn each_workload_of_queues_gets_the_replies_that_it_expects() {
    let server = Server::start(&[]);
    let plain = ["enqueue", "push", "job", "mixed", "lpush", "zadd", "script", "set", "get"];
    let others = [("enqueue --depth 5 --database 1", 3), ("xadd", 1), ("brpop --lists 4", 1)];
    for (workload, count) in plain.map(|name| (name, 3)).into_iter().chain(others) {
        let words = format!("bench queues {workload} --once -c 3");
        let ended = one_shot(&server, &words.split(' ').collect::<Vec<_>>());
        assert_eq!(ended.code(), 0, "{workload}: {ended:?}");
        assert!(ended.stdout.contains(&format!("\"operations\":{count},")), "{ended:?}");
    }
    server.ask("put taken:list a string");
    let ended = one_shot(&server, &["bench", "queues", "lpush", "--once", "--prefix", "taken:"]);
    assert!(ended.code() == 1 && ended.stderr.contains("50 wrong"), "{ended:?}");
}

fn library(server: &Server) -> Client {
    Client::new(vec![server.address().to_string()], Config::default())
}

/// Puts the records into a server with the client library.
fn load(server: &Server) {
    let records: Vec<_> = (0..RECORD_COUNT).map(record).collect();
    assert!(library(server).mput(&records).iter().all(Outcome::is_done));
}

/// Asserts that a server holds the records and nothing else.
fn assert_loaded(server: &Server) {
    assert_eq!(figure(&server.ask("info"), "keys"), RECORD_COUNT as u64);
    let (keys, values): (Vec<_>, Vec<_>) = (0..RECORD_COUNT).map(record).unzip();
    let found = library(server).mget(&keys).into_iter().map(|value| value.expect("it is read"));
    assert!(found.eq(values.into_iter().map(Some)), "a record differs");
}

#[test]
fn a_backup_made_while_writes_go_on_restores_to_a_server_of_its_own() {
    let server = Server::start(&["--sync", "never", "--file-bytes", "256KiB"]);
    load(&server);
    let home = folder();
    let path = |name: &str| home.path().join(name).to_string_lossy().into_owned();
    std::thread::scope(|scope| {
        let mut line = server.connect();
        let writer = scope.spawn(move || {
            for n in 0..500 {
                assert!(line.ask(&format!("put later{n} x")).starts_with("put_success"));
            }
        });
        one_shot(&server, &["backup", &path("backup")]).succeeded();
        writer.join().expect("writes go on");
    });
    // A later change to the original must not affect the backup.
    assert_eq!(server.ask("delete later0"), "delete_success later0");
    one_shot(&server, &["verify", &path("backup")]).succeeded();
    one_shot(&server, &["restore", &path("backup"), &path("restored")]).succeeded();

    let restored = Launch::new(&["--sync", "never"]).on(&home.path().join("restored")).start();
    let mut line = restored.connect();
    let mut later = 0;
    while line.ask(&format!("put later{later} x")).starts_with("put_update") {
        later += 1;
    }
    // The backup contains some prefix of the concurrent writes. Delete those, and the key that the
    // probe has just put.
    for n in 0..=later {
        assert!(line.ask(&format!("delete later{n}")).starts_with("delete_success"));
    }
    assert_loaded(&restored);
}
