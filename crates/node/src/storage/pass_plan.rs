//! Limits the memory that a pulled backup needs. Its slots are divided among *passes*, each of
//! which builds a keydir for only its own keys (R75).
//!
//! Small slots are combined in one pass. A slot that is too large for one pass, such as the slot of
//! a pinned database, gets several passes, each with a *share* of its keys.
//!
//! A pass may use up to an eighth of the server's memory for keys, and less if the process is near
//! its limit. Passes are planned from the records in the files, including dead ones. If there would
//! be more than about 32 passes, the passes grow instead. In a share, the keys that have pages are
//! read in a second pass, because only their heads name the pages. A collection is never divided.

use std::collections::BTreeSet;

use bitcask::{ScanHash, SlotId};

/// A pass may take at most the memory of the server's own keys, divided by this number.
const MEMORY_PART: u64 = 8;

/// A pass may take at most the process's headroom, divided by this number. The rest allows for the
/// spare capacity of the pass's tables, and for its lists of names.
const HEADROOM_PART: u64 = 4;

/// A pass may always take this many bytes, however few keys the server has.
const PASS_LEN_MIN: u64 = 1 << 20;

/// Each pass reads all hint files again. So passes grow larger instead of exceeding about this
/// number.
const PASS_COUNT_MAX: u64 = 32;

/// The memory of a server, in bytes.
#[derive(Clone, Copy, Debug)]
pub(super) struct PassMemory {
    /// The memory that the server's own keys take.
    pub(super) keys_len: u64,
    /// By how much the process may grow before clients notice.
    pub(super) headroom_len: u64,
}

/// What one pass reads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Planned {
    Slots(BTreeSet<SlotId>),
    Share(SlotId, Share),
}

/// One of `count` equal parts of a slot's keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Share {
    index: u64,
    count: u64,
}

impl Share {
    /// Returns whether the key of this name belongs to the share.
    pub(super) fn has(self, name: &[u8]) -> bool {
        u64::from(ScanHash::of(name).0) % self.count == self.index
    }
}

/// Plans the passes. `slot_lens` holds the bytes that each slot's records take in a keydir.
pub(super) fn plan(slot_lens: &[(SlotId, u64)], memory: PassMemory) -> Vec<Planned> {
    let total_len: u64 = slot_lens.iter().map(|(_, len)| len).sum();
    let fitting_len = (memory.keys_len / MEMORY_PART).min(memory.headroom_len / HEADROOM_PART);
    let pass_len_max = fitting_len.max(total_len / PASS_COUNT_MAX).max(PASS_LEN_MIN);
    let mut passes = Vec::new();
    let mut slots = BTreeSet::new();
    let mut slots_len = 0;
    for &(slot, len) in slot_lens.iter().filter(|(_, len)| *len > 0) {
        if len > pass_len_max {
            let count = len.div_ceil(pass_len_max);
            passes.extend((0..count).map(|index| Planned::Share(slot, Share { index, count })));
            continue;
        }
        if slots_len + len > pass_len_max {
            passes.push(Planned::Slots(std::mem::take(&mut slots)));
            slots_len = 0;
        }
        slots.insert(slot);
        slots_len += len;
    }
    if !slots.is_empty() {
        passes.push(Planned::Slots(slots));
    }
    passes
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    /// Returns the bytes of each pass over slots of these lengths, with a headroom of 32 MiB.
    fn pass_lens(lens: &[u64], keys_len: u64) -> Vec<u64> {
        let slot_lens: Vec<_> = SlotId::all().zip(lens.iter().copied()).collect();
        let len_of = |slot: &SlotId| lens[usize::from(slot.index())];
        let pass_len = |pass: &Planned| match pass {
            Planned::Slots(slots) => slots.iter().map(len_of).sum(),
            Planned::Share(slot, share) => len_of(slot) / share.count,
        };
        plan(&slot_lens, PassMemory { keys_len, headroom_len: 32 * MIB })
            .iter()
            .map(pass_len)
            .collect()
    }

    #[test]
    fn no_pass_takes_more_than_an_eighth_of_the_keys_memory_however_they_are_spread_r75() {
        assert_eq!(pass_lens(&[MIB; 64], 64 * MIB), [8 * MIB; 8]);
        assert_eq!(pass_lens(&[64 * MIB], 64 * MIB), [8 * MIB; 8]);
        let mixed = [3, 0, 18, 5, 8, 1].map(|mib| mib * MIB);
        assert_eq!(pass_lens(&mixed, 64 * MIB), [6, 6, 6, 8, 8, 1].map(|mib| mib * MIB));
    }

    #[test]
    fn a_process_near_its_limit_takes_smaller_passes_r75() {
        assert_eq!(pass_lens(&[128 * MIB], 128 * MIB), [8 * MIB; 16]);
    }

    #[test]
    fn few_keys_need_one_pass_and_many_dead_records_at_most_32_passes() {
        assert_eq!(pass_lens(&[100; 4096], 409_600), [409_600]);
        assert_eq!(pass_lens(&[3200 * MIB], MIB), [100 * MIB; 32]);
        assert_eq!(pass_lens(&[0; 16], 0), [0; 0]);
    }
}
