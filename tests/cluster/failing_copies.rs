//! Tests a cluster in which one server's disk is full or fails, or one server accepts no
//! connections.

use client::{Client, Outcome};
use harness::copies::assert_equal;
use harness::disk::{Mount, SMALL_DISK_FLAGS, SMALL_DISK_LEN};
use harness::{
    Cluster, Crowd, Launch, Setup, assert_serves_while, eventually, figure, has_command, is_root,
    skip,
};
use rustix::process::{Resource, Rlimit, getrlimit, prlimit};
use std::time::Duration;

const PATIENCE: Duration = Duration::from_secs(30);

/// Starts a cluster of `count` servers, the second of which has a small disk. Returns `None` if
/// such a disk cannot be mounted.
fn with_small_disk(count: usize) -> Option<(Mount, Cluster)> {
    if !is_root() {
        skip("mounting a small file system needs root");
        return None;
    }
    let disk = Mount::memory(SMALL_DISK_LEN);
    let small = Launch::new(&SMALL_DISK_FLAGS).on(&disk.path().join("data"));
    Some((disk, Setup::of(count).with_launch(1, small).start()))
}

/// Puts values of 64 KiB until one is refused. Returns how many were accepted, and the refusal.
fn fill(client: &mut Client) -> (u64, String) {
    let value = vec![b'v'; 64 << 10];
    for n in 0.. {
        match client.put(format!("key{n}").as_bytes(), &value) {
            Outcome::Done(_) => {}
            Outcome::Refused(error) => return (n, error.to_string()),
            Outcome::Unknown(error) => panic!("key{n}, which is safe to refuse: {error}"),
        }
    }
    unreachable!("no disk is that large")
}

#[test]
fn one_full_disk_makes_the_cluster_refuse_puts_but_not_gets_and_deletes_r8() {
    let Some((_disk, mut cluster)) = with_small_disk(3) else { return };
    let mut client = cluster.client(PATIENCE);
    let (count, refusal) = fill(&mut client);
    assert!(count > 100, "a disk of 48 MiB takes more than {count} values of 64 KiB: {refusal}");
    assert!(refusal.contains("full"), "it says why: {refusal}");

    let mut client = cluster.client(PATIENCE);
    for n in 0..count {
        let key = format!("key{n}");
        assert!(client.get(key.as_bytes()).expect("reads go on").is_some(), "{key}");
    }
    for n in 0..count / 2 {
        let outcome = client.delete(format!("key{n}").as_bytes());
        assert!(matches!(outcome, Outcome::Done(true)), "key{n}: {outcome:?}");
    }
    eventually("puts are taken again", || client.put(b"small", b"v").is_done());
    drop(client);
    assert_equal(&mut cluster);
}

#[test]
fn copies_move_away_from_a_disk_that_stays_full_and_back_when_it_has_room_r8() {
    let Some((disk, mut cluster)) = with_small_disk(4) else { return };
    let mut client = cluster.client(PATIENCE);
    for n in 0..100 {
        assert!(client.put(format!("key{n}").as_bytes(), b"before").is_done());
    }
    let filler = disk.fill();
    let owned = |cluster: &Cluster| {
        let full = cluster.servers[1].address().to_string();
        let status = cluster.status();
        let server = status.servers.iter().find(|server| server.address == full);
        server.map(|server| (server.owned, server.primary + server.backup))
    };
    eventually("the others have all copies", || owned(&cluster) == Some((0, 0)));
    for n in 0..100 {
        let key = format!("key{n}");
        assert_eq!(
            client.get(key.as_bytes()).expect("reads go on").as_deref(),
            Some(&b"before"[..])
        );
        assert!(client.put(key.as_bytes(), b"after").is_done(), "{key}, while the disk is full");
    }
    std::fs::remove_file(filler).expect("it is there");
    eventually("it has its share again", || owned(&cluster).is_some_and(|(owned, _)| owned > 0));
    cluster.wait_until_level();
    drop(client);
    assert_equal(&mut cluster);
}

