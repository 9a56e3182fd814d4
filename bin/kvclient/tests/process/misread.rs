//! Tests of files that are easy to misread. Each is either stored as intended, with a note on what
//! was assumed, or refused with advice.

use std::io::Write as _;

use crate::import::utf_16;
use crate::support::standalone::Standalone;
use crate::support::{Ran, run};

/// Empties the server, and imports a file. `words` holds the file's name and the options. Also
/// returns the stored entries as `key=value`.
fn import(server: &Standalone, words: &str, bytes: &[u8]) -> (Ran, String) {
    server.clear();
    let folder = tempfile::tempdir().unwrap();
    let mut words = words.split(' ');
    let path = folder.path().join(words.next().unwrap());
    std::fs::write(&path, bytes).unwrap();
    let fixed = ["-s", &server.address, "import", path.to_str().unwrap()];
    let ran = run(&fixed.into_iter().chain(words).collect::<Vec<_>>());
    let entries = server.records().into_iter();
    let entries = entries.map(|(key, value)| String::from_utf8([key, value].join(&b'=')).unwrap());
    (ran, entries.collect::<Vec<_>>().join(" "))
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut packer = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    packer.write_all(bytes).unwrap();
    packer.finish().unwrap()
}

/// Checks the import of a file in three forms: unchanged, in UTF-16, and compressed.
fn check(server: &Standalone, words: &str, text: &str, code: i32, stored: &str, said: &str) {
    let (name, options) = words.split_at(words.find(' ').unwrap_or(words.len()));
    for (words, bytes) in [
        (words.to_owned(), text.as_bytes().to_vec()),
        (words.to_owned(), utf_16(&format!("\u{feff}{text}"), u16::to_le_bytes)),
        (format!("{name}.gz{options}"), gzip(text.as_bytes())),
    ] {
        let (ran, found) = import(server, &words, &bytes);
        assert_eq!((ran.code, found.as_str()), (code, stored), "{words}: {text:?}: {ran:?}");
        assert!(
            ran.stderr.contains(said) && ran.stderr.is_empty() == said.is_empty(),
            "{words}: {text:?}: {ran:?}"
        );
    }
}

#[test]
fn an_unambiguous_file_is_stored_without_a_note() {
    let server = Standalone::start();
    for (words, text, stored) in [
        ("x.csv", "put a 1\nput cols id,key,value\nput z 1,2,3\n", "a=1 cols=id,key,value z=1,2,3"),
        ("x.csv", "put cols id,key,value\nput z 1,2,3\n", "cols=id,key,value z=1,2,3"),
        ("x.json", "\n# ours\nput a 1\n", "a=1"),
        ("x.tsv", "key\tvalue\nu1\t{\"name\":\"Ann\"}\n", "u1={\"name\":\"Ann\"}"),
        ("x.csv", "key,value\nnail,5\" long\n", "nail=5\" long"),
        ("x.txt", "key\tvalue\na\t1\n", "a=1"),
        ("x.tsv", "key,value\na,1\n", "a=1"),
        ("x.txt", "{\"key\":\"a\",\"value\":\"1\"}\n", "a=1"),
        ("x.csv", "key,value,,\na,1\n", "a=1"),
        ("x.csv", "key,value,written_as\nkey,value,\n", "key=value"),
        ("x.tsv --no-quotes", "key\tvalue\na\t\"\nb\tx\nc\t\"\n", "a=\" b=x c=\""),
        ("x.csv --no-header --delimiter :", "key:value\n", "key=value"),
    ] {
        check(&server, words, text, 0, stored, "");
    }
}

#[test]
fn an_assumption_is_reported_with_the_option_that_overrides_it() {
    let server = Standalone::start();
    let own = "id,name,expires_at\n1,Ann,2020-01-01T00:00:00Z\n2,Bob,2099-01-01\n";
    for (words, text, stored, said) in [
        ("x.tsv", "key\tvalue\na\t\"\nb\tx\nc\t\"\n", "a=\nb\tx\nc\t", "--no-quotes"),
        ("x.csv", "key,value\na,\"\nb,x\nc,\"\n", "a=\nb,x\nc,", "--no-quotes"),
        ("x.csv", "key,value\n7,Ann\n7,Bob\n", "7=Bob", "1 record replaced"),
        ("x", "put 7 Ann\nput 7 Bob\n", "7=Bob", "1 record replaced"),
        ("x.csv", "key,value\na,1\nkey,value\nb,2\n", "a=1 b=2", "line 3 has the header again"),
        ("x.csv", "key,value\na,1\n\u{feff}\"Value\",Key\n2,b\n", "a=1 b=2", "the header again"),
        ("x.csv", "key,value,color\na,1\n", "a=1", "line 2 has fewer cells"),
        (
            "x.csv --key 1 --value 2",
            "city,Bern\nname,Ann\n",
            "city=Bern name=Ann",
            "all rows were read",
        ),
        ("x.txt --no-header", "a;1,5\nb;2,5\n", "a=1,5 b=2,5", "separated by ';'"),
        ("x.csv --key id --value name", own, "1=Ann 2=Bob", "--expires-at expires_at"),
        (
            "x.csv --key id --value name --expires-at expires_at",
            own,
            "2=Bob",
            "line 3 has a time without an offset",
        ),
        (
            "x.csv --key id --value name --ignore-expiry",
            own,
            "1=Ann 2=Bob",
            "not stored: expires_at",
        ),
        (
            "x.jsonl",
            r#"{"key":"a","value":"x","ttl":60}"#,
            "a=x",
            "fields that were not stored: ttl",
        ),
        ("x.jsonl", r#"{"key":"a","value":"x","expires_at":"2020-01-01"}"#, "", "--ignore-expiry"),
        (
            "x.jsonl --ignore-expiry",
            r#"{"key":"a","value":"x","expires_at":7}"#,
            "a=x",
            "not stored: expires_at",
        ),
    ] {
        check(&server, words, text, 0, stored, said);
    }
}

#[test]
fn an_unreadable_file_is_refused_with_advice() {
    let server = Standalone::start();
    for (words, text, stored, said) in [
        ("x.csv", "key,color,value,size\na,1,2\n", "", "line 2: the row has 3 cells"),
        (
            "x.csv",
            "key,value,written_as,expires_at\na,1,,\nb,AAECAwQF",
            "a=1",
            "line 3: the row has 2 cells",
        ),
        (
            "x.csv",
            "key,value,written_as\na,1,\nb,AAEC,",
            "a=1",
            "line 3: the last row of an export",
        ),
        ("x.csv", "city,Bern\nname,Ann\n", "", "--no-header --key 1 --value 2"),
        ("x.json", "{\n \"a\": \"1\",\n \"b\": \"2\"\n}\n", "", "jq -c 'to_entries[]'"),
        ("x.json", "{\"a\":\"1\"}", "", "jq -c 'to_entries[]'"),
    ] {
        check(&server, words, text, 1, stored, said);
    }
    let whole = gzip(b"put a 1\nput b 2");
    for (bytes, said) in [
        (&b"REDIS0010\xfa"[..], "the dump is cut off (at byte 10); nothing was stored"),
        (&gzip(b"REDIS0079\xfa"), "import redis://"),
        (b"PK\x03\x04", "save it as CSV"),
        (&whole[..whole.len() - 4], "the gzip data is cut off"),
    ] {
        let (ran, stored) = import(&server, "dump", bytes);
        assert!(ran.code == 1 && ran.stderr.contains(said) && !stored.contains('b'), "{ran:?}");
    }
}
