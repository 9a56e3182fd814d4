//! What a move by keyspace events remembers, and how far it trusts its source (R86). It has no I/O.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::mutants::is_planted;

/// How far the source is known to have all data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Trust {
    /// The source is the one with which the move began, or the user has vouched for it.
    #[default]
    Full,
    /// The source has restarted or been replaced. A key that it lacks may be lost, and not deleted.
    Replaced,
    /// It has also come back with far fewer keys. A key that it has may be a new, short one.
    Depleted,
}

/// The part of a checkpoint that only a move by events has.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct EventMove {
    /// The ids of the source's primaries. Each changes when its data may be lost.
    pub(crate) source_ids: BTreeSet<String>,
    pub(crate) trust: Trust,
    /// The database and the staging key of a large key that is being built.
    pub(crate) staging: Option<(u8, Vec<u8>)>,
    /// The names of the libraries of functions that were copied.
    pub(crate) libraries: BTreeSet<String>,
}

/// What a new connection shows of both sides.
#[derive(Clone, Debug)]
pub(crate) struct Sighting {
    /// Empty if the source does not tell.
    pub(crate) source_ids: BTreeSet<String>,
    pub(crate) source_key_count: u64,
    pub(crate) target_key_count: u64,
}

impl EventMove {
    /// Returns whether the source may not be the one that was last seen. A new primary beside the
    /// old ones has got its keys from them.
    pub(crate) fn is_replaced_by(&self, source_ids: &BTreeSet<String>) -> bool {
        (source_ids.is_empty() || !self.source_ids.is_subset(source_ids))
            && !is_planted("a restarted source is trusted")
    }

    /// Notes the source as it is now. Trust that is lost comes back only by the user's word.
    pub(crate) fn meet(&mut self, sighting: &Sighting) {
        if self.is_replaced_by(&sighting.source_ids) {
            // A failover keeps nearly all keys. A primary that comes back empty loses its whole share.
            let share = sighting.target_key_count / sighting.source_ids.len().max(1) as u64;
            let missing_count = sighting.target_key_count.saturating_sub(sighting.source_key_count);
            let trust = if missing_count > share / 2 { Trust::Depleted } else { Trust::Replaced };
            self.trust = self.trust.max(trust);
        }
        self.source_ids.clone_from(&sighting.source_ids);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ids(letters: &str) -> BTreeSet<String> {
        letters.chars().map(String::from).collect()
    }

    #[test]
    fn trust_falls_when_a_primary_is_replaced_and_further_when_half_its_keys_are_gone() {
        for (before, after, source_key_count, trust) in [
            ("a", "a", 0, Trust::Full),
            ("ab", "abc", 0, Trust::Full),
            ("a", "b", 300, Trust::Replaced),
            ("a", "b", 299, Trust::Depleted),
            ("abc", "abd", 500, Trust::Replaced),
            ("abc", "abd", 499, Trust::Depleted),
            ("", "", 600, Trust::Replaced),
        ] {
            let mut state = EventMove { source_ids: ids(before), ..EventMove::default() };
            let mut sighting =
                Sighting { source_ids: ids(after), source_key_count, target_key_count: 600 };
            state.meet(&sighting);
            assert_eq!(state.trust, trust, "{before} to {after}");
            sighting.source_key_count = 600;
            state.meet(&sighting);
            assert_eq!(state.trust, trust, "it does not come back by itself");
        }
    }
}
