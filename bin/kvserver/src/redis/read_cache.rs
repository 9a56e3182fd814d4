//! Keeps large values that a transaction or a script reads again and again.
//!
//! `STRLEN`, `TTL` and `GETRANGE` need little of a value, but the store reads and checks all of it.
//! A value is kept when it is read for the second time, so `MGET` of many keys keeps nothing.

use std::collections::BTreeMap;

use cluster::{Current, Lsn};

use super::call::Outcome;
use super::overlay::Source;

/// Shorter values are read as fast as a command runs.
pub(crate) const CACHED_LEN_MIN: usize = 4096;

/// Most bytes of the values: as many as may change together.
const LEN_MAX: usize = 512 << 20;

/// A source whose values do not change meanwhile, and the large ones that were read from it.
#[derive(Debug)]
pub(crate) struct ReadCache<S> {
    source: S,
    /// `None` for a key that was read once.
    values: BTreeMap<Vec<u8>, Option<Cached>>,
    len: usize,
}

#[derive(Debug)]
struct Cached {
    value: Vec<u8>,
    expires_at_ms: Option<u64>,
    version: Lsn,
}

impl<S> ReadCache<S> {
    pub(crate) fn new(source: S) -> Self {
        Self { source, values: BTreeMap::new(), len: 0 }
    }
}

impl<S: Source> Source for ReadCache<S> {
    fn read(&mut self, key: &[u8], look: &mut dyn FnMut(Option<Current<'_>>)) -> Outcome<()> {
        if let Some(Some(Cached { value, expires_at_ms, version })) = self.values.get(key) {
            look(Some(Current { value, expires_at_ms: *expires_at_ms, version: *version }));
            return Ok(());
        }
        self.source.read(key, &mut |current| {
            look(current);
            let Some(Current { value, expires_at_ms, version }) = current else { return };
            if value.len() < CACHED_LEN_MIN || self.len + value.len() > LEN_MAX {
                return;
            }
            let was_read = self.values.contains_key(key);
            let cached = was_read.then(|| Cached { value: value.to_vec(), expires_at_ms, version });
            self.len += if was_read { value.len() } else { 0 };
            self.values.insert(key.to_vec(), cached);
        })
    }
}
