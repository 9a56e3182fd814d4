//! Tests the ECS's status page in a real browser.

use harness::browser::Browser;
use harness::http::{get, site_of};
use harness::resp::Resp;
use harness::wait::DEADLINE;
use harness::{Cluster, Launch, Setup, eventually, kvclient};
use serde_json::json;

use super::history::watching::{now_ms, report_history};
use crate::cluster::differing_copies::{SCRUBS, lose_key};

const PAGE: [&str; 2] = ["--page-port", "0"];

/// JavaScript that counts the servers drawn on the ring.
const ARC_COUNT: &str = "document.querySelectorAll('#ring circle').length";

fn open(cluster: &Cluster) -> Option<Browser> {
    Browser::open(&format!("http://{}/", site_of(&cluster.ecs, "browsers")))
}

#[test]
fn a_killed_server_turns_red_and_a_new_one_gets_its_part_of_the_ring() {
    let mut cluster = Setup::of(3).with_ecs(&PAGE).start();
    let Some(mut browser) = open(&cluster) else { return };
    browser.wait_until("document.querySelector('#verdict h2')?.textContent === 'All is well'");
    browser.wait_until(&format!("{ARC_COUNT} === 3"));
    browser.wait_until(
        "![...document.querySelectorAll('td')].some((cell) => cell.textContent === 'unknown')",
    );
    browser.look(1200, "light");
    browser.take_picture("page-well.png");

    let address = cluster.servers[1].address();
    cluster.servers[1].kill();
    browser.wait_until("document.querySelectorAll('#ring .bad').length === 1");
    browser.wait_until(&format!(
        "document.querySelector('[data-state=silent]')?.textContent.includes('{address}')"
    ));
    browser.take_picture("page-silent.png");

    for _ in 0..2 {
        cluster.start_server(Launch::new(&[]));
    }
    browser.wait_until(&format!("{ARC_COUNT} >= 4"));
    cluster.ecs.kill();
    browser.wait_until("document.title.startsWith('The ECS does not answer')");
}

#[test]
fn the_rate_falls_with_the_load_and_a_dead_server_stays_red() {
    let mut cluster =
        Setup::of(3).with_ecs(&[&PAGE[..], &["--rejoin-grace-ms", "500"]].concat()).start();
    let site = site_of(&cluster.ecs, "browsers");
    let shown = |name: &str| -> Vec<u64> {
        let status: serde_json::Value = serde_json::from_str(&get(site, "/status.json").1).unwrap();
        status[name].as_object().unwrap().values().map(|one| one.as_u64().unwrap()).collect()
    };
    let mut client = cluster.client(DEADLINE);
    eventually("there is a rate", || {
        (0..50).for_each(|_| drop(client.get(b"k")));
        shown("requests_a_second").iter().sum::<u64>() > 100
    });
    assert_eq!(shown("free_disk_bytes").len(), 3);
    eventually("there is none", || shown("requests_a_second") == [0; 3]);

    let Some(mut browser) = open(&cluster) else { return };
    cluster.servers[0].kill();
    browser.wait_until("document.querySelector('[data-state=away] .state.bad') !== null");
    browser.wait_until(
        "document.querySelector('#verdict p').textContent.includes('fewer than 3 copies')",
    );
}

#[test]
fn the_page_fits_a_phone_works_by_keyboard_and_escapes_names() {
    let cluster = Setup::of(1).with_ecs(&PAGE).start();
    let mut stranger = cluster.ecs.connect();
    let id = "0000000000000000000000000000000a";
    stranger.send(format!("follow 1 {id}\n"));
    stranger.next();
    let name = "<img/src=x/onerror=document.body.remove()>";
    stranger.send(format!("level {}\nregister {id} 7 0 complete {name}\n", cluster::Level::OWN.0));

    let Some(mut browser) = open(&cluster) else { return };
    browser.wait_until(&format!(
        "document.querySelector('#servers')?.textContent.includes({})",
        json!(name)
    ));
    assert_eq!(browser.value("document.querySelectorAll('img').length"), 0);

    for scheme in ["light", "dark"] {
        browser.look(360, scheme);
        browser.take_picture(&format!("page-narrow-{scheme}.png"));
        assert_eq!(browser.value("document.documentElement.scrollWidth"), 360, "{scheme}");
    }
    browser.look(1200, "dark");
    browser.take_picture("page-dark.png");

    for key in [
        json!({ "key": "Tab", "code": "Tab", "windowsVirtualKeyCode": 9 }),
        json!({ "key": "Enter", "code": "Enter", "windowsVirtualKeyCode": 13, "text": "\r" }),
    ] {
        for kind in ["keyDown", "keyUp"] {
            let mut event = key.clone();
            event["type"] = json!(kind);
            browser.order("Input.dispatchKeyEvent", event);
        }
    }
    browser.wait_until("document.activeElement.textContent === 'Resume'");
}

