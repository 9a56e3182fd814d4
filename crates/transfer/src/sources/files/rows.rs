//! Splits CSV and similar text into rows and cells.
//!
//! The crate `csv-core` finds the cells. It accepts ambiguous text: a quotation mark that is never
//! closed, and text after a closing one. Such rows are refused here, because a missing mark can
//! join thousands of rows into one value. A mark inside a cell that does not begin with one is
//! ordinary text. A row ends in LF, CR LF or CR.

use std::io::{self, BufRead as _};

use csv_core::{ReadRecordResult, Reader, ReaderBuilder};

use super::input::Input;

/// The initial capacity of the buffers, in bytes and in cells.
const CELLS_LEN: usize = 4096;
const CELL_COUNT: usize = 16;

/// The rows of a text.
pub(crate) struct Rows {
    parser: Reader,
    delimiter: u8,
    has_quotes: bool,
    /// The last row's raw text, including its line end and any blank lines before it.
    raw: Vec<u8>,
    /// The contents of the last row's cells. `ends` holds the offset at which each cell ends.
    cells: Vec<u8>,
    ends: Vec<usize>,
    cell_count: usize,
    /// The number of line ends up to the end of the last row. `is_after_cr` says whether the last
    /// byte was a CR.
    line_end_count: u64,
    is_after_cr: bool,
    first_line: u64,
    has_ended: bool,
}

