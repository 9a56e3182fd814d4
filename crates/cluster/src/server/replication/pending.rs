//! Finds a slot's pending records quickly: those that are in its log, but not known to be committed
//! (R2). The storage's keydir has only published records.
//!
//! The values stay in the storage, because a slow replica can cause a long backlog. Records are
//! found by lsn for commits, by key for reads and conditions, and by client for repeated requests
//! (R24).
//!
//! ```text
//! in the order of (lsn, key):  [ 7 a ][ 8 b ][ 9 a ] …      new records are added at the end, commits take from the front
//! more than a few:             by key: a → 7, 9             by client: 41 → 8
//! ```
//!
//! Most slots have only a few pending records, for the milliseconds of a commit. A short list is
//! searched linearly. Beyond [`FEW_COUNT_MAX`] the first search builds indexes of keys and clients,
//! which stay until the slot has no pending records again.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bitcask::reserved::is_clearing;
use smallvec::SmallVec;

use crate::message::RequestEntry;
use crate::rules::clearings;
use crate::storage_types::{PendingInfo, Position};
use crate::types::{Bytes, Lsn, Request};

/// Up to this many records are searched without an index.
const FEW_COUNT_MAX: usize = 16;

/// The capacity that is kept when there are no records.
const KEPT_COUNT_MAX: usize = 64;

/// One pending record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Item {
    /// The record without its value. The key is empty if the record only carries a request id.
    pub(crate) info: PendingInfo,
    /// Where the record ends in the storage. It is durable when the storage is durable up to there.
    pub(super) position: Position,
}

/// The pending records of a slot.
#[derive(Clone, Debug, Default)]
pub(crate) struct Pending {
    /// The records, in the order of lsn and key.
    items: VecDeque<Item>,
    /// The index, once more than a few records have been searched.
    index: OnceCell<Box<Index>>,
    /// Approximate bytes of all records.
    len: usize,
    /// Whether a clearing may be among the records. If not, no lookup searches for one.
    may_have_clearing: bool,
}

/// The index of the records by key and by client.
#[derive(Clone, Debug, Default)]
struct Index {
    by_key: BTreeMap<Bytes, BTreeSet<Lsn>>,
    by_client: BTreeMap<u64, BTreeMap<Lsn, Request>>,
}

impl Index {
    fn insert(&mut self, info: &PendingInfo) {
        if let Some(request) = info.request {
            self.by_client.entry(request.client).or_default().insert(info.lsn, request);
        }
        self.by_key.entry(info.key.clone()).or_default().insert(info.lsn);
    }

    fn remove(&mut self, info: &PendingInfo) {
        if let Some(lsns) = self.by_key.get_mut(&info.key) {
            lsns.remove(&info.lsn);
            if lsns.is_empty() {
                self.by_key.remove(&info.key);
            }
        }
        let Some(client) = info.request.map(|request| request.client) else { return };
        if let Some(entries) = self.by_client.get_mut(&client) {
            entries.remove(&info.lsn);
            if entries.is_empty() {
                self.by_client.remove(&client);
            }
        }
    }
}

impl Pending {
    pub(super) fn insert(&mut self, info: PendingInfo, position: Position) {
        self.len += info.record_len;
        self.may_have_clearing |= is_clearing(&info.key);
        if let Some(index) = self.index.get_mut() {
            index.insert(&info);
        }
        match self.place(info.lsn, &info.key) {
            Ok(place) => {
                // The record is a duplicate, and replaces the earlier entry.
                if let Some(item) = self.items.get_mut(place) {
                    self.len -= item.info.record_len;
                    *item = Item { info, position };
                }
            }
            Err(place) => self.items.insert(place, Item { info, position }),
        }
    }

    /// Inserts the records of an atomic batch. They are sorted by key first, or each insertion
    /// would shift many others.
    pub(super) fn insert_batch(
        &mut self,
        infos: impl Iterator<Item = PendingInfo>,
        position: Position,
    ) {
        let mut infos: SmallVec<_, 4> = infos.collect();
        infos.sort_by(|a, b| a.key.cmp(&b.key));
        for info in infos {
            self.insert(info, position);
        }
    }

    /// Returns the index, unless there are only a few records.
    fn index(&self) -> Option<&Index> {
        if self.items.len() <= FEW_COUNT_MAX {
            return None;
        }
        let build = || {
            let mut index = Box::<Index>::default();
            for item in &self.items {
                index.insert(&item.info);
            }
            index
        };
        Some(self.index.get_or_init(build))
    }

