//! The scores of sorted sets.
//!
//! A score is stored as the 8 bytes of its float, with the sign bit flipped. If the score is
//! negative, all other bits are flipped too. So the bytes sort in numeric order. -0 is stored as 0.

use std::ops::Range;

use super::collection::Collection;
use super::members::{COMPACT_ITEM_LEN_MAX, LARGE, hashed, key_with, number_in, parts};
use super::tree::Order;

const SIGN: u64 = 1 << 63;

/// The maximum number of members in a compact sorted set.
const COMPACT_COUNT_MAX: usize = 128;

/// Encodes a score as sortable bytes. The bytes of -0 sort before those of 0.
#[inline]
pub fn encode(score: f64) -> [u8; 8] {
    let bits = score.to_bits();
    (if bits & SIGN == 0 { bits | SIGN } else { !bits }).to_be_bytes()
}

/// Returns the bytes under which a score is stored.
pub(crate) fn stored(score: f64) -> [u8; 8] {
    encode(if score == 0.0 { 0.0 } else { score })
}

/// Returns the score in a member's value. A member of a plain set has none, and counts as 1.
pub fn decode(value: &[u8]) -> f64 {
    match number_in(value) {
        _ if value.is_empty() => 1.0,
        bits @ SIGN.. => f64::from_bits(bits ^ SIGN),
        bits => f64::from_bits(!bits),
    }
}

impl Collection<'_> {
    /// Returns a member's score.
    #[inline]
    pub fn score_of(&self, member: &[u8]) -> Option<f64> {
        self.read_value(member, decode)
    }

    /// Adds a member to a sorted set, or changes its score.
    #[inline]
    pub fn put_score(&mut self, member: &[u8], score: f64) {
        self.update_score(member, |_| Some(score));
    }

    /// Calls `decide` with a member's score, and stores the score that `decide` returns, if any.
    pub fn update_score(&mut self, member: &[u8], decide: impl FnOnce(Option<f64>) -> Option<f64>) {
        let mut old = None;
        let mut new = None;
        self.second.update(&hashed(member), |value| {
            old = value.map(decode);
            new = decide(old).map(stored);
            new
        });
        let Some(new) = new else { return };
        if let Some(old) = old {
            self.main.erase(&key_with(&encode(old), member), size_of::<f64>());
        }
        self.main.put(&key_with(&new, member), &[]);
        let is_large = self.len() > COMPACT_COUNT_MAX || member.len() > COMPACT_ITEM_LEN_MAX;
        if is_large && self.is_compact() {
            self.set_meta(&LARGE);
        }
    }

    /// Returns how many members of a sorted set come before `member`, given that it has this score.
    #[inline]
    pub fn rank_of(&self, member: &[u8], score: f64) -> usize {
        self.main.find(&key_with(&stored(score), member)).0
    }

    /// Returns the member of a sorted set at a position, with its score.
    #[inline]
    pub fn scored_at(&self, rank: usize) -> Option<(Vec<u8>, f64)> {
        self.members(rank..rank + 1).pop().map(|(member, score)| (member, decode(&score)))
    }

    /// Removes the members of a sorted set at some positions.
    pub fn remove_ranks(&mut self, ranks: Range<usize>) {
        let mut keys = Vec::new();
        self.main.each(ranks.clone(), Order::Ascending, |key, _| {
            self.hold_item(0);
            keys.push(hashed(parts(key, size_of::<f64>()).1).to_vec());
        });
        // In sorted order each page is read only once, and can be read ahead.
        keys.sort_unstable();
        self.second.expect_ascending(keys.len());
        for key in keys {
            self.second.remove(&key);
        }
        self.main.erase_read(ranks, size_of::<f64>());
    }
}
