//! Frees memory that slots no longer need, and shifts cache memory to the slots that are being
//! read.
//!
//! Caches grow until their shared budget is used up. After a cache was refused memory, a cursor
//! (the *hand* of the CLOCK algorithm) sweeps over the slots and halves each cache that it passes,
//! until the refused amount is free. A slot that is still being read refills its cache, and the
//! others do not.

use std::sync::{Mutex, PoisonError};

use crate::background::rate_limit::LastRun;
use crate::keydir::{Keydir, ScanHash, Walk};
use crate::slot_id::{SLOT_COUNT, SlotId};

/// Time between two passes over all slots, in milliseconds. A pass may read the heads of all cached
/// records.
const TRIM_EVERY_MS: u64 = 10_000;

/// The state of trimming: when it last ran, and the position of the clock hand.
#[derive(Debug, Default)]
pub(crate) struct Trimmer {
    last_run: LastRun,
    hand: Mutex<Hand>,
}

/// The clock hand: identifies the slot, and the part of its table, whose cache is halved next.
#[derive(Debug, Default)]
struct Hand {
    slot_index: u16,
    part: ScanHash,
}

impl Trimmer {
    /// Trims all slots if that is due, and frees as much cache memory as was refused since the last
    /// run.
    pub(crate) fn run(&self, keydir: &Keydir, now_ms: u64) {
        if self.last_run.is_due(TRIM_EVERY_MS, now_ms) {
            for slot in SlotId::all() {
                trim(keydir, slot, now_ms);
            }
        }
        let budget = keydir.cache_budget();
        // Compute the amount up front, because readers immediately take whatever is freed.
        self.free_caches(keydir, budget.take_shortage().saturating_sub(budget.free_len()));
    }

    /// Halves caches until `missing_len` bytes are freed, each cache at most once.
    pub(crate) fn free_caches(&self, keydir: &Keydir, mut missing_len: usize) {
        let mut hand = self.hand.lock().unwrap_or_else(PoisonError::into_inner);
        // If the hand starts in the middle of a slot, one extra step is needed to visit that slot's
        // first parts.
        for _ in 0..SLOT_COUNT + u16::from(hand.part > ScanHash::FIRST) {
            let Some(slot) = SlotId::new(hand.slot_index) else { return };
            let mut walk = Walk::from(slot, hand.part);
            while missing_len > 0
                && let Some((mut locked, at)) = walk.step(keydir)
            {
                missing_len = missing_len.saturating_sub(locked.table.halve_cache(at));
            }
            if let Some(part) = walk.next {
                hand.part = part;
                return;
            }
            *hand = Hand { slot_index: (hand.slot_index + 1) % SLOT_COUNT, part: ScanHash::FIRST };
        }
    }
}

/// Frees the memory that a slot no longer needs.
fn trim(keydir: &Keydir, slot: SlotId, now_ms: u64) {
    let mut walk = Walk::new(slot);
    while let Some((mut locked, at)) = walk.step(keydir) {
        locked.trim(at, walk.next.is_none(), now_ms);
    }
}
