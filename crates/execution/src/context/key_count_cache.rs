//! Caches the key counts of `INFO keyspace` for a second, if counting is slow.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use bitcask::KeyCounts;

/// Counts are cached from this many keys on. Counting can then take milliseconds, and many clients
/// send `INFO` when they connect.
const CACHED_KEY_COUNT_MIN: usize = 100_000;

/// How long cached counts stay valid: as long as another server's report.
const CACHE_AGE_MAX: Duration = Duration::from_secs(1);

/// The cached counts of a cluster with many keys, and when their counting finished.
#[derive(Debug, Default)]
pub struct KeyCountCache {
    last: Mutex<Option<(Vec<KeyCounts>, Instant)>>,
}

impl KeyCountCache {
    /// Returns the cached counts if they are recent, and otherwise counts again. Only one client
    /// counts at a time.
    pub(crate) fn get(
        &self,
        now: impl Fn() -> Instant,
        count: impl FnOnce() -> Vec<KeyCounts>,
    ) -> Vec<KeyCounts> {
        let mut last = self.last.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((counts, counted_at)) = &*last
            && now() <= *counted_at + CACHE_AGE_MAX
        {
            return counts.clone();
        }
        let counts = count();
        if counts.iter().map(|it| it.live).sum::<usize>() >= CACHED_KEY_COUNT_MIN {
            *last = Some((counts.clone(), now()));
        }
        counts
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_key_counts_are_cached_for_a_second_and_small_ones_are_not() {
        const MANY: usize = CACHED_KEY_COUNT_MIN;
        let cache = KeyCountCache::default();
        let start = Instant::now();
        for (elapsed_ms, stored_count, shown_count) in
            [(0, MANY - 1, MANY - 1), (0, MANY, MANY), (1000, 1, MANY), (1001, 1, 1), (1001, 2, 2)]
        {
            let mut stored = KeyCounts::default();
            stored.live = stored_count;
            let shown = cache.get(|| start + Duration::from_millis(elapsed_ms), || vec![stored]);
            assert_eq!(shown[0].live, shown_count, "after {elapsed_ms} ms");
        }
    }
}
