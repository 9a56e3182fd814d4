//! A cluster of ecf31804 is upgraded while it serves, held at level 6, and taken back.
//!
//! While the level is held, the cluster goes through all that would leave marks at level 7. The old
//! programs must still read every folder and every message.

use cluster::Level;
use harness::binaries::released;
use harness::resp::Resp;
use harness::tool::kvclient_succeeds;
use harness::wait::{DEADLINE, skip};
use harness::{Cluster, assert_serves_while, eventually, kvclient};

use super::functions::assert_cache_settings;
use super::level_six::{released_group, take_back, upgrade_held, wait_until_healthy};
use super::types::ask;
use super::{RELEASED, wait_for_format_level};
use crate::cluster::differing_copies::lose_key;

const LIBRARY: &str =
    "#!lua name=answers\nredis.register_function('answer',function()return(42)end)";

/// Stores what needs level 6.
pub(super) fn write_values(cluster: &Cluster) {
    let server = &cluster.servers[0];
    let client = &mut Resp::connect(server.address());
    ask(client, &format!("SETRANGE large 0 {}", "x".repeat(100_000)));
    for number in 0..50 {
        ask(client, &format!("LPUSH backlog {number:0100}"));
    }
    eventually("the library is stored", || {
        client.ask(&["FUNCTION", "LOAD", "REPLACE", LIBRARY]) == b"$7\r\nanswers\r\n"
    });
    ask(client, "CONFIG SET maxmemory 1gb maxmemory-policy volatile-lfu");
    kvclient_succeeds(
        server,
        &["cache", "--database=1", "--maxmemory=64MiB", "--policy=allkeys-lru"],
    );
}

pub(super) fn assert_values_at_level(cluster: &Cluster, level: Level) {
    assert_eq!(cluster.status().level, Some(level));
    for server in &cluster.servers {
        let client = &mut Resp::connect(server.address());
        for (request, expected) in [
            ("STRLEN large", ":100000\r\n"),
            ("LLEN backlog", ":50\r\n"),
            ("FCALL answer 0", ":42\r\n"),
            ("GET victim", "$5\r\nagain\r\n"),
            ("HPEXPIRETIME session FIELDS 1 token", "*1\r\n:5000000000000\r\n"),
        ] {
            assert_eq!(String::from_utf8_lossy(&ask(client, request)), expected, "{request}");
        }
        assert_cache_settings(server);
    }
    // A slot that moves meanwhile is not compared.
    eventually("all copies are whole and equal", || {
        kvclient(&cluster.servers[0], &["cluster", "verify"]).code() == 0
    });
}

/// Kills a server, and then stops two, so that slots lose members down to their last.
pub(super) fn restart_servers(cluster: &mut Cluster) {
    cluster.servers[0].kill();
    cluster.servers[0].start_again();
    wait_until_healthy(cluster);
    for server in &mut cluster.servers[1..] {
        assert_eq!(server.terminate().code(), Some(0));
    }
    for server in &mut cluster.servers[1..] {
        server.start_again();
    }
    wait_until_healthy(cluster);
}

/// Has a scrub and a comparison find copies that differ, which the map must not remember yet.
fn find_difference(cluster: &mut Cluster) {
    ask(&mut Resp::connect(cluster.servers[0].address()), "SET victim first");
    lose_key(&mut cluster.servers[2], "victim");
    wait_until_healthy(cluster);
    let server = &cluster.servers[0];
    eventually("the comparison finds it", || {
        kvclient(server, &["cluster", "verify"]).stderr.contains("differs from the primary")
    });
    assert_eq!(cluster.status().differences.len(), 0);
    let wrong = cluster.servers[2].address().to_string();
    let refused = kvclient(server, &["cluster", "discard", "--yes", &wrong]);
    assert!(refused.code() == 1 && refused.stderr.contains("format level 7"), "{refused:?}");
    ask(&mut Resp::connect(server.address()), "SET victim again");
}

#[test]
#[ignore = "heavy: builds the released version"]
fn a_cluster_that_is_held_at_level_6_is_used_taken_back_and_then_raised_r48() {
    let Some(old) = released(RELEASED[4]) else {
        return skip("this clone has no history to build the released version from");
    };
    let mut cluster = released_group(&old);
    assert_serves_while(&mut cluster, DEADLINE, |cluster, progress| {
        upgrade_held(cluster, Level::REPAIRS, progress);
        write_values(cluster);
        restart_servers(cluster);
        find_difference(cluster);
        assert_values_at_level(cluster, Level::REPAIRS);

        take_back(cluster, &old, progress);
        assert_values_at_level(cluster, Level::REPAIRS);

        upgrade_held(cluster, Level::REPAIRS, progress);
        assert_eq!(cluster.status().level, Some(Level::REPAIRS));
        let refused = kvclient(&cluster.servers[0], &["cluster", "pin", "9"]);
        assert!(refused.code() == 1 && refused.stderr.contains("format level 7"), "{refused:?}");
        kvclient_succeeds(&cluster.servers[0], &["cluster", "raise-level"]);
        wait_for_format_level(cluster);
        progress.wait_for(20);
        assert_values_at_level(cluster, Level::OWN);
    });
}
