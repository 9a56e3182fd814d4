//! Selects which keys of a backup are restored, and what happens to keys that the cluster already
//! has.
//!
//! The selecting options apply to the shared databases, or to the databases of `--app`. A recovery
//! may bring back keys that were flushed before a `pin` or `unpin`. A restore skips those keys,
//! because no request can read them.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io;
use std::path::PathBuf;

use client::Client;
use eviction::Databases;
use record_names::DATABASE_COUNT;
use redis::indexes::SavedIndex;
use terminal::show;

use super::plan::Plan;
use crate::connections::redis_databases::{DatabaseMap, parse_database};
use crate::connections::redis_indexes::IndexName;
use crate::connections::routes::Routes;
use crate::connections::scope::Scope;
use crate::formats::backup_contents::Contents;
use crate::keys::entry::{End, Found, Place};
use crate::migrations::finished_keys::FinishedKeys;
use crate::migrations::unfinished::is_checkpoint;
use crate::sources::source::Source;
use crate::writer::pieces::Existing;

/// The options of a restore into a cluster that has data.
#[derive(Clone, Debug, Default, PartialEq, Eq, clap::Args)]
pub struct Selection {
    /// Restore only this database; with --app, by the application's own number. The cluster may have data.
    #[arg(long, value_name = "NUMBER", value_parser = parse_database)]
    pub(super) database: Option<u8>,
    /// Restore only these databases, and give them these numbers, such as 3:9. The cluster may have data.
    #[arg(long, value_name = "FROM:TO[,FROM:TO...]", conflicts_with = "database", value_parser = parse_map)]
    map_db: Option<DatabaseMap>,
    /// Of a history, restore the last restore point until this time: 14:02, '2027-01-04 14:02:50', 2027-01-04T14:02:50Z, or 10m for ten minutes ago [default: the newest].
    #[arg(long, value_name = "TIME")]
    pub at: Option<String>,
    /// Restore only keys that begin with this, of the shared databases or of --app. The cluster may have data.
    #[arg(long, value_name = "PREFIX")]
    pub(super) prefix: Option<OsString>,
    /// Restore into a cluster that has data, and keep its keys as they are [default with --database, --map-db or --prefix].
    #[arg(long, conflicts_with = "replace")]
    keep_existing: bool,
    /// Restore into a cluster that has data, and replace its keys by those of the backup.
    #[arg(long)]
    pub(super) replace: bool,
    /// With --app: restore it under this name; a new application gets a new password. With --database alone: restore it into this application, which has adopted it. With --map-db alone: into this application's databases.
    #[arg(long = "as", value_name = "NAME", value_parser = parse_name)]
    pub(super) new_name: Option<String>,
    /// Only warn if the target's policies or limits would evict keys or refuse writes, and restore the rest if some keys cannot be restored.
    #[arg(long)]
    pub(super) accept_risks: bool,
    /// With --app: make the application exactly what it was, at its present address. What it has now stays beside it, so `app swap` takes that back. Asks before it acts.
    #[arg(long)]
    #[arg(conflicts_with_all = ["database", "map_db", "prefix", "keep_existing", "replace", "new_name", "from_part"])]
    pub rewind: bool,
    /// Rewind in place, when no databases or no space are free for a second copy: close the application, save what it has now to this new file, and replace its keys. Clients wait until the end.
    #[arg(long, value_name = "FILE", requires = "rewind")]
    pub(super) set_aside: Option<PathBuf>,
    /// Do not ask before a rewind.
    #[arg(long, requires = "rewind")]
    pub(super) yes: bool,
    /// Write the result of a rewind as one line of JSON.
    #[arg(long, requires = "rewind")]
    pub json: bool,
}

fn parse_name(name: &str) -> Result<String, applications::Error> {
    applications::check_name(name).map(|()| name.to_owned())
}

fn parse_map(text: &str) -> Result<DatabaseMap, &'static str> {
    let map: DatabaseMap = text.parse()?;
    let is_possible = map.pairs().iter().all(|(from, _)| *from < u32::from(DATABASE_COUNT));
    if is_possible {
        Ok(map)
    } else {
        Err("a backup has databases 0 to 15; --app names an application's")
    }
}

impl Selection {
    /// Returns each database that an option names, with its number in the target.
    pub(super) fn named_databases(&self) -> Vec<(u8, u8)> {
        let mapped = self.map_db.iter().flat_map(DatabaseMap::pairs);
        let mapped = mapped.filter_map(|(from, to)| Some((from.try_into().ok()?, to)));
        mapped.chain(self.database.map(|database| (database, database))).collect()
    }

    /// Returns the command-line options that say which keys are stored, and how.
    pub(super) fn words(&self) -> Vec<String> {
        let pairs =
            self.named_databases().into_iter().map(|(from, to)| format!("--map-db {from}:{to}"));
        let mut words: Vec<String> = pairs.collect();
        words.extend(self.set_aside.iter().map(|path| format!("--set-aside {}", path.display())));
        let prefix = self.prefix.as_ref().map(|it| it.as_encoded_bytes().escape_ascii());
        words.extend(prefix.map(|prefix| format!("--prefix {prefix}")));
        for (is_given, flag) in
            [(self.keep_existing, "--keep-existing"), (self.replace, "--replace")]
        {
            if is_given {
                words.push(flag.to_owned());
            }
        }
        words
    }

    /// Returns whether the restore stores all keys of an application, and overwrites existing ones.
    pub(super) fn replaces_all(&self) -> bool {
        !self.is_partial() && self.existing() == Existing::Replace
    }

    /// Returns a database's number in the target, or `None` if the database is not selected.
    pub(super) fn target_of(&self, database: u8) -> Option<u8> {
        let named = self.named_databases();
        let target = named.iter().find(|(from, _)| *from == database).map(|(_, to)| *to);
        if named.is_empty() { Some(database) } else { target }
    }

