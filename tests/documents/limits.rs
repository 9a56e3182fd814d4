//! Tests that a request which exceeds a limit of JSON documents gets an error, and changes nothing.

use harness::resp::Resp;
use harness::{Server, Setup};

use super::{NO_SYNC, ask, ask_at, bulk};

fn nested(depth: usize) -> String {
    "[".repeat(depth) + &"]".repeat(depth)
}

#[test]
fn a_document_is_limited_to_128_levels_even_after_an_edit() {
    let cluster = Setup::steady(3).with_servers(&NO_SYNC).start();
    let deepest = nested(128);
    let innermost = format!("${}", "[0]".repeat(127));
    let filters = format!("${}{}", "[?@".repeat(32), "]".repeat(32));
    for server in &cluster.servers {
        let client = &mut Resp::connect(server.address());
        assert_eq!(ask(client, &format!("JSON.SET k $ {deepest}")), "+OK");
        for request in [
            format!("JSON.SET k $ {}", nested(129)),
            format!("JSON.SET k $ {}", nested(100_000)),
            format!("JSON.SET k {innermost} {deepest}"),
            format!("JSON.ARRAPPEND k {innermost} []"),
        ] {
            assert!(ask(client, &request).contains("at most 128 levels"), "{request:.40}");
        }
        assert_eq!(ask(client, "JSON.GET k"), bulk(&deepest));
        assert_eq!(ask(client, &format!("JSON.GET k {filters}")), bulk(&deepest));
        assert!(ask(client, "JSON.RESP k").ends_with("*1 +["));
        let objects = r#"{"a":"#.repeat(128) + "1" + &"}".repeat(128);
        assert_eq!(ask(client, &format!("JSON.MERGE k $ {objects} ; JSON.GET k")), bulk(&objects));
    }
}

#[test]
fn a_document_is_limited_to_the_maximum_value_length() {
    let flags = ["--sync=never", "--max-value-bytes=100000"];
    let cluster = Setup::steady(3).with_servers(&flags).start();
    let longest = format!("\"{}\"", "v".repeat(100_000 - 2));
    assert_eq!(ask_at(&cluster.servers[0], &format!("JSON.SET k $ {longest}")), "+OK");
    for server in &cluster.servers {
        let refusal = ask_at(server, "JSON.STRAPPEND k $ \"v\"");
        assert_eq!(refusal, "-ERR the JSON text would have more than 100000 bytes");
        assert_eq!(ask_at(server, "JSON.GET k"), bulk(&longest));
    }
}

#[test]
fn long_json_work_runs_outside_the_servers_lock_and_takes_effect_once_r87() {
    let cluster = Setup::steady(3).with_servers(&NO_SYNC).start();
    let standalone = Server::start(&NO_SYNC);
    let zeros = vec!["0"; 400_000].join(",");
    for server in [&standalone, &cluster.servers[0]] {
        let client = &mut Resp::connect(server.address());
        assert_eq!(ask(client, &format!("JSON.SET k $ [{zeros}]")), "+OK");
        assert!(ask(client, "JSON.NUMINCRBY k $[*] 1").ends_with(",1,1]"));
        assert_eq!(ask(client, "JSON.ARRAPPEND k . 7"), ":400001");
        assert_eq!(ask(client, "JSON.GET k $[?(@!=1)]"), "$3 [7]");
    }
}

#[test]
fn a_path_that_needs_too_many_steps_or_too_much_memory_is_refused_r78() {
    let server = Server::start(&["--sync=never", "--max-memory=128MiB"]);
    let client = &mut Resp::connect(server.address());
    let document = format!(r#"[{},"{}"]"#, nested(100), "a".repeat(1 << 20));
    assert_eq!(ask(client, &format!("JSON.SET k $ {document}")), "+OK");
    for (request, refusal) in [
        (format!("JSON.DEL k ${}", "..*".repeat(20)), "-OOM"),
        (format!("JSON.GET k $[{}]", vec!["1"; 400].join(",")), "-OOM"),
        ("JSON.DEL k $[?(@=~'a{5000}b')]".to_owned(), "-ERR the path or the document needs more"),
        (format!("JSON.DEL k $[?(@=~'{}')]", r"\\w".repeat(20_000)), "-OOM"),
        (format!("JSON.DEL k $[?(@=~'(?i){}')]", r"\\p{Any}".repeat(500)), "-ERR the path or the"),
    ] {
        let reply = ask(client, &request);
        assert!(reply.starts_with(refusal), "{request:.40}: {reply:.200}");
    }
    assert!(ask(client, "JSON.GET k") == bulk(&document));
}

#[test]
fn a_command_for_many_documents_needs_memory_for_one_parsed_document_at_a_time_r78() {
    let server = Server::start(&["--sync=never", "--max-memory=128MiB"]);
    let client = &mut Resp::connect(server.address());
    // Parsed all at once, these documents would take about 200 MB.
    let document = format!("[{}]", vec!["[0]"; 8000].join(","));
    let keys: Vec<_> = (0..100).map(|number| format!("k{number}")).collect();
    let triples: Vec<_> = keys.iter().map(|key| format!("{key} $ {document}")).collect();
    assert_eq!(ask(client, &format!("JSON.MSET {}", triples.join(" "))), "+OK");
    for (path, text) in [("$[0]", "[[0]]"), (".", &document)] {
        let reply = ask(client, &format!("JSON.MGET {} {path}", keys.join(" ")));
        assert!(reply == format!("*100 {}", vec![bulk(text); 100].join(" ")), "{reply:.200}");
    }
}

#[test]
fn many_paths_into_one_document_parse_and_write_it_only_once() {
    let server = Server::start(&NO_SYNC);
    let client = &mut Resp::connect(server.address());
    // Parsing and writing the documents once for each path would take eight times the steps that a
    // command may use.
    let document = format!("[{}]", vec!["0"; 100_000].join(","));
    let triples = (0..4000).map(|it| format!("k{} $[{it}] {it}", it % 2));
    let triples = Vec::from_iter(triples).join(" ");
    let request = format!("JSON.MSET k0 $ {document} k1 $ {document} {triples}");
    assert_eq!(ask(client, &request), "+OK");
    assert_eq!(ask(client, "JSON.GET k1 $[3997:4002]"), bulk("[3997,0,3999,0,0]"));

    let deepest = format!("k0 $[0] {} k0 ${} [] k0 $[0] 1", nested(127), "[0]".repeat(127));
    assert_eq!(ask(client, &format!("JSON.MSET {deepest}")), "+OK");
    let too_deep = deepest.replace(" [] ", " [[]] ");
    assert!(ask(client, &format!("JSON.MSET {too_deep}")).contains("at most 128 levels"));
}
