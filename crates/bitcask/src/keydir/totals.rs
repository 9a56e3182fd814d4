//! Cached sums over all slots. Each sum remembers every slot's contribution, and replaces only
//! those of the slots that have changed. So the cost of a query depends on how much has changed
//! since the last one.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use super::by_database::{ByDatabase, sum_of};
use super::slot_index::{Holding, SlotIndex};
use super::{Keydir, Slot, Walk};
use crate::slot_id::{SLOT_COUNT, SlotId};
use crate::stats::KeyCounts;

/// Totals of what the slots hold. The fields are named as in [`Stats`](crate::Stats) and in
/// `Table`.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Totals {
    pub(crate) slot_count: u64,
    pub(crate) key_count: u64,
    pub(crate) value_count: u64,
    pub(crate) tombstone_count: u64,
    pub(crate) hiding_count: u64,
    pub(crate) page_count: u64,
    pub(crate) live_len: u64,
    pub(crate) pending_count: u64,
    pub(crate) pending_len: u64,
    pub(crate) request_count: u64,
    pub(crate) request_len: u64,
    pub(crate) keys_len: u64,
    pub(crate) memory_len: u64,
    pub(crate) cache_len: u64,
}

impl Totals {
    fn of(slot: &Slot) -> Self {
        Self {
            slot_count: slot.generation.is_some().into(),
            key_count: slot.table.key_count() as u64,
            value_count: slot.table.value_count() as u64,
            tombstone_count: slot.table.tombstone_count() as u64,
            hiding_count: slot.table.hiding_count() as u64,
            page_count: slot.table.page_count() as u64,
            live_len: slot.table.live_len(),
            pending_count: slot.pending.count() as u64,
            pending_len: slot.pending.record_len(),
            request_count: slot.requests.count() as u64,
            request_len: slot.requests.record_len(),
            keys_len: slot.keys_len() as u64,
            memory_len: slot.memory_len() as u64,
            cache_len: slot.table.cache_len() as u64,
        }
    }

    fn fields(&mut self) -> [&mut u64; size_of::<Self>() / size_of::<u64>()] {
        [
            &mut self.slot_count,
            &mut self.key_count,
            &mut self.value_count,
            &mut self.tombstone_count,
            &mut self.hiding_count,
            &mut self.page_count,
            &mut self.live_len,
            &mut self.pending_count,
            &mut self.pending_len,
            &mut self.request_count,
            &mut self.request_len,
            &mut self.keys_len,
            &mut self.memory_len,
            &mut self.cache_len,
        ]
    }

    /// Replaces a slot's `old` contribution with its `new` one.
    fn exchange(&mut self, mut old: Self, mut new: Self) {
        for ((sum, old), new) in self.fields().into_iter().zip(old.fields()).zip(new.fields()) {
            *sum = *sum - *old + *new;
        }
    }
}

/// The totals, and each slot's contribution. The contributions are allocated at the first query.
#[derive(Debug, Default)]
pub(super) struct KeptTotals {
    sum: Totals,
    shares: Vec<Totals>,
    index: SlotIndex,
}

/// The live keys of each database, and each slot's contribution.
#[derive(Debug, Default)]
pub(super) struct KeptKeyCounts {
    sums: Vec<KeyCounts>,
    shares: Vec<SlotKeyCounts>,
    counted_at_ms: u64,
    /// All contributions stay valid until this time.
    until_ms: u64,
    /// How many keys of each slot have expired since the last `take_expired_counts`.
    newly_expired: BTreeMap<SlotId, u64>,
}

/// A slot's live keys, by database.
#[derive(Clone, Debug, Default)]
pub(super) struct SlotKeyCounts {
    pub(super) databases: ByDatabase<KeyCounts>,
    /// None of the counted keys expires before this time.
    pub(super) until_ms: u64,
    /// The number of keys that have expired, whether or not they are still in the table. It falls
    /// if expired keys in the table are cleared.
    pub(super) expired_count: u64,
}

impl SlotKeyCounts {
    /// Adds live keys of a database, none of which expires before `until_ms`.
    pub(super) fn add(&mut self, database: u8, counts: KeyCounts, until_ms: u64) {
        let sum = self.databases.get_mut(database);
        sum.live += counts.live;
        sum.expiring += counts.expiring;
        self.until_ms = self.until_ms.min(until_ms);
    }

