//! Chooses the keys to evict (*victims*): the coldest, or least used, keys of a random sample, as
//! in Redis (R94).
//!
//! The primary sends its sample to the other servers, and ranks each key by its most recent use at
//! any copy. Otherwise a key that is read only at a replica would be evicted first. A round evicts
//! expired keys first. It evicts at most a fifth of its sample, so that hot keys are not evicted
//! even if the excess is large.

use std::cmp::Reverse;

use bitcask::{Sampled, SlotId, Store, Usage};

use crate::planner::Task;
use crate::policy::{Policy, Reach};
use crate::report::{Amount, share};

/// How many keys are sampled for each evicted key. This is Redis's `maxmemory-samples`.
const SAMPLE_FACTOR: u64 = 5;

/// The minimum size of a sample. A small eviction thereby gets more keys to choose from, at little
/// cost.
const SAMPLE_COUNT_MIN: u64 = 128;

/// The maximum memory of a round's sample, estimated from what its keys take in the keydir.
const SAMPLE_LEN_MAX: u64 = 2 << 20;

/// A sampled slot contributes at least this many keys, if it has them. A small sample then needs
/// few slots.
const SLOT_SAMPLE_COUNT_MIN: u64 = 16;

/// A large sample comes from only about this many slots, because each slot with victims costs one
/// update.
const SAMPLED_SLOT_COUNT: u64 = 256;

/// If a round falls short of its task by no more than the task's size divided by this, the rest
/// waits for the next regular round.
const SHORTFALL_PART: u64 = 8;

/// The progress of a sample through the slots.
#[derive(Clone, Copy, Debug, Default)]
pub struct SampleProgress {
    /// The number of evictable keys in the slots visited so far.
    pub passed_count: u64,
    /// How many of those keys are in the sample.
    pub taken_count: u64,
}

/// A sampled key, and its slot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Candidate {
    /// The number of the slot.
    pub slot: u16,
    /// The key.
    pub key: Sampled,
}

impl Candidate {
    /// Merges in the key's coldness (how little it is used) at another copy. The lower value wins,
    /// because a use at any copy counts.
    pub fn note_coldness(&mut self, coldness: u32) {
        self.key.coldness = self.key.coldness.min(coldness);
    }

    /// Returns the key's rank for eviction. The greatest rank is evicted first.
    pub(crate) fn rank(&self, policy: Policy, now_ms: u64) -> (bool, u64) {
        let Sampled { lives_until_ms, coldness, .. } = self.key;
        let by_policy = match policy {
            Policy::VolatileTtl => u64::MAX - lives_until_ms,
            _ if policy.ranks_by_use() => coldness.into(),
            _ => 0,
        };
        (lives_until_ms <= now_ms, by_policy)
    }

    /// Returns a pseudo-random tie-breaker for keys of equal rank. If the order of the sample broke
    /// ties, whole slots would be emptied.
    fn lot(&self) -> u64 {
        (self.key.lsn.0 ^ u64::from(self.slot) << 20).wrapping_mul(0x9e37_79b9_7f4a_7c15)
    }
}

impl Task {
    /// Returns whether the task may evict a key of this database.
    #[must_use]
    pub fn takes(&self, database: u8, has_expiry: bool) -> bool {
        let needed = if has_expiry { Reach::Expiring } else { Reach::All };
        self.pool.databases.has(database) && self.pool.rule.policy.reach() >= needed
    }

    /// Returns how many keys to sample in all.
    #[must_use]
    pub fn sample_count(&self) -> u64 {
        let all = self.evictable;
        let victim_count = share(all.key_count, self.len, all.len);
        let fitting_count = share(all.key_count, SAMPLE_LEN_MAX, all.memory_len);
        victim_count.saturating_mul(SAMPLE_FACTOR).min(fitting_count).max(SAMPLE_COUNT_MIN)
    }

    /// Returns how many keys to sample from the next slot, which has `key_count` evictable keys.
    /// The slots come in random order. Each key has the same chance, however large its slot is.
    #[must_use]
    pub fn slot_sample_count(&self, key_count: u64, progress: SampleProgress) -> u64 {
        let wanted_count = self.sample_count();
        let passed_count = progress.passed_count + key_count;
        let due_count = share(wanted_count, passed_count, self.evictable.key_count);
        let count_min = SLOT_SAMPLE_COUNT_MIN.max(wanted_count / SAMPLED_SLOT_COUNT);
        match due_count.min(wanted_count).saturating_sub(progress.taken_count) {
            0 => 0,
            lacking_count => lacking_count.max(count_min).min(key_count),
        }
    }

