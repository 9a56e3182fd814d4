//! Tests a full disk, a failing sync, and a power cut.

use harness::disk::{Mount, SMALL_DISK_FLAGS, SMALL_DISK_LEN};
use harness::oracle::Load;
use harness::{Launch, eventually, figure, has_command, is_root, skip};
use std::fs;
use std::time::Duration;

/// Wraps a server in `strace`, so that `fdatasync` fails from its 20th call on. Startup needs fewer
/// calls.
const FAILING_SYNC: [&str; 9] = [
    "strace",
    "-D",
    "-f",
    "-qq",
    "-o",
    "/dev/null",
    "-e",
    "trace=fdatasync",
    "--inject=fdatasync:error=EIO:when=20+",
];

#[test]
fn on_a_small_disk_overwritten_values_are_merged_away_before_it_is_full() {
    if !is_root() {
        return skip("mounting a small file system needs root");
    }
    let disk = Mount::memory(SMALL_DISK_LEN);
    let server = Launch::new(&["--reserve-bytes", "8MiB"]).on(&disk.path().join("data")).start();
    let (mut line, value) = (server.connect(), "v".repeat(64 << 10));
    for n in 0..20 * 16 {
        let reply = line.ask(&format!("put key{} {value}", n % 8));
        assert!(reply.starts_with("put_success") || reply.starts_with("put_update"), "{reply}");
    }
    eventually("merges give most of the 20 MiB back", || {
        figure(&line.ask("info"), "disk_bytes") < 8 << 20
    });
}

#[test]
fn a_server_serves_starts_and_deletes_on_a_full_disk_and_recovers_by_itself_r8() {
    if !is_root() {
        return skip("mounting a small file system needs root");
    }
    for sync in ["always", "interval=10"] {
        let disk = Mount::memory(SMALL_DISK_LEN);
        let flags = [&SMALL_DISK_FLAGS[..], &["--sync", sync]].concat();
        let mut server = Launch::new(&flags).on(&disk.path().join("data")).start();
        let mut line = server.connect();
        for n in 0..100 {
            assert_eq!(line.ask(&format!("put key{n} v")), format!("put_success key{n}"));
        }
        let filler = disk.fill();
        eventually("puts are refused", || line.ask("put k v").starts_with("put_error k disk full"));
        eventually("the log says it", || server.log().contains("disk full"));
        for _ in 0..2 {
            // The second round repeats the checks after a restart on the full disk.
            let mut line = server.connect();
            assert_eq!(line.ask("get key99"), "get_success key99 v");
            let n = (0..99).find(|n| line.ask(&format!("get key{n}")).starts_with("get_success"));
            for n in n.expect("one is left")..n.unwrap() + 20 {
                assert_eq!(line.ask(&format!("delete key{n}")), format!("delete_success key{n}"));
            }
            assert!(line.ask("info").contains(" writes accepted "));
            server.kill();
            server.start_again();
        }
        let mut line = server.connect();
        assert!(line.ask("put k v").starts_with("put_error k disk full"));
        fs::remove_file(&filler).expect("it is there");
        // The key exists already, because some puts were accepted before the server noticed the
        // full disk.
        eventually("puts are taken again", || line.ask("put k x") == "put_update k");
        eventually("the log says it", || server.log().contains("the disk has free space again"));
        assert_eq!(server.terminate().code(), Some(0));
        server.start_again();
        assert_eq!(server.ask("get k"), "get_success k x");
        assert_eq!(server.ask("get key0"), "get_error key0 not found");
    }
}

#[test]
fn clients_that_use_up_the_descriptors_leave_some_for_the_next_data_file() {
    if !has_command("prlimit") {
        return skip("a limit of open files needs prlimit");
    }
    let flags = ["--file-bytes", "64KiB", "--reserve-bytes", "0"];
    let limited = Launch::new(&flags).wrapped_by(&["prlimit", "--nofile=600:600"]);
    let server = limited.start();
    assert!(server.log().contains("connections at a time"), "it says how many it takes");
    let mut line = server.connect();
    let crowd: Vec<_> = (0..590).map(|_| server.connect()).collect();
    let value = "v".repeat(16 << 10);
    for n in 0..100 {
        assert_eq!(line.ask(&format!("put key{n} {value}")), format!("put_success key{n}"));
    }
    let info = line.ask("info");
    assert!(info.contains(" writes accepted "), "{info}");
    assert!(figure(&info, "data_files") > 10, "it began new files: {info}");
    drop(crowd);
}

