//! Tests `ecs` and `kvserver` as programs: help, usage errors, unavailable ports and folders,
//! logging, and clean shutdown.

use harness::binaries::{binary, scratch};
use harness::shim::Shim;
use harness::{Cluster, Ended, Launch, Server, eventually, run};
use rustix::process::Signal;
use std::fs;
use std::net::TcpListener;
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use tempfile::TempDir;

const PROGRAMS: [&str; 2] = ["ecs", "kvserver"];

fn folder() -> TempDir {
    TempDir::new_in(scratch()).expect("a folder can be made below the target folder")
}

/// Runs a program that must exit by itself.
fn run_with(program: &str, arguments: &[&str]) -> Ended {
    run(Command::new(binary(program)).args(arguments))
}

#[test]
fn help_names_every_flag_and_default() {
    let both = "-a, --address|[default: 127.0.0.1]|-p, --port|-d, --dir|-l, --log-file|--log-level|-ll|[default: info]";
    let ecs = "[default: 5152]|[default: ringcask-ecs]|--replicas|[default: 3]|--tokens|[default: 8]|--grace-ms|\
        [default: 1000]|--rejoin-grace-ms|[default: 10000]|--elastic|--spawn-command|{number} a number from 1|\
        --spawn-max|--spawn-timeout-s|[default: 60]|--secret-file|--insecure|--max-connections|[default: 1024]|rebuild";
    let kvserver = "[default: 5153]|[default: ringcask-data]|-b, --bootstrap|--advertise|--sync|[default: always]|\
        --dialect|[default: native]|--max-key-bytes|[default: 1024]|--max-value-bytes|[default: 16MiB]|\
        --max-connections|[default: 4096]|--idle-timeout-s|[default: 300,|--request-timeout-s|--write-timeout-s|\
        [default: 10]|--file-bytes|[default: 128MiB]|--reserve-bytes|[default: 64MiB]|--merge-dead-percent|\
        [default: 30]|--merge-rate";
    for (program, arguments, texts) in [
        ("ecs", &["--help"][..], [both, ecs].join("|")),
        ("ecs", &["rebuild", "--help"], "--from|--dir|--accept-loss".to_owned()),
        ("kvserver", &["--help"], [both, kvserver].join("|")),
    ] {
        let help = run_with(program, arguments).succeeded().stdout;
        for text in texts.split('|') {
            assert!(help.contains(text), "{program}: {text} in:\n{help}");
        }
    }
    for program in PROGRAMS {
        let version = run_with(program, &["--version"]).succeeded().stdout;
        let commit =
            version.trim_end().strip_prefix(&format!("{program} {}", env!("CARGO_PKG_VERSION")));
        assert!(
            commit.is_some_and(|commit| commit.is_empty() || commit.starts_with(" (")),
            "{version}"
        );
    }
}

#[test]
fn wrong_usage_exits_with_2_and_says_what_is_wrong() {
    for (programs, arguments, text) in [
        (&PROGRAMS[..], &["--nonsense"][..], "--nonsense"),
        (&PROGRAMS, &["--port", "many"], "many"),
        (&PROGRAMS, &["surplus"], "surplus"),
        (&["ecs"], &["--replicas", "17"], "1 to 16"),
        (&["ecs"], &["rebuild"], "--from"),
        (&["ecs"], &["--spawn-command", "x"], "needs --elastic on"),
        (&["ecs"], &["--spawn-command", "x {who}"], "unknown placeholder {who}"),
        (&["ecs"], &["--spawn-max", "2"], "--spawn-command"),
        (&["kvserver"], &["--sync", "sometimes"], "always, never or interval=MS"),
        (&["kvserver"], &["-b", "somewhere"], "somewhere"),
        (&["kvserver"], &["--standby"], "--bootstrap"),
        (
            &["kvserver"],
            &["-b", "127.0.0.1:1", "--grace-ms", "849"],
            "(--grace-ms) must be at least",
        ),
    ] {
        for program in programs {
            let ended = run_with(program, arguments);
            assert!(ended.code() == 2 && ended.stderr.contains(text), "{arguments:?}: {ended:?}");
            assert_eq!(ended.stdout, "");
        }
    }
}

/// Checks that a program fails to start, with exit code 1 and a single line that contains all
/// `texts`.
fn check_failure(program: &str, arguments: &[&str], texts: &[&str]) {
    let ended = run_with(program, &[arguments, &["-ll", "OFF"]].concat());
    let line = &ended.stderr;
    assert!(ended.code() == 1 && line.lines().count() == 1, "{ended:?}");
    assert!(line.starts_with(&format!("{program}: ")), "{line}");
    for text in texts {
        assert!(line.contains(text), "{text:?} in {line}");
    }
}

