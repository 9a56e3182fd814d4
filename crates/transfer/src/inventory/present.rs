//! What the target has already of the things in an inventory.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use client::Client;
use redis::indexes::SavedIndex;

use super::{Inventory, events};
use crate::connections::redis_connection::{RedisConnection, unless_refused};
use crate::connections::redis_indexes::{IndexName, is_unloaded};

/// The target's side. It lacks what the target refuses to tell, so the default is a target that
/// tells nothing.
#[derive(Debug, Default)]
pub struct Present {
    /// Whether the source is a Ringcask, and the same store.
    pub(super) is_same_store: bool,
    /// The source code of each library, by its name.
    pub(super) libraries: Option<BTreeMap<String, Vec<u8>>>,
    /// The indexes of the databases in which the source has any.
    pub(super) indexes: BTreeMap<u8, Vec<SavedIndex>>,
    /// Those of them that do not fit into memory.
    pub(super) unloaded: BTreeSet<IndexName>,
    /// Its `notify-keyspace-events`.
    pub(super) event_letters: Option<String>,
}

/// The names of what an unfinished move has stored at the target, and so may replace.
#[derive(Debug, Default)]
pub struct Brought {
    pub(crate) libraries: BTreeSet<String>,
    pub(crate) indexes: BTreeSet<IndexName>,
}

impl Present {
    /// Asks the server of `client`, unless that does not speak Redis's protocol.
    pub fn beside(client: &mut Client, inventory: &Inventory) -> io::Result<Self> {
        match unless_refused(inventory.redis.scope().beside(client))? {
            Some(mut connection) => Self::read(&mut connection, inventory),
            None => Ok(Self::default()),
        }
    }

    /// Asks the target for the kinds of things that the source has.
    pub(crate) fn read(target: &mut RedisConnection, inventory: &Inventory) -> io::Result<Self> {
        let mut present = Self::default();
        if let Some(id) = inventory.servers.iter().find_map(|server| server.info.ringcask_id()) {
            let info = unless_refused(target.info())?;
            present.is_same_store = info.is_some_and(|info| info.ringcask_id() == Some(id));
        }
        if !inventory.libraries().is_empty() {
            present.libraries = unless_refused(target.libraries_by_name())?;
        }
        let databases: BTreeSet<u8> = inventory.indexes().keys().map(|it| it.database).collect();
        for database in databases {
            if let Some(indexes) = unless_refused(target.indexes_of(database))? {
                for index in &indexes {
                    if unless_refused(is_unloaded(target, index))? == Some(true) {
                        present.unloaded.insert(IndexName::of(index));
                    }
                }
                present.indexes.insert(database, indexes);
            }
        }
        if !inventory.event_letters().is_empty() {
            present.event_letters = target.setting(events::SETTING)?;
        }
        Ok(present)
    }
}
