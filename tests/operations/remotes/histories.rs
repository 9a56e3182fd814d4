//! Tests sending a history to a bucket, monitoring it there, and restoring from it.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use harness::cluster::free_address;
use harness::resp::Resp;
use harness::tool::Group;
use harness::{Ended, Launch, Server, eventually, eventually_some, figure};
use rustix::process::{Signal, kill_process};

use super::bucket::{Machine, needs_more_permissions, start_server};
use super::shipping::ship;
use crate::operations::history::watching::now_ms;

const RECORD: &str =
    "backup --to past --follow --every 1s --remote s3:bucket/history --recipient KEY";
const RESTORE: &str = "restore --cluster s3:bucket/history --identity backup.key";
const VERIFY: &str = "verify s3:bucket/history --identity backup.key";
const STORED: &str = "s3/bucket/history";
const NEWS: &str = "/.newest";

impl Machine {
    fn record(&self, server: &Server, words: &str) -> Group {
        Group::spawn(self.command(server, words).stderr(File::create(self.path("log")).unwrap()))
    }

    /// Records until the remote has a new restore point and `is_over` holds, and then stops the
    /// recorder cleanly.
    fn record_until(&self, server: &Server, is_over: impl Fn() -> bool) {
        let recorder = self.record(server, RECORD);
        wait_for_report(server);
        eventually("the recorder has done its part", is_over);
        eventually("nothing waits", || self.times_in(STORED) == self.times_in("past"));
        assert_eq!(stop(recorder), Some(0), "{}", self.log());
    }

    fn log(&self) -> String {
        fs::read_to_string(self.path("log")).unwrap()
    }

    /// Returns the times of the restore points in a folder.
    fn times_in(&self, folder: &str) -> Vec<u64> {
        let restore_points =
            self.names_in(folder).into_iter().filter(|name| name.contains(".moment"));
        restore_points.map(|name| name[28..41].parse().unwrap()).collect()
    }

    /// Creates a fake history: a folder with a base and `count` restore points, whose contents are
    /// meaningless.
    fn invent_history(&self, count: u64) {
        fs::create_dir(self.path("past")).unwrap();
        let base = format!("past/{0:013}-{1:013}-{1:013}.base", 1, 0);
        fs::write(self.path(&base), "plain-word").unwrap();
        for number in 0..count {
            let name = format!("past/{:013}-{number:013}-{:013}.moment", 1, number * 1000);
            fs::write(self.path(&name), "plain-word").unwrap();
        }
    }
}

/// Returns the time of the newest restore point that has been reported to the server, or 0.
fn reported_ms(server: &Server) -> u64 {
    const NAME: &str = "history_restorable_at_ms";
    let info = server.ask("info");
    if info.contains(NAME) { figure(&info, NAME) } else { 0 }
}

/// Makes a write, so that the next restore point gets a file.
fn tick(server: &Server) {
    assert_eq!(Resp::connect(server.address()).last_of("SELECT 15,SET tick 1"), "+OK");
}

fn wait_for_report(server: &Server) {
    let since_ms = now_ms() + 100;
    eventually("a new moment is at the remote", || {
        tick(server);
        reported_ms(server) > since_ms
    });
}

/// Stops the recorder. Only the recorder itself gets the signal, so that its `rclone` can finish.
fn stop(mut recorder: Group) -> Option<i32> {
    kill_process(recorder.pid(), Signal::TERM).unwrap();
    eventually_some("the recorder ends", || recorder.ended()).code()
}

fn set(server: &Server, value: &str) {
    assert_eq!(Resp::connect(server.address()).last_of(&format!("SET word {value}")), "+OK");
}

fn restored_word(machine: &Machine, words: &str) -> String {
    let empty = start_server();
    machine.run(&empty, words).succeeded();
    Resp::connect(empty.address()).last_of("GET word")
}

#[test]
#[ignore = "heavy: needs rclone, age and zstd"]
fn the_history_ages_while_uploads_fail_and_the_recorder_continues_r167() {
    let Some(machine) = Machine::new() else { return };
    let server = start_server();
    machine.refuse(|_| true);
    let recorder = machine.record(&server, RECORD);
    eventually("a history that has never arrived ages too", || {
        server.ask("info").contains("history_age_s")
    });
    machine.refuse(|_| false);
    wait_for_report(&server);

    machine.refuse(|_| true);
    let refused_at_ms = now_ms();
    eventually("the folder gets moments that the remote refuses", || {
        tick(&server);
        let later = machine.times_in("past").into_iter().filter(|it| *it > refused_at_ms);
        later.count() > 3 && machine.log().contains("warning: the remote lacks")
    });
    assert!(reported_ms(&server) <= *machine.times_in(STORED).last().unwrap());
    assert!(machine.log().contains("AccessDenied"), "{}", machine.log());

    set(&server, "late");
    machine.refuse(|_| false);
    wait_for_report(&server);
    assert_eq!(stop(recorder), Some(0), "{}", machine.log());
    assert_eq!(machine.times_in(STORED), machine.times_in("past"));
    assert_eq!(restored_word(&machine, RESTORE), "late");
}

