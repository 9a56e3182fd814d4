//! Tests that ambiguous collections in JSON Lines are either stored as intended or refused.

use harness::binaries::binary;
use harness::resp::Resp;
use harness::{Ended, Server, folder, kvclient, run_fed};
use std::process::Command;

const FIRST: &str = r#"{"key":"k","list":["a"],"more":true,"expires_at":"2096-12-24T18:30:00Z"}"#;

const TYPED: &str = r#"{"db":0,"key":"k","type":"list","value":["a","b"],"ttl":60}"#;

fn import(server: &Server, options: &[&str], lines: &[&str]) -> Ended {
    let mut command = Command::new(binary("kvclient"));
    command.args(["-s", &server.address().to_string(), "import", "-"]).args(options);
    run_fed(&mut command, lines.join("\n").as_bytes())
}

#[test]
fn objects_types_databases_and_an_early_expiry_are_read_as_intended() {
    let server = Server::start(&["--sync", "never"]);
    let ask = |requests| Resp::connect(server.address()).last_of(requests);
    let databases = [r#"{"key":"k","value":"zero"}"#, r#"{"database":1,"key":"k","value":"one"}"#];
    let pieces = [FIRST, "", r#"{"key":"k","piece":2,"list":["b"]}"#];
    for (lines, requests, reply, said) in [
        (&pieces[..], "LRANGE k 0 -1", "a b", "expires_at"),
        (&pieces, "PERSIST k", ":1", ""),
        (&databases, "GET k", "zero", "--as-strings"),
        (&databases, "SELECT 1,GET k", "one", ""),
        (&[TYPED], "LRANGE k 0 -1", "a b", "ttl has no unit"),
        (&[r#"{"key":"k","type":"list","db":"crm","value":"a"}"#], "GET k", "a", "db, type"),
        (&[r#"{"key":"k","type":"set","value":{"on":1}}"#], "GET k", r#"{"on":1}"#, "not fit"),
        (&[r#"{"key":"k","type":" hash ","value":{"a":"1"}}"#], "HGETALL k", "a 1", ""),
        (&[r#"{"key":"k","type":"map","value":{"a":1}}"#], "GET k", r#"{"a":1}"#, "none of hash"),
        (&[r#"{"key":"k","type":"list","db":-3,"value":[]}"#], "GET k", "[]", "db, type"),
        (&[r#"{"key":"k","db":"crm","list":["a"]}"#], "LPOP k", "a", "db"),
        (&[r#"{"key":"k","hash":{"name":"Ann"}}"#], "HGETALL k", "name Ann", ""),
        (&[r#"{"key":"k","list":[{"class":"Mail"}]}"#], "LPOP k", r#"{"class":"Mail"}"#, ""),
    ] {
        let ended = import(&server, &[], lines).succeeded();
        assert!(ended.stderr.contains(said), "{lines:?}: {ended:?}");
        assert_eq!(ask(requests), reply, "{lines:?}");
    }
    for (value, document) in [
        (r#""value":{"z":1,"a":[]}"#, r#"{"z":1,"a":[]}"#),
        (r#""value":"{\"z\": 1}""#, r#"{"z":1}"#),
        (r#""value":"text""#, r#""text""#),
        (r#""value":7"#, "7"),
        (r#""value_base64":"W10=""#, "[]"),
    ] {
        import(&server, &[], &[&format!(r#"{{"key":"k","type":"ReJSON-RL",{value}}}"#)])
            .succeeded();
        assert_eq!(ask("JSON.GET k"), document, "{value}");
    }
    import(&server, &["--as-strings"], &[TYPED]).succeeded();
    assert_eq!(ask("GET k"), r#"["a","b"]"#);

    let fields = r#"{"key":"h","hash":[["a","1",4000000000000],["b","2"]]}"#;
    import(&server, &[], &[fields]).succeeded();
    let export = ["export", "-", "--format", "jsonl", "--prefix", "h"];
    assert_eq!(kvclient(&server, &export).succeeded().stdout, format!("{fields}\n"));

    let home = folder();
    let ended = kvclient(&server, &["export", home.path().join("x.csv").to_str().unwrap()]);
    let advice = "a file named .jsonl or .rdb holds all keys";
    assert!(ended.code() == 1 && ended.stderr.contains(advice), "{ended:?}");
}

#[test]
fn a_truncated_or_invalid_key_keeps_the_old_value_and_also_fails_a_dry_run() {
    let server = Server::start(&["--sync", "never", "--max-value-bytes", "2000"]);
    let mut connection = Resp::connect(server.address());
    connection.words("RPUSH k old");
    let long = format!(r#"{{"key":"k","piece":2,"list":["{}"]}}"#, "x".repeat(2001));
    let falling = r#"{"key":"k","stream":[["5-1","f","v"],["4-1","f","w"],["6-1","f","x"]]}"#;
    for (lines, said) in [
        (&[FIRST][..], "line 1: key k is not complete"),
        (&[FIRST, &long], "line 1: the value has 2001 bytes"),
        (&[falling], "line 1: the ids of a stream must rise, but 4-1 follows 5-1"),
        (&[r#"{"key":"k","consumers":[["g","ann"]]}"#], "the stream has no group g"),
        (&[r#"{"key":"k","type":"hash","value":{"phone":null}}"#], "phone of hash: for the value"),
        (&[r#"{"key":"k","type":"list","value":["a",null]}"#], "not null; --as-strings"),
        (&[r#"{"key":"k","type":"zset","value":{"m":"high"}}"#], "for the score"),
        (&[r#"{"key":"k","type":"stream","value":[["*","f","v"]]}"#], "expected an id"),
        (&[r#"{"key":"k","type":"ReJSON-RL","value":[1e999]}"#], "number out of range"),
        (&[r#"{"key":"k","db":16,"value":"v"}"#], "db is no number from 0 to 15; --as-strings"),
    ] {
        for options in [&[][..], &["--dry-run"]] {
            let ended = import(&server, options, lines);
            assert!(ended.code() == 1 && ended.stderr.contains(said), "{said}: {ended:?}");
        }
        assert_eq!(connection.last_of("LRANGE k 0 -1"), "old");
    }
}