#[test]
fn a_disk_that_another_program_fills_is_full_and_not_failed_and_heals_by_itself_r8() {
    let Some((disk, mut cluster)) = with_small_disk(3) else { return };
    let mut crowd = Crowd::new(PATIENCE);
    let mut client = cluster.client(PATIENCE);
    assert!(client.put(b"before", b"v").is_done());
    let mut filler = None;
    crowd.run(&mut cluster, |cluster, progress| {
        progress.wait_for(300);
        filler = Some(disk.fill());
        eventually("the status says so", || cluster.status().servers.iter().any(|s| s.is_full));
        let status = cluster.status();
        assert!(status.servers.iter().all(|server| !server.has_failed), "{status:?}");
        assert!(client.get(b"before").expect("reads go on").is_some());
        std::fs::remove_file(filler.take().expect("it was made")).expect("it is there");
        eventually("it has room again", || cluster.status().servers.iter().all(|s| !s.is_full));
        progress.wait_for(300);
    });
    eventually("puts are taken again", || client.put(b"after", b"v").is_done());
    crowd.judge(&cluster);
    drop(client);
    cluster.wait_until_level();
    assert_equal(&mut cluster);
}

/// Makes a server's syncs fail while clients write, and then restarts it with a working disk.
/// Returns its log, or `None` if `strace` is missing.
fn log_of_failing_syncs(flags: &[&str]) -> Option<String> {
    if !has_command("strace") {
        skip("making a sync fail needs strace");
        return None;
    }
    // Fail only later syncs, because a server needs a few hundred to start and to create its first
    // slots.
    let failing = ["strace", "-D", "-f", "-qq", "-o", "/dev/null", "-e", "trace=fdatasync"];
    let failing = [&failing[..], &["--inject=fdatasync:error=EIO:when=300+"]].concat();
    let launch = Launch::new(&[]).wrapped_by(&failing);
    let mut cluster = Setup::of(3).with_servers(flags).with_launch(2, launch).start();
    let mut crowd = Crowd::new(PATIENCE);
    crowd.run(&mut cluster, |cluster, progress| {
        eventually("the disk failed", || cluster.status().servers.iter().any(|s| s.has_failed));
        progress.wait_for(300);
    });
    crowd.assert_all_done();
    crowd.judge(&cluster);
    cluster.servers[2].kill();
    let launch = cluster.launch();
    cluster.servers[2].start_again_as(launch);
    cluster.wait_until_level();
    crowd.judge(&cluster);
    assert_equal(&mut cluster);
    Some(cluster.servers[2].log())
}

#[test]
fn a_copy_whose_sync_fails_is_removed_and_nothing_is_lost_r3() {
    log_of_failing_syncs(&[]);
}

#[test]
fn a_copy_whose_disk_fails_in_the_background_logs_it_and_is_rebuilt_r3() {
    let log = log_of_failing_syncs(&["--sync", "interval=10"]);
    assert!(log.is_none_or(|log| log.contains("this server gets new copies")));
}

#[test]
fn a_server_that_accepts_no_connections_loses_its_slots_until_it_recovers_r16() {
    if !has_command("strace") {
        return skip("making a thread hang needs strace");
    }
    let mut cluster = Setup::of(3).start();
    let deaf = cluster.servers[0].address().to_string();
    // The server loses its slots after its accept loop has hung for a second, plus the failure
    // timeout.
    let leads = |cluster: &Cluster| {
        let status = cluster.status();
        let server = status.servers.iter().find(|server| server.address == deaf);
        server.expect("it is known").primary
    };
    assert!(leads(&cluster) > 0, "it has its share");
    assert_serves_while(&mut cluster, PATIENCE, |cluster, progress| {
        let strace = cluster.servers[0].hang("accept4");
        eventually("others lead its slots", || leads(cluster) == 0);
        progress.wait_for(100);
        drop(strace);
        eventually("it has slots again", || leads(cluster) > 0);
    });
}

#[test]
fn a_server_without_descriptors_keeps_its_slots_r16() {
    let mut cluster = Setup::of(3).start();
    let (before, server) = (cluster.status().version, &cluster.servers[0]);
    let mut line = server.connect();
    assert!(line.ask("keyrange").starts_with("keyrange_success"), "it is taken");
    let narrow = |count| {
        let limit = Rlimit { current: Some(count), ..getrlimit(Resource::Nofile) };
        prlimit(Some(server.pid()), Resource::Nofile, limit).expect("it is our child")
    };
    let wide = narrow(8);
    let mut waiting = server.connect();
    waiting.send("get k\n");
    eventually("it says so", || server.log().contains("cannot accept connections"));
    let uptime = figure(&line.ask("info"), "uptime_s");
    // Wait three times as long as an accept loop may hang before other servers take over.
    eventually("time passes", || figure(&line.ask("info"), "uptime_s") > uptime + 7);
    prlimit(Some(server.pid()), Resource::Nofile, wide).expect("it is our child");
    assert!(!waiting.line().is_empty(), "it is served at last");
    assert_eq!(cluster.status().version, before, "nobody took over");
    drop((line, waiting));
    assert_equal(&mut cluster);
}
