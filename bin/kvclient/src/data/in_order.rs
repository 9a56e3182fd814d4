//! Checks that the pieces of each key in a file are complete and in order.
//!
//! The place of a piece is that of its key's first. So an import that ends in the middle of a key
//! continues at the piece that replaces it, and adds no element twice.

use std::io;

use super::entry::{Found, Place};
use super::piece::{Piece, shown_key};
use super::source::Source;

/// A source whose pieces are checked.
pub(crate) struct InOrder<S> {
    source: S,
    /// The lines before this one are skipped, and not checked.
    from_line: u64,
    place: Place,
    /// The last piece, without its rows, of a key that has more. `place` is that of the key's first.
    open: Option<Piece>,
    /// What was found in the place of a missing piece.
    held: Option<Found>,
}

impl<S: Source> InOrder<S> {
    pub(crate) fn new(source: S, from_line: u64) -> Self {
        Self { place: source.place(), source, from_line, open: None, held: None }
    }

    /// Returns a piece, and remembers it if its key has more.
    fn pass(&mut self, piece: Piece) -> Found {
        let without_rows = || Piece { key: piece.key.clone(), rows: Vec::new(), ..piece };
        self.open = (!piece.is_last).then(without_rows);
        Found::Piece(piece)
    }

    /// Checks what follows a piece that is not its key's last.
    fn after(&mut self, open: Piece, found: Found) -> Found {
        let (place, number) = (self.source.place(), open.number + 1);
        let is_next =
            |it: &Piece| (it.database, &it.key, it.number) == (open.database, &open.key, number);
        let why = match found {
            Found::Nothing => {
                self.open = Some(open);
                return found;
            }
            Found::Piece(piece) if is_next(&piece) => {
                if piece.part.type_name() == open.part.type_name() && piece.part >= open.part {
                    return self.pass(piece);
                }
                format!("in {place}, {} cannot follow {}", piece.part.name(), open.part.name())
            }
            Found::Bad(why) => format!("{place}: {why}"),
            other => {
                let place = if other == Found::End { "the end".into() } else { place.to_string() };
                self.held = Some(other);
                format!("its piece {number} is missing before {place}")
            }
        };
        Found::Bad(format!("key {} is not complete: {why}", shown_key(open.database, &open.key)))
    }
}

impl<S: Source> Source for InOrder<S> {
    fn next(&mut self) -> io::Result<Found> {
        let found = self.held.take().map_or_else(|| self.source.next(), Ok)?;
        if let Some(open) = self.open.take() {
            return Ok(self.after(open, found));
        }
        self.place = self.source.place();
        Ok(match found {
            _ if self.place.is_before(self.from_line) => found,
            Found::Piece(piece) if piece.number == 1 => self.pass(piece),
            Found::Piece(Piece { database, key, number, .. }) => Found::Bad(format!(
                "piece {number} of key {} comes without those before it; a key is imported from its first line",
                shown_key(database, &key)
            )),
            other => other,
        })
    }

    fn place(&self) -> Place {
        self.place.clone()
    }

    fn position(&self) -> u64 {
        self.source.position()
    }

    fn is_quiet(&mut self) -> bool {
        self.held.is_none() && self.source.is_quiet()
    }

    fn notes(&self) -> Vec<String> {
        self.source.notes()
    }
}
