//! Tests that a cluster looks like a single Redis: its mode, its statistics, and the commands for
//! operators.

use harness::resp::Resp;
use harness::secrets::{Secrets, until_logged};
use harness::{Server, Setup, eventually};
use std::collections::BTreeSet;

/// A script that publishes on a different channel in each run.
const PUBLISH_AT_TIME: &str =
    "return redis.call('publish', 'at' .. table.concat(redis.call('time')), 'm')";

fn field(client: &mut Resp, name: &str) -> String {
    let info = client.words("INFO");
    let value = info.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
    value.unwrap_or_default().to_owned()
}

fn eval(client: &mut Resp, script: &str) -> String {
    client.send(&["EVAL", script, "1", "k"]);
    client.gist()
}

fn check_mode(client: &mut Resp, mode: &str) {
    let is_cluster = mode == "cluster";
    assert_eq!(field(client, "redis_mode"), mode);
    assert_eq!(field(client, "cluster_enabled") == "1", is_cluster);
    assert!(client.last_of("HELLO").contains(&format!("mode {mode} role master")));
    let start = if is_cluster { ":0 :16383 127.0.0.1 " } else { "-ERR This instance has cluster" };
    assert!(client.last_of("CLUSTER SLOTS").starts_with(start));
}

fn check_key_counts(clients: &mut [Resp]) {
    for key in 0..20 {
        let requests = format!("SELECT 3,SET {key} v EX 9000,SELECT 0,SET {key} v");
        assert_eq!(clients[0].last_of(&requests), "+OK");
    }
    let all = "# Keyspace db0:keys=20,expires=0,avg_ttl=0 db3:keys=20,expires=20,avg_ttl=0 ";
    for client in clients {
        eventually("it counts all keys", || client.last_of("INFO keyspace") == all);
    }
}

/// Checks the `CLIENT` commands. Those that ask all servers are retried, because a server that
/// answers late is left out.
fn check_clients([admin, blocked, killed]: &mut [Resp; 3]) {
    let ids = [&mut *admin, blocked, killed].map(|client| client.number("CLIENT ID").unwrap());
    assert_eq!(BTreeSet::from(ids).len(), 3);
    blocked.send(&["BLPOP", "nothing", "0"]);
    eventually("all are listed", || {
        let list = admin.words("CLIENT LIST");
        list.contains("flags=b") && ids.iter().all(|id| list.contains(&format!("\nid={id} ")))
    });
    admin.words(&format!("CLIENT UNBLOCK {}", ids[1]));
    assert_eq!(blocked.gist(), "*-1");
    admin.words(&format!("CLIENT KILL ID {}", ids[2]));
    eventually("it is disconnected", || killed.try_ask(&["PING"]).is_err());
}

fn check_script_counts([publisher, by_name, by_pattern]: &mut [Resp; 3]) {
    by_name.last_of("SUBSCRIBE c1");
    by_pattern.last_of("PSUBSCRIBE c[12]");
    let script = "local sum = 0 redis.call('incr', 'runs')
        for n = 1, 100 do sum = sum + redis.call('publish', 'c' .. n, 'm') end return sum";
    let mut run_count = 0;
    eventually("all subscribers are counted", || {
        run_count += 1;
        eval(publisher, script) == ":3"
    });
    assert_eq!(publisher.last_of("PUBLISH c1 end,GET runs"), run_count.to_string());
    let heard = std::iter::repeat_with(|| by_name.gist()).take_while(|it| it == "message c1 m");
    assert_eq!(heard.count(), run_count);
    by_name.last_of("PSUBSCRIBE at*");
    by_pattern.send(&["PSUBSCRIBE", "at*"]);
    eventually("a channel that keeps changing is counted", || {
        eval(publisher, PUBLISH_AT_TIME) == ":2"
    });
}

fn check_script_kill([admin, busy, _]: &mut [Resp; 3], start: &str) {
    assert!(admin.last_of("SCRIPT KILL").starts_with("-NOTBUSY "));
    let script = &format!(
        "{start} redis.call('set', KEYS[1], 1) redis.call('set', 'undeclared', 1)
        while true do pcall(function() while true do end end) end"
    );
    let reply = std::thread::scope(|scope| {
        let running = scope.spawn(|| eval(busy, script));
        eventually("it ends", || admin.last_of("SCRIPT KILL") == "+OK" || running.is_finished());
        running.join().unwrap()
    });
    assert!(reply.starts_with("-ERR Script killed by user with SCRIPT KILL"), "{reply}");
    assert_eq!(eval(busy, "return redis.call('exists', 'k', 'undeclared')"), ":0");
}

