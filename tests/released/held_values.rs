//! Values and settings of every kind, which a cluster must keep through an upgrade and a rollback.

use cluster::Level;
use harness::resp::Resp;
use harness::tool::kvclient_succeeds;
use harness::{Cluster, Server, eventually, kvclient};

use super::fields::assert_notifies;
use super::functions::assert_cache_settings;
use super::pinned::{assert_own_channels, pinned_databases};
use super::types::ask;

const LIBRARY: &str =
    "#!lua name=answers\nredis.register_function('answer',function()return(42)end)";

/// What programs log when they cannot read a message.
const COMPLAINTS: [&str; 3] = ["invalid message", "sent invalid", "unknown variant"];

pub(super) fn write_values(cluster: &Cluster) {
    let server = &cluster.servers[0];
    let client = &mut Resp::connect(server.address());
    ask(client, "HSET session token secret");
    ask(client, "HPEXPIREAT session 5000000000000 FIELDS 1 token");
    eventually("notifications are on", || {
        client.words("CONFIG SET notify-keyspace-events Eh") == "+OK\r\n"
    });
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

    ask(client, r#"JSON.SET book:1 $ {"year":1815}"#);
    eventually("the index is stored", || {
        client.words("FT.CREATE books ON JSON PREFIX 1 book: SCHEMA $.year AS year NUMERIC");
        client.last_of("FT._LIST") == "books"
    });

    eventually("the database is pinned", || kvclient(server, &["cluster", "pin", "3"]).code() == 0);
    for request in ["SET victim again", "CONFIG SET own-channels-databases 3", "SELECT 3"] {
        assert_eq!(ask(client, request), b"+OK\r\n", "{request}");
    }
    for number in 0..50 {
        ask(client, &format!("LPUSH jobs {number:0100}"));
    }
}

/// Asserts that every server has what [`write_values`] has stored, and that every process has
/// understood all messages.
pub(super) fn assert_values_at_level(cluster: &Cluster, level: Level) {
    assert_eq!(cluster.status().level, Some(level));
    assert_eq!(pinned_databases(cluster), [3]);
    for server in &cluster.servers {
        let client = &mut Resp::connect(server.address());
        for (request, expected) in [
            ("STRLEN large", ":100000\r\n"),
            ("LLEN backlog", ":50\r\n"),
            ("FCALL answer 0", ":42\r\n"),
            ("GET victim", "$5\r\nagain\r\n"),
            ("HPEXPIRETIME session FIELDS 1 token", "*1\r\n:5000000000000\r\n"),
            ("FT.SEARCH books @year==1815 NOCONTENT DIALECT 2", "*2\r\n:1\r\n$6\r\nbook:1\r\n"),
            ("SELECT 3", "+OK\r\n"),
            ("LLEN jobs", ":50\r\n"),
        ] {
            assert_eq!(String::from_utf8_lossy(&ask(client, request)), expected, "{request}");
        }
        assert_cache_settings(server);
        assert_own_channels(server);
    }
    assert_notifies(&cluster.servers[2]);
    // Retried, because a slot that is moving is not compared.
    eventually("all copies are whole and equal", || {
        kvclient(&cluster.servers[0], &["cluster", "verify"]).code() == 0
    });
    for log in cluster.nodes().chain(&cluster.servers).map(Server::log) {
        let complaint = log.lines().find(|line| COMPLAINTS.iter().any(|it| line.contains(it)));
        assert_eq!(complaint, None);
    }
}
