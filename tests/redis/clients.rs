//! Tests Redis clients in a cluster: any server accepts any key, and acknowledged writes survive
//! when servers die.

use harness::resp::Resp;
use harness::wait::assert_skips_only_outside_ci;
use harness::{Cluster, Server, Setup, eventually, skip};
use hashring::SlotId;
use resp::{Reply, read_reply};
use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::process::Command;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::SystemTime;

/// The number of keys that a scan must find.
const KEY_COUNT: usize = 300;

/// Returns all keys that a whole scan through one server finds.
fn scanned(server: &Server) -> BTreeSet<Vec<u8>> {
    let (mut connection, mut cursor, mut keys) =
        (Resp::connect(server.address()), "0".to_owned(), BTreeSet::new());
    loop {
        let reply = connection.ask(&["SCAN", &cursor, "COUNT", "20"]);
        let Ok(Some((Reply::Array(parts), _))) = read_reply(&reply) else {
            panic!("{}", reply.escape_ascii())
        };
        let [Reply::Bulk(next), Reply::Array(found)] = &parts[..] else { panic!("{parts:?}") };
        keys.extend(found.iter().map(|key| match key {
            Reply::Bulk(key) => key.to_vec(),
            other => panic!("{other:?}"),
        }));
        cursor = String::from_utf8(next.to_vec()).unwrap();
        assert!(cursor.parse::<u64>().unwrap() < 1 << 53, "{cursor}");
        if cursor == "0" {
            return keys;
        }
    }
}

/// Returns two keys of the same slot.
fn keys_of_one_slot() -> [String; 2] {
    let mut known = BTreeMap::new();
    let keys = (0..).map(|number| format!("pair{number}"));
    let pair = keys.map(|key| (known.insert(SlotId::of_key(key.as_bytes()), key.clone()), key));
    let mut pairs = pair.filter_map(|(other, key)| Some([other?, key]));
    pairs.next().unwrap()
}

/// Changes several keys of one slot atomically, with each kind of request that can do so.
fn check_one_slot(connection: &mut Resp) {
    let [a, b] = keys_of_one_slot();
    for (request, reply) in [
        (format!("MSET {a} 1 {b} 2"), "+OK\r\n"),
        (format!("MSETNX {a} 1 {a}x 2"), ":0\r\n"),
        (format!("MSETNX {b} 3 {a} 4"), ":0\r\n"),
        (
            format!(
                "EVAL return(redis.call('INCRBY',KEYS[1],redis.call('GET',KEYS[2]))) 2 {a} {b}"
            ),
            ":3\r\n",
        ),
        (format!("WATCH {a} {b}"), "+OK\r\n"),
        ("MULTI".to_owned(), "+OK\r\n"),
        (format!("RENAME {a} {b}"), "+QUEUED\r\n"),
        (format!("MGET {a} {b}"), "+QUEUED\r\n"),
        ("EXEC".to_owned(), "*2\r\n+OK\r\n*2\r\n$-1\r\n$1\r\n3\r\n"),
        (format!("WATCH {b}"), "+OK\r\n"),
        (format!("APPEND {b} 0"), ":2\r\n"),
        ("MULTI".to_owned(), "+OK\r\n"),
        (format!("COPY {b} {a}"), "+QUEUED\r\n"),
        ("EXEC".to_owned(), "*-1\r\n"),
        (format!("DEL {a} {b}"), ":1\r\n"),
    ] {
        assert_eq!(connection.words(&request), reply, "{request}");
    }
}

/// Returns the current time in milliseconds since 1970, as Redis represents it.
fn now_ms() -> i64 {
    i64::try_from(SystemTime::UNIX_EPOCH.elapsed().unwrap().as_millis()).unwrap()
}

#[test]
fn a_ttl_in_a_transaction_begins_when_the_transaction_is_executed() {
    const TTL_MS: i64 = 100_000;
    let server = Server::start(&["--sync", "never"]);
    let mut connection = Resp::connect(server.address());
    connection.words("MULTI");
    connection.words(&format!("SET key value PX {TTL_MS}"));
    connection.words("PTTL key");
    let queued_at = now_ms();
    eventually("the clock goes on", || now_ms() > queued_at);
    let begun_at = now_ms();
    assert_eq!(connection.words("EXEC"), format!("*2\r\n+OK\r\n:{TTL_MS}\r\n"));
    let ends_at = connection.number("PEXPIRETIME key").unwrap();
    assert!(ends_at >= begun_at + TTL_MS, "{ends_at} {begun_at}");
}

