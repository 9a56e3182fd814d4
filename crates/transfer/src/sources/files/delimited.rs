//! Reads entries from a delimited text table: CSV or TSV.

use std::collections::BTreeSet;
use std::io;

use terminal::lines::LineCount;
use terminal::show;

use super::expiries::Expiries;
use super::input::Input;
use super::rows::{Row, Rows};
use crate::formats::cells;
use crate::formats::header::{self, Header};
use crate::formats::reading::Form;
use crate::keys::entry::{Entry, Found, Place};
use crate::sources::source::Source;

/// The error message for text in an encoding that was not recognised.
pub(crate) const NOT_UTF_8: &str =
    "the text is not UTF-8; name its encoding, for example with --encoding windows-1252";

/// The rows of a table below its header.
pub(crate) struct Delimited {
    input: Input,
    rows: Rows,
    form: Form,
    header: Header,
    /// A note that tells the user what was assumed about the header.
    header_note: Option<String>,
    unused: BTreeSet<String>,
    expiries: Expiries,
    doubts: Doubts,
}

/// Counts the rows whose author may have meant something else, so that the import can print notes
/// about them. Rows written by `export` are never counted.
#[derive(Debug, Default)]
struct Doubts {
    spaced: LineCount,
    quoted: LineCount,
    short: LineCount,
    headers: LineCount,
}

impl Delimited {
    /// Finds the header. The inner error says why there is none.
    pub(crate) fn open(
        mut input: Input,
        delimiters: &[u8],
        form: Form,
    ) -> io::Result<Result<Self, String>> {
        let mut is_all = false;
        let header = loop {
            let text = input.text();
            match header::find(text, is_all, delimiters, &form).transpose() {
                Some(found) => break found,
                None if is_all || text.len() > header::LEN_MAX => {
                    let missing = || Err(header::missing(text, &form));
                    break header::by_number(text, delimiters, &form).unwrap_or_else(missing);
                }
                None => is_all = !input.more()?,
            }
        };
        let header = match header {
            Ok(header) => header,
            Err(why) => return Ok(Err(why)),
        };
        let mut rows = Rows::new(header.delimiter, !form.no_quotes);
        for _ in 0..header.rows_above.map_or(0, |above| above + 1) {
            if let Row::Endless(why) = rows.next(&mut input)? {
                return Ok(Err(format!("line {}: {why}", rows.line())));
            }
        }
        let (header_note, unused) =
            (note_of(&header, rows.line(), &form), header.others.iter().cloned().collect());
        let expiries = Expiries::of(&form);
        let doubts = Doubts::default();
        Ok(Ok(Self { input, rows, form, header, header_note, unused, expiries, doubts }))
    }

    /// If the last row is a header, uses it for the rows that follow, and returns `true`.
    /// Concatenated files have several headers.
    fn take_header(&mut self) -> bool {
        let names_key = |cell| header::name_in(cell).eq_ignore_ascii_case(self.form.key.as_bytes());
        let has_names = self.header.rows_above.is_some() && self.form.numbered_columns().is_none();
        if !has_names || !self.rows.cells().any(names_key) {
            return false;
        }
        let Ok(Some(new)) = header::read(self.rows.cells(), &self.form) else { return false };
        // An export may hold the entry `key` = `value`, which looks like a header. Treat such a row
        // as data.
        if self.header.written_as.is_some()
            && new.written_as.is_none()
            && new.column_count == self.header.column_count
        {
            return false;
        }
        self.doubts.headers.add(self.rows.line());
        self.unused.extend(new.others.iter().cloned());
        self.header = Header { delimiter: self.header.delimiter, rows_above: Some(0), ..new };
        true
    }

    fn note_doubts(&mut self, entry: &Entry) {
        let (line, delimiter) = (self.rows.line(), self.header.delimiter);
        if self.header.written_as.is_some() {
            return;
        }
        let is_spaced = |text: &[u8]| text.starts_with(b" ") || text.ends_with(b" ");
        if is_spaced(&entry.key) || is_spaced(&entry.value) {
            self.doubts.spaced.add(line);
        }
        // Quoting is unusual in TSV. In other tables it is suspicious only if a cell seems to have
        // swallowed other rows.
        let has_rows = |cell: &[u8]| {
            cell.iter().skip_while(|byte| !b"\r\n".contains(byte)).any(|byte| *byte == delimiter)
        };
        if self.rows.was_quoted() && (delimiter == b'\t' || self.rows.cells().any(has_rows)) {
            self.doubts.quoted.add(line);
        }
        if self.rows.cells().count() < self.header.named_count {
            self.doubts.short.add(line);
        }
    }

