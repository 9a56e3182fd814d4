//! Finds a key that gets more than half of a server's requests.
//!
//! One request in 64, chosen at random, is added to a Misra-Gries summary (*Finding repeated
//! elements*, 1982). The summary's counts are never too high, so a reported key has had at least
//! the reported fraction of the samples. A summary covers five seconds.

use std::cell::Cell;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use cluster::Time;

use crate::clock;
use crate::node::Node;

/// On average, one in this many requests is sampled.
const SAMPLED_PART: u8 = 64;

/// The maximum number of keys in a summary. A key's count is too low by at most the other keys'
/// requests divided by this number.
const KEY_COUNT_MAX: usize = 16;

const PERIOD: Duration = Duration::from_secs(5);

/// No key is reported from fewer samples than this, which corresponds to about 400 requests a
/// second.
const SAMPLE_COUNT_MIN: u64 = 32;

thread_local! {
    /// How many requests this thread skips before its next sample. `None` before the thread's first
    /// request.
    static SKIPPED_COUNT: Cell<Option<u8>> = const { Cell::new(None) };
}

/// A key that gets more than half of a server's sampled requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HotKey {
    /// The key's [name](record_names).
    pub name: Vec<u8>,
    /// The key's share of the requests, in percent.
    pub percent: u64,
}

#[derive(Debug, Default)]
struct Summary {
    begun_at: Time,
    sample_count: u64,
    counts: Vec<(Vec<u8>, u64)>,
}

impl Summary {
    fn add(&mut self, name: &[u8]) {
        self.sample_count += 1;
        if let Some((_, count)) = self.counts.iter_mut().find(|(known, _)| known == name) {
            *count += 1;
        } else if self.counts.len() < KEY_COUNT_MAX {
            self.counts.push((name.to_vec(), 1));
        } else {
            self.counts.retain_mut(|(_, count)| {
                *count -= 1;
                *count > 0
            });
        }
    }

    fn hot_key(&self, now: Time) -> Option<HotKey> {
        if self.sample_count < SAMPLE_COUNT_MIN || now.since(self.begun_at) > 3 * PERIOD {
            return None;
        }
        let (name, count) = self.counts.iter().find(|(_, count)| 2 * count > self.sample_count)?;
        Some(HotKey { name: name.clone(), percent: 100 * count / self.sample_count })
    }
}

/// The current summary and the previous summary.
#[derive(Debug, Default)]
pub(super) struct HotKeys(Mutex<[Summary; 2]>);

impl HotKeys {
    fn add(&self, name: &[u8], now: Time) {
        let [present, last] = &mut *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if now.since(present.begun_at) >= PERIOD {
            *last = std::mem::replace(present, Summary { begun_at: now, ..Summary::default() });
        }
        present.add(name);
    }

    fn hot_key(&self, now: Time) -> Option<HotKey> {
        let [present, last] = &*self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if present.sample_count >= SAMPLE_COUNT_MIN { present } else { last }.hot_key(now)
    }
}

impl Node {
    /// Counts a request for hot-key sampling. `name` is the stored name of the request's first key.
    #[inline]
    pub fn note_request(&self, name: &[u8]) {
        match SKIPPED_COUNT.get() {
            Some(count @ 1..) => SKIPPED_COUNT.set(Some(count - 1)),
            due => self.sample_request(name, due.is_some()),
        }
    }

    #[cold]
    fn sample_request(&self, name: &[u8], is_due: bool) {
        SKIPPED_COUNT.set(Some(fastrand::u8(..2 * SAMPLED_PART - 1)));
        // A thread's first request is sampled with the usual chance, so that clients that connect
        // for each request are sampled as often as others.
        if is_due || fastrand::u8(..SAMPLED_PART) == 0 {
            self.cache.hot_keys.add(name, clock::now());
        }
    }

    /// Returns the key that has recently received most of this server's requests, if there is such
    /// a key.
    pub fn hot_key(&self) -> Option<HotKey> {
        self.cache.hot_keys.hot_key(clock::now())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_hot_with_over_half_of_enough_recent_requests() {
        let at = |seconds: u64| Time(seconds * 1_000_000_000);
        for (sample_count, hot_tenths, asked_s, percent) in [
            (1000, 7, 100, Some(68)),
            (1000, 5, 100, None),
            (31, 10, 100, None),
            (1000, 7, 116, None),
        ] {
            let keys = HotKeys::default();
            for number in 0..sample_count {
                let name = if number % 10 < hot_tenths { 0_u32 } else { number };
                keys.add(&name.to_be_bytes(), at(100));
            }
            assert_eq!(keys.hot_key(at(asked_s)).map(|key| key.percent), percent);
        }
    }
}
