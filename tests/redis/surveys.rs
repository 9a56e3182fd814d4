//! Tests clean-up scripts: `SCAN` and `KEYS` inside a request must find every key.

use harness::resp::Resp;
use harness::{Cluster, Server};

/// Deletes the keys that match ARGV[1], scanning for ARGV[3] steps from the cursor ARGV[2]. Returns
/// the next cursor.
const SCAN_AND_DELETE: &str = "
    local cursor = ARGV[2]
    for _ = 1, ARGV[3] do
        local step = redis.call('scan', cursor, 'match', ARGV[1], 'count', ARGV[4])
        if #step[2] > 0 then assert(redis.call('del', unpack(step[2])) == #step[2]) end
        cursor = step[1]
        if cursor == '0' then break end
    end
    return cursor";

const LIST_AND_DELETE: &str = "
    local keys = redis.call('keys', ARGV[1])
    for at = 1, #keys, 100 do redis.call('del', unpack(keys, at, math.min(at + 99, #keys))) end
    return redis.call('dbsize')";

fn eval(client: &mut Resp, script: &str, args: &[&str]) -> String {
    client.send(&[&["EVAL", script, "0"], args].concat());
    client.gist()
}

fn fill(client: &mut Resp, prefix: &str, count: usize) {
    let requests: Vec<_> = (0..count).map(|key| format!("SET {prefix}{key} v")).collect();
    for part in requests.chunks(500) {
        client.send_together(part);
        part.iter().for_each(|_| assert_eq!(client.reply(), b"+OK\r\n"));
    }
}

#[test]
fn the_usual_clean_up_scripts_delete_all_their_keys_and_no_others() {
    let standalone = Server::start(&[]);
    let cluster = Cluster::steady(3);
    for server in [&standalone, &cluster.servers[0]] {
        let client = &mut Resp::connect(server.address());
        for prefix in ["loop:", "steps:", "list:", "kept:"] {
            fill(client, prefix, 300);
        }
        assert_eq!(eval(client, SCAN_AND_DELETE, &["loop:*", "0", "9999", "1"]), "0");
        assert_eq!(client.number("DBSIZE"), Some(900));

        let mut cursor = "0".to_owned();
        let step_count = (1..=10).find(|_| {
            cursor = eval(client, SCAN_AND_DELETE, &["steps:*", &cursor, "1", "100"]);
            cursor == "0"
        });
        assert!(matches!(step_count, Some(9..)), "{step_count:?} steps, then {cursor}");
        assert_eq!(client.number("DBSIZE"), Some(600));

        assert_eq!(eval(client, LIST_AND_DELETE, &["list:*"]), ":300");
        assert!(client.words("KEYS kept:*").starts_with("*300\r\n"));
    }
}

#[test]
fn a_scan_step_fits_into_unpack_even_with_one_tag_and_keys_that_the_script_created() {
    let server = Server::start(&[]);
    let client = &mut Resp::connect(server.address());
    client.words("SELECT 1");
    let make = "for n = 1, 2600 do redis.call('set', '{tag}' .. n, n) end";
    let steps = "local first = redis.call('scan', 0)
        return {#first[2], #redis.call('scan', first[1])[2]}";
    assert_eq!(eval(client, &format!("{make} {steps}"), &[]), ":250 :250");
    assert_eq!(eval(client, steps, &[]), ":250 :250");
}

#[test]
fn a_script_with_too_many_keyspace_queries_is_refused_as_a_whole() {
    let server = Server::start(&[]);
    let client = &mut Resp::connect(server.address());
    let chain = "local count = redis.call('incr', 'count')
        for n = 1, ARGV[1] do assert(redis.call('info', 'server', n) ~= '') end return count";
    assert_eq!(eval(client, chain, &["500"]), ":1");
    let many = "redis.call('incr', 'count') for n = 1, 16385 do redis.pcall('info', n) end";
    assert!(eval(client, many, &[]).contains("lists too many keys"));
    assert_eq!(client.last_of("GET count"), "1");
}

#[test]
fn keys_of_a_script_that_is_undone_are_not_listed() {
    let server = Server::start(&[]);
    let client = &mut Resp::connect(server.address());
    let undone = "EVAL redis.call('set','new',1);redis.call('dbsize');string.rep('x',2^29) 0";
    for request in ["MULTI", undone, "DBSIZE", "KEYS *"] {
        client.words(request);
    }
    let reply = client.words("EXEC");
    assert!(reply.ends_with("was done\r\n:0\r\n*0\r\n"), "{reply}");
}
