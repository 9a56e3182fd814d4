//! Tests of `ecs rebuild`, which builds a new folder from the newest map that the servers kept.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::path::Path;
use std::thread;

use cluster::coordinator::WholeMap;
use cluster::{Map, Version};

use crate::common::{Ecs, run};
use crate::played::{FakeServer, settle, start, whole_map};

/// Opens a listener for a fake server on a free port. Returns it with its address.
fn listen() -> (TcpListener, String) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    (listener, address)
}

/// Answers every `map` request with this text.
fn answer(listener: TcpListener, text: String) {
    answer_each(listener, move |_| text.clone());
}

/// Answers every `map` request with the result of `text`, which gets the number of earlier answers.
fn answer_each(listener: TcpListener, text: impl Fn(usize) -> String + Send + 'static) {
    thread::spawn(move || {
        let mut count = 0;
        for stream in listener.incoming() {
            let mut reader = BufReader::new(stream.unwrap());
            let mut line = String::new();
            reader.read_line(&mut line).unwrap();
            // The lost ECS may have sent this query before it ended.
            if line == "info\n" {
                continue;
            }
            assert_eq!(line, "map\n");
            // The client may have disconnected.
            writeln!(reader.get_mut(), "{}\r", text(count)).unwrap_or_default();
            count += 1;
        }
    });
}

fn map_reply(whole: &WholeMap) -> String {
    format!("map_success {}", serde_json::to_string(whole).unwrap())
}

/// Runs a rebuild. Returns its exit code and its output.
fn rebuild(from: &[&str], dir: &Path, more: &[&str]) -> (Option<i32>, String) {
    let from = from.join(",");
    let arguments = ["rebuild", "--from", &from, "--dir", dir.to_str().unwrap()];
    let output = run(&[&arguments[..], more].concat());
    let text = [output.stdout, output.stderr].concat();
    (output.status.code(), String::from_utf8(text).unwrap())
}

/// The remains of a cluster that lost its ECS: the newest map, and three servers with their
/// addresses and listeners.
struct Lost {
    newest: WholeMap,
    servers: Vec<FakeServer>,
    addresses: Vec<String>,
    listeners: Vec<TcpListener>,
}

/// Runs a cluster, and returns what remains after its ECS's folder is lost.
fn lose() -> Lost {
    lose_after(|_, _| {})
}

/// Like `lose`, but first calls `act` on the settled cluster.
fn lose_after(act: impl FnOnce(&Ecs, &mut [FakeServer])) -> Lost {
    let folder = tempfile::tempdir().unwrap();
    let ecs = start(folder.path());
    let (listeners, addresses): (Vec<_>, Vec<_>) = (0..3).map(|_| listen()).unzip();
    let mut servers = Vec::new();
    for (name, address) in (1..).zip(&addresses) {
        let mut played = FakeServer::welcomed(&ecs, name);
        played.address.clone_from(address);
        played.register();
        servers.push(played);
    }
    settle(&ecs, &mut servers);
    act(&ecs, &mut servers);
    for server in &mut servers {
        server.ask(Vec::new(), Vec::new());
    }
    let newest = whole_map(&ecs);
    ecs.kill();
    Lost { newest, servers, addresses, listeners }
}

impl Lost {
    /// Returns an older version of the map.
    fn older(&self) -> WholeMap {
        let mut map = Map::new(16, 3);
        let mut delta = self.newest.delta.clone();
        delta.to = Version(delta.to.0 - 1);
        let servers = delta.servers.iter_mut().map(|(_, server)| &mut server.changed);
        let slots = delta.slots.iter_mut().map(|(_, slot)| &mut slot.changed);
        let ring = delta.ring.iter_mut().map(|(changed, _)| changed);
        for changed in servers.chain(slots).chain(ring) {
            *changed = delta.to.min(*changed);
        }
        map.apply(&delta).unwrap();
        WholeMap { delta: map.since(Version(0)), ..self.newest.clone() }
    }
}

#[test]
fn a_rebuild_uses_the_newest_map_of_all_servers_and_the_cluster_continues() {
    let mut lost = lose();
    let texts = [map_reply(&lost.older()), map_reply(&lost.newest), map_reply(&lost.older())];
    for (listener, text) in std::mem::take(&mut lost.listeners).into_iter().zip(texts) {
        answer(listener, text);
    }
    let folder = tempfile::tempdir().unwrap();
    let from: Vec<_> = lost.addresses.iter().map(String::as_str).collect();
    let (code, printed) = rebuild(&from, folder.path(), &[]);
    assert_eq!(code, Some(0), "{printed}");
    assert!(printed.contains(&lost.newest.cluster) && printed.contains("3 servers"), "{printed}");
    let ecs = start(folder.path());
    assert_eq!(whole_map(&ecs), lost.newest);
    for server in &mut lost.servers {
        server.reconnect(&ecs);
        server.register();
        assert_eq!(server.map.since(Version(0)), lost.newest.delta);
    }
    let mut fourth = FakeServer::start(&ecs, 4);
    fourth.ask(Vec::new(), Vec::new());
    assert!(fourth.map.version() > lost.newest.delta.to, "and it decides");
    ecs.kill();
    let (code, printed) = rebuild(&from, folder.path(), &[]);
    assert_eq!(code, Some(1));
    assert!(printed.contains("has a cluster in it already"), "{printed}");
}

