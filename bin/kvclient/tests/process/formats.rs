//! Tests of CSV, TSV and JSON Lines as people, spreadsheets and programs save them. Each file is
//! either stored as intended, or refused with its line and the cause.

use crate::import::utf_16;
use crate::support::fake::{FakeServer, VERSION};
use crate::support::standalone::Standalone;
use crate::support::{Ran, run, run_with_input};

/// Imports text of a format from standard input.
fn import(server: &Standalone, format: &str, options: &[&str], text: &[u8]) -> Ran {
    let fixed = ["-s", &server.address, "import", "-", "--format", format];
    run_with_input(&[&fixed, options].concat(), text)
}

/// The entries that every valid variant of the test file must produce.
const EXPECTED_ENTRIES: [(&str, &str); 3] =
    [("a", "1"), ("city", "Zürich; am See, \"oben\""), ("two", "line 1\nline 2")];

/// Formats the entries as rows with `separator` and the line ending `end`, after the text `above`.
fn table(above: &str, separator: char, end: &str) -> String {
    let cell = |text: &str| format!("\"{}\"", text.replace('"', "\"\""));
    let rows = EXPECTED_ENTRIES.map(|(key, value)| format!("{key}{separator}{}{end}", cell(value)));
    format!("{above}key{separator}value{end}{}", rows.concat())
}

fn assert_expected_entries(server: &Standalone, ran: &Ran, name: &str) {
    assert_eq!(ran.code, 0, "{name}: {ran:?}");
    assert!(ran.stdout.starts_with("stored 3 records"), "{name}: {ran:?}");
    for (key, value) in EXPECTED_ENTRIES {
        assert_eq!(server.record(key.as_bytes()), Some(value.into()), "{name}: {key}");
    }
    assert_eq!(server.count(), EXPECTED_ENTRIES.len(), "{name}");
}

#[test]
fn json_lines_may_hold_collections_and_databases_and_a_dry_run_lists_them() {
    let server = Standalone::start();
    let lines = br#"{"key":"q","list":["x"],"more":true}
{"key":"q","piece":2.0,"list":["y"],"value":null,"set":null,"more":null}
{"database":"1","key":"b","string":"2"}
{"key":"a","value":"1"}"#;
    let ran = import(&server, "jsonl", &[], lines);
    assert_eq!((ran.code, ran.stdout.as_str()), (0, "stored 3 records\n"), "{ran:?}");
    assert_eq!((server.count(), server.number("LLEN q")), (2, 2));
    let shown = import(&server, "jsonl", &["--dry-run"], lines).stdout;
    assert!(shown.starts_with("q: a list\nb in database 1: a string\na = 1\n"), "{shown}");
}

#[test]
fn a_table_imports_the_same_with_any_encoding_separator_and_line_ending() {
    let server = Standalone::start();
    let plain = table("", ',', "\n");
    let json = EXPECTED_ENTRIES
        .map(|(key, value)| serde_json::json!({ "key": key, "value": value }).to_string());
    let json = json.join("\n");
    let marked = |text: &str| format!("\u{feff}{text}");
    let (latin, _, _) = encoding_rs::WINDOWS_1252.encode(&plain);
    for (name, format, options, bytes) in [
        ("plain", "csv", &[][..], plain.clone().into_bytes()),
        ("no last line end", "csv", &[], plain.trim_end().into()),
        ("byte-order mark", "csv", &[], marked(&plain).into()),
        ("UTF-16 LE", "csv", &[], utf_16(&marked(&plain), u16::to_le_bytes)),
        ("UTF-16 BE", "csv", &[], utf_16(&marked(&plain), u16::to_be_bytes)),
        ("UTF-16 without a mark", "csv", &[], utf_16(&plain, u16::to_le_bytes)),
        ("Windows-1252", "csv", &["--encoding", "windows-1252"], latin.into_owned()),
        ("CR LF", "csv", &[], table("", ',', "\r\n").into()),
        ("CR", "csv", &[], table("", ',', "\r").into()),
        ("semicolons", "csv", &[], table("", ';', "\r\n").into()),
        ("semicolons, announced", "csv", &[], table("sep=;\r\n", ';', "\r\n").into()),
        ("tabs", "csv", &[], table("", '\t', "\n").into()),
        ("tabs", "tsv", &[], table("", '\t', "\r\n").into()),
        ("blank rows", "csv", &[], table("\n,\n", ',', "\n\n,\n").into()),
        ("a title", "csv", &[], table("Customers,\n\n", ',', "\n").into()),
        ("capitals and spaces", "csv", &[], plain.replacen("key,value", " Key ,VALUE", 1).into()),
        (
            "other names",
            "csv",
            &["--key", "id", "--value", "v"],
            plain.replacen("key,value", "id,v", 1).into(),
        ),
        ("JSON", "jsonl", &[], json.clone().into()),
        ("JSON, CR LF and a mark", "jsonl", &[], marked(&json.replace('\n', "\r\n\r\n")).into()),
        ("JSON in UTF-16", "jsonl", &[], utf_16(&marked(&json), u16::to_le_bytes)),
        ("JSON, other names", "jsonl", &["--key", "id"], json.replace("\"key\"", "\"id\"").into()),
    ] {
        server.clear();
        let ran = import(&server, format, options, &bytes);
        assert_expected_entries(&server, &ran, name);
    }
}

