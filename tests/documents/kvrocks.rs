//! Tests that random commands with `$` paths get the same replies as from Kvrocks, and leave the
//! same documents.
//!
//! Kvrocks sorts the members of objects. So the documents here have sorted members, and each
//! command starts with a new document. Where Kvrocks differs from Redis, `replies.txt` tests the
//! reply of Redis.

use fastrand::Rng;
use harness::resp::Resp;
use harness::{Kvrocks, Server};
use resp::{Reply, read_reply};
use serde_json::{Value, json};

use super::NO_SYNC;

const COMMAND_COUNT: usize = 4000;

/// Templates of commands, in which `P` stands for a path, `V` for a value, `I` for an index and `N`
/// for a number.
const COMMANDS: [&str; 20] = [
    "GET k P",
    "MGET k none P",
    "TYPE k P",
    "RESP k P",
    "STRLEN k P",
    "ARRLEN k P",
    "OBJLEN k P",
    "OBJKEYS k P",
    "ARRINDEX k P V",
    "SET k P V",
    "MERGE k P V",
    "DEL k P",
    "CLEAR k P",
    "TOGGLE k P",
    "NUMINCRBY k P N",
    "STRAPPEND k P \"x\"",
    "ARRAPPEND k P V V",
    "ARRINSERT k P I V",
    "ARRPOP k P I",
    "ARRTRIM k P I I",
];

const SEGMENTS: [&str; 14] = [
    ".a",
    ".b",
    "['c']",
    ".*",
    "[*]",
    "[0]",
    "[1]",
    "[-1]",
    "[1:]",
    "[:2]",
    "[0,2]",
    "..a",
    "[?(@.a>1)]",
    "[?(@.b=='x')]",
];

fn value(random: &mut Rng, depth: usize) -> Value {
    match random.u8(..if depth == 0 { 5 } else { 12 }) {
        0 => Value::Null,
        1 => json!(random.bool()),
        2 => json!(random.i8(-1..4)),
        3 => json!(f64::from(random.i8(-1..4)) + 0.5),
        4 => json!(["", "x", "é"][random.usize(..3)]),
        5..9 => (0..random.u8(..4)).map(|_| value(random, depth - 1)).collect(),
        _ => ["a", "b", "c"]
            .into_iter()
            .take(random.usize(..4))
            .map(|it| (it, value(random, depth - 1)))
            .collect(),
    }
}

fn command(random: &mut Rng) -> Vec<String> {
    let template = format!("JSON.{}", random.choice(COMMANDS).unwrap());
    let fill = |word: &str| match word {
        "P" => (0..random.u8(..3))
            .fold("$".to_owned(), |path, _| path + random.choice(SEGMENTS).unwrap()),
        "V" => value(random, 1).to_string(),
        "I" => random.i8(-4..4).to_string(),
        "N" => random.i8(-4..4).to_string(),
        word => word.to_owned(),
    };
    template.split(' ').map(fill).collect()
}

/// Normalises a reply for comparison: JSON texts are parsed, which sorts their members, and all
/// errors become equal.
fn normalized(reply: &Reply<'_>) -> Value {
    match reply {
        Reply::Array(items) => items.iter().map(normalized).collect(),
        Reply::Bulk(text) | Reply::Simple(text) => {
            serde_json::from_slice(text).unwrap_or_else(|_| json!(String::from_utf8_lossy(text)))
        }
        Reply::Integer(number) => json!(number),
        Reply::Error(_) => json!("an error"),
        _ => Value::Null,
    }
}

/// Returns a command's reply, and the document after it.
fn outcome(client: &mut Resp, document: &str, words: &[String]) -> [Value; 2] {
    assert_eq!(client.ask(&["JSON.SET", "k", "$", document]), b"+OK\r\n");
    let replies = [client.ask(words), client.ask(&["JSON.GET", "k", "$"])];
    replies.map(|bytes| normalized(&read_reply(&bytes).unwrap().unwrap().0))
}

/// The commands for which Kvrocks replies with the last match first.
const REVERSED: [&str; 5] = ["ARRAPPEND", "ARRINSERT", "ARRPOP", "ARRTRIM", "NUMINCRBY"];

/// Returns whether Kvrocks is known to differ from Redis for this command, given Ringcask's
/// `reply`.
fn is_left_out(name: &str, words: &[String], document: &str, reply: &Value) -> bool {
    let is_refused = reply.is_null() || reply == "an error";
    match name {
        // Kvrocks crashes on an empty array.
        "ARRINDEX" => document.contains("[]"),
        // Kvrocks refuses no path and no index. It also deletes a value whose patch is `null`.
        "SET" | "ARRINSERT" => is_refused,
        "MERGE" => is_refused || words[3] == "null",
        // Kvrocks also counts the matches inside a match.
        "DEL" | "CLEAR" => words[2].contains(".."),
        _ => false,
    }
}

#[test]
fn random_commands_have_the_replies_and_effects_of_kvrocks() {
    let Some(kvrocks) = Kvrocks::start() else { return };
    let server = Server::start(&NO_SYNC);
    let [ours, theirs] = &mut [server.address(), kvrocks.address].map(Resp::connect);

    let random = &mut Rng::with_seed(114);
    let mut differences = Vec::new();
    let mut compared_count = 0;
    for _ in 0..COMMAND_COUNT {
        let document = value(random, 3).to_string();
        let words = command(random);
        let found = outcome(ours, &document, &words);
        let name = words[0].trim_start_matches("JSON.");
        if is_left_out(name, &words, &document, &found[0]) {
            continue;
        }
        let mut expected = outcome(theirs, &document, &words);
        if REVERSED.contains(&name) {
            expected[0].as_array_mut().unwrap().reverse();
        }
        // Redis's documentation says that a document is removed when a deletion has emptied it, so
        // adjust Kvrocks's result.
        if name == "DEL" && expected[0] != 0 && [json!([{}]), json!([[]])].contains(&expected[1]) {
            expected[1] = Value::Null;
        }
        compared_count += 1;
        if found != expected {
            differences.push(format!(
                "{} on {document}: {}, not {}",
                words.join(" "),
                json!(found),
                json!(expected)
            ));
        }
    }
    differences.sort_by_key(String::len);
    assert!(differences.is_empty(), "{}", differences.join("\n"));
    assert!(compared_count > COMMAND_COUNT * 3 / 4, "{compared_count}");

    // Keys can be imported from Kvrocks, although it has not counted them.
    theirs.words("SET text 1");
    theirs.words("DEL k");
    harness::kvclient(&server, &["import", &format!("redis://{}", kvrocks.address)]).succeeded();
    assert_eq!(ours.last_of("GET text"), "1");
}
