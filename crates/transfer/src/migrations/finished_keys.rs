//! Reads a backup that was taken during a migration from a Redis, as if that migration were
//! finished (R86).
//!
//! The keys get their real expiry times, and the checkpoint is omitted. During a migration, expiry
//! times are stored *shifted* far into the future. Only a checkpoint distinguishes a shifted expiry
//! time from one that a client has set, and the checkpoint may come after the migration's keys. So
//! at the first ambiguous expiry time, this source reads ahead through the rest of the backup.

use std::io;

use client::Interrupt;

use super::unfinished::Unfinished;
use crate::formats::backup_contents::Contents;
use crate::keys::entry::{End, Found, Place};
use crate::sources::look_ahead::LookAhead;
use crate::sources::source::Source;

/// The keys of a backup, with their real expiry times.
pub struct FinishedKeys {
    source: LookAhead,
    contents: Contents,
    /// The migrations whose checkpoints have been seen.
    moves: Unfinished,
    interrupt: Interrupt,
}

impl FinishedKeys {
    /// Wraps `source`, which must include all checkpoints of the backup with these `contents`.
    pub fn new(source: Box<dyn Source>, contents: Contents, interrupt: Interrupt) -> Self {
        Self { source: LookAhead::new(source), contents, moves: Unfinished::default(), interrupt }
    }
}

impl Source for FinishedKeys {
    fn next(&mut self) -> io::Result<Found> {
        let mut found = self.source.next()?;
        if self.moves.add_saved(&found, &self.contents) {
            return Ok(Found::Nothing);
        }
        if self.moves.may_lack_checkpoint_of(&mut found) {
            self.source.visit_rest(|later| {
                if self.interrupt.is_raised() {
                    return Err(io::Error::other("interrupted"));
                }
                self.moves.add_saved(later, &self.contents);
                Ok(())
            })?;
        }
        Ok(self.moves.as_finished(found))
    }

    fn place(&self) -> Place {
        self.source.place()
    }

    fn position(&self) -> u64 {
        self.source.position()
    }

    fn set_target_time(&mut self, now: End) {
        self.source.set_target_time(now);
    }

    fn libraries(&self) -> Vec<Vec<u8>> {
        self.source.libraries()
    }

    fn notes(&self) -> Vec<String> {
        [self.source.notes(), self.moves.notes_of_restore()].concat()
    }

    fn left_out(&self) -> Vec<String> {
        self.source.left_out()
    }
}

#[cfg(test)]
mod tests {
    use std::io::Cursor;

    use cluster::Level;

    use super::*;
    use crate::formats::backup_file::{BackupReader, BackupWriter};
    use crate::keys::piece::{Part, Piece};
    use crate::migrations::checkpoint::{Checkpoint, KEY};
    use crate::migrations::deadlines::shift;

    fn string(database: u8, key: &[u8], value: Vec<u8>, end_ms: Option<u64>) -> Piece {
        let piece = Piece::new(database, key.into(), end_ms.map(End), Part::String);
        Piece { rows: vec![vec![value]], ..piece }
    }

    fn hash(deadline_ms: u64) -> Piece {
        let row = vec![b"f".into(), b"v".into(), deadline_ms.to_string().into()];
        Piece { rows: vec![row], ..Piece::new(2, b"h".into(), None, Part::Hash) }
    }

    fn restored(pieces: &[Piece]) -> Vec<(Found, Place)> {
        let contents = Contents::default();
        let mut file = Vec::new();
        let mut writer = BackupWriter::new(&mut file, End(7), &contents, &[], Level::OWN).unwrap();
        pieces.iter().for_each(|piece| writer.write(piece.clone()).unwrap());
        writer.finish().unwrap();
        let reader = Box::new(BackupReader::open(Cursor::new(file)).unwrap());
        let mut keys = FinishedKeys::new(reader, contents, Interrupt::default());
        let all = std::iter::from_fn(|| Some((keys.next().unwrap(), keys.place())));
        all.take_while(|(found, _)| *found != Found::End).collect()
    }

    #[test]
    fn only_migrated_databases_get_real_expiry_times_wherever_the_checkpoint_lies_r86() {
        let shifted_ms = shift(7_000).unwrap();
        let databases = "0:0,1:2".parse().unwrap();
        let text = serde_json::to_vec(&Checkpoint { databases, ..Checkpoint::default() }).unwrap();
        let checkpoint = string(0, KEY, text, None);
        let session = |database, end_ms| string(database, b"s", b"v".into(), Some(end_ms));
        for index in 0..=3 {
            let mut saved = vec![hash(shifted_ms), session(0, shifted_ms), session(1, shifted_ms)];
            let real = [hash(7_000), session(0, 7_000), session(1, shifted_ms)];
            let mut expected = Vec::from(real.map(Found::from));
            saved.insert(index, checkpoint.clone());
            expected.insert(index, Found::Nothing);
            let expected: Vec<_> = expected.into_iter().zip((1..).map(Place::Part)).collect();
            assert_eq!(restored(&saved), expected, "{index}");
        }
    }
}