#[test]
fn files_of_put_lines_are_imported_whatever_their_names() {
    let server = Standalone::start();
    let folder = tempfile::tempdir().unwrap();
    for name in ["old.csv", "old.tsv", "old.json"] {
        server.clear();
        let path = folder.path().join(name);
        std::fs::write(&path, "put a 1\nput b two, three\n").unwrap();
        let ran = run(&["-s", &server.address, "import", path.to_str().unwrap()]);
        assert_eq!(ran.code, 0, "{name}: {ran:?}");
        assert_eq!(server.record(b"b"), Some(b"two, three".to_vec()), "{name}");
    }
}

#[test]
fn input_that_could_be_stored_wrongly_is_refused_with_line_and_cause() {
    let server = Standalone::start();
    for (format, text, line, cause) in [
        ("csv", &b"a,1\nb,2\n"[..], 0, "no row in the first 20 names the columns key and value"),
        ("csv", b"put a 1\n", 0, "add --format put"),
        ("csv", b"{\"key\":\"a\",\"value\":\"1\"}\n", 0, "add --format jsonl"),
        ("tsv", b"key,value\na,1\n", 0, "no row"),
        ("csv", b"key,value,key\na,1,b\n", 0, "several columns are called key"),
        ("csv", b"key,value\na,1\nb,2, 3\n", 3, "the row has 3 cells, and the header 2"),
        ("csv", b"key,value\n\r\na,1\r\nb\r\n", 4, "the row has 1 cell, and the header 2"),
        ("csv", b"key,value\na,\"1\n2\"\nb,\"5\" nail\n", 4, "a quotation mark in the middle"),
        ("csv", b"key,value\ra,\"1\"\rb,\"2\" x\r", 3, "a quotation mark in the middle"),
        ("csv", b"key,value\na,1\nb,\"2\nc,3\n", 3, "is never closed"),
        ("csv", b"key,value\na,1\nb,\"2\nc,\"3\"\n", 3, "a quotation mark in the middle"),
        ("csv", b"key,value\na,1\nb,Z\xfcrich\n", 3, "--encoding windows-1252"),
        ("csv", b"key,value\na,1\n,2\n", 3, "the key is empty"),
        ("csv", b"key,value,written_as\na,1,\nb,2,utf-8\n", 3, "rename it if it is yours"),
        ("csv", b"key,value,written_as\na,1,\nb,=2,value:apostrophe\n", 3, "lost the apostrophe"),
        ("csv", b"key,value,expires_at\na,1,\nb,2,3600\n", 3, "3600 is no time"),
        ("csv", b"\r\n", 0, "the text is empty"),
        ("jsonl", b"{\"key\":\"a\",\"value\":\"1\"}\r{}\r", 1, "carriage returns alone"),
        ("jsonl", b"[{\"key\":\"a\"}]", 1, "a JSON array"),
        (
            "jsonl",
            b"{\"key\":\"a\",\"value\":\"1\"}\n{\"key\":\"b\"}\n",
            2,
            "has no value, but key",
        ),
        (
            "jsonl",
            b"{\"key\":\"a\",\"value\":\"1\"}\n{\"key\":\"b\",\"value\":null}\n",
            2,
            "value is null",
        ),
        (
            "jsonl",
            b"{\"key\":\"a\",\"value\":\"1\"}\n{\"key\":\"b\",\"value\":1,\"value\":2}\n",
            2,
            "value twice",
        ),
        (
            "jsonl",
            b"{\"key\":\"a\",\"value\":\"1\"}\n{\"key\":\"b\",\"value\":\"\\ud800\"}\n",
            2,
            "value: unexpected end of hex escape",
        ),
        (
            "jsonl",
            b"{\"key\":\"a\",\"value\":\"1\"}\n{\"key\":\"b\",\"value\":\"1\"\n",
            2,
            "not a JSON object",
        ),
        (
            "jsonl",
            b"{\"key\":\"a\",\"value\":\"1\"}\n{\"key\":{},\"value\":\"1\"}\n",
            2,
            "neither a string nor",
        ),
    ] {
        server.clear();
        let ran = import(&server, format, &[], text);
        let shown = text.escape_ascii();
        assert_eq!((ran.code, ran.stdout.as_str()), (1, ""), "{shown}: {ran:?}");
        assert!(ran.stderr.contains(cause), "{cause}: {shown}: {ran:?}");
        let place =
            if line == 0 { "kvclient: -: ".to_owned() } else { format!("kvclient: line {line}: ") };
        assert!(ran.stderr.starts_with(&place), "{shown}: {ran:?}");
        assert_eq!(server.count(), usize::from(line > 1), "{shown}: {ran:?}");
    }
}

