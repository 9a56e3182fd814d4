//! Splits a typed line into words. A word is the typed text, unchanged. `'…'` and `"…"` allow spaces in a word, and `"…"` has
//! escapes for bytes that cannot be typed.
//!
//! | typed | meaning |
//! |---|---|
//! | `user:1` | these six bytes; a backslash is a backslash |
//! | `"two words"`, `'two words'` | a word with a space in it |
//! | `"\n \r \0 \xHH \\ \""` | LF, CR, NUL, any byte, a backslash, a quotation mark |
//!
//! A word ends at a space. The *rest* of a line is used unchanged, including spaces, so that a
//! value need not be quoted. Only a rest that begins with a quotation mark is read as a quoted
//! word, and nothing may follow the closing `"`.
//!
//! A `'` can also be an apostrophe. It counts as text unless the closing `'` stands at the end of
//! the word or of the rest (`'tis`, `rock 'n' roll`). Errors name the column, counted in characters
//! from 1.

use std::borrow::Cow;

/// An error in a quoted word.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WordError {
    /// The position of the error, in bytes of the text that was read.
    offset: usize,
    what: &'static str,
}

/// The error message for a backslash that is followed by an unknown character.
const UNKNOWN_ESCAPE: &str = r#"unknown escape; known are \n \r \0 \xHH \\ \""#;

/// The error message for text that follows a closing quotation mark.
const TRAILING: &str = r#"text after the closing quotation mark; inside a word it is written \""#;

impl WordError {
    /// Shifts the error's position by `offset` bytes. Use this if the parsed text begins at
    /// `offset` in a longer text.
    #[must_use]
    pub fn moved_by(self, offset: usize) -> Self {
        Self { offset: self.offset.saturating_add(offset), ..self }
    }

    /// Returns the message, with the column in `line`.
    pub fn in_line(self, line: &[u8]) -> String {
        let before = line.get(..self.offset).unwrap_or(line);
        let column = String::from_utf8_lossy(before).chars().count().saturating_add(1);
        format!("column {column}: {}", self.what)
    }
}

/// A word, and the text after it.
#[derive(Debug, PartialEq, Eq)]
pub struct Split<'t> {
    /// The word, with its escapes replaced.
    pub word: Cow<'t, [u8]>,
    /// The text after the word and one space, or `None` if the text ends with the word.
    pub rest: Option<&'t [u8]>,
}

/// Splits the first word off `text`, which must begin with that word.
pub fn split_word(text: &[u8]) -> Result<Split<'_>, WordError> {
    match split_single_quoted(text) {
        Some((word, [])) => return Ok(Split { word: word.into(), rest: None }),
        Some((word, [b' ', rest @ ..])) => {
            return Ok(Split { word: word.into(), rest: Some(rest) });
        }
        _ => {}
    }
    if !text.starts_with(b"\"") {
        let mut parts = text.splitn(2, |&byte| byte == b' ');
        let word = Cow::Borrowed(parts.next().unwrap_or_default());
        return Ok(Split { word, rest: parts.next() });
    }
    let (word, len) = unquote(text)?;
    let word = Cow::Owned(word);
    match text.get(len..).unwrap_or_default() {
        [] => Ok(Split { word, rest: None }),
        [b' ', rest @ ..] => Ok(Split { word, rest: Some(rest) }),
        _ => Err(WordError { offset: len, what: TRAILING }),
    }
}

/// Returns the rest of a line as a value: unchanged, or unquoted.
pub fn value(rest: &[u8]) -> Result<Cow<'_, [u8]>, WordError> {
    if let Some((word, behind)) = split_single_quoted(rest)
        && behind.trim_ascii().is_empty()
    {
        return Ok(Cow::Borrowed(word));
    }
    if !rest.starts_with(b"\"") {
        return Ok(Cow::Borrowed(rest));
    }
    let (word, len) = unquote(rest)?;
    if len < rest.len() {
        return Err(WordError { offset: len, what: TRAILING });
    }
    Ok(Cow::Owned(word))
}

/// Splits a single-quoted word off the start of `text`. Returns the text between the two `'`, and
/// the text after the closing one.
fn split_single_quoted(text: &[u8]) -> Option<(&[u8], &[u8])> {
    let inner = text.strip_prefix(b"'")?;
    let (word, rest) = inner.split_at_checked(inner.iter().position(|&byte| byte == b'\'')?)?;
    Some((word, rest.strip_prefix(b"'")?))
}

