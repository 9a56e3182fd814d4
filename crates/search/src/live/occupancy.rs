//! Estimates how much of an index's memory its documents use.
//!
//! An index that shrinks keeps most of its memory for later documents. Eviction must see that
//! removing documents has an effect, or it would empty the cache (R175).

/// If the memory grows by over `1 / GROWTH_PART`, it must have been fully used, even if by fewer
/// documents than before.
const GROWTH_PART: usize = 8;

/// An index's size and document count when its memory was last fully used.
#[derive(Debug, Default)]
pub(super) struct Occupancy {
    memory_len: usize,
    document_count: u64,
}

impl Occupancy {
    /// Takes a reading, and returns the bytes in use.
    pub(super) fn step(&mut self, memory_len: usize, document_count: u64) -> usize {
        let has_grown = memory_len > self.memory_len + self.memory_len / GROWTH_PART;
        if has_grown || document_count >= self.document_count {
            *self = Self { memory_len, document_count };
            return memory_len;
        }
        let used_len = memory_len as u128 * u128::from(document_count);
        (used_len / u128::from(self.document_count)).try_into().unwrap_or(memory_len)
    }
}
