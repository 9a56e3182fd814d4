//! Tests requests with thousands of keys or pages, and tens of megabytes.

use harness::resp::Resp;
use harness::wait::DEADLINE;
use harness::{Cluster, Server, Setup, eventually, figure};

use crate::redis::large_requests::{FLAGS, assert_numbers, eval};
use crate::redis::sweeps::{await_pages, page_count, push};
use crate::server::line_transactions::{cluster, many};

/// Creates 3,000 jobs that each refer to another key, sorts them, and removes them.
pub(super) fn use_many_keys(client: &mut Resp) {
    let fill = "for n = 1, 3000 do redis.call('rpush', 'q', n) redis.call('set', 'data:' .. n, -n)
        redis.call('hset', 'job:' .. n, 'data', 'data:' .. n) end return redis.call('llen', 'q')";
    assert_eq!(eval(client, fill), ":3000\r\n");
    assert_eq!(client.words("SORT q BY data:* LIMIT 0 1"), "*1\r\n$4\r\n3000\r\n");
    let drain = "local sum = 0 for _, n in ipairs(redis.call('lrange', 'q', 0, -1)) do
        sum = sum - redis.call('getdel', redis.call('hget', 'job:' .. n, 'data'))
        redis.call('del', 'job:' .. n) end redis.call('del', 'q') return sum";
    assert_eq!(eval(client, drain), ":4501500\r\n");
    assert_numbers(client, &[("DBSIZE", 0)]);
}

/// Grows a list by 20 MB at once, and then searches, renames, trims and empties it.
pub(super) fn use_many_pages(client: &mut Resp) {
    for (count, len) in [(10, 10), (2000, 2010)] {
        let push = format!(
            "local text = string.rep('x', 10000) for n = 1, {count} do
            redis.call('rpush', 'q', n .. text) end return redis.call('llen', 'q')"
        );
        assert_eq!(eval(client, &push), format!(":{len}\r\n"));
    }
    assert_numbers(client, &[("RPUSH q end", 2011), ("RENAMENX q r", 1), ("LPOS r end", 2010)]);
    assert_eq!(client.words("LTRIM r -1000 -1"), "+OK\r\n");
    let pop = "local n = 0 while redis.call('lpop', 'r') do n = n + 1 end return n";
    assert_eq!(eval(client, pop), ":1000\r\n");
    assert_numbers(client, &[("DBSIZE", 0)]);
}

#[test]
fn thousands_of_keys_and_tens_of_megabytes_work_on_one_three_and_six_servers_r62() {
    let work = |server: &Server| {
        let mut client = Resp::connect(server.address());
        use_many_keys(&mut client);
        use_many_pages(&mut client);
    };
    work(&Server::start(&FLAGS));
    for count in [3, 6] {
        let cluster = Setup::steady(count).with_servers(&FLAGS).start();
        cluster.wait_until_settled();
        work(&cluster.servers[0]);
        eventually("all votes are resolved", || {
            cluster.servers.iter().all(|server| figure(&server.ask("info"), "votes_open") == 0)
        });
    }
}

#[test]
fn a_request_beyond_a_clusters_limit_has_no_effect_and_keeps_its_connection() {
    let cluster = cluster(Setup::steady(3));
    let other = (cluster.primary("k0") + 1) % 3;
    let mut line = cluster.servers[other].connect();
    let puts = |count, value: &str| many("txn", count, |n| format!("put k{n} {value}"));
    let bytes = "too many bytes change together: in a cluster the limit is 15 MiB in one slot";
    for (request, reply) in [
        (puts(16_385, "1"), "txn_error too many clauses or keys: the limit is 16384".into()),
        (format!("txn id=1:1 put k0 {}", "v".repeat(16 << 20)), format!("txn_error {bytes}")),
        (many("txn", 16_384, |n| format!("if k{n} absent")), "txn_success".into()),
        (puts(16_384, "1"), "txn_success".into()),
        (puts(20, &"v".repeat((1 << 20) - 100)), "txn_success".into()),
        (format!("txn put k0 {}", "v".repeat(16 << 20)), "txn_success".into()),
    ] {
        assert_eq!(line.ask(&request), reply, "{}", &request[..30]);
    }
    let found = cluster.client(DEADLINE).snapshot(["k0", "k1", "k1023"]).unwrap();
    let lens: Vec<_> = found.into_iter().flatten().map(|it| it.value.len()).collect();
    assert_eq!(lens, [16 << 20, (1 << 20) - 100, 1]);
}

#[test]
fn a_batch_of_14_000_pages_is_replicated_and_survives_a_restart_r55() {
    let mut cluster = Cluster::steady(3);
    push(&mut Resp::connect(cluster.servers[0].address()), "list", 14_000);
    let count = page_count(&cluster.servers);
    assert!(count > 14_000);
    cluster.servers.iter_mut().for_each(Server::kill);
    cluster.servers.iter_mut().for_each(Server::start_again);
    await_pages(&cluster.servers, count);
    let mut connection = Resp::connect(cluster.servers[0].address());
    eventually("it is served", || connection.number("LLEN list") == Some(14_000));
}

#[test]
fn a_transaction_of_70_mb_has_the_same_outcome_at_every_server_and_breaks_no_link() {
    let cluster = Cluster::steady(2);
    let (key, value) = (cluster.keys().swap_remove(0), "v".repeat(10_000_000));
    for server in &cluster.servers {
        let mut connection = Resp::connect(server.address());
        assert_eq!(connection.words("MULTI"), "+OK\r\n");
        (0..7).for_each(|_| assert_eq!(connection.ask(&["SET", &key, &value]), b"+QUEUED\r\n"));
        assert_eq!(connection.words("EXEC"), format!("*7\r\n{}", "+OK\r\n".repeat(7)));
        assert_eq!(connection.number(&format!("DEL {key}")), Some(1));
    }
}
