//! Finds unfinished migrations from a Redis, which other commands must take into account. A
//! migration's databases hold a *checkpoint* (a key with the migration's state) and expiry times
//! that are *shifted* far into the future. Nobody else may write to those databases (R86).

use std::collections::BTreeMap;
use std::io;

use client::Client;
use record_names::DATABASE_COUNT;
use resp::Reply;

use crate::connections::redis_connection::{RedisConnection, error_of};
use crate::connections::scope::Scope;
use crate::formats::backup_contents::Contents;
use crate::keys::entry::{End, Found};
use crate::keys::piece::Part;
use crate::keys::skew::Skew;
use terminal::show;

use super::checkpoint::{Checkpoint, KEY, Phase};
use super::deadlines::shift_back;
use super::mutants::is_planted;

const NOT_A_SNAPSHOT: &str =
    "Until --finish its keys are not a snapshot, and only its follower should write them";

/// The unfinished migrations of a store or a backup.
#[derive(Debug, Default)]
pub struct Unfinished {
    checkpoints: Vec<Checkpoint>,
    /// For each database, the index of the checkpoint whose migration fills it.
    owners: BTreeMap<u8, usize>,
    /// An error that prevented a checkpoint from being read, so that there may be more migrations.
    doubt: Option<String>,
    /// How many expiry times looked shifted, but were left unchanged.
    shifted_count: u64,
}

impl Unfinished {
    /// Reads the checkpoints in all databases of a scope, as far as the user's permissions allow.
    pub fn find(client: &mut Client, scope: &Scope) -> Self {
        let mut migrations = Self::default();
        if let Err(error) =
            scope.beside(client).and_then(|own| migrations.read(own, scope, scope.database_count()))
        {
            migrations.doubt = Some(error.to_string());
        }
        migrations
    }

    /// Reads the checkpoints of a Ringcask source, with the database numbers that `connection`
    /// uses.
    pub(crate) fn at_source(mut connection: RedisConnection) -> io::Result<Self> {
        let mut migrations = Self::default();
        let database_count = connection.database_count()?;
        migrations.read(connection, &Scope::PLAIN, database_count)?;
        Ok(migrations)
    }

    /// Returns whether a migration is filling this database.
    pub(crate) fn fills(&self, database: u8) -> bool {
        self.owners.contains_key(&database)
    }

    fn read(
        &mut self,
        mut connection: RedisConnection,
        scope: &Scope,
        database_count: u8,
    ) -> io::Result<()> {
        for database in 0..database_count {
            connection.add(&[b"SELECT", database.to_string().as_bytes()]);
            connection.add(&[b"GET", KEY]);
        }
        connection.send()?;
        for database in 0..database_count {
            let is_selected = connection.reply(error_of)?.is_none();
            connection.reply(|reply| match reply {
                Reply::Bulk(text) if is_selected => self.add(text, database, scope),
                other => self.doubt = self.doubt.take().or_else(|| error_of(other)),
            })?;
        }
        Ok(())
    }

    /// Adds the checkpoint that was found in database `home` of `scope`.
    fn add(&mut self, text: &[u8], home: u8, scope: &Scope) {
        let Ok(checkpoint) = serde_json::from_slice::<Checkpoint>(text) else { return };
        // For an adopted database, the migration may use the application's numbering while `scope`
        // uses the shared one, or vice versa. Then only `home` is known to belong to the migration.
        let has_same_numbers = checkpoint.application.is_some() == scope.name().is_some();
        let is_filled = |database: &u8| match has_same_numbers {
            true => checkpoint.databases.has_target(*database),
            false => *database == home,
        };
        for database in (0..scope.database_count()).filter(is_filled) {
            self.owners.entry(database).or_insert(self.checkpoints.len());
        }
        self.checkpoints.push(checkpoint);
    }

    /// Returns whether any migration was found.
    pub fn has_any(&self) -> bool {
        !self.checkpoints.is_empty()
    }

    /// Returns a note for each migration. `effect` says what shifted expiry times mean for the
    /// current command.
    pub fn notes(&self, effect: &str) -> Vec<String> {
        let note = |checkpoint: &Checkpoint| {
            let state = match checkpoint.phase {
                Phase::Copying => "is not finished, and its first copy is not complete",
                Phase::Following | Phase::Finishing => "is not finished",
            };
            let effect = if checkpoint.has_shifted_deadlines() { effect } else { NOT_A_SNAPSHOT };
            let into =
                checkpoint.application.as_ref().map(|it| format!(" into {}", it.escape_debug()));
            format!("note: a migration from a Redis{} {state}. {effect}", into.unwrap_or_default())
        };
        self.checkpoints.iter().map(note).collect()
    }

    /// Returns a refusal if importing into `database` is not allowed, because a migration's
    /// follower would then continue on changed keys.
    pub fn refusal(&self, database: u8) -> Option<String> {
        if is_planted("an import into a move") {
            return None;
        }
        let owner = self.owner_of(database).filter(|owner| owner.phase != Phase::Copying)?;
        Some(format!(
            "database {database} belongs to a migration from a Redis; --finish it first. If that Redis is lost, {} ends the migration and keeps its keys",
            owner.ending_command()
        ))
    }

