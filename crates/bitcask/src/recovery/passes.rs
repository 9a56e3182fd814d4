//! Plans the loading of the keydir, so that a full server restarts within its memory (R79).
//!
//! Data files also contain tombstones that were swept from memory long ago, and these can far
//! outnumber the keys. No tombstone may be dropped before all files are read, because a later file
//! may have a value that it hides. So if the records might not fit, the files are read in several
//! *passes*. Each pass loads some of the slots, and sweeps them before the next pass begins.

use std::sync::Arc;

use crate::engine::Engine;
use crate::format::data_file::{DataFile, Footer};
use crate::format::hint_file;
use crate::keydir::{ENTRY_LEN, INDEX_ENTRY_LEN};
use crate::slot_id::SlotId;

/// The dead records that one pass loads may take an eighth of the memory for keys.
const DEAD_PART: u64 = 8;

/// The most passes. Limited because each pass reads all hint files again.
const PASS_COUNT_MAX: u64 = 32;

/// The maximum key length that is assumed for files without a hint file: a server's default limit.
const USUAL_KEY_LEN_MAX: u64 = 1024;

/// A filter that returns whether to load a record with the given slot and key.
pub(crate) type KeyFilter<'f> = &'f (dyn Fn(SlotId, &[u8]) -> bool + Sync);

/// Which records recovery loads.
#[derive(Clone, Copy)]
pub(crate) enum Loading<'f> {
    /// All records. The live keys are expected to take at most `keys_len_max` bytes.
    All { keys_len_max: u64 },
    /// The records that the filter accepts, for a store that is only read.
    Filtered(KeyFilter<'f>),
}

impl Loading<'_> {
    pub(crate) fn keys_len_max(self) -> u64 {
        match self {
            Self::All { keys_len_max } => keys_len_max,
            Self::Filtered(_) => u64::MAX,
        }
    }
}

/// One pass over all files.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pass {
    index: u64,
    count: u64,
}

impl Pass {
    pub(super) fn is_first(self) -> bool {
        self.index == 0
    }

    /// Returns whether the records of a slot are loaded in this pass.
    fn loads(self, slot: SlotId) -> bool {
        self.count == 1 || u64::from(slot.index()) % self.count == self.index
    }

    pub(super) fn records<'f>(self, engine: &Engine, loading: Loading<'f>) -> LoadedRecords<'f> {
        let is_loaded = |slot| self.loads(slot) && engine.keydir.generation(slot).is_some();
        LoadedRecords { slots: SlotId::all().map(is_loaded).collect(), loading }
    }

    pub(super) fn slots(self) -> impl Iterator<Item = SlotId> {
        SlotId::all().filter(move |slot| self.loads(*slot))
    }
}

/// Selects the records that a pass loads. A pass over a backup loads only a few of the records in
/// its files.
pub(super) struct LoadedRecords<'f> {
    /// For each slot, whether it belongs to the pass and the store holds it.
    slots: Vec<bool>,
    loading: Loading<'f>,
}

impl LoadedRecords<'_> {
    #[inline]
    pub(super) fn contains(&self, slot: SlotId, key: &[u8]) -> bool {
        self.slots.get(usize::from(slot.index())) == Some(&true)
            && match self.loading {
                Loading::All { .. } => true,
                Loading::Filtered(accepts) => accepts(slot, key),
            }
    }
}

/// An estimate of the keydir memory for the records of all files, including dead ones.
#[derive(Debug, Default)]
pub(super) struct Estimate {
    /// The number of records in files that have hint files.
    pub(super) count: u64,
    /// The bytes of those records' entries in the keydir.
    pub(super) entries_len: u64,
    /// An upper bound on the memory for the records of files without hint files.
    unhinted_len: u64,
}

impl Estimate {
    /// Computes the estimate for `files`. The length of a hint file reveals the total length of its
    /// keys.
    pub(super) fn of(engine: &Engine, files: &[(Arc<DataFile>, Footer)]) -> Self {
        let mut all = Self::default();
        for (file, footer) in files {
            let Some(hint_len) = hint_file::len(&engine.disk, file.id) else {
                let len = footer.record_count.saturating_mul(ENTRY_LEN as u64 + USUAL_KEY_LEN_MAX);
                all.unhinted_len += len.min(footer.data_end);
                continue;
            };
            let hint_len = hint_len.min(footer.data_end);
            let count = footer.record_count.min(hint_len / hint_file::ENTRY_LEN);
            all.count += count;
            all.entries_len += hint_len + count * (ENTRY_LEN as u64 - hint_file::ENTRY_LEN);
        }
        all
    }

    /// Returns whether the keydir takes at most `keys_len_max` bytes, even if every record is live.
    pub(super) fn fits(&self, keys_len_max: u64) -> bool {
        self.keys_len() <= keys_len_max
    }

    fn keys_len(&self) -> u64 {
        self.entries_len + self.count * INDEX_ENTRY_LEN as u64 + self.unhinted_len
    }

    /// Returns the passes for a store whose live keys take up to `keys_len_max` bytes.
    pub(super) fn passes(&self, keys_len_max: u64) -> impl Iterator<Item = Pass> {
        let excess_len = self.keys_len().saturating_sub(keys_len_max);
        let count = excess_len.div_ceil((keys_len_max / DEAD_PART).max(1)).clamp(1, PASS_COUNT_MAX);
        (0..count).map(move |index| Pass { index, count })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn more_excess_records_mean_more_passes_and_each_slot_is_loaded_once() {
        for (entries_len, count) in [(0, 1), (900, 1), (901, 2), (1600, 8), (1 << 40, 32)] {
            let estimate = Estimate { entries_len, ..Estimate::default() };
            assert_eq!(estimate.passes(800).count(), count, "{entries_len}");
            let mut slots: Vec<_> = estimate.passes(800).flat_map(Pass::slots).collect();
            slots.sort();
            assert!(slots.into_iter().eq(SlotId::all()));
        }
    }
}