#[test]
fn every_server_of_a_cluster_takes_every_key() {
    // With four servers and three copies, each server lacks some slots.
    let cluster = Setup::steady(4).with_servers(&["--sync", "never"]).start();
    let mut connections: Vec<_> =
        cluster.servers.iter().map(|server| Resp::connect(server.address())).collect();
    for n in 0..KEY_COUNT {
        let count = connections.len();
        assert_eq!(connections[n % count].words(&format!("SET key{n} {n}")), "+OK\r\n");
        let read = connections[(n + 1) % count].words(&format!("GET key{n}"));
        assert!(read.ends_with(&format!("\r\n{n}\r\n")), "{read}");
    }
    for (n, connection) in connections.iter_mut().enumerate() {
        let n = i64::try_from(n).unwrap();
        assert_eq!(connection.number("INCR counter"), Some(n + 1));
        assert_eq!(connection.number("EXISTS key1 key2 key3 missing"), Some(3));
        assert_eq!(connection.number("DBSIZE"), Some(i64::try_from(KEY_COUNT).unwrap() + 1));
    }
    // The commands of one connection are executed in order, whichever servers they need.
    let connection = &mut connections[0];
    for n in 0..50 {
        connection.send(&["SET", &format!("key{n}"), "new"]);
        connection.send(&["GET", &format!("key{n}")]);
        connection.send(&["APPEND", &format!("key{n}"), "er"]);
        connection.send(&["GET", &format!("key{n}")]);
    }
    for _ in 0..50 {
        let replies = [0; 4].map(|_| String::from_utf8(connection.reply()).unwrap());
        assert_eq!(replies, ["+OK\r\n", "$3\r\nnew\r\n", ":5\r\n", "$5\r\nnewer\r\n"]);
    }
    assert_eq!(connection.words("MSET key1 a key2 b"), "+OK\r\n");
    check_one_slot(connection);
    for (request, reply) in [
        ("WATCH counter", "+OK\r\n"),
        ("MULTI", "+OK\r\n"),
        ("INCR counter", "+QUEUED\r\n"),
        ("EXPIRE counter 100", "+QUEUED\r\n"),
        ("PING", "+QUEUED\r\n"),
        ("EXEC", "*3\r\n:5\r\n:1\r\n+PONG\r\n"),
        ("EVAL return(redis.call('INCR',KEYS[1])) 1 counter", ":6\r\n"),
    ] {
        assert_eq!(connection.words(request), reply, "{request}");
    }
    for server in &cluster.servers {
        assert_eq!(scanned(server).len(), KEY_COUNT + 1);
    }
    assert_eq!(connections[3].words("FLUSHALL"), "+OK\r\n");
    assert_eq!(connections[2].number("DBSIZE"), Some(0));
}

#[test]
fn counters_and_locks_are_neither_lost_nor_doubled_when_servers_are_killed() {
    let mut cluster = Setup::of(3).with_servers(&["--sync", "never"]).start();
    let address = cluster.servers[0].address();
    let (is_over, all_done) = (AtomicBool::new(false), AtomicU64::new(0));
    // Waits until the clients have made some more progress.
    let go_on = || {
        let before = all_done.load(Ordering::Relaxed);
        eventually("counters go up", || all_done.load(Ordering::Relaxed) > before + 200);
    };
    // The clients that were told that they had acquired a lock.
    let owners = Mutex::new(Vec::new());
    let counts = thread::scope(|scope| {
        let count = |key: String| {
            let mut connection = Resp::connect(address);
            let (mut done, mut unknown, mut last) = (0, 0, 0);
            for round in 0.. {
                if is_over.load(Ordering::Relaxed) {
                    break;
                }
                if connection.words(&format!("SET lock{round} {key} NX")) == "+OK\r\n" {
                    owners.lock().unwrap().push((round, key.clone()));
                }
                let reply = connection.words(&format!("INCR {key}"));
                match read_reply(reply.as_bytes()) {
                    Ok(Some((Reply::Integer(now), _))) => {
                        assert!(now > last, "{key}: {now} after {last}");
                        (done, last) = (done + 1, now);
                        all_done.fetch_add(1, Ordering::Relaxed);
                    }
                    _ if reply.starts_with("-ERR") => unknown += 1,
                    _ => assert!(reply.starts_with("-TRYAGAIN"), "{reply}"),
                }
            }
            (key, done, unknown)
        };
        let running: Vec<_> =
            (0..8).map(|n| scope.spawn(move || count(format!("counter{n}")))).collect();
        for index in [1, 2] {
            go_on();
            cluster.servers[index].kill();
            go_on();
            cluster.servers[index].start_again();
            cluster.wait_until_level();
        }
        is_over.store(true, Ordering::Relaxed);
        running.into_iter().map(|one| one.join().unwrap()).collect::<Vec<_>>()
    });
    let mut connection = Resp::connect(address);
    for (key, done, unknown) in counts {
        let sum = connection.number(&format!("INCRBY {key} 0")).unwrap();
        assert!(
            (done..=done + unknown).contains(&sum),
            "{key}: {sum}, {done} done, {unknown} unknown"
        );
        assert!(done > 10, "{key}: only {done} were done");
    }
    let owners = owners.into_inner().unwrap();
    let locks: BTreeSet<i32> = owners.iter().map(|(round, _)| *round).collect();
    assert_eq!(locks.len(), owners.len(), "a lock has two owners: {owners:?}");
    for (round, owner) in &owners {
        let found = connection.words(&format!("GET lock{round}"));
        assert!(found.ends_with(&format!("\r\n{owner}\r\n")), "lock{round} of {owner}: {found}");
    }
}

