//! Tests which commands `import --follow` applies, and what stops it.

use super::{Redis, Running, ask, kvclient, standalone};
use harness::cluster::free_address;
use harness::secrets::Secrets;
use harness::{Server, Setup, eventually, folder, peer};
use resp::{Reply, read_reply};
use std::net::SocketAddr;

/// Writes of Redis 7.0, especially those that Redis rewrites before it sends them to replicas.
const WRITES: &str = "SET a 1 EX 9000, SET a 2 KEEPTTL GET, INCRBYFLOAT a 1.5, SETEX b 9000 1,
    GETEX b EX 8000, EXPIRE b 8500 GT, PSETEX c 9000000 1, PERSIST c, SET far 1 EXAT 99999999999,
    EXPIRE far 9000 LT, SET over 1 PXAT 5, HSET h a 1 b 2 c 3, HINCRBYFLOAT h c 0.5, EXPIRE h 9000,
    RPUSH l 4 3 2 1, BLMPOP 0 1 l LEFT, BLMOVE l m LEFT RIGHT 0, SORT l STORE sorted, RENAME b renamed,
    SADD set a b c d, SPOP set 2, ZADD z 0.1 a -inf b 1e22 c, ZINCRBY z 0.2 a, GEOADD geo 1 1 a,
    GEORADIUS geo 1 1 9 km STORE near,
    XADD s * a 1, XTRIM s MAXLEN ~ 0 LIMIT 1000, XADD s MAXLEN ~ 5 LIMIT 100 * a 2, XADD s * a 3,
    XGROUP CREATE s g 0, XREADGROUP GROUP g ann COUNT 1 STREAMS s >, XAUTOCLAIM s g bob 0 0,
    XREADGROUP GROUP g ann NOACK STREAMS s >, PUBLISH news m, SCRIPT FLUSH, COPY a copy DB 7, MOVE c 8,
    PFADD seen a b c, PFCOUNT seen, PFMERGE all seen, EVAL redis.call(unpack(ARGV)) 0 SETEX scripted 9000 1";

const FIELD_WRITES: &str = "HEXPIRE h 9000 NX FIELDS 2 a none, HEXPIRE h 8000 LT FIELDS 2 a b,
    HEXPIRE h 7000 NX FIELDS 2 a c, HINCRBYFLOAT h a 1.5, HINCRBY h b 1, HPERSIST h FIELDS 1 c,
    HSETEX h FNX EX 9000 FIELDS 2 d 1 e 2, HSETEX h KEEPTTL FIELDS 2 d 2 f 3, HGETEX h EX 6000 FIELDS 1 f,
    HGETDEL h FIELDS 1 e, SET a 9 IFEQ 3.5, MSETEX 2 x 1 y 2 EX 9000";

const REDIS_8_WRITES: &str = "SET gone 1, DELEX gone IFNE 2, SET new 1 IFNE 2, SADD old a, DELEX old,
    XADD jobs 1 a 1, XADD jobs 2 a 2, XADD jobs 3 a 3, XADD jobs 4 a 4, XADD jobs 5 a 5,
    XGROUP CREATE jobs g 0, XREADGROUP GROUP g ann COUNT 4 STREAMS jobs >, XACKDEL jobs g ACKED IDS 1 1,
    XDELEX jobs DELREF IDS 1 2, XACK jobs g 4, XADD jobs ACKED MAXLEN ~ 0 6 a 6, XTRIM jobs MAXLEN 2 DELREF";

const VALKEY_9_WRITES: &str = "SET gone 1, DELIFEQ gone 1";

const FLUSHES: &str = "SELECT 4, SET a 1, FLUSHDB, SET b 1, SELECT 5, SET a 1,
    MULTI, SET b 1, FLUSHDB, SET c 1, EXEC";

