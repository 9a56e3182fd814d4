//! Tests what a request costs in a pinned database, and what a forwarded script may do there
//! (R107).

use harness::resp::Resp;
use harness::secrets::Secrets;
use harness::tool::kvclient_succeeds;
use harness::{Cluster, Setup, eventually};

use super::{client_of, pinned, sum_of};

/// A script that writes two keys which its call has not declared.
const SCRIPT: &str =
    "redis.call('hset', ARGV[1], 'state', 'done') return redis.call('rpush', ARGV[2], ARGV[1])";

fn eval(client: &mut Resp, script: &str, keys: &[&str], args: &[&str]) -> String {
    client.send(&[&["EVAL", script, &keys.len().to_string()], keys, args].concat());
    client.gist()
}

#[test]
fn a_request_over_many_keys_is_a_short_write_at_any_server_r105() {
    let cluster = pinned(5, "0,1");
    let mset: String = (0..50).map(|key| format!(" k{key} v")).collect();
    let del: String = (0..1000).map(|key| format!(" k{key}")).collect();
    for (turn, server) in cluster.servers.iter().enumerate() {
        for database in [0, 1] {
            let client = &mut client_of(server, database);
            assert_eq!(client.last_of(&format!("MSET{mset}")), "+OK");
            assert_eq!(client.last_of(&format!("DEL{del}")), ":50");
            assert_eq!(
                client
                    .last_of("MULTI,SADD queues q,SET {tag}a 1,INCR b,DEL b,EXEC")
                    .rsplit_once(' ')
                    .unwrap()
                    .1,
                ":1"
            );
            for (index, keys) in [&["q"][..], &["q"], &[]].into_iter().enumerate() {
                let count = 3 * turn + index + 1;
                assert_eq!(eval(client, SCRIPT, keys, &["job", "done"]), format!(":{count}"));
            }
        }
    }
    let counts =
        ["transactions_committed", "votes_cast", "exits_keys"].map(|it| sum_of(&cluster, it));
    assert_eq!(counts, [0; 3]);

    // The same request needs votes in a spread database.
    assert_eq!(client_of(&cluster.servers[0], 2).last_of(&format!("MSET{mset}")), "+OK");
    assert!(sum_of(&cluster, "votes_cast") > 0);
}

#[test]
fn a_pipeline_of_different_writes_shares_its_commits_and_needs_no_vote_r105() {
    let cluster = pinned(5, "0");
    for server in &cluster.servers {
        let before = sum_of(&cluster, "transactions_committed");
        let writes = (0..30).flat_map(|it| {
            [format!("SET s{it} v"), format!("HSET h{it} f v"), format!("LPUSH l {it}")]
        });
        let client = &mut client_of(server, 0);
        client.send_together(&writes.collect::<Vec<_>>());
        (0..90).for_each(|_| assert!(!client.gist().starts_with('-')));
        let commit_count = sum_of(&cluster, "transactions_committed") - before;
        assert!((1..=3).contains(&commit_count), "{commit_count} commits");

        let before = sum_of(&cluster, "transactions_committed");
        client.send_together(&["SET a v".to_owned(), "SADD b member".to_owned()]);
        (0..2).for_each(|_| assert!(!client.gist().starts_with('-')));
        assert_eq!(sum_of(&cluster, "transactions_committed") - before, 1, "two writes");
    }
    assert_eq!(sum_of(&cluster, "votes_cast"), 0);
}

#[test]
fn the_primary_checks_the_permissions_that_come_with_a_forwarded_script_r107() {
    let secrets = Secrets::new(&["shop read=shop: write=shop: read=price: db=1 deny=del"]);
    let setup = Setup::steady(5).with_all(secrets.flags("TLS USERS SECRET"));
    let cluster = setup.with_clients(secrets.config()).with_ecs(&["--pin=1,2"]).start();
    let tls = tls::Connector::new(secrets.path("certs/ca.pem"), None).unwrap();
    let login = |index: usize, user: &str| {
        let mut client = Resp::open_encrypted(cluster.servers[index].address(), &tls).unwrap();
        assert_eq!(client.last_of(&format!("AUTH {user} {user}-word,SELECT 1")), "+OK");
        client
    };
    for index in 0..cluster.servers.len() {
        let reply =
            eval(&mut login(index, "shop"), SCRIPT, &["shop:q"], &["shop:job", "shop:done"]);
        assert_eq!(reply, format!(":{}", index + 1));
    }
    assert_eq!(sum_of(&cluster, "transactions_committed"), 0);

    for index in 0..cluster.servers.len() {
        let client = &mut login(index, "shop");
        for script in [
            "return redis.call('set', 'other', 'v')",
            "return redis.call('get', 'other')",
            "return redis.call('set', 'price:a', 'v')",
            "return redis.call('del', 'shop:job')",
            "return redis.call('publish', 'other', 'v')",
            "return redis.call('sort', 'shop:done', 'by', 'nosort', 'get', 'other*')",
            "return redis.call('move', 'shop:job', 2)",
            "redis.call('select', 2) return redis.call('set', 'shop:a', 'v')",
        ] {
            for keys in [&["shop:q"][..], &[]] {
                let reply = eval(client, script, keys, &[]);
                assert!(reply.starts_with("-NOPERM"), "{script} at {index}: {reply}");
            }
        }
    }
    assert_eq!(login(0, "root").last_of("DBSIZE"), ":2");
}

