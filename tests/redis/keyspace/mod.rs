//! Tests the Redis commands about the whole keyspace and about the server: they read no values, and
//! their numbers are correct.

mod scan_pages;

use std::os::unix::fs::FileExt as _;
use std::{fs, iter};

use harness::resp::Resp;
use harness::{Cluster, Server, eventually, figure};

/// Sets `count` keys in one pipeline. `rest` is the part of each `SET` after the key.
fn set_all(connection: &mut Resp, prefix: &str, count: usize, rest: &str) {
    let requests: Vec<_> = (0..count).map(|key| format!("SET {prefix}{key} {rest}")).collect();
    connection.send_together(&requests);
    assert!(iter::repeat_with(|| connection.reply()).take(count).all(|it| it == b"+OK\r\n"));
}

/// Returns how many bytes the servers have read from files.
fn read_len(servers: &[Server]) -> usize {
    let of = |server: &Server| {
        let counts = fs::read_to_string(format!("/proc/{}/io", server.pid().as_raw_nonzero()));
        counts.unwrap().split_whitespace().nth(1).unwrap().parse::<usize>().unwrap()
    };
    servers.iter().map(of).sum()
}

/// Changes a byte of each copy of `mark` in a server's files.
fn damage(server: &Server, mark: &str) {
    for path in fs::read_dir(server.dir()).unwrap().map(|entry| entry.unwrap().path()) {
        let bytes = fs::read(&path).unwrap_or_default();
        if let Some(offset) = bytes.windows(mark.len()).position(|found| found == mark.as_bytes()) {
            let file = fs::File::options().write(true).open(path).unwrap();
            file.write_all_at(b"?", offset as u64).unwrap();
        }
    }
}

#[test]
fn commands_about_keys_read_no_values() {
    let (alone, cluster) = ([Server::start(&[])], Cluster::steady(3));
    let value = "v".repeat(100_000);
    for servers in [&alone[..], &cluster.servers] {
        let mut connection = Resp::connect(servers[0].address());
        set_all(&mut connection, "k", 50, &format!("{value} EX 900"));
        let before = read_len(servers);
        assert_eq!(connection.words("KEYS nomatch*"), "*0\r\n");
        assert!(connection.words("SCAN 0 COUNT 1000").contains("*50\r\n"));
        assert!(connection.words("RANDOMKEY").contains('k'));
        assert_eq!(connection.number("DBSIZE"), Some(50));
        assert_eq!(connection.number("EXISTS k1 k2"), Some(2));
        assert_eq!(connection.number("DEL k1 k2"), Some(2));
        assert_eq!(connection.words("FLUSHALL"), "+OK\r\n");
        assert_eq!(connection.number("DBSIZE"), Some(0));
        let len = read_len(servers) - before;
        assert!(len < value.len(), "{len} bytes were read at {} servers", servers.len());
    }
}

/// Sets `count` thousand keys, a thousand in each pipeline.
fn set_thousands(connection: &mut Resp, count: usize) {
    (0..count).for_each(|part| set_all(connection, &format!("k{part}-"), 1_000, "v"));
}

#[test]
fn flushall_writes_one_record_per_slot_and_a_restart_brings_no_key_back_r50() {
    let (mut alone, mut cluster) = ([Server::start(&[])], Cluster::steady(3));
    for servers in [&mut alone[..], &mut cluster.servers] {
        let mut connection = Resp::connect(servers[0].address());
        set_thousands(&mut connection, 50);
        set_all(&mut connection, "last", 1, "v");
        assert_eq!(connection.words("FLUSHALL"), "+OK\r\n");
        assert_eq!(connection.number("DBSIZE"), Some(0));
        assert_eq!(connection.words("GET k7-7"), "$-1\r\n");
        assert_eq!(connection.words("SET k1-1 new NX"), "+OK\r\n");
        for server in servers.iter_mut() {
            eventually("it has one key", || figure(&server.ask("info"), "keys") == 1);
            let info = server.ask("info");
            // The only tombstones are those left by the pipelines' votes.
            assert!(figure(&info, "tombstones") < 1_000, "{info}");
            // The record that clears a slot has less than 100 bytes.
            assert!(figure(&info, "live_bytes") < 4_096 * 100, "{info}");
        }
        servers.iter_mut().for_each(Server::kill);
        servers.iter_mut().for_each(Server::start_again);
        let keys = || Resp::connect(servers[0].address()).words("KEYS *");
        eventually("only the new key is there", || keys() == "*1\r\n$4\r\nk1-1\r\n");
    }
}

#[test]
fn flushall_deletes_50_000_keys_and_clients_cannot_send_the_internal_clear_command() {
    let server = Server::start(&[]);
    let mut connection = Resp::connect(server.address());
    set_thousands(&mut connection, 50);
    assert_eq!(connection.words("FLUSHALL"), "+OK\r\n");
    assert_eq!(connection.number("DBSIZE"), Some(0));
    assert!(connection.words("CLEAR key 0").starts_with("-ERR unknown command"));
}