/// Migrates `writes` twice: once as part of the snapshot, and once as replicated changes.
fn move_all(redis: &mut Redis, target: SocketAddr, writes: &str) {
    redis.write(writes);
    let mut follower = redis.follow(target);
    redis.write(&format!("{FLUSHES}, SELECT 1, {writes}"));
    let dump = redis.connection.ask(&["DUMP", "h"]);
    let Ok(Some((Reply::Bulk(payload), _))) = read_reply(&dump) else { panic!("{dump:?}") };
    assert_eq!(redis.connection.ask(&[b"RESTORE", &b"back"[..], b"9000000", payload]), b"+OK\r\n");
    redis.wait_for_follower(&mut follower);

    let keys = ["renamed", "far", "scripted", "h", "back"].map(|key| format!("PEXPIRETIME {key}"));
    let fields = ["h", "back"].map(|key| format!("HPEXPIRETIME {key} FIELDS 4 a b d f"));
    for database in [0, 1] {
        for probe in keys.iter().chain(&fields) {
            let deadlines = |address| -> Vec<u64> {
                let reply = ask(address, &format!("SELECT {database},{probe}"));
                reply.split(' ').filter_map(|word| word.strip_prefix(':')?.parse().ok()).collect()
            };
            let shifted: Vec<_> =
                deadlines(redis.address).iter().map(|ms| ms + (1 << 45)).collect();
            assert_eq!(deadlines(target), shifted, "{probe} in database {database}");
        }
    }
    redis.finish(target);
    follower.ends(0, "stopped");
}

#[test]
fn three_servers_follow_all_types_and_deadlines_of_redis_7() {
    let Some(mut redis) = Redis::start("--repl-diskless-sync no") else { return };
    let cluster = Setup::steady(3).with_servers(&["--sync", "never"]).start();
    let target = cluster.servers[0].address();
    move_all(&mut redis, target, WRITES);

    let refusal = ask(target, "MULTI,ABORTONERROR,SET new 1,INCR l,EXEC");
    assert!(refusal.starts_with("-EXECABORT command 2 failed: WRONGTYPE"), "{refusal}");
    assert!(ask(target, "MULTI,ABORTONERROR,SET new a,INCR new,EXEC").starts_with("-EXECABORT"));
    assert!(ask(target, "MULTI,SET new 1,ABORTONERROR,EXEC").starts_with("-EXECABORT"));
    assert!(ask(target, "ABORTONERROR").contains("first command after MULTI"));
    assert_eq!(ask(target, "MULTI,ABORTONERROR,EXEC"), "+OK");
    assert_eq!(ask(target, "MULTI,ABORTONERROR,EXISTS new,EXEC"), "+OK :0");
}

#[test]
fn newer_commands_of_redis_8_and_valkey_9_are_followed_with_and_without_diskless_sync() {
    for (name, own_writes) in [("redis8", REDIS_8_WRITES), ("valkey9", VALKEY_9_WRITES)] {
        let Some(program) = peer(name) else { continue };
        for flags in ["--repl-diskless-sync yes", "--repl-diskless-sync no"] {
            let mut redis = Redis::of(&program, flags, folder());
            let writes = format!("{WRITES}, {FIELD_WRITES}, {own_writes}");
            move_all(&mut redis, standalone().address(), &writes);
        }
    }
}

#[test]
fn an_expired_key_stays_until_the_migration_is_finished_even_without_its_redis() {
    let Some(mut redis) = Redis::start("--enable-debug-command yes") else { return };
    let server = standalone();
    redis.write("DEBUG SET-ACTIVE-EXPIRE 0, SET copied 1 PXAT 5, SET stays 1");
    // The scan that estimates sizes would make Redis delete the expired key.
    redis.write("ACL SETUSER default -scan");
    let mut follower = redis.follow(server.address());
    redis.write("SET followed 1 PXAT 5");
    redis.wait_for_follower(&mut follower);
    assert_eq!(ask(server.address(), "EXISTS copied followed"), ":2");
    redis.write("CONFIG SET requirepass lost, CLIENT KILL TYPE replica");
    follower.ends(1, "NOAUTH");
    redis.kvclient(server.address(), "import --finish").ends(1, "--without-source");
    redis.kvclient(server.address(), "import --finish --without-source").ends(0, "2 expiry times");
    assert_eq!(ask(server.address(), "KEYS *"), "stays");
}

#[test]
fn a_command_that_fails_stops_the_follower_right_before_its_transaction_r74() {
    let Some(mut redis) = Redis::start("--databases 17") else { return };
    let server = standalone();
    let target = server.address();
    drop(redis.follow(target));
    ask(target, "SET jobs text");
    redis.write("INCR n, INCR n, MULTI, INCR n, RPUSH jobs a, EXEC, INCR n");
    for _ in 0..2 {
        redis.kvclient(target, "import --follow").ends(1, "cannot apply RPUSH jobs: WRONGTYPE");
        assert_eq!(ask(target, "GET n"), "2");
    }
    ask(target, "DEL jobs");
    drop(redis.follow(target));
    assert_eq!(ask(target, "GET n"), "4");
    for (write, said) in [
        ("SWAPDB 1 2", "cannot apply SWAPDB"),
        ("SELECT 16, SET a 1", "cannot apply SET a: Ringcask has no database 16"),
    ] {
        let follower = redis.kvclient(target, "import --follow --start-over").says("caught up");
        redis.write(&format!("INCR n, {write}"));
        follower.ends(1, said);
        assert_eq!(ask(target, "GET n"), ask(redis.address, "GET n"));
    }
    redis
        .kvclient(target, "import --follow --start-over")
        .ends(1, "would not arrive: 1 key in database 16");
}

