//! Detects a source whose keys are ordered by slot, as those of backups, histories and exports are.
//!
//! The client's pipeline sends only one write per slot at a time, so that a server can recognise a
//! retry (R24). The more keys such a source has, the fewer slots are in the pipeline's window,
//! until each key waits for a sync of its own. An import therefore sends the rest of a long streak
//! in bulk transactions. These are retried after a lost connection, as the pipeline's writes are.
//! Each stays within one slot, because a transaction over several slots writes its values twice.

use hashring::SlotId;

/// The maximum number of a streak's keys that go through the pipeline. With about this many keys
/// per slot, one transaction per slot is as fast as the pipeline.
const KEY_COUNT_MAX: usize = 32;

/// The most recent consecutive keys of a source that are all in one slot.
#[derive(Debug, Default)]
pub(super) struct SlotStreak {
    slot: Option<SlotId>,
    last_key: Vec<u8>,
    key_count: usize,
}

impl SlotStreak {
    /// Adds the source's next key.
    pub(super) fn add(&mut self, key: &[u8]) {
        // Do not count a repeated key: its writes would have to be sequential in bulk transactions
        // too, so nothing would be gained.
        if key == self.last_key {
            return;
        }
        key.clone_into(&mut self.last_key);
        let slot = Some(SlotId::of_key(key));
        if slot != self.slot {
            self.slot = slot;
            self.key_count = 0;
        }
        self.key_count += 1;
    }

    /// Returns the slot if the streak is so long that the last key would wait for too many others
    /// in the pipeline.
    pub(super) fn slot_if_long(&self) -> Option<SlotId> {
        self.slot.filter(|_| self.key_count > KEY_COUNT_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_streak_counts_as_long_above_its_limit_until_a_key_of_another_slot_follows() {
        let keys = (0_u32..).map(u32::to_be_bytes);
        let is_in_first_slot = |key: &[u8; 4]| SlotId::of_key(key).index() == 0;
        let mut streak = SlotStreak::default();
        for (key, count) in keys.clone().filter(is_in_first_slot).zip(1..=KEY_COUNT_MAX + 1) {
            streak.add(&key);
            streak.add(&key);
            assert_eq!(streak.slot_if_long().is_some(), count > KEY_COUNT_MAX, "{count}");
        }
        streak.add(&keys.clone().find(|key| !is_in_first_slot(key)).unwrap());
        assert_eq!(streak.slot_if_long(), None);
    }
}