    /// Returns a record's index in `items`, or as `Err` the index at which to insert it. That is
    /// usually the end.
    fn place(&self, lsn: Lsn, key: &[u8]) -> Result<usize, usize> {
        let order = |item: &Item| item.info.lsn.cmp(&lsn).then_with(|| (*item.info.key).cmp(key));
        match self.items.back() {
            Some(last) if order(last).is_ge() => self.items.binary_search_by(order),
            _ => Err(self.items.len()),
        }
    }

    /// Removes and returns the record with the lowest lsn, if that is not above `upto`.
    pub(super) fn pop_upto(&mut self, upto: Lsn) -> Option<Item> {
        if self.items.front()?.info.lsn > upto {
            return None;
        }
        let item = self.items.pop_front()?;
        self.forget(&item.info);
        Some(item)
    }

    /// Forgets the records above an lsn. Only a `mutant!`, a defect planted for tests, does this.
    pub(super) fn cut_above(&mut self, lsn: Lsn) {
        while self.last().is_some_and(|last| last > lsn)
            && let Some(item) = self.items.pop_back()
        {
            self.forget(&item.info);
        }
    }

    fn forget(&mut self, info: &PendingInfo) {
        self.len -= info.record_len;
        if let Some(index) = self.index.get_mut() {
            index.remove(info);
        }
        if self.items.is_empty() {
            self.index.take();
            self.may_have_clearing = false;
            self.items.shrink_to(KEPT_COUNT_MAX);
        }
    }

    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = &Item> + Clone {
        self.items.iter()
    }

    pub(super) fn above(&self, lsn: Lsn) -> impl Iterator<Item = &Item> {
        let place = self.items.partition_point(|item| item.info.lsn <= lsn);
        self.items.iter().skip(place)
    }

    /// Returns the highest lsn of a record that lies above `above`, and not above `upto`.
    pub(crate) fn last_between(&self, above: Lsn, upto: Lsn) -> Option<Lsn> {
        self.above(above).map(|item| item.info.lsn).take_while(|lsn| *lsn <= upto).last()
    }

    /// Returns the position up to which the storage must be durable for all pending records to be
    /// durable.
    pub(super) fn end(&self) -> Option<Position> {
        self.items.iter().map(|item| item.position).max()
    }

    pub(super) fn count(&self) -> usize {
        self.items.len()
    }

    /// Returns how many writes a primary's records belong to. The records of an atomic batch share
    /// one lsn, and a primary's lsns have no gaps within an epoch. If the records span epochs, each
    /// counts as a write.
    pub(crate) fn write_count(&self) -> usize {
        let ends = self.items.front().zip(self.items.back());
        let lsn_count = ends.map_or(0, |(first, last)| last.info.lsn.0 - first.info.lsn.0 + 1);
        usize::try_from(lsn_count).unwrap_or(usize::MAX).min(self.items.len())
    }

    /// Returns the approximate bytes of all records.
    pub(crate) fn byte_len(&self) -> usize {
        self.len
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.items.is_empty()
    }

    pub(crate) fn contains(&self, lsn: Lsn, key: &[u8]) -> bool {
        self.place(lsn, key).is_ok()
    }

    /// Returns the lsn of the newest pending record.
    pub(crate) fn last(&self) -> Option<Lsn> {
        self.items.back().map(|item| item.info.lsn)
    }

    pub(crate) fn is_dirty(&self, key: &[u8]) -> bool {
        self.newest(key).is_some()
    }

    /// Returns the newest pending record of a key. That may be a clearing, which is a tombstone of
    /// every key of its database (R50).
    pub(crate) fn newest(&self, key: &[u8]) -> Option<&Item> {
        let own = self.newest_named(key);
        if !self.may_have_clearing {
            return own;
        }
        let clearing = clearings::covering(key).and_then(|clearing| self.newest_named(clearing));
        clearing.into_iter().chain(own).max_by_key(|item| item.info.lsn)
    }

    fn newest_named(&self, key: &[u8]) -> Option<&Item> {
        let Some(index) = self.index() else {
            return self.items.iter().rev().find(|item| *item.info.key == *key);
        };
        let lsn = index.by_key.get(key)?.last()?;
        self.items.get(self.place(*lsn, key).ok()?)
    }

