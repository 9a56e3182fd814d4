//! Which keys of a backup are restored, and what happens to those that the cluster has already.

use std::ffi::OsString;
use std::io;

use crate::keys::parse_database;
use transfer::keys::entry::{Found, Place};
use transfer::moves::unfinished::Unfinished;
use transfer::sources::source::Source;
use transfer::writer::pieces::Existing;

/// The options of a restore into a cluster that has data.
#[derive(Clone, Debug, Default, PartialEq, Eq, clap::Args)]
#[group(multiple = true, conflicts_with = "folder")]
pub(crate) struct Selection {
    /// Restore only this database. The cluster may have data.
    #[arg(long, value_name = "NUMBER", value_parser = parse_database)]
    database: Option<u8>,
    /// Restore only keys that begin with this. The cluster may have data.
    #[arg(long, value_name = "PREFIX")]
    prefix: Option<OsString>,
    /// Restore into a cluster that has data, and keep its keys as they are [default with --database or --prefix].
    #[arg(long, conflicts_with = "replace")]
    keep_existing: bool,
    /// Restore into a cluster that has data, and replace its keys by those of the backup.
    #[arg(long)]
    replace: bool,
}

impl Selection {
    /// Returns whether no option is given, so that the cluster must be empty.
    pub(super) fn needs_empty_cluster(&self) -> bool {
        *self == Self::default()
    }

    pub(super) fn existing(&self) -> Existing {
        if self.replace || self.needs_empty_cluster() { Existing::Replace } else { Existing::Keep }
    }

    fn has(&self, database: u8, key: &[u8]) -> bool {
        self.database.is_none_or(|chosen| chosen == database)
            && self.prefix.as_ref().is_none_or(|prefix| key.starts_with(prefix.as_encoded_bytes()))
    }
}

/// The selected keys of a source.
pub(super) struct Selected {
    pub(super) source: Box<dyn Source>,
    pub(super) selection: Selection,
    /// The moves from a Redis during which the backup was made.
    pub(super) moves: Unfinished,
}

impl Source for Selected {
    fn next(&mut self) -> io::Result<Found> {
        let mut found = self.source.next()?;
        self.moves.look_for_checkpoint(&found);
        if found.key().is_some_and(|(database, key)| !self.selection.has(database, key)) {
            return Ok(Found::Nothing);
        }
        self.moves.count_shifted(&mut found);
        Ok(found)
    }

    fn place(&self) -> Place {
        self.source.place()
    }

    fn position(&self) -> u64 {
        self.source.position()
    }

    /// Libraries belong to no database and have no prefix.
    fn libraries(&self) -> Vec<Vec<u8>> {
        let Selection { database, prefix, .. } = &self.selection;
        if database.is_none() && prefix.is_none() { self.source.libraries() } else { Vec::new() }
    }

    fn notes(&self) -> Vec<String> {
        self.source.notes()
    }

    fn left_out(&self) -> Vec<String> {
        [self.source.left_out(), self.moves.left_out_of_restore()].concat()
    }
}
