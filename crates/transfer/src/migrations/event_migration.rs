//! The persistent state of a migration by keyspace events, including whether it trusts its source
//! (R86). This file does no I/O.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::mutants::is_planted;
use crate::connections::redis_indexes::IndexName;

/// The placeholder for a lost primary that had no id. No source can ever prove that it has this
/// primary's data.
const NO_ID: &str = "";

/// The source's identity, as observed at one time.
#[derive(Debug, Default)]
pub(crate) struct Sighting {
    /// The ids of the source's primaries. Empty if any primary reports no id.
    pub(crate) ids: BTreeSet<String>,
    /// The ids of earlier primaries whose data the current ones provably have, as after a planned
    /// failover.
    pub(crate) inherited_ids: BTreeSet<String>,
    /// Whether the source lacks most of the target's keys. For a source without ids, that is the
    /// only sign of a restart.
    pub(crate) has_shrunk: bool,
}

/// The part of a checkpoint that only a migration by events has.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct EventMigration {
    /// The ids of the source's primaries. An id changes whenever the primary may have lost its
    /// data.
    pub(crate) source_ids: BTreeSet<String>,
    /// The user as whom the migration logged in, if the source is Ringcask. Another login may see
    /// other keys.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) source_user: Option<String>,
    /// Whether the source has restarted or been replaced, and the user has not passed
    /// `--trust-source`. A key that the source lacks may then have been lost, and a key that it has
    /// may be outdated, or newly created and incomplete.
    pub(crate) is_in_doubt: bool,
    /// The ids of the primaries whose loss has caused the doubt.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) lost_ids: BTreeSet<String>,
    /// The target databases that the migration has written to. Keys in other databases do not
    /// belong to the migration.
    pub(crate) filled: BTreeSet<u8>,
    /// The database and the staging key of a large key that is being built.
    pub(crate) staging: Option<(u8, Vec<u8>)>,
    /// The field in which version 0.1.16 stores the checkpoint's `libraries`. Reading a checkpoint
    /// moves them to `Checkpoint::libraries`.
    #[serde(rename = "libraries")]
    pub(crate) old_libraries: BTreeSet<String>,
    /// The search indexes that were copied.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) indexes: BTreeSet<IndexName>,
}

impl EventMigration {
    /// Returns the ids of earlier primaries whose data is unaccounted for: those that are not in
    /// `ids`, and those already lost. An added primary does not matter, because it got its keys
    /// from the existing ones.
    pub(crate) fn missing_ids(&self, ids: &BTreeSet<String>) -> BTreeSet<String> {
        self.source_ids.difference(ids).chain(&self.lost_ids).cloned().collect()
    }

    /// Records the source's current identity, and updates `is_in_doubt`. The source is trusted
    /// again if the user vouches for it, or if it provably has the data of each lost primary.
    pub(crate) fn meet(&mut self, sighting: Sighting, is_vouched_for: bool) {
        let Sighting { ids, inherited_ids, has_shrunk } = sighting;
        let mut lost_ids = &self.missing_ids(&ids) - &inherited_ids;
        let is_another = self.source_ids.is_empty() && (!ids.is_empty() || has_shrunk);
        // Version 0.1.14 stores `is_in_doubt` without `lost_ids`. Treat that doubt, too, as the
        // loss of a primary without an id.
        if is_another || self.is_in_doubt && self.lost_ids.is_empty() {
            lost_ids.insert(NO_ID.to_owned());
        }
        if is_vouched_for || is_planted("a restarted source is trusted") {
            lost_ids.clear();
        }
        self.is_in_doubt = !lost_ids.is_empty();
        self.lost_ids = lost_ids;
        self.source_ids = ids;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ids(letters: &str) -> BTreeSet<String> {
        letters.chars().map(String::from).collect()
    }

    fn sighting(present: &str, inherited: &str) -> Sighting {
        Sighting { ids: ids(present), inherited_ids: ids(inherited), has_shrunk: false }
    }

    #[test]
    fn a_replaced_primary_is_in_doubt_until_the_user_vouches_for_it() {
        for (before, after, has_shrunk, is_in_doubt) in [
            ("a", "a", true, false),
            ("ab", "abc", false, false),
            ("a", "b", false, true),
            ("abc", "abd", false, true),
            ("", "", false, false),
            ("", "", true, true),
            ("", "a", false, true),
            ("a", "", false, true),
        ] {
            let mut state = EventMigration { source_ids: ids(before), ..EventMigration::default() };
            for _ in 0..2 {
                state.meet(Sighting { has_shrunk, ..sighting(after, "") }, false);
                assert_eq!(state.is_in_doubt, is_in_doubt, "{before} to {after}");
            }
            state.meet(sighting(after, ""), true);
            assert!(!state.is_in_doubt);
        }
    }

    #[test]
    fn a_source_is_trusted_again_once_it_provably_has_every_lost_primarys_data() {
        let mut state = EventMigration { source_ids: ids("ab"), ..EventMigration::default() };
        for (inherited, is_in_doubt) in [("", true), ("a", true), ("", true), ("b", false)] {
            state.meet(sighting("cd", inherited), false);
            assert_eq!(state.is_in_doubt, is_in_doubt, "{inherited}");
        }
        state.is_in_doubt = true;
        state.meet(sighting("ce", "d"), false);
        assert!(state.is_in_doubt, "a doubt without a cause has no proof");
    }
}
