//! Flips bits in data files, and checks that the damage is found, logged and repaired record by
//! record (R80 to R82).

use std::fs;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use bitcask::{Lsn, SlotId, Write};
use harness::cluster::{SLOT_COUNT, Setup};
use harness::resp::Resp;
use harness::secrets::Secrets;
use harness::tool::kvclient_succeeds;
use harness::{Cluster, Server, copies, eventually, figure, folder, kvclient, records};
use hashring::{Ring, Token};

/// Flags for small data files, and for no cache, which could hide the damage.
const FLAGS: [&str; 2] = ["--file-bytes=1048576", "--cache-bytes=0"];

pub(super) fn slot_of(key: &str) -> u16 {
    Ring::new(SLOT_COUNT).slot_of(Token::of_key(key.as_bytes())).index()
}

/// Returns keys of one slot. No key is a substring of another.
fn keys_of_one_slot(count: usize) -> Vec<String> {
    let all = (0..).map(|number| format!("<key{number}>"));
    all.filter(|key| slot_of(key) == 0).take(count).collect()
}

fn value_of(key: &str) -> String {
    format!("value-{}-end", key.trim_matches(['<', '>']))
}

fn get(server: &Server, key: &str) -> String {
    let reply = Resp::connect(server.address()).words(&format!("GET {key}"));
    reply.lines().last().unwrap().to_owned()
}

fn set(server: &Server, key: &str, value: &str) {
    assert_eq!(Resp::connect(server.address()).ask(&["SET", key, value]), b"+OK\r\n");
}

fn files(server: &Server, extension: &str) -> Vec<PathBuf> {
    let paths = fs::read_dir(server.dir()).unwrap().map(|entry| entry.unwrap().path());
    let mut paths: Vec<_> =
        paths.filter(|it| it.extension().is_some_and(|it| it == extension)).collect();
    paths.sort();
    paths
}

/// Stores the keys, and then enough other data that the keys end up in sealed files with hint
/// files.
fn fill(servers: &[Server], keys: &[String]) {
    for key in keys {
        set(&servers[0], key, &value_of(key));
    }
    for number in 0..12 {
        set(&servers[0], &format!("filler{number}"), &"x".repeat(100_000));
    }
    eventually("hint files are written", || servers.iter().all(|it| !files(it, "hint").is_empty()));
}

/// Flips a bit in the last occurrence of `text` in a server's data files, and returns that file's
/// path.
fn flip(server: &Server, text: &str) -> PathBuf {
    for path in files(server, "data").into_iter().rev() {
        let bytes = fs::read(&path).unwrap();
        if let Some(at) = bytes.windows(text.len()).rposition(|found| found == text.as_bytes()) {
            let file = fs::File::options().write(true).open(&path).unwrap();
            file.write_all_at(&[bytes[at + 1] ^ 1], at as u64 + 1).unwrap();
            return path;
        }
    }
    panic!("no file has {text}");
}

fn wait_until_whole(server: &Server, damaged: &Path) {
    eventually("the damaged file is gone", || {
        let info = server.ask("info");
        !damaged.exists() && figure(&info, "damaged_files") + figure(&info, "damaged_records") == 0
    });
}

#[test]
fn a_scrub_finds_unread_damage_and_the_damaged_file_is_deleted_after_the_repair_r82() {
    let mut cluster =
        Setup::steady(3).with_servers(&FLAGS).with_servers(&["--scrub-interval-s=2"]).start();
    let keys = keys_of_one_slot(2);
    fill(&cluster.servers, &keys);
    let damaged =
        [flip(&cluster.servers[0], &value_of(&keys[0])), flip(&cluster.servers[1], &keys[1])];
    for ((server, file), key) in cluster.servers.iter().zip(&damaged).zip(&keys) {
        wait_until_whole(server, file);
        assert_eq!(figure(&server.ask("info"), "records_repaired"), 1);
        eventually("the key is logged", || {
            server.log().contains(&format!("key {key} of database 0"))
        });
        let hint = format!("the disk of {} has damaged files", server.address());
        eventually("the status tells", || {
            kvclient(server, &["cluster", "status"]).stdout.contains(&hint)
        });
    }
    assert_eq!(figure(&cluster.servers[2].ask("info"), "damage_found"), 0);
    copies::assert_equal(&mut cluster);
}

