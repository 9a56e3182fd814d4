//! One slot's pending records: those that are in the log, but invisible until they are published
//! (R2).
//!
//! The table is sorted by lsn and key, and shares the lock of the slot's other tables. So a record moves from here to the keydir in one step, and
//! a merge always finds it in one of them.
//!
//! A slot usually has a handful of pending records, for the few milliseconds of a commit. They are
//! kept in a sorted queue, whose memory is reused until the slot is trimmed. If a record is added
//! or removed out of order among more than [`FEW_COUNT_MAX`] others, the records move to a tree
//! until the table is empty again.
//!
//! A record that was appended twice is listed once, with the number of its other copies in data
//! files. When the record is published, the keydir counts those copies as older values.

use std::collections::{BTreeMap, VecDeque};

use smallvec::SmallVec;

use crate::format::file_id::FileId;
use crate::format::record_info::Content;
use crate::keydir::entry::Entry;
use crate::lsn::Lsn;
use crate::rules::pending_records;
use crate::write::Request;

/// The memory per record in a tree besides its key, in bytes. The tree's nodes are about two thirds
/// full.
const MEMORY_LEN: usize = (size_of::<Key>() + size_of::<Pending>()) * 3 / 2;

/// Up to this many records stay in the queue, because shifting them is faster than allocating a
/// tree node.
const FEW_COUNT_MAX: usize = 16;

/// A record's key. Most keys fit inline, including those of pages.
type Name = SmallVec<u8, 36>;

type Key = (Lsn, Name);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Pending {
    pub(crate) entry: Entry,
    pub(crate) content: Content,
    pub(crate) expires_at_ms: Option<u64>,
    pub(crate) request: Option<Request>,
    /// The number of other records with the same lsn and key in data files.
    pub(crate) copy_count: u32,
}

/// One slot's pending records.
#[derive(Debug, Default)]
pub(crate) struct PendingTable {
    map: Map,
    record_len: u64,
    key_len: usize,
}

/// Records sorted by lsn and key.
#[derive(Debug)]
enum Map {
    Queue(VecDeque<(Key, Pending)>),
    Tree(BTreeMap<Key, Pending>),
}

impl Default for Map {
    fn default() -> Self {
        Self::Queue(VecDeque::new())
    }
}

/// Returns a record's index in the queue, or as `Err` the index at which it belongs. Most records
/// are added at the end and taken from the front.
fn place(queue: &VecDeque<(Key, Pending)>, lsn: Lsn, key: &[u8]) -> Result<usize, usize> {
    let order = |((at, name), _): &(Key, Pending)| at.cmp(&lsn).then_with(|| (**name).cmp(key));
    match queue.front() {
        Some(first) if order(first).is_eq() => Ok(0),
        _ if queue.back().is_none_or(|last| order(last).is_lt()) => Err(queue.len()),
        _ => queue.binary_search_by(order),
    }
}

impl Map {
    fn count(&self) -> usize {
        match self {
            Self::Queue(queue) => queue.len(),
            Self::Tree(tree) => tree.len(),
        }
    }

    fn first(&self) -> Option<&Key> {
        match self {
            Self::Queue(queue) => queue.front().map(|(key, _)| key),
            Self::Tree(tree) => tree.first_key_value().map(|(key, _)| key),
        }
    }

    fn last(&self) -> Option<&Key> {
        match self {
            Self::Queue(queue) => queue.back().map(|(key, _)| key),
            Self::Tree(tree) => tree.last_key_value().map(|(key, _)| key),
        }
    }

    fn get(&self, lsn: Lsn, key: &[u8]) -> Option<&Pending> {
        match self {
            Self::Queue(queue) => {
                queue.get(place(queue, lsn, key).ok()?).map(|(_, pending)| pending)
            }
            Self::Tree(tree) => tree.get(&(lsn, key.into())),
        }
    }

    fn get_mut(&mut self, lsn: Lsn, key: &[u8]) -> Option<&mut Pending> {
        match self {
            Self::Queue(queue) => {
                let place = place(queue, lsn, key).ok()?;
                queue.get_mut(place).map(|(_, pending)| pending)
            }
            Self::Tree(tree) => tree.get_mut(&(lsn, key.into())),
        }
    }

    /// Inserts a record that is not in the map yet.
    fn insert(&mut self, lsn: Lsn, key: &[u8], new: Pending) {
        let at = (lsn, Name::from(key));
        match self {
            Self::Queue(queue) if queue.back().is_none_or(|(last, _)| *last < at) => {
                queue.push_back((at, new))
            }
            Self::Queue(queue) if queue.len() < FEW_COUNT_MAX => {
                queue.insert(place(queue, lsn, key).unwrap_or_else(|place| place), (at, new));
            }
            _ => drop(self.tree().insert(at, new)),
        }
    }

