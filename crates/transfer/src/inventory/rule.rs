//! Compares a source's inventory with the target, to find the *gaps*: before a copy, what would not
//! arrive, and after it, what has not arrived. This file does no I/O.

use std::collections::{BTreeMap, BTreeSet};

use redis::indexes::SavedIndex;

use super::Inventory;
use super::gaps::{Gap, Kind, index_clash, library_clash};
use super::present::{OwnedByMigration, Present};
use crate::connections::redis_indexes::{IndexName, UNLOADED};

impl Inventory {
    /// Returns what a copy would leave behind, apart from the [setting of events](super::events).
    pub fn gaps(&self, present: &Present, brought: &OwnedByMigration) -> Vec<Gap> {
        let mut gaps = self.unreadable(present);
        if !self.redis.databases.fills_application() {
            gaps.extend(self.clashes(present, brought));
        }
        let named = self.indexes().into_iter().filter(|(_, definition)| definition.is_none());
        gaps.extend(named.filter_map(|(index, _)| index_difference(&index, None, present)));
        gaps
    }

    /// Returns gaps for the libraries and indexes that would replace those of another program.
    fn clashes(&self, present: &Present, brought: &OwnedByMigration) -> Vec<Gap> {
        let mut gaps = Vec::new();
        for source in self.libraries() {
            if !brought.libraries.contains(&rdb::library_name(source)) {
                let clash = present.libraries.as_ref().and_then(|all| library_clash(all, source));
                gaps.extend(clash.map(|why| Gap::library(source).because(&why)));
            }
        }
        for (name, definition) in self.indexes() {
            if let (Some(index), Some(all)) = (definition, present.indexes.get(&name.database)) {
                let mut foreign = all.clone();
                foreign.retain(|other| !brought.indexes.contains(&IndexName::of(other)));
                gaps.extend(
                    index_clash(&foreign, index).map(|why| Gap::index(index).because(&why)),
                );
            }
        }
        gaps
    }

    /// Returns gaps for what cannot be read from the source, or cannot be stored in the target.
    pub fn unreadable(&self, present: &Present) -> Vec<Gap> {
        let all = self.servers.iter().flat_map(|server| server.gaps.iter().cloned());
        let mut gaps: BTreeSet<Gap> = all.collect();
        // If source and target are one store, the target already has the applications.
        gaps.retain(|gap| !present.is_same_store || gap.kind != Kind::Applications);
        gaps.into_iter().collect()
    }

    /// Returns the libraries and indexes that the target lacks, or defines differently.
    pub fn differences(&self, present: &Present) -> Vec<Gap> {
        let mut gaps = Vec::new();
        for source in self.libraries() {
            let name = rdb::library_name(source);
            let how = match present.libraries.as_ref().map(|all| all.get(&name)) {
                None => "Ringcask refuses FUNCTION DUMP",
                Some(None) => "missing in Ringcask",
                Some(Some(other)) if other != source => "the code differs",
                Some(Some(_)) => continue,
            };
            gaps.push(Gap::library(source).because(how));
        }
        for (index, definition) in self.indexes() {
            gaps.extend(index_difference(&index, definition, present));
            if present.unloaded.contains(&index) {
                gaps.push(Gap { kind: Kind::Indexes, what: format!("{index}: {UNLOADED}") });
            }
        }
        gaps
    }

    /// Returns each index, with its definition if the source reports one.
    pub(crate) fn indexes(&self) -> BTreeMap<IndexName, Option<&SavedIndex>> {
        let mut all = BTreeMap::new();
        for indexes in self.servers.iter().map(|server| &server.indexes) {
            all.extend(indexes.named.iter().map(|index| (index.clone(), None)));
            all.extend(indexes.defined.iter().map(|index| (IndexName::of(index), Some(index))));
        }
        all
    }
}

fn index_difference(
    index: &IndexName,
    definition: Option<&SavedIndex>,
    present: &Present,
) -> Option<Gap> {
    let listed = present.indexes.get(&index.database);
    let how = match listed.map(|all| all.iter().find(|other| other.name == index.name)) {
        None => "Ringcask does not answer FT._LIST",
        Some(None) if definition.is_some() => "missing in Ringcask",
        Some(None) => {
            "missing in Ringcask. The source does not tell all of its definition, so send its FT.CREATE to Ringcask"
        }
        Some(Some(other)) if definition.is_some_and(|it| it != other) => "the definition differs",
        Some(Some(_)) => return None,
    };
    Some(Gap { kind: Kind::Indexes, what: format!("{index}: {how}") })
}