#[test]
fn utf_16_that_is_cut_off_or_damaged_ends_the_import_before_its_line() {
    let server = Standalone::start();
    let text = utf_16("\u{feff}key,value\na,1\nb,two\n", u16::to_le_bytes);
    let mut damaged = text.clone();
    // Half of a surrogate pair, in the third line.
    let at = text.len() - 4;
    damaged[at..at + 2].copy_from_slice(&0xd800_u16.to_le_bytes());
    for bytes in [&text[..text.len() - 5], &damaged] {
        server.clear();
        let ran = import(&server, "csv", &[], bytes);
        assert_eq!(ran.code, 1, "{ran:?}");
        assert!(ran.stderr.contains("line 3 has bytes that are not UTF-16LE"), "{ran:?}");
        assert_eq!(server.record(b"b"), None);
    }
}

#[test]
fn an_export_is_imported_unchanged_in_every_format() {
    let old = Standalone::start();
    let new = Standalone::start();
    for (key, value) in [
        (&b"plain"[..], &b"text"[..]),
        (b"empty", b""),
        (b" ", b""),
        (b"formula", b"=1+1"),
        (b"=key", b"+41 44 123"),
        (b"-1", b"-1"),
        (b"@", b"'@"),
        (b"binary\0", b"\xff\xfe\0"),
        (b"\xff", b"x"),
        (b"quotes", b"\"a\" 'b'"),
        (b"\"", b"\""),
        (b"lines", b"\r\na\n\rb\r"),
        (b"spaces", b"  a\t"),
        (b"separators", b"a,b;c\td|e"),
        (b"#", b"\\n"),
        (b"\xef\xbb\xbfmark", b"\xef\xbb\xbf"),
        (b"base64", b"AAE="),
        (b"json", b"{\"a\":1}"),
    ] {
        old.insert(key, value);
    }
    for _ in 0..2_000 {
        let any = |len| -> Vec<u8> {
            let special = b"\"',;\t\r\n=+-@\\ \0{}a1\xef\xbb\xbf";
            std::iter::repeat_with(|| special[fastrand::usize(..special.len())]).take(len).collect()
        };
        old.insert(&any(fastrand::usize(1..8)), &any(fastrand::usize(..8)));
    }
    let folder = tempfile::tempdir().unwrap();
    for (name, format) in
        [("all.txt", "put"), ("all.csv", "csv"), ("all.tsv", "tsv"), ("all.jsonl", "jsonl")]
    {
        let path = folder.path().join(name);
        let file = path.to_str().unwrap();
        let ran = run(&["-s", &old.address, "export", file, "--format", format]);
        assert_eq!(ran.code, 0, "{name}: {ran:?}");
        new.clear();
        let ran = run(&["-s", &new.address, "import", file]);
        assert_eq!(ran.code, 0, "{name}: {ran:?}");
        assert_eq!(new.records(), old.records(), "{name}");
        if name == "all.csv" {
            let mut rows = csv::Reader::from_path(&path).unwrap();
            let is_formula = |cell: &[u8]| cell.starts_with(b"=") || cell.starts_with(b"@");
            let mut cells = rows
                .byte_records()
                .flat_map(|row| row.unwrap().iter().map(<[u8]>::to_vec).collect::<Vec<_>>());
            assert!(!cells.any(|cell| is_formula(&cell)));
        }
    }
}