#[test]
fn nobody_sees_half_of_a_transaction_on_a_standalone_server() {
    let mut server = Server::start(&["--sync", "never"]);
    Resp::connect(server.address()).words("MSET a 0 b 0");
    let (address, is_over) = (server.address(), AtomicBool::new(false));
    thread::scope(|scope| {
        let write = |n: usize| {
            let mut connection = Resp::connect(address);
            for round in 0..300 {
                let value = (n * 1000 + round).to_string();
                connection.send(&["MULTI"]);
                connection.send(&["SET", "a", &value]);
                connection.send(&["SET", "b", &value]);
                connection.send(&["EXEC"]);
                assert!((0..4).map(|_| connection.reply()).last().unwrap().starts_with(b"*2"));
            }
        };
        let writers: Vec<_> = (0..2).map(|n| scope.spawn(move || write(n))).collect();
        let reader = scope.spawn(|| {
            let mut connection = Resp::connect(address);
            while !is_over.load(Ordering::Relaxed) {
                let reply = connection.words("MGET a b");
                let mut lines = reply.lines().skip(2).step_by(2);
                assert_eq!(lines.next(), lines.next(), "{reply}");
            }
        });
        writers.into_iter().for_each(|writer| writer.join().unwrap());
        is_over.store(true, Ordering::Relaxed);
        reader.join().unwrap();
    });
    // The data files now contain groups of records, and each group must be whole after a restart.
    server.kill();
    server.start_again();
    let reply = Resp::connect(server.address()).words("MGET a b");
    let values: Vec<_> = reply.lines().skip(2).step_by(2).collect();
    assert_eq!(values[0], values[1], "{reply}");
}

pub(crate) fn clients_command() -> Command {
    Command::new(Path::new(env!("CARGO_MANIFEST_DIR")).join("clients/run.sh"))
}

#[test]
fn a_script_that_breaks_a_limit_harms_no_other_client() {
    let flags = ["--sync", "never", "--max-value-bytes", "100000", "--max-script-ms", "100"];
    let alone = Server::start(&flags);
    let cluster = Setup::steady(3).with_servers(&flags).start();
    let long_key = "k".repeat(5000);
    for address in [alone.address(), cluster.servers[0].address()] {
        let mut connection = Resp::connect(address);
        let mut eval = |script: &str, key: &str| {
            let reply = connection.ask(&["EVAL", script, "1", key]);
            String::from_utf8_lossy(&reply).into_owned()
        };
        for (script, key, reply) in [
            ("return redis.call('SET', KEYS[1], 'x')", &*long_key, "a key has at most 4096 bytes"),
            (
                "return redis.call('SET', KEYS[1], string.rep('x', 100001))",
                "a",
                "a value has at most 100000 bytes",
            ),
            (
                "local x = string.rep('x', 90000) for n = 1, 100000 do pcall(redis.call, 'SET', KEYS[1], x) end",
                "a",
                "took too long",
            ),
            ("while true do end", "a", "took too long"),
            ("local t = {} t[1] = t return t", "a", "ERR reached lua stack limit"),
            ("return redis.call('SET', KEYS[1], 'right')", "a", "+OK\r\n"),
            ("return redis.call('GET', KEYS[1])", "a", "$5\r\nright\r\n"),
        ] {
            let found = eval(script, key);
            assert!(found.contains(reply), "{script}: {found}");
        }
    }
}

