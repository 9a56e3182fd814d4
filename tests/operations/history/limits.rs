//! Tests what ends a chain of restore points, and what slows or blocks a recorder (R132 to R134).

use std::fs;
use std::os::unix::fs::symlink;

use harness::disk::Mount;
use harness::resp::Resp;
use harness::{Server, Setup, eventually, figure, is_root, kvclient, skip};

use super::site::{FLAGS, FOLLOW, Site, execute, stop, text, time_ms_of};

/// Restores a restore point into a new server, and returns that server's reply to `request`.
fn restored_reply(site: &Site, time: &str, request: &str) -> String {
    let target = &Server::start(&FLAGS);
    site.run(target, &format!("restore --cluster past --at {time}"));
    Resp::connect(target.address()).last_of(request)
}

fn chain_count(site: &Site, server: &Server) -> usize {
    site.run(server, "verify past").stdout.matches("restore points from").count()
}

#[test]
#[ignore = "heavy: waits for tombstones to age"]
fn an_absent_recorder_pins_tombstones_only_up_to_the_limit_then_begins_a_new_chain_r132() {
    // The tombstones of these keys take 4 MB. The limit is a sixteenth of 20 MB.
    const KEY_COUNT: u64 = 4_000;
    let server = &Server::start(&["--sync=never", "--max-memory=64MiB", "--file-bytes=1MiB"]);
    let info = |name| figure(&server.ask("info"), name);
    let for_all_keys = |command: &str, value: &str| {
        let keys: Vec<_> = (0..KEY_COUNT).map(|it| format!(" {{one}}{it:01000}{value}")).collect();
        keys.chunks(50)
            .for_each(|keys| drop(execute(server, &(command.to_owned() + &keys.concat()))));
    };
    for_all_keys("MSET", " v");
    let site = Site::new();
    let mut recorder = site.record(server, FOLLOW);
    let before = site.restore_point(server);
    // A round only ends once the server has the recorder's positions, so wait for the next one.
    site.restore_point(server);
    recorder.kill();

    for_all_keys("DEL", "");
    execute(server, "SET {one}last v");
    assert!(info("key_memory_bytes") > info("key_memory_max_bytes") / 16);
    // Only tombstones below the floor can be dropped. The rest hide values that wait for a merge.
    eventually("tombstones go", || info("tombstones") < KEY_COUNT);

    let _recorder = site.record(server, FOLLOW);
    let after = site.restore_point(server);
    assert!(site.log().contains("has forgotten deletes that the history lacks"), "{}", site.log());
    assert_eq!(chain_count(&site, server), 2);
    assert_eq!(restored_reply(&site, &before, "DBSIZE"), format!(":{KEY_COUNT}"));
    assert_eq!(restored_reply(&site, &after, "DBSIZE"), ":1");
}

#[test]
fn a_forced_recovery_ends_the_chain_and_the_lost_keys_are_only_in_the_old_one_r133() {
    let mut cluster =
        Setup::of(2).with_servers(&FLAGS).with_ecs(&["--replicas=1"]).start_with_past();
    let keys = cluster.keys();
    let read = format!("MGET {}", keys.join(" "));
    execute(&cluster.servers[0], &format!("SET {} kept, SET {} lost", keys[0], keys[1]));
    let site = Site::new();
    let _recorder = site.record(&cluster.servers[0], FOLLOW);
    let before = site.restore_point(&cluster.servers[0]);

    let lost = cluster.servers[1].address().to_string();
    cluster.servers[1].kill();
    let server = &cluster.servers[0];
    let recover = ["cluster", "recover", "--yes", &lost];
    eventually("it is recovered", || kvclient(server, &recover).code() == 0);
    let after = site.restore_point(server);
    assert!(site.log().contains("may have lost writes that the history has"), "{}", site.log());
    assert_eq!(chain_count(&site, server), 2);
    assert_eq!(restored_reply(&site, &before, &read), "kept lost");
    assert_eq!(restored_reply(&site, &after, &read), "kept $-1");
}

#[test]
fn a_base_is_read_no_faster_than_the_move_rate_r134() {
    let server = &Server::start(&["--sync=never", "--move-rate=1MiB"]);
    let value = "v".repeat(64 << 10);
    (0..80).for_each(|number| drop(execute(server, &format!("SET k{number} {value}"))));
    let site = Site::new();
    let _recorder = site.record(server, FOLLOW);
    let time = site.restore_point(server);
    // The last page holds about 1 of these 5 MiB, and the recorder does not wait after it.
    let base_ms = time_ms_of(&site.files(".moment")[0]) - time_ms_of(&site.files(".void")[0]);
    assert!(base_ms >= 3_500, "{base_ms}");
    assert_eq!(restored_reply(&site, &time, "DBSIZE"), ":80");
}

#[test]
fn a_full_disk_loses_no_older_restore_point_even_after_a_restart_and_the_chain_continues_r134() {
    if !is_root() {
        return skip("mounting a small file system needs root");
    }
    let disk = Mount::memory(2 << 20);
    let site = Site::new();
    symlink(disk.path(), site.path("past")).unwrap();
    let server = &Server::start(&FLAGS);
    execute(server, "SET text before");
    let mut recorder = site.record(server, FOLLOW);
    let before = site.restore_point(server);

    let filler = disk.path().join(".filler");
    fs::rename(disk.fill(), &filler).unwrap();
    let files = [".base", ".moment"].map(|ending| site.files(ending)).concat();
    execute(server, &format!("MSET text after large {}", "v".repeat(200_000)));
    let complaint_count = || site.log().matches("No space left on device").count();
    eventually("the recorder complains", || complaint_count() == 1);
    // The restore point is older than this `--keep`, but must stay because no newer base can
    // replace it.
    recorder.kill();
    recorder = site.record(server, &format!("{FOLLOW} --keep 1s"));
    eventually("the next one complains", || complaint_count() == 2);
    stop(recorder);
    assert!(files.iter().all(|file| site.files("").contains(file)));
    assert_eq!(chain_count(&site, server), 1);
    assert_eq!(restored_reply(&site, &before, "GET text"), "before");

    let _recorder = site.record(server, FOLLOW);
    eventually("the third one complains", || complaint_count() == 3);
    fs::remove_file(filler).unwrap();
    let after = site.restore_point(server);
    assert_eq!((chain_count(&site, server), site.files(".base").len()), (1, 1));
    assert_eq!(restored_reply(&site, &after, "STRLEN large"), ":200000");
    site.run(server, &format!("restore --cluster past --at {before} --map-db 0:1"));
    assert_eq!(text(server, "SELECT 1, GET text").unwrap(), "before");
}
