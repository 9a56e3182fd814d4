//! Tests of importing files of records as people, editors and spreadsheets save them. Each file is
//! either loaded as intended, or refused with the cause.

use std::io::Write as _;
use std::process::Stdio;
use std::time::Instant;

use crate::support::fake::{FakeServer, VERSION};
use crate::support::standalone::Standalone;
use crate::support::{PATIENCE, Ran, exit_code, kvclient, run_with_input};

fn import(server: &Standalone, text: &[u8]) -> Ran {
    run_with_input(&["-s", &server.address, "import", "-"], text)
}

/// Encodes text as UTF-16. `bytes` sets the byte order of each code unit.
pub(crate) fn utf_16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
    text.encode_utf16().flat_map(bytes).collect()
}

#[test]
fn any_bytes_that_were_exported_are_imported_exactly() {
    let (old, new) = (Standalone::start(), Standalone::start());
    let any = |len: usize| -> Vec<u8> {
        let special = b"\\\r\n\0 \"'#nrsx0\xef\xbb\xbf";
        let byte = || {
            if fastrand::bool() {
                fastrand::u8(..)
            } else {
                special[fastrand::usize(..special.len())]
            }
        };
        std::iter::repeat_with(byte).take(len).collect()
    };
    let records: Vec<_> =
        (0..3_000).map(|_| (any(fastrand::usize(1..12)), any(fastrand::usize(..12)))).collect();
    records.iter().for_each(|(key, value)| old.insert(key, value));
    let text = kvclient().args(["-s", &old.address, "export", "-"]).output().unwrap().stdout;
    let ran = import(&new, &text);
    assert_eq!(ran.code, 0, "{ran:?}");
    assert_eq!(new.count(), old.count());
    for (key, _) in records {
        assert_eq!(new.record(&key), old.record(&key), "{}", key.escape_ascii());
    }
}

#[test]
fn a_file_imports_the_same_with_any_line_ending() {
    let server = Standalone::start();
    for text in [
        "put a 1\nput b Zürich\n",
        "put a 1\nput b Zürich",
        "put a 1\r\nput b Zürich\r\n",
        "put a 1\r\nput b Zürich\r",
        "\u{feff}put a 1\r\n\r\nput b Zürich",
        "\u{feff}# two records\n\nput a 1\n\u{feff}put b Zürich\n  \n",
    ] {
        server.clear();
        let ran = import(&server, text.as_bytes());
        assert_eq!((ran.code, ran.stderr.as_str()), (0, ""), "{text:?}");
        assert!(ran.stdout.starts_with("stored 2 records"), "{text:?}: {ran:?}");
        assert_eq!(server.record(b"a"), Some(b"1".to_vec()), "{text:?}");
        assert_eq!(server.record(b"b"), Some("Zürich".into()), "{text:?}");
    }
}

