//! Tests how operators make a database relaxed, and where the setting is shown.

use harness::applications::log_in;
use harness::resp::Resp;
use harness::tool::kvclient_succeeds;
use harness::{Cluster, Server, eventually, kvclient};

const RISK: &str = "can lose the last 0.2 s of writes if all copies lose power";

/// Returns the value of `appendfsync` that each server reports to the clients of a database.
fn appendfsync(cluster: &Cluster, database: u8) -> Vec<String> {
    let ask = format!("SELECT {database},CONFIG GET appendfsync");
    let answer = |server: &Server| Resp::connect(server.address()).last_of(&ask);
    cluster.servers.iter().map(|server| answer(server).replace("appendfsync ", "")).collect()
}

#[test]
fn all_servers_apply_a_durability_change_once_it_is_confirmed_r137() {
    let cluster = Cluster::steady(3);
    let server = &cluster.servers[0];
    let relax = ["cache", "--database", "3", "--durability", "relaxed"];
    let shown = kvclient_succeeds(server, &relax).stdout;
    assert!(shown.contains("relaxed databases: 3\n") && shown.contains(RISK), "{shown}");
    assert_eq!(appendfsync(&cluster, 3), ["everysec"; 3]);
    assert_eq!(appendfsync(&cluster, 0), ["always"; 3]);
    eventually("the status names the database", || {
        let status = kvclient_succeeds(server, &["cluster", "status"]).stdout;
        status.contains("noeviction, relaxed") && status.contains(RISK)
    });

    let client = &mut Resp::connect(server.address());
    assert_eq!(client.words("CONFIG SET relaxed-databases 4,3"), "+OK\r\n");
    assert_eq!(client.last_of("CONFIG GET relaxed-databases"), "relaxed-databases 3,4");
    kvclient_succeeds(server, &["cache", "--database", "3", "--reset"]);
    let shown =
        kvclient_succeeds(server, &["cache", "--database", "4", "--durability", "synced"]).stdout;
    assert!(!shown.contains("relaxed"), "{shown}");
    for database in [3, 4] {
        assert_eq!(appendfsync(&cluster, database), ["always"; 3]);
    }
    for (request, cause) in [
        ("CACHE DURABILITY 3 fast", "synced or relaxed"),
        ("CACHE DURABILITY 16 relaxed", "out of range"),
        ("CONFIG SET relaxed-databases 16", "numbers from 0 to 15"),
    ] {
        assert!(client.words(request).contains(cause), "{request}");
    }
}

#[test]
fn a_cache_is_relaxed_by_default_and_its_database_is_synced_again_after_its_removal_r137() {
    let cluster = Cluster::steady(3);
    let server = &cluster.servers[0];
    let add = |flags: &[&str]| {
        let added = kvclient_succeeds(server, &[&["app", "add", "--json"], flags].concat()).stdout;
        let added: serde_json::Value = serde_json::from_str(&added).unwrap();
        let client = &mut log_in(cluster.servers[1].address(), added["password"].as_str().unwrap());
        assert!(client.words("CONFIG SET relaxed-databases 0").contains("--durability"));
        format!(
            "{} {}",
            added["durability"].as_str().unwrap(),
            client.last_of("CONFIG GET appendfsync")
        )
    };
    assert_eq!(add(&["pages", "--cache", "--adopt", "5"]), "relaxed appendfsync everysec");
    assert_eq!(add(&["jobs", "--queue"]), "synced appendfsync always");
    assert_eq!(add(&["carts", "--cache", "--durability", "synced"]), "synced appendfsync always");
    assert_eq!(
        add(&["hits", "--store", "--durability", "relaxed"]),
        "relaxed appendfsync everysec"
    );
    let listed = kvclient_succeeds(server, &["app", "list"]).stdout;
    let row_of = |name| listed.lines().find(|line| line.starts_with(name)).unwrap();
    assert!(row_of("pages").contains("relaxed") && row_of("jobs").contains("synced"), "{listed}");
    assert!(listed.contains(RISK), "{listed}");

    let refused = Resp::connect(server.address()).words("CACHE DURABILITY 5 synced");
    assert!(refused.contains("kvclient app set pages --durability"), "{refused}");
    assert_eq!(appendfsync(&cluster, 5), ["everysec"; 3]);
    kvclient_succeeds(server, &["app", "remove", "pages", "--yes"]);
    eventually("the database is synced", || appendfsync(&cluster, 5) == ["always"; 3]);
}

#[test]
fn a_standalone_server_stores_the_setting_and_says_that_it_ignores_it() {
    let server = Server::start(&[]);
    let relax = ["cache", "--database", "3", "--durability", "relaxed"];
    let shown = kvclient_succeeds(&server, &relax).stdout;
    assert!(shown.contains("no effect on a standalone server"), "{shown}");
    let client = &mut Resp::connect(server.address());
    assert_eq!(client.last_of("SELECT 3,CONFIG GET appendfsync"), "appendfsync always");
    assert_eq!(client.last_of("CONFIG GET relaxed-databases"), "relaxed-databases 3");
    let added = kvclient(&server, &["app", "add", "pages", "--cache"]);
    assert!(added.stderr.contains("no effect on a standalone server"), "{}", added.stderr);
}
