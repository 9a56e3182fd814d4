//! Tests the replies of the JSON commands, which `replies.txt` lists, and how clients discover the
//! commands and get their events.

use std::fs;

use harness::binaries::top;
use harness::resp::Resp;
use harness::secrets::Secrets;
use harness::{Server, Setup, eventually};

use super::{NO_SYNC, ask, ask_at};

const SETUP: &str = r#"DEL k no text ; SET text 1 ; JSON.SET k $ {"a":1,"s":"xé","r":[1,2,3],"o":{"a":2.5,"t":true,"r":[]},"n":null}"#;

fn assert_replies(servers: &[Server]) {
    let lines = include_str!("replies.txt").lines();
    let cases = lines.filter(|line| !line.is_empty() && !line.starts_with('#'));
    let mut wrong = Vec::new();
    for (line, server) in cases.zip(servers.iter().cycle()) {
        let (requests, expected) = line.split_once(" → ").unwrap();
        let client = &mut Resp::connect(server.address());
        assert_eq!(ask(client, SETUP), "+OK");
        let reply = ask(client, requests);
        if !expected.strip_suffix('…').map_or(reply == expected, |it| reply.starts_with(it)) {
            wrong.push(format!("{line}, not {reply}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn each_command_gives_its_reply_on_each_execution_path_of_a_standalone_server() {
    for flags in [&[][..], &["--budget", "batches"], &["--budget", "tiny"]] {
        assert_replies(&[Server::start(&[&NO_SYNC, flags].concat())]);
    }
}

#[test]
fn each_command_has_its_reply_at_each_server_of_a_cluster() {
    assert_replies(&Setup::steady(4).with_servers(&NO_SYNC).start().servers);
}

#[test]
fn libraries_find_the_module_and_its_commands() {
    let server = Server::start(&NO_SYNC);
    for (request, part) in [
        ("MODULE LIST", "*8 $4 name $6 ReJSON $3 ver :80000"),
        ("HELLO 3", "%4 $4 name $6 ReJSON"),
        ("INFO modules", "module:name=ReJSON,ver=80000,"),
        ("COMMAND INFO JSON.SET", "json.set :-4 *2 +write +denyoom :1 :1 :1"),
        ("COMMAND LIST FILTERBY MODULE ReJSON", "*25 $14 json.arrappend"),
        ("COMMAND GETKEYS JSON.MGET a b $", "*2 $1 a $1 b"),
        ("COMMAND GETKEYS JSON.MSET a $ 1 b $ 2", "*2 $1 a $1 b"),
        ("ACL CAT json", "json.debug|memory"),
    ] {
        let reply = ask_at(&server, request);
        assert!(reply.contains(part), "{request}: {reply}");
    }
}

#[test]
fn a_change_emits_an_event_of_class_d_and_a_command_without_a_change_emits_none() {
    let server = Server::start(&NO_SYNC);
    eventually("it is set", || ask_at(&server, "CONFIG SET notify-keyspace-events Kd") == "+OK");
    let subscriber = &mut Resp::connect(server.address());
    ask(subscriber, "SUBSCRIBE __keyspace@0__:k");
    let requests = "JSON.SET k $ [1] ; JSON.SET k $ 2 NX ; JSON.ARRAPPEND k $ 2 ; JSON.TOGGLE k $ ; \
                    EXPIRE k 900 ; JSON.DEL k $.zz ; JSON.MSET k $[0] 3 ; JSON.FORGET k";
    assert_eq!(ask_at(&server, requests), ":1");
    for event in ["json.set", "json.arrappend", "json.mset", "json.del"] {
        assert_eq!(subscriber.gist(), format!("message __keyspace@0__:k {event}"));
    }
}

#[test]
fn a_user_reaches_only_the_documents_and_commands_of_its_permissions() {
    let secrets = Secrets::new(&["shop read=shop: write=shop: read=all: deny=json.del"]);
    let server = secrets.server("USERS");
    let client = &mut Resp::connect(server.address());
    assert_eq!(ask(client, "AUTH shop shop-word ; JSON.SET shop:1 $ 1"), "+OK");
    assert_eq!(ask(client, "JSON.MGET shop:1 all:1 ."), "*2 $1 1 $-1");
    for request in [
        "JSON.SET all:1 $ 1",
        "JSON.MSET shop:1 $ 2 all:1 $ 2",
        "JSON.MGET shop:1 other $",
        "JSON.DEBUG MEMORY other",
        "JSON.DEL shop:1",
    ] {
        assert!(ask(client, request).starts_with("-NOPERM"), "{request}");
    }
    assert_eq!(ask(client, "JSON.GET shop:1"), "$1 1");
}

#[test]
fn the_guides_example_has_the_replies_that_it_shows() {
    let page = fs::read_to_string(top().join("docs/guide/json-and-search.md")).unwrap();
    let server = Server::start(&NO_SYNC);
    let client = &mut Resp::connect(server.address());
    let mut lines = page.lines();
    let mut count = 0;
    while let Some(request) = lines.find_map(|line| line.strip_prefix("> ")) {
        // Splitting at quotes makes every second part a quoted one, which is a single argument.
        let parts = request.split('\'').zip([false, true].into_iter().cycle());
        let split =
            parts.flat_map(|(part, is_quoted)| part.split(move |it| it == ' ' && !is_quoted));
        let words: Vec<_> = split.filter(|word| !word.is_empty()).collect();
        client.send(&words);
        let reply = client.gist();
        assert_eq!(Some(reply.trim_start_matches(['+', ':'])), lines.next(), "{request}");
        count += 1;
    }
    assert!(count >= 4);
}
