//! Tests the dialects without escapes. A client must either send a request that the server parses
//! as intended, or refuse to send it. The client must also parse replies as intended.

use proptest::prelude::*;
use protocol::{Dialect, Limits, Reply, Request, Unsayable};

/// Generates arbitrary bytes, with a bias towards those that are special in the format.
fn bytes(len_min: usize, len_max: usize) -> impl Strategy<Value = Vec<u8>> {
    let special = prop::sample::select(&b"\\\n\r\0 nrs"[..]);
    let letter = prop::sample::select(&b"abcnul"[..]);
    prop::collection::vec(
        prop_oneof![special, letter.clone(), letter, any::<u8>()],
        len_min..=len_max,
    )
}

/// Generates a value. Sometimes it is `null`, which deletes the key in `toronto`.
fn value() -> impl Strategy<Value = Vec<u8>> {
    prop_oneof![8 => bytes(0, 12), 1 => Just(b"null".to_vec())]
}

/// Returns the request that a server of `dialect` parses from the bytes that a client sent.
fn parsed_by_server(dialect: Dialect, sent: &[u8]) -> Result<Request<'_>, protocol::Error<'_>> {
    let line = sent.strip_suffix(b"\n").unwrap_or(sent);
    let line = line.strip_suffix(b"\r").unwrap_or(line);
    Request::parse(line, dialect, &Limits::default())
}

proptest! {
    #[test]
    fn a_request_is_either_parsed_as_intended_or_not_sent(key in bytes(1, 8), value in value()) {
        let requests = [
            Request::Put { key: (&key).into(), value: (&value).into() },
            Request::Get { key: (&key).into() },
            Request::Delete { key: (&key).into() },
            Request::Backup { path: (&key).into() },
        ];
        for (dialect, request) in Dialect::ALL.iter().flat_map(|d| requests.iter().map(|r| (*d, r))) {
            let mut sent = Vec::new();
            match request.check_in(dialect) {
                Ok(()) => {
                    request.encode_in(dialect, &mut sent);
                    let parsed_by_server = parsed_by_server(dialect, &sent);
                    prop_assert_eq!(parsed_by_server.as_ref(), Ok(request), "{}", dialect);
                }
                Err(Unsayable { .. }) => {
                    prop_assert!(dialect != Dialect::Native);
                    prop_assert!(!request.is_same_everywhere());
                }
            }
            let mut native = Vec::new();
            request.encode_into(&mut native);
            if request.is_same_everywhere() {
                prop_assert_eq!(&sent, &native);
            }
        }
    }

    #[test]
    fn an_answer_is_read_with_the_key_that_was_asked_about(key in bytes(1, 8), value in value()) {
        prop_assume!(!key.contains(&b'\n') && !key.contains(&b'\r'));
        let none = || (&[][..]).into();
        let key = || (&key).into();
        let reason = || "the disk is full".into();
        for dialect in Dialect::ALL {
            for reply in [
                Reply::PutSuccess { key: key(), value: none() },
                Reply::PutError { key: key(), reason: reason() },
                Reply::PutUnknown { key: key(), reason: reason() },
                Reply::GetSuccess { key: key(), value: (&value).into() },
                Reply::GetNotFound { key: key() },
                Reply::GetError { key: key(), reason: reason() },
                Reply::DeleteSuccess { key: key(), value: none() },
                Reply::DeleteNotFound { key: key() },
                Reply::BackupSuccess { path: key(), file_count: 3, len: 4096 },
                Reply::BackupError { path: key(), reason: reason() },
                Reply::Error { what: reason() },
                Reply::Info { pairs: vec![("keys".into(), "7".into())] },
                Reply::WriteLock,
                Reply::Stopped,
            ] {
                let mut line = Vec::new();
                reply.encode_into(dialect, &mut line);
                let line = line.strip_suffix(b"\r\n").unwrap_or(&line);
                let found = Reply::parse_in(dialect, line, &key());
                match &found {
                    // The dialect cannot carry a value with a line end, so the server answers with
                    // an error.
                    Ok(Reply::GetError { reason, .. }) if reason.contains("line end") => {}
                    _ => prop_assert_eq!(found, Ok(reply), "{}", dialect),
                }
            }
        }
    }
}

#[test]
fn a_request_that_a_dialect_would_misread_is_not_sent() {
    let put = |key: &'static [u8], value: &'static [u8]| Request::Put {
        key: key.into(),
        value: value.into(),
    };
    for (request, toronto, tum) in [
        (put(b"k", b"D:\\new"), true, true),
        (put(b"a b", b"v"), false, false),
        (put(b"k", b"two\nlines"), false, false),
        (put(b"k", b"null"), false, true),
        (put(b"k", b""), false, true),
        (Request::Get { key: b"a b"[..].into() }, true, true),
        (Request::Scan { cursor: None, count: 1 }, false, false),
        (Request::Read { key: b"k"[..].into() }, false, false),
        (Request::Ecs, true, true),
    ] {
        for (dialect, is_said) in [(Dialect::Toronto, toronto), (Dialect::Tum, tum)] {
            let said = request.check_in(dialect);
            assert_eq!(said.is_ok(), is_said, "{dialect}: {request:?}");
        }
    }
    let error = put(b"a b", b"v").check_in(Dialect::Tum).unwrap_err();
    assert_eq!(error.to_string(), "its dialect tum has no way to put a key with a space in it");
}
