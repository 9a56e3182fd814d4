//! Copies keys and libraries from the source to the target, each key whole (R111).
//!
//! A small key is replaced in one transaction. A large one is built under a staging key, which is then
//! renamed. The checkpoint names the staging key, so that the next process can delete it.

use std::collections::BTreeSet;

use super::backlog::{Cause, Round, SourceKey};
use super::fault::{Fault, check_all_read};
use super::origin::{Origin, Page, Primary};
use crate::connections::redis_databases::DatabaseMap;
use crate::follow::beginning;
use crate::keys::entry::{End, Found};
use crate::keys::piece::{LEN_GOAL, Piece, len_of, shown_key};
use crate::moves::event_move::EventMove;
use crate::moves::mutants::is_planted;
use crate::moves::stop::Stop;
use crate::sources::redis_dumps::{DumpReader, Dumped};
use crate::sources::source::Source as _;
use crate::writer::batches::{Command, Unit};
use crate::writer::libraries;
use crate::writer::pieces::Existing;
use crate::writer::staging::staging_key;
use crate::writer::target::Target;

/// What an element costs besides its bytes, so that many short ones count as a large key too.
const ROW_OVERHEAD_LEN: usize = 32;

/// Returns the part of the checkpoint that belongs to a move by events.
pub(super) fn state_of(target: &Target) -> EventMove {
    let events = target.checkpoint.as_ref().and_then(|checkpoint| checkpoint.events.as_deref());
    events.cloned().unwrap_or_default()
}

/// Commits what waits, and then changes that part.
pub(super) fn update_state(
    target: &mut Target,
    change: impl Fn(&mut EventMove),
) -> Result<(), Stop> {
    target.update(|checkpoint| checkpoint.events.iter_mut().for_each(|events| change(events)))
}

/// Copies and commits the keys of a round. `note_copied` is told the length of each.
pub(super) fn copy_round(
    origin: &mut Origin,
    target: &mut Target,
    round: &Round,
    note_copied: &mut dyn FnMut(SourceKey, usize),
) -> Result<(), Fault> {
    for page in origin.pages_of(round.keys())? {
        let primary = origin.primary(page.primary_index);
        let source_database = page.database;
        let Some(database) = primary.redis.databases.target_of(source_database)? else { continue };
        claim(target, &primary.redis.databases, database)?;
        let source_key = |name: Vec<u8>| SourceKey { database: source_database, name };
        let mut writer = KeyWriter::new(target, database);
        let missing = read_page(primary, page, &mut writer)?;
        for (name, len) in writer.copied {
            note_copied(source_key(name), len);
        }
        for key in missing.into_iter().map(source_key) {
            if round.get(&key) == Some(&Cause::Change) {
                target.push(Unit::of(database, &[b"DEL", &key.name]))?;
            }
        }
    }
    Ok(target.flush()?)
}

/// Notes in the checkpoint that the move writes to a database. Since the move began, a client or
/// another move may have taken one that the source did not use.
fn claim(target: &mut Target, databases: &DatabaseMap, database: u8) -> Result<(), Stop> {
    if state_of(target).filled.contains(&database) {
        return Ok(());
    }
    if beginning::has_keys(target, databases, database)? {
        return Err(format!(
            "the source now uses database {database}, where Ringcask has keys that are not of this move"
        )
        .into());
    }
    update_state(target, |state| state.filled.extend([database]))
}

/// Gives the keys of a page to the writer. Returns those that the source lacks.
fn read_page(
    primary: &mut Primary,
    page: Page,
    writer: &mut KeyWriter<'_>,
) -> Result<Vec<Vec<u8>>, Fault> {
    let has_own_clock = primary.keys.has_own_clock();
    let limits = writer.target.link.config.limits;
    let connection = primary.keys.connection();
    connection.select(page.database)?;
    let mut reader =
        DumpReader::new(connection, has_own_clock, writer.database, limits, page.names);
    let mut missing = Vec::new();
    let mut unread = BTreeSet::new();
    while let Some((name, dumped)) = reader.next()? {
        match dumped {
            Dumped::Missing => missing.push(name),
            Dumped::Unreadable => drop(unread.insert(name)),
            Dumped::Whole(held) => {
                let refusal =
                    |why| format!("cannot copy key {}: {why}", shown_key(writer.database, &name));
                let mut held = held.checked().map_err(refusal)?;
                while let Some(piece) = held.pop()? {
                    writer.write(piece)?;
                }
            }
        }
    }

    // The others are read in pieces. If one changes meanwhile, its event has it copied again.
    primary.keys.demand(page.database, unread.iter().cloned())?;
    loop {
        let piece = match primary.keys.next()? {
            Found::Entry(entry) => Piece::from(entry),
            Found::Piece(piece) => piece,
            Found::Nothing => continue,
            Found::Bad(why) | Found::Hopeless(why) => return Err(why.into()),
            Found::End => break,
        };
        unread.remove(&piece.key);
        writer.write(piece)?;
    }
    check_all_read(primary.keys.left_out())?;
    missing.extend(unread);
    Ok(missing)
}