#[test]
fn text_that_would_be_stored_wrong_is_refused_with_the_cause() {
    let server = Standalone::start();
    let text = "put a 1\nput b 2\n";
    for (bytes, line, cause) in [
        (text.replace('\n', "\r").into_bytes(), 1, "carriage returns alone"),
        (text.replace('\n', "\r\r\n").into_bytes(), 1, "a raw carriage return"),
        (b"put a 1\nput b 2\rx\n".to_vec(), 2, "column 8 is a raw carriage return"),
        (b"put a 1\nput b 2\0\n".to_vec(), 2, "column 8 is a raw zero byte"),
        (b"# one\rput b 2\n".to_vec(), 1, "carriage returns alone"),
        (b"put k\n".to_vec(), 1, "an empty value has a space before it"),
        (b"\"put k v\"\n".to_vec(), 1, r#"the line begins with "\"put""#),
        ("put\u{a0}k v\n".into(), 1, r#"the line begins with "put\xc2\xa0k""#),
    ] {
        server.clear();
        let ran = import(&server, &bytes);
        assert_eq!((ran.code, ran.stdout.as_str()), (1, ""), "{ran:?}");
        assert!(ran.stderr.starts_with(&format!("kvclient: line {line}: ")), "{ran:?}");
        assert!(ran.stderr.contains(cause), "{cause}: {ran:?}");
        assert_eq!(server.count(), line - 1, "{ran:?}");
        let stored =
            if line == 1 { "stored 0 records, 1 line bad" } else { "stored 1 record, 1 line bad" };
        assert!(ran.stderr.contains(stored), "{ran:?}");
    }
}

#[test]
fn pipelined_lines_that_are_refused_for_the_same_reason_are_reported_once() {
    let real = Standalone::start();
    let server = FakeServer::in_front_of(&real, VERSION);
    let text = "put full x\n".repeat(100);
    let ran = run_with_input(&["-s", &server.address, "import", "-"], text.as_bytes());
    assert_eq!(ran.code, 1);
    assert!(ran.stderr.starts_with("kvclient: line 1: "), "{ran:?}");
    assert!(ran.stderr.contains("stored 0 records, 100 lines bad or refused"), "{ran:?}");
    assert_eq!(ran.stderr.lines().count(), 2, "{ran:?}");
}

#[test]
fn ambiguous_lines_are_read_in_the_export_format_with_one_note_for_each_kind() {
    let server = Standalone::start();
    let text = [
        &br"put path D:\new\readme.txt"[..],
        br"put share D:\new",
        b"put \"two words\" \"a b\"",
        b"put name 'Ann'",
        b"put plain it's a \"word\"",
        b"put city Z\xfcrich",
        b"put binary \xfc\x01",
    ];
    let ran = import(&server, &text.join(&b'\n'));
    assert_eq!((ran.code, ran.stdout.as_str()), (0, "stored 7 records\n"), "{ran:?}");
    assert_eq!(server.record(b"path"), Some(b"D:\new\readme.txt".to_vec()));
    assert_eq!(server.record(b"\"two"), Some(b"words\" \"a b\"".to_vec()));
    let notes: Vec<&str> = ran.stderr.lines().collect();
    assert_eq!(notes.len(), 3, "{ran:?}");
    for (note, parts) in notes.into_iter().zip([
        [
            "2 lines (the first is line 1) have backslashes",
            r"\n a line feed, \r a carriage",
            r"D:\\new",
        ],
        ["2 lines (the first is line 3) have quotation marks", r#"key is "\"two")"#, r"two\swords"],
        ["line 6 has bytes that are not UTF-8", "stored as they are", "iconv"],
    ]) {
        assert!(note.starts_with(&format!("kvclient: note: {}", parts[0])), "{note}");
        assert!(parts.iter().all(|part| note.contains(part)), "{note}");
    }
}

#[test]
fn input_from_a_slow_program_is_stored_as_it_arrives() {
    let server = Standalone::start();
    let mut child = kvclient()
        .args(["-s", &server.address, "import", "-"])
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .spawn()
        .unwrap();
    let mut stdin = child.stdin.take().unwrap();
    for key in ["a", "b"] {
        stdin.write_all(format!("put {key} 1\nput ").as_bytes()).unwrap();
        let started_at = Instant::now();
        while server.record(key.as_bytes()).is_none() {
            assert!(started_at.elapsed() < PATIENCE, "{key} waits for more input");
            std::thread::yield_now();
        }
        stdin.write_all(b"rest v\n").unwrap();
    }
    drop(stdin);
    assert_eq!(exit_code(&mut child), 0);
    assert_eq!(server.count(), 3);
}

#[test]
fn a_pipe_accepts_a_byte_order_mark_but_refuses_utf_16_and_bare_carriage_returns() {
    for (text, code, said) in [
        ("\u{feff}put a 1\r\nget a".as_bytes().to_vec(), 0, "stored a\n1\n"),
        (b"put a 1\rput b 2\r".to_vec(), 2, "error: the lines end in carriage returns alone"),
        (utf_16("\u{feff}put a 1\n", u16::to_le_bytes), 2, "error: the text is UTF-16"),
    ] {
        let server = FakeServer::start();
        let ran = run_with_input(&["-s", &server.address], &text);
        assert_eq!(ran.code, code, "{ran:?}");
        assert!(ran.stdout.starts_with(said), "{ran:?}");
        assert_eq!(server.count(), usize::from(code == 0));
    }
}
