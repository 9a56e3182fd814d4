//! The storage engines that the `race` benchmark compares, behind one interface.
//!
//! Each engine is used the same way: a write must be visible to all threads when its call returns,
//! and a read must see every earlier write. So an engine with transactions runs one transaction per
//! call. No engine syncs. Caches are large enough for all data. Compression is off, because the
//! values cannot be compressed.
//!
//! | engine | a put reaches, when it returns | settings that matter |
//! |---|---|---|
//! | ours | the page cache | `SyncPolicy::Never`, background merges on, 1 GiB cache, defaults else |
//! | fjall | the page cache | journal flushed to the system a put (default), 1 GiB cache, hash index in blocks |
//! | lmdb | the page cache | `NO_SYNC`, `NO_META_SYNC`; a transaction a put and a get |
//! | lmdb-map | a shared mapping | `WRITE_MAP` besides: faster, and open to stray pointers |
//! | rocksdb | the page cache | write-ahead log on, 1 GiB block cache, tuned for point lookups by its own preset |
//!
//! **Owns** the open stores.
//!
//! **May call** each engine's own library.

#[cfg(feature = "fjall")]
mod fjall;
#[cfg(feature = "lmdb")]
mod lmdb;
mod own;
#[cfg(feature = "rocksdb")]
mod rocksdb;

use std::path::Path;

use crate::Result;
use crate::load::{Key, Value};

/// The cache size in bytes, for each engine that has its own cache. It is larger than the data.
pub(crate) const CACHE_LEN: usize = 1 << 30;

/// An open engine.
pub(crate) trait Engine: Sync {
    /// Returns a session, through which one thread uses the engine.
    fn session(&self) -> Result<Box<dyn Session + '_>>;
}

/// A callback that verifies the value that a get has found.
pub(crate) type Check<'a> = &'a mut dyn FnMut(Option<&[u8]>) -> Result<()>;

/// One thread's access to an engine.
pub(crate) trait Session {
    /// Writes a value. The value is visible to all threads when the call returns.
    fn put(&mut self, key: &Key, value: &Value) -> Result<()>;

    /// Passes the newest value of `key` to `check`, without a copy if the engine allows that.
    fn get(&mut self, key: &Key, check: Check<'_>) -> Result<()>;
}

type Open = fn(&Path) -> Result<Box<dyn Engine>>;

/// The engines that were built in, ours first.
const ENGINES: &[(&str, Open)] = &[
    (OURS, own::open),
    #[cfg(feature = "fjall")]
    ("fjall", fjall::open),
    #[cfg(feature = "lmdb")]
    ("lmdb", lmdb::open),
    #[cfg(feature = "lmdb")]
    ("lmdb-map", lmdb::open_mapped),
    #[cfg(feature = "rocksdb")]
    ("rocksdb", rocksdb::open),
];

/// The name of Ringcask's own engine.
pub(crate) const OURS: &str = "ours";

/// Returns the names of the engines that were built in, ours first.
pub(crate) fn names() -> impl Iterator<Item = &'static str> {
    ENGINES.iter().map(|(name, _)| *name)
}

/// Opens the engine `name` in the empty folder `folder`.
pub(crate) fn open(name: &str, folder: &Path) -> Result<Box<dyn Engine>> {
    let found = ENGINES.iter().find(|(known, _)| *known == name);
    let (_, open) = found.ok_or_else(|| {
        let known: Vec<_> = names().collect();
        format!("no engine `{name}` was built in, only {}", known.join(", "))
    })?;
    open(folder)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::load::{Values, key};

    #[test]
    fn every_engine_returns_the_newest_value_or_none() {
        let values = Values::new();
        for name in names() {
            let folder = tempfile::tempdir().unwrap();
            let engine = open(name, folder.path()).unwrap();
            let mut session = engine.session().unwrap();
            for (index, version) in [(1, 1), (2, 1), (1, 2)] {
                session.put(&key(index), &values.value(index, version)).unwrap();
            }
            for (index, version) in [(1, 2), (2, 1)] {
                let check = &mut |found: Option<&[u8]>| values.check(index, version, found);
                session.get(&key(index), check).unwrap();
            }
            let check = &mut |found: Option<&[u8]>| {
                assert_eq!(found, None, "{name}");
                Ok(())
            };
            session.get(&key(3), check).unwrap();
        }
    }

    #[test]
    fn the_error_for_an_unknown_engine_lists_the_known_engines() {
        let error = open("none", Path::new("")).err().unwrap().to_string();
        assert!(error.contains("`none`") && error.contains(OURS), "{error}");
    }
}