#[test]
fn an_export_without_a_format_takes_it_from_the_file_name() {
    let server = Standalone::start();
    server.insert(b"a", b"1");
    let folder = tempfile::tempdir().unwrap();
    for (name, text) in
        [("all.txt", "put a 1\n"), ("all.csv", "key,value,written_as,expires_at\na,1,,\n")]
    {
        let path = folder.path().join(name);
        let file = path.to_str().unwrap();
        let ran = run(&["-s", &server.address, "export", file]);
        assert_eq!(ran.code, 0, "{ran:?}");
        assert_eq!(std::fs::read_to_string(&path).unwrap(), text, "{name}");
        let ran = run(&["-s", &server.address, "import", file]);
        assert_eq!((ran.code, ran.stdout.as_str()), (0, "stored 1 record\n"), "{ran:?}");
    }
}

#[test]
fn a_dry_run_shows_entries_and_every_bad_line_and_needs_no_server() {
    let text = b"key,value,color\na,1,red\nb,\"2\nc,\"3\"\nd,4,blue\ne\nf,5,\ng, 6,\n";
    let ran = run_with_input(&["-p", "1", "import", "-", "--format", "csv", "--dry-run"], text);
    assert_eq!(ran.code, 1, "{ran:?}");
    assert_eq!(
        ran.stdout,
        "a = 1\nd = 4\nf = 5\ng =  6\nan import would store 4 records, and refuse 2; nothing was stored\n"
    );
    for part in ["line 3: ", "line 6: ", "columns that were not stored: color", "line 8 has spaces"]
    {
        assert!(ran.stderr.contains(part), "{part}: {ran:?}");
    }
}

#[test]
fn a_failed_import_can_be_resumed_at_the_line_that_it_reports() {
    let text = "key,value\na,1\n\"b\n\",2\nfull,3\nc,4\n";
    let real = Standalone::start();
    let server = FakeServer::in_front_of(&real, VERSION);
    let words = ["-s", &server.address, "import", "-", "--format", "csv"];
    let ran = run_with_input(&words, text.as_bytes());
    assert!(ran.stderr.contains("; --from-line 5 continues there; the rest was not"), "{ran:?}");
    let words = [&words[..], &["--from-line", "5"]].concat();
    let ran = run_with_input(&words, text.replace("full", "free").as_bytes());
    assert_eq!((ran.code, ran.stdout.as_str()), (0, "stored 2 records\n"), "{ran:?}");
    assert_eq!(server.count(), 4);
}

#[test]
fn expiry_times_are_imported_and_expired_values_are_skipped() {
    let text =
        "key,value,expires_at\na,1,2999-01-01T00:00:00Z\nb,2,2001-01-01T00:00:00+01:00\nc,3,\n";
    let server = Standalone::start();
    let ran = import(&server, "csv", &[], text.as_bytes());
    assert_eq!(ran.code, 0, "{ran:?}");
    assert!(
        ran.stdout.contains("stored 2 records, left out 1 record whose time to live was over"),
        "{ran:?}"
    );
    assert!(server.number("TTL a") > 0 && server.number("TTL c") == -1);
    assert_eq!(server.record(b"b"), None);
}
