//! Tests the line protocol and its clients when database 0 is pinned (R105).

use std::process::Command;

use harness::binaries::{LAST_RELEASE, folder, released};
use harness::tool::{kvclient_succeeds, run};
use harness::wait::{DEADLINE, skip};
use harness::{Setup, eventually};
use protocol::parse_ranges;

use super::data::{assert_filled, fill};
use super::{client_of, pinned};

#[test]
fn one_arc_names_the_primary_and_every_server_answers_reads_r105() {
    let cluster = pinned(5, "0");
    let primary = &cluster.servers[cluster.primary("a")];
    for process in [&cluster.ecs, &cluster.servers[0]] {
        let [writes, reads] = ["keyrange", "keyrange_read"].map(|verb| {
            let ranges = parse_ranges(process.ask(verb).split_once(' ').unwrap().1).unwrap();
            assert!(ranges.iter().all(|range| range.arc == hashring::Arc::WHOLE), "{ranges:?}");
            ranges.iter().map(|range| range.server).collect::<Vec<_>>()
        });
        assert_eq!(
            (&writes[..], reads[0], reads.len()),
            (&[primary.address()][..], primary.address(), 5)
        );
    }

    assert_eq!(primary.ask("put a 1"), "put_success a");
    assert_eq!(client_of(primary, 0).last_of("RPUSH list x,SET b 2,GET a"), "1");
    for server in &cluster.servers {
        // Retry, because a replica refuses to read a key until it learns that the write is
        // committed (R14).
        eventually("it has the value", || server.ask("get b") == "get_success b 2");
        assert!(server.ask("get none").starts_with("get_error none"));
        assert!(server.ask("get list").starts_with("get_error list "));
        assert!(server.ask("snapshot a").starts_with("snapshot_item a "));
    }
    assert_eq!(primary.ask("delete a"), "delete_success a");
}

#[test]
fn the_client_library_finds_a_pinned_database_0_even_with_one_copy_r105() {
    for replica_count in ["1", "3"] {
        let setup = harness::Setup::steady(5).with_servers(&["--sync=never"]);
        let cluster = setup.with_ecs(&["--pin=0", "--replicas", replica_count]).start();
        cluster.wait_until_settled();
        for (index, server) in cluster.servers.iter().enumerate() {
            kvclient_succeeds(server, &["put", &format!("key{index}"), "value"]);
            assert_eq!(kvclient_succeeds(server, &["get", "key0"]).stdout, "value");
        }
        let mut client = cluster.client(DEADLINE);
        assert!(client.transaction().put(b"x", b"1").delete(b"key4").commit().is_done());
        let (mut keys, mut cursor) = (Vec::new(), None);
        loop {
            let page = client.scan(cursor.as_ref(), 1000).unwrap();
            keys.extend(page.entries.into_iter().map(|(key, _)| String::from_utf8(key).unwrap()));
            cursor = page.next;
            if cursor.is_none() {
                break;
            }
        }
        keys.sort();
        assert_eq!(keys, ["key0", "key1", "key2", "key3", "x"]);
        assert_eq!(client_of(&cluster.servers[0], 0).last_of("MGET x key4"), "1 $-1");
    }
}

#[test]
#[ignore = "heavy: builds the released version"]
fn a_released_kvclient_uses_a_pinned_database_0_and_its_backup_is_whole_r105() {
    let Some(old) = released(LAST_RELEASE) else {
        return skip("this clone has no history to build the released version from");
    };
    // Hold the cluster at level 9, because the current level would refuse the old client's backups
    // (R191).
    let setup = Setup::steady(6).with_servers(&["--sync=never"]);
    let cluster = setup.with_ecs(&["--pin=0", "--max-format-level=9"]).start();
    cluster.wait_until_settled();
    let place = folder();
    let old_kvclient = |index: usize, words: &[&str]| {
        let address = cluster.servers[index].address().to_string();
        run(Command::new(old.join("kvclient")).args(["-s", &address]).args(words))
            .succeeded()
            .stdout
    };
    fill(&cluster.servers[0]);
    for index in 0..6 {
        old_kvclient(index, &["put", "key1", "1"]);
        assert_eq!(old_kvclient(index, &["get", "key2"]), "2");
    }
    let [file, copies] = ["file", "copies"].map(|it| place.path().join(it).display().to_string());
    old_kvclient(0, &["backup", "--to", &file]);
    old_kvclient(1, &["backup", "--cluster", &copies]);
    for backup in [&file, &copies] {
        assert_eq!(client_of(&cluster.servers[0], 0).last_of("FLUSHALL"), "+OK");
        kvclient_succeeds(&cluster.servers[2], &["restore", "--cluster", backup]);
        assert_filled(&cluster.servers[3]);
    }
}