    /// Checks that the cells of the last row fit the header.
    fn check_cells(&self) -> Result<(), String> {
        let (rows, header, count) = (&self.rows, &self.header, self.rows.cells().count());
        let is_too_long = rows.cells().skip(header.column_count).any(|cell| !cell.is_empty());
        let advice = if is_too_long {
            "a cell with a separator or a line break stands between quotation marks"
        } else if count <= header.key.max(header.value) || header.needs_more_than(count) {
            "the missing cells could change the entry. Is the file cut off?"
        } else if header.written_as.is_some() && rows.is_unfinished() {
            return Err("the last row of an export has no line end, so the file may be cut off; if it is whole, add one".to_owned());
        } else {
            return Ok(());
        };
        let first = if header.rows_above.is_some() { "the header" } else { "the first row" };
        Err(format!(
            "the row has {}, and {first} {}; {advice}",
            show::count(count, "cell"),
            header.column_count
        ))
    }

    fn entry(&mut self) -> Result<Option<Entry>, String> {
        let rows = &self.rows;
        let is_blank = rows.cells().all(<[u8]>::is_empty)
            || rows.cells().count() == 1 && rows.raw().trim_ascii().is_empty();
        if is_blank || self.take_header() {
            return Ok(None);
        }
        if std::str::from_utf8(self.rows.raw()).is_err() {
            return Err(NOT_UTF_8.to_owned());
        }
        self.check_cells()?;
        let (rows, header) = (&self.rows, &self.header);
        let cell = |at| rows.cell(at).unwrap_or_default();
        let text = |at: Option<usize>| {
            at.and_then(|at| std::str::from_utf8(cell(at)).ok()).unwrap_or_default().trim()
        };
        let written_as = text(header.written_as);
        cells::check(written_as)?;
        Ok(Some(Entry {
            key: cells::read("key", cell(header.key), written_as)?,
            value: cells::read("value", cell(header.value), written_as)?,
            end: self.expiries.read(rows.line(), text(header.expires_at))?,
            version: None,
        }))
    }
}

/// Returns a note that tells the user what was assumed about the header, which is in `line`.
fn note_of(header: &Header, line: u64, form: &Form) -> Option<String> {
    match header.rows_above {
        None if form.no_header && form.delimiter.is_some() => None,
        None => Some(format!(
            "all rows were read as entries, with cells separated by {:?}; --from-line 2 skips a header, and --delimiter names another separator",
            char::from(header.delimiter)
        )),
        Some(_) if form.numbered_columns().is_some() => Some(format!(
            "line {line} was taken for the header, and what is above it was not read; if there is none, add --no-header"
        )),
        Some(0) => None,
        Some(_) => Some(format!("line {line} is the header; what is above it was not read")),
    }
}

impl Source for Delimited {
    fn next(&mut self) -> io::Result<Found> {
        Ok(match self.rows.next(&mut self.input)? {
            Row::End => Found::End,
            Row::Bad(why) => Found::Bad(why.to_owned()),
            Row::Endless(why) => Found::Hopeless(why.to_owned()),
            Row::Whole => match self.entry() {
                Ok(Some(entry)) => {
                    self.note_doubts(&entry);
                    Found::Entry(entry)
                }
                Ok(None) => Found::Nothing,
                Err(why) => Found::Bad(why),
            },
        })
    }

    fn place(&self) -> Place {
        Place::Line(self.rows.line())
    }

    fn position(&self) -> u64 {
        self.input.taken_len()
    }

    fn is_quiet(&mut self) -> bool {
        self.input.is_quiet()
    }

    fn notes(&self) -> Vec<String> {
        let Doubts { spaced, quoted, short, headers } = &self.doubts;
        let own = [
            self.header_note.clone(),
            self.form.note_of_unread_expiry(&self.unused),
            headers.note("the header again, which was skipped; with --no-header it is an entry"),
            spaced.note("spaces at the beginning or end of the key or value, which were stored too"),
            quoted.note("a cell between quotation marks, which were not stored and may join lines; if they are text, add --no-quotes"),
            short.note("fewer cells than the first row; the last ones were taken to be missing"),
        ];
        let unused = header::notes_of_unused("columns", self.unused.iter());
        own.into_iter().flatten().chain(self.expiries.notes()).chain(unused).collect()
    }
}
