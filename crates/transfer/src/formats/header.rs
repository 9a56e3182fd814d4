//! Finds the header of a table: the row that names the columns.
//!
//! The header is the first row that names both the key column and the value column, so titles and
//! Excel's `sep=;` may come before it. Only the right delimiter splits a row into those names, so
//! one search finds both the header and the delimiter. In a table without a header, the columns are
//! given by number.

use csv::ReaderBuilder;

use terminal::lines::MARK;
use terminal::show;

use super::cells::WRITTEN_AS;
use super::reading::Form;

/// The delimiters that are recognised.
pub(crate) const DELIMITERS: &[u8] = b",;\t|";

/// The name of the column that holds expiry times.
pub(crate) const EXPIRES_AT: &str = "expires_at";

/// The name of the column that holds versions. Versions can be exported, but not imported.
pub(crate) const VERSION: &str = "version";

const SAME_COLUMN: &str = "the key and the value cannot be in the same column";

/// The search for the header covers at most this many rows, and at most `LEN_MAX` bytes.
const ROW_COUNT_MAX: usize = 20;
pub(crate) const LEN_MAX: usize = 256 * 1024;

/// A table's layout, as derived from its header.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Header {
    pub(crate) delimiter: u8,
    /// The number of rows above the header, or `None` if the table has no header.
    pub(crate) rows_above: Option<usize>,
    /// How many columns there are.
    pub(crate) column_count: usize,
    /// The number of columns up to and including the last named column.
    pub(crate) named_count: usize,
    pub(crate) key: usize,
    pub(crate) value: usize,
    pub(crate) written_as: Option<usize>,
    pub(crate) expires_at: Option<usize>,
    /// The names of the other columns.
    pub(crate) others: Vec<String>,
}

impl Header {
    /// Returns whether a row with only `cell_count` cells is ambiguous. The missing cell might
    /// belong to `written_as` or `expires_at`, or might precede the key or the value and so shift
    /// them.
    pub(crate) fn needs_more_than(&self, cell_count: usize) -> bool {
        let is_special = self.written_as.or(self.expires_at).is_some();
        cell_count < self.named_count && (is_special || self.key.max(self.value) > 1)
    }
}

/// Searches the beginning of a text for the header. Returns `None` if there is none. `is_all` means
/// that `text` is the whole input.
pub(crate) fn find(
    text: &[u8],
    is_all: bool,
    delimiters: &[u8],
    form: &Form,
) -> Result<Option<Header>, String> {
    for &delimiter in form.delimiter.as_ref().map_or(delimiters, std::slice::from_ref) {
        for (rows_above, row) in first_rows(text, is_all, delimiter, form).iter().enumerate() {
            if let Some(header) = read(row.iter(), form)?.filter(|_| !form.no_header) {
                return Ok(Some(Header { delimiter, rows_above: Some(rows_above), ..header }));
            }
        }
    }
    Ok(None)
}

/// Returns the layout of a table without a header, if the user has given the columns by number.
/// Chooses the delimiter that splits the first rows most evenly. In a tie, the comma is chosen
/// last, because it may be a decimal separator.
pub(crate) fn by_number(
    text: &[u8],
    delimiters: &[u8],
    form: &Form,
) -> Option<Result<Header, String>> {
    let (key, value) = form.numbered_columns()?;
    let usual: Vec<u8> = b"\t;|,".iter().copied().filter(|one| delimiters.contains(one)).collect();
    let split =
        form.delimiter.map_or(usual, |given| vec![given]).into_iter().filter_map(|delimiter| {
            let counts: Vec<usize> =
                first_rows(text, true, delimiter, form).iter().map(csv::ByteRecord::len).collect();
            let count = counts.first().copied().filter(|count| *count > key.max(value))?;
            Some((counts.iter().filter(|other| **other != count).count(), delimiter, count))
        });
    Some(match split.min_by_key(|(uneven_count, ..)| *uneven_count) {
        _ if key == value => Err(SAME_COLUMN.to_owned()),
        Some((_, delimiter, count)) => numbered_expiry(form, count).map(|expires_at| Header {
            expires_at,
            delimiter,
            column_count: count,
            named_count: count,
            key,
            value,
            ..Header::default()
        }),
        None => Err(format!(
            "the first row has fewer than {} cells; name their separator with --delimiter",
            key.max(value) + 1
        )),
    })
}

/// Returns the index of the column with expiry times in a table without a header, if one is given.
fn numbered_expiry(form: &Form, column_count: usize) -> Result<Option<usize>, String> {
    let Some(name) = &form.expires_at else { return Ok(None) };
    match name.parse::<usize>() {
        Ok(number) if (1..=column_count).contains(&number) => Ok(Some(number - 1)),
        _ => Err(format!("without a header, --expires-at needs a number from 1 to {column_count}")),
    }
}