fn check_all(connect: impl Fn() -> [Resp; 3], mode: &str) {
    check_mode(&mut connect()[0], mode);
    check_key_counts(&mut connect());
    check_clients(&mut connect());
    check_script_counts(&mut connect());
    check_script_kill(&mut connect(), "");
    check_script_kill(&mut connect(), "redis.call('keys', '*')");
}

#[test]
fn counts_clients_and_scripts_cover_all_servers_with_tls_and_users() {
    let secrets = Secrets::new(&[]);
    let setup = Setup::steady(3).with_all(secrets.flags("TLS USERS SECRET"));
    let setup = setup.with_servers(&["--redis-mode=standalone", "--sync=never"]);
    // With only two copies, each server lacks some slots.
    let cluster = setup.with_ecs(&["--replicas=2"]).with_clients(secrets.config()).start();
    let connect = |index: usize| {
        let tls = cluster.config.tls.as_ref().unwrap();
        let mut client = Resp::open_encrypted(cluster.servers[index].address(), tls).unwrap();
        assert_eq!(client.last_of("AUTH root root-word"), "+OK");
        client
    };
    check_all(|| [0, 1, 2].map(connect), "standalone");
    cluster.servers[1].pause();
    assert!(field(&mut connect(0), "db3").starts_with("keys="), "INFO needs no other server");
}

#[test]
fn a_standalone_server_has_the_same_commands_and_can_call_itself_a_cluster() {
    let server = Server::start(&["--redis-mode=cluster", "--sync=never"]);
    check_all(|| [server.address(); 3].map(Resp::connect), "cluster");
}

#[test]
fn a_script_that_is_killed_while_lua_starts_reports_the_kill() {
    let server = Server::start(&["--sync=never"]);
    let [mut admin, mut busy] = [server.address(); 2].map(Resp::connect);
    for _ in 0..10 {
        let reply = std::thread::scope(|scope| {
            let running = scope.spawn(|| eval(&mut busy, "while true do end"));
            // Sending the kills without a pause makes one arrive while the script's long run is
            // building its Lua state.
            while !running.is_finished() {
                admin.words("SCRIPT KILL");
            }
            running.join().unwrap()
        });
        assert!(reply.starts_with("-ERR Script killed by user"), "{reply}");
    }
}

#[test]
fn a_channel_that_keeps_changing_is_counted_among_any_number_of_names() {
    let server = Server::start(&["--sync=never"]);
    let [mut publisher, mut subscriber] = [server.address(); 2].map(Resp::connect);
    // The numeric patterns sort before the pattern that matches.
    let numbers: Vec<_> = (1..10_000).map(|number| number.to_string()).collect();
    subscriber.send_together(&[format!("PSUBSCRIBE at* {}", numbers.join(" "))]);
    while subscriber.gist() != "psubscribe 9999 :10000" {}
    assert_eq!(eval(&mut publisher, PUBLISH_AT_TIME), ":1");
    assert!(subscriber.gist().starts_with("pmessage at* "));
    subscriber.last_of("PSUBSCRIBE 0");
    // After this many channels, a run would rely on the list of subscribed names, which is now
    // incomplete.
    let late = format!("for n = 1, 20 do redis.call('publish', 'c' .. n, 1) end {PUBLISH_AT_TIME}");
    assert_eq!(eval(&mut publisher, &late), ":1");
}

#[test]
fn reads_count_as_hits_and_misses_until_the_statistics_are_reset() {
    let cluster = Setup::steady(6).with_servers(&["--sync=never"]).start();
    check_hits_and_misses(&cluster.servers[0]);
    for other in &cluster.servers[1..] {
        assert_eq!(field(&mut Resp::connect(other.address()), "keyspace_hits"), "0");
    }
    check_hits_and_misses(&Server::start(&["--sync=never"]));
}

fn check_hits_and_misses(server: &Server) {
    let client = &mut Resp::connect(server.address());
    for (requests, counts) in [
        ("SET s 1,INCR s,HSET h f v,LPOP none", ["0", "0"]),
        ("GET s,GET none,TTL s", ["2", "1"]),
        ("HGET h other,LLEN none", ["1", "1"]),
        ("MGET s none s,EXISTS h none", ["3", "2"]),
        ("PFADD p a,PFCOUNT p none", ["1", "1"]),
        ("EVAL redis.call(unpack(ARGV)) 1 s get s", ["1", "0"]),
        // The server runs this script several times to discover its keys.
        ("EVAL redis.call(unpack(ARGV)) 0 mget s p a b c", ["2", "3"]),
        ("MULTI,GET s,SET a 1,GET b,EXEC", ["1", "1"]),
    ] {
        assert_eq!(client.last_of("CONFIG RESETSTAT"), "+OK");
        for request in requests.split(',') {
            client.words(request);
        }
        let found = ["keyspace_hits", "keyspace_misses"].map(|name| field(client, name));
        assert_eq!(found, counts, "{requests}");
    }
    assert_eq!(field(client, "total_connections_received"), "0");
    assert!(!client.words("INFO commandstats").contains("cmdstat_hset"));
    assert!(field(client, "used_memory_peak").parse::<u64>().unwrap() > 1 << 20);
    client.last_of("CONFIG RESETSTAT");
    for _ in 0..100 {
        Resp::connect(server.address()).words("GET none");
    }
    assert_eq!(field(client, "keyspace_misses"), "100", "counts outlive their connections");
}

