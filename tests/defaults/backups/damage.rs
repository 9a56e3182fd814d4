//! Tests that a standalone server which has lost records starts only when an operator accepts the
//! loss (R99).

use std::fs;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use harness::binaries::binary;
use harness::resp::Resp;
use harness::{Launch, Server, Setup, eventually, figure, folder, kvclient, run};

use super::{assert_is_empty, has_recorded_backup, path_in};
use crate::cluster::cut_files::{NO_MERGES, accepting, kill_when_sync_is_recorded, refused_loss};

const KEY_COUNT: usize = 200;

const FLAGS: [&str; 2] = [NO_MERGES, "--cache-bytes=0"];

fn value(age: &str, number: usize) -> String {
    format!("{age}-{number:060}")
}

/// Sets all keys to values that begin with `age`, such as `old` or `new`.
fn write(server: &Server, age: &str) {
    let set = |number| format!("SET key{number} {}", value(age, number));
    let mut redis = Resp::connect(server.address());
    redis.send_together(&(0..KEY_COUNT).map(set).collect::<Vec<_>>());
    (0..KEY_COUNT).for_each(|_| assert_eq!(redis.gist(), "+OK"));
}

/// Returns how many keys have a value that begins with `age`, and how many reads fail.
fn read(server: &Server, age: &str) -> (usize, usize) {
    let mut redis = Resp::connect(server.address());
    let replies: Vec<_> = (0..KEY_COUNT).map(|it| redis.last_of(&format!("GET key{it}"))).collect();
    let count = |prefix| replies.iter().filter(|reply| reply.starts_with(prefix)).count();
    (count(age), count("-"))
}

fn files(dir: &Path, extension: &str) -> Vec<PathBuf> {
    let paths = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    paths.filter(|path| path.extension().is_some_and(|it| it == extension)).collect()
}

/// Zeroes 512 bytes of a data file, starting inside the `age` value of key `number`.
fn zero(dir: &Path, age: &str, number: usize) {
    zero_within(dir, &value(age, number));
}

/// Zeroes 512 bytes of a server's data files, starting inside `text`.
pub(crate) fn zero_within(dir: &Path, text: &str) {
    let find = |path: PathBuf| {
        let bytes = fs::read(&path).unwrap();
        Some((path, bytes.windows(text.len()).position(|it| it == text.as_bytes())?))
    };
    let (path, offset) = files(dir, "data").into_iter().find_map(find).unwrap();
    let file = fs::File::options().write(true).open(path).unwrap();
    file.write_all_at(&[0; 512], offset as u64 + 10).unwrap();
}

/// Stops or kills a server, and deletes its hint files, so that nothing identifies a damaged
/// record. After a kill, the newest file has no footer either.
fn end(server: &mut Server, is_killed: bool) {
    if is_killed {
        kill_when_sync_is_recorded(server);
    } else {
        server.terminate();
    }
    files(server.dir(), "hint").into_iter().for_each(|hint| fs::remove_file(hint).unwrap());
}

fn start_written() -> Server {
    let server = Server::start(&FLAGS);
    write(&server, "old");
    write(&server, "new");
    server
}

#[test]
fn zeroed_records_block_every_start_until_that_exact_loss_is_accepted_r99() {
    for is_killed in [true, false] {
        let mut server = start_written();
        end(&mut server, is_killed);
        zero(server.dir(), "new", 100);
        let id = refused_loss(Launch::new(&FLAGS), &server);
        assert_eq!(refused_loss(Launch::new(&FLAGS), &server), id);
        assert_eq!(refused_loss(accepting("00000000"), &server), id);
        let checked = run(Command::new(binary("kvclient")).arg("verify").arg(server.dir()));
        assert!(checked.code() == 1 && checked.stdout.contains("damaged: "), "{checked:?}");

        // The acceptance survives a kill, although one key is still unreadable.
        server.start_again_as(accepting(&id));
        server.kill();
        server.start_again_as(Launch::new(&FLAGS));
        let (new_count, failed_count) = read(&server, "new");
        assert!((190..KEY_COUNT).contains(&new_count) && failed_count == 1, "{new_count}");

        write(&server, "later");
        eventually("it is healthy", || kvclient(&server, &["cluster", "health"]).code() == 0);
        kvclient(&server, &["backup", "--to", "/dev/null"]).succeeded();
        write(&server, "last");
        end(&mut server, is_killed);
        zero(server.dir(), "last", 100);
        assert_ne!(refused_loss(accepting(&id), &server), id, "killed: {is_killed}");
    }
}

