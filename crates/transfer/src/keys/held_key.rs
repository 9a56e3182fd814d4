//! Buffers a key until it is known to be complete and valid, and then returns it in pieces.
//!
//! A key's first piece replaces the old value, so an error found in a later piece would leave a
//! partial key behind. Meanwhile the rows (elements) of each `Part` wait in a `Spool`. The parts
//! are returned in their proper order, whatever order they arrived in.

use std::collections::BTreeMap;
use std::io::{self, Read, Write as _};

use protocol::Limits;
use rdb::Spool;

use super::entry::End;
use super::piece::{LEN_GOAL, Part, Piece, ROW_COUNT_MAX, Row, check_lengths, len_of};
use super::stream_rules::StreamRules;

/// A buffered key.
pub(crate) struct HeldKey {
    /// The template for the next piece, without rows.
    next: Piece,
    parts: BTreeMap<Part, Rows>,
    limits: Limits,
    stream: StreamRules,
    flaw: Option<String>,
    /// The total size of all rows added so far.
    len: usize,
}

/// The rows of one part.
#[derive(Default)]
struct Rows {
    /// The rows of all pieces except the last. Each list and each word is prefixed with its length.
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

    /// Adds the rows of a piece. If the piece has an expiry time, that becomes the key's expiry
    /// time.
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
            // A stream entry's fields and values are stored as one value.
            Part::Stream => row.iter().skip(1).map(Vec::len).sum(),
            _ => row.iter().map(Vec::len).max().unwrap_or(0),
        };
        let checked = check_lengths(&self.next.key, value_len, self.limits);
        self.flaw = checked.and_then(|()| self.stream.check(part, &row)).err();
        self.parts.entry(part).or_default().push(row)
    }

    /// Returns the key if a server would accept all of it, or else the first error found.
    pub(crate) fn checked(mut self) -> Result<Self, String> {
        self.flaw.take().map_or(Ok(self), Err)
    }

    /// Removes and returns the key's next piece.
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
    fn only_one_piece_stays_in_memory_and_all_pieces_are_returned_in_order() {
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
    fn a_key_is_refused_if_one_element_exceeds_the_limit() {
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
