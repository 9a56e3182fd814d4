//! Tests `compare`, and importing by `SCAN`.

use super::relay::Relay;
use super::{Redis, Running, ask, kvclient, standalone};
use harness::{folder, peer, run};

#[test]
fn compare_names_each_key_that_differs_and_no_other() {
    let Some(program) = peer("redis8") else { return };
    let mut redis = Redis::of(&program, "", folder());
    let server = standalone();
    let members: String = (0..1200).map(|number| format!(" m{number}")).collect();
    redis.write(&format!("SADD same{members}, SADD set{members}, RPUSH list a b, ZADD zset 0.1 a"));
    redis.write("MSET text a type a ttl a gone a, SETEX later 9000 a, HSET hash a 1, HSET field a 1,
        HEXPIRE field 9000 FIELDS 1 a, XADD log 1-1 a 1, XGROUP CREATE log g 0, XREADGROUP GROUP g ann STREAMS log >");
    redis.kvclient(server.address(), "import").ends(0, "stored 12 records");
    redis.kvclient(server.address(), "compare --ttl-tolerance 10m").ends(0, "12 keys");
    let changes = [
        ("HEXPIRE field 7000 FIELDS 1 a", "field: the expiry of a field differs"),
        ("DEL gone", "gone: only in Ringcask"),
        ("HSET hash a 2", "hash: the hash differs"),
        ("EXPIRE later 19000", "later: expires at "),
        ("RPOPLPUSH list list", "list: the list differs"),
        ("XACK log g 1-1", "log: the stream differs"),
        ("SREM set m7, SADD set n7", "set: the set differs"),
        ("SET text b", "text: the string differs"),
        ("EXPIRE ttl 9000", "in the Redis, never in Ringcask"),
        ("DEL type, SADD type a", "type: a set in the Redis, a string in Ringcask"),
        ("ZADD zset 0.10000000000000002 a", "zset: the zset differs"),
        ("SET  empty", "\"\": only in the Redis"),
        ("SELECT 15, SET new a", "new in database 15: only in the Redis"),
    ];
    changes.iter().for_each(|(change, _)| redis.write(change));
    let words = format!("compare --ttl-tolerance 10m redis://{}", redis.address);
    let ended = run(&mut kvclient(server.address(), &words));
    assert!(changes.iter().all(|(_, said)| ended.stdout.contains(said)), "{ended:?}");
    assert_eq!((ended.code(), ended.stdout.lines().count()), (1, changes.len()));
}

#[test]
fn an_import_reports_that_its_redis_has_changed_and_that_keys_are_left_over() {
    let Some(mut redis) = Redis::start("") else { return };
    let server = standalone();
    let relay = Relay::to(server.address());
    redis.write("RPUSH done a");
    let (held, import) = relay.hold("RPUSH", "EXEC", || redis.kvclient(relay.address, "import"));
    redis.write("RENAME done missed");
    held.release();
    import.ends(1, "the Redis changed during the import");
    redis
        .kvclient(server.address(), "import")
        .ends(0, "1 key that the Redis lacks (the first is done)");
}

#[test]
fn a_read_only_user_imports_and_maps_the_databases_of_a_full_redis() {
    let Some(mut redis) = Redis::start("--databases 21") else { return };
    redis.write("SET a 0 EX 9000, HSET h a 1, XADD s * a 1, SELECT 20, SET a 20");
    redis.write("ACL SETUSER reader on >word ~* +@read, CONFIG SET maxmemory 1");
    let server = standalone();
    let url = format!("redis://reader:word@{}", redis.address);
    let start = |words| Running::start(&mut kvclient(server.address(), &format!("{words} {url}")));
    start("import").says("it refuses INFO").ends(1, "add --without functions,hidden");
    start("import --without hidden,functions")
        .says("does not tell whether it changed")
        .ends(0, "stored 3 records");
    start("compare").ends(1, "not compared: the keys of other databases or nodes");
    redis.write("ACL SETUSER reader +select +info");
    start("compare").ends(1, "not compared: 1 key in database 20");
    start("import --map-db 0:2,20:1").ends(0, "stored 4 records");
    start("compare --map-db 0:2,20:1 --ttl-tolerance 10m").ends(0, "4 keys");
    assert_eq!(ask(server.address(), "SELECT 1,GET a"), "20");
}
