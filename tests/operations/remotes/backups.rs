//! Tests sending backups to a bucket, restoring them from it, and the rule by which old ones are
//! deleted.

use std::fs;
use std::sync::mpsc;

use harness::resp::Resp;
use harness::tool::Group;
use harness::{Server, eventually, folder, kvclient};
use rustix::process::{Signal, kill_process};

use super::bucket::{Machine, needs_more_permissions, start_server};

const BACK_UP: &str = "backup --remote s3:bucket/all --recipient KEY --keep-count 1";
const STORED: &str = "s3/bucket/all";

fn is_noted(server: &Server) -> bool {
    !server.ask("info").contains("last_backup_at_s none")
}

fn whole_backups(machine: &Machine) -> Vec<String> {
    machine.names_in(STORED).into_iter().filter(|name| !name.ends_with(".part")).collect()
}

#[test]
#[ignore = "heavy: needs rclone, age and zstd"]
fn a_bucket_that_refuses_deletes_takes_backups_and_the_newest_is_restored() {
    let Some(machine) = Machine::new() else { return };
    let [server, empty] = [(); 2].map(|()| start_server());
    machine.shell("echo old | rclone rcat s3:bucket/all/20010101T000000Z.backup.zst.age");
    Resp::connect(server.address()).last_of("SET word new");
    machine.refuse(needs_more_permissions);
    machine.ends(&server, BACK_UP, 0, "warning: old files stay");
    assert!(is_noted(&server));
    let [old, new] = &whole_backups(&machine)[..] else { panic!("{:?}", machine.names_in(STORED)) };

    let verified =
        machine.run(&empty, &format!("verify s3:bucket/all/{new} --identity backup.key"));
    assert!(verified.succeeded().stdout.contains("1 key"));
    machine.ends(
        &empty,
        &format!("verify s3:bucket/all/{old} --identity backup.key"),
        1,
        "damaged",
    );
    machine.ends(&empty, "restore --cluster s3:bucket/all", 1, "--identity");
    machine.ends(&empty, "restore --cluster s3:bucket/all --identity backup.key", 0, new);
    assert_eq!(Resp::connect(empty.address()).last_of("GET word"), "new");
}

#[test]
#[ignore = "heavy: needs rclone, age and zstd"]
fn a_backup_that_is_killed_half_way_gets_no_name_and_is_not_recorded_r166() {
    let Some(machine) = Machine::new() else { return };
    let server = start_server();
    let client = &mut Resp::connect(server.address());
    for index in 0..80 {
        client.last_of(&format!("SETRANGE key{index} 500000 x"));
    }
    let is_upload = |request: &str| request.starts_with("P") && request.ends_with(".part");
    // The proxy holds back the first upload request, so most of the backup is still waiting in
    // `kvclient`.
    let (release, released) = mpsc::channel::<()>();
    let released = std::sync::Mutex::new(released);
    machine.refuse(move |request| is_upload(request) && released.lock().unwrap().recv().is_ok());
    let words = "backup --remote s3:bucket/all --no-encryption --keep-count 1";
    let mut backup =
        Group::spawn(machine.command(&server, words).env("RCLONE_S3_CHUNK_SIZE", "5M"));
    eventually("the upload begins", || machine.requests("").iter().any(|it| is_upload(it)));
    kill_process(backup.pid(), Signal::KILL).unwrap();
    drop(release);
    // `rclone` outlives `kvclient`, and mistakes the end of its input for the end of the file.
    eventually("half the backup is stored", || !machine.names_in(STORED).is_empty());
    assert!(whole_backups(&machine).is_empty() && !is_noted(&server));
    backup.kill();

    machine.run(&server, words).succeeded();
    assert_eq!(machine.names_in(STORED).len(), 1, "the part is deleted");
    machine.run(&server, "verify s3:bucket/all").succeeded();
}

#[test]
#[ignore = "heavy: needs rclone, age and zstd"]
fn a_missing_bucket_is_created_and_only_the_backups_of_one_series_are_deleted_r168() {
    let Some(machine) = Machine::new() else { return };
    let server = start_server();
    for name in ["by-hand", "job-1", "job-2", "job-3"] {
        let words = "backup --remote s3:new --no-encryption --keep-count 2 --series job-";
        machine.run(&server, &format!("{words} --name {name}")).succeeded();
    }
    assert_eq!(machine.names_in("s3/new"), ["by-hand.backup", "job-2.backup", "job-3.backup"]);
    machine.ends(&server, "verify s3:new", 1, "such as job-3.backup");
}

#[test]
fn a_folder_keeps_the_newest_backups_of_a_series_and_unsafe_options_are_refused_r168() {
    let server = start_server();
    let home = folder();
    let path_of = |name: &str| home.path().join(name).display().to_string();
    for name in ["by-hand.backup", "job-0.backup.inconsistent"] {
        fs::write(path_of(name), "old").unwrap();
    }
    for name in ["job-1.backup", "job-2.backup", "job-3.backup"] {
        let words = ["backup", "--to", &path_of(name), "--keep-count=2", "--series=job-"];
        kvclient(&server, &words).succeeded();
    }
    let entries = fs::read_dir(&home).unwrap();
    let mut names: Vec<_> = entries.map(|it| it.unwrap().file_name()).collect();
    names.sort();
    assert_eq!(names, ["by-hand.backup", "job-2.backup", "job-3.backup"]);

    for (words, cause) in [
        ("--to PATH --keep-count=2", "--series"),
        ("--to - --keep-count=2 --series=job-", "needs a file"),
        ("--remote PATH", "--recipient"),
        ("--remote s3/bucket --no-encryption", "has a colon"),
        ("--remote PATH --recipient=word", "no public key"),
        ("--remote PATH --no-encryption --to PATH", "either"),
        ("--remote PATH --no-encryption --to PATH --follow", "--no-encryption"),
        ("--remote PATH --no-encryption --name=a --keep-count=2", "--series"),
        ("--remote PATH --no-encryption --keep-count=0", "--keep-count"),
    ] {
        let words = format!("backup {}", words.replace("PATH", &path_of("new")));
        let ended = kvclient(&server, &words.split(' ').collect::<Vec<_>>());
        assert!(ended.code() == 2 && ended.stderr.contains(cause), "{words}: {ended:?}");
    }
}

#[test]
#[ignore = "heavy: needs rclone, age and zstd"]
fn a_restore_does_not_pick_the_backup_of_an_emptied_store_as_the_newest() {
    let Some(machine) = Machine::new() else { return };
    let [server, empty] = [(); 2].map(|()| start_server());
    Resp::connect(server.address()).last_of("SETRANGE large 500000 x");
    let back_up = "backup --remote s3:bucket/all --no-encryption";
    machine.run(&server, &format!("{back_up} --name 20010101T000000Z")).succeeded();
    Resp::connect(server.address()).last_of("FLUSHALL");
    machine.run(&server, back_up).succeeded();
    let restore = "restore --cluster s3:bucket/all";
    machine.ends(&empty, restore, 1, "20010101T000000Z.backup is over twice as large");
    machine.ends(&empty, "verify s3:bucket/all", 0, "is over twice as large");
    machine.run(&empty, &format!("{restore}/20010101T000000Z.backup")).succeeded();
    assert_eq!(Resp::connect(empty.address()).last_of("STRLEN large"), ":500001");
}
