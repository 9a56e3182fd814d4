//! Tests JSON documents as stored values: restarts, other protocols and eviction.

use harness::resp::Resp;
use harness::{Server, eventually, kvclient};
use resp::{Reply, read_reply};

use super::{NO_SYNC, ask, ask_at, bulk};

/// A reply to `DUMP` from Redis 7.0 with version 2.8 of its JSON module.
const PAYLOAD: &[u8] = b"\x07\x81E\xe2R8\xdf\x91,\x03\x05@D\
    {\"a\":1,\"s\":\"x\xc3\xa9\",\"r\":[1,2,3],\"o\":{\"a\":2.5,\"t\":true,\"r\":[]},\"n\":null}\
    \x00\n\x00=S\xc7\xfc\x890\xbf\xe4";

#[test]
fn a_document_survives_a_kill_r51() {
    let mut server = Server::start(&[]);
    assert_eq!(ask_at(&server, "JSON.SET k $ [1] ; JSON.ARRAPPEND k . 2"), ":2");
    server.kill();
    server.start_again();
    assert_eq!(ask_at(&server, "JSON.GET k"), "$5 [1,2]");
}

#[test]
fn dump_and_restore_use_the_payload_format_of_redis() {
    let server = Server::start(&NO_SYNC);
    let client = &mut Resp::connect(server.address());
    assert_eq!(client.ask(&[b"RESTORE", &b"k"[..], b"900000", PAYLOAD]), b"+OK\r\n");
    assert_eq!(ask(client, "JSON.GET k $..a"), "$7 [1,2.5]");
    assert!(client.number("TTL k") > Some(800));
    let reply = client.ask(&["DUMP", "k"]);
    let Ok(Some((Reply::Bulk(payload), _))) = read_reply(&reply) else { panic!("{reply:?}") };
    // Ignore the last ten bytes of the payloads, which are the version and the checksum.
    assert_eq!(payload[..payload.len() - 10], PAYLOAD[..PAYLOAD.len() - 10]);
    assert_eq!(client.ask(&[b"RESTORE", &b"copy"[..], b"0", payload]), b"+OK\r\n");
    assert_eq!(ask(client, "JSON.GET copy"), ask(client, "JSON.GET k"));
}

#[test]
fn listings_know_the_type_and_the_line_protocol_shows_no_document() {
    let server = Server::start(&NO_SYNC);
    ask_at(&server, r#"SET s v ; HSET h f v ; JSON.SET k $ {"secret":1}"#);
    assert_eq!(ask_at(&server, "SCAN 0 COUNT 5000 TYPE ReJSON-RL"), "*2 $1 0 *1 $1 k");
    assert_eq!(ask_at(&server, "SCAN 0 COUNT 5000 TYPE string"), "*2 $1 0 *1 $1 s");
    for request in ["get k", "read k"] {
        assert!(server.ask(request).contains("only Redis clients can read"), "{request}");
    }
    let exported = kvclient(&server, &["export", "-", "--format", "put"]).succeeded().stdout;
    assert_eq!(exported.trim_end(), "put s v");
    let shown = kvclient(&server, &["show", "k"]).succeeded().stdout;
    assert_eq!(shown, "ReJSON-RL, never expires\n{\"secret\":1}\n");
}

#[test]
fn a_cache_evicts_documents_and_a_store_refuses_more() {
    let server = Server::start(&NO_SYNC);
    let client = &mut Resp::connect(server.address());
    let text = format!("\"{}\"", "v".repeat(10_000));
    let limit = "CONFIG SET maxmemory 1mb maxmemory-policy";
    assert_eq!(ask(client, &format!("{limit} allkeys-lru")), "+OK");
    for number in 0..300 {
        assert_eq!(ask(client, &format!("JSON.SET k{number} $ {text}")), "+OK");
    }
    eventually("documents are evicted", || client.number("DBSIZE") < Some(110));

    // Servers check the limit ten times a second, and this change of the policy takes a second.
    assert_eq!(ask(client, &format!("FLUSHALL ; {limit} noeviction")), "+OK");
    assert_eq!(ask(client, &format!("JSON.SET kept $ {text}")), "+OK");
    let mut numbers = 0..;
    eventually("the limit is reached", || {
        let request = format!("JSON.SET more{} $ {text}", numbers.next().unwrap());
        ask(client, &request).starts_with("-OOM")
    });
    assert_eq!(ask(client, "JSON.GET kept"), bulk(&text));
    assert_eq!(ask(client, "JSON.DEL kept"), ":1");
}
