//! What a move by keyspace events remembers, and whether it trusts its source (R86). It has no I/O.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::mutants::is_planted;
use crate::connections::redis_indexes::IndexName;

/// Stands for a lost primary that had no id, so that nothing can prove its data to be there.
const NO_ID: &str = "";

/// What a source shows of itself.
#[derive(Debug, Default)]
pub(crate) struct Sighting {
    /// The ids of its primaries, or none if any does not tell.
    pub(crate) ids: BTreeSet<String>,
    /// The ids of earlier primaries whose data they are proven to have, as after a planned failover.
    pub(crate) inherited_ids: BTreeSet<String>,
    /// Whether it lacks most keys of the target. For a source without ids, that is the only sign of
    /// a restart.
    pub(crate) has_shrunk: bool,
}

/// The part of a checkpoint that only a move by events has.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct EventMove {
    /// The ids of the source's primaries. Each changes when its data may be lost.
    pub(crate) source_ids: BTreeSet<String>,
    /// As whom the move has logged in, if the source is a Ringcask. Another login may reach other keys.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) source_user: Option<String>,
    /// Whether the source has restarted or been replaced, and the user has not vouched for it. A key
    /// that it lacks may then be lost, and one that it has may be old, or new and short.
    pub(crate) is_in_doubt: bool,
    /// The ids of the primaries whose loss has caused the doubt.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) lost_ids: BTreeSet<String>,
    /// The target's databases that the move has written to. Keys of the others are not its own.
    pub(crate) filled: BTreeSet<u8>,
    /// The database and the staging key of a large key that is being built.
    pub(crate) staging: Option<(u8, Vec<u8>)>,
    /// Where version 0.1.16 stores the checkpoint's `libraries`. Reading moves them there.
    #[serde(rename = "libraries")]
    pub(crate) old_libraries: BTreeSet<String>,
    /// The search indexes that were copied.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) indexes: BTreeSet<IndexName>,
}

impl EventMove {
    /// Returns the earlier primaries that are not among these, and of whose data nothing is proven. A
    /// new primary beside the old ones has got its keys from them.
    pub(crate) fn missing_ids(&self, ids: &BTreeSet<String>) -> BTreeSet<String> {
        self.source_ids.difference(ids).chain(&self.lost_ids).cloned().collect()
    }

    /// Notes the source as it is now. A doubt ends by the user's word, or by a proof for each lost primary.
    pub(crate) fn meet(&mut self, sighting: Sighting, is_vouched_for: bool) {
        let Sighting { ids, inherited_ids, has_shrunk } = sighting;
        let mut lost_ids = &self.missing_ids(&ids) - &inherited_ids;
        let is_another = self.source_ids.is_empty() && (!ids.is_empty() || has_shrunk);
        // Version 0.1.14 stores a doubt without its cause.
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
            let mut state = EventMove { source_ids: ids(before), ..EventMove::default() };
            for _ in 0..2 {
                state.meet(Sighting { has_shrunk, ..sighting(after, "") }, false);
                assert_eq!(state.is_in_doubt, is_in_doubt, "{before} to {after}");
            }
            state.meet(sighting(after, ""), true);
            assert!(!state.is_in_doubt);
        }
    }

    #[test]
    fn a_doubt_ends_when_the_data_of_every_lost_primary_is_proven_to_be_there() {
        let mut state = EventMove { source_ids: ids("ab"), ..EventMove::default() };
        for (inherited, is_in_doubt) in [("", true), ("a", true), ("", true), ("b", false)] {
            state.meet(sighting("cd", inherited), false);
            assert_eq!(state.is_in_doubt, is_in_doubt, "{inherited}");
        }
        state.is_in_doubt = true;
        state.meet(sighting("ce", "d"), false);
        assert!(state.is_in_doubt, "a doubt without a cause has no proof");
    }
}
