//! Decides when the model's merges turn an expired value into a tombstone.
//!
//! The engine waits a minute, so that a read can still wait for the value's renewal (R76). Few runs
//! last that long. So the model waits the minute only while a renewal may be in progress at some
//! server, and otherwise half a second.

use std::collections::{BTreeMap, BTreeSet};

use cluster::txn::FIRST_VOTE;
use cluster::{Bytes, Lsn, has_just_expired};

use super::SimStorage;

/// How long a merge keeps an expired value that nothing can renew.
const KEPT_FOR_MS: u64 = 500;

/// The writes that may still renew an expired value. Slots are named by their indexes.
#[derive(Clone, Debug, Default)]
pub struct Renewals {
    /// The newest pending record of each key.
    pending: BTreeMap<(usize, Bytes), Lsn>,
    /// The slots with a vote, pending or published.
    voted: BTreeSet<usize>,
}

impl Renewals {
    /// Collects the pending records and the votes of these servers, running or not.
    pub fn of<'a>(storages: impl IntoIterator<Item = &'a SimStorage>) -> Self {
        let mut renewals = Self::default();
        let first_vote = Bytes::from(FIRST_VOTE);
        for (index, slot) in storages.into_iter().flat_map(|it| it.slots.iter().enumerate()) {
            let Some(slot) = slot else { continue };
            let mut has_vote = slot.newest(&first_vote).is_some_and(|it| it.record.value.is_some());
            for (lsn, key) in &slot.pending {
                has_vote |= *key == first_vote;
                let newest = renewals.pending.entry((index, key.clone())).or_default();
                *newest = (*newest).max(*lsn);
            }
            if has_vote {
                renewals.voted.insert(index);
            }
        }
        renewals
    }

    fn may_replace(&self, slot_index: usize, key: &Bytes, lsn: Lsn) -> bool {
        self.voted.contains(&slot_index)
            || self.pending.get(&(slot_index, key.clone())) > Some(&lsn)
    }
}

impl SimStorage {
    /// Replaces the values that expired long enough ago with tombstones.
    pub(super) fn remove_expired_values(&mut self) {
        for (index, slot) in self.slots.iter_mut().enumerate() {
            let Some(slot) = slot else { continue };
            for (key, lsn) in &slot.newest {
                let Some(held) = slot.held.get_mut(&(*lsn, key.clone())) else { continue };
                let Some(at_ms) = held.record.expires_at_ms else { continue };
                let is_kept = self.now_ms < at_ms + KEPT_FOR_MS
                    || has_just_expired(at_ms, self.now_ms)
                        && self.renewals.may_replace(index, key, *lsn);
                if !is_kept {
                    held.record.value = None;
                    held.record.expires_at_ms = None;
                }
            }
        }
    }
}
