//! Sums the slots' ledgers, which hold the keys and bytes that each database uses. Eviction asks
//! for the sums many times a second. So they are cached like the other [totals](super::totals), and
//! only the slots that have changed are visited (R98).

use super::by_database::{ByDatabase, sum_of};
use super::totals::lock;
use super::{Keydir, Usage};
use crate::slot_id::{SLOT_COUNT, SlotId};

/// The usage of each database, up to the highest database that was used.
#[derive(Clone, Debug, Default)]
pub struct UsageSums {
    /// The usage in all slots.
    pub all: Vec<Usage>,
    /// The usage in the slots that the caller has selected.
    pub selected: Vec<Usage>,
}

/// The settings by which slots are measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Measuring {
    /// A bit for each database whose keys record how often they are used (LFU).
    pub(crate) counted_databases: u64,
    pub(crate) is_memory_short: bool,
}

/// The sums, and each slot's contribution. The contributions are allocated at the first query.
#[derive(Debug, Default)]
pub(super) struct KeptUsage {
    sums: UsageSums,
    shares: Vec<Share>,
    selection_version: Option<u64>,
    measuring: Option<Measuring>,
}

#[derive(Clone, Debug, Default)]
struct Share {
    databases: ByDatabase<Usage>,
    is_selected: bool,
}

impl UsageSums {
    /// Applies `operation`, an addition or a subtraction, to the sums that include a slot's
    /// contribution.
    fn apply(&mut self, share: &Share, operation: fn(&mut Usage, Usage)) {
        let apply_to = |sums: &mut Vec<Usage>| {
            for (database, usage) in share.databases.as_slice() {
                operation(sum_of(sums, *database), *usage);
            }
        };
        apply_to(&mut self.all);
        if share.is_selected {
            apply_to(&mut self.selected);
        }
    }
}

impl Keydir {
    /// Calls `measure` for each slot that has changed since the last call, or for all slots if the
    /// settings have changed. `measure` may change a slot's ledger without marking the slot.
    pub(crate) fn measure_changed(&self, measuring: Measuring, mut measure: impl FnMut(SlotId)) {
        if lock(&self.usage).measuring.replace(measuring) != Some(measuring) {
            self.changed.ledgers.insert_all();
        }
        self.changed.ledgers.drain(|slot| {
            drop(self.lock_changed(slot));
            measure(slot);
            self.changed.usage.insert(slot);
        });
    }

    /// Frees the sums. The next measurement and the next query visit all slots.
    pub(crate) fn forget_usage(&self) {
        *lock(&self.usage) = KeptUsage::default();
    }

    /// Implements [`Store::usage`](crate::Store::usage). The caller must not hold any slot's lock.
    pub(crate) fn usage(&self, version: u64, is_selected: impl Fn(SlotId) -> bool) -> UsageSums {
        let mut kept = lock(&self.usage);
        let KeptUsage { sums, shares, selection_version, .. } = &mut *kept;
        shares.resize(SLOT_COUNT.into(), Share::default());
        if selection_version.replace(version) != Some(version) {
            self.changed.usage.insert_all();
        }
        self.changed.usage.drain(|slot| {
            let Some(share) = shares.get_mut(usize::from(slot.index())) else { return };
            sums.apply(share, Usage::subtract);
            share.databases = ByDatabase::from_slice(self.lock_changed(slot).table.usage());
            share.is_selected = is_selected(slot);
            sums.apply(share, Usage::add);
        });
        sums.clone()
    }
}
