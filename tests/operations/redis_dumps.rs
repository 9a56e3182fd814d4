//! Tests moving RDB files and `DUMP` payloads between real Redis servers and Ringcask, in both
//! directions.

use crate::redis::replies::{start_program, start_program_in};
use harness::binaries::{binary, top};
use harness::resp::Resp;
use harness::{Server, Setup, eventually, folder, has_command, kvclient, peer, run, run_fed, skip};
use resp::{Reply, read_reply};
use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

const FLAGS: [&str; 2] = ["--sync", "never"];

/// A script that stores each type in each of its encodings. A packed element of 16,378 bytes is at
/// the boundary between two encodings of its length.
const FILL: &str = r"
local call = redis.call
call('MSET', 'byte', -7, 'word', 70000, 'packed', ('ab'):rep(9000), '\255\0', '')
call('SADD', 'integers', -1, 70000, '9223372036854775807')
call('SADD', 'small set', 'a', 1)
call('HSET', 'small hash', 'f', 'v', 1, -4000)
call('ZADD', 'small zset', 1.5, 'a', '-inf', 'b', 3, 7, '5e-324', 'c')
for n = 1, 1100 do
    call('RPUSH', 'list', n * n * n * (n % 3 - 1))
    call('SADD', 'set', 'm' .. n)
    call('HSET', 'hash', 'f' .. n, n)
    call('ZADD', 'zset', n / 7, 'm' .. n)
end
call('PEXPIREAT', 'byte', '4000000000000')
call('PEXPIREAT', 'list', '4000000000000')
call('SELECT', 15)
call('SET', 'text', 'a')
for n, len in ipairs({63, 64, 125, 126, 4095, 4096, 16377, 16378, 16379}) do
    call('RPUSH', 'long list', ('x'):rep(len))
    call('XADD', 'lengths', n, 'f', ('x'):rep(len))
end
for n = 1, 250 do call('XADD', 'stream', n * n * n .. '-' .. n % 5, 'f' .. n % 2, n) end
call('XGROUP', 'CREATE', 'stream', 'workers', 0)
call('XGROUP', 'CREATE', 'stream', 'late', '8-2')
call('XGROUP', 'CREATECONSUMER', 'stream', 'workers', 'idle')
call('XREADGROUP', 'GROUP', 'workers', 'ann', 'COUNT', 5, 'STREAMS', 'stream', '>')
call('XCLAIM', 'stream', 'workers', 'bob', 0, '8-2', 'TIME', 1000, 'RETRYCOUNT', 7)
call('XDEL', 'stream', '27-3')
call('XGROUP', 'CREATE', 'empty', 'workers', '$', 'MKSTREAM')
call('XADD', 'trimmed', 'MAXLEN', 0, '5-5', 'f', 'v')
";

const KEY_COUNT: usize = 18;

const DATABASES: [&str; 2] = ["SELECT 0", "SELECT 15"];

/// The fields of `XINFO STREAM` that are actual data, rather than estimates or implementation
/// details.
const STREAM_FIELDS: [&str; 10] = [
    "last-generated-id",
    "max-deleted-entry-id",
    "entries-added",
    "entries",
    "groups",
    "name",
    "last-delivered-id",
    "entries-read",
    "pending",
    "consumers",
];

