//! Lets the reader of a backup look ahead at its later keys, even if the backup is a pipe.
//!
//! The keys that were read ahead are buffered in a temporary file, and later returned in their
//! original order and with their original positions:
//!
//! ```text
//!   record    part │ position │ kind │ length │ a piece's body, or a message
//! ```

use std::io::{self, BufRead as _, BufReader, Read, Write as _};

use rdb::Spool;

use super::source::Source;
use crate::formats::backup_file::{Rows, parse_piece, piece_body};
use crate::keys::entry::{End, Found, Place};

/// The kinds of records.
const PIECE: u64 = 0;
const BAD: u64 = 1;
const HOPELESS: u64 = 2;

/// A backup source that can be read ahead.
pub(crate) struct LookAhead {
    source: Box<dyn Source>,
    /// `None` until the source has been read ahead.
    waiting: Option<Waiting>,
}

/// The buffered rest of a source, and the position of the last key returned.
struct Waiting {
    records: BufReader<Spool>,
    part: u64,
    position: u64,
}

impl LookAhead {
    pub(crate) fn new(source: Box<dyn Source>) -> Self {
        Self { source, waiting: None }
    }

    /// Calls `visit` with all remaining keys, and buffers them. Does nothing if it was called
    /// before.
    ///
    /// # Errors
    /// Any error of the source, of `visit` or of the temporary file. The source is then exhausted.
    pub(crate) fn visit_rest(
        &mut self,
        mut visit: impl FnMut(&Found) -> io::Result<()>,
    ) -> io::Result<()> {
        if self.waiting.is_some() {
            return Ok(());
        }
        let source = &mut *self.source;
        let records = BufReader::new(Spool::default());
        let waiting = Waiting { records, part: part_of(source), position: source.position() };
        let spool = self.waiting.insert(waiting).records.get_mut();
        loop {
            let found = source.next()?;
            visit(&found)?;
            let (kind, body) = match found {
                Found::End => return Ok(()),
                Found::Nothing => continue,
                Found::Entry(entry) => (PIECE, piece_body(entry.into()).bytes().to_vec()),
                Found::Piece(piece) => (PIECE, piece_body(piece).bytes().to_vec()),
                Found::Bad(why) => (BAD, why.into_bytes()),
                Found::Hopeless(why) => (HOPELESS, why.into_bytes()),
            };
            for number in [part_of(source), source.position(), kind, body.len() as u64] {
                spool.write_all(&number.to_ne_bytes())?;
            }
            spool.write_all(&body)?;
            if kind == HOPELESS {
                return Ok(());
            }
        }
    }
}

fn part_of(source: &dyn Source) -> u64 {
    source.place().number().map_or(0, |(part, _)| part)
}

impl Waiting {
    fn next(&mut self) -> io::Result<Found> {
        if self.records.fill_buf()?.is_empty() {
            return Ok(Found::End);
        }
        self.part = self.number()?;
        self.position = self.number()?;
        let kind = self.number()?;
        let len = self.number()?;
        let mut body = Vec::new();
        self.records.by_ref().take(len).read_to_end(&mut body)?;
        let message = || String::from_utf8_lossy(&body).into_owned();
        Ok(match kind {
            PIECE => parse_piece(&body, Rows::Copied).ok_or(io::ErrorKind::InvalidData)?.into(),
            BAD => Found::Bad(message()),
            _ => Found::Hopeless(message()),
        })
    }

    fn number(&mut self) -> io::Result<u64> {
        let mut bytes = [0; size_of::<u64>()];
        self.records.read_exact(&mut bytes)?;
        Ok(u64::from_ne_bytes(bytes))
    }
}

impl Source for LookAhead {
    fn next(&mut self) -> io::Result<Found> {
        match &mut self.waiting {
            Some(waiting) => waiting.next(),
            None => self.source.next(),
        }
    }

    fn place(&self) -> Place {
        self.waiting.as_ref().map_or_else(|| self.source.place(), |it| Place::Part(it.part))
    }

    fn position(&self) -> u64 {
        self.waiting.as_ref().map_or_else(|| self.source.position(), |it| it.position)
    }

    fn set_target_time(&mut self, now: End) {
        self.source.set_target_time(now);
    }

    fn libraries(&self) -> Vec<Vec<u8>> {
        self.source.libraries()
    }

    fn notes(&self) -> Vec<String> {
        self.source.notes()
    }

    fn left_out(&self) -> Vec<String> {
        self.source.left_out()
    }
}
