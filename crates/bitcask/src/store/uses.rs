//! What a store does for a caller that evicts keys: it tells what each database takes (R93), and
//! which keys are used least (R94).

use std::cell::Cell;

use crate::keydir::{HeadSummary, Measuring, Sampled, SlotGuard, Usage, UsageSums, Walk};
use crate::reserved::{ANCHOR, PREFIX, Space};
use crate::slot_id::SlotId;
use crate::store::Store;

/// Seconds between two passes over all stamps. A count wraps around first, after 256 minutes.
const AGEING_EVERY_S: u32 = 3600;

/// Returns what a value says, if it is the head of a collection with an anchor.
type Summarize = fn(&[u8]) -> Option<HeadSummary>;

thread_local! {
    static ARE_READS_USES: Cell<bool> = const { Cell::new(true) };
}

/// Calls `read`, whose reads of any store count as uses of their keys only if they `are_uses`. All
/// other reads of values do.
#[inline]
pub fn counting_uses<T>(are_uses: bool, read: impl FnOnce() -> T) -> T {
    let were_uses = ARE_READS_USES.replace(are_uses);
    let result = read();
    ARE_READS_USES.set(were_uses);
    result
}

impl Store {
    #[inline]
    pub(super) fn note_read(&self, slot: &mut SlotGuard<'_>, hash: u64, key: &[u8]) {
        if matches!(Space::of(key), Space::Database(_)) && ARE_READS_USES.get() {
            slot.unmarked_table().note_read(hash, key, self.engine.keydir.use_time_s());
        }
    }

    /// Tells the seconds since the opening, from 1 on. The caller does so at least once a second.
    /// Once an hour the call looks at all keys.
    pub fn set_use_time(&self, now_s: u32) {
        let keydir = &self.engine.keydir;
        if keydir.advance_use_time(now_s) / AGEING_EVERY_S < now_s / AGEING_EVERY_S {
            for slot in SlotId::all() {
                let mut walk = Walk::new(slot);
                while let Some((mut locked, at)) = walk.step(keydir) {
                    locked.unmarked_table().age_stamps(at, now_s);
                }
            }
        }
    }

    /// Returns how little a key is used here, if it has a value: the seconds since its last use, or
    /// 255 less its count if its database [counts uses](Self::measure).
    #[must_use]
    pub fn coldness(&self, slot: SlotId, key: &[u8]) -> Option<u32> {
        let keydir = &self.engine.keydir;
        let hash = keydir.hash(key);
        keydir.lock(slot).table.coldness(hash, key, keydir.use_time_s())
    }

    /// Brings the [usage](Self::usage) up to date, for which it reads the anchors of new
    /// collections and the heads of changed ones. `summarize` parses a value that may be a head. The
    /// databases with a bit in `counted_databases` count uses from now on.
    pub fn measure(&self, counted_databases: u64, summarize: Summarize) {
        let is_memory_short = self.engine.memory_pressure.wants_memory();
        let measuring = Measuring { counted_databases, is_memory_short };
        let measure = |slot| self.measure_slot(slot, measuring, summarize);
        self.engine.keydir.measure_changed(measuring, measure);
    }

    fn measure_slot(&self, slot: SlotId, measuring: Measuring, summarize: Summarize) {
        let keydir = &self.engine.keydir;
        // Cleared keys are no live data, so they must not count until the background removes them.
        if keydir.lock(slot).table.has_cleared() {
            self.engine.remove_cleared_in(slot);
        }
        // The tombstone of an evicted key takes another place than its value had.
        if measuring.is_memory_short {
            keydir.compact_early(slot);
        }
        let mut new_anchors = Vec::new();
        let mut walk = Walk::new(slot);
        while let Some((mut locked, at)) = walk.step(keydir) {
            let table = locked.unmarked_table();
            table.count_uses_of(at, measuring.counted_databases, keydir.use_time_s());
            table.add_to_ledger(at);
            if walk.next.is_none() {
                new_anchors = table.take_new_anchors();
            }
        }

        // The readers of a damaged record report that. Its repair lists it again.
        let value_of = |key: &[u8]| self.record(slot, key).ok().flatten()?.value;
        for id in new_anchors {
            if let Some(owner) = value_of(&[&PREFIX[..], &[ANCHOR], &id.to_be_bytes()].concat()) {
                keydir.lock(slot).unmarked_table().note_owner(id, &owner);
            }
        }
        let owners = keydir.lock(slot).unmarked_table().take_changed_owners();
        for key in owners {
            let head = value_of(&key).as_deref().and_then(summarize);
            keydir.lock(slot).unmarked_table().note_head(keydir.hash(&key), &key, head);
        }
    }

    /// Undoes [`measure`](Self::measure) for all slots.
    pub fn stop_measuring(&self) {
        let keydir = &self.engine.keydir;
        for slot in SlotId::all() {
            keydir.lock(slot).table.close_ledger();
            let mut walk = Walk::new(slot);
            while let Some((mut locked, at)) = walk.step(keydir) {
                locked.unmarked_table().count_uses_of(at, 0, keydir.use_time_s());
            }
        }
        keydir.forget_usage();
    }

    /// Returns what each database takes in the [measured](Self::measure) slots, and in a selection
    /// of them. It visits only the slots that have changed, so another selection needs another
    /// `version`.
    pub fn usage(&self, version: u64, is_selected: impl Fn(SlotId) -> bool) -> UsageSums {
        self.engine.keydir.usage(version, is_selected)
    }

    /// Gives `look` what each database in use takes in one measured slot, which is locked meanwhile.
    pub fn with_usage_in<T>(&self, slot: SlotId, look: impl FnOnce(&[(u8, Usage)]) -> T) -> T {
        look(self.engine.keydir.lock(slot).table.usage())
    }

    /// Returns up to `count` random keys of a slot that have a value, which may have expired.
    /// `is_wanted` gets a key's database, and whether it has a time to live.
    pub fn sample(
        &self,
        slot: SlotId,
        count: usize,
        random: u64,
        is_wanted: impl Fn(u8, bool) -> bool,
    ) -> Vec<Sampled> {
        let keydir = &self.engine.keydir;
        keydir.lock(slot).table.sample(
            count,
            random,
            keydir.use_time_s(),
            keydir.hasher(),
            is_wanted,
        )
    }
}
