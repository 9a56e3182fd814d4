//! Delays background merges while a large fraction of the keys is being deleted.
//!
//! During such a *mass delete*, a merge would copy values that are deleted a moment later, and then
//! copy the tombstones again and again. That takes as much CPU time as the deletes. Waiting costs
//! no memory, because each tombstone replaces a key. The wait cannot last forever, because it
//! continues only while the number of keys falls. Merges never wait when the disk has little free
//! space.

use crate::engine::Engine;
use crate::merge::sweep;

/// A mass delete removes at least one in this many keys between two checks, which are about a
/// second apart.
const DELETED_PART: usize = 64;

/// A mass delete removes at least this many keys between two checks. Smaller stores are merged in
/// milliseconds.
const DELETED_COUNT_MIN: usize = 4096;

/// Recognises a mass delete by the falling number of keys.
#[derive(Debug, Default)]
pub(crate) struct MassDeletes {
    /// The number of keys that had a value at the last check.
    key_count: usize,
}

impl MassDeletes {
    /// Counts the keys, and returns whether merges must wait until the next check.
    pub(crate) fn must_merges_wait(&mut self, engine: &Engine) -> bool {
        let (_, key_count) = sweep::counts(engine, engine.config.clock.merge_ms());
        self.look(key_count) && !engine.log.is_tight()
    }

    /// Stores the number of keys, and returns whether it has fallen enough to indicate a mass
    /// delete.
    fn look(&mut self, key_count: usize) -> bool {
        let before = std::mem::replace(&mut self.key_count, key_count);
        before.saturating_sub(key_count) >= (before / DELETED_PART).max(DELETED_COUNT_MIN)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::background::maintain;
    use crate::{Clock, Config, Lsn, SimWorld, SlotId, Store, Write};

    const PART_COUNT: usize = 8;
    const KEY_COUNT: usize = PART_COUNT * DELETED_COUNT_MIN;

    #[test]
    fn a_mass_delete_removes_a_large_share_and_many_keys() {
        let many = 2 * DELETED_PART * DELETED_COUNT_MIN;
        for (before, after, is_mass_delete) in [
            (0, many, false),
            (many, many, false),
            (DELETED_COUNT_MIN, 1, false),
            (DELETED_COUNT_MIN, 0, true),
            (many, many - many / DELETED_PART + 1, false),
            (many, many - many / DELETED_PART, true),
        ] {
            let found = MassDeletes { key_count: before }.look(after);
            assert_eq!(found, is_mass_delete, "from {before} to {after}");
        }
    }

    /// Deletes all keys of a store in batches, and runs the maintenance after each batch. Returns
    /// the number of merges during the deletes, and the number after one more maintenance run.
    fn merge_counts(is_disk_tight: bool) -> (u64, u64) {
        let (world, clock) = (SimWorld::new(1), Clock::by_hand(1_000_000));
        let usual = Config { has_background: false, reserve_len: 0, ..Config::default() };
        let config = Config { clock: clock.clone(), ..usual };
        world.set_capacity(is_disk_tight.then_some(config.file_len_max / 2));
        let (store, _) = Store::open_on(Arc::new(world.folder("/store")), config).unwrap();
        let (slot, mut deletes) = (SlotId::new(0).unwrap(), MassDeletes::default());
        store.create_slots(&[slot]).unwrap();
        let mut write_and_maintain = |writes: &[Write<'_>]| {
            if !writes.is_empty() {
                store.publish(store.append(writes).unwrap());
            }
            // Advance the clock, so that the active file may be sealed for a merge.
            clock.set(clock.now_ms() + 60_000);
            maintain::run(&store.engine, Some(&mut deletes)).unwrap();
            store.stats().merge_count
        };
        let keys: Vec<_> = (0..KEY_COUNT).map(usize::to_le_bytes).collect();
        let puts: Vec<_> = keys.iter().map(|key| Write::put(slot, Lsn(1), key, &[0; 99])).collect();
        let all: Vec<_> = keys.iter().map(|key| Write::delete(slot, Lsn(2), key)).collect();
        write_and_maintain(&puts);
        let meanwhile = all.chunks(DELETED_COUNT_MIN).map(&mut write_and_maintain).max().unwrap();
        (meanwhile, write_and_maintain(&[]))
    }

    #[test]
    fn merges_wait_for_the_end_of_a_mass_delete_unless_the_disk_is_nearly_full() {
        assert_eq!(merge_counts(false), (0, 1));
        assert!(merge_counts(true).0 > 0);
    }
}
