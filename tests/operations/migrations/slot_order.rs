//! Tests that strings that arrive slot by slot, as those of a large backup or export do, share
//! their disk syncs.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::thread;

use harness::binaries::binary;
use harness::resp::Resp;
use harness::secrets::Secrets;
use harness::tool::run;
use harness::{Setup, figure, folder, kvclient};
use hashring::SlotId;

use super::relay::Relay;

/// The number of keys in one slot if there are 1.2 million keys in total.
const KEY_COUNT: usize = 300;

const STORED: &str = "stored 300 records\n";

/// Writes a file of strings that are all in one slot, and returns their keys.
fn write_one_slot(path: &Path) -> Vec<String> {
    let is_in_slot = |key: &String| SlotId::of_key(key.as_bytes()).index() == 0;
    let keys: Vec<_> = (0..).map(|n| format!("k{n}")).filter(is_in_slot).take(KEY_COUNT).collect();
    let line = |key| format!(r#"{{"key":"{key}","value":"{key}"}}"#) + "\n";
    fs::write(path, keys.iter().map(line).collect::<String>()).unwrap();
    keys
}

fn assert_values(client: &mut Resp, keys: &[String]) {
    client.send_together(&Vec::from_iter(keys.iter().map(|key| format!("GET {key}"))));
    for key in keys {
        assert_eq!(client.reply(), format!("${}\r\n{key}\r\n", key.len()).as_bytes());
    }
}

#[test]
fn strings_of_one_slot_share_their_syncs_in_an_import_and_in_both_kinds_of_restore() {
    let home = folder();
    let [lines, backup] = ["in.jsonl", "backup"].map(|name| home.path().join(name));
    let keys = write_one_slot(&lines);
    let [lines, backup] = [&lines, &backup].map(|path| path.to_str().unwrap());
    let cluster = Setup::steady(3).start();
    cluster.wait_until_settled();
    let server = &cluster.servers[0];
    let mut client = Resp::connect(server.address());
    let mut store = |words: &[&str]| {
        client.words("FLUSHALL");
        let before = figure(&server.ask("info"), "syncs");
        assert_eq!(kvclient(server, words).succeeded().stdout, STORED);
        let sync_count = figure(&server.ask("info"), "syncs") - before;
        assert!(sync_count < KEY_COUNT as u64 / 3, "{words:?}: {sync_count} syncs");
        assert_values(&mut client, &keys);
    };
    store(&["import", lines]);
    kvclient(server, &["backup", "--to", backup]).succeeded();
    store(&["restore", "--cluster", backup]);
    store(&["restore", "--cluster", "--keep-existing", backup]);
}

#[test]
fn the_last_line_of_a_key_wins_regardless_of_how_its_lines_are_sent() {
    let home = folder();
    let path = home.path().join("in.jsonl");
    let keys = write_one_slot(&path);
    let last_lines = fs::read_to_string(&path).unwrap();
    // The key in another slot ends the run of keys from one slot. So the keys at each end of the
    // list are sent once through the pipeline, and once as pieces.
    let old_keys = keys.iter().rev().map(String::as_str).chain(["in another slot"]);
    let old_line = |key| format!(r#"{{"key":"{key}","value":"old"}}"#) + "\n";
    fs::write(&path, old_keys.map(old_line).collect::<String>() + &last_lines).unwrap();
    let cluster = Setup::steady(3).with_servers(&["--sync=never"]).start();
    let server = &cluster.servers[0];
    let ended = kvclient(server, &["import", path.to_str().unwrap()]).succeeded();
    assert!(ended.stderr.contains("300 records replaced a value"), "{ended:?}");
    assert_values(&mut Resp::connect(server.address()), &keys);
}

#[test]
fn an_import_of_strings_of_one_slot_survives_a_lost_connection() {
    let home = folder();
    let path = home.path().join("in.jsonl");
    let keys = write_one_slot(&path);
    let cluster = Setup::steady(3).with_servers(&["--sync=never"]).start();
    cluster.wait_until_settled();
    let relay = Relay::to(cluster.servers[0].address());
    let mut command = Command::new(binary("kvclient"));
    command.args(["-s", &relay.address.to_string(), "import"]).arg(&path);
    let (held, import) = relay.hold("WATCH", "EXEC", || thread::spawn(move || run(&mut command)));
    held.cut();
    held.deliver();
    let ended = import.join().unwrap();
    assert_eq!(ended.stdout, STORED, "{ended:?}");
    assert!(!ended.stderr.contains("replaced"), "{ended:?}");
    assert_values(&mut Resp::connect(cluster.servers[0].address()), &keys);
}

#[test]
fn keep_existing_survives_a_lost_connection_and_its_late_attempt_revives_no_key() {
    let home = folder();
    let [lines, backup] = ["in.jsonl", "backup"].map(|name| home.path().join(name));
    let keys = write_one_slot(&lines);
    let cluster = Setup::steady(3).with_servers(&["--sync=never"]).start();
    cluster.wait_until_settled();
    let server = &cluster.servers[0];
    kvclient(server, &["import", lines.to_str().unwrap()]).succeeded();
    kvclient(server, &["backup", "--to", backup.to_str().unwrap()]).succeeded();
    let mut client = Resp::connect(server.address());

    // In each round, half of the keys already exist. So in one round the transaction's first key
    // exists, and no attempt writes it.
    for parity in [0, 1] {
        client.words("FLUSHALL");
        let own: Vec<_> = keys.iter().skip(parity).step_by(2).collect();
        let missing: Vec<_> = keys.iter().filter(|key| !own.contains(key)).cloned().collect();
        for key in &own {
            client.words(&format!("SET {key} own"));
        }
        let relay = Relay::to(server.address());
        let mut command = Command::new(binary("kvclient"));
        command.args(["-s", &relay.address.to_string(), "restore", "--cluster", "--keep-existing"]);
        command.arg(&backup);
        let restore = move || run(&mut command);
        let (held, restore) = relay.hold("WATCH", "EXEC", || thread::spawn(restore));
        held.cut();
        let ended = restore.join().unwrap();
        assert_eq!(ended.stdout, "stored 150 records, kept 150 existing keys\n", "{ended:?}");
        assert_values(&mut client, &missing);

        client.words(&format!("DEL {}", missing.join(" ")));
        held.deliver();
        client.send_together(&Vec::from_iter(keys.iter().map(|key| format!("GET {key}"))));
        for key in &keys {
            let expected: &[u8] = if own.contains(&key) { b"$3\r\nown\r\n" } else { b"$-1\r\n" };
            assert_eq!(client.reply(), expected, "{key}");
        }
    }
}

#[test]
fn a_user_without_transactions_imports_strings_of_one_slot() {
    let secrets = Secrets::new(&["app read write deny=multi"]);
    let server = secrets.server("USERS");
    let keys = write_one_slot(Path::new(&secrets.path("in.jsonl")));
    let words = format!("kvclient -s {} --user app import in.jsonl", server.address());
    let ended = run(secrets.command(&words).env("RINGCASK_PASSWORD", "app-word"));
    assert_eq!(ended.succeeded().stdout, STORED);
    let mut client = Resp::connect(server.address());
    client.words("AUTH app app-word");
    assert_values(&mut client, &keys);
}
