//! Loads a file's records into the keydir, a few at a time.
//!
//! Consecutive records belong to different slots, so loading each one causes several CPU cache
//! misses. These misses take most of a restart's time, and
//! [prefetching](crate::keydir::Keydir::prefetch) overlaps those of several records.

use std::ops::Range;

use crate::engine::Engine;
use crate::format::data_file::DataFile;
use crate::format::record_info::RecordInfo;
use crate::keydir::{Intent, PREFETCH_COUNT};

/// A buffered record. Its key is stored in the loader's `keys`.
struct Waiting {
    info: RecordInfo<'static>,
    key: Range<usize>,
}

/// Buffers the records of a file that were read and are not loaded yet.
pub(super) struct Loader<'e> {
    engine: &'e Engine,
    file: &'e DataFile,
    waiting: Vec<Waiting>,
    keys: Vec<u8>,
}

impl<'e> Loader<'e> {
    pub(super) fn new(engine: &'e Engine, file: &'e DataFile) -> Self {
        Self { engine, file, waiting: Vec::new(), keys: Vec::new() }
    }

    /// Buffers the next record. Call [`flush`](Self::flush) after the last one.
    pub(super) fn push(&mut self, info: &RecordInfo<'_>) {
        let key = self.keys.len()..self.keys.len() + info.key.len();
        self.keys.extend_from_slice(info.key);
        self.waiting.push(Waiting { info: RecordInfo { key: &[], bytes: None, ..*info }, key });
        if self.waiting.len() == PREFETCH_COUNT {
            self.flush();
        }
    }

    /// Loads the buffered records, in order.
    pub(super) fn flush(&mut self) {
        let key_of = |record: &Waiting| self.keys.get(record.key.clone()).unwrap_or_default();
        let keys = self.waiting.iter().map(|it| (it.info.generation.slot(), key_of(it)));
        self.engine.keydir.prefetch(keys, Intent::Write);
        for record in &self.waiting {
            self.engine.load(&RecordInfo { key: key_of(record), ..record.info }, self.file);
        }
        self.waiting.clear();
        self.keys.clear();
    }
}
