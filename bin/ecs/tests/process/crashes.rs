//! Tests that the folder survives the process: kill -9, torn tails, log truncation, and a disk that
//! fails writes.

use std::io::Write as _;
use std::process::Stdio;

use cluster::{Map, Version};

use crate::common::{Ecs, command, run};
use crate::played::{FakeServer, LONG_TIMEOUTS, settle, start, start_for_one, whole_map};

#[test]
fn after_kill_9_and_a_restart_the_map_is_the_same() {
    let folder = tempfile::tempdir().unwrap();
    let mut ecs = start(folder.path());
    let mut servers: Vec<_> = (1..=3).map(|name| FakeServer::start(&ecs, name)).collect();
    settle(&ecs, &mut servers);
    let before = whole_map(&ecs);
    for _ in 0..3 {
        ecs.kill();
        ecs = start(folder.path());
        assert_eq!(whole_map(&ecs), before);
    }
    for server in &mut servers {
        server.reconnect(&ecs);
        server.register();
        assert_eq!(server.map.since(Version(0)), before.delta, "nothing changes for the same life");
    }
}

#[test]
fn every_decision_that_was_sent_survives_a_kill_9_at_any_time() {
    let folder = tempfile::tempdir().unwrap();
    let mut life = 0;
    for told_count in 0..24 {
        let ecs = start(folder.path());
        let (mut asker, mut other) = (FakeServer::welcomed(&ecs, 1), FakeServer::welcomed(&ecs, 2));
        other.life = 1;
        other.register();
        // Send registrations of successive incarnations without waiting for answers, so that the
        // kill lands somewhere among them.
        for _ in 0..told_count + 4 {
            life += 1;
            asker.life = life;
            let registration = asker.registration();
            asker.say(&registration);
        }
        for _ in 0..told_count {
            asker.hear();
        }
        let told = asker.map.clone();
        ecs.kill();
        let ecs = start(folder.path());
        let kept = whole_map(&ecs);
        assert!(kept.delta.to >= told.version(), "{} of {}", kept.delta.to, told.version());
        let mut whole = Map::new(16, 3);
        whole.apply(&kept.delta).unwrap();
        let mut followed = told.clone();
        followed.apply(&whole.since(told.version())).unwrap();
        assert_eq!(followed, whole, "a decision that was told is another one now");
        asker.reconnect(&ecs);
        asker.life = life;
        asker.register();
    }
}

#[test]
fn a_long_log_is_truncated_after_a_snapshot_and_nothing_is_lost() {
    let folder = tempfile::tempdir().unwrap();
    let log_len = || std::fs::metadata(folder.path().join("log")).unwrap().len();
    let mut ecs = Ecs::start(folder.path(), &[&LONG_TIMEOUTS[..], &["-ll", "WARN"]].concat());
    let mut server = FakeServer::start(&ecs, 1);
    let mut is_cut = false;
    let mut longest = log_len();
    while !is_cut {
        // Each new incarnation of a server with complete copies starts a new term in all 4,096
        // slots. That decision is large, so the log grows quickly.
        server.life += 1;
        server.reconnect(&ecs);
        server.register();
        // Wait for one more answer, because any truncation of the log is complete by the next sync.
        server.ask(Vec::new(), Vec::new());
        is_cut = log_len() < longest;
        longest = longest.max(log_len());
        assert!(longest < 32 << 20, "it is never cut");
    }
    let before = whole_map(&ecs);
    assert!(std::fs::metadata(folder.path().join("snapshot")).unwrap().len() > 100_000);
    ecs.kill();
    ecs = Ecs::start(folder.path(), &LONG_TIMEOUTS);
    assert_eq!(whole_map(&ecs), before);
}

#[test]
fn a_torn_write_is_truncated_with_a_warning_but_other_damage_prevents_the_start() {
    let folder = tempfile::tempdir().unwrap();
    let ecs = start(folder.path());
    FakeServer::start(&ecs, 1);
    let before = whole_map(&ecs);
    ecs.kill();
    let path = folder.path().join("log");
    let whole = std::fs::read(&path).unwrap();
    let mut log = std::fs::OpenOptions::new().append(true).open(&path).unwrap();
    log.write_all(b"0123abcd {\"delta\":{\"from\":1,").unwrap();
    let ecs = start(folder.path());
    assert_eq!(whole_map(&ecs), before);
    ecs.signal(rustix::process::Signal::TERM);
    let (code, told) = ecs.end();
    assert_eq!(code, Some(0));
    let line_count = whole.iter().filter(|byte| **byte == b'\n').count();
    let warning = format!("removed 28 bytes of an unfinished write after line {line_count}");
    assert!(told.contains("WARN") && told.contains(&warning), "{told}");
    let log = std::fs::read_to_string(&path).unwrap();
    assert!(!log.contains("delta"), "what it said is in the snapshot");

    let mut spoilt = whole;
    spoilt[20] ^= 1;
    std::fs::write(&path, spoilt).unwrap();
    let output = run(&["-p", "0", "-ll", "OFF", "-d", folder.path().to_str().unwrap()]);
    let line = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(1), "{line}");
    let texts = [path.to_str().unwrap(), "damaged in line 1: wrong checksum", "ecs rebuild"];
    assert!(texts.iter().all(|text| line.contains(text)), "{line}");
}

/// A file size limit simulates a disk that fails a write: the system returns `EFBIG`.
#[test]
fn a_failed_write_ends_the_ecs_with_an_error_and_its_decision_is_never_sent() {
    let folder = tempfile::tempdir().unwrap();
    start_for_one(folder.path()).kill();
    // The log is limited to 1,024 or 2,048 bytes, and the first registration needs more.
    let limited = format!(
        "trap '' XFSZ; ulimit -f 2; exec {} -p 0 -d {}",
        command().get_program().to_str().unwrap(),
        folder.path().display()
    );
    let mut shell = std::process::Command::new("sh");
    shell.args(["-c", &limited]).stdout(Stdio::piped()).stderr(Stdio::piped());
    let ecs = Ecs::of(shell.spawn().unwrap());
    let mut server = FakeServer::welcomed(&ecs, 1);
    let registration = server.registration();
    server.say(&registration);
    assert_eq!(server.rest(), "", "it is not told that it is registered");
    let (code, told) = ecs.end();
    assert_eq!(code, Some(1), "{told}");
    let last = told.lines().last().unwrap();
    assert!(last.starts_with("ecs: cannot write ") && last.contains("/log"), "{told}");
    // The partly written decision was never sent to anyone, and is truncated.
    let ecs = start(folder.path());
    assert_eq!(whole_map(&ecs).delta.to, Version(0));
    let mut server = FakeServer::start(&ecs, 1);
    server.ask(Vec::new(), Vec::new());
    assert!(!matches!(server.map.version(), Version(0)));
}
