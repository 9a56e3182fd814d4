//! Tests that clients which use all kinds of memory at once stay within the limit together.

use std::collections::BTreeSet;

use harness::resp::Resp;
use harness::{Launch, Server, Setup, eventually};

use super::{LIMITED, MIB, assert_unharmed, at_once, clients_of};
use crate::server::memory_limit::{Load, fill, info, is_full};

const CLIENT_COUNT_OF_KIND: usize = 8;
const ROUND_COUNT: usize = 12;

/// What each kind of client does in a round.
const KINDS: [fn(&mut Resp); 8] =
    [queue, publish, pipeline, grow_heap, read_large, write_large, read_largest, rewrite_largest];

/// The default of `--max-value-bytes`.
const LARGEST_LEN: usize = 16 * MIB;

/// Checks that a reply begins with `expected`, or is a refusal for lack of memory.
fn assert_served_or_refused(reply: &[u8], expected: &str) {
    let text = String::from_utf8_lossy(&reply[..reply.len().min(99)]);
    let beginnings = [expected, "-OOM", "-ERR the script needs too much memory"];
    assert!(beginnings.iter().any(|it| text.starts_with(it)), "{text}");
}

/// Queues commands in a transaction that is never executed.
fn queue(client: &mut Resp) {
    client.words("MULTI");
    for _ in 0..4 {
        assert_served_or_refused(&client.ask(&["SET", "a", &"v".repeat(100_000)]), "+QUEUED");
    }
}

fn publish(client: &mut Resp) {
    for channel in 0..CLIENT_COUNT_OF_KIND {
        assert!(client.ask(&["PUBLISH", &channel.to_string(), &"m".repeat(100_000)])[0] == b':');
    }
}

fn pipeline(client: &mut Resp) {
    let requests: Vec<_> = (0..64).map(|key| format!("GET s{key}")).collect();
    client.send_together(&requests);
    requests.iter().for_each(|_| assert_eq!(client.reply().len(), 200_011));
}

fn grow_heap(client: &mut Resp) {
    let script = "local all = {} for i = 1, 1000 do all[i] = string.rep('x', 100000) .. i end";
    assert_served_or_refused(&client.ask(&["EVAL", script, "0"]), "$-1");
}

fn read_large(client: &mut Resp) {
    assert_served_or_refused(&client.ask(&["MGET", "large", "large", "large", "large"]), "*4");
}

fn write_large(client: &mut Resp) {
    let address = client.peer_address();
    let reply = client.ask(&["SET", "other", &"v".repeat(2_000_000)]);
    assert_served_or_refused(&reply, "+OK");
    if reply.starts_with(b"-OOM this request") {
        // This refusal may close the connection, so reconnect.
        *client = Resp::connect(address);
    }
}

fn read_largest(client: &mut Resp) {
    assert_served_or_refused(&client.ask(&["GET", "largest"]), "$16777216");
}

fn rewrite_largest(client: &mut Resp) {
    assert_served_or_refused(&client.ask(&["EXPIRE", "largest", "1000"]), ":1");
}

/// Writes the largest value, and returns the reply. It uses a new connection, because a refusal
/// closes it.
fn write_largest(server: &Server) -> Vec<u8> {
    clients_of(server, 1)[0].ask(&["SET", "largest", &"v".repeat(LARGEST_LEN)])
}

fn start(flags: &[&str]) -> Server {
    let server = Server::start(flags);
    let mut client = Resp::connect(server.address());
    for key in 0..64 {
        assert_eq!(client.ask(&["SET", &format!("s{key}"), &"v".repeat(200_000)]), b"+OK\r\n");
    }
    assert_eq!(client.ask(&["SET", "large", &"v".repeat(1_000_000)]), b"+OK\r\n");
    assert_eq!(write_largest(&server), b"+OK\r\n");
    server
}

/// Runs all kinds of clients at once, along with subscribers that do not read.
fn load(server: &Server) {
    let mut subscribers = clients_of(server, CLIENT_COUNT_OF_KIND);
    for (channel, subscriber) in subscribers.iter_mut().enumerate() {
        subscriber.words(&format!("SUBSCRIBE {channel}"));
    }
    at_once(&mut clients_of(server, KINDS.len() * CLIENT_COUNT_OF_KIND), |index, client| {
        (0..ROUND_COUNT).for_each(|_| KINDS[index % KINDS.len()](client));
        if index < KINDS.len() {
            let reply = write_largest(server);
            if !reply.starts_with(b"-ERR too many large requests at once") {
                assert_served_or_refused(&reply, "+OK");
            }
        }
    });
}