#[test]
fn a_copy_of_a_pinned_database_that_is_repaired_after_a_flush_gets_no_flushed_key_r105() {
    let setup = Setup::steady(3).with_servers(&FLAGS).with_servers(&["--scrub-interval-s=2"]);
    let mut cluster = setup.with_ecs(&["--pin=0"]).start();
    let [old, new] = ["<old>", "<new>"].map(str::to_owned);
    for key in [&old, "<other>"] {
        set(&cluster.servers[0], key, &value_of(key));
    }
    assert_eq!(Resp::connect(cluster.servers[0].address()).last_of("FLUSHDB"), "+OK");
    fill(&cluster.servers, std::slice::from_ref(&new));

    // At one server, damage a flushed record and a live one. At another, damage the key of a
    // flushed record.
    flip(&cluster.servers[0], &value_of(&old));
    let damaged = [flip(&cluster.servers[0], &new), flip(&cluster.servers[1], &old)];
    for (server, file) in cluster.servers.iter().zip(&damaged) {
        wait_until_whole(server, file);
    }
    for index in 0..3 {
        cluster.servers[index].terminate();
        cluster.servers[index].start_again();
        cluster.wait_until_settled();
        let client = &mut Resp::connect(cluster.servers[index].address());
        assert_eq!(client.last_of("KEYS <*"), new);
        assert_eq!(client.last_of("DBSIZE"), ":13");
        assert_eq!(get(&cluster.servers[index], &new), value_of(&new));
    }
    copies::assert_equal(&mut cluster);
}

#[test]
fn keys_with_one_good_copy_each_stay_readable_at_every_server_r80() {
    let mut cluster = Setup::steady(3).with_servers(&FLAGS).start();
    let keys = keys_of_one_slot(3);
    fill(&cluster.servers, &keys);
    let mut damaged = Vec::new();
    for (index, server) in cluster.servers.iter().enumerate() {
        flip(server, &keys[index]);
        damaged.push(flip(server, &value_of(&keys[(index + 1) % 3])));
    }
    for server in &cluster.servers {
        for key in &keys {
            assert_eq!(get(server, key), value_of(key));
        }
    }
    for (server, file) in cluster.servers.iter().zip(&damaged) {
        // Retry, because a replica without a lease forwards the read to its primary, and so does
        // not find its own damage.
        eventually("the server meets its damage", || {
            keys.iter().all(|key| get(server, key) == value_of(key))
                && server.log().contains("cannot be read from this disk")
        });
        wait_until_whole(server, file);
    }
    copies::assert_equal(&mut cluster);
}

#[test]
fn a_record_without_a_good_copy_fails_alone_and_is_reported_until_its_key_is_written() {
    let cluster = Setup::steady(3).with_servers(&FLAGS).start();
    let keys = keys_of_one_slot(2);
    fill(&cluster.servers, &keys);
    let damaged: Vec<_> = cluster.servers.iter().map(|server| flip(server, &keys[0])).collect();
    let server = &cluster.servers[0];
    assert!(get(server, &keys[0]).starts_with("-ERR"));
    assert_eq!(get(server, &keys[1]), value_of(&keys[1]));
    eventually("health fails", || {
        let health = kvclient(server, &["cluster", "health"]);
        health.code() == 1 && health.stderr.contains("has damaged records")
    });
    assert!(damaged.iter().all(|file| file.exists()));

    set(server, &keys[0], "new");
    for (server, file) in cluster.servers.iter().zip(&damaged) {
        wait_until_whole(server, file);
    }
    kvclient(server, &["cluster", "health", "--wait", "60"]).succeeded();
}

#[test]
fn no_older_value_returns_if_no_hint_file_identifies_the_damaged_record_r81() {
    let mut cluster = Setup::steady(3).with_servers(&FLAGS).start();
    let keys = keys_of_one_slot(3);
    // Without this live data, a merge would remove the older values.
    set(&cluster.servers[0], "filler", &"x".repeat(100_000));
    for key in &keys {
        set(&cluster.servers[0], key, "older");
        set(&cluster.servers[0], key, &value_of(key));
    }
    let mut redis = Resp::connect(cluster.servers[0].address());
    assert_eq!(redis.number(&format!("DEL {}", keys[2])), Some(1));
    // Make each server store its commit points, by taking a backup. Otherwise the reconciliation
    // would restore the damaged records, which lie above the stored commit point.
    for server in &cluster.servers {
        eventually("the delete is committed", || server.ask("info").contains(" tombstones 1 "));
        let backup = server.dir().with_file_name("backup");
        assert!(server.ask(&format!("backup {}", backup.display())).starts_with("backup_success"));
        fs::remove_dir_all(backup).unwrap();
    }
    cluster.servers.iter().for_each(Server::pause);
    cluster.servers.iter_mut().for_each(Server::kill);
    let mut damaged = Vec::new();
    for (server, key) in cluster.servers.iter_mut().zip(&keys) {
        files(server, "hint").into_iter().for_each(|hint| fs::remove_file(hint).unwrap());
        damaged.push(flip(server, key));
        server.start_again();
    }

    let expected = [value_of(&keys[0]), value_of(&keys[1]), "$-1".to_owned()];
    for server in &cluster.servers {
        for (key, value) in keys.iter().zip(&expected) {
            eventually("the key is served", || {
                let found = get(server, key);
                assert!(found == *value || found.starts_with('-'), "{key}: {found}");
                found == *value
            });
        }
    }
    for (server, file) in cluster.servers.iter().zip(&damaged) {
        wait_until_whole(server, file);
    }
    kvclient(&cluster.servers[0], &["cluster", "verify"]).succeeded();
    copies::assert_equal(&mut cluster);
}

