//! Shows keys and values in readable form, on one line.
//!
//! A value that can be typed is shown unchanged. Any other is shown in quotation marks with the escapes of [`words`]. So the output
//! of `get` can be typed after `put <key>` to store the same value:
//!
//! | bytes | shown |
//! |---|---|
//! | `héllo wörld` | `héllo wörld` |
//! | `C:\dir` | `C:\dir` |
//! | (none) | `""` |
//! | `a`, LF, `\`, 255 | `"a\n\\\xff"` |
//!
//! Control characters are never sent to the terminal, so that stored values cannot inject escape
//! sequences.

use indicatif::HumanCount;

use crate::ttl;
use crate::words;

/// Formats a value for display.
pub fn value(bytes: &[u8]) -> String {
    match std::str::from_utf8(bytes) {
        Ok(text) if is_typable(text) => text.to_owned(),
        _ => quoted(bytes),
    }
}

/// Formats a key for display. Unlike a value, a key is also quoted if it contains a space.
pub fn key(bytes: &[u8]) -> String {
    if bytes.contains(&b' ') { quoted(bytes) } else { value(bytes) }
}

/// Returns a number with separators between the thousands.
pub fn number(number: impl TryInto<u64>) -> String {
    HumanCount(number.try_into().unwrap_or(u64::MAX)).to_string()
}

/// Formats a count followed by its noun, in the plural if needed.
pub fn count(count: impl TryInto<u64>, thing: &str) -> String {
    let count = number(count);
    let plural = if count == "1" { "" } else { "s" };
    format!("{count} {thing}{plural}")
}

fn is_typable(text: &str) -> bool {
    let is_itself = words::value(text.as_bytes()).is_ok_and(|value| *value == *text.as_bytes());
    !text.is_empty()
        && is_itself
        && ttl::split(text.as_bytes()).is_none()
        && text.chars().all(is_printable)
}

/// Returns whether `letter` is visible on a terminal and has no other effect.
fn is_printable(letter: char) -> bool {
    matches!(letter, ' '..='~') || (letter > '\u{9f}' && letter.escape_debug().len() == 1)
}

fn quoted(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len().saturating_add(2));
    text.push('"');
    for chunk in bytes.utf8_chunks() {
        for letter in chunk.valid().chars() {
            match letter {
                '"' => text.push_str("\\\""),
                '\\' => text.push_str("\\\\"),
                '\n' => text.push_str("\\n"),
                '\r' => text.push_str("\\r"),
                '\0' => text.push_str("\\0"),
                _ if is_printable(letter) => text.push(letter),
                _ => push_hex(&mut text, letter.encode_utf8(&mut [0; 4]).as_bytes()),
            }
        }
        push_hex(&mut text, chunk.invalid());
    }
    text.push('"');
    text
}

fn push_hex(text: &mut String, bytes: &[u8]) {
    bytes.iter().for_each(|byte| text.push_str(&format!("\\x{byte:02x}")));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_that_can_be_typed_is_shown_unchanged() {
        for text in
            ["a", "two words ", "it's", "'tis", r"C:\dir", "héllo", "日本", "say \"hi\"", " x"]
        {
            assert_eq!(value(text.as_bytes()), text);
        }
    }

    #[test]
    fn a_count_of_one_uses_the_singular() {
        assert_eq!(
            [0, 1, 12_345].map(|many| count(many, "file")),
            ["0 files", "1 file", "12,345 files"]
        );
    }

    #[test]
    fn a_value_that_cannot_be_typed_is_quoted() {
        for (bytes, shown) in [
            (&b""[..], r#""""#),
            (b"a\nb\r\0\\\xff", r#""a\nb\r\0\\\xff""#),
            (b"\"x", r#""\"x""#),
            (b"\x1b[31m", r#""\x1b[31m""#),
            ("\u{202e}".as_bytes(), r#""\xe2\x80\xae""#),
            ("\u{9b}0m".as_bytes(), r#""\xc2\x9b0m""#),
        ] {
            assert_eq!(value(bytes), shown);
        }
        assert_eq!(key(b"a b"), r#""a b""#);
    }

    #[test]
    fn a_shown_key_or_value_parses_back_to_the_same_bytes() {
        for _ in 0..5_000 {
            let len = fastrand::usize(..8);
            let byte = || match fastrand::bool() {
                true => fastrand::u8(..),
                false => b"'\" \\a"[fastrand::usize(..5)],
            };
            let any: Vec<u8> = std::iter::repeat_with(byte).take(len).collect();
            let shown = value(&any);
            assert_eq!(&*words::value(shown.as_bytes()).unwrap(), &*any, "{shown}");
            assert!(!shown.chars().any(char::is_control), "{shown:?}");
            if !any.is_empty() {
                let shown = key(&any);
                let split = words::split_word(shown.as_bytes()).unwrap();
                assert_eq!((&*split.word, split.rest), (&*any, None), "{shown}");
            }
        }
    }
}
