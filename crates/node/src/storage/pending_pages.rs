//! Keeps the newest pending heads and pages of collections in memory, so that a busy collection
//! stays fast (R55).
//!
//! The collection's next change reads them. Without this cache, that change would have to write the
//! staged records first, and then read a file for each page.

use std::collections::HashMap;

use cluster::{Bytes, Lsn, Record, SlotId};
use foldhash::fast::RandomState;

/// The maximum bytes that are kept. At the limit all records are dropped, because the records that
/// a learner receives are never read, and would otherwise stay for ever.
const LEN_MAX: usize = 32 << 20;

/// Pending records by key.
#[derive(Debug, Default)]
pub(crate) struct PendingPages {
    records: HashMap<Bytes, (SlotId, Record), RandomState>,
    len: usize,
}

impl PendingPages {
    /// Keeps an appended record if it is part of a collection.
    pub(crate) fn keep(&mut self, slot: SlotId, record: &Record) {
        let is_part =
            |value: &[u8]| record_names::is_head(value) || record_names::is_page(&record.key);
        if record.value.as_deref().is_some_and(is_part) {
            if self.len + record.byte_len() > LEN_MAX {
                *self = Self::default();
            }
            let old = self.records.insert(record.key.clone(), (slot, record.clone()));
            self.len += record.byte_len();
            self.len -= old.map_or(0, |(_, old)| old.byte_len());
        }
    }

    pub(crate) fn get(&self, slot: SlotId, lsn: Lsn, key: &[u8]) -> Option<&Record> {
        let (of, record) = self.records.get(key)?;
        (*of == slot && record.lsn == lsn).then_some(record)
    }

    /// Removes and returns a record that is no longer pending.
    pub(crate) fn take(&mut self, slot: SlotId, lsn: Lsn, key: &[u8]) -> Option<Record> {
        self.len -= self.get(slot, lsn, key)?.byte_len();
        self.records.remove(key).map(|(_, record)| record)
    }
}

#[cfg(test)]
mod tests {
    use bitcask::{Config, Store};
    use cluster::{Position, Storage};
    use record_names::PagesId;

    use super::*;
    use crate::storage::adapter::NodeStorage;

    fn page(number: u64, lsn: u64, len: usize) -> Record {
        let (key, value) = (PagesId(1).page(number).into(), Some(vec![0; len].into()));
        Record { lsn: Lsn(lsn), key, value, expires_at_ms: None, request: None }
    }

    #[test]
    fn changes_that_read_each_others_pages_share_one_write_of_the_log_r55() {
        let folder = tempfile::tempdir().unwrap();
        let (store, _) = Store::open(folder.path(), Config::default()).unwrap();
        let (mut storage, slot) = (NodeStorage::of_member(store, 1), SlotId::FIRST);
        storage.create(&[slot]);
        for record in (1..100).map(|lsn| page(1, lsn, 9)) {
            storage.append(slot, &record).unwrap();
            assert_eq!(storage.read_pending(slot, record.lsn, &record.key), Some(record));
        }
        assert_eq!(storage.written(), Position(0));
        let key = PagesId(1).page(1);
        assert_eq!(storage.read_pending(slot, Lsn(5), &key), Some(page(1, 5, 9)));
        storage.publish(slot, Lsn(99), &key);
        assert_eq!(storage.read_pending(slot, Lsn(99), &key), None);
    }

    #[test]
    fn pages_are_kept_up_to_the_limit_and_not_one_past() {
        let (mut pages, slot) = (PendingPages::default(), SlotId::FIRST);
        let rest_len = LEN_MAX - 2 * page(1, 1, 0).byte_len();
        pages.keep(slot, &page(1, 1, rest_len));
        pages.keep(slot, &page(2, 1, 0));
        assert_eq!((pages.records.len(), pages.len), (2, LEN_MAX));
        pages.keep(slot, &page(3, 1, 0));
        pages.take(slot, Lsn(1), &PagesId(1).page(3));
        assert_eq!((pages.records.len(), pages.len), (0, 0));
    }
}