/// Raises the tombstone floor to a key's record, in the folder of a stopped server.
fn pass_tombstone_age(server: &Server, key: &str) {
    let store = records::open(server.dir()).unwrap();
    let slot = SlotId::new(slot_of(key)).unwrap();
    let floor = store.entry(slot, key.as_bytes()).unwrap().lsn;
    store.set_tombstone_floors(&[(slot, floor)]).unwrap();
    store.close().unwrap();
}

#[test]
fn the_log_names_the_old_values_that_may_be_deleted_after_damage_on_all_copies_r81() {
    let mut cluster = Setup::steady(3).with_servers(&FLAGS).start();
    let keys = keys_of_one_slot(5);
    keys.iter().for_each(|key| set(&cluster.servers[0], key, &value_of(key)));
    // Take a backup at each server, because that stores its commit points.
    for server in &cluster.servers {
        eventually("all is committed", || figure(&server.ask("info"), "keys") == 5);
        let backup = server.dir().with_file_name("backup");
        assert!(server.ask(&format!("backup {}", backup.display())).starts_with("backup_success"));
    }
    cluster.servers.iter().for_each(Server::pause);
    cluster.servers.iter_mut().for_each(Server::kill);
    for (server, key) in cluster.servers.iter().zip(&keys) {
        pass_tombstone_age(server, &keys[4]);
        files(server, "hint").into_iter().for_each(|hint| fs::remove_file(hint).unwrap());
        flip(server, key);
    }
    cluster.servers.iter_mut().for_each(Server::start_again);

    // The servers cannot tell whether one member has lost such a value, or the others have lost its
    // delete. So they log the key.
    let is_named = |key: &String| {
        let line = format!("key {key} of database 0 may be a deleted value");
        cluster.servers.iter().any(|server| server.log().contains(&line))
    };
    eventually("the log names them", || keys[..3].iter().filter(|key| is_named(key)).count() >= 2);
    assert!(!keys[3..].iter().any(is_named), "all members have these");
}

#[test]
fn a_pulled_backup_fetches_unreadable_records_from_other_members_r80() {
    let cluster = Setup::steady(3).with_servers(&FLAGS).start();
    let keys = keys_of_one_slot(6);
    let mut redis = Resp::connect(cluster.servers[0].address());
    let elements: String = (0..300).map(|number| format!(" element{number}.")).collect();
    assert_eq!(redis.number(&format!("RPUSH list{elements}")), Some(300));
    fill(&cluster.servers, &keys[..3]);
    // These keys stay in the active file, which has no hint file.
    keys[3..].iter().for_each(|key| set(&cluster.servers[0], key, &value_of(key)));
    for (index, server) in cluster.servers.iter().enumerate() {
        flip(server, &keys[index]);
        flip(server, &keys[3 + index]);
        flip(server, &format!("element{}.", 20 + 120 * index));
    }

    let folder = folder();
    let file = folder.path().join("all.backup").display().to_string();
    kvclient_succeeds(&cluster.servers[0], &["backup", "--to", &file]);
    let restored = Server::start(&[]);
    kvclient_succeeds(&restored, &["restore", "--cluster", &file]);
    for key in &keys {
        assert_eq!(get(&restored, key), value_of(key));
    }
    let range = "LRANGE list 0 -1";
    assert_eq!(Resp::connect(restored.address()).words(range), redis.words(range));
}

