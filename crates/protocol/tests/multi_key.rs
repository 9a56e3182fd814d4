//! Tests the multi-key requests `txn` and `snapshot`, and their replies.

use protocol::{
    CLAUSE_COUNT_MAX, Change, Dialect, Expected, Limits, MultiKeyError, MultiKeyReply, Request,
    Snapshot, Transaction,
};

const LIMITS: Limits = Limits { key_len_max: 8, value_len_max: 16 };

/// Returns why a line is invalid, if it is.
fn error(line: &str) -> Option<MultiKeyError> {
    match Transaction::parse(line.as_bytes(), Dialect::Native, &LIMITS) {
        Some(parsed) => parsed.err(),
        None => Snapshot::parse(line.as_bytes(), Dialect::Native, &LIMITS).unwrap().err(),
    }
}

#[test]
fn a_multi_key_request_round_trips_as_one_line_that_an_older_server_rejects() {
    for value in [&b""[..], b" ", b"put", b"\nput k v\n", b"\\s\r\0\xff"] {
        let mut sent = Transaction::default();
        sent.id = Some((u64::MAX, 0));
        let states = [Expected::Absent, Expected::Present, Expected::Version(7)];
        sent.conditions = states.map(|state| (b"a b\n".into(), state)).into();
        let put = |ttl_ms| Change::put(b"id=1:1".into(), value.into(), ttl_ms);
        sent.changes = vec![put(Some(1)), Change::delete(b"if".into()), put(None)];
        let mut out = Vec::new();
        sent.encode_into(&mut out);
        let line = out.strip_suffix(b"\n").unwrap();
        assert!(!line.contains(&b'\n') && !line.contains(&b'\r'));
        assert_eq!(Transaction::parse(line, Dialect::Native, &LIMITS), Some(Ok(sent)));
        assert!(Dialect::ALL.iter().all(|it| Request::parse(line, *it, &LIMITS).is_err()));
    }
    let (sent, mut out) = (Snapshot::of(vec![b"a b".into(), b"\n".into()]), Vec::new());
    sent.encode_into(&mut out);
    assert_eq!(out, b"snapshot a\\sb \\n\n");
    assert_eq!(Snapshot::parse(out.trim_ascii_end(), Dialect::Native, &LIMITS), Some(Ok(sent)));
}

#[test]
fn an_invalid_line_is_rejected_with_its_fault() {
    for (line, expected) in [
        ("txn", "argument missing at column 4"),
        ("txn id=1:2", "argument missing at column 11"),
        ("txn id=1 put k v", "bad number at column 8"),
        ("txn put k v id=1:2", "bad option at column 13"),
        ("txn put k", "argument missing at column 10"),
        ("txn put k two words", "unexpected text at column 15"),
        ("txn put k v ", "unexpected text at column 13"),
        ("txn put  v", "key missing at column 9"),
        ("txn put k \\q", "bad escape at column 11"),
        ("txn ttl=0 put k v", "bad number at column 9"),
        ("txn ttl=1 delete k", "bad option at column 11"),
        ("txn if k there", "bad number at column 10"),
        ("txn delete 123456789", "key too long: 9 bytes, the limit is 8"),
        ("txn put k 12345678901234567", "value too long: 17 bytes, the limit is 16"),
        ("snapshot", "key missing at column 9"),
        ("SNAPSHOT a  b", "key missing at column 12"),
    ] {
        assert_eq!(error(line).map(|it| it.to_string()).as_deref(), Some(expected), "{line}");
    }
}

#[test]
fn the_number_of_clauses_and_keys_is_limited() {
    for (verb, clause) in [("txn", " delete k"), ("snapshot", " k")] {
        let line = verb.to_owned() + &clause.repeat(CLAUSE_COUNT_MAX);
        assert_eq!((error(&line), error(&(line + clause))), (None, Some(MultiKeyError::TooMany)));
    }
}

#[test]
fn replies_are_written_as_they_are_read() {
    for line in [
        "txn_success",
        "txn_error condition failed a\\sb absent",
        "txn_error condition failed k 7",
        "txn_error disk full",
        "txn_unknown servers failed",
        "snapshot_item k absent",
        "snapshot_item k 7 ",
        "snapshot_item k 7 absent and\\nmore",
        "snapshot_success 2",
        "snapshot_error too many keys",
    ] {
        let mut out = Vec::new();
        MultiKeyReply::parse(line.as_bytes()).unwrap().encode_into(&mut out);
        assert_eq!(String::from_utf8_lossy(&out), format!("{line}\r\n"));
    }
    for line in ["txn_success ", "snapshot_item k 7", "snapshot_item k absent v", "pong", ""] {
        assert_eq!(MultiKeyReply::parse(line.as_bytes()), None, "{line}");
    }
}
