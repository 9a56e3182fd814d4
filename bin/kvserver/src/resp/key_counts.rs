//! Counts the keys of the whole cluster for `INFO keyspace`, without waiting for another server.
//!
//! A server that has a copy of every slot counts these. Any other adds the reports of the other
//! primaries to its own count. So nothing is reported while all servers have all slots.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use bitcask::KeyCounts;
use cluster::{Feature, Map, ServerId};
use names::DATABASE_COUNT;
use node::Node;
use redis::Exchange;
use rustix::time::{ClockId, clock_gettime};

use crate::context::ServerContext;

/// The shortest and the longest pause between two reports.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// A count reads all keys of a slot in which some have expired. The pause is this many times as
/// long, so reports take half a percent of one processor.
const PAUSE_FACTOR: u32 = 200;

/// With so many keys a count can take milliseconds, and many clients send `INFO` when they connect.
const CACHED_KEY_COUNT_MIN: usize = 100_000;

/// How long such a count is used: as long as a report.
const CACHE_AGE_MAX: Duration = PAUSE_MIN;

/// The last counts of a cluster with many keys, and when they were complete.
#[derive(Debug, Default)]
pub(crate) struct KeyCountCache {
    last: Mutex<Option<(Vec<KeyCounts>, Instant)>>,
}

impl KeyCountCache {
    /// Returns the last counts if they are recent, or new ones. Only one client counts at a time.
    fn get(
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

/// Returns whether a server has a copy of every slot.
fn has_all_slots(map: &Map, server: ServerId) -> bool {
    map.replica_sets().iter().all(|set| map.slot(set.newest).is_member(server))
}

fn processor_time() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap_or_default()
}

fn primary_counts(node: &Node) -> Vec<KeyCounts> {
    for_all_databases(node.own_key_counts_by_database())
}

fn for_all_databases(mut counts: Vec<KeyCounts>) -> Vec<KeyCounts> {
    counts.resize(DATABASE_COUNT.into(), KeyCounts::default());
    counts
}

/// Returns recent counts of all keys, by database.
pub(super) fn recent(common: &ServerContext, node: &Node) -> Vec<KeyCounts> {
    if node.cluster().is_none() {
        return for_all_databases(common.store.all_key_counts());
    }
    common.key_counts.get(Instant::now, || count_all(common, node))
}

fn count_all(common: &ServerContext, node: &Node) -> Vec<KeyCounts> {
    let map = node.map();
    if has_all_slots(&map, node.identity().0) {
        return for_all_databases(common.store.all_key_counts());
    }
    let mut counts = primary_counts(node);
    common.redis.add_reported_key_counts(&mut counts);
    counts
}

/// Reports this primary's counts if any server needs them. Returns the pause until the next report.
pub(super) fn report(common: &ServerContext, node: &Node, exchange: &Exchange) -> Duration {
    let map = node.map();
    if !map.allows(Feature::PeerQuestions)
        || map.servers().keys().all(|id| has_all_slots(&map, *id))
    {
        common.redis.retain_key_counts(|_| false);
        return PAUSE_MIN;
    }
    let (own, _) = node.identity();
    let primaries = node.all_primaries();
    common.redis.retain_key_counts(|id| primaries.contains_key(&ServerId(id)));
    if !primaries.contains_key(&own) {
        return PAUSE_MIN;
    }
    let begun_at = processor_time();
    let counts = primary_counts(node);
    let took = processor_time().saturating_sub(begun_at);
    let pause = (took * PAUSE_FACTOR).clamp(PAUSE_MIN, PAUSE_MAX);
    exchange.report_key_counts(own.0, &counts);
    pause
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_keys_are_counted_once_a_second_and_few_each_time() {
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