#[test]
fn a_standalone_server_keeps_the_damaged_file_and_reports_the_lost_key_after_a_restart() {
    let mut server = Server::start(&FLAGS);
    let keys = keys_of_one_slot(2);
    fill(std::slice::from_ref(&server), &keys);
    let file = flip(&server, &keys[0]);
    let verified = kvclient(&server, &["cluster", "verify"]);
    assert!(
        verified.code() == 1 && verified.stderr.contains("still damaged: 1 record"),
        "{verified:?}"
    );
    assert!(server.log().contains(&format!("key {} of database 0 cannot be read", keys[0])));
    server.terminate();
    server.start_again();
    eventually("the damage is known again", || figure(&server.ask("info"), "damaged_records") == 1);
    assert!(file.exists() && get(&server, &keys[0]).starts_with("-ERR"));
    assert_eq!(get(&server, &keys[1]), value_of(&keys[1]));

    assert_eq!(Resp::connect(server.address()).number(&format!("DEL {}", keys[0])), Some(1));
    wait_until_whole(&server, &file);
    kvclient(&server, &["cluster", "verify"]).succeeded();
}

#[test]
fn a_scrub_resumes_after_a_restart_with_the_files_that_it_has_not_read_r82() {
    let mut server = Server::start(&[FLAGS[0], "--scrub-rate=1MiB"]);
    for number in 0..80 {
        set(&server, &format!("key{number}"), &"x".repeat(100_000));
    }
    assert!(server.ask("verify start").starts_with("verify_success"));
    eventually("two files are read", || figure(&server.ask("info"), "scrubbed_bytes") > 2_200_000);
    server.terminate();
    server.start_again();
    eventually("the pass ends", || !server.ask("info").contains("last_scrub_at_s none"));
    let read_len = figure(&server.ask("info"), "scrubbed_bytes");
    assert!((1..6_100_000).contains(&read_len), "{read_len}");
}

#[test]
fn a_damaged_record_is_repaired_among_servers_with_tls_and_users_r80() {
    let secrets = Secrets::new(&[]);
    let setup = Setup::steady(3).with_servers(&FLAGS).with_servers(&["--scrub-interval-s=2"]);
    let setup = setup.with_all(secrets.flags("TLS USERS SECRET"));
    let cluster = setup.with_clients(secrets.config()).start();
    let mut client = cluster.client(Duration::from_secs(60));
    assert!(client.put(b"key", value_of("key").as_bytes()).is_done());
    let server = &cluster.servers[0];
    let file = flip(server, &value_of("key"));
    eventually("the damaged file is gone", || !file.exists());
    assert_eq!(figure(&cluster.ask(server, "info"), "records_repaired"), 1);
}

/// Changes a key in the folder of a stopped server, and keeps the checksums valid.
fn tamper(server: &Server, key: &str, write: impl Fn(SlotId, Lsn) -> Write<'static>) {
    let store = records::open(server.dir()).unwrap();
    let slot = SlotId::new(slot_of(key)).unwrap();
    let lsn = store.entry(slot, key.as_bytes()).unwrap().lsn;
    store.repair(&write(slot, lsn)).unwrap();
    store.close().unwrap();
}

#[test]
fn verify_finds_equal_copies_while_clients_write_and_names_the_slots_that_differ_r81() {
    let mut cluster: Cluster = Setup::steady(3).start();
    let mut redis = Resp::connect(cluster.servers[0].address());
    let elements: String = (0..3_000).map(|number| format!(" {number:0600}")).collect();
    assert_eq!(redis.words(&format!("RPUSH long{elements}")), ":3000\r\n");
    set(&cluster.servers[0], "victim", "value");
    let is_done = AtomicBool::new(false);
    let verified = thread::scope(|scope| {
        scope.spawn(|| {
            for number in (0..).take_while(|_| !is_done.load(Ordering::Relaxed)) {
                redis.words(&format!("SET key{} {number} PX {}", number % 50, 1 + number % 200));
                redis.words(&format!("DEL key{}", number % 7));
                redis.words("LMOVE long long LEFT RIGHT");
            }
        });
        let verified = kvclient(&cluster.servers[0], &["cluster", "verify"]);
        is_done.store(true, Ordering::Relaxed);
        verified
    });
    assert!(verified.code() == 0 && verified.stdout.contains(", compared "), "{verified:?}");

    let index = cluster.members("victim")[1];
    cluster.servers[index].terminate();
    tamper(&cluster.servers[index], "victim", |slot, lsn| Write::delete(slot, lsn, b"victim"));
    cluster.servers[index].start_again();
    cluster.wait_until_settled();
    let verified = kvclient(&cluster.servers[0], &["cluster", "verify"]);
    let differing: Vec<_> =
        verified.stderr.lines().filter(|line| line.contains("differs")).collect();
    assert!(verified.code() == 1 && !differing.is_empty(), "{verified:?}");
    let end = format!(" in slot {}", slot_of("victim"));
    assert!(differing.iter().all(|line| line.ends_with(&end)), "{verified:?}");
}
