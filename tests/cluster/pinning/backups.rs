//! Tests backups and copied folders that contain a pinned database (R75, R105, R106).

use std::fs;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use harness::binaries::folder;
use harness::tool::kvclient_succeeds;
use harness::{Cluster, Launch, Server, Setup, eventually, kvclient};

use super::data::{assert_filled, fill};
use super::{change, client_of, pinned};
use crate::server::memory_limit::{Load, info, peak_len};

const FLAGS: [&str; 1] = ["--sync=never"];

fn path_in(home: &Path, name: &str) -> String {
    home.join(name).display().to_string()
}

/// Starts a standalone server on a folder.
fn standalone_on(dir: &str, flags: &[&str]) -> Server {
    Launch::new(&[&FLAGS, flags].concat()).on(Path::new(dir)).start()
}

/// Returns a new standalone server into which a backup was restored.
fn restored(backup: &str) -> Server {
    let server = Server::start(&FLAGS);
    kvclient_succeeds(&server, &["--timeout=180", "restore", "--cluster", backup]);
    server
}

/// Fills database 1 until its keys use `percent` of the memory for keys. Returns the number of
/// keys.
fn fill_memory(server: &Server, load: Load, percent: usize) -> usize {
    let client = &mut client_of(server, 1);
    let goal_len = info(server, "key_memory_max_bytes") * percent / 100;
    let mut request_count = 0;
    while info(server, "key_memory_bytes") < goal_len {
        let numbers = request_count..request_count + 500 / load.key_count();
        let requests: Vec<_> = numbers.clone().map(|number| load.request(number)).collect();
        client.send_together(&requests);
        assert!(numbers.clone().all(|_| !client.reply().starts_with(b"-")));
        request_count = numbers.end;
    }
    request_count * load.key_count()
}

#[test]
fn a_backup_of_a_database_that_nearly_fills_the_memory_leaves_room_for_the_others_r75() {
    // Collections get a lower percentage, because the server keeps a second copy of their long
    // names.
    for (load, percent) in [(Load::LongKeys, 90), (Load::Collections, 70)] {
        let setup = Setup::steady(1).with_servers(&["--sync=never", "--max-memory=96MiB"]);
        let cluster = setup.with_ecs(&["--replicas=1", "--pin=1"]).start();
        let server = &cluster.servers[0];
        let key_count = fill_memory(server, load, percent);
        let home = folder();
        let file = path_in(home.path(), "all.backup");

        let is_done = AtomicBool::new(false);
        let saved = thread::scope(|scope| {
            scope.spawn(|| {
                let neighbor = &mut client_of(server, 0);
                while !is_done.load(Ordering::Relaxed) {
                    assert_eq!(neighbor.last_of("SET new v"), "+OK", "{load:?}");
                    assert_eq!(neighbor.last_of("DEL new"), ":1");
                }
            });
            let saved = kvclient(server, &["backup", "--to", &file]);
            is_done.store(true, Ordering::Relaxed);
            saved
        });
        saved.succeeded();
        assert!(peak_len(server) < info(server, "max_memory_bytes"), "{load:?}");
        assert!(!server.log().contains("memory full"), "{load:?}");
        let verified = kvclient_succeeds(server, &["verify", &file]).stdout.replace(',', "");
        assert!(verified.contains(&format!("database 1: {key_count} keys")), "{verified}");
    }
}

#[test]
fn a_slot_that_is_read_in_several_passes_yields_each_key_once_and_no_flushed_key_r75() {
    let cluster = pinned(3, "0,1");
    let server = &cluster.servers[0];
    // These flushed records stay in the files, which makes the slots too large to read in one pass.
    for database in [0, 1] {
        let client = &mut client_of(server, database);
        for part in 0..20 {
            let strings: String = (0..1000).map(|it| format!(" {part}-{it:0100} v")).collect();
            assert_eq!(client.last_of(&format!("MSET{strings}")), "+OK");
        }
        assert_eq!(client.last_of("FLUSHDB"), "+OK");
    }
    fill(server);
    let home = folder();
    let file = path_in(home.path(), "all.backup");
    let saved = kvclient_succeeds(server, &["backup", "--to", &file]);
    assert!(saved.stderr.contains("saved 610 keys"), "{saved:?}");
    assert_filled(&restored(&file));
}

#[test]
fn a_standalone_server_on_a_copy_reads_and_exports_all_keys_whatever_the_ring_r105() {
    for setup in [Setup::steady(2), Setup::steady(2).with_whole_ring()] {
        let cluster = setup.with_servers(&FLAGS).with_ecs(&["--replicas=2", "--pin=0"]).start();
        let member = &cluster.servers[0];
        fill(member);
        let home = folder();
        let [copy, made, file] = ["copy", "made", "all.jsonl"].map(|it| path_in(home.path(), it));
        kvclient_succeeds(member, &["backup", &copy]);
        kvclient_succeeds(member, &["restore", &copy, &made]);
        // Without `backup.json`, the copy looks like a set-aside folder (`aside-…`).
        fs::remove_file(Path::new(&copy).join("backup.json")).unwrap();
        drop(cluster);

        for dir in [copy, made] {
            let mut server = standalone_on(&dir, &[]);
            assert_filled(&server);
            let exported = kvclient_succeeds(&server, &["export", &file]);
            assert!(exported.stderr.contains("exported 610 records"), "{exported:?}");
            let client = &mut client_of(&server, 0);
            assert_eq!(client.last_of("MSET key1 new more 2,MOVE list 2"), ":1");
            server.terminate();
            server.start_again();
            assert_eq!(client_of(&server, 0).last_of("MGET key1 key2 more"), "new 2 2");
            assert_eq!(client_of(&server, 2).last_of("LLEN list"), ":3000");
        }
    }
}