#[test]
fn clients_of_all_kinds_together_keep_an_empty_server_within_its_limit_r78() {
    let server = start(&LIMITED);
    load(&server);
    assert_unharmed(&server);
}

#[test]
fn clients_of_all_kinds_together_keep_a_full_server_within_its_limit_r78() {
    let server = start(&LIMITED);
    fill(&server, Load::LongKeys);
    load(&server);
    assert_eq!(Resp::connect(server.address()).words("FLUSHALL"), "+OK\r\n");
    assert_unharmed(&server);
}

#[test]
fn a_value_that_a_full_server_has_no_memory_for_is_refused_until_it_has_room_r78() {
    let mut server = Server::start(&LIMITED);
    assert_eq!(write_largest(&server), b"+OK\r\n");
    fill(&server, Load::LongKeys);
    let no_memory = "-OOM this request needs more memory";
    assert!(write_largest(&server).starts_with(no_memory.as_bytes()));

    // The requests around a refused one are answered in order.
    let mut client = Resp::connect(server.address());
    let requests = ["STRLEN largest", "GET largest", "EXPIRE largest 9", "TTL largest"];
    client.send_together(&requests.map(str::to_owned));
    for expected in [":16777216", no_memory, no_memory, ":-1"] {
        assert!(client.reply().starts_with(expected.as_bytes()), "{expected}");
    }
    let line = server.ask("get largest");
    assert!(line.contains("needs more memory than --max-memory leaves"), "{line:.99}");

    // The allocator may keep the memory of the flushed keys. In that case the server must refuse
    // the value, and not exceed its limit.
    assert_eq!(client.words("FLUSHALL"), "+OK\r\n");
    eventually("the server has room", || !is_full(&server));
    assert_served_or_refused(&write_largest(&server), "+OK");
    assert_unharmed(&server);

    // A restart loads the flushed keys that no merge has removed yet, and the allocator keeps that
    // memory too.
    server.kill();
    server.start_again();
    assert_served_or_refused(&write_largest(&server), "+OK");
    assert_unharmed(&server);

    eventually("merges have removed the flushed keys", || {
        info(&server, "live_bytes") + info(&server, "dead_bytes") < LARGEST_LEN + MIB
    });
    server.kill();
    server.start_again();
    eventually("the value fits again", || write_largest(&server) == b"+OK\r\n");
    assert_eq!(Resp::connect(server.address()).ask(&["GET", "largest"]).len(), LARGEST_LEN + 13);
    assert_unharmed(&server);
}

#[test]
fn a_primary_refuses_a_forwarded_value_that_only_its_client_s_server_has_memory_for_r78() {
    let small = Launch::new(&["--max-memory=64MiB", "--sync=never"]);
    let cluster = Setup::steady(2).with_ecs(&["--replicas=1"]).with_launch(1, small).start();
    cluster.wait_until_settled();
    let mut client = Resp::connect(cluster.servers[0].address());
    let value = "v".repeat(8 * MIB);
    let replies = (0..16).map(|key| client.ask(&["SET", &format!("k{key}"), &value]));
    let kinds: BTreeSet<_> = replies.map(|reply| reply[..3].to_vec()).collect();
    assert_eq!(Vec::from_iter(kinds), [b"+OK", b"-OO"]);
    assert_unharmed(&cluster.servers[1]);
}

#[test]
fn a_pipeline_of_values_that_each_fit_is_stored_whole_r78() {
    let server = Server::start(&LIMITED);
    let mut client = Resp::connect(server.address());
    // The spare memory holds one such value, but not two.
    let value = "v".repeat(14_000_000);
    let requests: Vec<_> = (0..4).map(|key| format!("SET k{key} {value}")).collect();
    client.send_together(&requests);
    requests.iter().for_each(|_| assert_eq!(client.reply(), b"+OK\r\n"));

    let lines: Vec<_> = (0..4).map(|key| format!("put p{key} {value}")).collect();
    let mut client = Resp::connect(server.address());
    client.send_bytes((lines.join("\r\n") + "\r\n").as_bytes());
    eventually("all are stored", || Resp::connect(server.address()).last_of("DBSIZE") == ":8");
    assert_unharmed(&server);
}