#[test]
fn a_client_that_wants_no_replies_gets_none_while_others_write() {
    let server = Server::start(&["--sync", "always"]);
    let (address, is_over) = (server.address(), AtomicBool::new(false));
    thread::scope(|scope| {
        for n in 0..4 {
            let is_over = &is_over;
            scope.spawn(move || {
                let mut connection = Resp::connect(address);
                while !is_over.load(Ordering::Relaxed) {
                    connection.words(&format!("SET other{n} 1"));
                }
            });
        }
        let mut connection = Resp::connect(address);
        connection.ask(&["SET", "large", &"x".repeat(100_000)]);
        for n in 0..50 {
            connection.send(&["CLIENT", "REPLY", "OFF"]);
            connection.send(&["SET", "a", &n.to_string()]);
            connection.send(&["MSET", "b", "1", "c", "2"]);
            connection.send(&["GET", "large"]);
            assert_eq!(connection.words("CLIENT REPLY ON"), "+OK\r\n");
            connection.send(&["CLIENT", "REPLY", "SKIP"]);
            connection.send(&["INCR", "a"]);
            assert_eq!(connection.number("STRLEN large"), Some(100_000));
            assert!(connection.words("GET a").ends_with(&format!("\r\n{}\r\n", n + 1)));
        }
        is_over.store(true, Ordering::Relaxed);
    });
}

/// Installs the clients and applications. Returns `false` if a registry cannot be reached. In CI,
/// the test fails instead.
pub(crate) fn install_clients() -> bool {
    let install = clients_command().arg("--install").output().unwrap();
    let said = String::from_utf8_lossy(&install.stderr);
    match install.status.code() {
        Some(0) => {}
        Some(3) => skip(&format!("no clients can be installed: {said}")),
        _ => panic!("{said}"),
    }
    install.status.success()
}

#[test]
fn clients_and_applications_that_cannot_be_installed_fail_in_ci() {
    let folder = tempfile::tempdir().unwrap();
    // The script probes the registries with `timeout`, so replacing that program makes them seem
    // down.
    for name in ["npm", "python3", "redis-cli", "sidekiq", "timeout"] {
        std::os::unix::fs::symlink("/bin/false", folder.path().join(name)).unwrap();
    }
    let path = format!("{}:{}", folder.path().display(), std::env::var("PATH").unwrap());
    let variables = [("PATH", path.as_ref()), ("CLIENTS_DIR", folder.path())];
    for name in ["exclusive::clients::real_clients", "redis::frameworks::"] {
        assert_skips_only_outside_ci(name, &variables, "no clients can be installed");
    }
}

#[test]
fn a_server_answers_reads_from_its_own_copies_and_notices_their_damage_r4() {
    let cluster = Cluster::of(3);
    let mut connection = Resp::connect(cluster.servers[0].address());
    let (key_count, value) = (100, "v".repeat(10_000));
    for key in 0..key_count {
        assert_eq!(connection.words(&format!("SET {key} {value}<{key}>")), "+OK\r\n");
    }
    // Values of this length are always read from a file.
    let read_len = || {
        let pid = cluster.servers[0].pid().as_raw_nonzero();
        let counts = std::fs::read_to_string(format!("/proc/{pid}/io")).unwrap();
        counts.split_whitespace().nth(1).unwrap().parse::<usize>().unwrap()
    };
    eventually("it reads all values itself", || {
        let before = read_len();
        assert!((0..key_count).all(|key| connection.words(&format!("GET {key}")).contains(&value)));
        read_len() - before >= key_count * value.len()
    });

    let key = (0..key_count).find(|key| cluster.primary(&key.to_string()) != 0).unwrap();
    let mark = format!("v<{key}>");
    for path in
        std::fs::read_dir(cluster.servers[0].dir()).unwrap().map(|entry| entry.unwrap().path())
    {
        let bytes = std::fs::read(&path).unwrap_or_default();
        if let Some(offset) = bytes.windows(mark.len()).position(|found| found == mark.as_bytes()) {
            let file = std::fs::File::options().write(true).open(path).unwrap();
            file.write_all_at(b"?", offset as u64).unwrap();
        }
    }
    eventually("the backup reports the damage", || {
        assert!(connection.words(&format!("GET {key}")).contains(&mark));
        cluster.servers[0].log().contains(&format!("key {key} of database 0 cannot be read"))
    });
}

#[test]
fn a_script_runs_once_even_if_its_error_looks_like_an_internal_reply() {
    const SCRIPT: &str = "redis.call('incr', KEYS[1]) return {err = ARGV[1]}";
    let cluster = Cluster::steady(2);
    for server in &cluster.servers {
        let mut connection = Resp::connect(server.address());
        for text in ["!AGAIN", "!LOST", "!LARGE 300000", "!!AGAIN", "!"] {
            let reply = connection.ask(&["EVAL", SCRIPT, "1", "runs", text]);
            assert_eq!(connection.words("GETDEL runs"), "$1\r\n1\r\n", "{text}");
            assert_eq!(reply, format!("-{text}\r\n").as_bytes());
        }
    }
}
