//! The fast path for reads: reads a key without the state machine's lock. A *permit* says that the
//! slot may be read while its leases last. It is checked before and after each read.

use bitcask::{CACHED_LEN_MAX, Found, Intent};
use cluster::{Extent, Placements, SlotId, Time, has_just_expired};
use record_names::SinglePage;

use crate::clock;
use crate::node::Node;
use crate::request::optimistic_reads::{Published, may_report_miss, with_permit};
use crate::storage::conversions::engine_slot;
use crate::storage::reads::get;

/// A read of one key.
#[derive(Clone, Copy, Debug)]
pub struct KeyRead<'a> {
    /// The key's slot.
    pub slot: SlotId,
    /// The key.
    pub key: &'a [u8],
    /// A time after the request arrived. Several reads may share it, because the lease is checked
    /// again after each (R13).
    pub begun_at: Time,
}

impl Node {
    /// Returns the bytes that a read of the key would need now, or 0 if this server has no record
    /// of it.
    pub fn record_len(&self, slot: SlotId, key: &[u8]) -> usize {
        Published::record_len(&self.store, slot, key)
    }

    /// Prefetches the keys of consecutive reads, and returns the time at which they begin.
    pub fn begin_reads<'k>(&self, keys: impl ExactSizeIterator<Item = (SlotId, &'k [u8])>) -> Time {
        let now = clock::now();
        if keys.len() > 1 {
            let permitted = keys.filter(|(slot, _)| self.permits.snapshot(*slot, now).is_some());
            self.prefetch(permitted, Intent::Read);
        }
        now
    }

    /// Reads a key without the state machine's lock, and calls `answer` with the result.
    ///
    /// Returns `false` instead if the slot has no permit, or if the record exceeds `len_max` bytes
    /// or cannot be read. It also returns `false` if the value has just expired, if the key's
    /// database is closed or has a different placement, or if a standalone server's sync of the
    /// slot fails or takes too long.
    pub fn read_by_permit(
        &self,
        read: KeyRead<'_>,
        buf: &mut Vec<u8>,
        len_max: usize,
        answer: impl FnOnce(Option<Found<'_>>),
    ) -> bool {
        self.read_extent_by_permit(read, Extent::Whole, buf, len_max, answer)
    }

    /// Returns whether a key has a value, without reading the value. Returns `None` if a permit
    /// cannot answer, for example because the slot has none or the value has just expired.
    pub fn contains_by_permit(&self, read: KeyRead<'_>) -> Option<bool> {
        self.by_permit(read, || {
            let is_live = self.store.contains(engine_slot(read.slot), read.key).ok()?;
            if is_live || self.may_report_miss(read) { Some(is_live) } else { None }
        })
    }

    /// Returns whether only the primary can answer a read, which is so in two cases. In the first,
    /// this server is a replica, and its value of the key has just expired (R76). In the second,
    /// the key is pinned and this server has no copy of it. Such a read arrives here because
    /// `keyrange_read` names every server for pinned keys (R105).
    pub fn must_ask_primary(&self, read: KeyRead<'_>) -> bool {
        let map = self.borrow_map();
        let slot = map.slot(read.slot);
        if !slot.is_member(self.id) {
            return map.placements().pinned.has(0);
        }
        if slot.primary_id() == Some(self.id) {
            return false;
        }
        let deadline = Published::expires_at_ms(&self.store, read.slot, read.key);
        deadline.is_some_and(|at_ms| has_just_expired(at_ms, Published::now_ms(&self.store)))
    }

    fn may_report_miss(&self, read: KeyRead<'_>) -> bool {
        may_report_miss(&self.store, read.slot, read.key)
    }

    /// Returns the result of `read`, if the slot's permit is valid both before and after it.
    fn by_permit<T>(
        &self,
        KeyRead { slot, key, begun_at }: KeyRead<'_>,
        read: impl FnOnce() -> Option<T>,
    ) -> Option<T> {
        let read = || read().filter(|_| self.permits.placements().admits(key));
        let await_sync = || self.await_slot_sync(slot);
        with_permit(&self.permits, slot, &[key], begun_at, read, await_sync, clock::now)
    }
}

impl Node {
    /// Returns the databases' placements in this server's map, without taking a lock.
    #[inline]
    pub fn placements(&self) -> Placements {
        self.permits.placements().get()
    }

    /// Like [`read_by_permit`](Self::read_by_permit), but reads only the given extent of a long
    /// string.
    #[inline]
    pub fn read_extent_by_permit(
        &self,
        read: KeyRead<'_>,
        extent: Extent,
        buf: &mut Vec<u8>,
        len_max: usize,
        answer: impl FnOnce(Option<Found<'_>>),
    ) -> bool {
        // After a read error, return `false`, so that the state machine handles the read and its
        // error.
        let found = self.by_permit(read, move || {
            let found = get(&self.store, extent, read.slot, read.key, len_max, buf).ok()?;
            if found.is_some() || self.may_report_miss(read) { Some(found) } else { None }
        });
        let Some(found) = found else { return false };
        answer(found);
        true
    }

    /// Calls `answer` with a single-page string whose head was read under a permit. Returns `false`
    /// instead if the page is gone or cannot be read. The page never changes, so it needs no permit
    /// of its own (R91).
    pub fn read_single_page(
        &self,
        slot: SlotId,
        page: SinglePage,
        buf: &mut Vec<u8>,
        answer: impl FnOnce(&[u8]),
    ) -> bool {
        let stored = self.store.get(engine_slot(slot), &page.name(), buf).ok().flatten();
        stored.and_then(|stored| page.string_in(stored.value)).map(answer).is_some()
    }

    /// Returns the version of a key, if this server may read its slot now. It waits for no sync.
    pub fn version_by_permit(&self, name: &[u8]) -> Option<u64> {
        let slot = self.slot_of(record_names::token_of(name));
        let read = || {
            let newest = self.store.entry(engine_slot(slot), name);
            Some(newest.map_or_else(|| self.store.horizon(engine_slot(slot)), |it| it.lsn).0)
        };
        with_permit(&self.permits, slot, &[name], clock::now(), read, || true, clock::now)
    }

    /// Returns whether this server's copy of a key is a paged string (R91). This is only a hint,
    /// because the copy may be stale.
    pub fn has_paged_string(&self, slot: SlotId, key: &[u8]) -> bool {
        // The head of a paged string holds at most one leaf of its tree, so a longer record cannot
        // be one and need not be read.
        let len_max = CACHED_LEN_MAX + key.len();
        let mut buf = Vec::new();
        bitcask::counting_uses(false, || {
            let found = self.store.get_up_to(engine_slot(slot), key, len_max, &mut buf);
            matches!(found, Ok(Some(head)) if record_names::is_paged_string(head.value))
        })
    }
}