#[test]
#[ignore = "heavy: needs rclone, age and zstd"]
fn a_restore_fetches_only_its_restore_point_and_ignores_an_archived_old_file_r169() {
    let Some(machine) = Machine::new() else { return };
    let mut server = Launch::new(&["--sync", "never"]).at(free_address()).start();
    let recorder = machine.record(&server, RECORD);
    set(&server, "old");
    (0..3).for_each(|_| wait_for_report(&server));
    server.kill();
    server.start_again();
    set(&server, "new");
    (0..2).for_each(|_| wait_for_report(&server));
    assert_eq!(stop(recorder), Some(0), "{}", machine.log());
    let names = machine.names_in(STORED);
    let old_chain = &names[0][..13];
    let old_restore_points: Vec<_> =
        names.iter().filter(|it| it.starts_with(old_chain) && it.contains(".moment")).collect();
    let old_time = format!(
        "date -u +%FT%T.%3NZ -d @{}.{}",
        &old_restore_points[1][28..38],
        &old_restore_points[1][38..41]
    );
    let at_old_time = format!("{RESTORE} --at {}", machine.shell(&old_time).trim());
    assert_eq!(restored_word(&machine, &at_old_time), "old");

    let archived = names.iter().find(|it| it.contains(".base")).unwrap().clone();
    let reading = format!("GET /bucket/history/{archived}");
    machine.refuse(move |request| request == reading);
    machine.forget_requests();
    assert_eq!(restored_word(&machine, RESTORE), "new");
    assert!(machine.requests(&format!("GET /bucket/history/{}", old_restore_points[1])).is_empty());
    machine.ends(&start_server(), &at_old_time, 1, "AccessDenied");
    machine.ends(&server, "fetch s3:bucket/history copy --identity backup.key", 1, &archived);
    assert_eq!(machine.names_in("copy").len(), names.len() - 1);
    assert_eq!(restored_word(&machine, "restore --cluster copy"), "new");

    let old_end = format!("GET /bucket/history/{}", old_restore_points.last().unwrap());
    machine.refuse(move |request| request == old_end);
    machine.ends(&server, VERIFY, 1, "AccessDenied");
    let verified = machine.run(&server, &format!("{VERIFY} --newest")).succeeded();
    assert!(verified.stdout.contains("checked the newest restore point"), "{verified:?}");
    machine.shell("age-keygen -o other.key");
    machine.ends(&start_server(), &RESTORE.replace("backup.key", "other.key"), 1, "another key");
    machine.ends(&server, "verify s3:bucket/history", 1, "--identity");
    assert!(machine.names_in(".").iter().all(|name| !name.starts_with("ringcask-")));
}

#[test]
#[ignore = "heavy: needs rclone, age and zstd"]
fn verify_finds_a_destroyed_older_base_at_a_remote_and_lists_only_times_that_restore_r135() {
    let Some(machine) = Machine::new() else { return };
    let mut server = Launch::new(&["--sync", "never"]).at(free_address()).start();
    let recorder = machine.record(&server, RECORD);
    wait_for_report(&server);
    server.kill();
    server.start_again();
    wait_for_report(&server);
    stop(recorder);
    let span_count = |ended: &Ended| ended.stdout.matches("restore points from").count();
    assert_eq!(span_count(&machine.run(&server, VERIFY).succeeded()), 2);

    let base = machine.names_in(STORED).into_iter().find(|it| it.contains(".base")).unwrap();
    let path = machine.path(&format!("{STORED}/{base}"));
    fs::write(&path, vec![0; fs::read(&path).unwrap().len()]).unwrap();
    let verified = machine.run(&server, VERIFY);
    assert_eq!((verified.code(), span_count(&verified)), (1, 1), "{verified:?}");
    assert!(verified.stderr.contains(base.trim_end_matches(".zst.age")), "{verified:?}");
    assert_eq!(span_count(&machine.run(&server, &format!("{VERIFY} --newest")).succeeded()), 0);
}

