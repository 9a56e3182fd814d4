//! Tests that a new cluster stores all required copies of every write that it acknowledges, from
//! the very first.

use harness::{Launch, Setup, eventually};
use std::fs;
use std::time::Duration;

const PATIENCE: Duration = Duration::from_secs(30);

#[test]
fn a_new_cluster_loses_no_data_even_if_a_server_and_its_disk_are_lost_at_once_p2() {
    let mut cluster = Setup::of(3).with_many_slots().start_only();
    let mut client = cluster.client(PATIENCE);
    let entries: Vec<(String, String)> =
        (0..2000).map(|number| (format!("early-{number}"), format!("v{number}"))).collect();
    let failed = client.mput(&entries).into_iter().find(|outcome| !outcome.is_done());
    assert!(failed.is_none(), "{failed:?}");
    cluster.servers[0].kill();
    fs::remove_dir_all(cluster.servers[0].dir()).expect("it is there");
    for (key, value) in &entries {
        let found = client.get(key.as_bytes()).expect("others have it");
        assert_eq!(found.as_deref(), Some(value.as_bytes()), "{key}");
    }
}

#[test]
fn writes_are_refused_until_min_copies_is_met_and_the_status_says_so() {
    let mut cluster = Setup::of(1).with_ecs(&["--min-copies", "2"]).start();
    assert_eq!(cluster.servers[0].ask("get k"), "get_error k not found");
    let refusal = cluster.servers[0].ask("put k v");
    assert!(refusal.starts_with("put_error k ") && refusal.contains("--min-copies"), "{refusal}");
    let hints = cluster.status().hints;
    assert!(hints.iter().any(|hint| hint.contains("--min-copies")), "{hints:?}");
    cluster.start_server(Launch::new(&[]));
    let mut client = cluster.client(PATIENCE);
    eventually("writes are taken", || client.put(b"k", b"v").is_done());
    cluster.wait_until_level();
    assert!(!cluster.status().hints.iter().any(|hint| hint.contains("--min-copies")));
}