#[test]
fn a_failed_sync_poisons_the_store_and_says_so_r3() {
    if !has_command("strace") {
        return skip("making a sync fail needs strace");
    }
    let mut server = Launch::new(&["--sync", "always"]).wrapped_by(&FAILING_SYNC).start();
    let mut line = server.connect();
    let mut acknowledged = 0;
    let unknown = loop {
        let reply = line.ask(&format!("put key{acknowledged} v"));
        if !reply.starts_with("put_success") {
            break reply;
        }
        acknowledged += 1;
        assert!(acknowledged < 10_000, "the sync never failed");
    };
    assert!(unknown.starts_with(&format!("put_unknown key{acknowledged} ")), "{unknown}");

    for request in ["put other v", "delete key0"] {
        let refused = line.ask(request);
        assert!(
            refused.starts_with("put_error") || refused.starts_with("delete_error"),
            "{refused}"
        );
        assert!(refused.contains("restart"), "it says what to do: {refused}");
    }
    assert_eq!(server.ask("get key0"), "get_success key0 v");
    assert_eq!(server.ask("get other"), "get_error other not found");
    assert!(server.log().contains("ERROR"), "a human must act");

    server.kill();
    server.start_again_as(Launch::new(&[]));
    let mut line = server.connect();
    for n in 0..acknowledged {
        assert_eq!(line.ask(&format!("get key{n}")), format!("get_success key{n} v"));
    }
    assert_eq!(line.ask("get other"), "get_error other not found");
    assert_eq!(line.ask("put other v"), "put_success other");
    assert_eq!(server.terminate().code(), Some(0));
}

#[test]
fn no_client_sees_a_write_before_it_is_on_disk_r3() {
    if !has_command("strace") {
        return skip("making a sync hang needs strace");
    }
    let server = Launch::new(&["--sync", "always"]).start();
    let (mut writer, mut reader) = (server.connect(), server.connect());
    assert_eq!(writer.ask("put k old"), "put_success k");
    assert_eq!(reader.ask("get k"), "get_success k old");
    let hung = server.hang("fdatasync");
    writer.send("put k new\n");
    eventually("it is written", || figure(&server.ask("info"), "dead_bytes") > 0);
    reader.send("get k\n");
    assert_eq!(server.ask("get other"), "get_error other not found", "others are answered");
    for line in [&mut writer, &mut reader] {
        line.expect_silence(Duration::from_millis(200));
    }
    drop(hung);
    assert_eq!(writer.line(), "put_update k");
    assert_eq!(reader.line(), "get_success k new");
}

#[test]
fn concurrent_writers_get_truthful_replies_when_a_sync_fails_r11() {
    if !has_command("strace") {
        return skip("making a sync fail needs strace");
    }
    let mut load = Load::new(6, 7);
    let mut server = Launch::new(&["--sync", "always"]).wrapped_by(&FAILING_SYNC).start();
    load.run(server.address(), |_| {
        eventually("the store is poisoned", || server.ask("put probe v").contains("restart"));
    });
    server.kill();
    server.start_again_as(Launch::new(&[]));
    load.judge(server.address());
}

/// Cuts the power of a server under load `rounds` times, and checks the data after each cut.
fn cut_power_under_load(rounds: u64, seed: u64) {
    if !is_root() || !has_command("mkfs.xfs") || !has_command("xfs_io") {
        return skip("cutting a file system off needs root, mkfs.xfs and xfs_io");
    }
    let disk = Mount::xfs();
    let mut random = fastrand::Rng::with_seed(seed);
    let mut load = Load::new(6, seed);
    let flags = ["--sync", "always", "--file-bytes", "256KiB", "--merge-dead-percent", "20"];
    let mut server = Launch::new(&flags).on(&disk.path().join("data")).start();
    for round in 0..rounds {
        let enough = load.acknowledged() + random.u64(1..1_000);
        let address = server.address();
        load.run(address, |progress| {
            eventually("writes are acknowledged", || progress.acknowledged() >= enough);
            server.pause();
            disk.cut_power(|| server.kill());
        });
        server.start_again();
        eprintln!("seed {seed}, round {round}: {} acknowledged", load.acknowledged());
        load.judge(server.address());
    }
}

#[test]
fn a_power_cut_loses_no_acknowledged_write() {
    cut_power_under_load(2, 11);
}

#[test]
#[ignore = "heavy: twenty power cuts"]
fn twenty_power_cuts_lose_no_acknowledged_write() {
    cut_power_under_load(20, 12);
}
