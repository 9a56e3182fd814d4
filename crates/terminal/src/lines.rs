//! Reads lines from a file or a pipe. Lines may contain any bytes, and have a limited length.
//!
//! Editors and spreadsheets may save text in other encodings than ours. A UTF-8 byte-order mark is
//! dropped at the start of any line, because concatenated files contain several. UTF-16, and lines
//! that end in CR alone, are detected here so that the caller can refuse them.

use std::fmt;
use std::io::{self, BufRead, Read as _};

use crate::show;

/// Maximum length of a line in bytes, without its line ending. It fits the longest key and value,
/// with every byte written as a four-byte escape.
pub const LINE_LEN_MAX: usize = 4 * 16 * 1024 * 1024 + 8 * 1024;

/// The byte-order mark of UTF-8.
pub const MARK: &[u8] = b"\xef\xbb\xbf";

/// The error message for text that [`is_utf_16`] detects.
pub const UTF_16: &str =
    "the text is UTF-16; convert it to UTF-8 first, for example with iconv -f UTF-16 -t UTF-8";

/// The error message for lines that [`is_ended_by_cr`] detects.
pub const ENDED_BY_CR: &str = "the lines end in carriage returns alone; convert them first, for example with \
                                      tr '\\r' '\\n'";

/// The result of reading a line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Line {
    /// The buffer has the whole line.
    Whole,
    /// The line was longer than the limit, and was skipped.
    TooLong,
}

/// Reads the next line into `line`. Strips a trailing LF, CR LF or CR, and a leading byte-order
/// mark. Returns `None` at the end of the input.
pub fn read(
    input: &mut impl BufRead,
    line: &mut Vec<u8>,
    len_max: usize,
) -> io::Result<Option<Line>> {
    line.clear();
    // Allow one more byte for the LF.
    let limit = u64::try_from(len_max).unwrap_or(u64::MAX).saturating_add(1);
    let mut taken = input.by_ref().take(limit).read_until(b'\n', line)?;
    let mut found = Line::Whole;
    if line.pop_if(|last| *last == b'\n').is_none() && line.len() > len_max {
        taken = taken.saturating_add(input.skip_until(b'\n')?);
        line.clear();
        found = Line::TooLong;
    }
    line.pop_if(|last| *last == b'\r');
    if line.starts_with(MARK) {
        line.drain(..MARK.len());
    }
    Ok((taken > 0).then_some(found))
}

/// Returns whether a text is UTF-16, judging by its first line: a byte-order mark, or a zero byte
/// in the first character.
pub fn is_utf_16(first_line: &[u8]) -> bool {
    matches!(
        first_line,
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] | [0, 1..=0x7f, ..] | [1..=0x7f, 0, ..]
    )
}

/// Returns whether a line is in fact several lines that end in CR alone. That is assumed if a CR is
/// followed by a word for which `is_verb` holds.
pub fn is_ended_by_cr(line: &[u8], is_verb: impl Fn(&[u8]) -> bool) -> bool {
    let first_word = |part: &[u8]| part.split(|&byte| byte == b' ').next().is_some_and(&is_verb);
    line.contains(&b'\r') && line.split(|&byte| byte == b'\r').skip(1).any(first_word)
}

/// Counts the lines of some kind, and remembers the number of the first.
#[derive(Clone, Copy, Debug, Default)]
pub struct LineCount {
    /// The number of lines.
    pub count: u64,
    first: u64,
}

impl LineCount {
    /// Counts the line with this number. The first line's number is kept for the note.
    pub fn add(&mut self, number: u64) {
        self.first = if self.count == 0 { number } else { self.first };
        self.count = self.count.saturating_add(1);
    }

    /// If any lines were counted, returns a note such as "line 3 has `what`".
    pub fn note(&self, what: &str) -> Option<String> {
        (self.count > 0).then(|| format!("{self} {what}"))
    }
}

impl fmt::Display for LineCount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.count {
            1 => write!(f, "line {} has", self.first),
            count => {
                write!(f, "{} (the first is line {}) have", show::count(count, "line"), self.first)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_at_the_limit_is_read_and_one_past_is_dropped_whole() {
        let mut text = vec![b'a'; LINE_LEN_MAX];
        text.extend_from_slice(b"\n");
        text.extend(std::iter::repeat_n(b'b', LINE_LEN_MAX + 1));
        text.extend_from_slice(b"\nnext\n");
        let (mut input, mut line) = (&text[..], Vec::new());
        assert_eq!(read(&mut input, &mut line, LINE_LEN_MAX).unwrap(), Some(Line::Whole));
        assert_eq!(line.len(), LINE_LEN_MAX);
        assert_eq!(read(&mut input, &mut line, LINE_LEN_MAX).unwrap(), Some(Line::TooLong));
        assert_eq!(read(&mut input, &mut line, LINE_LEN_MAX).unwrap(), Some(Line::Whole));
        assert_eq!(line, b"next");
    }
}