/// The result of reading a row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Row {
    /// An unambiguous row.
    Whole,
    /// An ambiguous row, with the reason.
    Bad(&'static str),
    /// A row whose end was not found.
    Endless(&'static str),
    /// The end of the input.
    End,
}

impl Rows {
    pub(crate) fn new(delimiter: u8, has_quotes: bool) -> Self {
        Self {
            parser: ReaderBuilder::new().delimiter(delimiter).quoting(has_quotes).build(),
            delimiter,
            has_quotes,
            raw: Vec::new(),
            cells: vec![0; CELLS_LEN],
            ends: vec![0; CELL_COUNT],
            cell_count: 0,
            line_end_count: 0,
            is_after_cr: false,
            first_line: 1,
            has_ended: false,
        }
    }

    /// Reads the next row.
    pub(crate) fn next(&mut self, input: &mut Input) -> io::Result<Row> {
        self.raw.clear();
        let (mut cells_len, mut is_last) = (0_usize, false);
        self.cell_count = 0;
        while !self.has_ended {
            if input.text().is_empty() && !is_last && !input.more()? {
                is_last = true;
            }
            // At the end of the input, add a line end. It ends the last row, unless a quotation
            // mark is still open.
            let text = if is_last { b"\n".as_slice() } else { input.text() };
            let (result, taken, written, ended) = self.parser.read_record(
                text,
                self.cells.get_mut(cells_len..).unwrap_or_default(),
                self.ends.get_mut(self.cell_count..).unwrap_or_default(),
            );
            self.raw.extend_from_slice(text.get(..taken).unwrap_or_default());
            if !is_last {
                input.consume(taken);
            }
            cells_len = cells_len.saturating_add(written);
            self.cell_count = self.cell_count.saturating_add(ended);
            self.has_ended = is_last && taken > 0;
            match result {
                ReadRecordResult::Record => {
                    // Consume the LF of a CR LF, which would otherwise look like the beginning of
                    // another row.
                    if self.raw.ends_with(b"\r") && input.text().starts_with(b"\n") {
                        self.raw.push(b'\n');
                        input.consume(1);
                    }
                    return Ok(self.finish());
                }
                ReadRecordResult::End => self.has_ended = true,
                ReadRecordResult::InputEmpty => {}
                ReadRecordResult::OutputFull => {
                    self.cells.resize(self.cells.len().saturating_mul(2), 0)
                }
                ReadRecordResult::OutputEndsFull => {
                    self.ends.resize(self.ends.len().saturating_mul(2), 0)
                }
            }
            if self.raw.len() > input.line_len_max {
                self.count_lines();
                return Ok(Row::Endless("the row is too long; is a quotation mark never closed?"));
            }
        }
        self.count_lines();
        match self.raw.trim_ascii() {
            [] => Ok(Row::End),
            _ => Ok(Row::Endless(
                "a quotation mark in this row is never closed; if the marks are text, add --no-quotes",
            )),
        }
    }

    fn finish(&mut self) -> Row {
        self.count_lines();
        if self.is_unambiguous() {
            return Row::Whole;
        }
        Row::Bad(
            "a quotation mark in the middle of a cell; a cell with quotation marks stands between two others, and has each of its own \
             twice: \"5\"\" nail\". If the marks are text, add --no-quotes",
        )
    }

    /// Records the line on which the row begins, and advances the line count past the row.
    fn count_lines(&mut self) {
        let mut is_before_row = true;
        for &byte in &self.raw {
            if is_before_row && !matches!(byte, b'\r' | b'\n') {
                self.first_line = self.line_end_count.saturating_add(1);
                is_before_row = false;
            }
            if byte == b'\r' || byte == b'\n' && !self.is_after_cr {
                self.line_end_count = self.line_end_count.saturating_add(1);
            }
            self.is_after_cr = byte == b'\r';
        }
    }

    /// Returns whether encoding the cells again would reproduce the raw text.
    fn is_unambiguous(&self) -> bool {
        if !self.has_quotes || !self.raw.contains(&b'"') {
            return true;
        }
        let is_line_end = |byte: &u8| matches!(byte, b'\r' | b'\n');
        let start = self.raw.iter().position(|byte| !is_line_end(byte)).unwrap_or_default();
        let mut rest = self.raw.get(start..).unwrap_or_default();
        for cell in self.cells() {
            let Some(behind) = behind_cell(rest, cell) else { return false };
            rest = match behind {
                [] => behind,
                [first, ..] if is_line_end(first) => behind,
                [first, more @ ..] if *first == self.delimiter => more,
                _ => return false,
            };
        }
        true
    }

    /// Returns whether quotation marks were removed from the last row.
    pub(crate) fn was_quoted(&self) -> bool {
        let count = |text: &[u8]| text.iter().filter(|byte| **byte == b'"').count();
        count(&self.raw) > self.cells().map(count).sum()
    }

    /// Returns whether the input ended without a line end after the last row.
    pub(crate) fn is_unfinished(&self) -> bool {
        self.has_ended
    }

    /// Returns the cells of the last row.
    pub(crate) fn cells(&self) -> impl Iterator<Item = &[u8]> {
        (0..self.cell_count).filter_map(|index| self.cell(index))
    }

    /// Returns a cell of the last row.
    pub(crate) fn cell(&self, index: usize) -> Option<&[u8]> {
        let start = match index.checked_sub(1) {
            Some(before) => *self.ends.get(before)?,
            None => 0,
        };
        let end = self.ends.get(index).filter(|_| index < self.cell_count)?;
        self.cells.get(start..*end)
    }

    /// Returns the raw text of the last row.
    pub(crate) fn raw(&self) -> &[u8] {
        &self.raw
    }

    /// Returns the line in which the last row begins.
    pub(crate) fn line(&self) -> u64 {
        self.first_line
    }
}

/// If `text` begins with `cell`, quoted or not, returns the text after it.
fn behind_cell<'t>(text: &'t [u8], cell: &[u8]) -> Option<&'t [u8]> {
    let Some(mut rest) = text.strip_prefix(b"\"") else {
        return text.strip_prefix(cell);
    };
    for part in cell.split_inclusive(|&byte| byte == b'"') {
        rest = rest.strip_prefix(part)?;
        if part.ends_with(b"\"") {
            rest = rest.strip_prefix(b"\"")?;
        }
    }
    rest.strip_prefix(b"\"")
}
