//! Tests `import`, `export`, `backup`, `restore` and `verify` with all data types and several
//! databases.

use crate::redis::replies::start_redis_with;
use bitcask::{Config, Lsn, SlotId, Store, Write};
use harness::resp::{Resp, scored};
use harness::secrets::Secrets;
use harness::{Ended, Server, Setup, figure, folder, has_command, kvclient, run, skip};
use std::fs;
use std::net::SocketAddr;
use std::path::Path;

const FLAGS: [&str; 2] = ["--sync", "never"];

/// The number of elements in each large collection, enough to split it into three pieces.
const COUNT: usize = 1_500;

/// The requests that fill each database in use, in addition to the large collections. In the stream
/// `log`, one pending entry is deleted and one is trimmed, the last id is greater than that of any
/// entry, and the consumer `idle` has no pending entry.
const REQUESTS: [&str; 20] = [
    "SET text a EX 3600",
    "PEXPIRE list 3600000",
    "ZADD scores 0.1 a -inf b inf c 9007199254740991 d 5e-324 e",
    "XADD log 1-1 a 1",
    "XADD log 2-1 a 2 a 3",
    "XADD log 3-1 a 4",
    "XADD log 4-1 a 5",
    "XADD log 9-9 a 6",
    "XGROUP CREATE log workers 0",
    "XGROUP CREATE log late 2-1",
    "XGROUP CREATECONSUMER log workers idle",
    "XREADGROUP GROUP workers ann COUNT 2 STREAMS log >",
    "XREADGROUP GROUP workers bob COUNT 2 STREAMS log >",
    "XCLAIM log workers bob 0 2-1 IDLE 7200000 RETRYCOUNT 7",
    "XTRIM log MAXLEN 4",
    "XDEL log 3-1 9-9",
    "XGROUP CREATE empty g $ MKSTREAM",
    "XADD trimmed MAXLEN 0 5-5 a 1",
    "XGROUP CREATE stream g 0",
    "XREADGROUP GROUP g ann COUNT 150 STREAMS stream >",
];

/// The keys in each database with data.
const KEY_COUNT: usize = 11;

/// Requests whose replies must be the same after the data has been copied to another server.
const PROBES: [&str; 15] = [
    "DBSIZE",
    "GET text",
    "LRANGE list 0 -1",
    "ZRANGE zset 0 -1 WITHSCORES",
    "ZRANGE scores 0 -1 WITHSCORES",
    "SORT set ALPHA",
    "HLEN hash",
    "XRANGE stream - +",
    "XPENDING stream g",
    "XRANGE log - +",
    "XINFO GROUPS log",
    "XPENDING log workers",
    "XINFO GROUPS empty",
    "XLEN trimmed",
    "PTTL zset",
];

fn load(address: SocketAddr) {
    let mut server = Resp::connect(address);
    for database in [0, 15] {
        server.words(&format!("SELECT {database}"));
        let all = |start: &str, element: &dyn Fn(usize) -> String| {
            format!("{start} {}", (0..COUNT).map(element).collect::<Vec<_>>().join(" "))
        };
        let large = [
            all("RPUSH list", &|n| format!("{database}:{}", n % 700)),
            all("HSET hash", &|n| format!("f{n} {database}:{n}")),
            all("SADD set", &|n| format!("m{n}")),
            all("ZADD zset", &|n| format!("{} m{n}", n as f64 / 7.0)),
        ];
        let entries = (1..=250).map(|n| format!("XADD stream {n}-0 n {n}"));
        for request in large.into_iter().chain(entries).chain(REQUESTS.map(String::from)) {
            let reply = server.words(&request);
            assert!(!reply.starts_with('-'), "{request}: {reply}");
        }
        assert_eq!(server.ask(&[&b"HSET"[..], b"\xff\0", b"\xfe", b"", b"", b"\r\n\0"]), b":2\r\n");
    }
}

