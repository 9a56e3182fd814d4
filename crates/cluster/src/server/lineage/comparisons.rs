//! Reports the results of comparing a replica with its primary (R102). The ECS marks a replica that
//! differs in the map, and removes the mark when the replica is equal again. This server remembers
//! each result until the map shows it, and compares its differing replicas again at intervals.
//!
//! If a replica that differs becomes the primary, the other members are marked instead.

use std::collections::BTreeMap;
use std::time::Duration;

use super::verdict::Compared;
use crate::map::marks::CopyState;
use crate::map::slot_set::SlotSet;
use crate::server::server_machine::Server;
use crate::types::{Epoch, SlotId, Time};

/// How often differing replicas are compared again. Clients may have overwritten the records that
/// differed.
const COMPARE_EVERY: Duration = Duration::from_secs(5);

/// The results of this server's comparisons, and the schedule of the next ones.
#[derive(Debug, Default)]
pub(super) struct Comparisons {
    /// The results that the map may not show yet.
    results: BTreeMap<SlotId, Comparison>,
    /// The replicas that are compared again at `next_at`.
    differing: SlotSet,
    next_at: Time,
}

#[derive(Clone, Copy, Debug)]
struct Comparison {
    /// The primary's term. The result is valid only in this term.
    term: Epoch,
    is_equal: bool,
}

impl Server {
    /// Notes the result of comparing a verified replica with its primary.
    pub(crate) fn note_comparison(&mut self, slot: SlotId, is_equal: bool) {
        let listed = self.map.slot(slot);
        if self.has_copy_marks() && (!is_equal || listed.marks.of(self.me()).is_some()) {
            let result = Comparison { term: listed.term, is_equal };
            self.lineage.comparisons.results.insert(slot, result);
            self.lineage.due.insert(slot);
        }
    }

    pub(super) fn last_comparison(&self, slot: SlotId) -> Compared {
        let result = self.lineage.comparisons.results.get(&slot);
        match result.filter(|result| result.term == self.map.slot(slot).term) {
            None => Compared::NotLately,
            Some(result) if result.is_equal => Compared::Equal,
            Some(_) => Compared::Differs,
        }
    }

    /// Forgets a result that needs no report. A differing replica is compared again later.
    pub(super) fn forget_comparison(&mut self, slot: SlotId) {
        let result = self.lineage.comparisons.results.remove(&slot);
        // Compare again if a difference was found, even if the map has no mark for it: the primary
        // may have changed just after the comparison.
        let is_in_doubt = result.is_some_and(|result| !result.is_equal);
        let mark = self.map.slot(slot).marks.state_of(self.me());
        if is_in_doubt || mark == Some(CopyState::Differs) {
            self.lineage.comparisons.differing.insert(slot);
        }
    }

    pub(super) fn compare_differing_copies(&mut self, now: Time) {
        if now < self.lineage.comparisons.next_at {
            return;
        }
        self.lineage.comparisons.next_at = now + COMPARE_EVERY;
        while let Some(slot) = self.lineage.comparisons.differing.pop_first() {
            self.compare_with_primary(slot);
        }
    }
}
