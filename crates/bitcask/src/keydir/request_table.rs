//! Remembers the newest published request of each client of a slot, so that a retried request is
//! executed only once (R24).
//!
//! ```text
//! entries   a hash table by client, 40 bytes each: client 8 | number 8 | lsn 8 | file 4 | offset 4 | outcome, kind
//! floor     entries below this lsn are removed
//! ```
//!
//! Of two requests of a client, the one with the **higher lsn** stays, whatever their numbers. A
//! write that never finished may have a higher number than the request that replaced it.
//!
//! Recovery rebuilds the table from all records in the data files, including overwritten ones. The
//! record that contains a request is its *carrier*. When a merge removes a carrier, it writes a
//! request-only record, which becomes the new carrier.
//!
//! Records have no timestamp. To forget old requests, a caller periodically notes the slot's newest
//! lsn, and makes it the *request floor* an hour later. The table has no size limit of its own,
//! because evicting a client's entry could cause its write to be executed twice.

use std::hash::BuildHasher as _;

use crate::format::file_id::FileId;
use crate::format::record::REQUEST_RECORD_LEN;
use crate::format::record_info::Carrier;
use crate::lsn::Lsn;
use crate::rules::requests;
use crate::write::Request;
use foldhash::fast::RandomState;
use hashbrown::HashTable;

/// The newest request of a client, and the location of its carrier.
#[derive(Clone, Copy, Debug)]
struct LastRequest {
    client: u64,
    number: u64,
    lsn: Lsn,
    file: FileId,
    offset: u32,
    outcome: u8,
    /// Whether the carrier holds only the request. Such a record is live only as long as this entry
    /// exists.
    is_request_only: bool,
}

impl LastRequest {
    fn new(request: &Request, lsn: Lsn, carrier: Carrier) -> Self {
        let Request { client, number, outcome } = *request;
        let Carrier { file, offset, is_request_only } = carrier;
        Self { client, number, lsn, file, offset, outcome, is_request_only }
    }

    fn request(&self) -> Request {
        Request { client: self.client, number: self.number, outcome: self.outcome }
    }

    /// Returns the carrier's file, if the carrier dies when this entry is removed.
    fn freed_in(&self) -> Option<FileId> {
        self.is_request_only.then_some(self.file)
    }
}

/// What adding a request changed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct RequestChange {
    /// Whether the request was stored in the table.
    pub(crate) is_kept: bool,
    /// The file of the request-only record that the new request made dead.
    pub(crate) freed_in: Option<FileId>,
}

/// One slot's newest requests.
#[derive(Debug, Default)]
pub(crate) struct RequestTable {
    entries: HashTable<LastRequest>,
    /// Clients choose their ids, so the hash is seeded at random.
    hasher: RandomState,
    floor: Lsn,
    request_only_count: usize,
}

impl RequestTable {
    fn find(&self, client: u64) -> Option<&LastRequest> {
        self.entries.find(self.hasher.hash_one(client), |entry| entry.client == client)
    }

    fn find_mut(&mut self, client: u64) -> Option<&mut LastRequest> {
        self.entries.find_mut(self.hasher.hash_one(client), |entry| entry.client == client)
    }

    /// Returns the entries for which `is_wanted` holds, sorted by client.
    fn sorted(&self, is_wanted: impl Fn(&LastRequest) -> bool) -> Vec<&LastRequest> {
        let mut entries: Vec<_> = self.entries.iter().filter(|entry| is_wanted(entry)).collect();
        entries.sort_unstable_by_key(|entry| entry.client);
        entries
    }

