//! Keeps large values that a transaction or a script reads again and again.
//!
//! `GETBIT` and `GETRANGE` need little of a value, but the store reads and checks all of it.
//! A value is kept when it is read for the second time, so `MGET` of many keys keeps nothing.
//! Pages do not come this way, because two scans would keep a whole collection.

use std::collections::BTreeMap;

use crate::call::Outcome;
use crate::execution::change::Current;
use crate::execution::keyspace::Records;

/// Shorter values are read as fast as a command runs.
const CACHED_LEN_MIN: usize = 4096;

/// Most bytes of the values: as many as may change together.
const LEN_MAX: usize = 512 << 20;

/// The records, and the large values that were read from them.
pub(crate) struct ReadCache<'a> {
    pub(crate) records: &'a mut dyn Records,
    /// `None` for a key that was read once.
    values: BTreeMap<Vec<u8>, Option<Cached>>,
    len: usize,
    /// Whether a command has needed the bytes of a large value.
    pub(super) has_read_long: bool,
}

/// How much of a large value a command needs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Wanted {
    Bytes,
    /// Its [outline](names::outlined_len). The records may give the bytes all the same.
    Outline,
}

#[derive(Debug)]
struct Cached {
    value: Vec<u8>,
    expires_at_ms: Option<u64>,
}

impl<'a> ReadCache<'a> {
    pub(crate) fn new(records: &'a mut dyn Records) -> Self {
        Self { records, values: BTreeMap::new(), len: 0, has_read_long: false }
    }

    /// Returns the bytes that it keeps.
    pub(crate) fn memory_len(&self) -> usize {
        self.len
    }

    #[inline]
    pub(super) fn read(
        &mut self,
        key: &[u8],
        wanted: Wanted,
        look: &mut dyn FnMut(Option<Current<'_>>),
    ) -> Outcome<()> {
        if let Some(Some(Cached { value, expires_at_ms })) = self.values.get(key) {
            self.has_read_long |= wanted == Wanted::Bytes;
            look(Some(Current { value, expires_at_ms: *expires_at_ms }));
            return Ok(());
        }
        let look_and_keep = &mut |current: Option<Current<'_>>| {
            look(current);
            let Some(Current { value, expires_at_ms }) = current else { return };
            if value.len() < CACHED_LEN_MIN || self.len + value.len() > LEN_MAX {
                return;
            }
            self.has_read_long |= wanted == Wanted::Bytes;
            let was_read = self.values.contains_key(key);
            let cached = was_read.then(|| Cached { value: value.to_vec(), expires_at_ms });
            self.len += if was_read { value.len() } else { 0 };
            self.values.insert(key.to_vec(), cached);
        };
        match wanted {
            Wanted::Bytes => self.records.read(key, look_and_keep),
            Wanted::Outline => self.records.read_outline(key, look_and_keep),
        }
    }
}
