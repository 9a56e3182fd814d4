//! Gives back memory that slots no longer need, and moves the cache's memory to the slots that are read.
//!
//! Caches grow while their common budget lasts. When some were refused, a hand goes round the slots and halves each cache that it passes, until
//! as much is free as was refused. A slot that is still read fills its cache again, and the others do not.

use std::sync::atomic::{AtomicU16, Ordering};

use crate::background::rate_limit::LastRun;
use crate::keydir::Keydir;
use crate::slot_id::{SLOT_COUNT, SlotId};

/// Time between two looks at all slots, in milliseconds. Each may read the heads of all cached records.
const TRIM_EVERY_MS: u64 = 10_000;

/// Where trimming stands.
#[derive(Debug, Default)]
pub(crate) struct Trimmer {
    last_run: LastRun,
    /// The slot whose cache is halved next, modulo the number of slots.
    hand: AtomicU16,
}

impl Trimmer {
    /// Trims all slots if it is time, and frees the memory that caches were refused.
    pub(crate) fn run(&self, keydir: &Keydir, now_ms: u64) {
        if self.last_run.is_due(TRIM_EVERY_MS, now_ms) {
            for slot in SlotId::all() {
                keydir.lock(slot).change_memory(|slot| slot.trim(now_ms));
            }
        }
        let budget = keydir.cache_budget();
        // Counted here, because readers take what is freed at once.
        self.free_caches(keydir, budget.take_shortage().saturating_sub(budget.free_len()));
    }

    /// Halves caches until `missing_len` bytes are freed, each cache at most once.
    pub(crate) fn free_caches(&self, keydir: &Keydir, mut missing_len: usize) {
        for _ in 0..SLOT_COUNT {
            if missing_len == 0 {
                return;
            }
            let index = self.hand.fetch_add(1, Ordering::Relaxed) % SLOT_COUNT;
            let Some(slot) = SlotId::new(index) else { continue };
            missing_len = missing_len.saturating_sub(keydir.lock(slot).table.halve_cache());
        }
    }
}