#[test]
fn a_damaged_value_fails_its_own_reads_and_nothing_else() {
    let server = Server::start(&[]);
    let mut connection = Resp::connect(server.address());
    for name in ["a", "b", "c"] {
        set_all(&mut connection, name, 1, &format!("{}<{name}>", "v".repeat(100_000)));
    }
    ["v<a>", "v<b>"].iter().for_each(|mark| damage(&server, mark));
    assert!(connection.words("GET a0").starts_with("-ERR"));
    assert!(connection.words("SCAN 0 COUNT 100").contains("*3\r\n"));
    assert_eq!(connection.number("DEL a0"), Some(1));
    assert_eq!(connection.words("FLUSHALL"), "+OK\r\n");
    assert_eq!(connection.number("DBSIZE"), Some(0));
}

#[test]
fn a_page_that_is_damaged_at_the_primary_comes_from_another_copy_r4() {
    for request in ["LINDEX list 0", "LMOVE list other LEFT LEFT"] {
        let cluster = Cluster::of(3);
        let primary = &cluster.servers[cluster.primary("list")];
        let mut connection = Resp::connect(primary.address());
        let push = format!("RPUSH list {}<a>", "v".repeat(100_000));
        assert_eq!(connection.number(&push), Some(1));
        damage(primary, "v<a>");
        assert!(connection.words(request).ends_with("v<a>\r\n"), "{request}");
        assert_eq!(figure(&primary.ask("info"), "records_repaired"), 1, "{request}");
    }
}

#[test]
fn dbsize_counts_no_expired_key_and_info_counts_those_that_will_expire() {
    let (alone, cluster) = ([Server::start(&[])], Cluster::steady(3));
    for servers in [&alone[..], &cluster.servers] {
        let mut connection = Resp::connect(servers[0].address());
        set_all(&mut connection, "stays", 30, "v");
        set_all(&mut connection, "later", 20, "v EX 900");
        set_all(&mut connection, "soon", 500, "v PX 300");
        eventually("they have expired", || connection.words("KEYS soon*") == "*0\r\n");
        assert_eq!(connection.number("DBSIZE"), Some(50));
        let expiring = |server: &Server| {
            let info = Resp::connect(server.address()).words("INFO keyspace");
            let count = info.split("expires=").nth(1).and_then(|rest| rest.split(',').next());
            count.map_or(0, |count| count.parse::<u32>().unwrap())
        };
        eventually("each server counts all", || servers.iter().all(|it| expiring(it) == 20));
    }
}

#[test]
fn commands_are_counted_slow_ones_are_logged_and_a_client_can_be_killed() {
    let server = Server::start(&["--max-script-ms", "100"]);
    let [mut admin, mut other] = [server.address(); 2].map(Resp::connect);
    set_all(&mut other, "k", 7, "text");
    assert!(other.words("INCR k0").starts_with("-ERR") && other.words("INCR").starts_with("-ERR"));
    let slow = ["EVAL", "while true do end", "0", "mark"];
    assert!(other.ask(&slow).starts_with(b"-"));
    let id = other.number("CLIENT ID").unwrap();

    let stats = admin.words("INFO commandstats");
    let line = |name: &str| stats.lines().find(|line| line.starts_with(name)).unwrap_or_default();
    assert!(line("cmdstat_set:calls=7,").ends_with("rejected_calls=0,failed_calls=0"), "{stats}");
    assert!(line("cmdstat_incr:calls=1,").ends_with("rejected_calls=1,failed_calls=1"), "{stats}");
    assert!(admin.words("SLOWLOG GET").contains("while true do end"));
    assert_eq!(admin.words("SLOWLOG RESET"), "+OK\r\n");
    assert!(!admin.words("SLOWLOG GET").contains("while true do end"));

    assert_eq!(admin.number(&format!("CLIENT KILL ID {id}")), Some(1));
    assert!(other.try_ask(&["PING"]).is_err());
    assert_eq!(admin.words("PING"), "+PONG\r\n");
}

#[test]
fn a_key_outside_database_0_may_be_as_long_as_the_limit_and_the_record_format_allow() {
    for (limit, len_max) in [("10", 10), ("65535", 65_521)] {
        let server = Server::start(&["--max-key-bytes", limit]);
        let (mut connection, key) = (Resp::connect(server.address()), "k".repeat(len_max));
        let error = format!("-ERR a key has at most {len_max} bytes");
        connection.words(&format!("SET {key}k v"));
        assert!(connection.words(&format!("MOVE {key}k 1")).starts_with(&error));
        assert_eq!(connection.words("SELECT 1"), "+OK\r\n");
        assert_eq!(connection.words(&format!("SET {key} v")), "+OK\r\n");
        assert!(connection.words(&format!("SET {key}k v")).starts_with(&error));
    }
}
