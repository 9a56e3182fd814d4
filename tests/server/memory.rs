//! Tests that a server's memory use follows its data.

use harness::resp::Resp;
use harness::{Server, figure};

const KEY_COUNT: u64 = 10_000;
const VALUE_LEN: usize = 1_000;
/// The number of requests that are sent together.
const BATCH_COUNT: usize = 100;

/// Sends a request for each key, and checks each reply.
fn for_all_keys(connection: &mut Resp, request: impl Fn(u64) -> String, reply: &str) {
    let requests: Vec<_> = (0..KEY_COUNT).map(request).collect();
    for batch in requests.chunks(BATCH_COUNT) {
        connection.send_together(batch);
        assert!(batch.iter().all(|_| connection.reply() == reply.as_bytes()), "{}", batch[0]);
    }
}

#[test]
fn flushall_empties_the_cache_and_does_not_fill_it() {
    let server = Server::start(&["--sync", "never"]);
    let (mut connection, value) = (Resp::connect(server.address()), "v".repeat(VALUE_LEN));
    let cache_len = || figure(&server.ask("info"), "cache_bytes");
    for is_read in [false, true] {
        for_all_keys(&mut connection, |key| format!("SET key{key} {value}"), "+OK\r\n");
        if is_read {
            let reply = format!("${VALUE_LEN}\r\n{value}\r\n");
            for_all_keys(&mut connection, |key| format!("GET key{key}"), &reply);
            assert!(cache_len() > KEY_COUNT * VALUE_LEN as u64, "{}", cache_len());
        }
        assert_eq!(connection.words("FLUSHALL"), "+OK\r\n");
        assert_eq!(cache_len(), 0, "read before: {is_read}");
    }
}