/// Parses the double-quoted word at the start of `text`. Returns the word, and its length in `text`
/// including both quotation marks.
fn unquote(text: &[u8]) -> Result<(Vec<u8>, usize), WordError> {
    let mut word = Vec::with_capacity(text.len());
    let mut offset = 1;
    loop {
        let left = text.get(offset..).unwrap_or_default();
        let (byte, len) = match left {
            [] => {
                return Err(WordError { offset: 0, what: "the quotation mark is never closed" });
            }
            [b'"', ..] => return Ok((word, offset.saturating_add(1))),
            [b'\\', escape @ ..] => {
                unescape(escape).ok_or(WordError { offset, what: UNKNOWN_ESCAPE })?
            }
            [byte, ..] => (*byte, 1),
        };
        word.push(byte);
        offset = offset.saturating_add(len);
    }
}

/// Decodes `escape`, the text after a backslash. Returns the byte, and the length of the escape
/// including the backslash.
fn unescape(escape: &[u8]) -> Option<(u8, usize)> {
    match escape {
        [b'n', ..] => Some((b'\n', 2)),
        [b'r', ..] => Some((b'\r', 2)),
        [b'0', ..] => Some((0, 2)),
        [byte @ (b'\\' | b'"'), ..] => Some((*byte, 2)),
        [b'x', high, low, ..] => {
            let digit = |byte: u8| char::from(byte).to_digit(16);
            let byte = digit(*high)?.checked_mul(16)?.checked_add(digit(*low)?)?;
            Some((u8::try_from(byte).ok()?, 4))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_word_ends_at_a_space_and_an_unquoted_backslash_is_literal() {
        for (text, word, rest) in [
            ("k v w", "k", Some("v w")),
            ("k", "k", None),
            ("k ", "k", Some("")),
            ("k  v", "k", Some(" v")),
            (r"a\nb", r"a\nb", None),
            (r#"a"b c"#, r#"a"b"#, Some("c")),
            (r"'a \n' b", r"a \n", Some("b")),
            ("'a b'", "a b", None),
            ("'' v", "", Some("v")),
            ("'tis a 'b'", "'tis", Some("a 'b'")),
            ("'a'b c", "'a'b", Some("c")),
            ("", "", None),
        ] {
            let split = split_word(text.as_bytes()).unwrap();
            assert_eq!((&*split.word, split.rest), (word.as_bytes(), rest.map(str::as_bytes)));
        }
    }

    #[test]
    fn a_quoted_word_may_hold_any_byte() {
        let split = split_word(br#""a b\n\r\0\x7F\xfe\\\"" rest"#).unwrap();
        assert_eq!(&*split.word, b"a b\n\r\0\x7f\xfe\\\"");
        assert_eq!(split.rest, Some(&b"rest"[..]));
        assert_eq!(&*split_word(b"\"\"").unwrap().word, b"");
    }

    #[test]
    fn a_value_is_the_unchanged_rest_of_the_line_or_one_quoted_word() {
        for (rest, expected) in [
            ("a  b ", "a  b "),
            ("", ""),
            (r#"say "hi""#, r#"say "hi""#),
            (r#""""#, ""),
            (r#""a b""#, "a b"),
            (r"'a \n \ b'", r"a \n \ b"),
            ("''", ""),
            ("'a b' ", "a b"),
            ("it's fine", "it's fine"),
            ("'tis fine", "'tis fine"),
            ("'n' roll", "'n' roll"),
            ("'a' or 'b'", "'a' or 'b'"),
            ("'", "'"),
            (r#""'a'""#, "'a'"),
        ] {
            assert_eq!(&*value(rest.as_bytes()).unwrap(), expected.as_bytes());
        }
    }

    #[test]
    fn errors_name_the_column() {
        for (rest, message) in [
            (r#""abc"#, "column 1: the quotation mark"),
            (r#""abc\""#, "column 1: the quotation mark"),
            (r#""äö\q""#, "column 4: unknown escape"),
            (r#""a\x4""#, "column 3: unknown escape"),
            (r#""a\xg0""#, "column 3: unknown escape"),
            (r#""a\"#, "column 3: unknown escape"),
            (r#""a"b"#, "column 4: text after"),
            (r#""a" "#, "column 4: text after"),
        ] {
            let error = value(rest.as_bytes()).unwrap_err();
            let text = error.in_line(rest.as_bytes());
            assert!(text.starts_with(message), "{rest}: {text}");
        }
        let moved = value(br#""a"#).unwrap_err().moved_by(6);
        assert!(moved.in_line(br#"put k "a"#).starts_with("column 7:"));
    }
}
