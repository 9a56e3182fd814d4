//! Counts the expired values of a data file, so that merges know how many bytes they can reclaim.
//!
//! A file groups close expiry times together, so it cannot tell under which time an overwritten
//! value was counted. It keeps two sums instead:
//!
//! * for each expiry time, all records that were ever counted for it;
//! * all records with an expiry time that the keydir points to now.
//!
//! Take the second sum, and subtract the first sums of all times that are still ahead. The result
//! is a lower bound on the expired records that the keydir still points to. It may be too low until
//! the overwritten values expire too, but it is never too high. So no merge runs for nothing.
//!
//! Expiry times are rounded up to minutes. A file keeps [`TIME_COUNT_MAX`] of them in 2 KiB. When
//! there are more, the two closest are combined into the later one. So values that expire within a
//! month are noticed at most half a day late.

use crate::rules::expired_values::counts_as_live;

/// The most expiry times that a file keeps.
const TIME_COUNT_MAX: usize = 64;

/// Expiry times are rounded up to this many milliseconds. Values are kept that much longer anyway.
const GRAIN_MS: u64 = 60_000;

/// A number of records and their bytes. Both can briefly be negative, when one thread counts a
/// record's removal before another has counted the record.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Total {
    pub(crate) count: i64,
    pub(crate) len: i64,
}

impl Total {
    pub(crate) fn add(&mut self, other: Self) {
        (self.count, self.len) = (self.count + other.count, self.len + other.len);
    }
}

/// Counts the records of a data file that have an expiry time.
#[derive(Debug, Default)]
pub(crate) struct ExpiryCounts {
    /// Expiry times in milliseconds since 1970, in ascending order, each with all records that were
    /// ever counted for it.
    by_time: Vec<(u64, Total)>,
    /// The records that the keydir points to.
    current: Total,
}

impl ExpiryCounts {
    /// Counts a record that the keydir points to from now on.
    pub(crate) fn add(&mut self, expires_at_ms: u64, len: u64) {
        let one = Total { count: 1, len: len.cast_signed() };
        self.current.add(one);
        let expires_at_ms = expires_at_ms.div_ceil(GRAIN_MS).saturating_mul(GRAIN_MS);
        match self.by_time.binary_search_by_key(&expires_at_ms, |(expires_at_ms, _)| *expires_at_ms)
        {
            Ok(index) => {
                if let Some((_, counted)) = self.by_time.get_mut(index) {
                    counted.add(one);
                }
            }
            Err(index) => self.by_time.insert(index, (expires_at_ms, one)),
        }
        if self.by_time.len() > TIME_COUNT_MAX {
            self.join_closest();
        }
    }

    /// Subtracts a record that the keydir no longer points to.
    pub(crate) fn remove(&mut self, len: u64) {
        self.current.add(Total { count: -1, len: -len.cast_signed() });
    }

    /// Returns how many records with an expiry time the keydir points to.
    pub(crate) fn count(&self) -> i64 {
        self.current.count
    }

    /// Returns the records that have certainly expired by `now_ms` and that the keydir points to.
    pub(crate) fn expired(&self, now_ms: u64) -> Total {
        let mut later = Total::default();
        for (expires_at_ms, counted) in &self.by_time {
            if counts_as_live(*expires_at_ms, now_ms) {
                later.add(*counted);
            }
        }
        let Total { count, len } = self.current;
        Total { count: (count - later.count).max(0), len: (len - later.len).max(0) }
    }

    fn join_closest(&mut self) {
        let gap = |pair: &[(u64, Total)]| match pair {
            [(expires_at_ms, _), (next_ms, _)] => next_ms - expires_at_ms,
            _ => u64::MAX,
        };
        let closest = (0_usize..).zip(self.by_time.windows(2)).min_by_key(|(_, pair)| gap(pair));
        let Some((index, _)) = closest else { return };
        let (_, counted) = self.by_time.remove(index);
        if let Some((_, later)) = self.by_time.get_mut(index) {
            later.add(counted);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rules::expired_values::has_expired_everywhere;

    const MINUTE_MS: u64 = 60_000;

    fn expired_len(ends: &ExpiryCounts, now_ms: u64) -> i64 {
        ends.expired(now_ms).len
    }

    #[test]
    fn expired_bytes_are_reported_even_if_other_values_expire_later() {
        let mut ends = ExpiryCounts::default();
        ends.add(10 * MINUTE_MS, 100);
        ends.add(1_000_000 * MINUTE_MS, 7);
        ends.add(10 * MINUTE_MS - 1, 20);
        assert_eq!(expired_len(&ends, 11 * MINUTE_MS - 1), 0);
        assert_eq!(expired_len(&ends, 11 * MINUTE_MS), 120);
        assert_eq!(expired_len(&ends, 1_000_001 * MINUTE_MS), 127);
        // The counts cannot tell whether the removed record had expired, so the lower bound falls.
        ends.remove(7);
        assert_eq!(expired_len(&ends, 11 * MINUTE_MS), 113);
        assert_eq!(expired_len(&ends, 1_000_001 * MINUTE_MS), 120);
        ends.add(u64::MAX, 1);
        assert_eq!(expired_len(&ends, 1_000_001 * MINUTE_MS), 120);
    }

    #[test]
    fn one_expiry_time_beyond_the_limit_joins_the_two_closest() {
        let mut ends = ExpiryCounts::default();
        // 64 times, each an hour after the one before, except for the last.
        (1..64).for_each(|hour| ends.add(hour * 60 * MINUTE_MS, 1));
        ends.add(63 * 60 * MINUTE_MS + 2 * MINUTE_MS, 1);
        assert_eq!(ends.by_time.len(), TIME_COUNT_MAX);
        let last_but_one = 63 * 60 * MINUTE_MS;
        assert_eq!(expired_len(&ends, last_but_one + MINUTE_MS), 63);
        ends.add(1_000 * 60 * MINUTE_MS, 1);
        assert_eq!(ends.by_time.len(), TIME_COUNT_MAX);
        assert_eq!(expired_len(&ends, last_but_one + MINUTE_MS), 62, "noticed a little late");
        assert_eq!(expired_len(&ends, last_but_one + 3 * MINUTE_MS), 64);
    }

    fn sum<'a>(records: impl Iterator<Item = &'a (u64, u64)>) -> Total {
        records.fold(Total::default(), |sum, (_, len)| Total {
            count: sum.count + 1,
            len: sum.len + len.cast_signed(),
        })
    }

    #[test]
    fn the_reported_count_never_exceeds_the_expired_records_that_remain() {
        let mut rng = fastrand::Rng::with_seed(1);
        for _ in 0..200 {
            let (mut ends, mut there) = (ExpiryCounts::default(), Vec::new());
            for _ in 0..300 {
                if rng.u8(..3) == 0 && !there.is_empty() {
                    let (_, len) = there.swap_remove(rng.usize(..there.len()));
                    ends.remove(len);
                } else {
                    let record =
                        (rng.u64(..1_000) * MINUTE_MS + rng.u64(..MINUTE_MS), rng.u64(1..99));
                    ends.add(record.0, record.1);
                    there.push(record);
                }
                let now_ms = rng.u64(..1_200) * MINUTE_MS;
                let reported = ends.expired(now_ms);
                let ended = there
                    .iter()
                    .filter(|(expires_at_ms, _)| has_expired_everywhere(*expires_at_ms, now_ms));
                let there = sum(ended);
                assert!(reported.len <= there.len && reported.count <= there.count);
            }
            assert_eq!(
                ends.expired(2_000 * MINUTE_MS),
                sum(there.iter()),
                "in the end all is told"
            );
        }
    }
}