fn ask<T>(server: &mut Resp, words: &[&[u8]], take: impl FnOnce(&Reply<'_>) -> T) -> T {
    let bytes = server.ask(words);
    assert!(!bytes.starts_with(b"-"), "{}", bytes.escape_ascii());
    take(&read_reply(&bytes).unwrap().unwrap().0)
}

fn words_in(reply: &Reply<'_>) -> Vec<Vec<u8>> {
    match reply {
        Reply::Array(items) => items.iter().flat_map(words_in).collect(),
        Reply::Bulk(bytes) | Reply::Simple(bytes) => vec![bytes.to_vec()],
        other => vec![format!("{other:?}").into()],
    }
}

fn stream_words_in(reply: &Reply<'_>) -> Vec<Vec<u8>> {
    let Reply::Array(items) = reply else { panic!("{reply:?}") };
    let fields = items.chunks(2).flat_map(|pair| match pair {
        [Reply::Bulk(b"groups" | b"consumers"), Reply::Array(all)] => {
            all.iter().flat_map(stream_words_in).collect()
        }
        [Reply::Bulk(name), value] if STREAM_FIELDS.iter().any(|it| it.as_bytes() == *name) => {
            words_in(value)
        }
        _ => Vec::new(),
    });
    fields.collect()
}

/// Returns a key's elements in a form that does not depend on the server.
fn elements_of(server: &mut Resp, key: &[u8]) -> Vec<Vec<u8>> {
    match &ask(server, &[b"TYPE", key], words_in)[0][..] {
        b"string" => ask(server, &[b"GET", key], words_in),
        b"list" => ask(server, &[b"LRANGE", key, b"0", b"-1"], words_in),
        b"set" => {
            let mut members = ask(server, &[b"SMEMBERS", key], words_in);
            members.sort();
            members
        }
        b"hash" => {
            let mut words = ask(server, &[b"HGETALL", key], words_in);
            words.as_chunks_mut::<2>().0.sort();
            words
        }
        b"zset" => {
            let mut words = ask(server, &[b"ZRANGE", key, b"0", b"-1", b"WITHSCORES"], words_in);
            for score in words.iter_mut().skip(1).step_by(2) {
                *score =
                    str::from_utf8(score).unwrap().parse::<f64>().unwrap().to_be_bytes().into();
            }
            words
        }
        _ => ask(server, &[b"XINFO", b"STREAM", key, b"FULL", b"COUNT", b"0"], stream_words_in),
    }
}

fn contents(address: SocketAddr) -> BTreeMap<String, Vec<Vec<u8>>> {
    let mut server = Resp::connect(address);
    eventually("the data is loaded", || server.number("DBSIZE").is_some());
    let mut all = BTreeMap::new();
    for database in DATABASES {
        server.words(database);
        for key in ask(&mut server, &[b"KEYS", b"*"], words_in) {
            // Only the hour is compared. An import sends the remaining TTL, so the expiry time
            // shifts by the time in transit.
            let hour = ask(&mut server, &[b"EXPIRETIME", &key], |reply| match reply {
                Reply::Integer(seconds) => seconds / 3600,
                other => panic!("{other:?}"),
            });
            let name = format!("{database} {} until {hour}", key.escape_ascii());
            all.insert(name, elements_of(&mut server, &key));
        }
    }
    all
}

#[track_caller]
fn assert_holds(address: SocketAddr, expected: &BTreeMap<String, Vec<Vec<u8>>>) {
    let found = contents(address);
    assert_eq!(Vec::from_iter(found.keys()), Vec::from_iter(expected.keys()));
    for (key, words) in found {
        let difference = words.iter().zip(&expected[&key]).find(|(found, meant)| found != meant);
        assert!(words == expected[&key], "{key}: {difference:?}");
    }
}

/// Replaces all keys of one server by those of another, with `DUMP` and `RESTORE`.
fn copy_by_payloads(from: SocketAddr, to: SocketAddr) {
    let mut from = Resp::connect(from);
    let mut to = Resp::connect(to);
    for database in DATABASES {
        from.words(database);
        to.words(database);
        for key in ask(&mut from, &[b"KEYS", b"*"], words_in) {
            let payload = ask(&mut from, &[b"DUMP", &key], words_in).remove(0);
            let deadline = ask(&mut from, &[b"PEXPIRETIME", &key], |reply| match reply {
                Reply::Integer(ms) => ms.max(&0).to_string(),
                other => panic!("{other:?}"),
            });
            to.ask(&[&b"SET"[..], &key, b"old"]);
            let reply = to.ask(&[
                &b"RESTORE"[..],
                &key,
                deadline.as_bytes(),
                &payload,
                b"ABSTTL",
                b"REPLACE",
            ]);
            assert!(reply == b"+OK\r\n", "{}: {}", key.escape_ascii(), reply.escape_ascii());
        }
    }
}

fn move_in_and_out(loader: &str, program: &Path, ours: &Server) {
    let (_process, theirs, home) = start_program(program, "16");
    let mut source = Resp::connect(theirs);
    assert_eq!(source.ask(&["EVAL", FILL, "0"]), b"$-1\r\n");
    assert_eq!(source.last_of("CONFIG SET maxmemory-policy allkeys-lru,SAVE"), "+OK");
    let mut expected = contents(theirs);
    let file = home.path().join("dump.rdb");
    let imported = kvclient(ours, &["import", file.to_str().unwrap()]).succeeded();
    assert_eq!(imported.stdout, format!("stored {KEY_COUNT} records\n"));
    assert_holds(ours.address(), &expected);

    let new_home = folder();
    let file = new_home.path().join("dump.rdb");
    let refused = kvclient(ours, &["export", file.to_str().unwrap()]);
    assert!(refused.code() == 1 && refused.stderr.contains("16378 bytes"), "{refused:?}");
    assert!(!file.exists());
    kvclient(ours, &["export", file.to_str().unwrap(), "--load-into", loader]).succeeded();
    let (_loader, loaded) = start_program_in(program, "16", new_home.path());
    assert_holds(loaded, &expected);

    copy_by_payloads(theirs, ours.address());
    assert_holds(ours.address(), &expected);
    if loader != "redis8.6" {
        // Our `DUMP` encodes the length of 16,378 bytes as Redis 7 does, so that entry is removed
        // for the other servers.
        for address in [theirs, ours.address()] {
            assert_eq!(Resp::connect(address).last_of("SELECT 15,XDEL lengths 8"), ":1");
        }
        expected = contents(theirs);
    }
    // With this setting, the server checks each byte of a packed node.
    source.words("CONFIG SET sanitize-dump-payload yes");
    copy_by_payloads(ours.address(), theirs);
    assert_holds(theirs, &expected);
}

#[test]
fn all_keys_move_from_redis_7_into_a_cluster_and_back() {
    if !has_command("redis-server") {
        return skip("the source is Debian's package redis-server");
    }
    let cluster = Setup::steady(3).with_servers(&FLAGS).start();
    move_in_and_out("redis8.6", Path::new("redis-server"), &cluster.servers[0]);
}

#[test]
fn all_keys_move_from_redis_8_and_valkey_9_into_a_server_and_back() {
    for (name, loader) in [("redis8", "redis8.8"), ("valkey9", "valkey9.1")] {
        let Some(program) = peer(name) else { continue };
        move_in_and_out(loader, &program, &Server::start(&FLAGS));
    }
}

#[test]
fn all_keys_of_redis_6_can_be_moved_back_including_streams_with_groups_and_trims() {
    let Some(program) = peer("redis6") else { return };
    let (_process, theirs, home) = start_program(&program, "16");
    let mut source = Resp::connect(theirs);
    assert_eq!(source.ask(&["EVAL", FILL, "0"]), b"$-1\r\n");
    assert_eq!(source.last_of("SAVE"), "+OK");
    let ours = Server::start(&FLAGS);
    kvclient(&ours, &["import", home.path().join("dump.rdb").to_str().unwrap()]).succeeded();
    let trim = "SELECT 15,XDEL stream 64-4,XTRIM lengths MAXLEN 5";
    assert_eq!(source.last_of(trim), ":4");
    assert_eq!(Resp::connect(ours.address()).last_of(trim), ":4");

    let new_home = folder();
    let file = new_home.path().join("dump.rdb");
    kvclient(&ours, &["export", file.to_str().unwrap(), "--load-into", "redis6"]).succeeded();
    let (_loader, loaded) = start_program_in(&program, "16", new_home.path());
    let mut back = Resp::connect(loaded);
    eventually("the data is loaded", || back.number("DBSIZE").is_some());
    kvclient(&ours, &["compare", &format!("redis://{loaded}")]).succeeded();
    back.words("SELECT 15");
    for key in ["stream", "lengths", "empty", "trimmed"].map(str::as_bytes) {
        assert_eq!(elements_of(&mut back, key), elements_of(&mut source, key));
    }
}

fn saved_by(server: &str) -> String {
    format!("{}/tests/fuzz/corpus/rdb/{server}.rdb", top().display())
}

/// Returns a shell command that runs `line`, in which `"$@"` is `kvclient` connected to `server`.
fn shell(server: &Server, line: &str) -> Command {
    let mut command = Command::new("sh");
    command.args(["-c", line, "sh"]).arg(binary("kvclient"));
    command.args(["-s", &server.address().to_string()]);
    command
}

#[test]
fn a_dump_import_keeps_field_ttls_stores_functions_and_reports_module_types() {
    const DEADLINES: &str = "SELECT 9,HPEXPIRETIME expiring FIELDS 3 a b c";
    let expected = ":4000000000007 :4000000000000 :-1";
    let server = Server::start(&FLAGS);
    for (name, code, said) in [
        ("valkey-9.1", 0, "function libraries stored: 1"),
        (
            "redis-8.8",
            1,
            "not imported: 1 key of type vectorset (the first is vectors in database 10)",
        ),
    ] {
        let ended = kvclient(&server, &["import", &saved_by(name)]);
        assert!(ended.code() == code && ended.stderr.contains(said), "{ended:?}");
        assert!(!ended.stderr.contains("refused"), "{ended:?}");
        assert_eq!(Resp::connect(server.address()).last_of(DEADLINES), expected);
    }
    let home = folder();
    for loader in ["redis6", "valkey9.1"] {
        let file = home.path().join("refused.rdb");
        let ended = kvclient(&server, &["export", file.to_str().unwrap(), "--load-into", loader]);
        assert!(ended.code() == 1 && ended.stderr.contains("HPERSIST"), "{ended:?}");
        assert!(!file.exists());
    }
    let mut export = shell(&server, r#""$@" export - --format rdb --prefix ex | cat > dump.rdb"#);
    let ended = run(export.current_dir(home.path())).succeeded();
    assert!(
        ended.stderr.contains("exported 1 record") && ended.stderr.contains("Redis 7.4"),
        "{ended:?}"
    );
    let Some(program) = peer("redis74") else { return };
    let (_loader, loaded) = start_program_in(&program, "16", home.path());
    eventually("the fields are loaded", || Resp::connect(loaded).last_of(DEADLINES) == expected);
}

#[test]
fn a_truncated_or_damaged_dump_stores_nothing_however_it_arrives() {
    let server = Server::start(&FLAGS);
    let home = folder();
    let import = |line, bytes: &[u8]| run_fed(shell(&server, line).current_dir(home.path()), bytes);
    let lines = [
        r#"cat > dump.rdb && "$@" import dump.rdb"#,
        r#"gzip > dump.rdb.gz && "$@" import dump.rdb.gz"#,
        r#"gzip | "$@" import -"#,
    ];
    let whole = fs::read(saved_by("redis-6.2")).unwrap();
    let mut changed = whole.clone();
    changed[whole.windows(3).position(|it| it == b"bob").unwrap()] = b'r';
    for (bytes, said) in [
        (&whole[..whole.len() - 1], "is cut off"),
        (&changed, "checksum does not match"),
        (&[&whole[..], b"*1\r\n$5\r\nMULTI\r\n"].concat(), "(AOF)"),
    ] {
        for line in lines {
            let ended = import(line, bytes);
            assert!(ended.code() == 1 && ended.stderr.contains(said), "{line}: {ended:?}");
        }
    }
    assert!(import(lines[0], b"").stderr.contains("is cut off"));
    assert_eq!(Resp::connect(server.address()).number("DBSIZE"), Some(0));
    for line in lines {
        assert_eq!(import(line, &whole).succeeded().stdout, "stored 15 records\n");
    }
}

#[test]
fn a_dump_with_an_index_is_refused_unless_indexes_are_omitted_explicitly_r113() {
    let server = Server::start(&FLAGS);
    let file = saved_by("redis-stack-7.4");
    for words in [&["import", &file][..], &["import", &file, "--dry-run"]] {
        let ended = kvclient(&server, words);
        assert!(ended.code() == 1 && ended.stderr.contains("indexes, 1 in all"), "{ended:?}");
    }
    assert_eq!(Resp::connect(server.address()).number("DBSIZE"), Some(0));
    let ended = kvclient(&server, &["import", &file, "--without", "indexes"]).succeeded();
    assert_eq!(ended.stdout, "stored 1 record\n");
}

#[test]
fn the_databases_of_a_dump_can_be_mapped() {
    let server = Server::start(&FLAGS);
    kvclient(&server, &["import", &saved_by("valkey-9.1"), "--map-db", "9:2"]);
    let mut connection = Resp::connect(server.address());
    assert_eq!(connection.last_of("SELECT 2,HLEN expiring"), ":3");
    assert_eq!(["SELECT 0,DBSIZE", "SELECT 9,DBSIZE"].map(|it| connection.last_of(it)), [":0"; 2]);
    let ended = run_fed(&mut shell(&server, r#""$@" import - --map-db 0:1"#), b"put a 1\n");
    assert!(ended.code() == 1 && ended.stderr.contains("or its dump"), "{ended:?}");
}