#[test]
fn damage_between_a_refusal_and_its_acceptance_needs_a_new_acceptance_r99() {
    for is_killed in [true, false] {
        let mut server = start_written();
        end(&mut server, is_killed);
        zero(server.dir(), "new", 100);
        let id = refused_loss(Launch::new(&FLAGS), &server);
        files(server.dir(), "hint").into_iter().for_each(|hint| fs::remove_file(hint).unwrap());
        zero(server.dir(), "new", 50);
        assert_ne!(refused_loss(accepting(&id), &server), id, "killed: {is_killed}");
    }
}

#[test]
fn a_folder_that_has_lost_records_founds_no_cluster_without_acceptance_r99() {
    let mut server = start_written();
    end(&mut server, true);
    zero(server.dir(), "new", 100);
    let cluster = Setup::steady(0).with_whole_ring().start_only();
    let id = refused_loss(cluster.launch(), &server);
    assert_eq!(refused_loss(Launch::new(&FLAGS), &server), id);
}

#[test]
fn a_torn_last_write_needs_no_acceptance_r4() {
    let mut server = start_written();
    end(&mut server, true);
    let newest = files(server.dir(), "data").into_iter().max().unwrap();
    let file = fs::File::options().write(true).open(&newest).unwrap();
    file.write_all_at(&[7; 512], file.metadata().unwrap().len()).unwrap();
    server.start_again();
    assert!(server.log().contains("bytes of unfinished writes"));
    assert_eq!(read(&server, "new"), (KEY_COUNT, 0));
}

#[test]
fn damage_found_at_run_time_exposes_no_old_value_after_a_restart_r99() {
    let mut server = start_written();
    zero(server.dir(), "new", 100);
    assert_eq!(kvclient(&server, &["cluster", "verify"]).code(), 1);
    let (new_count, failed_count) = read(&server, "new");
    assert!(failed_count > 1 && new_count + failed_count == KEY_COUNT, "{new_count}");
    server.terminate();
    refused_loss(Launch::new(&FLAGS), &server);
}

#[test]
fn damage_in_a_file_with_hints_exposes_no_old_value_and_fails_every_kind_of_backup_r154() {
    for how in [&["backup"][..], &["backup", "--cluster"], &["backup", "--to"]] {
        let mut server = Server::start(&FLAGS);
        write(&server, "new");
        server.terminate();
        server.start_again();
        eventually("there are hints", || !files(server.dir(), "hint").is_empty());
        server.terminate();
        zero(server.dir(), "new", 100);
        server.start_again();
        assert_eq!(figure(&server.ask("info"), "damaged_records"), 0);

        let home = folder();
        let failed = kvclient(&server, &[how, &[&path_in(home.path(), "monday")]].concat());
        assert!(failed.code() == 1 && failed.stderr.contains("damaged"), "{failed:?}");
        assert!(!has_recorded_backup(&server));
        if how.contains(&"--cluster") {
            assert_is_empty(&home.path().join("monday"));
        } else {
            assert_is_empty(home.path());
        }
        let (new_count, failed_count) = read(&server, "new");
        assert!(failed_count > 1 && new_count + failed_count == KEY_COUNT, "{new_count}");
    }
}

#[test]
fn a_backup_fails_while_a_key_is_lost_and_succeeds_once_it_is_rewritten_r154() {
    let mut server = start_written();
    end(&mut server, true);
    zero(server.dir(), "new", 100);
    server.start_again_as(accepting(&refused_loss(Launch::new(&FLAGS), &server)));
    let home = folder();
    let backup = path_in(home.path(), "monday");
    assert_eq!(kvclient(&server, &["backup", &backup]).code(), 1);
    assert_is_empty(home.path());
    assert!(!has_recorded_backup(&server));

    write(&server, "later");
    kvclient(&server, &["backup", &backup]).succeeded();
    assert!(has_recorded_backup(&server));
}