#[test]
fn a_new_cluster_can_be_founded_on_a_folder_with_a_pinned_database_r210() {
    let setup = || Setup::steady(1).with_whole_ring().with_servers(&FLAGS);
    let old = setup().with_ecs(&["--replicas=1", "--pin=3"]).start();
    assert_eq!(client_of(&old.servers[0], 3).last_of("SET k v"), "+OK");
    let home = folder();
    let copy = path_in(home.path(), "copy");
    kvclient_succeeds(&old.servers[0], &["backup", &copy]);

    let new =
        setup().with_ecs(&["--replicas=1"]).with_launch(0, Launch::new(&[]).on(Path::new(&copy)));
    let new = new.start();
    assert_eq!(client_of(&new.servers[0], 3).last_of("GET k"), "v");
}

/// Sets the keys `k0` to `k19` of databases 0 and 1.
fn set_keys(server: &Server, value: &str) {
    let strings: String = (0..20).map(|it| format!(" k{it} {value}")).collect();
    for database in [0, 1] {
        let set = || client_of(server, database).last_of(&format!("MSET{strings}"));
        eventually("the keys are set", || set() == "+OK");
    }
}

fn assert_keys(server: &Server, value: &str) {
    let keys: String = (0..20).map(|it| format!(" k{it}")).collect();
    for database in [0, 1] {
        let values = client_of(server, database).last_of(&format!("MGET{keys}"));
        assert_eq!(values, [value; 20].join(" "), "{database}");
    }
}

/// Returns a cluster that was recovered from the copy of its server 2, which dates from before the
/// databases were pinned. That copy's spread keys have the value `flushed`, and the pinned keys
/// have `new`.
fn recovered_from_before_a_pin() -> Cluster {
    let mut cluster = Setup::of(3).start();
    set_keys(&cluster.servers[0], "flushed");
    cluster.servers[2].kill();
    eventually("all is flushed", || client_of(&cluster.servers[0], 0).last_of("FLUSHALL") == "+OK");
    eventually("no slot has the old copy", || {
        (0..100).all(|it| cluster.members(&it.to_string()).len() == 2)
            && kvclient(&cluster.servers[0], &["cluster", "pin", "0"]).code() == 0
    });
    change(&cluster, "pin", 1);

    let lost = [0, 1].map(|index| cluster.servers[index].address().to_string());
    cluster.servers[..2].iter_mut().for_each(Server::kill);
    cluster.servers[2].start_again();
    let recover = ["cluster", "recover", "--yes", &lost[0], &lost[1]];
    eventually("it is recovered", || kvclient(&cluster.servers[2], &recover).code() == 0);
    set_keys(&cluster.servers[2], "new");
    assert_eq!(client_of(&cluster.servers[2], 1).last_of("DBSIZE"), ":40");
    cluster
}

#[test]
fn keys_that_a_recovery_brings_back_from_before_a_pin_are_in_no_backup_r106() {
    let cluster = recovered_from_before_a_pin();
    let server = &cluster.servers[2];
    let home = folder();
    let [file, copies, copy, made] =
        ["file", "copies", "copy", "made"].map(|it| path_in(home.path(), it));
    let saved = kvclient_succeeds(server, &["backup", "--to", &file]);
    assert!(saved.stderr.contains("saved 40 keys"), "{saved:?}");
    kvclient_succeeds(server, &["backup", "--cluster", &copies]);
    kvclient_succeeds(server, &["backup", &copy]);
    kvclient_succeeds(server, &["restore", &copy, &made]);
    for new in [restored(&file), restored(&copies), standalone_on(&made, &[])] {
        assert_keys(&new, "new");
        assert_eq!(client_of(&new, 1).last_of("DBSIZE"), ":20");
    }
    let exported = kvclient_succeeds(server, &["export", "-", "--format=jsonl"]).stdout;
    assert!(exported.contains("new") && !exported.contains("flushed"), "{exported}");

    // A server's own files do not show which placement is newer, so the flag decides.
    for (flags, value, advice) in
        [(&[][..], "new", "with --unpin 1"), (&["--unpin=0,1"], "flushed", "without --unpin 1")]
    {
        let mut both = standalone_on(&copy, flags);
        assert_keys(&both, value);
        assert!(both.log().contains(advice), "{}", both.log());
        both.terminate();
    }
}

#[test]
fn keys_that_a_recovery_brings_back_from_before_a_pin_are_not_listed_and_a_flush_removes_them_r106()
{
    let cluster = recovered_from_before_a_pin();
    let mut client = client_of(&cluster.servers[2], 1);
    assert_eq!(client.last_of("DEL k10"), ":1");
    assert_eq!(client.last_of("KEYS k10"), client.last_of("KEYS none"));
    assert_eq!(client.last_of("KEYS k11"), "k11");
    assert_eq!(client.last_of("FLUSHDB"), "+OK");
    assert_eq!(client.last_of("DBSIZE"), ":0");
}