    /// Returns whether the target must be empty, because no option says what happens to existing
    /// keys.
    pub(super) fn needs_empty_cluster(&self) -> bool {
        !(self.is_partial() || self.keep_existing || self.replace)
    }

    /// Returns whether only some databases or a prefix are selected. Function libraries are then
    /// skipped.
    pub(super) fn is_partial(&self) -> bool {
        self.database.is_some() || self.map_db.is_some() || self.prefix.is_some()
    }

    pub(super) fn existing(&self) -> Existing {
        if self.replace || self.needs_empty_cluster() { Existing::Replace } else { Existing::Keep }
    }

    /// Returns those of an application's stored databases that are selected.
    pub(super) fn among(&self, stored: &[u8]) -> Databases {
        let selected = (0..).zip(stored).filter(|(number, _)| self.target_of(*number).is_some());
        selected.map(|(_, database)| *database).collect()
    }

    pub(super) fn has(&self, key: &[u8]) -> bool {
        self.prefix.as_ref().is_none_or(|prefix| key.starts_with(prefix.as_encoded_bytes()))
    }
}

/// A source that yields only the selected keys of another source, plus the checkpoints of all
/// migrations from a Redis.
pub(super) struct Selected {
    source: Box<dyn Source>,
    selection: Selection,
    /// Where the selected databases go.
    routes: Routes,
    /// For each selected database without a route: the reason, and the number of its keys read so
    /// far.
    refused: BTreeMap<u8, (String, u64)>,
    /// Whether the function libraries of clients without an application are restored.
    has_libraries: bool,
    /// The scope that receives the indexes of the backup's shared databases.
    shared_databases_scope: Scope,
}

impl Selected {
    /// Wraps `source`, so that it yields the selected keys for which `plan` has a route.
    pub(super) fn new(source: Box<dyn Source>, selection: &Selection, plan: &Plan) -> Self {
        let refused = plan.refusals.iter().map(|(database, why)| (*database, (why.clone(), 0)));
        Self {
            source,
            selection: selection.clone(),
            routes: plan.routes.clone(),
            refused: refused.collect(),
            has_libraries: plan.is_whole,
            shared_databases_scope: plan.shared_databases_scope(),
        }
    }

    /// Returns the keys to store, with their real expiry times where a migration had shifted them.
    pub(super) fn finished(self, client: &Client, contents: &Contents) -> FinishedKeys {
        let interrupt = client.config().interrupt.clone().unwrap_or_default();
        FinishedKeys::new(Box::new(self), contents.clone(), interrupt)
    }

    /// Returns a line for each database without a route in which keys were found so far, and for
    /// each index of a shared database without a route.
    pub(super) fn refused(&self) -> Vec<String> {
        let keys = self.refused.values().filter(|(_, count)| *count > 0);
        let keys = keys.map(|(why, count)| format!("{} {why}", show::count(*count, "key")));
        let indexes = self.indexes().filter(|_| self.selection.prefix.is_none());
        let indexes = indexes.filter_map(|index| {
            let (why, _) = self.refused.get(&index.database)?;
            Some(format!("the index {} {why}", index.name.escape_ascii()))
        });
        keys.chain(indexes).collect()
    }

    /// Returns the indexes of the backup's shared databases.
    fn indexes(&self) -> impl Iterator<Item = SavedIndex> {
        self.source.libraries().into_iter().filter_map(|source| SavedIndex::in_source(&source))
    }

    /// Returns the target database for an index of a shared database. An application that had
    /// adopted a database brings its own indexes.
    fn target_of(&self, index: &SavedIndex) -> Option<u8> {
        let route = self.routes.get(index.database)?;
        (route.scope == self.shared_databases_scope).then_some(route.database)
    }
}

impl Source for Selected {
    fn next(&mut self) -> io::Result<Found> {
        let found = self.source.next()?;
        // Pass on every checkpoint, even of a database that is not selected: it may be in a
        // different database than the keys of its migration.
        if is_checkpoint(&found) {
            return Ok(found);
        }
        let Some((database, key)) = found.key() else { return Ok(found) };
        if !self.selection.has(key) {
            return Ok(Found::Nothing);
        }
        if self.routes.get(database).is_some() {
            return Ok(found);
        }
        if let Some((_, count)) = self.refused.get_mut(&database) {
            *count += u64::from(!matches!(&found, Found::Piece(piece) if piece.number > 1));
        }
        Ok(Found::Nothing)
    }

    fn set_target_time(&mut self, now: End) {
        self.source.set_target_time(now);
    }

    fn place(&self) -> Place {
        self.source.place()
    }

    fn position(&self) -> u64 {
        self.source.position()
    }

    fn libraries(&self) -> Vec<Vec<u8>> {
        if self.selection.prefix.is_some() {
            return Vec::new();
        }
        let route = |source: Vec<u8>| {
            let Some(index) = SavedIndex::in_source(&source) else {
                return self.has_libraries.then_some(source);
            };
            Some(SavedIndex { database: self.target_of(&index)?, ..index }.to_source())
        };
        self.source.libraries().into_iter().filter_map(route).collect()
    }

    fn notes(&self) -> Vec<String> {
        let mut notes = self.source.notes();
        // A restore of a prefix restores only keys, so name the omitted indexes.
        if self.selection.prefix.is_some() {
            let routed = self.indexes().filter(|index| self.target_of(index).is_some());
            notes.extend(routed.map(|index| IndexName::of(&index).left_out()));
        }
        notes
    }

    fn left_out(&self) -> Vec<String> {
        [self.source.left_out(), self.refused()].concat()
    }
}
