//! Reads the keys of an export from a snapshot, pulled from the servers in the same way as for a
//! backup.

use std::{error, fmt, io};

use client::Client;
use redis::indexes::SavedIndex;

use terminal::progress;
use transfer::formats::backup_contents::SavedApplication;
use transfer::keys::entry::{End, Found, Place};
use transfer::migrations::unfinished::Unfinished;
use transfer::sinks::sink::{self, Sink};
use transfer::sources::cluster::pulled_copy::{Extent, PulledCopy};
use transfer::sources::source::Source;

use super::form::Form;
use super::report::Written;

/// A snapshot of the keys in a scope: one application, or the shared databases. Keys have the
/// database numbers that the scope's clients use.
pub(super) struct Snapshot {
    copy: PulledCopy,
    application: Option<SavedApplication>,
    moves: Unfinished,
}

/// Why the servers delivered no snapshot, or only part of one. This type is wrapped in an
/// [`io::Error`], where it distinguishes the failure from an output error.
#[derive(Debug)]
pub(super) struct NoSnapshot(String);

impl Snapshot {
    /// Makes the servers take a snapshot.
    pub(super) fn open(client: &mut Client, form: Form<'_>) -> io::Result<Self> {
        // An unfinished migration from Redis shifts the keys' expiry times, and the export must
        // undo that. It is safe to look for migrations before the snapshot: one that ends in
        // between leaves no shifted time.
        let moves = Unfinished::find(client, form.scope);
        let extent = form.scope.name().map_or(Extent::Plain, Extent::Application);
        let copy = PulledCopy::open(client, extent, form.prefix);
        let copy = copy.map_err(|why| io::Error::other(NoSnapshot(why)))?;
        Ok(Self { application: copy.contents.applications.first().cloned(), copy, moves })
    }

    pub(super) fn taken_at(&self) -> End {
        self.copy.cut_at
    }

    /// Returns the source code of the function libraries.
    pub(super) fn functions(&self) -> Vec<Vec<u8>> {
        self.libraries().into_iter().filter(|it| SavedIndex::in_source(it).is_none()).collect()
    }

    pub(super) fn indexes(&self) -> Vec<SavedIndex> {
        self.libraries().iter().filter_map(|source| SavedIndex::in_source(source)).collect()
    }

    /// Writes the keys that `form` asks for.
    pub(super) fn write(&mut self, sink: &mut dyn Sink, form: Form<'_>) -> io::Result<Written> {
        let progress = progress::bar(progress::RECORDS, "exporting", Some(self.copy.key_count));
        let count = sink::copy(self, sink, &progress, |found| form.wanted_part(found))?;
        let notes = [self.copy.notes(), self.moves.notes_of_export()].concat();
        let unread = self.moves.unread_deadlines().into_iter().collect();
        Ok(Written { count, unread, notes, ..Written::default() })
    }

    /// Translates a key's stored database number into the number that its application uses.
    fn with_own_number(&self, found: Found) -> Found {
        let Some(((stored, _), application)) = found.key().zip(self.application.as_ref()) else {
            return found;
        };
        match (0..).zip(&application.databases).find(|(_, number)| **number == stored) {
            Some((database, _)) => found.moved_to(database),
            None => Found::Bad("a server has sent a key of another application".to_owned()),
        }
    }
}

impl Source for Snapshot {
    fn next(&mut self) -> io::Result<Found> {
        let marked = |error: io::Error| io::Error::new(error.kind(), NoSnapshot(error.to_string()));
        let found = self.copy.next().map_err(marked)?;
        let found = self.with_own_number(found);
        Ok(self.moves.as_finished(found))
    }

    fn place(&self) -> Place {
        self.copy.place()
    }

    fn position(&self) -> u64 {
        self.copy.position()
    }

    fn libraries(&self) -> Vec<Vec<u8>> {
        match &self.application {
            Some(application) => application.libraries.clone(),
            None => self.copy.libraries(),
        }
    }
}

impl fmt::Display for NoSnapshot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl error::Error for NoSnapshot {}
