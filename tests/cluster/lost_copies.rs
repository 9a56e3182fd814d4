//! Tests servers that are lost for good, together with their disks. The slots that have a copy on
//! another disk are served again, and the others restart empty.

use harness::binaries::binary;
use harness::{Cluster, Ended, eventually, run};
use std::fs;
use std::process::Command;
use std::time::Duration;

const PATIENCE: Duration = Duration::from_secs(30);
const KEY_COUNT: usize = 300;

fn key(n: usize) -> String {
    format!("key{n}")
}

/// Runs `kvclient` with these arguments against a running server.
fn client(cluster: &Cluster, words: &[&str]) -> Ended {
    let address = cluster.addresses().remove(0);
    run(Command::new(binary("kvclient")).args(["-s", &address, "--timeout", "60"]).args(words))
}

/// Returns the numbers of the keys that have a copy on a server outside `gone`.
fn left(cluster: &Cluster, gone: &[usize]) -> Vec<usize> {
    let is_left = |n: &usize| cluster.members(&key(*n)).iter().any(|index| !gone.contains(index));
    (0..KEY_COUNT).filter(is_left).collect()
}

/// Returns the sorted lines that an export prints for these keys.
fn lines(keys: &[usize]) -> Vec<String> {
    let mut lines: Vec<_> = keys.iter().map(|n| format!("put {} v{n}", key(*n))).collect();
    lines.sort();
    lines
}

fn sorted(export: &str) -> Vec<String> {
    let mut lines: Vec<_> = export.lines().map(str::to_owned).collect();
    lines.sort();
    lines
}

#[test]
fn a_cluster_that_lost_three_of_five_disks_serves_what_is_left_and_takes_writes_again_p8() {
    let mut cluster = Cluster::of(5);
    let mut writer = cluster.client(PATIENCE);
    for n in 0..KEY_COUNT {
        assert!(writer.put(key(n).as_bytes(), format!("v{n}").as_bytes()).is_done());
    }
    let gone = cluster.members(&key(0));
    let left = left(&cluster, &gone);
    assert!(gone.len() == 3 && !left.is_empty() && left.len() < KEY_COUNT, "{gone:?} {left:?}");
    let addresses: Vec<_> =
        gone.iter().map(|index| cluster.servers[*index].address().to_string()).collect();
    for index in &gone {
        cluster.servers[*index].kill();
    }
    for index in &gone {
        fs::remove_dir_all(cluster.servers[*index].dir()).expect("a folder can be removed");
    }
    eventually("the others have taken over what they have copies of", || {
        let mut reader = cluster.client(PATIENCE);
        left.iter().all(|n| reader.get(key(*n).as_bytes()).is_ok_and(|value| value.is_some()))
    });

    // The export waits for the lost slots until its timeout, so keep that short.
    let exported = client(&cluster, &["--timeout", "3", "export", "-", "--without", "snapshot"]);
    assert_eq!(sorted(&exported.stdout), lines(&left), "{}", exported.stderr);
    assert!(exported.code() == 1 && exported.stderr.contains("not exported: slot"), "{exported:?}");

    // An operator might try this command first. It must point to `cluster recover`.
    let survivor = cluster.running().next().expect("two are left").address();
    let forced = cluster.ecs.ask(&format!("force_complete {survivor} lose_data"));
    assert!(forced.starts_with("force_complete_error ") && forced.contains("cluster recover"));

    let names: Vec<&str> = addresses.iter().map(String::as_str).collect();
    let shown = client(&cluster, &["cluster", "recover"]);
    assert!(shown.code() == 1 && names.iter().all(|name| shown.stderr.contains(name)), "{shown:?}");
    let asked = client(&cluster, &[&["cluster", "recover"], &names[..]].concat());
    assert!(asked.code() == 1 && asked.stderr.contains("--yes"), "{asked:?}");
    assert!(asked.stderr.contains("begin empty"), "{asked:?}");
    client(&cluster, &[&["cluster", "recover", "--yes"], &names[..]].concat()).succeeded();

    cluster.wait_until_level();
    let exported = client(&cluster, &["export", "-"]).succeeded();
    assert_eq!(sorted(&exported.stdout), lines(&left), "what any disk had, and nothing else");
    let mut writer = cluster.client(PATIENCE);
    for n in 0..KEY_COUNT {
        assert!(writer.put(key(n).as_bytes(), b"new").is_done(), "{}", key(n));
    }
}