#[test]
fn an_unavailable_resource_exits_with_1_and_one_line_that_says_what_to_do() {
    for program in PROGRAMS {
        let home = folder();
        let (busy, free) = (home.path().join("busy"), home.path().join("free"));
        let (busy_name, free_name) = (busy.to_str().unwrap(), free.to_str().unwrap());
        let server = Launch::new(&[]).of(program).on(&busy).start();
        let port = server.address().port().to_string();
        let fails = |arguments: &[&str], texts: &[&str]| check_failure(program, arguments, texts);
        fails(&["-p", &port, "-d", free_name], &["in use", &port, "--port"]);
        fails(&["-p", "0", "-d", busy_name], &["in use by another", busy_name, "--dir"]);
        fails(&["-p", "0", "-d", "/dev/null/data"], &["/dev/null/data"]);
        fails(&["-p", "0", "-a", "192.0.2.1", "-d", free_name], &["192.0.2.1", "--address"]);
        let log = ["-p", "0", "-d", free_name, "-l", "/dev/null/x"];
        fails(&log, &["/dev/null/x", "--log-file"]);
    }
}

#[test]
fn an_ecs_admits_other_machines_only_on_request_and_keeps_its_clusters_settings() {
    let home = folder();
    let (free, kept) = (home.path().join("free"), home.path().join("kept"));
    let (free_name, kept_name) = (free.to_str().unwrap(), kept.to_str().unwrap());
    let empty = home.path().join("empty");
    fs::write(&empty, "\n").unwrap();
    let empty_name = empty.to_str().unwrap();
    let fails = |dir: &str, more: &[&str], texts: &[&str]| {
        check_failure("ecs", &[&["-p", "0", "-d", dir][..], more].concat(), texts);
    };
    fails(free_name, &["--secret-file", empty_name], &[empty_name, "1 to 256 bytes"]);
    fails(free_name, &["-a", "0.0.0.0"], &["--secret-file", "--insecure", "loopback"]);
    assert!(!free.exists(), "nothing is made before the address is had");

    let shape = ["--slots", "16", "--replicas", "2"];
    let mut ecs = Launch::new(&shape).of("ecs").on(&kept).start();
    ecs.kill();
    for (flag, value) in [("--slots", "32"), ("--replicas", "3")] {
        fails(kept_name, &[flag, value], &[flag, "stays so", value]);
    }
    fails(kept_name, &["--min-copies", "3"], &["--min-copies 3", "--replicas 2"]);
    ecs.start_again();
    ecs.kill();
    ecs.start_again_as(Launch::new(&[]).of("ecs"));
}

#[test]
fn a_server_admits_other_machines_only_on_request() {
    let home = folder();
    let dir = home.path().to_str().unwrap();
    let secret = home.path().join("secret");
    fs::write(&secret, "\n").unwrap();
    let secret = secret.to_str().unwrap();
    let fails = |more: &[&str], texts: &[&str]| {
        let ecs = ["-p", "0", "-b", "127.0.0.1:1", "-d", dir];
        check_failure("kvserver", &[&ecs[..], more].concat(), texts);
    };
    fails(&["-a", "0.0.0.0"], &["--advertise"]);
    let told = ["-a", "0.0.0.0", "--advertise", "127.0.0.1:7000"];
    fails(&told, &["--secret-file", "--insecure"]);
    fails(&["--secret-file", secret], &[secret, "0 bytes"]);
    fails(&["--secret-file", "/dev/zero"], &["/dev/zero", "4096 bytes"]);
}

#[test]
fn the_folder_of_a_cluster_member_is_refused_by_a_standalone_server() {
    let home = folder();
    fs::create_dir_all(home.path().join("cluster")).unwrap();
    fs::write(home.path().join("cluster/about"), "{}").unwrap();
    let name = home.path().to_str().unwrap();
    check_failure("kvserver", &["-p", "0", "-d", name], &[name, "-b"]);
}

#[test]
fn a_signal_stops_a_program_cleanly_and_its_data_survives_the_restart() {
    let mut server = Launch::new(&["-ll", "INFO"]).start();
    let mut ecs = Launch::new(&["--slots", "16"]).of("ecs").start();
    let mut welcomes = Vec::new();
    for (round, signal) in [Signal::TERM, Signal::INT].into_iter().enumerate() {
        assert_eq!(server.ask(&format!("put k{round} v")), format!("put_success k{round}"));
        assert_eq!(server.ask("get k0"), "get_success k0 v");
        let mut peer = ecs.connect();
        peer.send("follow 1 0000000000000000000000000000000a\n");
        welcomes.push(String::from_utf8(peer.next().expect("a welcome")).unwrap());
        for (program, last) in [(&mut server, "stopped after"), (&mut ecs, "stopped")] {
            program.signal(signal);
            assert_eq!(program.ended().code(), Some(0));
            let log = program.log();
            assert!(log.contains(last), "{log}");
            assert!(!log.contains("WARN") && !log.contains("ERROR"), "{log}");
            program.start_again();
        }
    }
    assert!(welcomes[0].starts_with("welcome ") && welcomes[0].trim_end().ends_with(" 16 3"));
    assert_eq!(welcomes[0], welcomes[1]);
}

