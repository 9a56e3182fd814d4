//! Compares the replies to searches, aggregations and JSON commands with those of Redis.
//!
//! | file | what it has |
//! |---|---|
//! | `recorded.jsonl` | random cases with the answers of Redis Stack 7.4; `answers.py` writes it |
//! | `chosen.jsonl` | single cases, also those in which Redis 8 or Ringcask differs from that |
//! | `aggregations.jsonl`, `altering.jsonl` | the same for aggregations; for `FT.ALTER` and aliases |
//!
//! Each line is `[request, reply]`, and sees the writes of the lines before it. A status reply
//! begins with `+`. `{"error": …}` gives a part of an error's text, and `{"document": …}` is a JSON
//! text whose members may be in any order. `{"rows": …}` gives the rows of an aggregation's reply,
//! whose total is not checked.

use cluster::Level;
use harness::resp::Resp;
use harness::{Server, Setup, eventually, figure};
use resp::Reply;
use serde_json::{Value, json};

use super::NO_SYNC;

const RECORDED: &str = include_str!("recorded.jsonl");
const CHOSEN: &str = concat!(
    include_str!("chosen.jsonl"),
    include_str!("aggregations.jsonl"),
    include_str!("altering.jsonl")
);

fn to_json(reply: &Reply<'_>) -> Value {
    let text = String::from_utf8_lossy;
    match reply {
        Reply::Simple(status) => json!(format!("+{}", text(status))),
        Reply::Error(error) => json!({ "error": text(error) }),
        Reply::Integer(number) => json!(number),
        Reply::Bulk(bytes) => json!(text(bytes)),
        Reply::Null => Value::Null,
        Reply::Array(items) => items.iter().map(to_json).collect(),
        other => panic!("RESP2 has no {other:?}"),
    }
}

fn is_expected(found: &Value, expected: &Value) -> bool {
    if let Some(part) = expected["error"].as_str() {
        return found["error"].as_str().is_some_and(|error| error.contains(part));
    }
    if let Some(rows) = expected["rows"].as_array() {
        return found.as_array().is_some_and(|reply| reply[1..] == **rows);
    }
    match (expected.get("document"), found.as_str()) {
        (Some(document), Some(text)) => serde_json::from_str::<Value>(text).unwrap() == *document,
        _ => found == expected,
    }
}

/// Sends the request of each line to the servers in turn, and checks the replies.
fn replay(lines: &str, servers: &[Server]) {
    let mut clients: Vec<_> = servers.iter().map(|it| Resp::connect(it.address())).collect();
    let cases = lines.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    let mut wrong = Vec::new();
    for (line, index) in cases.zip((0..servers.len()).cycle()) {
        let (request, expected): (Vec<String>, Value) = serde_json::from_str(line).unwrap();
        let bytes = clients[index].ask(&request);
        let found = to_json(&resp::read_reply(&bytes).unwrap().unwrap().0);
        if !is_expected(&found, &expected) {
            wrong.push(format!("{line}, not {found}"));
        }
    }
    assert!(wrong.is_empty(), "{} answers differ:\n{}", wrong.len(), wrong.join("\n"));
}

#[test]
fn a_standalone_server_gives_the_replies_recorded_from_redis() {
    replay(RECORDED, &[Server::start(&NO_SYNC)]);
}

#[test]
fn a_standalone_server_gives_the_answers_of_the_chosen_cases() {
    replay(CHOSEN, &[Server::start(&NO_SYNC)]);
}

#[test]
fn each_server_of_a_cluster_gives_the_same_answers() {
    let cluster = Setup::steady(3).with_servers(&NO_SYNC).start();
    eventually("all servers use the newest format level", || {
        let level = |server: &Server| figure(&server.ask("info"), "format_level");
        cluster.servers.iter().all(|server| level(server) == u64::from(Level::OWN.0))
    });
    replay(CHOSEN, &cluster.servers);
    replay(RECORDED, &cluster.servers);
}