    fn owner_of(&self, database: u8) -> Option<&Checkpoint> {
        self.checkpoints.get(*self.owners.get(&database)?)
    }

    /// Returns a key as it will be after its migration, with real expiry times. A checkpoint
    /// becomes `Found::Nothing`.
    pub fn as_finished(&mut self, mut found: Found) -> Found {
        let Some((database, key)) = found.key() else { return found };
        match self.owner_of(database).map(|it| (it.has_shifted_deadlines(), it.skew)) {
            None => self.shifted_count += shifted_count(&mut found),
            Some(_) if key == KEY => return Found::Nothing,
            Some((true, skew)) => {
                change_deadlines(&mut found, |stored_ms| {
                    shift_back(stored_ms, skew).unwrap_or(stored_ms)
                });
            }
            Some((false, _)) => {}
        }
        found
    }

    /// Returns the notes for an export whose keys have passed through
    /// [`as_finished`](Self::as_finished).
    pub fn notes_of_export(&self) -> Vec<String> {
        self.notes("Expiry times in this export are those that --finish will set")
    }

    /// Returns a message if an export's expiry times may be wrong, because they look shifted and a
    /// checkpoint could not be read.
    pub fn unread_deadlines(&self) -> Option<String> {
        let why = self.doubt.as_ref().filter(|_| self.shifted_count > 0)?;
        Some(format!(
            "the true value of {}, which may be 1,115 years late because of an unfinished migration from a Redis, whose checkpoint cannot be read: {why}",
            show::count(self.shifted_count, "expiry time")
        ))
    }

    /// If `found` is a checkpoint in a backup with these `contents`, adds it and returns `true`.
    /// Databases are then numbered as the backup's keys are.
    pub(super) fn add_saved(&mut self, found: &Found, contents: &Contents) -> bool {
        let Some((home, checkpoint)) = checkpoint_in(found) else { return false };
        if self.checkpoints.contains(&checkpoint) {
            return true;
        }
        let owner = contents.applications.iter().find(|it| it.databases.contains(&home));
        let numbering = match (&checkpoint.application, owner) {
            (None, _) => (0..DATABASE_COUNT).collect(),
            (Some(_), Some(application)) => application.databases.clone(),
            (Some(_), None) => Vec::new(),
        };
        let filled = (0..).zip(numbering).filter(|(it, _)| checkpoint.databases.has_target(*it));
        for database in filled.map(|(_, stored)| stored).chain([home]) {
            self.owners.entry(database).or_insert(self.checkpoints.len());
        }
        self.checkpoints.push(checkpoint);
        true
    }

    /// Returns whether a key has an expiry time that looks shifted, although no known migration
    /// fills its database.
    pub(super) fn may_lack_checkpoint_of(&self, found: &mut Found) -> bool {
        let has_owner = found.key().is_some_and(|(database, _)| self.owner_of(database).is_some());
        !has_owner && shifted_count(found) > 0
    }

    /// Returns the notes for a restore whose keys have passed through
    /// [`as_finished`](Self::as_finished).
    pub(super) fn notes_of_restore(&self) -> Vec<String> {
        let note = |checkpoint: &Checkpoint| {
            let effect = match checkpoint.phase {
                Phase::Copying => "whose first copy was not complete, so keys may be missing",
                Phase::Following | Phase::Finishing => "and has the keys that had arrived",
            };
            format!("the backup was made during a migration from a Redis, {effect}")
        };
        self.checkpoints.iter().map(note).collect()
    }
}

/// Returns whether a key is the checkpoint of a migration.
pub fn is_checkpoint(found: &Found) -> bool {
    checkpoint_in(found).is_some()
}

/// If `found` is a checkpoint, returns its database and the parsed checkpoint.
fn checkpoint_in(found: &Found) -> Option<(u8, Checkpoint)> {
    let (database, text) = match found {
        Found::Entry(entry) if entry.key == KEY => (0, &entry.value),
        Found::Piece(piece) if piece.key == KEY => (piece.database, piece.rows.first()?.first()?),
        _ => return None,
    };
    Some((database, serde_json::from_slice(text).ok()?))
}

/// Counts the expiry times of a key and its fields that look shifted.
fn shifted_count(found: &mut Found) -> u64 {
    let mut count = 0;
    change_deadlines(found, |stored_ms| {
        count += u64::from(shift_back(stored_ms, Skew::default()).is_some());
        stored_ms
    });
    count
}

/// Applies `change` to the expiry times of a key and of its fields.
fn change_deadlines(found: &mut Found, mut change: impl FnMut(u64) -> u64) {
    let (end, fields) = match found {
        Found::Entry(entry) => (&mut entry.end, &mut [][..]),
        Found::Piece(piece) if piece.part == Part::Hash => (&mut piece.end, &mut *piece.rows),
        Found::Piece(piece) => (&mut piece.end, &mut [][..]),
        _ => return,
    };
    *end = end.map(|End(stored_ms)| End(change(stored_ms)));
    for word in fields.iter_mut().filter_map(|row| row.get_mut(2)) {
        if let Some(stored_ms) = str::from_utf8(word).ok().and_then(|text| text.parse().ok()) {
            *word = change(stored_ms).to_string().into();
        }
    }
}
