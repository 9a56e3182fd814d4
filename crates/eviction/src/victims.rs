//! Chooses the keys that go: the coldest of a random sample, as in Redis (R94).

use std::cmp::Reverse;

use bitcask::Sampled;

use crate::planner::Task;
use crate::policy::{Policy, Reach};
use crate::report::share;

/// So many keys are sampled for each that goes. It is Redis's `maxmemory-samples`.
const SAMPLE_FACTOR: u64 = 5;

/// A few evictions get a better choice, because that costs little.
const SAMPLE_COUNT_MIN: u64 = 128;

/// The memory of a round's sample, by what its keys take in the keydir.
const SAMPLE_LEN_MAX: u64 = 2 << 20;

/// A slot gives at least so many keys if it has them. A small sample then needs few slots.
const SLOT_SAMPLE_COUNT_MIN: u64 = 16;

/// A sampled key, and its slot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Candidate {
    /// The number of the slot.
    pub slot: u16,
    /// The key.
    pub key: Sampled,
}

impl Candidate {
    /// Takes the key's coldness at another copy. A use at any copy counts.
    pub fn note_coldness(&mut self, coldness: u32) {
        self.key.coldness = self.key.coldness.min(coldness);
    }

    /// Returns how soon the key goes: the greatest is the first.
    fn rank(&self, policy: Policy, now_ms: u64) -> (bool, u64, u64) {
        let Sampled { lsn, lives_until_ms, coldness, .. } = self.key;
        let by_policy = match policy {
            Policy::VolatileTtl => u64::MAX - lives_until_ms,
            _ if policy.goes_by_use() => coldness.into(),
            _ => 0,
        };
        // Among equals the order of the sample must not decide, or whole slots would be emptied.
        let scattered = (lsn.0 ^ u64::from(self.slot) << 20).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        (lives_until_ms <= now_ms, by_policy, scattered)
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

    /// Returns how many to take from a slot that has `key_count` evictable keys.
    #[must_use]
    pub fn slot_sample_count(&self, key_count: u64) -> u64 {
        let fair_count = share(self.sample_count(), key_count, self.evictable.key_count);
        fair_count.max(SLOT_SAMPLE_COUNT_MIN).min(key_count)
    }

    /// Returns the keys of a sample that go now, slot by slot. They may free less than the task
    /// asks for, and then the next round takes another sample.
    #[must_use]
    pub fn choose(&self, mut sample: Vec<Candidate>, now_ms: u64) -> Vec<Candidate> {
        let count_max = (sample.len() as u64).div_ceil(SAMPLE_FACTOR);
        sample.sort_unstable_by_key(|it| Reverse(it.rank(self.pool.rule.policy, now_ms)));
        let mut freed_len = 0;
        let needed = sample.into_iter().zip(0..count_max).take_while(|(candidate, _)| {
            let is_needed = freed_len < self.len;
            freed_len += candidate.key.len;
            is_needed
        });
        let mut victims: Vec<_> = needed.map(|(candidate, _)| candidate).collect();
        victims.sort_by_key(|victim| victim.slot);
        victims
    }
}

#[cfg(test)]
mod tests {
    use bitcask::Lsn;

    use super::*;
    use crate::{Amount, Databases, Pool, Rule};

    #[test]
    fn expired_keys_go_first_then_those_of_the_policy_and_never_most_of_a_sample_r94() {
        let candidate = |number: u8| {
            let key = Sampled {
                key: vec![number],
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
            let task = Task { pool, len, evictable: Amount::default() };
            let victims = task.choose(sample.clone(), 50);
            assert_eq!(victims.iter().map(|it| it.slot).collect::<Vec<_>>(), expected);
        }
    }
}
