//! The open data files by id. Every get reads the table; it changes a few times a minute.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use arc_swap::ArcSwap;

use crate::format::data_file::DataFile;
use crate::format::file_id::FileId;
use crate::merge::trigger::SpaceUsage;

type Map = BTreeMap<FileId, Arc<DataFile>>;

/// The table of open data files. Readers take a snapshot of it without a lock. A removed file stays
/// open and readable until the last reader drops it.
#[derive(Debug, Default)]
pub(crate) struct FileTable {
    map: ArcSwap<Map>,
    last_id: AtomicU32,
}

impl FileTable {
    /// Returns an empty table whose next id follows `last`.
    pub(crate) fn new(last: FileId) -> Self {
        Self { map: ArcSwap::default(), last_id: AtomicU32::new(last.0) }
    }

    /// Returns an id that was never used.
    ///
    /// # Panics
    /// When the ids are used up, after half an exabyte at the default file length.
    pub(crate) fn next_id(&self) -> FileId {
        let last = self.last_id.fetch_add(1, Ordering::AcqRel);
        assert!(last < u32::MAX, "data file ids are used up");
        FileId(last + 1)
    }

    pub(crate) fn note_used(&self, id: FileId) {
        self.last_id.fetch_max(id.0, Ordering::AcqRel);
    }

    pub(crate) fn with<T>(&self, id: FileId, use_it: impl FnOnce(&DataFile) -> T) -> Option<T> {
        self.map.load().get(&id).map(|file| use_it(file))
    }

    pub(crate) fn get(&self, id: FileId) -> Option<Arc<DataFile>> {
        self.map.load().get(&id).cloned()
    }

    pub(crate) fn all(&self) -> Vec<Arc<DataFile>> {
        self.map.load().values().cloned().collect()
    }

    /// Returns the total and dead bytes of all files.
    pub(crate) fn space_usage(&self) -> SpaceUsage {
        SpaceUsage::of(self.map.load().values().map(|file| (file.data_end(), file.dead_len())))
    }

    /// Atomically adds `added` and removes `removed`.
    pub(crate) fn change(&self, removed: &[FileId], added: &[Arc<DataFile>]) {
        self.map.rcu(|old| {
            let mut map = Map::clone(old);
            map.retain(|id, _| !removed.contains(id));
            map.extend(added.iter().map(|file| (file.id, Arc::clone(file))));
            map
        });
    }
}