fn assert_same(old: SocketAddr, new: SocketAddr) {
    let (mut old, mut new) = (Resp::connect(old), Resp::connect(new));
    let fields: Vec<_> = (0..COUNT).map(|n| format!("f{n}")).collect();
    let fields = format!("HMGET hash {}", fields.join(" "));
    for database in ["SELECT 0", "SELECT 15"] {
        for probe in [database, &fields].into_iter().chain(PROBES) {
            let [new, old] = [new.words(probe), old.words(probe)];
            if probe.ends_with("WITHSCORES") {
                assert_eq!(scored(&new), scored(&old), "{database}: {probe}");
            } else {
                assert_eq!(new, old, "{database}: {probe}");
            }
        }
        let binary = new.ask(&[&b"HMGET"[..], b"\xff\0", b"\xfe", b""]);
        assert_eq!(binary, b"*2\r\n$0\r\n\r\n$3\r\n\r\n\0\r\n");
        for key in ["text", "list"] {
            let left = new.number(&format!("PTTL {key}"));
            assert!(left.is_some_and(|ms| (3_000_000..3_660_000).contains(&ms)), "{left:?}");
        }
        for (request, part) in [
            ("XINFO STREAM log", "last-generated-id\r\n$3\r\n9-9"),
            ("XINFO STREAM log", "max-deleted-entry-id\r\n$3\r\n9-9"),
            ("XINFO STREAM log", "entries-added\r\n:5"),
            ("XINFO STREAM empty", "last-generated-id\r\n$3\r\n0-0"),
            ("XINFO STREAM trimmed", "last-generated-id\r\n$3\r\n5-5"),
            ("XPENDING log workers IDLE 7100000 - + 9", "*1\r\n*4\r\n$3\r\n2-1\r\n$3\r\nbob"),
            ("XPENDING log workers 2-1 2-1 1", "\r\n:7\r\n"),
        ] {
            let reply = new.ask(&request.split(' ').collect::<Vec<_>>());
            let reply = String::from_utf8_lossy(&reply);
            assert!(reply.contains(part), "{request}: {reply}");
        }
    }
}

fn text(path: &Path) -> &str {
    path.to_str().expect("the path is UTF-8")
}

fn assert_refused(ended: &Ended, parts: &[&str]) {
    let is_said = parts.iter().all(|part| ended.stderr.contains(part));
    assert!(ended.code() == 1 && is_said, "{parts:?}: {ended:?}");
}

#[test]
fn a_whole_redis_is_imported_into_a_cluster_whose_backup_restores_everything() {
    if !has_command("redis-server") {
        return skip("the source is Debian's package redis-server");
    }
    let (_redis, redis, _folder) = start_redis_with("16");
    load(redis);
    let cluster = Setup::steady(3).with_servers(&FLAGS).start();
    let (old, stored) = (&cluster.servers[0], format!("stored {} records\n", 2 * KEY_COUNT));
    assert_eq!(kvclient(old, &["import", &format!("redis://{redis}")]).succeeded().stdout, stored);
    assert_same(redis, old.address());

    let (home, new) = (folder(), Server::start(&FLAGS));
    let backup = home.path().join("monday");
    kvclient(old, &["backup", "--cluster", text(&backup)]).succeeded();
    kvclient(old, &["verify", text(&backup)]).succeeded();
    let restore = ["restore", "--cluster", text(&backup)];
    let mut connection = Resp::connect(new.address());
    connection.words("SELECT 7");
    connection.words("SADD s a");
    assert_refused(&kvclient(&new, &restore), &["the cluster has data"]);
    connection.words("DEL s");
    assert_eq!(kvclient(&new, &restore).succeeded().stdout, stored);
    assert_same(redis, new.address());

    let file = home.path().join("monday.backup");
    kvclient(old, &["backup", "--to", text(&file)]).succeeded();
    Resp::connect(old.address()).words("FLUSHALL");
    let restore = ["restore", "--cluster", "--keep-existing", text(&file)];
    assert_eq!(kvclient(old, &restore).succeeded().stdout, stored);
    assert_same(redis, old.address());
}