#[test]
fn the_status_shows_each_database_in_use_and_names_one_whose_writes_need_votes() {
    let cluster = pinned(4, "1,3");
    for database in [1, 2] {
        let client = &mut client_of(&cluster.servers[0], database);
        let writes: Vec<_> = (0..1000).map(|it| format!("MSET a{it} v b{it} v")).collect();
        client.send_together(&writes);
        (0..1000).for_each(|_| assert_eq!(client.gist(), "+OK"));
    }
    // Nearly all bytes of a large list are in its pages, which must count for the database too.
    let elements = format!(" {}", "e".repeat(1000)).repeat(1000);
    assert_eq!(
        client_of(&cluster.servers[1], 4).last_of(&format!("RPUSH list{elements}")),
        ":1000"
    );
    kvclient_succeeds(&cluster.servers[0], &["cache", "--database=2", "--policy=allkeys-lru"]);

    let expected = "1 pinned 2000 noeviction,2 spread 2000 allkeys-lru,3 pinned 0 noeviction,4 spread 1 noeviction";
    eventually("the status has all databases", || {
        let databases = cluster.status().databases;
        let rows = databases.iter();
        let rows =
            rows.map(|it| format!("{} {} {} {}", it.database, it.placement(), it.keys, it.policy));
        rows.collect::<Vec<_>>().join(",") == expected
            && (900_000..1_200_000).contains(&databases[3].bytes)
    });
    let shown = kvclient_succeeds(&cluster.servers[0], &["cluster", "status"]).stdout;
    assert!(shown.contains("allkeys-lru") && shown.contains("cluster pin 2"), "{shown}");
    assert!(!shown.contains("cluster pin 1"), "{shown}");
}

#[test]
fn a_long_source_is_forwarded_by_its_hash_and_a_new_primary_gets_it_in_order_r107() {
    const CALL_COUNT: usize = 100;
    let mut cluster = Setup::of(3).with_servers(&["--sync=never"]).with_ecs(&["--pin=0"]).start();
    let padding = format!("--{}\n", "x".repeat(20_000));
    let push = "return redis.call('rpush', 'log', ARGV[1])";
    let library = format!(
        "#!lua name=log\n{padding}redis.register_function('push', function(_, ARGV) {push} end)"
    );
    let primary = cluster.primary("any");
    let others = [(primary + 1) % 3, (primary + 2) % 3];
    let mut clients = others.map(|index| client_of(&cluster.servers[index], 0));
    clients[0].send(&["FUNCTION", "LOAD", &library]);
    assert_eq!(clients[0].gist(), "log");
    clients[0].send(&["SCRIPT", "LOAD", &format!("{padding}{push}")]);
    let sha = clients[0].gist();

    // Each reply is the list's length, so it shows the order of execution.
    let push_all = |client: &mut Resp, call: &str| {
        client.last_of("DEL log");
        let mut requests = vec![call.to_owned(); CALL_COUNT];
        requests[CALL_COUNT / 2] = "RPUSH log plain".to_owned();
        client.send_together(&requests);
        for count in 1..=CALL_COUNT {
            assert_eq!(client.gist(), format!(":{count}"), "{call}");
        }
    };
    let calls = [format!("EVALSHA {sha} 1 log a"), "FCALL push 1 log a".to_owned()];
    let forwarded_count = |cluster: &Cluster, clients: &mut [Resp]| {
        let count_before = sum_of(cluster, "requests_forwarded");
        for client in clients {
            calls.iter().for_each(|call| push_all(client, call));
        }
        sum_of(cluster, "requests_forwarded") - count_before
    };
    // This first round sends the scripts' sources to the primary.
    forwarded_count(&cluster, &mut clients);

    // One of the other two servers becomes the primary. It has never been sent the sources.
    cluster.servers[primary].kill();
    eventually("a failover", || clients.iter_mut().all(|it| it.last_of("SET k v") == "+OK"));
    let with_retries = forwarded_count(&cluster, &mut clients);
    assert!(with_retries > forwarded_count(&cluster, &mut clients), "no hash was refused");
}
