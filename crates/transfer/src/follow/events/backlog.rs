//! Decides which keys a migration by events copies next. This file does no I/O.
//!
//! A key is queued only once, however many events name it. After a copy, the key *rests* for a time
//! that grows with its size. This rate limit keeps a busy queue of 100 MB from taking all of the
//! source's time.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::time::{Duration, Instant};

/// Rate limit for copying one key, in bytes per second.
const LEN_PER_SECOND: f64 = 1_000_000.0;

/// The shortest rest that is recorded. A shorter rest would end before the next round of copying.
const REST_MIN: Duration = Duration::from_millis(20);

/// The minimum rest of a key that could not be copied, because each failed attempt may waste a
/// whole round.
const STUCK_REST_MIN: Duration = Duration::from_secs(1);

/// A key, with its database at the source.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct SourceKey {
    pub(super) database: u32,
    pub(super) name: Vec<u8>,
}

/// Why a key is copied.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Cause {
    /// A scan found the key. If the key is gone when it is read, nothing is deleted (R86).
    Scan,
    /// The key has changed, and may have been deleted.
    Change,
}

/// Keys that are copied together.
pub(super) type Round = BTreeMap<SourceKey, Cause>;

/// The keys that wait to be copied.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    waiting: Round,
    /// When each resting key may be copied again.
    resting: HashMap<SourceKey, Instant>,
    /// The *stuck* keys: those that could not be copied. Each is retried when it is queued again.
    stuck: HashSet<SourceKey>,
}

impl Backlog {
    pub(super) fn add(&mut self, key: SourceKey, cause: Cause) {
        let known = self.waiting.entry(key).or_insert(cause);
        *known = cause.max(*known);
    }

    /// Returns the number of keys left to copy, including resting and stuck keys.
    pub(super) fn key_count(&self) -> usize {
        self.waiting.len() + self.stuck.iter().filter(|key| !self.waiting.contains_key(key)).count()
    }

    /// Removes and returns all queued keys that are not resting. A later change queues its key
    /// again.
    pub(super) fn take_round(&mut self, now: Instant) -> Round {
        self.resting.retain(|_, until| *until > now);
        let mut round = std::mem::take(&mut self.waiting);
        self.waiting.extend(self.resting.keys().filter_map(|key| round.remove_entry(key)));
        round
    }

    /// Requeues the keys of a failed round.
    pub(super) fn put_back(&mut self, round: Round) {
        for (key, cause) in round {
            self.resting.remove(&key);
            self.add(key, cause);
        }
    }

    pub(super) fn stuck_count(&self) -> usize {
        self.stuck.len()
    }

    /// Marks a key as stuck: its copy failed after `len` bytes were read. Returns `true` if the key
    /// was not stuck before.
    pub(super) fn note_stuck(&mut self, key: SourceKey, len: usize, now: Instant) -> bool {
        self.waiting.remove(&key);
        self.resting.insert(key.clone(), now + rest_after(len).max(STUCK_REST_MIN));
        self.stuck.insert(key)
    }

    /// Requeues all stuck keys, because their events may have been lost.
    pub(super) fn retry_stuck(&mut self) {
        self.waiting.extend(self.stuck.iter().map(|key| (key.clone(), Cause::Change)));
    }

    /// Records that a key of `len` bytes was copied or no longer exists.
    pub(super) fn note_copied(&mut self, key: SourceKey, len: usize, now: Instant) {
        self.stuck.remove(&key);
        let rest = rest_after(len);
        if rest >= REST_MIN {
            self.resting.insert(key, now + rest);
        }
    }
}

fn rest_after(len: usize) -> Duration {
    Duration::from_secs_f64(len as f64 / LEN_PER_SECOND)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(name: &str) -> SourceKey {
        SourceKey { database: 0, name: name.into() }
    }

    #[test]
    fn a_busy_key_is_copied_less_often_the_larger_it_is() {
        let start = Instant::now();
        let copy_counts = [100, 100_000, 1_000_000, 10_000_000].map(|len| {
            let mut backlog = Backlog::default();
            let times = (0..1000).map(|tick| start + tick * Duration::from_millis(20));
            let copies = times.filter(|now| {
                backlog.add(key("busy"), Cause::Change);
                let is_copied = !backlog.take_round(*now).is_empty();
                if is_copied {
                    backlog.note_copied(key("busy"), len, *now);
                }
                is_copied
            });
            copies.count()
        });
        assert_eq!(copy_counts, [1000, 200, 20, 2]);
    }

    #[test]
    fn a_rate_limited_key_delays_no_other_key_and_is_copied_later() {
        let start = Instant::now();
        let mut backlog = Backlog::default();
        backlog.note_copied(key("large"), 1_000_000, start);
        for (name, cause) in
            [("large", Cause::Change), ("large", Cause::Scan), ("small", Cause::Scan)]
        {
            backlog.add(key(name), cause);
        }
        assert_eq!(backlog.take_round(start), [(key("small"), Cause::Scan)].into());
        assert_eq!(backlog.key_count(), 1);
        let later = start + Duration::from_secs(1);
        assert_eq!(backlog.take_round(later), [(key("large"), Cause::Change)].into());
    }
}
