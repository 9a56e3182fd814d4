//! Checks the sample sessions in the manual's pages on the line protocol against what this crate
//! reads and writes.
//!
//! In a code block of those pages, each line is a request or a reply. A native reply must encode to
//! exactly the documented line. An invalid request must be followed by exactly the error line that
//! this crate writes for it. Values and outcomes depend on the server, so they are not checked
//! here.

use protocol::{Dialect, Error, Limits, MultiKeyReply, Reply, Request};

const DOCUMENT: &str = concat!(
    include_str!("../../../docs/reference/line-protocol.md"),
    include_str!("../../../docs/reference/line-operations.md"),
    include_str!("../../../docs/reference/info.md"),
    include_str!("../../../docs/reference/line-dialects.md"),
);

/// Returns the lines of each sample session in the pages, with the session's dialect.
fn sessions() -> Vec<(Dialect, Vec<String>)> {
    let mut dialect = Dialect::Native;
    let mut sessions = Vec::new();
    for (index, part) in DOCUMENT.split("```").enumerate() {
        if index % 2 == 0 {
            dialect = match part.trim_end().lines().last() {
                Some("A session in `toronto`:") => Dialect::Toronto,
                Some("and the same in `tum`:") => Dialect::Tum,
                _ => Dialect::Native,
            };
        } else {
            let lines = part.lines().map(|line| line.replace('␠', " "));
            let is_session = |line: &String| {
                !line.is_empty()
                    && !line.starts_with("$ ")
                    && !line.contains('…')
                    && !line.starts_with("Connection to")
            };
            sessions.push((dialect, lines.filter(is_session).collect()));
        }
    }
    sessions
}

fn is_reply(line: &str, dialect: Dialect) -> bool {
    match dialect {
        Dialect::Native | Dialect::Tum => Reply::parse(line.as_bytes()).is_ok(),
        Dialect::Toronto => {
            let word = line.split(' ').next().unwrap_or_default();
            word.contains('_') && word == word.to_uppercase() || word == "FAILED"
        }
    }
}

fn refusal(error: &Error<'_>, dialect: Dialect) -> String {
    let mut out = Vec::new();
    error.encode_into(dialect, &mut out);
    String::from_utf8_lossy(&out).trim_end().to_owned()
}

#[test]
fn the_manuals_sample_sessions_match_the_parser_and_the_encoder() {
    let mut checked_count = 0;
    for (dialect, lines) in sessions() {
        for (index, line) in lines.iter().enumerate() {
            checked_count += 1;
            if let Some(reply) = MultiKeyReply::parse(line.as_bytes()) {
                let mut out = Vec::new();
                reply.encode_into(&mut out);
                assert_eq!(String::from_utf8_lossy(&out), format!("{line}\r\n"));
            } else if is_reply(line, dialect) {
                if dialect == Dialect::Native {
                    let mut out = Vec::new();
                    Reply::parse(line.as_bytes()).unwrap().encode_into(dialect, &mut out);
                    assert_eq!(String::from_utf8_lossy(&out), format!("{line}\r\n"));
                }
            } else if let Err(error) = Request::parse(line.as_bytes(), dialect, &Limits::default())
            {
                let answer = lines.get(index + 1);
                assert_eq!(answer, Some(&refusal(&error, dialect)), "to {line:?} in {dialect}");
            }
        }
    }
    assert!(
        checked_count > 40,
        "only {checked_count} lines found: has the document changed its form?"
    );
}

#[test]
fn every_fault_of_a_line_is_in_the_document() {
    for line in ["", "hello", "get", "scan -", "info ", "put k \\q", "scan - 0", "with a= put k v"]
    {
        let error =
            Request::parse(line.as_bytes(), Dialect::Native, &Limits::default()).unwrap_err();
        let text = error.to_string();
        let (what, _) = text.split_once(" at column").unwrap();
        assert!(DOCUMENT.contains(&format!("`{what}`")), "{what}");
    }
}
