//! Checks the replies that Redis clients got for counters and locks.
//!
//! Each `INCR` of a counter returns a unique number, so the order of the increments is known. A
//! history is correct if no increment got a lower number than one that had finished before it
//! began. In addition, the final value must count all successful increments, plus at most those
//! with unknown outcomes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

/// An `INCR` that was not refused.
#[derive(Clone, Copy, Debug)]
pub struct Count {
    /// The number of the counter.
    pub counter: u32,
    /// When the request was sent.
    pub sent_at: Instant,
    /// When the reply arrived, and the number in it. `None` means that the outcome is unknown.
    pub told: Option<(Instant, i64)>,
}

/// An attempt to take a lock, by a `SET … NX` of the client's name.
#[derive(Clone, Copy, Debug)]
pub struct Grab {
    /// The number of the lock.
    pub lock: u32,
    /// The client that tried to take the lock.
    pub client: u32,
    /// Whether the reply said that the client got the lock.
    pub is_told: bool,
}

/// The replies that the Redis clients got.
#[derive(Clone, Debug, Default)]
pub struct Tallies {
    /// All increments.
    pub counts: Vec<Count>,
    /// All attempts to take a lock.
    pub grabs: Vec<Grab>,
}

impl Tallies {
    /// Returns how many operations are known to have succeeded.
    pub fn known_count(&self) -> usize {
        let counts = self.counts.iter().filter(|count| count.told.is_some());
        counts.count() + self.grabs.iter().filter(|grab| grab.is_told).count()
    }

    /// Checks all replies against the final values of the counters and locks.
    ///
    /// # Errors
    /// The first violation that is found.
    pub fn check(
        &self,
        mut last_of: impl FnMut(u32) -> i64,
        mut owner_of: impl FnMut(u32) -> Option<u32>,
    ) -> Result<(), String> {
        let counters: BTreeSet<u32> = self.counts.iter().map(|count| count.counter).collect();
        for counter in counters {
            let counts = || self.counts.iter().filter(move |count| count.counter == counter);
            check_counter(counts(), last_of(counter))
                .map_err(|error| format!("counter {counter}: {error}"))?;
        }
        let mut owners = BTreeMap::new();
        for grab in self.grabs.iter().filter(|grab| grab.is_told) {
            if let Some(other) = owners.insert(grab.lock, grab.client) {
                return Err(format!(
                    "lock {} has two owners, {other} and {}",
                    grab.lock, grab.client
                ));
            }
        }
        for (lock, owner) in owners {
            let found = owner_of(lock);
            if found != Some(owner) {
                return Err(format!("lock {lock} was given to {owner} and belongs to {found:?}"));
            }
        }
        Ok(())
    }
}

fn check_counter<'c>(counts: impl Iterator<Item = &'c Count>, last: i64) -> Result<(), String> {
    let (mut known, mut unknown_count) = (Vec::new(), 0);
    for count in counts {
        match count.told {
            Some((told_at, number)) => known.push((number, count.sent_at, told_at)),
            None => unknown_count += 1,
        }
    }
    known.sort_unstable();
    let known_count = i64::try_from(known.len()).expect("a run is short");
    if !(known_count..=known_count + unknown_count).contains(&last) {
        return Err(format!("it is {last} after {known_count} done and {unknown_count} unknown"));
    }
    let (mut highest, mut sent_last) = (0, None);
    for (number, sent_at, told_at) in known {
        if number == highest {
            return Err(format!("{number} was told twice"));
        }
        if sent_last.is_some_and(|sent_last| told_at < sent_last) {
            return Err(format!("{number} was told before a lower number was asked for"));
        }
        (highest, sent_last) = (number, sent_last.max(Some(sent_at)));
    }
    if highest > last { Err(format!("{highest} was told, and it is {last}")) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    /// Checks increments that are given by the times, in milliseconds, at which they were sent and
    /// answered.
    fn judge(counts: &[(u64, Option<(u64, i64)>)], last: i64) -> Result<(), String> {
        let begin = Instant::now();
        let at = |ms| begin + Duration::from_millis(ms);
        let count = |&(sent, told): &(u64, Option<(u64, i64)>)| {
            let told = told.map(|(ms, number)| (at(ms), number));
            Count { counter: 1, sent_at: at(sent), told }
        };
        let tallies = Tallies { counts: counts.iter().map(count).collect(), grabs: Vec::new() };
        tallies.check(|_| last, |_| None)
    }

    #[test]
    fn counts_that_overlap_or_are_unknown_may_come_in_any_order() {
        judge(&[(0, Some((9, 2))), (1, Some((5, 1))), (2, None)], 2).unwrap();
        judge(&[(0, Some((9, 3))), (1, Some((5, 1))), (2, None)], 3).unwrap();
    }

    #[test]
    fn lost_doubled_and_backward_counts_are_found() {
        let (first, second) = ((0, Some((1, 1))), (2, Some((3, 2))));
        for (counts, last, error) in [
            (vec![first, second], 1, "it is 1 after 2 done and 0 unknown"),
            (vec![first, second], 3, "it is 3 after 2 done and 0 unknown"),
            (vec![first, (2, Some((3, 1)))], 2, "1 was told twice"),
            (vec![(0, Some((1, 2))), (2, Some((3, 1)))], 2, "2 was told before a lower number was"),
            (vec![first, (2, Some((3, 4))), (2, None)], 3, "4 was told, and it is 3"),
        ] {
            let found = judge(&counts, last).unwrap_err();
            assert!(found.contains(error), "{found}");
        }
    }

    #[test]
    fn a_lock_with_two_owners_or_the_wrong_owner_is_detected() {
        let grab = |client, is_told| Grab { lock: 7, client, is_told };
        let judge = |grabs, owner| Tallies { counts: Vec::new(), grabs }.check(|_| 0, |_| owner);
        judge(vec![grab(1, true), grab(2, false)], Some(1)).unwrap();
        judge(vec![grab(1, false), grab(2, false)], Some(1)).unwrap();
        assert!(judge(vec![grab(1, true), grab(2, true)], Some(1)).is_err());
        assert!(judge(vec![grab(1, true), grab(2, false)], Some(2)).is_err());
        assert!(judge(vec![grab(1, true)], None).is_err());
    }
}