    /// Returns the newest pending request of a client, by lsn.
    pub(crate) fn request(&self, client: u64) -> Option<RequestEntry> {
        let Some(index) = self.index() else {
            let all = self.items.iter().rev();
            let mut entries = all.filter_map(|item| {
                let request = item.info.request.filter(|request| request.client == client)?;
                Some(RequestEntry { request, lsn: item.info.lsn })
            });
            return entries.next();
        };
        let (lsn, request) = index.by_client.get(&client)?.last_key_value()?;
        Some(RequestEntry { request: *request, lsn: *lsn })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn info(lsn: u64, key: &str, client: Option<u64>) -> PendingInfo {
        let request = client.map(|client| Request { client, number: lsn, outcome: 0 });
        let key = Bytes::from(key.as_bytes());
        let expires_at_ms = None;
        PendingInfo { lsn: Lsn(lsn), key, is_live: true, expires_at_ms, request, record_len: 10 }
    }

    fn take_upto(pending: &mut Pending, upto: u64) -> Vec<Lsn> {
        std::iter::from_fn(|| pending.pop_upto(Lsn(upto))).map(|item| item.info.lsn).collect()
    }

    #[test]
    fn records_are_found_by_lsn_key_and_client_until_they_are_taken() {
        let mut pending = Pending::default();
        for (lsn, key, client) in [(3, "a", Some(1)), (5, "a", Some(1)), (4, "b", None)] {
            pending.insert(info(lsn, key, client), Position(lsn));
        }
        assert_eq!((pending.count(), pending.byte_len()), (3, 30));
        let above: Vec<Lsn> = pending.above(Lsn(3)).map(|item| item.info.lsn).collect();
        assert_eq!(above, [Lsn(4), Lsn(5)]);
        assert_eq!(pending.above(Lsn(u64::MAX)).count(), 0);
        assert_eq!(pending.newest(&Bytes::from(*b"a")).map(|item| item.info.lsn), Some(Lsn(5)));
        assert_eq!(pending.request(1).map(|entry| entry.lsn), Some(Lsn(5)));
        let taken = take_upto(&mut pending, 4);
        assert_eq!(taken, [Lsn(3), Lsn(4)]);
        assert!(pending.is_dirty(b"a") && !pending.is_dirty(b"b"));
        assert_eq!(pending.last(), Some(Lsn(5)));
        take_upto(&mut pending, 5);
        assert!(pending.is_empty() && !pending.is_dirty(b"a"));
        assert_eq!(pending.request(1), None);
    }

    #[test]
    fn a_record_that_comes_twice_is_one() {
        let mut pending = Pending::default();
        pending.insert(info(3, "a", None), Position(1));
        pending.insert(info(3, "a", None), Position(2));
        assert_eq!((pending.count(), pending.byte_len()), (1, 10));
        take_upto(&mut pending, 3);
        assert!(!pending.is_dirty(b"a"));
        assert_eq!(pending.byte_len(), 0);
    }

    #[test]
    fn many_records_are_found_as_few_are() {
        let keys = ["a", "b", "c"];
        for count in [FEW_COUNT_MAX, FEW_COUNT_MAX + 1, 3 * FEW_COUNT_MAX] {
            let mut pending = Pending::default();
            let lsns: Vec<u64> = (1..=count as u64).collect();
            // Odd ones first: the others come between them.
            let (odd, even): (Vec<u64>, Vec<u64>) = lsns.iter().partition(|lsn| *lsn % 2 == 1);
            for lsn in odd.into_iter().chain(even) {
                let key = keys[usize::try_from(lsn % 3).unwrap()];
                pending.insert(info(lsn, key, Some(lsn % 2)), Position(lsn));
            }
            let all: Vec<u64> = pending.iter().map(|item| item.info.lsn.0).collect();
            assert_eq!(all, lsns);
            let newest = |lsn: u64| lsns.iter().rfind(|at| *at % 3 == lsn % 3).copied();
            for (lsn, key) in (0..3).zip(keys) {
                let found = pending.newest(key.as_bytes());
                assert_eq!(found.map(|item| item.info.lsn.0), newest(lsn));
            }
            let entry = pending.request(1).map(|entry| entry.lsn.0);
            assert_eq!(entry, lsns.iter().rfind(|lsn| *lsn % 2 == 1).copied());
            assert!(pending.contains(Lsn(1), b"b") && !pending.contains(Lsn(1), b"a"));
            pending.cut_above(Lsn(2));
            assert_eq!(take_upto(&mut pending, 9), [Lsn(1), Lsn(2)]);
            assert_eq!((pending.byte_len(), pending.request(1)), (0, None));
        }
    }

    #[test]
    fn a_hot_key_with_a_long_backlog_is_taken_in_order_at_once() {
        const COUNT: u64 = 200_000;
        let mut pending = Pending::default();
        for lsn in 1..=COUNT {
            pending.insert(info(lsn, "hot", Some(7)), Position(lsn));
        }
        for lsn in 1..=COUNT {
            assert_eq!(pending.newest(&Bytes::from(*b"hot")).unwrap().info.lsn, Lsn(COUNT));
            assert_eq!(take_upto(&mut pending, lsn).len(), 1);
        }
        assert!(pending.is_empty() && pending.request(7).is_none());
    }
}
