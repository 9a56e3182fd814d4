//! Caches large values that a transaction or a script reads repeatedly.
//!
//! `GETBIT` and `GETRANGE` need little of a value, but the store reads and checks all of it. A
//! value is cached when it is read for the second time, so an `MGET` of many keys caches nothing.
//! Pages bypass this cache, because two scans would otherwise cache a whole collection.

use collections::PresentValue;
use foldhash::HashMap;
use records::Extent;

use crate::base::failure::Outcome;
use crate::run_state::run_records::RunRecords;

/// Values shorter than this are not cached: reading one takes no longer than running a command.
const CACHED_LEN_MIN: usize = 4096;

/// Maximum total size of the cached values. It equals the limit on a request's changes.
const LEN_MAX: usize = 512 << 20;

/// The records, and the large values that were read from them.
pub(crate) struct ReadCache<'a> {
    pub(crate) records: RunRecords<'a>,
    /// The keys that have turned out to have large values.
    values: HashMap<Vec<u8>, LargeValue>,
    len: usize,
}

#[derive(Debug, Default)]
struct LargeValue {
    /// Whether a command has needed the bytes.
    was_needed: bool,
    /// Whether the bytes have been read from the records before.
    was_read: bool,
    cached: Option<Cached>,
}

#[derive(Debug)]
struct Cached {
    value: Vec<u8>,
    expires_at_ms: Option<u64>,
}

impl<'a> ReadCache<'a> {
    pub(crate) fn new(records: RunRecords<'a>) -> Self {
        Self { records, values: HashMap::default(), len: 0 }
    }

    /// Returns the total size of the cached values.
    pub(crate) fn memory_len(&self) -> usize {
        self.len
    }

    /// Returns whether any key has turned out to have a large value.
    pub(crate) fn has_large_values(&self) -> bool {
        !self.values.is_empty()
    }

    /// Returns how much of a key's value the commands have needed; `None` unless the value is
    /// large.
    pub(crate) fn wanted_of(&self, key: &[u8]) -> Option<Extent> {
        Some(if self.values.get(key)?.was_needed { Extent::Whole } else { Extent::Outline })
    }

    #[inline]
    pub(super) fn read(
        &mut self,
        key: &[u8],
        wanted: Extent,
        look: &mut dyn FnMut(Option<PresentValue<'_>>),
    ) -> Outcome<()> {
        if self.has_large_values()
            && let Some(large) = self.values.get_mut(key)
            && let Some(Cached { value, expires_at_ms }) = &large.cached
        {
            large.was_needed |= wanted == Extent::Whole;
            look(Some(PresentValue { value, expires_at_ms: *expires_at_ms }));
            return Ok(());
        }

        // Cache a large value on its second read, if it fits.
        let look_and_keep = &mut |current: Option<PresentValue<'_>>| {
            look(current);
            let Some(PresentValue { value, expires_at_ms }) = current else { return };
            if wanted == Extent::Outline && record_names::outlined_len(value).is_some() {
                self.values.entry(key.to_vec()).or_default();
            }
            if value.len() < CACHED_LEN_MIN || self.len + value.len() > LEN_MAX {
                return;
            }
            let large = self.values.entry(key.to_vec()).or_default();
            large.was_needed |= wanted == Extent::Whole;
            if std::mem::replace(&mut large.was_read, true) {
                large.cached = Some(Cached { value: value.to_vec(), expires_at_ms });
                self.len += value.len();
            }
        };
        self.records.read(wanted, key, look_and_keep)
    }
}
