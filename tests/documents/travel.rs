//! Tests that JSON documents survive backups, exports, imports and migrations.

use std::fs;

use harness::addresses::Address;
use harness::resp::Resp;
use harness::{Server, Setup, eventually, folder, kvclient};

use super::{NO_SYNC, ask, ask_at, bulk};
use crate::operations::migrations::Running;

/// Returns the database, key and text of each test document.
fn documents() -> Vec<(u8, &'static str, String)> {
    vec![
        (0, "object", r#"{"z":18446744073709551615,"base64":"é\n","a":[0.1,1e-7]}"#.to_owned()),
        (0, "null", "null".to_owned()),
        (0, "deep", "[".repeat(128) + &"]".repeat(128)),
        (3, "string", "\"text\"".to_owned()),
        (3, "large", format!("[\"{}\"]", "v".repeat(3 << 20))),
    ]
}

fn store_all(server: &Server) {
    for (database, key, text) in documents() {
        assert_eq!(ask_at(server, &format!("SELECT {database} ; JSON.SET {key} $ {text}")), "+OK");
    }
    assert_eq!(ask_at(server, "EXPIREAT object 4000000000"), ":1");
}

fn assert_has_all(server: &Server) {
    for (database, key, text) in documents() {
        let found = ask_at(server, &format!("SELECT {database} ; JSON.GET {key}"));
        assert!(found == bulk(&text), "{key}: {found:.100}");
    }
    assert_eq!(ask_at(server, "EXPIRETIME object"), ":4000000000");
}

#[test]
fn documents_come_back_from_each_kind_of_backup_and_export() {
    let cluster = Setup::steady(3).with_servers(&NO_SYNC).start();
    let source = &cluster.servers[0];
    store_all(source);
    let home = folder();
    for (save, name, load) in [
        (&["backup", "--cluster"][..], "folders", &["restore", "--cluster"][..]),
        (&["backup", "--to"], "all.backup", &["restore", "--cluster"]),
        (&["export"], "all.jsonl", &["import"]),
        (&["export"], "all.rdb", &["import"]),
    ] {
        let path = home.path().join(name).display().to_string();
        kvclient(source, &[save, &[&path]].concat()).succeeded();
        if save[0] == "backup" {
            kvclient(source, &["verify", &path]).succeeded();
        }
        let target = Server::start(&NO_SYNC);
        if save[0] == "export" {
            assert_eq!(ask_at(&target, "RPUSH object replaced"), ":1");
        }
        kvclient(&target, &[load, &[&path]].concat()).succeeded();
        assert_has_all(&target);
    }
    let lines = fs::read_to_string(home.path().join("all.jsonl")).unwrap();
    assert!(lines.contains(r#"{"key":"object","json":{"z":18446744073709551615,"#));
}

#[test]
fn a_dump_may_contain_cbor_documents_and_an_unknown_encoding_gets_advice() {
    // Builds the dump record of a module's key: its name, the id of `ReJSON-RL` with the encoding's
    // version, and one string.
    let record = |name: u8, version: u8, bytes: &[u8]| {
        let id = [0x81, 0x45, 0xe2, 0x52, 0x38, 0xdf, 0x91, 0x2c, version];
        [&[7, 1, name][..], &id, &[5, bytes.len().try_into().unwrap()], bytes, &[0]].concat()
    };
    let cbor = b"\xa2\x61z\xd8\x40\x42\x01\x02\x61a\xf9\x3e\x00";
    let known = [record(b'a', 3, b"[3]"), record(b'b', 4, cbor)].concat();
    let unknown = [record(b'c', 5, cbor), record(b'd', 4, b"\xd8\x41\x40")].concat();
    let server = Server::start(&NO_SYNC);
    let home = folder();
    let path = home.path().join("dump.rdb");
    let import = |records: &[u8]| {
        // A checksum of zero means that the file has no checksum.
        fs::write(&path, [b"REDIS0012", records, b"\xff", &[0; 8]].concat()).unwrap();
        kvclient(&server, &["import", path.to_str().unwrap()])
    };

    import(&known).succeeded();
    assert_eq!(ask_at(&server, "JSON.GET a"), bulk("[3]"));
    assert_eq!(ask_at(&server, "JSON.GET b"), bulk(r#"{"z":[1,2],"a":1.5}"#));
    let ended = import(&unknown);
    let texts = ["2 keys of type ReJSON-RL", "cannot read their encoding", "--by-events"];
    assert!(ended.code() == 1 && texts.iter().all(|it| ended.stderr.contains(it)), "{ended:?}");
}

#[test]
fn an_invalid_document_in_a_file_leaves_the_old_value() {
    let server = Server::start(&NO_SYNC);
    assert_eq!(ask_at(&server, "SET k old"), "+OK");
    let home = folder();
    let path = home.path().join("bad.jsonl");
    fs::write(&path, "{\"key\":\"k\",\"json\":[1e999]}\n").unwrap();
    let ended = kvclient(&server, &["import", path.to_str().unwrap()]);
    assert!(ended.code() == 1 && ended.stderr.contains("number out of range"), "{ended:?}");
    assert_eq!(ask_at(&server, "GET k"), "$3 old");
}

#[test]
fn an_export_names_the_document_that_json_lines_cannot_hold() {
    let server = Server::start(&NO_SYNC);
    ask_at(&server, r#"JSON.SET odd $ {"$serde_json::private::RawValue":"1"}"#);
    let ended = kvclient(&server, &["export", "-", "--format", "jsonl"]);
    assert!(ended.code() == 1 && ended.stderr.contains("key odd"), "{ended:?}");
}

#[test]
fn a_scan_copies_documents_and_compare_ignores_only_the_order_of_members() {
    let [source, target] = [(); 2].map(|()| Server::start(&NO_SYNC));
    store_all(&source);
    let url = format!("redis://{}", source.address());
    kvclient(&target, &["import", &url]).succeeded();
    assert_has_all(&target);
    ask_at(&target, "JSON.DEL object $.z ; JSON.SET object $.z 18446744073709551615");
    kvclient(&target, &["compare", &url]).succeeded();
    ask_at(&target, "JSON.SET object $.z 18446744073709551614");
    let ended = kvclient(&target, &["compare", &url]);
    assert!(ended.code() == 1 && ended.stdout.contains("the ReJSON-RL differs"), "{ended:?}");
}

#[test]
fn a_rewind_from_a_history_brings_a_document_back() {
    let server = Server::start(&NO_SYNC);
    let address = Address::add(&server, &["shop", "--store"]);
    let connect = || -> Resp { address.connect_at(server.address()) };
    let home = folder();
    let past = home.path().join("past").display().to_string();
    let mut record = std::process::Command::new(harness::binaries::binary("kvclient"));
    record.args(["-s", &server.address().to_string(), "backup", "--to", &past]);
    let recorder = Running::start(record.args(["--follow", "--every", "1s"]));
    assert_eq!(ask(&mut connect(), "JSON.SET k $ [1] ; JSON.ARRAPPEND k . 2"), ":2");
    eventually("a moment has the document", || {
        let copy = Server::start(&NO_SYNC);
        kvclient(&copy, &["restore", "--cluster", &past]);
        kvclient(&copy, &["--app", "shop", "show", "k"]).stdout.contains("[1,2]")
    });
    recorder.stop();

    assert_eq!(ask(&mut connect(), "JSON.CLEAR k"), ":1");
    kvclient(&server, &["restore", "--cluster", &past, "--app", "shop", "--rewind", "--yes"])
        .succeeded();
    assert_eq!(ask(&mut connect(), "JSON.GET k"), "$5 [1,2]");
}
