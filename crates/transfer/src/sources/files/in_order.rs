//! Checks that the pieces of each key in a file are complete and in order. A *piece* holds some of
//! a key's elements. No piece of a key is returned before the whole key has passed the check.
//!
//! Every piece reports the position of its key's first piece. So an import that stops in the middle
//! of a key resumes at the piece that replaces the key, and adds no element twice.

use std::io;

use protocol::Limits;

use crate::keys::entry::{Found, Place};
use crate::keys::held_key::HeldKey;
use crate::keys::piece::{Piece, shown_key};
use crate::sources::source::Source;

/// A source whose pieces are checked.
pub(crate) struct InOrder<S> {
    source: S,
    /// The lines before this one are skipped, and not checked.
    from_line: u64,
    limits: Limits,
    place: Place,
    /// The checked key whose pieces are being returned.
    whole: Option<HeldKey>,
    /// The number of blank lines between that key's pieces.
    blank_count: u64,
    /// What was found instead of a missing piece. It is processed next.
    unexpected: Option<Found>,
}

impl<S: Source> InOrder<S> {
    pub(crate) fn new(source: S, from_line: u64, limits: Limits) -> Self {
        let place = source.place();
        Self { source, from_line, limits, place, whole: None, blank_count: 0, unexpected: None }
    }

    /// Reads the key that begins with `piece`. Returns the key, or why it is refused.
    fn read_key(&mut self, mut piece: Piece) -> io::Result<Result<HeldKey, String>> {
        let mut held = HeldKey::new(piece.database, piece.key.clone(), None, self.limits);
        while !piece.is_last {
            let next = match self.read_after(&piece)? {
                Ok(next) => next,
                Err(why) => {
                    let key = shown_key(piece.database, &piece.key);
                    return Ok(Err(format!("key {key} is not complete: {why}")));
                }
            };
            held.add_piece(std::mem::replace(&mut piece, next))?;
        }
        held.add_piece(piece)?;
        Ok(held.checked())
    }

    /// Returns the piece that must follow `open`, or an error message if it is missing.
    fn read_after(&mut self, open: &Piece) -> io::Result<Result<Piece, String>> {
        let mut found = self.source.next()?;
        while found == Found::Nothing {
            self.blank_count += 1;
            found = self.source.next()?;
        }
        let place = self.source.place();
        let number = open.number + 1;
        let is_next =
            |it: &Piece| (it.database, &it.key, it.number) == (open.database, &open.key, number);
        let why = match found {
            Found::Piece(piece) if is_next(&piece) => {
                if piece.part.type_name() == open.part.type_name() && piece.part >= open.part {
                    return Ok(Ok(piece));
                }
                format!("in {place}, {} cannot follow {}", piece.part.name(), open.part.name())
            }
            Found::Bad(why) => format!("{place}: {why}"),
            other => {
                let place = if other == Found::End { "the end".into() } else { place.to_string() };
                self.unexpected = Some(other);
                format!("its piece {number} is missing before {place}")
            }
        };
        Ok(Err(why))
    }
}

impl<S: Source> Source for InOrder<S> {
    fn next(&mut self) -> io::Result<Found> {
        if let Some(whole) = &mut self.whole
            && let Some(piece) = whole.pop()?
        {
            return Ok(Found::Piece(piece));
        }
        if self.blank_count > 0 {
            self.blank_count -= 1;
            return Ok(Found::Nothing);
        }
        let found = self.unexpected.take().map_or_else(|| self.source.next(), Ok)?;
        self.place = self.source.place();
        Ok(match found {
            _ if self.place.is_before(self.from_line) => found,
            Found::Piece(piece) if piece.number == 1 => match self.read_key(piece)? {
                Ok(whole) => self.whole.insert(whole).pop()?.map_or(Found::Nothing, Found::Piece),
                Err(why) => Found::Bad(why),
            },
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
        let has_piece = self.whole.as_ref().is_some_and(|whole| !whole.is_empty());
        !has_piece && self.unexpected.is_none() && self.source.is_quiet()
    }

    fn libraries(&self) -> Vec<Vec<u8>> {
        self.source.libraries()
    }

    fn notes(&self) -> Vec<String> {
        self.source.notes()
    }
}
