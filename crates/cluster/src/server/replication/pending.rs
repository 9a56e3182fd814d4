//! An in-memory index of a slot's *pending* records: the records that are in its log, but not known
//! to be committed (R2). The storage's keydir has only published records.
//!
//! The values stay in the storage, because a slow replica can cause a long backlog. Records are
//! found by lsn for commits, by key for reads and conditions, and by client for repeated requests
//! (R24).
//!
//! ```text
//! in the order of (lsn, key):  [ 7 a ][ 8 b ][ 9 a ] …      new records are added at the end, commits take from the front
//! more than a few:             by key: a → 9                by client: 41 → 8
//! ```
//!
//! Most slots have only a few pending records, for the milliseconds of a commit. A short list is
//! searched linearly. Beyond [`FEW_COUNT_MAX`] the first search builds indexes of keys and clients,
//! which stay until the slot has no pending records again.
//!
//! Threads that read under permits cannot use this index. For them, each record's key is also
//! counted in the server's [`PendingKeys`](crate::pending_keys::PendingKeys) until the record is
//! published.

use std::cell::OnceCell;
use std::collections::VecDeque;
use std::sync::Arc;

use bitcask::reserved::is_clearing;
use foldhash::fast::RandomState;
use hashbrown::HashMap;
use smallvec::SmallVec;

use crate::message::RequestEntry;
use crate::permit::Permits;
use crate::rules::{clearings, pages, whole_groups};
use crate::storage_types::{PendingInfo, Position};
use crate::txn::ledger::FIRST_VOTE;
use crate::types::{Bytes, Lsn, SlotId};

/// Up to this many records are searched without an index.
const FEW_COUNT_MAX: usize = 16;

/// The capacity that is kept when there are no records.
const KEPT_COUNT_MAX: usize = 64;

/// One pending record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Item {
    /// The record without its value. The key is empty if the record only carries a request id.
    pub(crate) info: PendingInfo,
    /// Where the record ends in the storage. The record is durable when the storage is durable up
    /// to this position.
    pub(super) position: Position,
}

/// The pending records of a slot.
#[derive(Debug)]
pub(crate) struct Pending {
    slot: SlotId,
    permits: Arc<Permits>,
    /// The records, in the order of lsn and key.
    items: VecDeque<Item>,
    /// The index, once more than a few records have been searched.
    index: OnceCell<Box<Index>>,
    /// Approximate bytes of all records.
    len: usize,
    /// How many of the records are clearings. If there are none, lookups skip the search for a
    /// clearing.
    clearing_count: usize,
    /// How many of the records cast or resolve the slot's first vote. If there are none, publishing
    /// cannot change whether the slot has votes.
    first_vote_count: usize,
}

/// The newest record of each key, and the newest request of each client. Records are removed in the
/// order of their lsns, so an entry never has to fall back to an older record.
#[derive(Debug, Default)]
struct Index {
    by_key: HashMap<Bytes, Lsn, RandomState>,
    by_client: HashMap<u64, RequestEntry, RandomState>,
}

impl Index {
    fn insert(&mut self, info: &PendingInfo) {
        if let Some(request) = info.request {
            let entry = RequestEntry { request, lsn: info.lsn };
            let newest = self.by_client.entry(request.client).or_insert(entry);
            if newest.lsn <= entry.lsn {
                *newest = entry;
            }
        }
        let newest = self.by_key.entry(info.key.clone()).or_default();
        *newest = info.lsn.max(*newest);
    }

    fn remove(&mut self, info: &PendingInfo) {
        if self.by_key.get(&info.key) == Some(&info.lsn) {
            self.by_key.remove(&info.key);
        }
        if let Some(request) = info.request
            && self.by_client.get(&request.client).is_some_and(|newest| newest.lsn == info.lsn)
        {
            self.by_client.remove(&request.client);
        }
    }
}

impl Pending {
    pub(super) fn new(slot: SlotId, permits: Arc<Permits>) -> Self {
        Self {
            slot,
            permits,
            items: VecDeque::new(),
            index: OnceCell::new(),
            len: 0,
            clearing_count: 0,
            first_vote_count: 0,
        }
    }