/// Turns the pieces of one key after the other into units of the target.
struct KeyWriter<'t> {
    target: &'t mut Target,
    database: u8,
    /// The pieces of the present key that are held back, and the length of all so far.
    held: Vec<Piece>,
    len: usize,
    staging: Option<Vec<u8>>,
    /// The complete keys, with their lengths.
    copied: Vec<(Vec<u8>, usize)>,
}

impl<'t> KeyWriter<'t> {
    fn new(target: &'t mut Target, database: u8) -> Self {
        Self { target, database, held: Vec::new(), len: 0, staging: None, copied: Vec::new() }
    }

    fn write(&mut self, piece: Piece) -> Result<(), Stop> {
        if piece.number == 1 {
            self.held.clear();
            self.len = 0;
        }
        self.len += piece.rows.iter().map(|row| len_of(row) + ROW_OVERHEAD_LEN).sum::<usize>();
        let key = piece.key.clone();
        let end = piece.end;
        let is_last = piece.is_last;
        self.held.push(piece);
        if is_last {
            return self.complete(key, end);
        }
        if self.len > LEN_GOAL {
            let name = self.name_for_pieces(&key)?;
            let unit = self.take_held(&name);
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

    /// Stores the last pieces of a key, and gives it its name and its expiry in the same transaction.
    fn complete(&mut self, key: Vec<u8>, end: Option<End>) -> Result<(), Stop> {
        let staging = self.staging.take();
        let mut unit = self.take_held(staging.as_ref().unwrap_or(&key));
        if let Some(staging) = &staging {
            unit.commands.push(Command::new(self.database, &[b"RENAME", staging, &key]));
        }
        if let Some(End(at_ms)) = end {
            let at = at_ms.to_string();
            unit.commands.push(Command::new(self.database, &[b"PEXPIREAT", &key, at.as_bytes()]));
        }
        self.target.push(unit)?;
        if staging.is_some() {
            update_state(self.target, |state| state.staging = None)?;
        }
        self.copied.push((key, self.len));
        Ok(())
    }

    fn take_held(&mut self, name: &[u8]) -> Unit {
        let mut unit = Unit::default();
        for piece in self.held.drain(..) {
            piece.commands(name, self.target.link.config.limits, &mut |words| {
                unit.commands.push(Command::new(self.database, words));
            });
        }
        unit
    }
}

/// Deletes the staging key that an interrupted copy has left.
pub(super) fn remove_staging(target: &mut Target) -> Result<(), Stop> {
    let Some((database, staging)) = state_of(target).staging else { return Ok(()) };
    target.push(Unit::of(database, &[b"DEL", &staging]))?;
    update_state(target, |state| state.staging = None)
}

/// Stores the source's libraries of functions. Returns the names of those that were copied before,
/// and that the source no longer has.
pub(super) fn copy_libraries(origin: &Origin, target: &mut Target) -> Result<Vec<String>, Stop> {
    let mut names = BTreeSet::new();
    for survey in origin.primaries.iter().map(|primary| &primary.survey) {
        if let Some(why) = &survey.unread_libraries {
            return Err(format!("cannot copy the {why}").into());
        }
        for source in &survey.libraries {
            if names.insert(rdb::library_name(source)) {
                target
                    .retry(|connection| libraries::load(connection, source, Existing::Replace))?;
            }
        }
    }
    let copied = state_of(target).libraries;
    if !names.is_subset(&copied) {
        update_state(target, |state| state.libraries.extend(names.iter().cloned()))?;
    }
    Ok(copied.difference(&names).cloned().collect())
}
