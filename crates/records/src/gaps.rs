//! Records which keyspace events are missing, where the loss is known to affect only some classes
//! of some databases (R164).
//!
//! | cause | databases | classes |
//! |---|---|---|
//! | an announcement lacks classes that are on | those of its keys | the lacking ones |
//! | a server became a primary without the setting | all | the lacking ones |
//! | an update has too many events | those of its keys | all |
//! | a server has over 16 MiB of unsent events | those with most, until the rest fits | all |
//!
//! Other losses affect all subscribers: a lost frame, a silent primary, a term that ends without a
//! hand-over, and a failed write or sync.

use bitcask::reserved::cleared_database;
use record_names::STORED_DATABASE_COUNT;

use crate::events::Classes;

/// The classes of events that are missing for the keys of one database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Gap {
    /// The stored database.
    pub database: u8,
    /// The classes of which at least one event may be missing.
    pub classes: Classes,
}

/// At most one gap for each database.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Gaps(Vec<Gap>);

impl Gaps {
    /// Notes that events of a database are missing.
    pub fn add(&mut self, gap: Gap) {
        match self.0.iter_mut().find(|known| known.database == gap.database) {
            Some(known) => known.classes.0 |= gap.classes.0,
            None if gap.classes.is_empty() => {}
            None => self.0.push(gap),
        }
    }

    /// Notes that events are missing in the databases of these [names](record_names).
    pub fn add_for_names<'n>(&mut self, names: impl Iterator<Item = &'n [u8]>, classes: Classes) {
        for database in names.filter_map(database_of) {
            self.add(Gap { database, classes });
        }
    }

    /// Notes that events of these classes may be missing in any database.
    pub fn add_everywhere(&mut self, classes: Classes) {
        for database in 0..STORED_DATABASE_COUNT {
            self.add(Gap { database, classes });
        }
    }

    /// Returns whether nothing is missing.
    #[must_use]
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the gaps.
    #[inline]
    pub fn iter(&self) -> impl Iterator<Item = Gap> {
        self.0.iter().copied()
    }
}

/// Returns the database whose clients are notified of a change to the record `name`. That record is
/// a key, or a *clearing*, which deletes a database's keys in a slot.
pub(crate) fn database_of(name: &[u8]) -> Option<u8> {
    let database =
        record_names::key_in(name).map(|(database, _)| database).or(cleared_database(name));
    database.filter(|database| *database < STORED_DATABASE_COUNT)
}