#[test]
fn json_lines_hold_everything_even_if_imported_twice_and_other_formats_report_omissions() {
    let (old, new, home) = (Server::start(&FLAGS), Server::start(&FLAGS), folder());
    load(old.address());
    let file = home.path().join("all.jsonl");
    let exported = kvclient(&old, &["export", text(&file)]).succeeded();
    assert!(exported.stderr.starts_with(&format!("exported {} ", 2 * KEY_COUNT)), "{exported:?}");
    let lines = fs::read_to_string(&file).expect("it was written");
    assert!(lines.contains(r#"{"key":"text","value":"a","expires_at":"2"#));
    assert_eq!(lines.matches(r#""value""#).count(), 1, "earlier versions refuse all other lines");
    for _ in 0..2 {
        kvclient(&new, &["import", text(&file)]).succeeded();
        assert_same(old.address(), new.address());
    }
    let some = kvclient(&old, &["export", "-", "--format", "jsonl", "--prefix", "sc"]).succeeded();
    assert_eq!(some.stdout.lines().count(), 2, "{some:?}");
    for words in [&["export", "-"][..], &["export", "-", "--format", "csv"]] {
        let ended = kvclient(&old, words);
        let string = "1 key of type string (the first is text in database 15)";
        assert_refused(
            &ended,
            &["2 keys of type list", string, "--without other-keys", "exported 1 "],
        );
    }
}

#[test]
fn an_import_that_stops_within_a_key_resumes_at_the_keys_first_piece() {
    let (server, home) = (Server::start(&FLAGS), folder());
    let (mut connection, file) = (Resp::connect(server.address()), home.path().join("in.jsonl"));
    let import = |lines: &[&str], from_line: &str| {
        fs::write(&file, lines.join("\n")).expect("it is written");
        kvclient(&server, &["import", text(&file), "--from-line", from_line])
    };
    let start = [r#"{"key":"a","value":"1"}"#, r#"{"key":"q","list":["x"],"more":true}"#];
    for (third, said) in [
        ("", "its piece 2 is missing before the end"),
        (r#"{"key":"q","piece":3,"list":["z"]}"#, "its piece 2 is missing before line 3"),
        (r#"{"key":"q","piece":2,"set":["y"]}"#, "in line 3, set cannot follow list"),
        (r#"{"key":"q","piece":2,"list":["y""#, "line 3: not a JSON object"),
    ] {
        let ended = import(&[start[0], start[1], third], "1");
        assert_refused(&ended, &["line 2: key q is not complete", said, "--from-line 2 continues"]);
    }
    let whole = [start[0], start[1], r#"{"key":"q","piece":2,"list":["y"]}"#];
    assert_refused(&import(&whole, "3"), &["piece 2 of key q comes without those before it"]);
    import(&whole, "2").succeeded();
    assert_eq!(connection.ask(&["LRANGE", "q", "0", "-1"]), b"*2\r\n$1\r\nx\r\n$1\r\ny\r\n");

    let last_counts = [
        r#"{"key":"a","value":"1"}"#,
        r#"{"key":"a","set":["m"]}"#,
        r#"{"key":"q","list":["x"]}"#,
        r#"{"key":"q","value":"v","list":["x"],"database":"users"}"#,
        r#"{"key":"over","list":["x"],"expires_at":"2001-01-01T00:00:00Z"}"#,
    ];
    assert!(import(&last_counts, "1").succeeded().stdout.contains("left out 1 record"));
    let types = ["a", "q", "over"].map(|key| connection.ask(&["TYPE", key]));
    assert_eq!(types.concat(), b"+set\r\n+string\r\n+none\r\n");
    let backwards = import(&[r#"{"key":"s","stream":[["2-0","a","b"],["1-0","a","b"]]}"#], "1");
    assert_refused(&backwards, &["line 1: the ids of a stream must rise", "stored 0 records"]);
}

#[test]
fn small_collections_of_mixed_types_and_databases_share_their_syncs() {
    const KEY_COUNT: usize = 2_000;
    let cluster = Setup::steady(3).start();
    let server = &cluster.servers[0];
    let home = folder();
    let [lines, backup] = ["in.jsonl", "backup"].map(|name| home.path().join(name));
    let contents = [
        r#""hash":[["f","v"]]"#,
        r#""list":["a","b"]"#,
        r#""set":["m"]"#,
        r#""zset":[["m",1]]"#,
        r#""stream":[["1-1","f","v"]]"#,
    ];
    let line = |n| format!("{{\"database\":{},\"key\":\"k{n}\",{}}}\n", n % 2, contents[n % 5]);
    fs::write(&lines, (0..KEY_COUNT).map(line).collect::<String>()).unwrap();
    let store = |words: &[&str]| {
        let before = figure(&server.ask("info"), "syncs");
        assert_eq!(kvclient(server, words).succeeded().stdout, "stored 2,000 records\n");
        let sync_count = figure(&server.ask("info"), "syncs") - before;
        assert!(sync_count < KEY_COUNT as u64 / 5, "{words:?}: {sync_count} syncs");
    };
    store(&["import", text(&lines)]);
    kvclient(server, &["backup", "--to", text(&backup)]).succeeded();
    store(&["restore", "--cluster", "--replace", text(&backup)]);
}

#[test]
fn small_keys_are_imported_in_shared_transactions_and_a_refused_key_fails_alone() {
    let secrets = Secrets::new(&["app read write=k"]);
    let server = secrets.server("USERS");
    let import = |last_line: &str| {
        let line = |n| format!("{{\"key\":\"k{n}\",\"list\":[{n}]}}\n");
        fs::write(secrets.path("in.jsonl"), (0..5_000).map(line).collect::<String>() + last_line)
            .unwrap();
        let words =
            format!("kvclient -s {} --timeout 180 --user app import in.jsonl", server.address());
        run(secrets.command(&words).env("RINGCASK_PASSWORD", "app-word"))
    };
    assert_eq!(import("").succeeded().stdout, "stored 5,000 records\n");
    let mut connection = Resp::connect(server.address());
    let stats = connection.last_of("AUTH app app-word,INFO commandstats");
    // One `MULTI` for each connection, and one that checks whether the user may send transactions
    // at all.
    assert!(stats.contains("cmdstat_multi:calls=9,"), "{stats}");
    connection.words("DEL k7");
    let ended = import(r#"{"key":"other","list":["a"]}"#);
    assert_refused(
        &ended,
        &["line 5001: NOPERM", "4,999 records replaced", "stored 5,000 records"],
    );
    assert_eq!(connection.last_of("MULTI,LPOP k7 2,LPOP k4999 2,EXEC"), "7 4999");
}

/// Deletes one page in a stopped server's folder, or overwrites it with the content of a longer
/// page.
fn spoil_page(folder: &Path, is_deleted: bool) {
    let (store, _) = Store::open(folder, Config::default()).expect("it opens");
    let slots = SlotId::all().filter(|slot| store.has_slot(*slot));
    let records = slots.flat_map(|slot| {
        let records = store.records(slot, Lsn::default()).expect("the slot is there");
        records.map(move |record| (slot, record.expect("it is read")))
    });
    let is_page =
        |key: &[u8]| record_names::PagesId::in_name(key).is_some_and(|id| id.anchor() != key);
    let mut pages: Vec<_> = records.filter(|(_, record)| is_page(&record.key)).collect();
    pages.retain(|(_, record)| record.value.as_ref().is_some_and(|it| it.ends_with(b"element")));
    pages.sort_by_key(|(_, record)| record.value.as_ref().map(Vec::len));
    let [(slot, shortest), .., (_, longest)] = &*pages else { panic!("the list has leaves") };
    assert_ne!(shortest.value, longest.value);
    let lsn = Lsn(store.highest_lsn().0 + 1);
    let write = match &longest.value {
        Some(value) if !is_deleted => Write::put(*slot, lsn, &shortest.key, value),
        _ => Write::delete(*slot, lsn, &shortest.key),
    };
    store.publish(store.append(&[write]).expect("it is appended"));
    store.close().expect("it closes");
}

#[test]
fn a_missing_or_wrong_page_is_reported_and_only_its_key_is_lost() {
    for is_deleted in [true, false] {
        let (mut old, new, home) = (Server::start(&FLAGS), Server::start(&FLAGS), folder());
        let mut connection = Resp::connect(old.address());
        connection.words(&format!("RPUSH broken{}", " element".repeat(1_001)));
        connection.words("SADD whole a");
        old.terminate();
        kvclient(&new, &["verify", text(old.dir())]).succeeded();
        spoil_page(old.dir(), is_deleted);
        let said = "key broken cannot be read whole";
        let verified = kvclient(&new, &["verify", text(old.dir())]);
        assert!(verified.code() == 1 && verified.stdout.contains(said), "{verified:?}");
        assert!(verified.stdout.ends_with(": 1 damaged collection\n"), "{verified:?}");

        old.start_again();
        let live = "--without=snapshot";
        let exported = kvclient(&old, &["export", "-", "--format", "jsonl", live]);
        assert_refused(&exported, &[said, "exported 1 record"]);
        let file = home.path().join("all.jsonl");
        fs::write(&file, "good").expect("it is written");
        assert_refused(&kvclient(&old, &["export", text(&file)]), &[said, "--without snapshot"]);
        let salvaged = kvclient(&old, &["export", text(&file), live]);
        assert_refused(&salvaged, &[said, "all.incomplete.jsonl"]);
        assert_eq!(fs::read_to_string(&file).expect("it is there"), "good");
        let rest = fs::read_to_string(file.with_extension("incomplete.jsonl"));
        assert_eq!(rest.expect("it is there"), exported.stdout);
        let backup = home.path().join("monday");
        assert_refused(&kvclient(&old, &["backup", "--to", text(&backup)]), &[said, "no backup"]);
        kvclient(&old, &["backup", "--cluster", text(&backup)]).succeeded();
        assert_eq!(kvclient(&new, &["verify", text(&backup)]).code(), 1);
        let restored = kvclient(&new, &["restore", "--cluster", text(&backup)]);
        assert_refused(&restored, &[said, "stored 1 record"]);
    }
}