    pub(super) fn insert(&mut self, info: PendingInfo, position: Position) {
        self.len += info.record_len;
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
            Err(place) => {
                self.permits.pending_keys().add(&info.key);
                self.clearing_count += usize::from(is_clearing(&info.key));
                self.first_vote_count += usize::from(*info.key == FIRST_VOTE);
                self.items.insert(place, Item { info, position });
            }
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

    /// Returns a record's index in `items`, or as `Err` the index at which to insert it, which is
    /// usually the end.
    fn place(&self, lsn: Lsn, key: &[u8]) -> Result<usize, usize> {
        let order = |item: &Item| item.info.lsn.cmp(&lsn).then_with(|| (*item.info.key).cmp(key));
        match self.items.back() {
            Some(last) if order(last).is_ge() => self.items.binary_search_by(order),
            _ => Err(self.items.len()),
        }
    }

    /// Passes the records up to `upto` to `publish`, in order, and forgets them. Read permits are
    /// suspended while a reader could see half of an atomic batch (R25).
    pub(super) fn publish_upto(&mut self, upto: Lsn, publish: impl FnMut(&PendingInfo)) {
        if self.has_batch_upto(upto) {
            let permits = Arc::clone(&self.permits);
            whole_groups::publish(&permits, self.slot, || self.drain_upto(upto, publish));
        } else {
            self.drain_upto(upto, publish);
        }
    }

    /// Returns whether the records up to `upto` include several of one lsn that readers can see.
    /// Records that readers never see, such as votes, do not count.
    fn has_batch_upto(&self, upto: Lsn) -> bool {
        let infos = self.items.iter().map(|item| &item.info).take_while(|info| info.lsn <= upto);
        let mut visible = infos.filter(|info| pages::is_read_by_permit(&info.key));
        let mut previous = None;
        visible.any(|info| previous.replace(info.lsn) == Some(info.lsn))
    }

    fn drain_upto(&mut self, upto: Lsn, mut publish: impl FnMut(&PendingInfo)) {
        while let Some(item) = self.items.pop_front_if(|item| item.info.lsn <= upto) {
            if mutant!("a key released before it is published") {
                self.forget(&item.info);
                publish(&item.info);
                continue;
            }
            publish(&item.info);
            self.forget(&item.info);
        }
    }

    /// Forgets the records above an lsn, without publishing them.
    pub(super) fn cut_above(&mut self, lsn: Lsn) {
        while let Some(item) = self.items.pop_back_if(|item| item.info.lsn > lsn) {
            // The index cannot fall back to older records, so the next search builds it again.
            self.index.take();
            self.forget(&item.info);
        }
    }

    fn forget(&mut self, info: &PendingInfo) {
        self.permits.pending_keys().remove(&info.key);
        self.len -= info.record_len;
        self.clearing_count -= usize::from(is_clearing(&info.key));
        self.first_vote_count -= usize::from(*info.key == FIRST_VOTE);
        if let Some(index) = self.index.get_mut() {
            index.remove(info);
        }
        if self.items.is_empty() {
            self.index.take();
            self.items.shrink_to(KEPT_COUNT_MAX);
        }
    }

    pub(crate) fn has_clearing(&self) -> bool {
        self.clearing_count > 0
    }

    pub(super) fn has_first_vote(&self) -> bool {
        self.first_vote_count > 0
    }

    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = &Item> + Clone {
        self.items.iter()
    }

    pub(super) fn above(&self, lsn: Lsn) -> impl Iterator<Item = &Item> {
        let place = self.items.partition_point(|item| item.info.lsn <= lsn);
        self.items.iter().skip(place)
    }

    /// Returns the highest lsn of a pending record in the range `(above, upto]`.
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
        if !self.has_clearing() {
            return own;
        }
        let clearing = clearings::covering(key).and_then(|clearing| self.newest_named(clearing));
        clearing.into_iter().chain(own).max_by_key(|item| item.info.lsn)
    }

    fn newest_named(&self, key: &[u8]) -> Option<&Item> {
        let Some(index) = self.index() else {
            return self.items.iter().rev().find(|item| *item.info.key == *key);
        };
        let lsn = index.by_key.get(key)?;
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
        index.by_client.get(&client).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::Request;

    fn empty() -> Pending {
        Pending::new(SlotId::FIRST, Arc::new(Permits::new(1)))
    }

    fn info(lsn: u64, key: &str, client: Option<u64>) -> PendingInfo {
        let request = client.map(|client| Request { client, number: lsn, outcome: 0 });
        let key = Bytes::from(key.as_bytes());
        let expires_at_ms = None;
        PendingInfo { lsn: Lsn(lsn), key, is_live: true, expires_at_ms, request, record_len: 10 }
    }

    fn take_upto(pending: &mut Pending, upto: u64) -> Vec<Lsn> {
        let mut lsns = Vec::new();
        pending.publish_upto(Lsn(upto), |info| lsns.push(info.lsn));
        lsns
    }

    #[test]
    fn records_are_found_by_lsn_key_and_client_until_they_are_taken() {
        let mut pending = empty();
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
    fn a_record_that_is_inserted_twice_is_kept_once() {
        let mut pending = empty();
        pending.insert(info(3, "a", None), Position(1));
        pending.insert(info(3, "a", None), Position(2));
        assert_eq!((pending.count(), pending.byte_len()), (1, 10));
        take_upto(&mut pending, 3);
        assert!(!pending.is_dirty(b"a"));
        assert_eq!(pending.byte_len(), 0);
    }

    #[test]
    fn lookups_give_the_same_results_with_and_without_the_index() {
        let keys = ["a", "b", "c"];
        for count in [FEW_COUNT_MAX, FEW_COUNT_MAX + 1, 3 * FEW_COUNT_MAX] {
            let mut pending = empty();
            let lsns: Vec<u64> = (1..=count as u64).collect();
            // Insert the odd lsns first, so that the even ones must be inserted between them.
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
    fn a_long_backlog_of_one_key_is_published_in_order_and_quickly() {
        const COUNT: u64 = 200_000;
        let mut pending = empty();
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
