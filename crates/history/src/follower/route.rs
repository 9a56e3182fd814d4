//! Finds the moments that a standby folder can reach, and the base that each of them needs (R207).
//!
//! A store goes on with the increments of its chain for as long as it can, and ignores new bases.
//! It needs one after a gap, in a new chain, and when a database whose keys it lacks is wanted again.
//!
//! ```text
//!   files:   b0  0  1  2  b3  3  4     6  b7  7  8        5 is missing
//!   route:       0  1  2      3  4            7  8
//!                └──── from b0 ──┘            └ from b7
//! ```
//!
//! A file that is not fetched yet is assumed to fit. So it gets fetched, and then its head tells.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::checked::Checked;
use crate::files::{FileName, Kind, Link};
use crate::reading::Plan;

/// How far a store has a history.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// The id of the store whose history it is.
    pub store: u128,
    /// The base with which the store began.
    pub base: FileName,
    /// The last file that the store has.
    pub last: FileName,
    /// How the next increment must name the one before it, if that is known.
    next_link: Option<Link>,
    /// A bit for each database that one of the files leaves out. The store has none of its keys.
    pub left_out: u64,
    /// A bit for each database that is known to be no cache.
    kept: u64,
}

impl Progress {
    /// Returns the progress of a folder that is built from a restore's plan, of this `store`'s history.
    #[must_use]
    pub fn of_plan(plan: &Plan, store: u128) -> Self {
        Self {
            store,
            last: plan.moment.increment,
            left_out: plan.left_out,
            ..Self::begin(plan.moment.base, None)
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

    /// Adds an increment if it is the next one. Returns whether the store is then at its moment.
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
            // The recorder learns of a change only after a moment, so the settings count too.
            lacks_keys = self.left_out & (self.kept | !checked.left_out) != 0;
        }
        matches!(increment.kind, Kind::Moment { .. })
            && self.base.kind <= Kind::Base { first: increment.number }
            && (!lacks_keys || mutant!("a former cache followed without its keys"))
    }
}

/// Returns the progress at each moment that can be reached through `files`, which are sorted and
/// follow the `start`.
pub(super) fn route(
    start: Option<Progress>,
    files: impl Iterator<Item = FileName>,
    fetched: &BTreeMap<FileName, Checked>,
) -> Vec<Progress> {
    let mut moments = Vec::new();
    let mut current = start;
    // The stores that later bases would make, the newest last.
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
            moments.extend(current);
        } else if let Some(spare) = newest_spare {
            current = Some(spare);
            spares.retain(|it| it.base > spare.base);
            moments.push(spare);
        }
    }
    moments
}
