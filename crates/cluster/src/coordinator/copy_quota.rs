//! Limits how many slots each primary copies to learners at a time.
//!
//! A primary's quota is measured in *places*. A slot that is being copied takes up to one place,
//! depending on its size:
//!
//! | the slot stores | places it takes |
//! |---|---|
//! | [`WHOLE_LEN`] bytes or more, or an unknown number | 1 |
//! | less | proportionally less, at least 1/[`PART_COUNT`] |
//!
//! So a primary copies only a few large slots at a time, but thousands of small ones, which share map changes and syncs.

use std::collections::BTreeMap;

use crate::types::ServerId;

/// How many parts a place is divided into. A slot takes at least one part.
const PART_COUNT: usize = 64;

/// A slot that stores at least this many bytes takes a whole place. It is the size of one chunk of
/// a transfer.
const WHOLE_LEN: u64 = 64 << 10;

/// Counts the parts of places in use, for each primary and for each pair of primary and learner.
#[derive(Default)]
pub(super) struct CopyQuota {
    by_primary: BTreeMap<ServerId, usize>,
    by_pair: BTreeMap<(ServerId, ServerId), usize>,
}

impl CopyQuota {
    /// Charges the copy of a slot to the quotas. `stored_len` is the slot's size, if known.
    pub(super) fn take(&mut self, primary: ServerId, learner: ServerId, stored_len: Option<u64>) {
        let parts = parts(stored_len);
        *self.by_primary.entry(primary).or_default() += parts;
        *self.by_pair.entry((primary, learner)).or_default() += parts;
    }

    /// Returns whether the primary uses fewer than `place_count` places.
    pub(super) fn has_room(&self, primary: ServerId, place_count: usize) -> bool {
        is_below(self.by_primary.get(&primary), place_count)
    }

    /// Returns whether the primary uses fewer than `place_count` places for this learner.
    pub(super) fn has_room_for(
        &self,
        primary: ServerId,
        learner: ServerId,
        place_count: usize,
    ) -> bool {
        is_below(self.by_pair.get(&(primary, learner)), place_count)
    }
}

fn is_below(parts: Option<&usize>, place_count: usize) -> bool {
    parts.copied().unwrap_or_default() < place_count.saturating_mul(PART_COUNT)
}

/// Returns how many parts of a place a slot takes.
fn parts(stored_len: Option<u64>) -> usize {
    let Some(len) = stored_len else { return PART_COUNT };
    let part_len = WHOLE_LEN / PART_COUNT as u64;
    usize::try_from(len / part_len).unwrap_or(PART_COUNT).clamp(1, PART_COUNT)
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: ServerId = ServerId(0xa);
    const B: ServerId = ServerId(0xb);

    #[test]
    fn a_slot_uses_quota_by_its_size_and_a_whole_place_if_its_size_is_unknown() {
        for (stored_len, count) in [
            (None, 2),
            (Some(u64::MAX), 2),
            (Some(WHOLE_LEN), 2),
            (Some(WHOLE_LEN / 2), 4),
            (Some(0), 2 * PART_COUNT),
        ] {
            let mut copy_quota = CopyQuota::default();
            for taken in 0..count {
                assert!(copy_quota.has_room(A, 2) && copy_quota.has_room_for(A, B, 2), "{taken}");
                copy_quota.take(A, B, stored_len);
            }
            assert!(
                !copy_quota.has_room(A, 2) && !copy_quota.has_room_for(A, B, 2),
                "{stored_len:?}"
            );
            assert!(
                copy_quota.has_room(B, 2) && copy_quota.has_room_for(A, A, 2),
                "others have their own"
            );
        }
    }
}
