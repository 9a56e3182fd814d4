//! Deletes the keys that a round of eviction has chosen, in small updates, so that clients' writes
//! are not held up for long.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, MutexGuard, PoisonError};
use std::time::Duration;

use cluster::feed::Eviction;
use cluster::{SlotId, Update};
use eviction::Candidate;

use crate::node::Node;
use crate::request::operations::{BATCH_COUNT_MAX, Operation, Program, Task};
use crate::request::outcomes::Outcomes;
use crate::wall_clock;

/// The maximum number of keys in one update, chosen so that the update holds the lock for a
/// fraction of a millisecond.
const UPDATE_COUNT_MAX: usize = 256;

/// The maximum number of keys that one *wave*, the updates that are submitted together, evicts from
/// a slot. The slot's other writes wait behind the wave.
const WAVE_COUNT_MAX: usize = 8 * UPDATE_COUNT_MAX;

/// How long a wave waits for its updates. A round may evict for only one second (R93), so an update
/// that has not run by then evicts nothing.
const OUTCOME_MAX: Duration = Duration::from_secs(2);

impl Program for Eviction {
    fn to_update(&self, _: bool) -> Update {
        Update(Arc::new(self.clone()))
    }
}

fn database_of(name: &[u8]) -> Option<u8> {
    record_names::key_in(name).map(|(database, _)| database)
}

impl Node {
    /// Evicts `victims`, which are ordered by slot, unless the time is `until_ms` or later. Works
    /// in waves, waits for each wave's commits, and stops at the first wave that writes nothing.
    /// Returns whether anything was written.
    pub fn evict(self: &Arc<Self>, victims: &[Candidate], until_ms: u64) -> bool {
        let by_slot = victims.chunk_by(|one, next| one.slot == next.slot);
        let mut waves: Vec<_> = by_slot.map(|all| all.chunks(WAVE_COUNT_MAX)).collect();
        let mut has_written = false;
        loop {
            let wave: Vec<&[Candidate]> = waves.iter_mut().filter_map(Iterator::next).collect();
            if wave.is_empty() || !self.evict_at_once(&wave, until_ms) {
                return has_written;
            }
            has_written = true;
        }
    }

    /// Evicts one wave: some keys of each slot. Returns whether anything was written.
    fn evict_at_once(self: &Arc<Self>, by_slot: &[&[Candidate]], until_ms: u64) -> bool {
        let classes = self.classes_to_announce();
        // A tombstone is final, so use the clock of merges: a sudden jump forward must not make a
        // value look expired.
        let now_ms = wall_clock::merge_ms();
        // Each update takes the keys of a single database, because an update reports only how many
        // keys it has evicted, and the counts are kept by database.
        let mut updates = Vec::new();
        for candidates in by_slot {
            let Some(slot) = candidates.first().and_then(|it| SlotId::new(it.slot)) else {
                continue;
            };
            let mut all: Vec<_> = candidates.iter().map(|it| &it.key).collect();
            all.sort_by_key(|it| database_of(&it.key));
            let by_database =
                all.chunk_by(|one, next| database_of(&one.key) == database_of(&next.key));
            for some in by_database.flat_map(|keys| keys.chunks(UPDATE_COUNT_MAX)) {
                let victims = some.iter().map(|it| (it.key.to_vec(), it.lsn)).collect();
                updates.push((slot, Eviction { victims, now_ms, until_ms, classes }));
            }
        }
        // Submit all updates before waiting for any, so that they share their syncs.
        let batches: Vec<_> =
            updates.chunks(BATCH_COUNT_MAX).map(|it| self.submit_all(it)).collect();
        // Wait for the outcomes, and count the evictions by database.
        let begun_at = self.now();
        let mut has_written = false;
        for (batch, updates) in batches.into_iter().zip(updates.chunks(BATCH_COUNT_MAX)) {
            while !batch.wait(OUTCOME_MAX / 8) && self.now().since(begun_at) < OUTCOME_MAX {}
            batch.take(|index, outcome| {
                let reply = outcome.into_reply();
                has_written |= matches!(reply, cluster::Reply::Updated { has_written: true, .. });
                let count = Eviction::evicted_count(&reply);
                self.cache.evicted_count.fetch_add(count, Relaxed);
                let first = updates.get(index).and_then(|(_, update)| update.victims.first());
                if let Some(database) = first.and_then(|(name, _)| database_of(name)) {
                    *self.untaken_evictions().entry(database).or_default() += count;
                }
            });
        }
        has_written
    }

    fn submit_all(self: &Arc<Self>, updates: &[(SlotId, Eviction)]) -> Arc<Outcomes> {
        let batch = Outcomes::unordered(updates.len());
        let operations = updates.iter().enumerate().map(|(index, (slot, program))| {
            let key = program.victims.first().map_or(&[][..], |(name, _)| name);
            let task = Task::Run { key, program, request: None, is_retry: false };
            Operation::new(index, *slot, task)
        });
        self.submit(operations, &batch);
        batch
    }

    /// Returns how many keys this server has evicted since its start.
    pub fn evicted_count(&self) -> u64 {
        self.cache.evicted_count.load(Relaxed)
    }

    fn untaken_evictions(&self) -> MutexGuard<'_, BTreeMap<u8, u64>> {
        self.cache.untaken_evictions.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns how many keys of each database this server has evicted since the last call.
    pub fn take_evicted_counts(&self) -> BTreeMap<u8, u64> {
        std::mem::take(&mut self.untaken_evictions())
    }

    /// Records whether any database has a data limit. If so, expired values are deleted four times
    /// a second, because they would count against the limit (R93).
    pub fn note_limit_of_data(&self, has_limit: bool) {
        self.cache.has_limit.store(has_limit, Relaxed);
    }

    pub(crate) fn has_limit_of_data(&self) -> bool {
        self.cache.has_limit.load(Relaxed)
    }

    /// Records whether any database has keys to evict, so that a full disk may soon have space.
    pub fn note_evictable(&self, can_evict: bool) {
        self.with_core(|core| core.note_evictable(can_evict));
    }

    /// Records whether any server is short of memory, and so needs the memory of deleted keys to be
    /// freed soon.
    pub fn note_memory_short(&self, is_short: bool) {
        self.with_core(|core| core.note_memory_short(is_short));
    }
}
