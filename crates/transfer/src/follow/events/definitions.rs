//! Copies a source's function libraries and search indexes (R111).
//!
//! Changes of libraries and indexes emit no events. So they are copied after each scan, and again
//! by `import --finish`. Both copies first delete what the source has dropped. The checkpoint lists
//! the libraries and indexes that the migration owns, and only those are replaced or deleted. If
//! the target already holds an index with the same definition, the migration does not become its
//! owner.

use std::collections::BTreeSet;

use super::copier::{state_of, update_state};
use super::origin::Origin;
use super::sides::Relation;
use crate::connections::redis_address::Redis;
use crate::connections::redis_indexes::IndexName;
use crate::follow::libraries;
use crate::inventory::gaps::{Kind, index_clash};
use crate::migrations::stop::Stop;
use crate::writer::indexes;
use crate::writer::pieces::Existing;
use crate::writer::target::Target;

/// Stores the source's libraries and indexes.
pub(super) fn copy(
    redis: &Redis,
    origin: &Origin,
    target: &mut Target,
    relation: Relation,
) -> Result<(), Stop> {
    if relation != Relation::SameScope {
        libraries::load(redis, target, &Vec::from_iter(origin.libraries()))?;
    }
    for index in origin.indexes() {
        let name = IndexName::of(index);
        let mut foreign = target.retry(|connection| connection.indexes_of(index.database))?;
        foreign.retain(|other| {
            let is_own = state_of(target).indexes.contains(&IndexName::of(other));
            !is_own && !redis.databases.fills_application()
        });
        if let Some(why) = index_clash(&foreign, index) {
            return Err(format!("cannot store {name}: {why}, or add --without indexes").into());
        }
        if foreign.iter().all(|other| other.name != index.name) {
            // Record the name first, so that an interrupted copy leaves no unrecorded index behind.
            update_state(target, |state| state.indexes.extend([name.clone()]))?;
        }
        target.retry(|connection| indexes::create(connection, index, Existing::Replace))?;
    }
    Ok(())
}

/// The copied libraries and indexes that the source has since dropped.
#[derive(Default)]
pub(super) struct Dropped {
    libraries: BTreeSet<String>,
    indexes: BTreeSet<IndexName>,
}

impl Dropped {
    /// Finds the dropped libraries and indexes. Skips the libraries or the indexes if the migration
    /// leaves them out.
    pub(super) fn find(origin: &Origin, target: &Target) -> Self {
        let mut dropped = Self::default();
        if origin.without.wants(Kind::Functions) {
            let names = origin.libraries().into_iter().map(rdb::library_name).collect();
            dropped.libraries = &libraries::own(target) - &names;
        }
        if origin.without.wants(Kind::Indexes) {
            let names = origin.indexes().into_iter().map(IndexName::of).collect();
            dropped.indexes = &state_of(target).indexes - &names;
        }
        dropped
    }

    /// Names one dropped library or index, if any.
    pub(super) fn example(&self) -> Option<String> {
        let library = self.libraries.first().map(|name| format!("the library {name}"));
        library.or_else(|| self.indexes.first().map(IndexName::to_string))
    }

    /// Deletes the dropped libraries and indexes at the target.
    pub(super) fn delete(self, target: &mut Target) -> Result<(), Stop> {
        libraries::delete(target, &self.libraries)?;
        for index in &self.indexes {
            target.retry(|connection| indexes::remove(connection, index))?;
        }
        Ok(())
    }
}
