//! Parses one line of a file of `put` lines, as `export` writes it, and detects lines whose author
//! may have meant something else.
//!
//! | line | meaning |
//! |---|---|
//! | `put <key> <value>` | a record; escapes are those of the protocol |
//! | blank, or begins with `#` | skipped |
//! | contains a raw carriage return or zero byte | refused: `export` writes `\r` and `\0` |
//!
//! People also write such files by hand. They may mean something else by the backslash in `D:\new`,
//! by quotation marks around words, or by letters in another encoding. All lines are parsed as if
//! `export` had written them. [`Readings`] counts the ambiguous lines, so that an import can
//! explain how to write the other meaning.

use std::borrow::Cow;

use protocol::{Dialect, Limits, Request};

use terminal::lines::{self, LineCount};
use terminal::show;

/// The escapes, and their meanings.
const ESCAPES: [(u8, &str); 6] = [
    (b'n', r"\n a line feed"),
    (b'r', r"\r a carriage return"),
    (b'0', r"\0 a zero byte"),
    (b's', r"\s a space"),
    (b'x', r"\xHH the byte with that number"),
    (b'\\', r"\\ one backslash"),
];

/// How many bytes of an unknown first word are shown.
const WORD_LEN_MAX: usize = 24;

/// A key and its value.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Record<'l> {
    pub(crate) key: Cow<'l, [u8]>,
    pub(crate) value: Cow<'l, [u8]>,
}

/// Parses a line without its line end. Returns `None` if there is nothing to store.
pub(crate) fn parse<'l>(line: &'l [u8], limits: &Limits) -> Result<Option<Record<'l>>, String> {
    if line.trim_ascii().is_empty() {
        return Ok(None);
    }
    // Check this before skipping comments. If lines end in CR alone, a comment would hide all lines
    // after it.
    if lines::is_ended_by_cr(line, |verb| verb.eq_ignore_ascii_case(b"put")) {
        return Err(lines::ENDED_BY_CR.to_owned());
    }
    for (byte, what) in
        [(b'\r', r"carriage return; a file has \r"), (0, r"zero byte; a file has \0")]
    {
        if line.contains(&byte) {
            let column =
                line.split(|&other| other == byte).next().map_or(1, |before| before.len() + 1);
            return Err(format!("column {column} is a raw {what} in its place"));
        }
    }
    if line.starts_with(b"#") {
        return Ok(None);
    }
    if protocol::peek(line).is_none() {
        let word = line.split(|&byte| byte == b' ').next().unwrap_or(line);
        let begin = show::value(word.get(..WORD_LEN_MAX).unwrap_or(word));
        return Err(format!("not a put: the line begins with {begin}"));
    }
    match Request::parse(line, Dialect::Native, limits) {
        Ok(Request::Put { key, value }) => Ok(Some(Record { key, value })),
        Ok(Request::Delete { .. }) => {
            Err("not a put with a value; an empty value has a space before it".to_owned())
        }
        Ok(_) => Err("not a put with a value".to_owned()),
        Err(error) => Err(error.to_string()),
    }
}

/// Counts the lines whose author may have meant something else.
#[derive(Debug, Default)]
pub(crate) struct Readings {
    escaped: LineCount,
    /// Which of the [`ESCAPES`] occurred.
    escapes: [bool; ESCAPES.len()],
    quoted: LineCount,
    /// The key of the first line with quotation marks, as it was parsed.
    quoted_key: String,
    foreign: LineCount,
}

impl Readings {
    /// Checks a line that was parsed as `record`.
    pub(crate) fn note(&mut self, number: u64, line: &[u8], record: &Record<'_>) {
        if line.contains(&b'\\') {
            self.escaped.add(number);
            let mut rest = line;
            while let Some(at) = rest.iter().position(|&byte| byte == b'\\') {
                let letter = rest.get(at.saturating_add(1));
                for (was_seen, (known, _)) in self.escapes.iter_mut().zip(ESCAPES) {
                    *was_seen |= letter == Some(&known);
                }
                rest = rest.get(at.saturating_add(2)..).unwrap_or_default();
            }
        }
        if is_quoted(record) {
            if self.quoted.count == 0 {
                self.quoted_key = show::key(&record.key);
            }
            self.quoted.add(number);
        }
        if is_foreign(line) {
            self.foreign.add(number);
        }
    }

    /// Returns notes for the user, one line each.
    pub(crate) fn notes(&self) -> Vec<String> {
        let mut notes = Vec::new();
        if self.escaped.count > 0 {
            let seen = self.escapes.iter().zip(ESCAPES).filter(|(was_seen, _)| **was_seen);
            let seen: Vec<&str> = seen.map(|(_, (_, meaning))| meaning).collect();
            notes.push(format!(
                r"{} backslashes, read as `export` writes them: {}. Where a backslash itself is meant, write \\, as in put path D:\\new",
                self.escaped,
                seen.join(", ")
            ));
        }
        if self.quoted.count > 0 {
            notes.push(format!(
                r"{} quotation marks, which were stored as part of the key or value (the first key is {}). Where they only hold words together, leave them out and write \s for a space in a key, as in put two\swords a b",
                self.quoted, self.quoted_key
            ));
        }
        if self.foreign.count > 0 {
            notes.push(format!(
                "{} bytes that are not UTF-8, which were stored as they are. If it is text of another encoding, convert the \
                 file first, for example with iconv -f WINDOWS-1252 -t UTF-8",
                self.foreign
            ));
        }
        notes
    }
}

/// Returns whether the key begins with a quotation mark, or the value is enclosed in quotation
/// marks.
fn is_quoted(record: &Record<'_>) -> bool {
    let is_enclosed_in =
        |mark: u8| matches!(&*record.value, [first, .., last] if *first == mark && *last == mark);
    record.key.starts_with(b"\"")
        || record.key.starts_with(b"'")
        || is_enclosed_in(b'"')
        || is_enclosed_in(b'\'')
}

/// Returns whether a line looks like text in an encoding other than UTF-8: it is invalid UTF-8, and
/// has none of the bytes that only binary values have.
fn is_foreign(line: &[u8]) -> bool {
    std::str::from_utf8(line).is_err()
        && !line.iter().any(|&byte| byte == b'\\' || byte.is_ascii_control() && byte != b'\t')
}
