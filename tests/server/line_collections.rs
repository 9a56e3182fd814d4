//! Tests that the line protocol cannot read or forge a collection, but can delete or replace one.

use bitcask::reserved::PREFIX;

use crate::redis::replies::redis_address;
use harness::Server;
use harness::resp::Resp;

const REASON: &str = "the key holds a collection, which only Redis clients can read";

#[test]
fn a_collection_is_an_error_for_reads_and_is_replaced_by_writes_in_each_dialect() {
    for (dialect, error, deleted, replaced) in [
        ("native", "get_error", "delete_success a", "put_update b"),
        ("tum", "get_error", "delete_success a", "put_update b"),
        ("toronto", "GET_ERROR", "DELETE_SUCCESS a", "PUT_UPDATE b v"),
    ] {
        let server = Server::start(&["--dialect", dialect, "--redis-port", "0"]);
        let (mut redis, mut line) = (Resp::connect(redis_address(&server)), server.connect());
        if dialect == "tum" {
            line.line();
        }
        assert_eq!(["RPUSH a e", "RPUSH b e"].map(|it| redis.number(it)), [Some(1); 2]);
        assert_eq!(line.ask("get a"), format!("{error} a {REASON}"));
        // A read that follows a write goes through the state machine.
        line.send("put other v\r\nget a\r\n");
        assert_eq!([line.line(), line.line()][1], format!("{error} a {REASON}"));
        assert_eq!(line.ask("delete a").trim_end(), deleted);
        assert_eq!(line.ask("put b v"), replaced);
        assert_eq!([redis.words("TYPE a"), redis.words("TYPE b")], ["+none\r\n", "+string\r\n"]);
    }
}

#[test]
fn no_request_shows_a_head_or_a_key_of_another_database() {
    let server = Server::start(&[]);
    let (mut redis, mut line) = (Resp::connect(server.address()), server.connect());
    for request in ["RPUSH list e", "SET string v", "SELECT 1", "SET other v"] {
        assert!(!redis.words(request).starts_with('-'));
    }
    assert_eq!(line.ask("read list"), format!("read_error list {REASON}"));
    assert_eq!(line.ask("snapshot string list"), format!("snapshot_error list: {REASON}"));
    assert_eq!([line.ask("scan - 99"), line.line()], ["scan_item string v", "scan_success end 1"]);
}

#[test]
fn a_value_that_looks_like_a_collection_head_is_refused() {
    let server = Server::start(&[]);
    let (mut line, value) = (server.connect(), PREFIX.escape_ascii());
    let reason = "the value begins with bytes that are reserved for collections";
    for (request, error) in
        [("put", "put_error k"), ("with ttl=9 put", "put_error k"), ("txn put", "txn_error")]
    {
        assert_eq!(line.ask(&format!("{request} k {value}")), format!("{error} {reason}"));
    }
    assert_eq!(line.ask(&format!("put k x{value}")), "put_success k");
}