#[test]
#[ignore = "heavy: needs rclone, age and zstd"]
fn a_clone_of_a_standalone_folder_sends_nothing_to_the_originals_remote_r167() {
    let Some(machine) = Machine::new() else { return };
    let start_on = |name| Launch::new(&["--sync", "never"]).on(&machine.path(name)).start();
    start_on("data").terminate();
    machine.shell("cp -a data clone");
    let original = start_on("data");
    set(&original, "original");
    let recorder = machine.record(&original, RECORD);
    wait_for_report(&original);
    stop(recorder);
    let before = machine.names_in(STORED);

    let clone = start_on("clone");
    let recorder = machine.record(&clone, &RECORD.replace("past", "other"));
    eventually("the recorder asks for --store", || machine.log().contains("add `--store "));
    assert_eq!(stop(recorder), Some(1), "{}", machine.log());
    assert_eq!(machine.names_in(STORED), before);
    assert_eq!(restored_word(&machine, RESTORE), "original");
}

#[test]
#[ignore = "heavy: needs rclone, age and zstd"]
fn a_bucket_that_refuses_deletes_and_its_creation_gets_each_file_once_r166() {
    let Some(machine) = Machine::new() else { return };
    let server = start_server();
    machine.refuse(needs_more_permissions);
    // This base is too large to wait in a temporary file.
    let value = "v".repeat(14_000_000);
    for key in ["a", "b", "c", "d", "e"] {
        assert_eq!(Resp::connect(server.address()).ask(&["SET", key, &value]), b"+OK\r\n");
    }
    machine.record_until(&server, || true);
    machine.record_until(&server, || machine.log().contains("warning: old files stay"));
    // Two uploads come on top of the history's files: the marker, and the base's `.part` file.
    let put_count = machine.names_in("past").len() + 2;
    let mut puts = machine.requests("PUT");
    puts.retain(|request| !request.contains(NEWS));
    assert_eq!((puts.len(), BTreeSet::from_iter(&puts).len()), (put_count, put_count), "{puts:?}");
    for name in machine.names_in("past") {
        let open = format!("age -d -i backup.key {STORED}/{name}.zst.age | zstd -d");
        machine.shell(&format!("{open} | cmp - past/{name}"));
    }

    machine.refuse(|_| false);
    let has_no_part = || machine.names_in(STORED).iter().all(|name| !name.ends_with(".part"));
    machine.record_until(&server, has_no_part);
}

#[test]
#[ignore = "heavy: needs rclone, age and zstd"]
fn a_file_takes_two_requests_a_backlog_is_sent_in_parallel_and_sent_files_take_none() {
    static WAITING_COUNT: AtomicUsize = AtomicUsize::new(0);
    let Some(machine) = Machine::new() else { return };
    let server = start_server();
    let recorder = machine.record(&server, "backup --to past --follow --every 1s");
    // Wait for a long backlog, because a shorter one is sent sequentially.
    eventually("the folder has a backlog", || {
        tick(&server);
        machine.times_in("past").len() >= 20
    });
    assert_eq!(stop(recorder), Some(0), "{}", machine.log());
    // The bucket answers no upload of an increment until eight are in progress.
    machine.refuse(|request| {
        if request.starts_with("PUT") && request.contains(".moment") {
            WAITING_COUNT.fetch_add(1, Ordering::SeqCst);
            eventually("others are sent too", || WAITING_COUNT.load(Ordering::SeqCst) >= 8);
        }
        false
    });
    // Each run lists the remote. The first also stores a marker, and lists again.
    for other_count in [4, 1] {
        let sent_count = machine.names_in(STORED).len();
        machine.forget_requests();
        machine.record_until(&server, || true);
        let file_count = machine.names_in("past").len();
        assert_eq!(machine.names_in(STORED).len(), file_count);
        let (news, requests): (Vec<_>, Vec<_>) =
            machine.requests("").into_iter().partition(|request| request.contains(NEWS));
        // The recorder also rewrites the file `.newest` when it starts.
        assert!(news.len() <= file_count - sent_count + 1, "{news:?}");
        assert!(requests.len() <= 2 * (file_count - sent_count) + other_count, "{requests:?}");
    }
}