#[test]
fn commands_in_transactions_and_scripts_count_as_processed_once() {
    let cluster = Setup::steady(3).with_servers(&["--sync=never"]).start();
    let alone = Server::start(&["--sync=never"]);
    for server in cluster.servers.iter().chain([&alone]) {
        let client = &mut Resp::connect(server.address());
        let mut count_after = |requests: &str| {
            for request in requests.split(';') {
                client.words(request);
            }
            field(client, "total_commands_processed").parse::<u64>().unwrap()
        };
        for (requests, count) in [
            ("MULTI;SET a 1;INCR b;RPUSH l x;EXEC", 5),
            ("MULTI;GET a;GET a;EXEC", 4),
            ("MULTI;SELECT 0;INCR b;EXEC", 4),
            ("MULTI;INCR b;DISCARD", 2),
            ("WATCH b;INCR b;MULTI;INCR b;EXEC", 4),
            ("EVAL redis.call('incr',KEYS[1])redis.call('get',KEYS[1]) 1 b", 3),
            ("EVAL_RO return(redis.call('get',KEYS[1])) 1 b", 2),
            // The server runs this script several times to discover its keys.
            ("EVAL redis.call('incr','c')redis.call('incr','d')redis.call('get','e') 0", 4),
            ("MULTI;EVAL redis.call('incr',KEYS[1]) 1 b;EXEC", 4),
            ("RPUSH l x;BLPOP l 1", 2),
        ] {
            // Retried, because the cluster's own requests count too, and one of them may come in
            // between.
            eventually(requests, || {
                let before = count_after("PING");
                let found_count = count_after(requests) - before - 1; // without the first `INFO`
                assert!(found_count >= count, "{requests}: {found_count}");
                found_count == count
            });
        }
    }
}

#[test]
fn info_counts_traffic_errors_and_the_rate_and_config_shows_the_flag_values() {
    let server = Server::start(&["--sync", "never", "--idle-timeout-s", "77"]);
    let client = &mut Resp::connect(server.address());
    let number = |client: &mut Resp, name| field(client, name).parse::<u64>().unwrap();
    client.last_of("CONFIG RESETSTAT");
    client.ask(&["SET", "k", &"v".repeat(1_000_000)]);
    for request in ["GET k", "GET k", "LLEN k", "LPUSH k a", "NOSUCH", "INCR k", "EVALSHA 0 0"] {
        client.words(request);
    }
    assert!((1_000_000..1_001_000).contains(&number(client, "total_net_input_bytes")));
    assert!((2_000_000..2_010_000).contains(&number(client, "total_net_output_bytes")));
    assert_eq!(number(client, "total_error_replies"), 5);
    let counts = ["errorstat_WRONGTYPE", "errorstat_ERR", "errorstat_NOSCRIPT"];
    assert_eq!(counts.map(|name| field(client, name)), ["count=2", "count=2", "count=1"]);
    eventually("a rate", || number(client, "instantaneous_ops_per_sec") > 0);
    client.last_of("CONFIG RESETSTAT");
    assert_eq!(number(client, "total_error_replies"), 0);
    assert_eq!(client.last_of("CONFIG GET appendfsync timeout"), "appendfsync no timeout 77");

    assert!(
        client.last_of("CLIENT NO-TOUCH ON,CLIENT NO-EVICT ON,CLIENT INFO").contains("flags=eT ")
    );
    assert!(client.last_of("RESET,CLIENT INFO").contains("flags=N "));
    assert!(client.last_of("SETBIT bits 200000000 1").contains("--max-value-bytes is 16777216"));
}

