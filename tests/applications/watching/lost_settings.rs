//! Tests that after both copies of the settings are lost, the operator is told so, and can give the
//! keys back to an application (R165).

use std::fs;

use cluster::coordinator::DatabaseStatus;
use harness::applications::{add, log_in};
use harness::resp::Resp;
use harness::tool::kvclient_succeeds;
use harness::{Cluster, Server, Setup, eventually, eventually_some, kvclient};
use serde_json::Value;

use super::{PAGE, await_hint, open_page};

const KEY_COUNT: usize = 200;
const LOSS: &str = "the settings are lost";

/// Returns the indexes of the servers that store the settings.
fn holders_of_settings(cluster: &Cluster) -> Vec<usize> {
    let slot =
        record_names::token_of(&record_names::of_key(record_names::SYSTEM_DATABASE, b"e")).slot();
    let is_beside = |key: &String| hashring::SlotId::of_key(key.as_bytes()) == slot;
    cluster.members(&(0..).map(|it| format!("k{it}")).find(is_beside).unwrap())
}

/// Destroys both copies of the settings, and recovers the cluster as an operator does.
fn lose_settings(cluster: &mut Cluster) {
    let gone = holders_of_settings(cluster);
    let lost: Vec<_> = gone.iter().map(|it| cluster.servers[*it].address().to_string()).collect();
    assert_eq!(lost.len(), 2);
    gone.iter().for_each(|index| cluster.servers[*index].kill());
    gone.iter().for_each(|index| fs::remove_dir_all(cluster.servers[*index].dir()).unwrap());

    let survivor = cluster.running().next().unwrap();
    eventually("the question names the loss", || {
        let asked = kvclient(survivor, &["cluster", "recover", &lost[0], &lost[1]]);
        asked.code() == 1 && asked.stderr.contains(LOSS) && asked.stderr.contains("--yes")
    });
    let done = eventually_some("it is recovered", || {
        let ended = kvclient(survivor, &["cluster", "recover", "--yes", &lost[0], &lost[1]]);
        (ended.code() == 0).then_some(ended.stdout)
    });
    let (_, advice) = done.split_once("done: ").unwrap();
    assert!(advice.contains(LOSS) && advice.contains("app add NAME --adopt N"), "{done}");
    cluster.wait_until_level();
}

/// Runs `app add`, and returns the password.
fn add_by_command(server: &Server, words: &[&str]) -> String {
    let added = kvclient_succeeds(server, &[&["app", "add", "--json"], words].concat()).stdout;
    serde_json::from_str::<Value>(&added).unwrap()["password"].as_str().unwrap().to_owned()
}

/// Returns how many of the test's keys a client finds, and asserts that their values are right.
fn found_count(client: &mut Resp) -> usize {
    let has_key = |number: &usize| {
        let reply = client.ask(&["GET", &format!("key{number}")]);
        assert!(reply == b"$-1\r\n" || reply.ends_with(format!("\nv{number}\r\n").as_bytes()));
        reply != b"$-1\r\n"
    };
    (0..KEY_COUNT).filter(has_key).count()
}

#[test]
fn recover_says_that_it_loses_the_settings_and_an_adoption_takes_the_keys_back_r165() {
    let setup = Setup::of(4).with_ecs(&PAGE).with_ecs(&["--replicas=2"]);
    let mut cluster = setup.with_servers(&["--sync=never"]).start_with_past();
    let address = cluster.servers[0].address();
    let old_password = add(&mut Resp::connect(address), "shop", r#"{"kind":"store"}"#);
    let writes: Vec<_> = (0..KEY_COUNT).map(|it| format!("SET key{it} v{it}")).collect();
    assert_eq!(log_in(address, &old_password).last_of(&writes.join(",")), "+OK");
    lose_settings(&mut cluster);
    let servers: Vec<_> = cluster.running().collect();

    // Every view that operators use must name the ownerless database, and the command that adopts
    // it.
    let advice = "`kvclient app add NAME --adopt 16` takes them back";
    await_hint(&cluster, advice);
    let left_count = eventually_some("the status and `app list` agree", || {
        let left = cluster.status().databases.into_iter().find(DatabaseStatus::has_unowned_keys)?;
        let notes = kvclient_succeeds(servers[0], &["app", "list"]).stderr;
        let start = format!("database 16 has keys ({}) and no owner", left.keys);
        (notes.contains(&start) && notes.contains(advice))
            .then_some(usize::try_from(left.keys).unwrap())
    });
    let shown = kvclient_succeeds(servers[0], &["cluster", "status"]).stdout;
    assert!(shown.contains("16 (no owner)") && shown.contains(advice), "{shown}");
    if let Some(mut browser) = open_page(&cluster) {
        browser.wait_until("document.title.startsWith('Some keys have no owner')");
        browser
            .wait_until("document.querySelector('#warnings').textContent.includes('--adopt 16')");
    }

    // The old password is gone. The shared databases' eviction rule must not evict the keys, and a
    // new application must not inherit them.
    let mut admin = Resp::connect(servers[0].address());
    assert!(admin.last_of(&format!("AUTH {old_password}")).starts_with("-WRONGPASS"));
    let rule = "CONFIG SET maxmemory-policy allkeys-lru maxmemory 1000";
    assert_eq!(Resp::connect(servers[0].address()).last_of(rule), "+OK");
    let fresh = add_by_command(servers[1], &["fresh", "--store"]);
    assert_eq!(log_in(servers[1].address(), &fresh).last_of("DBSIZE"), ":0");

    // The settings' revisions have restarted at zero. Each server must still serve, forward and
    // confirm changes.
    let password = add_by_command(servers[0], &["shop", "--adopt", "16"]);
    for server in &servers {
        assert_eq!(found_count(&mut log_in(server.address(), &password)), left_count);
    }
    assert_eq!(log_in(servers[1].address(), &password).last_of(&writes.join(",")), "+OK");
    assert_eq!(found_count(&mut log_in(servers[0].address(), &password)), KEY_COUNT);
    eventually("the hint ends", || !cluster.status().hints.concat().contains("no owner"));
    let listed = kvclient_succeeds(servers[1], &["app", "list"]);
    assert!(!listed.stderr.contains("no owner") && !listed.stdout.contains("lru"), "{listed:?}");
    kvclient_succeeds(servers[1], &["app", "close", "shop"]);
    kvclient_succeeds(servers[1], &["app", "open", "shop"]);
    kvclient_succeeds(servers[0], &["app", "remove", "fresh", "--yes"]);
}
