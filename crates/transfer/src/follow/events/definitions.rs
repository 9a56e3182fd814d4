//! Copies what a source has besides keys: its libraries of functions and its search indexes (R111).
//!
//! No event tells of either. So they are copied after each scan, and again by the finishing step.
//! Both first delete those that the source no longer has. The checkpoint has the names of all that
//! the move has brought, and only those are deleted. A source's library or index replaces the
//! target's own of the same name, as in any import. Such an index then counts as the move's.

use std::collections::BTreeSet;

use super::copier::update_state;
use super::origin::Origin;
use super::sides::Relation;
use crate::connections::redis_connection::RedisConnection;
use crate::connections::redis_indexes::IndexName;
use crate::moves::event_move::EventMove;
use crate::moves::stop::Stop;
use crate::writer::pieces::Existing;
use crate::writer::target::Target;
use crate::writer::{indexes, libraries};

/// Stores the source's libraries and indexes.
pub(super) fn copy(origin: &Origin, target: &mut Target, relation: Relation) -> Result<(), Stop> {
    let sources =
        if relation == Relation::SameScope { BTreeSet::new() } else { origin.libraries() };
    let present =
        if sources.is_empty() { Vec::new() } else { target.retry(RedisConnection::libraries)? };
    let present: BTreeSet<String> = present.iter().map(|it| rdb::library_name(it)).collect();
    let names: BTreeSet<String> = sources.iter().copied().map(rdb::library_name).collect();
    // The names come first, so that an interrupted copy leaves nothing that is not known.
    update_state(target, |state| {
        state.libraries.extend(names.difference(&present).cloned());
        state.indexes.extend(origin.indexes().into_iter().map(IndexName::of));
    })?;
    for source in sources {
        target.retry(|connection| libraries::load(connection, source, Existing::Replace))?;
    }
    for index in origin.indexes() {
        target.retry(|connection| indexes::create(connection, index, Existing::Replace))?;
    }
    Ok(())
}

/// What was copied, and is no longer at the source.
pub(super) struct Dropped {
    libraries: BTreeSet<String>,
    indexes: BTreeSet<IndexName>,
}

impl Dropped {
    pub(super) fn find(origin: &Origin, state: &EventMove) -> Self {
        let libraries = origin.libraries().into_iter().map(rdb::library_name).collect();
        let indexes = origin.indexes().into_iter().map(IndexName::of).collect();
        Self { libraries: &state.libraries - &libraries, indexes: &state.indexes - &indexes }
    }

    /// Names one of them, if there is any.
    pub(super) fn example(&self) -> Option<String> {
        let library = self.libraries.first().map(|name| format!("the library {name}"));
        library.or_else(|| self.indexes.first().map(IndexName::to_string))
    }

    /// Deletes them at the target.
    pub(super) fn delete(self, target: &mut Target) -> Result<(), Stop> {
        for name in self.libraries {
            target.change_functions(&[b"FUNCTION".into(), b"DELETE".into(), name.into()])?;
        }
        for index in &self.indexes {
            target.retry(|connection| indexes::remove(connection, index))?;
        }
        Ok(())
    }
}