    fn add_to(&self, sums: &mut Vec<KeyCounts>) {
        for (database, counts) in self.databases.as_slice() {
            let sum = sum_of(sums, *database);
            sum.live += counts.live;
            sum.expiring += counts.expiring;
        }
    }

    fn take_from(&self, sums: &mut Vec<KeyCounts>) {
        for (database, counts) in self.databases.as_slice() {
            let sum = sum_of(sums, *database);
            sum.live -= counts.live;
            sum.expiring -= counts.expiring;
        }
    }
}

pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Keydir {
    /// Locks a slot that has changed, and clears its flag, so that its next change marks it as
    /// changed again.
    pub(super) fn lock_changed(&self, slot: SlotId) -> MutexGuard<'_, Slot> {
        let mut slot = lock(self.mutex(slot));
        slot.is_marked = false;
        slot
    }

    fn updated_totals(&self) -> MutexGuard<'_, KeptTotals> {
        let changed = &self.changed.totals;
        let mut kept = lock(&self.totals);
        let KeptTotals { sum, shares, index } = &mut *kept;
        shares.resize(SLOT_COUNT.into(), Totals::default());
        changed.drain(|slot| {
            let Some(share) = shares.get_mut(usize::from(slot.index())) else { return };
            let locked = self.lock_changed(slot);
            let new = Totals::of(&locked);
            index.update(slot, &locked);
            sum.exchange(std::mem::replace(share, new), new);
        });
        kept
    }

    /// Returns the totals of all slots. The caller must not hold any slot's lock.
    pub(crate) fn totals(&self) -> Totals {
        self.updated_totals().sum
    }

    /// Returns the slots that hold `wanted`, in order. The caller must not hold any slot's lock.
    pub(crate) fn slots_with(&self, wanted: Holding) -> Vec<SlotId> {
        self.updated_totals().index.slots_with(wanted)
    }

    /// Counts a database's values, expired or not. The caller must not hold any slot's lock.
    pub(crate) fn value_count(&self, database: u8) -> usize {
        self.updated_totals().index.value_count(database)
    }

    /// Returns each wanted slot's count of a database's live values, from the index. The count is
    /// `None` for a slot that must be visited instead. The caller must not hold any slot's lock.
    pub(crate) fn live_counts(
        &self,
        database: u8,
        now_ms: u64,
        is_wanted: impl Fn(SlotId) -> bool,
    ) -> Vec<(SlotId, Option<usize>)> {
        self.updated_totals().index.live_counts(database, now_ms, is_wanted)
    }

    /// Returns the slots in which a value may have expired. The caller must not hold any slot's
    /// lock.
    pub(crate) fn slots_expired_by(&self, now_ms: u64) -> Vec<SlotId> {
        self.updated_totals().index.slots_expired_by(now_ms)
    }

    fn updated_key_counts(&self, now_ms: u64) -> MutexGuard<'_, KeptKeyCounts> {
        let changed = &self.changed.key_counts;
        let mut kept = lock(&self.key_counts);
        let KeptKeyCounts { sums, shares, counted_at_ms, until_ms, newly_expired } = &mut *kept;
        shares.resize(SLOT_COUNT.into(), SlotKeyCounts::default());
        // If the clock was set back, expired keys are live again.
        let has_gone_back = now_ms < std::mem::replace(counted_at_ms, now_ms);
        if has_gone_back || now_ms >= *until_ms {
            *until_ms = u64::MAX;
            for (slot, share) in SlotId::all().zip(&*shares) {
                if has_gone_back || now_ms >= share.until_ms {
                    changed.insert(slot);
                } else {
                    *until_ms = share.until_ms.min(*until_ms);
                }
            }
        }
        changed.drain(|slot| {
            let Some(share) = shares.get_mut(usize::from(slot.index())) else { return };
            share.take_from(sums);
            let old = std::mem::replace(share, self.count_live(slot, now_ms));
            if share.expired_count > old.expired_count {
                *newly_expired.entry(slot).or_default() += share.expired_count - old.expired_count;
            }
            share.add_to(sums);
            *until_ms = share.until_ms.min(*until_ms);
        });
        kept
    }

    /// Counts the live keys of a slot that has changed.
    fn count_live(&self, slot: SlotId, now_ms: u64) -> SlotKeyCounts {
        // Read this count before the walk, so that a key which is replaced during the walk does not
        // count twice.
        let expired_count = self.lock_changed(slot).table.expired_count();
        let mut counts =
            SlotKeyCounts { databases: ByDatabase::default(), until_ms: u64::MAX, expired_count };
        let mut walk = Walk::new(slot);
        while let Some((mut locked, at)) = walk.step(self) {
            locked.unmarked_table().count_all_live(at, now_ms, &mut counts);
        }
        counts
    }

    /// Counts the unexpired keys of each database, up to the highest database that was used.
    pub(crate) fn all_key_counts(&self, now_ms: u64) -> Vec<KeyCounts> {
        self.updated_key_counts(now_ms).sums.clone()
    }

    /// Returns, for each slot, how many keys the key counting has found newly expired since the
    /// last call.
    pub(crate) fn take_expired_counts(&self) -> BTreeMap<SlotId, u64> {
        std::mem::take(&mut lock(&self.key_counts).newly_expired)
    }

    /// Counts the unexpired keys of each database in `slots`.
    pub(crate) fn key_counts_of(
        &self,
        slots: impl Iterator<Item = SlotId>,
        now_ms: u64,
    ) -> Vec<KeyCounts> {
        let kept = self.updated_key_counts(now_ms);
        let mut sums = Vec::new();
        for share in slots.filter_map(|slot| kept.shares.get(usize::from(slot.index()))) {
            share.add_to(&mut sums);
        }
        sums
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Lsn;
    use crate::format::file_id::FileId;
    use crate::keydir::ScanHash;
    use crate::keydir::entry::Entry;
    use crate::reserved::Space;
    use crate::slot_id::Generation;

    #[test]
    fn a_trim_marks_only_the_slots_whose_memory_it_changes() {
        let keydir = Keydir::new(0);
        let reserving = SlotId::new(7).unwrap();
        keydir.totals();
        for slot in SlotId::all() {
            keydir.lock(slot).trim(ScanHash::FIRST, true, 0);
        }
        keydir.lock(reserving).change_memory(|slot| slot.table.reserve(9, 99, keydir.hasher()));
        assert!(SlotId::all().filter(|slot| keydir.lock(*slot).is_marked).eq([reserving]));
    }

    #[test]
    fn totals_track_every_change_and_expiry_without_visiting_unchanged_slots() {
        let keydir = Keydir::new(0);
        let mut rng = fastrand::Rng::with_seed(1);
        for lsn in 1..300 {
            let slot = SlotId::new(rng.u16(..5) * 1000).unwrap();
            let key = [rng.u8(..9)];
            let is_tombstone = rng.u8(..4) == 0;
            let expires_at_ms = (!is_tombstone && rng.bool()).then(|| lsn + rng.u64(..20));
            let entry = Entry {
                lsn: Lsn(lsn),
                file: FileId(1),
                offset: 0,
                record_len: 30,
                is_tombstone,
                has_expiry: expires_at_ms.is_some(),
                space: Space::of(&key),
            };
            let new = (&entry, expires_at_ms);
            keydir.lock(slot).generation = Some(Generation::new(slot, 1));
            keydir.lock(slot).table.publish(keydir.hash(&key), &key, new, None, keydir.hasher());
            // The clock goes back now and then. The test also holds the lock of an unchanged slot,
            // to show that the totals do not visit that slot.
            let now_ms = lsn + rng.u64(..3);
            let idle = (lsn > 1 && now_ms == lsn + 2).then(|| keydir.lock(SlotId::new(1).unwrap()));
            let counted = keydir.all_key_counts(now_ms).first().copied().unwrap_or_default();
            let totals = keydir.totals();
            drop(idle);
            let mut expected = (0, 0);
            for index in 0..5 {
                let slot = keydir.lock(SlotId::new(index * 1000).unwrap());
                expected.0 += slot
                    .table
                    .lives(ScanHash::FIRST, 0)
                    .filter(|(_, until_ms)| *until_ms > now_ms)
                    .count();
                expected.1 += slot.table.tombstone_count() as u64;
            }
            assert_eq!((counted.live, totals.tombstone_count), expected, "after {lsn}");
        }
    }
}