#[test]
fn unreachable_or_unlisted_servers_are_skipped_only_with_accept_loss() {
    let mut lost = lose();
    let text = map_reply(&lost.newest);
    let gone = lost.listeners.pop();
    for listener in std::mem::take(&mut lost.listeners) {
        answer(listener, text.clone());
    }
    drop(gone);
    let parent = tempfile::tempdir().unwrap();
    let all: Vec<_> = lost.addresses.iter().map(String::as_str).collect();
    for (from, reason) in [(&all[..], "start that server"), (&all[..2], "were not asked")] {
        let dir = parent.path().join("refused");
        let (code, printed) = rebuild(from, &dir, &[]);
        assert_eq!(code, Some(1), "{printed}");
        assert!(printed.contains(reason) && printed.contains(all[2]), "{printed}");
        assert!(printed.contains("--accept-loss"), "{printed}");
        assert!(!dir.exists(), "no new cluster begins there by mistake");
    }
    for (index, from) in [&all[..], &all[..2]].into_iter().enumerate() {
        let dir = parent.path().join(index.to_string());
        let (code, printed) = rebuild(from, &dir, &["--accept-loss"]);
        assert_eq!(code, Some(0), "{printed}");
        assert_eq!(whole_map(&start(&dir)), lost.newest);
    }
}

#[test]
fn a_server_that_refuses_or_is_misspelled_never_counts_as_lost() {
    let mut lost = lose();
    answer(lost.listeners.remove(0), map_reply(&lost.newest));
    let refusing = |reason| {
        let (listener, address) = listen();
        answer(listener, format!("error {reason}"));
        address
    };
    let parent = tempfile::tempdir().unwrap();
    let dir = parent.path().join("refused");
    for (address, advice) in [
        (refusing(protocol::TLS_REQUIRED), "--tls-ca"),
        (refusing(protocol::AUTH_REQUIRED), "--secret-file"),
        (refusing(protocol::TOO_MANY_CONNECTIONS), "try again"),
        ("127.0.0.1".to_owned(), "HOST:PORT"),
    ] {
        for flags in [&[][..], &["--accept-loss"]] {
            let (code, printed) = rebuild(&[&lost.addresses[0], &address], &dir, flags);
            assert_eq!(code, Some(1), "{printed}");
            assert!(printed.contains(advice) && !printed.contains("--accept-loss"), "{printed}");
            assert!(!dir.exists());
        }
    }
}

#[test]
fn maps_of_two_clusters_and_invalid_answers_are_refused() {
    let lost = lose();
    let other = WholeMap { cluster: format!("{:032x}", 5), ..lost.newest.clone() };
    let parent = tempfile::tempdir().unwrap();
    let dir = parent.path().join("new");
    let ask = |texts: &[String]| {
        let (listeners, addresses): (Vec<_>, Vec<_>) = texts.iter().map(|_| listen()).unzip();
        for (listener, text) in listeners.into_iter().zip(texts) {
            answer(listener, text.clone());
        }
        let from: Vec<_> = addresses.iter().map(String::as_str).collect();
        let (code, printed) = rebuild(&from, &dir, &["--accept-loss"]);
        assert_eq!(code, Some(1), "{printed}");
        printed
    };
    let printed = ask(&[map_reply(&lost.newest), map_reply(&other)]);
    assert!(printed.contains("different clusters"), "{printed}");
    for text in ["error unknown verb", "map_success {}", "map_success ", ""] {
        let printed = ask(&[text.to_owned()]);
        assert!(printed.contains("no server answered"), "{text}: {printed}");
    }
    let empty = WholeMap::new(5, &Map::new(16, 3));
    let printed = ask(&[map_reply(&empty)]);
    assert!(printed.contains("start a new cluster"), "{printed}");
    let mut partial = lost.newest.clone();
    partial.delta.from = Version(1);
    assert!(ask(&[map_reply(&partial)]).contains("incomplete map"));
    let none = WholeMap { replica_count: 0, ..lost.newest };
    assert!(ask(&[map_reply(&none)]).contains("incomplete map"));
}

#[test]
fn a_server_that_left_cleanly_need_not_be_queried() {
    let mut lost = lose_after(|ecs, servers| {
        let name = format!("{:032x}", 3);
        assert_eq!(ecs.ask(&format!("leave {name}")), format!("leave_success {name}"));
        settle(ecs, servers);
    });
    lost.listeners.pop();
    let text = map_reply(&lost.newest);
    for listener in std::mem::take(&mut lost.listeners) {
        answer(listener, text.clone());
    }
    let folder = tempfile::tempdir().unwrap();
    let from: Vec<_> = lost.addresses[..2].iter().map(String::as_str).collect();
    let (code, printed) = rebuild(&from, folder.path(), &[]);
    assert_eq!(code, Some(0), "{printed}");
}

#[test]
fn a_rebuild_waits_for_a_server_that_is_still_connected_to_an_ecs() {
    let mut lost = lose();
    let hearing = WholeMap { has_ecs: true, ..lost.older() };
    let parent = tempfile::tempdir().unwrap();
    let from = lost.addresses.clone();
    let from: Vec<_> = from.iter().map(String::as_str).collect();
    let mut listeners = std::mem::take(&mut lost.listeners).into_iter();
    // The first server keeps reading until it notices that the ECS is gone, and by then has a newer
    // map.
    let (first, later) = (listeners.next().unwrap(), map_reply(&lost.newest));
    let early = map_reply(&hearing);
    answer_each(first, move |count| if count < 3 { early.clone() } else { later.clone() });
    for listener in listeners {
        answer(listener, map_reply(&lost.older()));
    }
    let dir = parent.path().join("made");
    let (code, printed) = rebuild(&from, &dir, &[]);
    assert_eq!(code, Some(0), "{printed}");
    assert_eq!(printed.matches("waiting for that ECS to end").count(), 1, "told once: {printed}");
    assert_eq!(whole_map(&start(&dir)), lost.newest);
}