#[test]
fn the_page_lists_the_nodes_and_a_followers_page_names_the_leader() {
    let mut cluster = Setup::of(3).with_nodes(3).with_ecs(&PAGE).start();
    let (leader, follower) = (cluster.leader(), cluster.follower());
    let page = |index| format!("http://{}/", site_of(cluster.node(index), "browsers"));
    let pages = [0, 1, 2].map(page);
    let Some(mut browser) = Browser::open(&pages[follower]) else { return };
    // On a busy machine the leader can change at any time.
    eventually("a follower names the leader", || {
        let address = cluster.node(cluster.leader()).address().to_string();
        let verdict = browser.value("document.querySelector('#verdict')?.textContent ?? ''");
        verdict.as_str().is_some_and(|text| text.contains(&address) || text.contains("All is well"))
    });
    browser.wait_until("document.querySelectorAll('#nodes tr').length === 3");
    browser.look(360, "dark");
    browser.take_picture("page-follower.png");
    assert_eq!(browser.value("document.documentElement.scrollWidth"), 360);

    cluster.node_mut(leader).kill();
    let next = cluster.leader();
    browser.order("Page.navigate", json!({ "url": pages[next] }));
    browser.wait_until("document.title.startsWith('All data is served, 1 node of the ECS silent')");
    browser.wait_until("document.querySelector('#notes').textContent.includes('One more loss')");
    browser.look(1200, "light");
    browser.take_picture("page-leader.png");

    let last = cluster.follower();
    cluster.node_mut(last).kill();
    browser.wait_until("document.title.startsWith('This node sees no leader')");
    assert_eq!(browser.value("document.querySelector('#state').hidden"), true);

    let text = "<img src=x>";
    let node =
        json!({ "address": text, "role": text, "is_seen": true, "lag": null, "program": text });
    let status = json!({ "group": { "leader": text, "nodes": [node], "hints": [text] } });
    let count = "document.querySelector('main').textContent.split('<img').length - 1";
    assert_eq!(browser.value(&format!("show({status}); {count}")), 5);
}

#[test]
fn the_page_and_the_metrics_show_the_placement_and_the_policy_of_each_database() {
    let flags = [&PAGE[..], &["--metrics-port=0", "--replicas=2", "--pin=1"]].concat();
    let cluster = Setup::steady(2).with_ecs(&flags).start();
    Resp::connect(cluster.servers[0].address()).last_of("MSET a 1 b 2,SELECT 1,MSET a 1 b 2 c 3");
    kvclient(&cluster.servers[0], &["cache", "--database=0", "--policy=allkeys-lru"]).succeeded();

    for (labels, key_count) in [
        (r#"{database="0",form="spread",policy="allkeys-lru"}"#, 2),
        (r#"{database="1",form="pinned",policy="noeviction"}"#, 3),
    ] {
        eventually(labels, || {
            let metrics = get(site_of(&cluster.ecs, "monitors"), "/metrics").1;
            let value_of = |name| {
                let sample = format!("ringcask_cluster_database_{name}{labels} ");
                metrics.lines().find_map(|line| line.strip_prefix(&sample)?.parse::<u64>().ok())
            };
            value_of("keys") == Some(key_count) && value_of("bytes") > Some(0)
        });
    }

    let Some(mut browser) = open(&cluster) else { return };
    // The remaining cells show the connections and the rates.
    let rows = "[...document.querySelectorAll('#databases td:nth-child(-n+5)')].map((cell) => cell.textContent).join('')";
    browser
        .wait_until(&format!(r"/^0spread2\d+.Ballkeys-lru1pinned3\d+.Bnoeviction$/.test({rows})"));
}

#[test]
fn the_page_shows_the_keys_of_each_database_the_last_backup_and_the_history() {
    let cluster = Setup::steady(2).with_ecs(&[&PAGE[..], &["--replicas", "2"]].concat()).start();
    let mut redis = Resp::connect(cluster.servers[0].address());
    for request in ["MSET a 1 b 2 c 3", "SELECT 15", "RPUSH jobs a b"] {
        redis.words(request);
    }
    let Some(mut browser) = open(&cluster) else { return };
    let data = "document.querySelector('#data')?.textContent";
    browser
        .wait_until(&format!("{data} === 'Database 0: 3 keysDatabase 15: 1 keyLast backup: none'"));

    report_history(&cluster.servers[0], now_ms() - 3 * 3_600_000, None);
    browser.wait_until(&format!(
        "{data}.endsWith('1 keyHistory: the newest restore point is 3 hours old')"
    ));
    kvclient(&cluster.servers[0], &["backup", "--to", "/dev/null"]).succeeded();
    browser.wait_until(&format!(r"/Last backup: \w+ \d+, \d+(?!.*without)/.test({data})"));
    browser.wait_until("document.querySelector('#warnings').textContent.includes('--end-history')");
}

#[test]
fn the_page_says_whose_copies_differ() {
    let mut cluster = Setup::of(3).with_ecs(&PAGE).with_servers(&SCRUBS).start();
    let Some(mut browser) = open(&cluster) else { return };
    assert!(cluster.client(DEADLINE).put(b"victim", b"value").is_done());
    let replica = cluster.members("victim")[1];
    lose_key(&mut cluster.servers[replica], "victim");
    browser
        .wait_until("document.querySelector('#verdict.bad h2')?.textContent === 'Copies differ'");
    let address = cluster.servers[replica].address();
    browser.wait_until(&format!(
        "document.querySelector('#verdict p').textContent.includes('{address}')"
    ));
    browser
        .wait_until("document.querySelector('#warnings').textContent.includes('cluster discard')");
}

#[test]
fn nothing_can_be_changed_through_the_page() {
    let cluster = Setup::of(1).with_ecs(&PAGE).start();
    let site = site_of(&cluster.ecs, "browsers");
    for (path, expected) in [("/status.json", 200), ("/leave", 404), ("/../log", 404)] {
        assert_eq!(get(site, path).0, expected, "{path}");
    }
    let mut line = harness::Line::connect(site);
    line.send("status\r\n\r\n");
    assert_eq!(line.line(), "HTTP/1.1 400 Bad Request");
}
