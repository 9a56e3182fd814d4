//! Reads a file of `put` lines, as `export` writes it. [`record`] parses each line.

use std::io;

use protocol::Limits;

use super::record::{self, Readings};
use terminal::lines::{self, Line};

use super::input::Input;
use crate::keys::entry::{Entry, Found, Place};
use crate::sources::source::Source;

/// A source that reads `put` lines.
pub(crate) struct PutLines {
    input: Input,
    limits: Limits,
    line: Vec<u8>,
    number: u64,
    readings: Readings,
}

impl PutLines {
    pub(crate) fn new(input: Input, limits: Limits) -> Self {
        Self { input, limits, line: Vec::new(), number: 0, readings: Readings::default() }
    }
}

impl Source for PutLines {
    fn next(&mut self) -> io::Result<Found> {
        self.number = self.number.saturating_add(1);
        let len_max = self.input.line_len_max;
        match lines::read(&mut self.input, &mut self.line, len_max)? {
            None => return Ok(Found::End),
            Some(Line::TooLong) => {
                return Ok(Found::Bad(format!("longer than {len_max} bytes")));
            }
            Some(Line::Whole) => {}
        }
        Ok(match record::parse(&self.line, &self.limits) {
            Ok(Some(record)) => {
                self.readings.note(self.number, &self.line, &record);
                let (key, value) = (record.key.into_owned(), record.value.into_owned());
                Found::Entry(Entry { key, value, ..Entry::default() })
            }
            Ok(None) => Found::Nothing,
            Err(why) => Found::Bad(why),
        })
    }

    fn place(&self) -> Place {
        Place::Line(self.number)
    }

    fn position(&self) -> u64 {
        self.input.taken_len()
    }

    fn is_quiet(&mut self) -> bool {
        self.input.is_quiet()
    }

    fn notes(&self) -> Vec<String> {
        self.readings.notes()
    }
}
