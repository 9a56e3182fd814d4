//! Support for eviction: reports the usage of each database (R93), and which keys are used least
//! (R94).

use std::cell::Cell;

use crate::keydir::{HeadSummary, Measuring, Sampled, SlotGuard, Usage, UsageSums, Walk};
use crate::reserved::{ANCHOR, PREFIX, Space};
use crate::slot_id::SlotId;
use crate::store::Store;

/// Seconds between two passes that age the *stamps*, in which keydir entries record the use of
/// their keys. The stamps that count uses would wrap around first, after 256 minutes.
const AGEING_EVERY_S: u32 = 3600;

/// Parses a value, if it is the head of a collection with an anchor.
type Summarize = fn(&[u8]) -> Option<HeadSummary>;

thread_local! {
    static ARE_READS_USES: Cell<bool> = const { Cell::new(true) };
}

/// Calls `read`. Its reads of any store count as uses of their keys only if `are_uses` is set.
/// Outside this function, reads of values always count.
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

    /// Sets the clock that stamps uses of keys, in seconds since the store was opened, starting
    /// at 1. Call this at least once a second. Once an hour, the call visits all keys.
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

    /// Returns a key's coldness on this server, if it has a value: the seconds since its last use,
    /// or 255 minus its use count if its database [counts uses](Self::measure).
    #[must_use]
    pub fn coldness(&self, slot: SlotId, key: &[u8]) -> Option<u32> {
        let keydir = &self.engine.keydir;
        let hash = keydir.hash(key);
        keydir.lock(slot).table.coldness(hash, key, keydir.use_time_s())
    }

    /// Updates the [usage](Self::usage), by reading the anchors of new collections and the heads of
    /// changed ones. `summarize` parses a value that may be a head. The databases with a bit in
    /// `counted_databases` count uses from now on.
    pub fn measure(&self, counted_databases: u64, summarize: Summarize) {
        let is_memory_short = self.engine.memory_pressure.wants_memory();
        let measuring = Measuring { counted_databases, is_memory_short };
        let measure = |slot| self.measure_slot(slot, measuring, summarize);
        self.engine.keydir.measure_changed(measuring, measure);
    }

    fn measure_slot(&self, slot: SlotId, measuring: Measuring, summarize: Summarize) {
        let keydir = &self.engine.keydir;
        // The keys of an emptied database must not be counted, so remove them now instead of
        // waiting for the background thread.
        if keydir.lock(slot).table.has_cleared() {
            self.engine.remove_cleared_in(slot);
        }
        // Compact the table, because an evicted key's tombstone does not reuse the memory of its
        // value's entry.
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

        // Ignore a damaged record here. Its readers report the damage, and its repair causes it to
        // be measured again.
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

    /// Returns the usage of each database in all [measured](Self::measure) slots, and in the
    /// selected ones. Visits only the slots that have changed, so pass a new `version` whenever the
    /// selection changes.
    pub fn usage(&self, version: u64, is_selected: impl Fn(SlotId) -> bool) -> UsageSums {
        self.engine.keydir.usage(version, is_selected)
    }

    /// Calls `visit` with the usage of each database in one measured slot, under the slot's lock.
    pub fn with_usage_in<T>(&self, slot: SlotId, visit: impl FnOnce(&[(u8, Usage)]) -> T) -> T {
        visit(self.engine.keydir.lock(slot).table.usage())
    }

    /// Returns up to `count` random keys of a slot that have a value, which may have expired.
    /// `is_wanted` receives a key's database, and whether the key has a time to live.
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
