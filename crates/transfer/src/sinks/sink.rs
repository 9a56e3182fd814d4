//! The trait that all sinks of whole keys implement.

use std::io;

use indicatif::ProgressBar;
use terminal::progress::Pace;

use crate::keys::entry::Found;
use crate::keys::piece::Piece;
use crate::sources::source::Source;

/// A destination that accepts one piece after another.
pub trait Sink {
    /// Writes a piece. The pieces of one key must be written consecutively.
    fn write(&mut self, piece: Piece) -> io::Result<()>;
}

/// Writes all keys of a source to a sink, passing each through `adapt`. Returns the number of keys.
pub fn copy(
    source: &mut dyn Source,
    sink: &mut dyn Sink,
    progress: &ProgressBar,
    mut adapt: impl FnMut(Found) -> Found,
) -> io::Result<u64> {
    let mut key_count = 0;
    let mut pace = Pace::default();
    loop {
        let piece = match adapt(source.next()?) {
            Found::Entry(entry) => Piece::from(entry),
            Found::Piece(piece) => piece,
            Found::Nothing => continue,
            Found::Bad(why) | Found::Hopeless(why) => return Err(io::Error::other(why)),
            Found::End => return Ok(key_count),
        };
        key_count += u64::from(piece.is_last);
        sink.write(piece)?;
        pace.advance(progress, source.position());
    }
}
