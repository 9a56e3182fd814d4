//! Sweeps remove unneeded tombstones from memory.
//!
//! | a tombstone | is kept until |
//! |---|---|
//! | that hides an older value in some file | a merge removes that value |
//! | that hides nothing | its slot's tombstone floor rises above it: no older record can arrive any more (R5) |
//! | that hides nothing and is below the floor | the next sweep removes it from the keydir |
//!
//! The record of a swept tombstone stays in its file as dead bytes. After a restart, it is in the
//! keydir again until the next sweep.
//!
//! Merges are triggered by dead *bytes*. So in a store with large values, millions of small
//! tombstones could wait forever. When many tombstones wait for a merge, relative to the number of
//! keys, merges also take files with fewer dead bytes: see [`tombstone_pressure`]. Merges take
//! sealed files only, so the active file may be sealed early for them, at most once in
//! [`SEAL_EVERY_MS`].
//!
//! While memory is full, sweeps and the merges for tombstones run sooner and for fewer tombstones,
//! because clients are waiting for that memory (R79). The same applies while the caller evicts keys
//! for lack of memory or disk space (R93).

use std::sync::atomic::Ordering;

use crate::engine::Engine;
use crate::format::codec::to_usize;
use crate::keydir::{Holding, Slot, Walk};
use crate::slot_id::SlotId;

/// Time between two sweeps, in milliseconds. A sweep may visit all entries of the slots that have
/// changed.
const SWEEP_EVERY_MS: u64 = 20_000;
/// The minimum time between two early seals of the active file, in milliseconds.
const SEAL_EVERY_MS: u64 = 30_000;
/// `SWEEP_EVERY_MS` and `SEAL_EVERY_MS` are divided by this while memory is full.
const FULL_SPEEDUP: u64 = 10;
/// While writes wait for evictions, the pause between sweeps, and between early seals, is at most
/// one millisecond per this many keys. A small store has little memory to spare, and is swept
/// quickly.
const KEYS_PER_MS: u64 = 500;
/// While memory is full, one waiting tombstone per this many keys causes the maximum pressure.
const FULL_PRESSURE_PART: usize = 64;
/// Waiting tombstones cause pressure when there is more than one per this many keys.
const PRESSURE_PART: usize = 4;
/// Up to this many waiting tombstones (about 3 MB) do not raise the pressure above 1: they do not
/// justify more copying per dead byte than usual.
const FEW_COUNT: usize = 1 << 16;
/// The maximum pressure, at which a file is merged when a five-hundredth of it is dead.
const PRESSURE_MAX: usize = 100;

/// Returns the merge pressure from tombstones and expired values that wait for a merge. A file's
/// threshold of dead bytes is divided by the pressure. Returns 0 if few are waiting.
fn tombstone_pressure(waiting_count: usize, key_count: usize) -> u64 {
    match waiting_count > key_count / PRESSURE_PART {
        true => {
            (waiting_count / (key_count / PRESSURE_PART + FEW_COUNT)).clamp(1, PRESSURE_MAX) as u64
        }
        false => 0,
    }
}

/// Sweeps the slots that have changed, if a sweep is due. Returns the
/// [pressure](tombstone_pressure) of the remaining tombstones. No merge may run meanwhile, because
/// a running merge counts values as removed that are still in their files.
pub(crate) fn run(engine: &Engine, now_ms: u64) -> u64 {
    let is_due = !engine.config.has_background
        || engine.last_sweep.is_due(pause_ms(engine, SWEEP_EVERY_MS), engine.config.clock.now_ms());
    let wants_memory = engine.memory_pressure.wants_memory();
    if is_due && !engine.counts_are_low.load(Ordering::Acquire) {
        for slot in engine.keydir.slots_with(Holding::Tombstones) {
            sweep(engine, slot);
        }
        if wants_memory {
            for slot in SlotId::all() {
                engine.keydir.compact_early(slot);
            }
        }
    }
    let (waiting_count, key_count) = counts(engine, now_ms);
    if wants_memory && waiting_count > key_count / FULL_PRESSURE_PART
        || engine.memory_pressure.wants_disk()
    {
        return PRESSURE_MAX as u64;
    }
    tombstone_pressure(waiting_count, key_count)
}

/// Returns the time between two runs of a job that frees memory.
fn pause_ms(engine: &Engine, usual_ms: u64) -> u64 {
    if engine.memory_pressure.is_evicting_for_memory() {
        (usual_ms / FULL_SPEEDUP).min(engine.keydir.totals().value_count / KEYS_PER_MS)
    } else if engine.memory_pressure.is_full() {
        usual_ms / FULL_SPEEDUP
    } else {
        usual_ms
    }
}

/// Counts the tombstones and expired values that wait for a merge, and the keys that have a value.
pub(crate) fn counts(engine: &Engine, now_ms: u64) -> (usize, usize) {
    let ended = engine.files.all().iter().map(|file| file.expired(now_ms).0).sum::<usize>();
    let totals = engine.keydir.totals();
    (ended + to_usize(totals.hiding_count), to_usize(totals.value_count).saturating_sub(ended))
}

/// Returns whether the active file may be sealed early again. If so, the interval until the next
/// early seal starts now.
pub(crate) fn may_seal_early(engine: &Engine) -> bool {
    engine.last_early_seal.is_due(pause_ms(engine, SEAL_EVERY_MS), engine.config.clock.now_ms())
}

/// Removes a slot's unneeded tombstones, if there may be new ones.
pub(crate) fn sweep(engine: &Engine, slot: SlotId) {
    let mut locked = engine.keydir.lock(slot);
    let Some(generation) = locked.generation else { return };
    let Some(below) = locked.change_memory(Slot::begin_sweep) else { return };
    drop(locked);
    let keydir = &engine.keydir;
    let mut walk = Walk::of(generation);
    while let Some((mut locked, at)) = walk.step(keydir) {
        let swept = locked.table.sweep(at, below, keydir.hasher());
        if walk.next.is_none() {
            locked.table.join_if_small(keydir.part_count_max, keydir.hasher());
        }
        drop(locked);
        engine.count_dead(swept);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pressure_rises_with_the_waiting_tombstones_relative_to_the_keys() {
        for (waiting_count, key_count, expected) in [
            (0, 0, 0),
            (1, 0, 1),
            (250, 1_000, 0),
            (251, 1_000, 1),
            (FEW_COUNT, 0, 1),
            (5 * FEW_COUNT, 0, 5),
            (5 * FEW_COUNT, 4 * FEW_COUNT, 2),
            (1 << 40, 1_000, 100),
        ] {
            let found = tombstone_pressure(waiting_count, key_count);
            assert_eq!(found, expected, "{waiting_count} beside {key_count}");
        }
    }
}