    /// Converts the map to a tree if it is a queue, and returns the tree.
    fn tree(&mut self) -> &mut BTreeMap<Key, Pending> {
        if let Self::Queue(queue) = self {
            *self = Self::Tree(std::mem::take(queue).into_iter().collect());
        }
        let Self::Tree(tree) = self else { unreachable!("they were just moved") };
        tree
    }

    fn remove(&mut self, lsn: Lsn, key: &[u8]) -> Option<Pending> {
        if let Self::Queue(queue) = self {
            match place(queue, lsn, key).ok()? {
                0 => return self.pop_first().map(|(_, pending)| pending),
                place if place < FEW_COUNT_MAX => return queue.remove(place).map(|(_, it)| it),
                _ => {}
            }
        }
        let pending = self.tree().remove(&(lsn, key.into()));
        self.free_if_empty();
        pending
    }

    fn pop_first(&mut self) -> Option<(Key, Pending)> {
        let (first, is_kept) = match self {
            Self::Queue(queue) => (queue.pop_front(), queue.capacity() <= FEW_COUNT_MAX),
            Self::Tree(tree) => (tree.pop_first(), false),
        };
        if !is_kept {
            self.free_if_empty();
        }
        first
    }

    fn free_if_empty(&mut self) {
        if self.count() == 0 {
            *self = Self::default();
        }
    }

    fn iter(&self) -> impl Iterator<Item = (&Key, &Pending)> {
        let (queue, tree) = match self {
            Self::Queue(queue) => (Some(queue), None),
            Self::Tree(tree) => (None, Some(tree)),
        };
        let queue = queue.into_iter().flatten().map(|(key, pending)| (key, pending));
        queue.chain(tree.into_iter().flatten())
    }
}

impl PendingTable {
    /// Returns whether the table could contain a record with this lsn. This is a fast filter: most
    /// lookups are for records older than any pending one.
    fn may_have(&self, lsn: Lsn) -> bool {
        self.lowest().is_some_and(|lowest| lsn >= lowest)
    }

    pub(crate) fn lowest(&self) -> Option<Lsn> {
        self.map.first().map(|(lsn, _)| *lsn)
    }

    pub(crate) fn highest(&self) -> Option<Lsn> {
        self.map.last().map(|(lsn, _)| *lsn)
    }

    pub(crate) fn find(&self, lsn: Lsn, key: &[u8]) -> Option<&Pending> {
        self.may_have(lsn).then(|| self.map.get(lsn, key))?
    }

    fn find_mut(&mut self, lsn: Lsn, key: &[u8]) -> Option<&mut Pending> {
        self.may_have(lsn).then(|| self.map.get_mut(lsn, key))?
    }

    /// Inserts a record. Returns `false` if it is another copy of a record in the table, which is
    /// then only counted.
    pub(crate) fn insert(&mut self, key: &[u8], new: Pending) -> bool {
        let lsn = new.entry.lsn;
        if let Some(known) = self.map.get_mut(lsn, key) {
            known.copy_count = pending_records::with_one_more_copy(known.copy_count);
            return false;
        }
        self.record_len += new.entry.live_len();
        self.key_len += key.len();
        self.map.insert(lsn, key, new);
        true
    }

    pub(crate) fn remove(&mut self, lsn: Lsn, key: &[u8]) -> Option<Pending> {
        let pending = self.may_have(lsn).then(|| self.map.remove(lsn, key))??;
        self.uncount(key, &pending);
        Some(pending)
    }

    /// Removes and returns the record with the lowest lsn, if that lsn is at most `upto`.
    pub(crate) fn pop_up_to(&mut self, upto: Lsn) -> Option<(Name, Pending)> {
        self.lowest().filter(|lowest| *lowest <= upto)?;
        let ((_, key), pending) = self.map.pop_first()?;
        self.uncount(&key, &pending);
        Some((key, pending))
    }

    fn uncount(&mut self, key: &[u8], pending: &Pending) {
        self.record_len -= pending.entry.live_len();
        self.key_len -= key.len();
    }

    /// Points a record in one of the files `from` to its copy at `new`. Returns the old entry.
    pub(crate) fn relocate(&mut self, key: &[u8], from: &[FileId], new: &Entry) -> Option<Entry> {
        let pending =
            self.find_mut(new.lsn, key).filter(|known| from.contains(&known.entry.file))?;
        let old = std::mem::replace(&mut pending.entry, *new);
        self.record_len = self.record_len + new.live_len() - old.live_len();
        Some(old)
    }

    /// Decrements a record's count of other copies, because one is gone from the data files.
    /// Returns `false` if no copy was counted.
    pub(crate) fn forget_copy(&mut self, lsn: Lsn, key: &[u8]) -> bool {
        let pending = self.find_mut(lsn, key).filter(|pending| pending.copy_count > 0);
        pending.map(|pending| pending.copy_count -= 1).is_some()
    }

