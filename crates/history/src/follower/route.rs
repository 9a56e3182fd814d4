//! Finds the restore points that a standby folder can reach, and the base that each of them needs
//! (R207).
//!
//! A store keeps applying the increments of its chain for as long as it can, and ignores new bases.
//! It needs a new base after a gap, in a new chain, and when a database whose keys it lacks is
//! wanted again.
//!
//! ```text
//!   files:   b0  0  1  2  b3  3  4     6  b7  7  8        5 is missing
//!   route:       0  1  2      3  4            7  8
//!                └──── from b0 ──┘            └ from b7
//! ```
//!
//! A file that is not fetched yet is assumed to continue the chain. That assumption makes the
//! follower fetch the file, whose head then shows whether it really does.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::checked::Checked;
use crate::files::{FileName, Kind, Link};
use crate::reading::Plan;

/// How much of a history has been applied to a store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// The id of the store that the history was recorded from.
    pub store: u128,
    /// The base with which the store began.
    pub base: FileName,
    /// The last file that has been applied.
    pub last: FileName,
    /// The link with which the next increment must refer to its predecessor, if that is known.
    next_link: Option<Link>,
    /// A bit mask of the databases that any applied file omits. The store has none of their keys.
    pub left_out: u64,
    /// A bit mask of the databases that are known not to be caches.
    kept: u64,
}

impl Progress {
    /// Returns the progress of a folder that is built from a restore's `plan`. `store` is the id of
    /// the recorded store.
    #[must_use]
    pub fn of_plan(plan: &Plan, store: u128) -> Self {
        Self {
            store,
            last: plan.restore_point.increment,
            left_out: plan.left_out,
            ..Self::begin(plan.restore_point.base, None)
        }
    }

    fn begin(base: FileName, checked: Option<&Checked>) -> Self {
        Self {
            store: checked.map_or(0, |it| it.store),
            base,
            last: base,
            next_link: checked.and_then(|it| it.previous),
            left_out: checked.map_or(0, |it| it.left_out),
            kept: checked.and_then(|it| it.kept).unwrap_or(0),
        }
    }

    /// Applies `increment` if it is the next one. Returns whether the store is then at a valid
    /// restore point.
    fn advance(&mut self, increment: FileName, checked: Option<&Checked>) -> bool {
        let links = self.next_link.zip(checked.and_then(|it| it.previous));
        let is_next = increment.follows(self.last) && links.is_none_or(|(own, named)| own == named);
        if !is_next && !mutant!("a follower that skips a gap") {
            return false;
        }
        self.last = increment;
        self.next_link = checked.map(|it| it.link);
        let mut lacks_keys = false;
        if let Some(checked) = checked {
            self.left_out |= checked.left_out;
            self.kept = checked.kept.unwrap_or(self.kept);
            // Check whether the store lacks the keys of a database that is no longer a cache. The
            // recorder learns of such a change only after a restore point, so consult the settings
            // in the files (`kept`) as well as the file's head.
            lacks_keys = self.left_out & (self.kept | !checked.left_out) != 0;
        }
        matches!(increment.kind, Kind::RestorePoint { .. })
            && self.base.kind <= Kind::Base { first: increment.number }
            && (!lacks_keys || mutant!("a former cache followed without its keys"))
    }
}

/// Returns the progress at each restore point that can be reached from `start` through `files`. The
/// files must be sorted, and come after `start`.
pub(super) fn route(
    start: Option<Progress>,
    files: impl Iterator<Item = FileName>,
    fetched: &BTreeMap<FileName, Checked>,
) -> Vec<Progress> {
    let mut restore_points = Vec::new();
    let mut current = start;
    // The stores that could be built from later bases, newest last.
    let mut spares: Vec<Progress> = Vec::new();
    for name in files {
        let checked = fetched.get(&name);
        if name.is_base() {
            spares.push(Progress::begin(name, checked));
            continue;
        }
        let mut newest_spare = None;
        for spare in &mut spares {
            if spare.advance(name, checked) {
                newest_spare = Some(*spare);
            }
        }
        if current.as_mut().is_some_and(|it| it.advance(name, checked)) {
            restore_points.extend(current);
        } else if let Some(spare) = newest_spare {
            current = Some(spare);
            spares.retain(|it| it.base > spare.base);
            restore_points.push(spare);
        }
    }
    restore_points
}