#[test]
#[ignore = "heavy: needs rclone, age and zstd"]
fn a_follower_lists_a_bucket_only_at_its_start_or_if_the_newest_file_is_refused_r206() {
    let Some(machine) = Machine::new() else { return };
    let server = start_server();
    let standby = "restore s3:bucket/history next --identity backup.key";
    let has_applied_all = || {
        let since_ms = now_ms() + 100;
        eventually("the follower has a new moment", || {
            tick(&server);
            let state = fs::read_to_string(machine.path("next/standby/state")).unwrap_or_default();
            let names = machine.names_in("past");
            let is_new = |name: &&String| name[28..41].parse::<u64>().unwrap() > since_ms;
            names.iter().filter(is_new).any(|name| state.contains(&format!(r#""last":"{name}""#)))
        });
    };
    let listing_count = || machine.requests("GET").iter().filter(|it| *it == "GET /bucket").count();
    let recorder = machine.record(&server, RECORD);
    wait_for_report(&server);
    let mut follower = Group::spawn(&mut machine.command(&server, &format!("{standby} --follow")));
    has_applied_all();
    assert!(listing_count() > 0, "{:?}", machine.requests("GET"));
    machine.forget_requests();
    (0..3).for_each(|_| has_applied_all());
    // This S3 server overwrites an object in place, so a poll can read a half-written `.newest`.
    assert!(listing_count() <= 1, "{:?}", machine.requests("GET"));

    machine.refuse(|request| request.starts_with("PUT") && request.contains(NEWS));
    fs::remove_file(machine.path(&format!("{STORED}{NEWS}"))).unwrap();
    set(&server, "last");
    has_applied_all();
    assert_eq!(stop(recorder), Some(0), "{}", machine.log());
    machine.refuse(|_| true);
    machine.ends(&server, &format!("{standby} --finish"), 1, "with --accept-loss");
    let accepting = format!("{standby} --finish --accept-loss");
    machine.ends(&server, &accepting, 0, "warning: cannot fetch the history");
    assert!(eventually_some("the follower ends", || follower.ended()).success());
    let promoted = Launch::new(&[]).on(&machine.path("next")).start();
    assert_eq!(Resp::connect(promoted.address()).last_of("GET word"), "last");
}

#[test]
#[ignore = "heavy: needs rclone, age and zstd"]
fn a_long_backlog_reaches_a_remote_that_renames_files_r166() {
    let Some(machine) = Machine::new() else { return };
    machine.invent_history(100);
    let away = machine.path("away").display().to_string();
    let has_arrived = || machine.names_in("away").len() == 101;
    ship(&machine.path("past"), &away, machine.public_key(), Duration::from_hours(1), has_arrived);
    assert_eq!(machine.times_in("away").len(), 100);
    let entries = fs::read_dir(machine.path("away")).unwrap();
    assert!(entries.flatten().all(|entry| entry.path().is_file()), "a folder of parts is left");
}

#[test]
#[ignore = "heavy: needs rclone, age and zstd"]
fn a_new_folder_ships_the_same_store_without_asking_and_another_store_only_by_its_id_r167() {
    let Some(machine) = Machine::new() else { return };
    let server = start_server();
    for _ in 0..2 {
        let recorder = machine.record(&server, RECORD);
        wait_for_report(&server);
        assert_eq!(stop(recorder), Some(0), "{}", machine.log());
        fs::remove_dir_all(machine.path("past")).unwrap();
        machine.run(&server, "backup --end-history").succeeded();
    }
    let before = machine.names_in(STORED);

    let other = start_server();
    let mut recorder = machine.record(&other, RECORD);
    let id = eventually_some("the recorder names its store", || {
        Some(machine.log().split_once("add `--store ")?.1.split_once('`')?.0.to_owned())
    });
    recorder.kill();
    assert_eq!(machine.names_in(STORED), before);
    let recorder = machine.record(&other, &format!("{RECORD} --store {id}"));
    wait_for_report(&other);
    assert_eq!(stop(recorder), Some(0), "{}", machine.log());
    assert!(machine.names_in(STORED).len() > before.len());
}

#[test]
#[ignore = "heavy: needs rclone, age and zstd"]
fn a_new_key_and_an_older_copy_of_the_folder_each_begin_a_chain_that_restores_r167() {
    let Some(machine) = Machine::new() else { return };
    let server = start_server();
    let new_key = machine.shell("age-keygen -o new.key && age-keygen -y new.key");
    let with_new_key = RECORD.replace("KEY", new_key.trim());
    for (before, words, value, key_file) in [
        ("true", RECORD, "first", "backup.key"),
        ("true", &with_new_key, "second", "new.key"),
        ("cp -a past older", &with_new_key, "third", "new.key"),
        ("rm -r past && mv older past", &with_new_key, "fourth", "new.key"),
    ] {
        machine.shell(before);
        let recorder = machine.record(&server, words);
        set(&server, value);
        (0..2).for_each(|_| wait_for_report(&server));
        assert_eq!(stop(recorder), Some(0), "{}", machine.log());
        assert_eq!(restored_word(&machine, &RESTORE.replace("backup.key", key_file)), value);
    }
    let names = machine.names_in(STORED);
    assert_eq!(BTreeSet::from_iter(names.iter().map(|name| &name[..13])).len(), 3, "{names:?}");
}
