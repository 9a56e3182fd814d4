//! Holds a key back until it is known to be whole and valid, and then gives it out in pieces.
//!
//! A key's first piece replaces its old value, so a flaw that is found later would leave a part of
//! it. The rows of each part wait in a spool, and parts leave in their order, however they came.

use std::collections::BTreeMap;
use std::io::{self, Read, Write as _};

use protocol::Limits;
use rdb::Spool;

use super::entry::End;
use super::piece::{LEN_GOAL, Part, Piece, ROW_COUNT_MAX, Row, check_lengths, len_of};
use super::stream_rules::StreamRules;

/// A key that is held back.
pub(crate) struct HeldKey {
    /// The next piece, without rows.
    next: Piece,
    parts: BTreeMap<Part, Rows>,
    limits: Limits,
    stream: StreamRules,
    flaw: Option<String>,
    /// The bytes of all rows that were given to it.
    len: usize,
}

/// The rows of one part.
#[derive(Default)]
struct Rows {
    /// All pieces but the last. Each count and length stands before what it counts.
    spool: Spool,
    spooled_count: u64,
    last: Vec<Row>,
    last_len: usize,
}

impl HeldKey {
    pub(crate) fn new(database: u8, key: Vec<u8>, end: Option<End>, limits: Limits) -> Self {
        let flaw = check_lengths(&key, 0, limits).err();
        let next = Piece::new(database, key, end, Part::String);
        Self { next, parts: BTreeMap::new(), limits, stream: StreamRules::default(), flaw, len: 0 }
    }

    /// Adds the rows of a piece. Its expiry, if it has one, becomes that of the key.
    pub(crate) fn add_piece(&mut self, piece: Piece) -> io::Result<()> {
        self.next.end = piece.end.or(self.next.end);
        // An empty stream has a piece without rows.
        self.parts.entry(piece.part).or_default();
        piece.rows.into_iter().try_for_each(|row| self.add_row(piece.part, row))
    }

    pub(crate) fn add_row(&mut self, part: Part, row: Row) -> io::Result<()> {
        self.len += len_of(&row);
        if self.flaw.is_some() {
            return Ok(());
        }
        let value_len = match part {
            // An entry's fields and values are stored as one value.
            Part::Stream => row.iter().skip(1).map(Vec::len).sum(),
            _ => row.iter().map(Vec::len).max().unwrap_or(0),
        };
        let checked = check_lengths(&self.next.key, value_len, self.limits);
        self.flaw = checked.and_then(|()| self.stream.check(part, &row)).err();
        self.parts.entry(part).or_default().push(row)
    }

    /// Returns the key if a server would take all of it, or else the first reason against it.
    pub(crate) fn checked(mut self) -> Result<Self, String> {
        self.flaw.take().map_or(Ok(self), Err)
    }

    /// Removes and returns its next piece.
    pub(crate) fn pop(&mut self) -> io::Result<Option<Piece>> {
        let Some(mut first) = self.parts.first_entry() else { return Ok(None) };
        let part = *first.key();
        let rows = match first.get().spooled_count {
            0 => first.remove().last,
            _ => first.get_mut().pop_spooled()?,
        };
        let piece = Piece { part, rows, is_last: self.is_empty(), ..self.next.clone() };
        self.next.number += 1;
        Ok(Some(piece))
    }

    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.parts.is_empty()
    }
}

impl Rows {
    fn push(&mut self, row: Row) -> io::Result<()> {
        let len = len_of(&row);
        let is_full = self.last.len() == ROW_COUNT_MAX || self.last_len + len > LEN_GOAL;
        if is_full && !self.last.is_empty() {
            self.spool_last()?;
        }
        self.last_len += len;
        self.last.push(row);
        Ok(())
    }

    fn spool_last(&mut self) -> io::Result<()> {
        let mut bytes = self.last.len().to_ne_bytes().to_vec();
        for row in self.last.drain(..) {
            bytes.extend_from_slice(&row.len().to_ne_bytes());
            for word in row {
                bytes.extend_from_slice(&word.len().to_ne_bytes());
                bytes.extend_from_slice(&word);
            }
        }
        self.last_len = 0;
        self.spooled_count += 1;
        self.spool.write_all(&bytes.len().to_ne_bytes())?;
        self.spool.write_all(&bytes)
    }

    fn pop_spooled(&mut self) -> io::Result<Vec<Row>> {
        self.spooled_count -= 1;
        let bytes = read_bytes(&mut self.spool)?;
        let rest = &mut &bytes[..];
        let row_count = read_size(rest)?;
        (0..row_count).map(|_| (0..read_size(rest)?).map(|_| read_bytes(rest)).collect()).collect()
    }
}

fn read_size(reader: &mut impl Read) -> io::Result<usize> {
    let mut bytes = [0; size_of::<usize>()];
    reader.read_exact(&mut bytes)?;
    Ok(usize::from_ne_bytes(bytes))
}

fn read_bytes(reader: &mut impl Read) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; read_size(reader)?];
    reader.read_exact(&mut bytes)?;
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_has_one_piece_and_all_come_back_in_order() {
        let count = 3 * ROW_COUNT_MAX + 1;
        let rows: Vec<Row> = (0..count).map(|index| vec![format!("{index:700}").into()]).collect();
        let mut held = HeldKey::new(1, b"k".into(), Some(End(7)), Limits::default());
        for row in &rows {
            held.add_row(Part::List, row.clone()).unwrap();
            assert!(held.parts[&Part::List].last.len() <= ROW_COUNT_MAX);
        }
        let whole = Piece { rows, ..Piece::new(1, b"k".into(), Some(End(7)), Part::List) };
        assert!(std::iter::from_fn(|| held.pop().unwrap()).eq(whole.split()));
    }

    #[test]
    fn one_element_beyond_the_limit_refuses_the_key() {
        let limits = Limits { value_len_max: 3, ..Limits::default() };
        for (element, is_taken) in [("abc", true), ("abcd", false)] {
            let mut held = HeldKey::new(0, b"k".into(), None, limits);
            for element in ["a", element, "b"] {
                held.add_row(Part::List, vec![element.into()]).unwrap();
            }
            assert_eq!(held.checked().is_ok(), is_taken);
        }
    }
}