#[test]
fn a_server_reports_the_full_path_of_its_folder_and_whether_it_is_new() {
    let home = folder();
    let full = home.path().canonicalize().unwrap().join("data").to_str().unwrap().to_owned();
    let here = ["env", "-C", home.path().to_str().unwrap()];
    let mut server = Launch::new(&[]).on(Path::new("data")).wrapped_by(&here).start();
    for _ in 0..2 {
        let figures = server.ask("info");
        assert!(figures.contains(&format!(" dir {full} ")), "{figures}");
        assert_eq!(server.terminate().code(), Some(0));
        let log = server.log();
        assert!(log.contains(&format!("data in {full},")), "{log}");
        assert_eq!(log.matches(&format!("the data folder {full} is new")).count(), 1, "{log}");
        server.start_again();
    }
}

#[test]
fn the_log_goes_to_a_file_if_asked_and_is_appended_to() {
    for (program, last) in [("ecs", "stopped"), ("kvserver", "stopped after")] {
        let home = folder();
        let path = home.path().join("log.txt");
        let flags = ["-l", path.to_str().unwrap(), "-ll", "ALL"];
        let mut server = Launch::new(&flags).of(program).start();
        for starts in 1..3 {
            assert_eq!(server.terminate().code(), Some(0));
            assert_eq!(server.log(), "", "nothing goes to standard error");
            assert_eq!(fs::read_to_string(&path).unwrap().matches(last).count(), starts);
            server.start_again();
        }
    }
}

#[test]
fn sighup_reopens_a_log_file_that_was_moved_away_and_the_program_continues() {
    for program in PROGRAMS {
        let home = folder();
        let (path, moved) = (home.path().join("log.txt"), home.path().join("log.txt.1"));
        let mut server = Launch::new(&["-l", path.to_str().unwrap()]).of(program).start();
        fs::rename(&path, &moved).unwrap();
        server.signal(Signal::HUP);
        let text = |path: &Path| fs::read_to_string(path).unwrap_or_default();
        eventually("the file is opened again", || text(&path).contains("reopened the log file"));
        assert_eq!(server.terminate().code(), Some(0));
        let (before, after) = (text(&moved), text(&path));
        assert!(before.contains("listening on"), "{before}");
        assert!(after.contains("stopped") && !after.contains("listening on"), "{after}");
    }
}

#[test]
fn sighup_without_a_log_file_does_not_stop_a_program_that_has_no_terminal() {
    let mut server = Server::start(&[]);
    server.signal(Signal::HUP);
    assert_eq!(server.ask("ping"), "pong");
    assert_eq!(server.terminate().code(), Some(0));
    assert!(server.log().contains("SIGHUP ignored"), "{}", server.log());
}

#[test]
fn a_server_that_waits_for_its_ecs_ends_on_a_signal_and_says_why() {
    // A port on which nobody listens any more.
    let nobody = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    let mut waiting = Launch::new(&["-b", &nobody.to_string()]).start_refused();
    let waits = format!("ECS at {nobody} cannot be reached");
    eventually("it says that it waits", || waiting.log().contains(&waits));
    assert_eq!(waiting.terminate().code(), Some(1));
    let log = waiting.log();
    assert!(log.lines().last().is_some_and(|last| last.contains("waited for the ECS")), "{log}");
}

#[test]
fn every_field_of_info_is_documented() {
    let document = include_str!("../../docs/reference/info.md");
    let (part, _) = document.split_once("\n## What to watch").expect("it follows the fields");
    let words: Vec<_> = part.split('`').collect();
    let (alone, cluster) = (Server::start(&[]), Cluster::of(1));
    for info in [alone.ask("info"), cluster.servers[0].ask("info")] {
        for name in info.split(' ').skip(1).step_by(2) {
            let is_it = |word: &&str| {
                *word == name || word.strip_prefix('…').is_some_and(|end| name.ends_with(end))
            };
            assert!(words.iter().any(is_it), "{name}");
        }
    }
}

#[test]
#[ignore = "heavy: waits for a minute"]
fn a_process_whose_main_lock_is_held_for_a_minute_says_why_and_exits() {
    let shim = Shim::new();
    let mut server = shim.launch().start();
    assert_eq!(server.ask("put before 1"), "put_success before");
    shim.hang_writes(true);
    let mut line = server.connect();
    line.send("put never 1\n");
    line.expect_silence(Duration::from_secs(50));
    assert_eq!(server.ended().code(), Some(1));
    assert!(server.log().contains("the main lock has been held for 60 s; no sync is running"));
}
