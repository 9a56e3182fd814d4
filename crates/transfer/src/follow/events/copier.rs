//! Copies whole keys from the source to the target, for a migration by events (R111). A *round* is
//! a set of keys that are copied together. A large key is built under a temporary *staging key*,
//! and then renamed.

use std::collections::BTreeSet;

use super::backlog::{Cause, Round, SourceKey};
use super::fault::{Fault, transient_cause};
use super::key_writer::KeyWriter;
use super::origin::{Origin, Page, Primary};
use crate::connections::redis_databases::DatabaseMap;
use crate::follow::beginning;
use crate::keys::entry::Found;
use crate::keys::piece::Piece;
use crate::migrations::event_migration::EventMigration;
use crate::migrations::stop::Stop;
use crate::sources::redis_dumps::{DumpReader, Dumped};
use crate::sources::source::Source as _;
use crate::writer::batches::Unit;
use crate::writer::target::Target;

/// Returns the part of the checkpoint that holds the state of a migration by events.
pub(super) fn state_of(target: &Target) -> EventMigration {
    let events = target.checkpoint.as_ref().and_then(|checkpoint| checkpoint.events.as_deref());
    events.cloned().unwrap_or_default()
}

/// Commits the pending writes, and then changes the checkpoint's event state.
pub(super) fn update_state(
    target: &mut Target,
    change: impl Fn(&mut EventMigration),
) -> Result<(), Stop> {
    target.update(|checkpoint| checkpoint.events.iter_mut().for_each(|events| change(events)))
}

/// The outcome of copying one key.
pub(super) struct Copied {
    pub(super) key: SourceKey,
    /// The number of bytes read.
    pub(super) len: usize,
    /// Why the key could not be copied, if it failed.
    pub(super) flaw: Option<String>,
}

/// Copies and commits the keys of a round, except those that cannot be read or stored.
pub(super) fn copy_round(
    origin: &mut Origin,
    target: &mut Target,
    round: &Round,
) -> Result<Vec<Copied>, Fault> {
    let mut copied = Vec::new();
    for page in origin.pages_of(round.keys())? {
        let primary = origin.primary(page.primary_index);
        let source_database = page.database;
        let Some(database) = primary.redis.databases.target_of(source_database)? else { continue };
        claim(target, &primary.redis.databases, database)?;
        let source_key = |name: Vec<u8>| SourceKey { database: source_database, name };
        let mut writer = KeyWriter::new(target, database);
        let missing = read_page(primary, page, &mut writer)?;
        for name in missing {
            let is_deleted = round.get(&source_key(name.clone())) == Some(&Cause::Change);
            if is_deleted {
                writer.delete(name)?;
            }
        }
        let outcomes = writer.outcomes.into_iter();
        copied.extend(outcomes.map(|it| Copied {
            key: source_key(it.name),
            len: it.len,
            flaw: it.flaw,
        }));
        // A key whose copy failed midway may have left a staging key.
        remove_staging(target)?;
    }
    target.flush()?;
    Ok(copied)
}

/// Copies and commits the keys of a round, and fails if any key cannot be copied.
pub(super) fn copy_all(
    origin: &mut Origin,
    target: &mut Target,
    round: &Round,
) -> Result<(), Fault> {
    let flaw = copy_round(origin, target, round)?.into_iter().find_map(|copied| copied.flaw);
    flaw.map_or(Ok(()), |why| Err(why.into()))
}

/// Records in the checkpoint that the migration writes to a database. Fails if the database holds
/// foreign keys: a client or another migration may have filled a database that the source was not
/// using.
fn claim(target: &mut Target, databases: &DatabaseMap, database: u8) -> Result<(), Stop> {
    if state_of(target).filled.contains(&database) {
        return Ok(());
    }
    if beginning::has_keys(target, databases, database)? {
        return Err(format!(
            "the source now uses database {database}, where Ringcask has keys that are not of this migration"
        )
        .into());
    }
    update_state(target, |state| state.filled.extend([database]))
}

/// Passes the keys of a page to the writer. Returns the keys that the source lacks.
fn read_page(
    primary: &mut Primary,
    page: Page,
    writer: &mut KeyWriter<'_>,
) -> Result<Vec<Vec<u8>>, Fault> {
    primary.keys.connection().select(page.database)?;
    let destination = writer.destination();
    let mut reader =
        DumpReader::new(primary.keys.values(), destination, &mut primary.slow_keys, page.names);
    let mut missing = Vec::new();
    let mut unread = BTreeSet::new();
    while let Some((name, dumped)) = reader.next()? {
        match dumped {
            Dumped::Missing => missing.push(name),
            Dumped::Unreadable => drop(unread.insert(name)),
            Dumped::Whole(held) => writer.write_whole(name, *held)?,
        }
    }

    // Read the remaining keys in pieces. If one changes meanwhile, its event triggers another copy.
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
    for (name, why) in primary.keys.take_unread() {
        if let Some(error) = transient_cause(&why) {
            return Err(error.into());
        }
        unread.remove(&name);
        writer.give_up(name, format!("cannot copy {why}"));
    }
    missing.extend(unread);
    Ok(missing)
}

/// Deletes the staging key that an interrupted copy has left.
pub(super) fn remove_staging(target: &mut Target) -> Result<(), Stop> {
    let Some((database, staging)) = state_of(target).staging else { return Ok(()) };
    target.push(Unit::of(database, &[b"DEL", &staging]))?;
    update_state(target, |state| state.staging = None)
}
