//! Stores the keys that a migration by events has read, each key atomically (R111).
//!
//! A small key is replaced in one transaction. A large one is built under a staging key, which is
//! then renamed. The checkpoint names the staging key, so that the next process can delete it after
//! a crash.

use super::copier::update_state;
use crate::keys::entry::End;
use crate::keys::held_key::HeldKey;
use crate::keys::piece::{LEN_GOAL, Piece, len_of, shown_key};
use crate::migrations::mutants::is_planted;
use crate::migrations::stop::Stop;
use crate::sources::redis_dumps::Destination;
use crate::writer::batches::{Command, Unit};
use crate::writer::staging::staging_key;
use crate::writer::target::Target;

/// Overhead counted for each element, so that a key with many short elements counts as large too.
const ROW_OVERHEAD_LEN: usize = 32;

/// The outcome of writing one key.
pub(super) struct Outcome {
    pub(super) name: Vec<u8>,
    pub(super) len: usize,
    /// Why the key was not stored, if it failed.
    pub(super) flaw: Option<String>,
}

/// Converts the pieces of successive keys into `Unit`s: lists of commands that the target executes
/// atomically.
pub(super) struct KeyWriter<'t> {
    target: &'t mut Target,
    database: u8,
    /// The buffered pieces of the current key. `len` is the size of all its pieces so far.
    held: Vec<Piece>,
    len: usize,
    staging: Option<Vec<u8>>,
    /// Why the current key cannot be stored.
    flaw: Option<String>,
    pub(super) outcomes: Vec<Outcome>,
}

impl<'t> KeyWriter<'t> {
    pub(super) fn new(target: &'t mut Target, database: u8) -> Self {
        Self {
            target,
            database,
            held: Vec::new(),
            len: 0,
            staging: None,
            flaw: None,
            outcomes: Vec::new(),
        }
    }

    pub(super) fn destination(&self) -> Destination {
        Destination { database: self.database, limits: self.target.link.config.limits }
    }

    pub(super) fn write_whole(&mut self, name: Vec<u8>, held: HeldKey) -> Result<(), Stop> {
        let len = held.len();
        match held.checked() {
            Ok(mut held) => {
                while let Some(piece) = held.pop()? {
                    self.write(piece)?;
                }
            }
            Err(why) => {
                let flaw = Some(self.refusal(&name, &why));
                self.outcomes.push(Outcome { name, len, flaw });
            }
        }
        Ok(())
    }

    /// Deletes a key, unless its name is too long to exist at the target.
    pub(super) fn delete(&mut self, name: Vec<u8>) -> Result<(), Stop> {
        if name.len() <= self.target.link.config.limits.key_len_max {
            let key = Some((self.database, name.clone()));
            self.target.push(Unit { key, ..Unit::of(self.database, &[b"DEL", &name]) })?;
        }
        self.outcomes.push(Outcome { name, len: 0, flaw: None });
        Ok(())
    }

    /// Records that a key could not be read.
    pub(super) fn give_up(&mut self, name: Vec<u8>, why: String) {
        self.outcomes.push(Outcome { name, len: 0, flaw: Some(why) });
    }

    fn refusal(&self, name: &[u8], why: &str) -> String {
        format!("cannot copy key {}: {why}", shown_key(self.database, name))
    }

    pub(super) fn write(&mut self, piece: Piece) -> Result<(), Stop> {
        if piece.number == 1 {
            self.held.clear();
            self.len = 0;
            self.flaw = None;
        }
        self.len += piece.rows.iter().map(|row| len_of(row) + ROW_OVERHEAD_LEN).sum::<usize>();
        if let Err(why) = piece.check(self.target.link.config.limits) {
            self.flaw = Some(self.refusal(&piece.key, &why));
        }
        if self.flaw.is_some() {
            if piece.is_last {
                let flaw = self.flaw.take();
                self.outcomes.push(Outcome { name: piece.key, len: self.len, flaw });
            }
            return Ok(());
        }
        let key = piece.key.clone();
        let end = piece.end;
        let is_last = piece.is_last;
        self.held.push(piece);
        if is_last {
            return self.complete(key, end);
        }
        if self.len > LEN_GOAL {
            let name = self.name_for_pieces(&key)?;
            let unit = self.take_held(&key, &name);
            self.target.push(unit)?;
        }
        Ok(())
    }

    /// Returns the name under which a large key is built.
    fn name_for_pieces(&mut self, key: &[u8]) -> Result<Vec<u8>, Stop> {
        if is_planted("a large key is built in place") {
            return Ok(key.to_vec());
        }
        if let Some(staging) = &self.staging {
            return Ok(staging.clone());
        }
        let database = self.database;
        let staging = staging_key(database, key, self.target.link.config.limits.key_len_max);
        update_state(self.target, |state| state.staging = Some((database, staging.clone())))?;
        Ok(self.staging.insert(staging).clone())
    }

    /// Stores the last pieces of a key. The same transaction gives the key its final name and its
    /// expiry.
    fn complete(&mut self, key: Vec<u8>, end: Option<End>) -> Result<(), Stop> {
        let staging = self.staging.take();
        let mut unit = self.take_held(&key, staging.as_ref().unwrap_or(&key));
        if let Some(staging) = &staging {
            unit.commands.push(Command::new(self.database, &[b"RENAME", staging, &key]));
        }
        if let Some(end) = end {
            unit.commands.push(Command::new(self.database, &[b"PEXPIREAT", &key, &end.to_word()]));
        }
        self.target.push(unit)?;
        if staging.is_some() {
            update_state(self.target, |state| state.staging = None)?;
        }
        self.outcomes.push(Outcome { name: key, len: self.len, flaw: None });
        Ok(())
    }

    /// Returns the unit that stores the buffered pieces of `key` under `name`.
    fn take_held(&mut self, key: &[u8], name: &[u8]) -> Unit {
        let mut unit = Unit { key: Some((self.database, key.to_vec())), ..Unit::default() };
        for piece in self.held.drain(..) {
            piece.commands(name, self.target.link.config.limits, &mut |words| {
                unit.commands.push(Command::new(self.database, words));
            });
        }
        unit
    }
}
