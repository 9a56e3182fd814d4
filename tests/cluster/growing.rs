//! Tests a standalone server that becomes the first server of a cluster, and keeps all its data.

use bitcask::{Config, Lsn, SlotId, Store, Write};
use harness::binaries::{binary, scratch};
use harness::{Cluster, Launch, Server, Setup, eventually, run};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use tempfile::TempDir;

const PATIENCE: Duration = Duration::from_secs(30);
const KEY_COUNT: usize = 300;

/// Returns a stopped standalone server that has stored records of each kind in two incarnations,
/// and its reply to `read` for each key.
fn stored() -> (Server, Vec<(String, String)>) {
    let mut alone = Server::start(&[]);
    for life in 0..2 {
        let mut line = alone.connect();
        for number in 0..KEY_COUNT {
            line.ask(&format!("put key{number} value{number}-{life}"));
        }
        line.ask("put gone soon");
        assert_eq!(line.ask("delete gone"), "delete_success gone");
        assert!(line.ask("with ttl=3600000 put session s").starts_with("put_"));
        alone.kill();
        alone.start_again();
    }
    let keys = (0..KEY_COUNT).map(|number| format!("key{number}"));
    let keys = keys.chain(["gone".to_owned(), "session".to_owned()]);
    let mut line = alone.connect();
    let replies = keys.map(|key| (line.ask(&format!("read {key}")), key));
    let replies: Vec<_> = replies.map(|(reply, key)| (key, reply)).collect();
    drop(line);
    assert_eq!(alone.terminate().code(), Some(0));
    (alone, replies)
}

/// Returns a new ECS without servers, whose ring has as many slots as a standalone server.
fn new_cluster() -> Cluster {
    Setup::of(0).with_whole_ring().start_only()
}

/// Founds a cluster with a server on `dir`. Asserts that the server has all its data, and accepts
/// writes.
fn found_cluster(dir: &Path, replies: &[(String, String)]) -> Cluster {
    let mut cluster = new_cluster();
    let first = cluster.start_server(Launch::new(&[]).on(dir));
    cluster.wait_for(first, "read key0", |said| *said == *replies[0].1);
    for (key, reply) in replies {
        assert_eq!(&cluster.servers[first].ask(&format!("read {key}")), reply);
    }
    // A new write must supersede the old records, although those have high lsns from several
    // incarnations.
    assert_eq!(cluster.servers[first].ask("put key1 new"), "put_update key1");
    cluster.servers[first].kill();
    cluster.servers[first].start_again();
    cluster.wait_for(first, "get key1", |said| said == "get_success key1 new");
    cluster
}

/// Adds two servers, and removes the first for good. Asserts that all data is still there.
fn grow_and_lose_founder(mut cluster: Cluster, replies: &[(String, String)]) {
    for _ in 0..2 {
        cluster.start_server(Launch::new(&[]));
    }
    cluster.wait_until_level();
    cluster.servers[0].kill();
    fs::remove_dir_all(cluster.servers[0].dir()).expect("it is there");
    let mut client = cluster.client(PATIENCE);
    for (key, reply) in replies.iter().filter(|(key, _)| key != "key1") {
        let found = client.get(key.as_bytes()).expect("others have it");
        let value = reply.strip_prefix("read_success ").and_then(|rest| rest.split(' ').nth(2));
        assert_eq!(found.as_deref(), value.map(str::as_bytes), "{key}");
    }
    assert_eq!(client.get(b"key1").expect("others have it").as_deref(), Some(&b"new"[..]));
}

/// Returns a folder that was restored from a standalone server's backup, and that server's reply to
/// `read` for each key.
fn restored(home: &TempDir) -> (PathBuf, Vec<(String, String)>) {
    let (mut alone, replies) = stored();
    let (backup, restored) = (home.path().join("backup"), home.path().join("restored"));
    alone.start_again();
    let said = alone.ask(&format!("backup {}", backup.display()));
    assert!(said.starts_with("backup_success"), "{said}");
    run(Command::new(binary("kvclient")).arg("restore").arg(&backup).arg(&restored)).succeeded();
    (restored, replies)
}

#[test]
fn a_standalone_server_becomes_the_first_server_of_a_cluster() {
    let (alone, replies) = stored();
    found_cluster(alone.dir(), &replies);
    let home = TempDir::new_in(scratch()).expect("a folder can be made");
    let (restored, replies) = restored(&home);
    found_cluster(&restored, &replies);
}

#[test]
#[ignore = "heavy: copies of 4,096 slots"]
fn a_standalone_server_grows_into_a_cluster_that_survives_its_loss() {
    let (alone, replies) = stored();
    grow_and_lose_founder(found_cluster(alone.dir(), &replies), &replies);
}

#[test]
#[ignore = "heavy: copies of 4,096 slots"]
fn a_restored_standalone_backup_grows_into_a_cluster_that_survives_its_loss() {
    let home = TempDir::new_in(scratch()).expect("a folder can be made");
    let (restored, replies) = restored(&home);
    grow_and_lose_founder(found_cluster(&restored, &replies), &replies);
}

#[test]
fn only_the_first_server_can_bring_data_and_a_later_one_is_refused_and_keeps_its_data() {
    let (mut alone, replies) = stored();
    let mut cluster = new_cluster();
    let first = cluster.start_server(Launch::new(&[]));
    cluster.wait_for(first, "get k", |said| said == "get_error k not found");
    let second = cluster.start_server(Launch::new(&[]).on(alone.dir()));
    eventually("it says what to do", || {
        cluster.servers[second].log().contains("`kvclient export` and `kvclient import`")
    });
    assert_eq!(cluster.status().servers.len(), 1, "it is not registered");
    assert_eq!(cluster.servers[second].terminate().code(), Some(0));
    alone.start_again();
    for (key, reply) in &replies {
        assert_eq!(&alone.ask(&format!("read {key}")), reply);
    }
}

#[test]
fn a_folder_that_lacks_slots_cannot_found_a_cluster() {
    let home = TempDir::new_in(scratch()).expect("a folder can be made");
    let (store, _) = Store::open(home.path(), Config::default()).expect("a store can be made");
    let some: Vec<SlotId> = SlotId::all().skip(7).collect();
    store.create_slots(&some).expect("slots can be made");
    let written = store.append(&[Write::put(some[0], Lsn::new(3, 1), b"k", b"v")]);
    store.publish(written.expect("there is room"));
    store.close().expect("the disk works");
    drop(store);
    let cluster = new_cluster();
    let flags = ["--bootstrap", &cluster.ecs.address().to_string()];
    let refused = Launch::new(&flags).on(home.path()).start_refused();
    eventually("it says what is missing", || refused.log().contains("lacks 7 of 4096 slots"));
    assert!(cluster.status().servers.is_empty(), "it is not registered");
}
