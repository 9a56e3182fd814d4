//! Detects a file's format from its first bytes. The file's name decides only if the content is
//! ambiguous.

use std::io;

use terminal::lines::MARK;

use super::input::Input;
use crate::formats::format::Format;
use crate::formats::header;
use crate::formats::reading::Form;

/// How many lines are examined.
const LINE_COUNT: usize = 20;

/// Returns whether the input is a Redis dump. An empty file that is named like a dump counts as a
/// truncated dump.
pub(crate) fn is_dump(input: &mut Input, named: Format) -> io::Result<bool> {
    let is_open = |text: &[u8]| text.len() < rdb::HEADER_LEN && !text.iter().any(is_line_end);
    while is_open(input.text()) && input.more()? {}
    Ok(rdb::is_file(input.text()) || named == Format::Rdb && lines(input.text()).next().is_none())
}

/// Detects the format of a text file whose name suggests `named`. Waits only for the first line,
/// because the input may come from a slow program.
pub(crate) fn format(input: &mut Input, named: Format, form: &Form) -> io::Result<Format> {
    let has_line = |text: &[u8]| {
        let end = text.iter().rposition(is_line_end).unwrap_or(0);
        lines(text.get(..end).unwrap_or_default()).next().is_some()
    };
    while !has_line(input.text()) && input.text().len() < header::LEN_MAX && input.more()? {}
    let text = input.text();
    let is_put = |line: &[u8]| line.get(..4).is_some_and(|verb| verb.eq_ignore_ascii_case(b"put "));
    // Check for `put` lines first, because their file may have any name, and a line may look like a
    // header.
    if lines(text).all(is_put) {
        return Ok(Format::Put);
    }
    let first = lines(text).next().unwrap_or_default();
    let is_json = matches!(first.trim_ascii_start(), [b'{' | b'[', ..]);
    let is_named_table = matches!(named, Format::Csv | Format::Tsv);
    let may_be_table = is_named_table || !is_json && !lines(text).any(is_put);
    let is_table =
        may_be_table && !matches!(header::find(text, true, header::DELIMITERS, form), Ok(None));
    Ok(match named {
        _ if is_table && is_named_table => named,
        _ if is_table || may_be_table && form.numbered_columns().is_some() && !is_named_table => {
            Format::Csv
        }
        _ if is_json => Format::Jsonl,
        _ if is_put(first) => Format::Put,
        _ => named,
    })
}

fn is_line_end(byte: &u8) -> bool {
    matches!(byte, b'\r' | b'\n')
}

/// Returns the first lines that are neither blank nor comments.
fn lines(text: &[u8]) -> impl Iterator<Item = &[u8]> {
    let all = text.split(is_line_end).map(|line| line.strip_prefix(MARK).unwrap_or(line));
    all.filter(|line| !line.trim_ascii().is_empty() && !line.starts_with(b"#")).take(LINE_COUNT)
}
