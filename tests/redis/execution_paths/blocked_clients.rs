//! Tests that a blocked client gets the same reply as it would from Redis.

use harness::resp::Resp;
use harness::{Server, Setup, eventually};

use super::{client_at, in_each_layout, sum_of};

/// Returns a client that is blocked, once the primaries of its keys know that it is waiting.
fn blocked(servers: &[Server], turn: usize, request: &str, key_count: u64) -> Resp {
    eventually("no client waits", || sum_of(servers, "awaited_keys") == 0);
    let mut client = client_at(servers, turn);
    client.send_together(&[request.into()]);
    eventually("the client waits", || sum_of(servers, "awaited_keys") == key_count);
    client
}

#[test]
fn a_blocked_client_gets_an_element_that_the_next_write_would_take_away_r90() {
    let undeclared = "LPUSH k 1,EVAL redis.call(unpack(ARGV)) 1 other DEL k,EXISTS k";
    let grouped = "SET a 1,LPUSH k 1,INCR b,DEL k,SADD c 1,EXISTS k";
    let cases = [
        ("BLPOP k 10", "LPUSH k 1,DEL k", "k 1", ":0"),
        ("BLPOP k 10", "LPUSH k 1,LPOP k", "k 1", "$-1"),
        ("BLPOP k 10", "RPUSH k 1 2,LPOP k", "k 1", "2"),
        ("BLPOP k 10", "LPUSH k 1,SET k v,GET k", "k 1", "v"),
        ("BLPOP k 10", "LPUSH k 1,DEL k other", "k 1", ":0"),
        ("BLPOP k 10", undeclared, "k 1", ":0"),
        ("BLPOP k 10", grouped, "k 1", ":0"),
        ("BLPOP k 10", "MULTI,LPUSH k 1,DEL k,EXEC,LPUSH k 2", "k 2", ":1"),
        ("BRPOPLPUSH k moved 10", "LPUSH k 1,DEL k", "1", ":0"),
        ("BZPOPMIN k 10", "ZADD k 1 m,ZREM k m", "k m 1", ":0"),
        ("XREAD BLOCK 10000 STREAMS k $", "XADD k 1-1 f v,DEL k", "k 1-1 f v", ":1"),
    ];
    in_each_layout(&[], |servers| {
        for (turn, (wait, writes, element, last_reply)) in cases.into_iter().enumerate() {
            let mut writer = client_at(servers, turn / 2);
            writer.words("DEL k");
            let mut waiter = blocked(servers, turn, wait, 1);
            assert_eq!(writer.last_of(writes), last_reply, "{writes}");
            assert_eq!(waiter.gist(), element, "{writes}");
        }
        let mut writer = client_at(servers, 1);
        writer.words("XGROUP CREATE s g $ MKSTREAM");
        let mut consumer = blocked(servers, 0, "XREADGROUP GROUP g c BLOCK 10000 STREAMS s >", 1);
        assert_eq!(writer.last_of("XADD s 1-1 f v,XTRIM s MAXLEN 0"), ":1");
        assert_eq!(consumer.gist(), "s 1-1 f v");
    });
}

#[test]
fn a_blocked_client_whose_server_hangs_does_not_reserve_a_key_forever_r90() {
    let cluster = Setup::steady(4).start();
    let members = cluster.members("k");
    let outsider = (0..4).find(|index| !members.contains(index)).unwrap();
    let _waiter = blocked(&cluster.servers, outsider, "BLPOP k 0", 1);
    cluster.servers[outsider].pause();
    assert_eq!(client_at(&cluster.servers, members[0]).last_of("LPUSH k 1,DEL k"), ":1");
    let primary = &cluster.servers[cluster.primary("k")];
    eventually("the wait is forgotten", || super::metric(primary, "awaited_keys") == 0);
}

#[test]
fn a_woken_client_pops_from_the_first_of_the_keys_that_one_transaction_fills_r57() {
    in_each_layout(&["--sync", "never"], |servers| {
        for turn in 0..40 {
            let mut waiter = blocked(servers, turn, "BRPOP urgent bulk 0", 2);
            let mut writer = client_at(servers, turn / 6);
            writer.last_of("MULTI,LPUSH urgent u,LPUSH bulk b,EXEC");
            assert_eq!(waiter.gist(), "urgent u");
            assert_eq!(writer.last_of("DEL bulk"), ":1");
        }
    });
}