    /// Increments a record's count of other copies.
    pub(crate) fn add_copy(&mut self, lsn: Lsn, key: &[u8]) {
        if let Some(pending) = self.find_mut(lsn, key) {
            pending.copy_count += 1;
        }
    }

    /// Returns the records in the order of their lsns.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&[u8], &Pending)> {
        self.map.iter().map(|((_, key), pending)| (&**key, pending))
    }

    pub(crate) fn count(&self) -> usize {
        self.map.count()
    }

    /// Returns the bytes of the records on disk.
    pub(crate) fn record_len(&self) -> u64 {
        self.record_len
    }

    /// Frees the table's memory if it is empty.
    pub(crate) fn trim(&mut self) {
        self.map.free_if_empty();
    }

    /// Returns about how many bytes of memory the table holds.
    pub(crate) fn memory_len(&self) -> usize {
        let map_len = match &self.map {
            Map::Queue(queue) => queue.capacity() * size_of::<(Key, Pending)>(),
            Map::Tree(tree) => tree.len() * MEMORY_LEN,
        };
        map_len + self.key_len
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reserved::Space;

    fn pending(lsn: u64, file: u32) -> Pending {
        let entry = Entry {
            lsn: Lsn(lsn),
            file: FileId(file),
            offset: 32,
            record_len: 100,
            is_tombstone: false,
            has_expiry: false,
            space: Space::Database(0),
        };
        let content = Content::Key;
        Pending { entry, content, expires_at_ms: None, request: None, copy_count: 0 }
    }

    #[test]
    fn records_come_in_the_order_of_their_lsns_whatever_the_order_of_arrival_r2() {
        let mut table = PendingTable::default();
        for lsn in [5, 1, 3, 4] {
            assert!(table.insert(b"k", pending(lsn, 1)));
        }
        assert!(table.insert(b"other", pending(3, 1)), "one lsn, two keys");
        let lsns = |table: &PendingTable| {
            table.iter().map(|(_, pending)| pending.entry.lsn.0).collect::<Vec<_>>()
        };
        assert_eq!(lsns(&table), [1, 3, 3, 4, 5]);
        assert!(table.remove(Lsn(3), b"none").is_none());
        assert!(table.remove(Lsn(3), b"other").is_some());
        let popped: Vec<_> = std::iter::from_fn(|| table.pop_up_to(Lsn(4))).collect();
        assert_eq!((popped.len(), lsns(&table)), (3, vec![5]));
        assert_eq!((table.record_len(), table.count()), (100, 1));
        assert_eq!((table.lowest(), table.highest()), (Some(Lsn(5)), Some(Lsn(5))));
    }

    #[test]
    fn records_stay_findable_and_ordered_after_the_queue_becomes_a_tree_r2() {
        let mut table = PendingTable::default();
        let count = 3 * FEW_COUNT_MAX as u64;
        for lsn in (1..=count).rev() {
            assert!(table.insert(b"k", pending(lsn, 1)));
            assert!(!table.insert(b"k", pending(lsn, 2)), "a copy");
        }
        assert!(table.remove(Lsn(2), b"k").is_some() && table.find(Lsn(2), b"k").is_none());
        assert_eq!(table.find(Lsn(count), b"k").map(|found| found.copy_count), Some(1));
        let popped: Vec<u64> = std::iter::from_fn(|| table.pop_up_to(Lsn(count)))
            .map(|(_, pending)| pending.entry.lsn.0)
            .collect();
        assert_eq!(popped, [1].into_iter().chain(3..=count).collect::<Vec<_>>());
        assert_eq!((table.record_len(), table.memory_len(), table.lowest()), (0, 0, None));
        assert!(table.insert(b"k", pending(9, 1)) && table.remove(Lsn(9), b"k").is_some());
    }

    #[test]
    fn another_copy_of_a_record_is_counted_until_it_is_forgotten() {
        let mut table = PendingTable::default();
        table.insert(b"k", pending(1, 1));
        assert!(!table.insert(b"k", pending(1, 2)));
        assert_eq!(table.find(Lsn(1), b"k").map(|found| found.copy_count), Some(1));
        assert_eq!(table.find(Lsn(1), b"k").map(|found| found.entry.file), Some(FileId(1)));
        assert!(table.forget_copy(Lsn(1), b"k") && !table.forget_copy(Lsn(1), b"k"));
        assert!(table.relocate(b"k", &[FileId(2)], &pending(1, 9).entry).is_none());
        assert!(table.relocate(b"k", &[FileId(1)], &pending(1, 9).entry).is_some());
        table.remove(Lsn(1), b"k");
        table.trim();
        assert_eq!((table.record_len(), table.memory_len(), table.lowest()), (0, 0, None));
    }
}
