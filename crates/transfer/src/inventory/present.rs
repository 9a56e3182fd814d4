//! Finds out which of the things in a source's inventory the target already has.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use client::Client;
use redis::indexes::SavedIndex;

use super::{Inventory, events};
use crate::connections::redis_connection::{RedisConnection, unless_refused};
use crate::connections::redis_indexes::{IndexName, is_unloaded};

/// The target's counterpart to an inventory. Anything that the target refuses to report is missing,
/// so the default value describes a target that reports nothing.
#[derive(Debug, Default)]
pub struct Present {
    /// Whether source and target are the same Ringcask store.
    pub(super) is_same_store: bool,
    /// The source code of each library, by its name.
    pub(super) libraries: Option<BTreeMap<String, Vec<u8>>>,
    /// The target's indexes, for each database in which the source has indexes.
    pub(super) indexes: BTreeMap<u8, Vec<SavedIndex>>,
    /// Those of `indexes` that are unloaded because they do not fit into memory.
    pub(super) unloaded: BTreeSet<IndexName>,
    /// The target's `notify-keyspace-events`.
    pub(super) event_letters: Option<String>,
}

/// The libraries and indexes that an unfinished migration has stored at the target, and may
/// therefore replace.
#[derive(Debug, Default)]
pub struct OwnedByMigration {
    pub(crate) libraries: BTreeSet<String>,
    pub(crate) indexes: BTreeSet<IndexName>,
}

impl Present {
    /// Queries the server of `client`. Returns the default if that server does not speak Redis's
    /// protocol.
    pub fn beside(client: &mut Client, inventory: &Inventory) -> io::Result<Self> {
        match unless_refused(inventory.redis.scope().beside(client))? {
            Some(mut connection) => Self::read(&mut connection, inventory),
            None => Ok(Self::default()),
        }
    }

    /// Queries the target, but only about the kinds of things that the source has.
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