    /// Returns a sample of the keys that the task may evict. The `slots` come in random order, each
    /// with a random number. Reads no file.
    pub fn sample(
        &self,
        store: &Store,
        slots: impl Iterator<Item = (SlotId, u64)>,
    ) -> Vec<Candidate> {
        let mut progress = SampleProgress::default();
        let mut sample = Vec::new();
        for (slot, random) in slots {
            let key_count = store.with_usage_in(slot, |usage| self.evictable_in(usage)).key_count;
            let count =
                self.slot_sample_count(key_count, progress).try_into().unwrap_or(usize::MAX);
            if count > 0 {
                let is_wanted = |database, has_expiry| self.takes(database, has_expiry);
                let keys = store.sample(slot, count, random, is_wanted);
                sample.extend(keys.into_iter().map(|key| Candidate { slot: slot.index(), key }));
            }
            progress.passed_count += key_count;
            progress.taken_count = sample.len() as u64;
        }
        sample
    }

    /// Returns how much of the databases' `usage` the task may evict.
    fn evictable_in(&self, usage: &[(u8, Usage)]) -> Amount {
        let in_pool = usage.iter().filter(|(database, _)| self.pool.databases.has(*database));
        let all: Amount = in_pool.map(|(_, usage)| Amount::from(*usage)).sum();
        all.evictable(self.pool.rule.policy)
    }

    /// Returns the keys of a sample that are evicted now, ordered by slot. They may free less than
    /// the task asks for, in which case the next round takes another sample.
    #[must_use]
    pub fn choose(&self, sample: &[Candidate], now_ms: u64) -> Vec<Candidate> {
        let count_max = (sample.len() as u64).div_ceil(SAMPLE_FACTOR);
        let count_max = usize::try_from(count_max).unwrap_or(usize::MAX);
        let policy = self.pool.rule.policy;
        let mut ranked: Vec<_> =
            sample.iter().map(|it| (Reverse((it.rank(policy, now_ms), it.lot())), it)).collect();
        if count_max < ranked.len() {
            ranked.select_nth_unstable_by_key(count_max, |(rank, _)| *rank);
            ranked.truncate(count_max);
        }
        ranked.sort_unstable_by_key(|(rank, _)| *rank);
        let mut freed_len = 0;
        ranked.retain(|(_, candidate)| {
            let is_needed = freed_len < self.len;
            freed_len += candidate.key.len;
            is_needed
        });
        ranked.sort_by_key(|(_, victim)| victim.slot);
        ranked.into_iter().map(|(_, victim)| victim.clone()).collect()
    }

    /// Returns whether these victims free so little that the next round should begin at once. A
    /// small shortfall does not count: a sample is sized by the average key, so half of all samples
    /// fall a little short.
    #[must_use]
    pub fn is_behind_after(&self, victims: &[Candidate]) -> bool {
        let freed_len: u64 = victims.iter().map(|victim| victim.key.len).sum();
        freed_len < self.len - self.len / SHORTFALL_PART
    }
}

#[cfg(test)]
mod tests {
    use bitcask::Lsn;

    use super::*;
    use crate::{Databases, Pool, Rule};

    #[test]
    fn a_slot_with_half_of_all_keys_supplies_half_of_a_sample_in_any_slot_order_r94() {
        let rule = Rule { len_max: 0, policy: Policy::AllkeysLru };
        let pool = Pool { databases: Databases(1), rule };
        let task = Task {
            pool,
            len: 1,
            excess_len: 0,
            evictable: [400_000, 0, 40_000_000, 20_000_000].into(),
        };
        for large_slot in [0, 1234, 4000] {
            let mut progress = SampleProgress::default();
            for slot in 0..=4000 {
                let key_count = if slot == large_slot { 200_000 } else { 50 };
                let count = task.slot_sample_count(key_count, progress);
                assert!(slot != large_slot || (48..=65).contains(&count), "{count}");
                progress.passed_count += key_count;
                progress.taken_count += count;
            }
            assert!((128..144).contains(&progress.taken_count), "{progress:?}");
        }
    }

    #[test]
    fn expired_keys_are_evicted_first_and_at_most_a_fifth_of_a_sample_is_evicted_r94() {
        let candidate = |number: u8| {
            let key = Sampled {
                key: vec![number].into(),
                lsn: Lsn(number.into()),
                len: 10,
                lives_until_ms: 100 + u64::from(number),
                coldness: number.into(),
            };
            Candidate { slot: number.into(), key }
        };
        let mut sample: Vec<_> = (0..20).map(candidate).collect();
        sample[7].key.lives_until_ms = 50;
        sample[19].note_coldness(0);
        for (policy, len, expected) in [
            (Policy::AllkeysLru, 1, &[7][..]),
            (Policy::AllkeysLru, 21, &[7, 17, 18]),
            (Policy::VolatileTtl, 1000, &[0, 1, 2, 7]),
        ] {
            let pool = Pool { databases: Databases(1), rule: Rule { len_max: 0, policy } };
            let task = Task { pool, len, excess_len: 0, evictable: Amount::default() };
            let victims = task.choose(&sample, 50);
            assert_eq!(task.is_behind_after(&victims), len == 1000);
            assert_eq!(victims.iter().map(|it| it.slot).collect::<Vec<_>>(), expected);
        }
    }
}
