//! Tests opening what release 7c9437f9 added to folders and backups: JSON documents, indexes,
//! closed and swapped applications, denied commands, and read-only passwords.
//!
//! The release's files `redis-reads` and `application-reads` read the documents and search the
//! indexes, so the modules `types` and `applications` compare those replies too.

use std::path::PathBuf;

use harness::applications::log_in;
use harness::binaries::top;
use harness::resp::Resp;
use harness::tool::kvclient_succeeds;
use harness::{Cluster, Launch, Server};
use serde_json::Value;

use super::applications::{await_applications, password};
use super::types::{ask, ask_words};
use super::{RELEASED, cluster_on, copy_of, wait_for_format_level};

/// Requests that depend on what `make.sh` has stored, with their replies.
const REQUESTS: [(&str, &str); 8] = [
    ("JSON.NUMINCRBY book:1 .year 200", "$4\r\n2015\r\n"),
    (r#"JSON.SET book:4 $ {"title":"Beloved","year":1987}"#, "+OK\r\n"),
    ("DEL book:2", ":1\r\n"),
    (
        "FT.SEARCH books @year>=1900 NOCONTENT SORTBY year DIALECT 2",
        "*3\r\n:2\r\n$6\r\nbook:4\r\n$6\r\nbook:1\r\n",
    ),
    ("APPEND single:page !", ":5001\r\n"),
    ("SELECT 3", "+OK\r\n"),
    ("HSET person:2 name Grace", ":0\r\n"),
    ("FT.SEARCH people grace NOCONTENT", "*2\r\n:1\r\n$8\r\nperson:2\r\n"),
];

/// Returns the folders of the releases that have documents.
fn releases() -> impl Iterator<Item = PathBuf> {
    RELEASED[7..].iter().map(|commit| top().join("tests/released").join(commit))
}

fn assert_indexes_follow_writes(server: &Server) {
    let client = &mut Resp::connect(server.address());
    for (request, expected) in REQUESTS {
        assert_eq!(String::from_utf8_lossy(&ask(client, request)), expected, "{request}");
    }
    // These bytes are two numbers close to zero, so `book:3` is farther away.
    let nearest = ["FT.SEARCH", "books", "*=>[KNN 1 @place $v]", "PARAMS", "2", "v", "00000000"];
    let nearest = [&nearest[..], &["NOCONTENT", "DIALECT", "2"]].concat();
    assert_eq!(
        ask_words(&mut Resp::connect(server.address()), &nearest),
        b"*2\r\n:1\r\n$6\r\nbook:1\r\n"
    );
}

/// Asserts that the applications still refuse what they refused in the release.
fn assert_restrictions(server: &Server) {
    await_applications(server);
    let shop = &mut log_in(server.address(), &password("shop"));
    assert!(shop.last_of("FLUSHALL").starts_with("-NOPERM"));
    let reader = &mut log_in(server.address(), &password("reader"));
    assert_eq!(ask(reader, "GET owner"), b"$4\r\nshop\r\n");
    assert!(reader.last_of("DEL owner").starts_with("-NOPERM"));

    let list = kvclient_succeeds(server, &["app", "list", "--json"]).stdout;
    let list: Vec<Value> = serde_json::from_str(&list).unwrap();
    let closed = list.iter().filter(|application| application["is_closed"] == true);
    assert_eq!(closed.map(|application| &application["name"]).collect::<Vec<_>>(), ["archive"]);
    kvclient_succeeds(server, &["app", "open", "archive"]);
    let archive = &mut log_in(server.address(), &password("archive"));
    assert_eq!(ask(archive, "GET owner"), b"$7\r\nstaging\r\n");
    assert_eq!(ask(archive, "FCALL year 0"), b":1815\r\n");
}

#[test]
fn released_folders_open_with_indexes_and_the_restrictions_of_applications() {
    let assert_both = |server: &Server| {
        assert_indexes_follow_writes(server);
        assert_restrictions(server);
    };
    for release in releases() {
        for end in ["stopped", "killed"] {
            let copy = copy_of(&release.join(end));
            assert_both(&Launch::new(&[]).on(&copy.path().join("alone/server")).start());
            assert_both(&cluster_on(&copy.path().join("cluster")).servers[0]);
        }
    }
}

#[test]
fn released_backups_and_histories_restore_indexes_and_restrictions() {
    for release in releases() {
        let copy = copy_of(&release);
        for name in ["all.backup", "backup", "history"] {
            let path = copy.path().join(name);
            let cluster = Cluster::steady(2);
            wait_for_format_level(&cluster);
            let restore = ["restore", "--cluster", path.to_str().unwrap()];
            kvclient_succeeds(&cluster.servers[0], &restore);
            assert_indexes_follow_writes(&cluster.servers[1]);
            assert_restrictions(&cluster.servers[0]);
        }
    }
}
