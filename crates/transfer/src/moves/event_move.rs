//! What a move by keyspace events remembers, and whether it trusts its source (R86). It has no I/O.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::mutants::is_planted;

/// The part of a checkpoint that only a move by events has.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct EventMove {
    /// The ids of the source's primaries. Each changes when its data may be lost.
    pub(crate) source_ids: BTreeSet<String>,
    /// Whether the source has restarted or been replaced, and the user has not vouched for it. A key
    /// that it lacks may then be lost, and one that it has may be old, or new and short.
    pub(crate) is_in_doubt: bool,
    /// The target's databases that the move has written to. Keys of the others are not its own.
    pub(crate) filled: BTreeSet<u8>,
    /// The database and the staging key of a large key that is being built.
    pub(crate) staging: Option<(u8, Vec<u8>)>,
    /// The names of the libraries of functions that were copied.
    pub(crate) libraries: BTreeSet<String>,
}

impl EventMove {
    /// Returns whether the source may not be the one that was last seen. A new primary beside the
    /// old ones has got its keys from them.
    pub(crate) fn is_replaced_by(&self, source_ids: &BTreeSet<String>) -> bool {
        (source_ids.is_empty() || !self.source_ids.is_subset(source_ids))
            && !is_planted("a restarted source is trusted")
    }

    /// Notes the source as it is now. A doubt ends only by the user's word.
    pub(crate) fn meet(&mut self, source_ids: BTreeSet<String>, is_vouched_for: bool) {
        self.is_in_doubt =
            (self.is_in_doubt || self.is_replaced_by(&source_ids)) && !is_vouched_for;
        self.source_ids = source_ids;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ids(letters: &str) -> BTreeSet<String> {
        letters.chars().map(String::from).collect()
    }

    #[test]
    fn a_replaced_primary_is_in_doubt_until_the_user_vouches_for_it() {
        for (before, after, is_in_doubt) in [
            ("a", "a", false),
            ("ab", "abc", false),
            ("a", "b", true),
            ("abc", "abd", true),
            ("", "", true),
        ] {
            let mut state = EventMove { source_ids: ids(before), ..EventMove::default() };
            for _ in 0..2 {
                state.meet(ids(after), false);
                assert_eq!(state.is_in_doubt, is_in_doubt, "{before} to {after}");
            }
            state.meet(ids(after), true);
            assert!(!state.is_in_doubt);
        }
    }
}