#[test]
fn a_long_list_is_copied_in_short_commands_and_an_oversized_command_is_reported() {
    let Some(mut redis) = Redis::start("") else { return };
    let server = Server::start(&["--sync", "never", "--max-value-bytes", "1024"]);
    let elements: String = (0..200).map(|number| format!(" {number:01000}")).collect();
    redis.write(&format!("RPUSH jobs{elements}"));
    let follower = redis.follow(server.address());
    redis.kvclient(server.address(), "compare").ends(0, ": 0 differences");
    redis.write(&format!("INCR n, RPUSH jobs{elements}"));
    follower.ends(1, "cannot apply RPUSH jobs: it has more than");
    assert_eq!(ask(server.address(), "GET n"), "1");
}

#[test]
fn a_follower_says_why_it_cannot_begin_or_continue() {
    let Some(mut redis) = Redis::start("--repl-backlog-size 16kb") else { return };
    let server = standalone();
    let target = server.address();
    redis.kvclient(target, "import --finish").ends(1, "no migration is under way");
    Running::start(&mut kvclient(target, "import --follow dump.rdb")).ends(2, "redis://");
    ask(target, "SELECT 9,SET own 1");
    redis
        .kvclient(target, "import --follow --start-over")
        .ends(1, "database 9 of Ringcask has keys");
    assert_eq!(ask(target, "SELECT 9,DEL own"), ":1");
    redis.write("ACL SETUSER default -psync");
    redis.kvclient(target, "import --follow").says("refuses PSYNC").ends(1, "import dump.rdb");
    redis.write("ACL SETUSER default +psync, SET old 1");
    drop(redis.follow(target));
    redis
        .kvclient(target, "import --follow --map-db 1:0")
        .ends(1, "a migration of other databases");
    redis.write("CLIENT KILL TYPE replica, DEL old");
    redis.fill(100, 2000);
    eventually("the backlog is trimmed", || {
        !redis.connection.words("INFO replication").contains("first_byte_offset:1\r")
    });
    redis.kvclient(target, "import --follow").ends(1, "backlog no longer has");
    let _follower = redis.kvclient(target, "import --follow --start-over").says("caught up");
    redis.finish(target);
}

#[test]
fn selected_databases_are_followed_with_tls_and_users_on_both_sides_and_others_are_kept() {
    let secrets = Secrets::new(&[]);
    let port = free_address().port();
    let [cert, key] = ["certs/server.pem", "certs/server.key"].map(|name| secrets.path(name));
    let flags = format!(
        "--databases 21 --tls-port {port} --tls-cert-file {cert} --tls-key-file {key} --tls-auth-clients no"
    );
    let Some(mut redis) = Redis::start(&flags) else { return };
    redis.write("ACL SETUSER mover on >word ~* +@read +select +info +psync +replconf");
    redis.write("SET unwanted 1, SELECT 20, SET a 1");
    let server = secrets.server("TLS USERS");
    let start = |words: &str| {
        let own =
            format!("-s {} --timeout 180 --tls-ca certs/ca.pem --user root", server.address());
        Running::start(&mut secrets.command(&format!("kvclient {own} {words}")))
    };
    let source =
        format!("rediss://mover:word@127.0.0.1:{port} --redis-tls-ca certs/ca.pem --map-db 20:2");
    start("put own kept").ends(0, "");
    let _follower = start(&format!("import {source} --follow")).says("copied 1 key");
    redis.write("FLUSHALL, SET b 1, MULTI, FLUSHALL, SET c 1 EX 9000, EXEC, SELECT 0, PFADD own a");
    start(&format!("import {source} --finish")).ends(0, "1 expiry time");
    start(&format!("compare {source}")).ends(0, "compared 1 key");
    start("get own").ends(0, "kept");
}