#[test]
fn a_script_learns_what_its_user_may_do_at_every_server() {
    let secrets = Secrets::new(&["app read=app: write=app:"]);
    let setup = Setup::steady(3).with_all(secrets.flags("TLS USERS SECRET"));
    let cluster = setup.with_clients(secrets.config()).start();
    let tls = cluster.config.tls.as_ref().unwrap();
    let script = "local function may(...) return server.acl_check_cmd(...) and 1 or 0 end \
        redis.call('SET', KEYS[1], 1) \
        return {may('set', KEYS[1], 1), may('set', 'foreign', 1), may('flushall'), may('config', 'get', 'a')}";
    for server in &cluster.servers {
        for (user, expected) in [("root", ":1 :1 :1 :0"), ("app", ":1 :0 :0 :0")] {
            let client = &mut Resp::open_encrypted(server.address(), tls).unwrap();
            assert_eq!(client.last_of(&format!("AUTH {user} {user}-word")), "+OK");
            client.send(&["EVAL", script, "1", "app:k"]);
            assert_eq!(client.gist(), expected, "{user}");
        }
    }
}

#[test]
fn a_monitor_sees_commands_without_passwords_while_it_may_read_all_keys() {
    let users = ["plain read", "part admin read=a", "one admin read db=0", "eye admin read"];
    let secrets = Secrets::new(&users);
    let server = secrets.server("USERS");
    let [mut monitor, mut client] = [server.address(); 2].map(Resp::connect);
    assert!(client.last_of("AUTH plain plain-word,SCRIPT KILL").starts_with("-NOPERM"));
    for user in ["plain", "part", "one"] {
        let reply = monitor.last_of(&format!("AUTH {user} {user}-word,MONITOR"));
        assert!(reply.starts_with("-NOPERM"), "{user}: {reply}");
    }
    assert_eq!(monitor.last_of("AUTH eye eye-word,MONITOR"), "+OK");
    client.last_of("AUTH root root-word,HELLO root-word,SLOWLOG LEN,MULTI,SELECT 2");
    client.last_of("SET k \"é'\r\n,EXEC,CLIENT ID");
    for (database, words) in [
        (0, r#""AUTH" "(redacted)" "(redacted)""#),
        (0, r#""HELLO" "(redacted)""#),
        (0, r#""MULTI""#),
        (0, r#""SELECT" "2""#),
        (2, r#""SET" "k" "\"\xc3\xa9'\r\n""#),
        (2, r#""EXEC""#),
        (2, r#""client" "ID""#),
    ] {
        let line = monitor.gist();
        let (time, rest) = line.split_once(' ').unwrap();
        assert!(time.parse::<f64>().is_ok(), "{line}");
        assert_eq!(rest, format!("[{database} {}] {words}", client.own_address()));
    }
    assert_eq!(monitor.last_of("RESET"), "+RESET");
    client.last_of("GET unseen");
    assert_eq!(monitor.last_of("AUTH eye eye-word,MONITOR"), "+OK");
    until_logged(&server, "reloaded the", || {
        secrets.edit_users(|text| text.replace("admin read\n", "admin read=a\n"));
    });
    client.last_of("GET secret");
    assert!(monitor.try_reply().is_err());
}

#[test]
fn each_expired_key_counts_once_at_its_primary_whatever_happens_to_it() {
    let mut server = Server::start(&["--sync", "always"]);
    let cluster = Setup::steady(4).with_servers(&["--sync", "never"]).start();
    for addresses in [vec![server.address()], cluster.running().map(Server::address).collect()] {
        let mut clients: Vec<_> = addresses.into_iter().map(Resp::connect).collect();
        let sum = |clients: &mut [Resp]| -> u64 {
            clients.iter_mut().map(|it| field(it, "expired_keys").parse::<u64>().unwrap()).sum()
        };
        // These keys lose their TTL or are deleted, so they must not count as expired.
        clients[0].last_of("SET a v EX 99,SET a w,SET b v EX 99,DEL b,SET c v EX 99,SET d v");
        for n in 0..30 {
            clients[0].last_of(&format!("SET k{n} v PX 50,RPUSH list{n} v,PEXPIRE list{n} 50"));
        }
        eventually("the keys expire", || clients[0].last_of("DBSIZE") == ":3");
        // Some expired keys are replaced before they have been counted, and some after.
        clients[0].last_of("SET k0 w,SET k1 w EX 99,RPUSH list0 w");
        eventually("all are counted", || sum(&mut clients) == 60);
        clients[0].last_of("SET k2 w,DEL k3,FLUSHALL");
        assert_eq!(sum(&mut clients), 60);
    }

    // At startup, the server finds old values that were replaced before they expired. They must not
    // count.
    let client = &mut Resp::connect(server.address());
    client.last_of("SET k v PX 500,SET k w,SET probe v PX 500");
    eventually("the old value's time is over", || client.last_of("EXISTS probe") == ":0");
    client.last_of("SET probe w");
    server.kill();
    server.start_again();
    assert_eq!(field(&mut Resp::connect(server.address()), "expired_keys"), "0");
}
