//! What all sinks of whole keys have in common.

use std::io;

use indicatif::ProgressBar;
use terminal::progress::Pace;

use crate::keys::entry::Found;
use crate::keys::piece::Piece;
use crate::sources::source::Source;

/// Takes one piece after the other.
pub trait Sink {
    /// Writes a piece. The pieces of a key follow each other.
    fn write(&mut self, piece: Piece) -> io::Result<()>;
}

/// Writes all keys of a source to a sink, each as `adapt` returns it. Returns their number.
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