    /// Stores the request of a published record, unless the client has a newer request or `lsn` is
    /// below the floor. `carrier` is the record's location.
    pub(crate) fn note(&mut self, request: &Request, lsn: Lsn, carrier: Carrier) -> RequestChange {
        if requests::is_forgotten(lsn, self.floor) {
            return RequestChange::default();
        }
        let new = LastRequest::new(request, lsn, carrier);
        let Some(entry) = self.find_mut(new.client) else {
            let hash_of = |entry: &LastRequest| self.hasher.hash_one(entry.client);
            self.entries.insert_unique(hash_of(&new), new, hash_of);
            self.request_only_count += usize::from(new.is_request_only);
            return RequestChange { is_kept: true, freed_in: None };
        };
        if !requests::replaces((new.lsn, new.number), (entry.lsn, entry.number)) {
            return RequestChange::default();
        }
        let old = std::mem::replace(entry, new);
        self.request_only_count += usize::from(new.is_request_only);
        self.request_only_count -= usize::from(old.is_request_only);
        RequestChange { is_kept: true, freed_in: old.freed_in() }
    }

    /// Returns the newest request of a client, and its lsn.
    pub(crate) fn get(&self, client: u64) -> Option<(Request, Lsn)> {
        let entry = self.find(client)?;
        Some((entry.request(), entry.lsn))
    }

