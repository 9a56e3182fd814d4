//! Tests that only the target server's clock decides what has expired, regardless of the clock of
//! `kvclient`.

use std::fs;
use std::time::{SystemTime, UNIX_EPOCH};

use harness::resp::Resp;
use harness::shim::Shim;

use harness::{Ended, Server, run};

use super::site::{FLAGS, FOLLOW, Site, execute, stop};

const HOUR_S: i64 = 3600;

/// The keys written by `fill` that have their own expiry time.
const EXPIRING: [&str; 7] = ["string", "paged", "hash", "list", "set", "zset", "stream"];

/// The commands that load what `save` has written.
const RESTORES: [&str; 5] = [
    "restore --cluster past --replace",
    "restore --cluster file --replace",
    "restore --cluster folder --replace",
    "import all.jsonl",
    "import all.rdb",
];

/// Stores nine keys in database 1 that expire in ten minutes. Two of them are hashes whose TTL is
/// on a field, and `mixed` also has a field that never expires.
fn fill(server: &Server) {
    execute(
        server,
        "SELECT 1,SET string v,SETRANGE paged 300000 v,HSET hash f v,RPUSH list a,SADD set a,\
         ZADD zset 1 a,XADD stream 1-1 f v,XGROUP CREATE stream g 0,\
         XREADGROUP GROUP g c STREAMS stream >,HSET fields f v,HEXPIRE fields 600 FIELDS 1 f,\
         HSET mixed f v stays v,HEXPIRE mixed 600 FIELDS 1 f",
    );
    for key in EXPIRING {
        execute(server, &format!("SELECT 1,EXPIRE {key} 600"));
    }
}

/// Returns the expiry times of the keys written by `fill`, and of their fields.
fn deadlines(server: &Server) -> Vec<String> {
    let keys = EXPIRING.map(|key| format!("PEXPIRETIME {key}")).join(",");
    let fields = "HPEXPIRETIME fields FIELDS 1 f,HPEXPIRETIME mixed FIELDS 2 f stays";
    execute(server, &format!("SELECT 1,{keys},{fields}"))
}

fn run_with(shim: &Shim, site: &Site, server: &Server, words: &str) -> Ended {
    run(site.command(server, words).envs(shim.variables())).succeeded()
}

/// Saves the keys in every format. All formats except the history are written by a `kvclient` that
/// runs with `shim`.
fn save(shim: &Shim, site: &Site, server: &Server) {
    let recorder = site.record(server, FOLLOW);
    site.restore_point(server);

    stop(recorder);
    let folder = format!("backup --cluster {}", site.path("folder").display());
    for words in ["backup --to file", &folder, "export all.jsonl", "export all.rdb"] {
        run_with(shim, site, server, words);
    }
}

#[test]
fn a_kvclient_whose_clock_is_ahead_saves_and_restores_all_live_keys() {
    let site = Site::new();
    let source = Server::start(&FLAGS);
    let shim = Shim::new();
    shim.set_clock_ahead(HOUR_S);
    fill(&source);
    let delivered_by_ms = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis();
    save(&shim, &site, &source);

    let target = Server::start(&FLAGS);
    let mut own = Resp::connect(target.address());
    for words in RESTORES {
        own.last_of("SELECT 1,FLUSHDB");
        let ended = run_with(&shim, &site, &target, words);
        assert!(!ended.stdout.contains("left out"), "{words}: {ended:?}");
        assert_eq!(deadlines(&target), deadlines(&source), "{words}");

        let long_idle = execute(&target, "SELECT 1,XPENDING stream g IDLE 600000 - + 1");
        assert_eq!(long_idle[1], "*0\r\n", "{words}: the time of delivery is too early");
    }
    let exported = fs::read_to_string(site.path("all.jsonl")).unwrap();
    let (_, rest) = exported.split_once(r#""1-1","c","#).unwrap();
    let at_ms: u128 = rest.split(',').next().unwrap().parse().unwrap();
    assert!(at_ms.abs_diff(delivered_by_ms) < 600_000, "{at_ms}");
    run_with(&shim, &site, &target, &format!("compare --map-db 1:1 redis://{}", source.address()));
    let verified = run_with(&shim, &site, &target, "verify past");
    assert!(verified.stdout.contains("database 1: 9 keys"), "{verified:?}");
}

#[test]
fn a_rewind_by_a_kvclient_whose_clock_is_ahead_keeps_live_collections() {
    let site = Site::new();
    let server = Server::start(&FLAGS);
    let login = format!("AUTH shop {}", site.add(&server, "shop --store"));
    execute(&server, &format!("{login},RPUSH jobs a b,EXPIRE jobs 600"));
    let recorder = site.record(&server, FOLLOW);
    site.restore_point(&server);
    stop(recorder);
    execute(&server, &format!("{login},DEL jobs"));

    let shim = Shim::new();
    shim.set_clock_ahead(HOUR_S);
    run_with(&shim, &site, &server, "restore --cluster past --app shop --rewind --yes");
    assert_eq!(execute(&server, &format!("{login},LLEN jobs"))[1], ":2\r\n");
}

#[test]
fn keys_that_have_expired_for_the_target_are_counted_and_replace_nothing() {
    let site = Site::new();
    let source = Server::start(&FLAGS);
    let behind = Shim::new();
    behind.set_clock_ahead(-HOUR_S);
    fill(&source);
    save(&behind, &site, &source);

    let ahead = Shim::new();
    ahead.set_clock_ahead(HOUR_S);
    let target = ahead.launch().with_flags(FLAGS.map(str::to_owned)).start();
    let mut own = Resp::connect(target.address());
    own.last_of("SELECT 1,HSET fields live v,SET list live");
    for words in RESTORES {
        let ended = run_with(&behind, &site, &target, words);
        assert!(ended.stdout.contains("left out 8 records whose time"), "{words}: {ended:?}");
        assert!(ended.stderr.contains("without 1 field whose time"), "{words}: {ended:?}");
        assert_eq!(own.last_of("HKEYS fields"), "live", "{words}");
        assert_eq!(own.last_of("HKEYS mixed"), "stays", "{words}");
        assert_eq!(own.number("DBSIZE"), Some(3), "{words}");
    }
}

#[test]
fn a_restore_counts_the_replaced_keys_of_all_types_and_databases() {
    let site = Site::new();
    let server = Server::start(&FLAGS);
    execute(&server, "SET a v,SELECT 1,SET a v,SET b v,HSET c f v,SET lost v");
    site.run(&server, "backup --to file");
    execute(&server, "SELECT 1,DEL lost");
    let ended = site.run(&server, "restore --cluster file --replace");
    assert!(ended.stderr.contains("4 records replaced a value"), "{ended:?}");
}