/// Returns the complete rows at the beginning of a text.
fn first_rows(text: &[u8], is_all: bool, delimiter: u8, form: &Form) -> Vec<csv::ByteRecord> {
    let mut reader = ReaderBuilder::new();
    reader.delimiter(delimiter).quoting(!form.no_quotes).has_headers(false).flexible(true);
    let (mut rows, mut row, mut all) =
        (reader.from_reader(text), csv::ByteRecord::new(), Vec::new());
    while all.len() < ROW_COUNT_MAX && rows.read_byte_record(&mut row).is_ok_and(|is_row| is_row) {
        // The last row may continue in text that has not been read yet.
        if is_all || rows.position().byte() < text.len() as u64 {
            all.push(row.clone());
        }
    }
    all
}

/// Returns the notes about columns or fields that were not stored.
pub(crate) fn notes_of_unused<'n>(
    what: &str,
    names: impl Iterator<Item = &'n String>,
) -> impl Iterator<Item = String> {
    let (versions, others): (Vec<_>, Vec<_>) = names.partition(|name| *name == VERSION);
    let others: Vec<_> = others.iter().map(|name| show::key(name.as_bytes())).collect();
    let versions = (!versions.is_empty())
        .then(|| "versions were not stored: each write gets a new one".to_owned());
    let others =
        (!others.is_empty()).then(|| format!("{what} that were not stored: {}", others.join(", ")));
    versions.into_iter().chain(others)
}

/// Returns the error message for a table without a header. `text` is the table's beginning.
pub(crate) fn missing(text: &[u8], names: &Form) -> String {
    let line = text.split(|byte| matches!(byte, b'\r' | b'\n')).find(|line| !line.is_empty());
    let Some(line) = line else { return "the text is empty".to_owned() };
    let begin = show::value(line.get(..60).unwrap_or(line));
    let hint = match text {
        [b'p' | b'P', b'u' | b'U', b't' | b'T', b' ', ..] => {
            "; if these are `put` lines, add --format put"
        }
        [b'{' | b'[', ..] => "; if this is JSON, add --format jsonl",
        _ => {
            "; other names are given with --key and --value. Without a header, give the columns by number: --no-header --key 1 --value 2"
        }
    };
    format!(
        "no row in the first {ROW_COUNT_MAX} names the columns {} and {}{hint}. The text begins with {begin}",
        show::value(names.key.as_bytes()),
        show::value(names.value.as_bytes()),
    )
}

/// Parses a row as a header. Returns `None` if the row is not one.
pub(crate) fn read<'c>(
    row: impl Iterator<Item = &'c [u8]>,
    form: &Form,
) -> Result<Option<Header>, String> {
    let cells: Vec<_> =
        row.map(|cell| String::from_utf8_lossy(name_in(cell)).trim().to_owned()).collect();
    let (Some(key), Some(value)) = (column(&cells, &form.key)?, column(&cells, &form.value)?)
    else {
        return Ok(None);
    };
    if key == value {
        return Err(SAME_COLUMN.to_owned());
    }
    let own =
        |name: &str| Ok::<_, String>(column(&cells, name)?.filter(|at| *at != key && *at != value));
    let written_as = own(WRITTEN_AS)?;
    let expires_at = form.expiry_name().map_or(Ok(None), own)?;
    if let Some(name) = form.expires_at.as_ref().filter(|_| expires_at.is_none()) {
        let name = show::value(name.as_bytes());
        return Err(format!("besides the key and the value, the header has no column {name}"));
    }
    let used = [Some(key), Some(value), written_as, expires_at];
    let others = cells
        .iter()
        .enumerate()
        .filter(|(at, name)| !used.contains(&Some(*at)) && !name.is_empty());
    let others = others.map(|(_, name)| name.clone()).collect();
    let named_count = cells.iter().rposition(|name| !name.is_empty()).map_or(0, |at| at + 1);
    let column_count = cells.len();
    Ok(Some(Header {
        column_count,
        named_count,
        key,
        value,
        written_as,
        expires_at,
        others,
        ..Header::default()
    }))
}

/// Returns the column name in a cell. Where two files were concatenated, the cell may begin with a
/// byte-order mark. The CSV parser then leaves the name's quotation marks, so both the mark and the
/// quotation marks are stripped here.
pub(crate) fn name_in(cell: &[u8]) -> &[u8] {
    match cell.strip_prefix(MARK) {
        Some([b'"', name @ .., b'"'] | name) => name,
        None => cell.trim_ascii(),
    }
}

/// Returns the index of the column called `name`. An exact match wins; without one, case is
/// ignored.
fn column(cells: &[String], name: &str) -> Result<Option<usize>, String> {
    let same: Vec<usize> =
        (0..cells.len()).filter(|&at| cells.get(at).is_some_and(|cell| cell == name)).collect();
    let like = || {
        let is_like = |&at: &usize| {
            cells.get(at).is_some_and(|cell| cell.to_lowercase() == name.to_lowercase())
        };
        (0..cells.len()).filter(is_like).collect()
    };
    match (if same.is_empty() { like() } else { same }).as_slice() {
        [] => Ok(None),
        [only] => Ok(Some(*only)),
        _ => Err(format!("several columns are called {}", show::value(name.as_bytes()))),
    }
}
