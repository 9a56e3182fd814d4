//! Clients fill all kinds of memory at once, and their sum stays within the limit.

use harness::Server;
use harness::resp::Resp;

use super::{LIMITED, assert_unharmed, at_once, clients_of};
use crate::server::memory_limit::{Load, fill};

const CLIENT_COUNT_OF_KIND: usize = 8;
const ROUND_COUNT: usize = 12;

/// What each kind of client does in a round.
const KINDS: [fn(&mut Resp); 6] = [queue, publish, pipeline, grow_heap, read_large, write_large];

/// Checks that a reply begins as `expected`, or is a refusal for want of memory.
fn assert_served_or_refused(reply: &[u8], expected: &str) {
    let text = String::from_utf8_lossy(&reply[..reply.len().min(99)]);
    let beginnings = [expected, "-OOM", "-ERR the script needs too much memory"];
    assert!(beginnings.iter().any(|it| text.starts_with(it)), "{text}");
}

/// Adds to a transaction that is never executed.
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
    assert_served_or_refused(&client.ask(&["SET", "other", &"v".repeat(2_000_000)]), "+OK");
}

fn start(flags: &[&str]) -> Server {
    let server = Server::start(flags);
    let mut client = Resp::connect(server.address());
    for key in 0..64 {
        assert_eq!(client.ask(&["SET", &format!("s{key}"), &"v".repeat(200_000)]), b"+OK\r\n");
    }
    assert_eq!(client.ask(&["SET", "large", &"v".repeat(1_000_000)]), b"+OK\r\n");
    server
}

/// Runs all kinds of clients at once, beside subscribers that do not read.
fn load(server: &Server) {
    let mut subscribers = clients_of(server, CLIENT_COUNT_OF_KIND);
    for (channel, subscriber) in subscribers.iter_mut().enumerate() {
        subscriber.words(&format!("SUBSCRIBE {channel}"));
    }
    at_once(&mut clients_of(server, KINDS.len() * CLIENT_COUNT_OF_KIND), |index, client| {
        (0..ROUND_COUNT).for_each(|_| KINDS[index % KINDS.len()](client));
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
    // With less, the value and the request that always pass take most of what the keys leave.
    let server = start(&["--max-memory=256MiB", "--sync=never"]);
    fill(&server, Load::LongKeys);
    load(&server);
    assert_eq!(Resp::connect(server.address()).words("FLUSHALL"), "+OK\r\n");
    assert_unharmed(&server);
}