    /// Returns all entries, sorted by client.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (Request, Lsn)> {
        self.sorted(|_| true).into_iter().map(|entry| (entry.request(), entry.lsn))
    }

    /// Returns the entries whose carriers are in a file, each with its lsn and its carrier's offset.
    pub(crate) fn carried_by(&self, file: FileId) -> impl Iterator<Item = (Request, Lsn, u64)> {
        let entries = self.sorted(|entry| entry.file == file).into_iter();
        entries.map(|entry| (entry.request(), entry.lsn, entry.offset.into()))
    }

    /// Returns whether the record at `offset` in `file` is the carrier of its client's newest
    /// request.
    pub(crate) fn is_carrier(
        &self,
        request: &Request,
        lsn: Lsn,
        file: FileId,
        offset: u32,
    ) -> bool {
        self.find(request.client).is_some_and(|entry| {
            (entry.number, entry.lsn) == (request.number, lsn)
                && (entry.file, entry.offset) == (file, offset)
        })
    }

    /// Points the entry of `request` from its carrier in one of the files `from` to `carrier`.
    /// Returns the old carrier, or `None` if the entry has changed meanwhile.
    pub(crate) fn relocate(
        &mut self,
        request: &Request,
        lsn: Lsn,
        from: &[FileId],
        carrier: Carrier,
    ) -> Option<Carrier> {
        let entry = self.find_mut(request.client).filter(|entry| {
            (entry.number, entry.lsn) == (request.number, lsn) && from.contains(&entry.file)
        })?;
        let LastRequest { file, offset, is_request_only, .. } = *entry;
        (entry.file, entry.offset, entry.is_request_only) =
            (carrier.file, carrier.offset, carrier.is_request_only);
        self.request_only_count += usize::from(carrier.is_request_only);
        self.request_only_count -= usize::from(is_request_only);
        Some(Carrier { file, offset, is_request_only })
    }

    /// Removes a client's entry. If its carrier was request-only and is now dead, returns the
    /// carrier's file.
    pub(crate) fn forget(&mut self, client: u64) -> Option<FileId> {
        let hash = self.hasher.hash_one(client);
        let (gone, _) =
            self.entries.find_entry(hash, |entry| entry.client == client).ok()?.remove();
        self.request_only_count -= usize::from(gone.is_request_only);
        gone.freed_in()
    }

    pub(crate) fn floor(&self) -> Lsn {
        self.floor
    }

    /// Raises the floor, and removes the entries below it. Returns the file of each request-only
    /// record that is now dead.
    pub(crate) fn raise_floor(&mut self, floor: Lsn) -> Vec<FileId> {
        self.floor = self.floor.max(floor);
        let (floor, mut freed_in) = (self.floor, Vec::new());
        self.entries.retain(|entry| {
            let is_kept = entry.lsn >= floor;
            if !is_kept {
                freed_in.extend(entry.freed_in());
            }
            is_kept
        });
        self.request_only_count -= freed_in.len();
        freed_in
    }

    /// Returns the file of each request-only record that an entry points to.
    pub(crate) fn request_only_files(&self) -> impl Iterator<Item = FileId> {
        self.entries.iter().filter_map(LastRequest::freed_in)
    }

    pub(crate) fn count(&self) -> usize {
        self.entries.len()
    }

    /// Returns the bytes of the request-only records that entries point to.
    pub(crate) fn record_len(&self) -> u64 {
        (self.request_only_count * REQUEST_RECORD_LEN) as u64
    }

    /// Frees the memory of removed entries, if more is unused than normal growth would leave.
    pub(crate) fn trim(&mut self) {
        if self.entries.capacity() > 4 * self.entries.len() {
            self.entries.shrink_to_fit(|entry| self.hasher.hash_one(entry.client));
        }
    }

    pub(crate) fn memory_len(&self) -> usize {
        self.entries.allocation_size()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(client: u64, number: u64) -> Request {
        Request { client, number, outcome: 1 }
    }

    fn carrier(file: u32, is_request_only: bool) -> Carrier {
        Carrier { file: FileId(file), offset: 32, is_request_only }
    }

    #[test]
    fn an_entry_takes_forty_bytes() {
        assert_eq!(size_of::<LastRequest>(), 40);
    }

    #[test]
    fn the_request_with_the_highest_lsn_wins_in_any_order_of_arrival_r24() {
        for lsns in [[1, 2, 3], [3, 2, 1], [2, 3, 1], [3, 3, 1]] {
            let mut requests = RequestTable::default();
            for lsn in lsns {
                // The newest request gets the lowest number. It must still replace the others, as
                // it would replace a write that never finished.
                requests.note(&request(7, 3 - lsn), Lsn(lsn), carrier(1, false));
            }
            assert_eq!(requests.get(7), Some((request(7, 0), Lsn(3))));
        }
        let mut requests = RequestTable::default();
        requests.note(&request(7, 3), Lsn(30), carrier(1, false));
        requests.note(&request(7, 3), Lsn(40), carrier(1, false));
        assert_eq!(requests.get(7), Some((request(7, 3), Lsn(40))), "proposed again");
    }

    #[test]
    fn requests_below_the_floor_are_removed_and_not_stored_again() {
        let mut requests = RequestTable::default();
        requests.note(&request(1, 1), Lsn(9), carrier(3, true));
        requests.note(&request(2, 1), Lsn(10), carrier(3, true));
        assert_eq!(requests.raise_floor(Lsn(10)), [FileId(3)]);
        assert_eq!(
            requests.note(&request(1, 1), Lsn(9), carrier(3, true)),
            RequestChange::default()
        );
        assert_eq!(requests.raise_floor(Lsn(5)), []);
        assert_eq!(requests.floor(), Lsn(10));
        let left: Vec<_> = requests.iter().collect();
        assert_eq!(left, [(request(2, 1), Lsn(10))]);
        assert_eq!(requests.forget(2), Some(FileId(3)));
        assert_eq!(requests.forget(2), None);
        assert_eq!((requests.count(), requests.record_len()), (0, 0));
    }

    #[test]
    fn a_carrier_is_identified_by_its_location_and_moves_with_a_merge() {
        let mut requests = RequestTable::default();
        requests.note(&request(1, 4), Lsn(9), carrier(3, false));
        assert!(requests.is_carrier(&request(1, 4), Lsn(9), FileId(3), 32));
        assert!(!requests.is_carrier(&request(1, 4), Lsn(9), FileId(3), 33));
        assert!(!requests.is_carrier(&request(1, 3), Lsn(9), FileId(3), 32));
        let moved = requests.relocate(&request(1, 4), Lsn(9), &[FileId(3)], carrier(5, true));
        assert_eq!(moved, Some(carrier(3, false)));
        assert_eq!(requests.relocate(&request(1, 4), Lsn(9), &[FileId(3)], carrier(6, true)), None);
        assert_eq!(requests.request_only_files().collect::<Vec<_>>(), [FileId(5)]);
    }
}
