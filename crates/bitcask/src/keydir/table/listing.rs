//! Lists a table's entries for scans. A table is divided into parts by its keys' *scan hashes*,
//! which also serve as cursors. Each call lists at most one part.

use super::layout::{Placed, read_entry};
use super::scan_order::ScanOrder;
use super::{ScanHash, Table};
use crate::keydir::entry::Entry;
use crate::lsn::Lsn;
use crate::reserved::Space;

impl Table {
    /// Returns the first scan hash of the part after the one that contains `at`.
    pub(crate) fn after(&self, at: ScanHash) -> Option<ScanHash> {
        self.parts.after(at)
    }

    /// Returns the entries of one part from the scan hash `from` on, with their arena offsets.
    /// `from` can be in the middle of a part if parts were joined during a walk.
    pub(super) fn placed_from(&self, from: ScanHash) -> impl Iterator<Item = (usize, Placed<'_>)> {
        let is_start = self.parts.is_start(from);
        let entries = self.parts.at(from).entries(&self.clearings);
        entries.filter(move |(_, placed)| is_start || ScanHash::of(placed.key) >= from)
    }

    /// Returns the keys and entries of one part from a scan hash on.
    pub(crate) fn entries(&self, from: ScanHash) -> impl Iterator<Item = (&[u8], Entry)> {
        self.placed_from(from).map(|(_, placed)| (placed.key, placed.entry))
    }

    /// Returns the key, lsn and expiry time of each expiring value in one part, from the scan hash
    /// `from` on.
    pub(crate) fn expiring(&self, from: ScanHash) -> impl Iterator<Item = (&[u8], Lsn, u64)> {
        let expiring = self.placed_from(from).filter(|(_, placed)| placed.entry.has_expiry);
        expiring.filter_map(|(_, it)| Some((it.key, it.entry.lsn, it.lives_until_ms()?)))
    }

    /// Returns all entries whose records the data files count as live, including those of cleared
    /// databases.
    pub(crate) fn all_stored(&self) -> impl Iterator<Item = Entry> {
        self.parts.all().iter().flat_map(|part| part.stored().map(|(_, placed)| placed.entry))
    }

    /// Returns whether a part has values of a database, expired or not.
    pub(crate) fn has_values(&self, at: ScanHash, database: u8) -> bool {
        self.parts.at(at).databases.value_count(database) > 0
    }

    /// Returns a database's keys that have a value, in one part from a scan hash on. Each comes with
    /// the time at which it expires, or `u64::MAX`.
    pub(crate) fn lives(&self, from: ScanHash, database: u8) -> impl Iterator<Item = (&[u8], u64)> {
        let entries = self.placed_from(from).map(|(_, placed)| placed);
        let own = entries.filter(move |placed| placed.entry.space == Space::Database(database));
        own.filter_map(|placed| Some((placed.key, placed.lives_until_ms()?)))
            .take(self.parts.at(from).databases.value_count(database))
    }

    /// Lists one page of a scan: calls `visit` for about `count` wanted entries of one part, those
    /// with the lowest scan hashes from `from` on. `is_wanted` also receives the entry's expiry
    /// time. Returns the cursor of the next page, or `None` at the table's end.
    pub(crate) fn page(
        &mut self,
        from: ScanHash,
        count: usize,
        is_wanted: impl Fn(&[u8], &Entry, Option<u64>) -> bool,
        mut visit: impl FnMut(&[u8], &Entry),
    ) -> Option<ScanHash> {
        let is_wanted = |it: &Placed<'_>| is_wanted(it.key, &it.entry, it.lives_until_ms());
        let is_small = self.parts.at(from).index.len() <= count;
        if is_small && self.parts.is_start(from) {
            let entries = self.placed_from(from).map(|(_, placed)| placed);
            entries.filter(is_wanted).for_each(|placed| visit(placed.key, &placed.entry));
            return self.after(from);
        }

        // Here a small part is listed from its middle. That happens only with a cursor from before
        // a split, or from another copy of the slot.
        if is_small && mutant!("a scan that skips the rest of a part") {
            return self.after(from);
        }
        let part = self.parts.at_mut(from);
        part.scan_order.update(&part.arena);
        let is_listed = |placed: Placed<'_>| {
            !placed.is_vacant
                && !part.is_cleared(&placed.entry, &self.clearings)
                && is_wanted(&placed)
        };
        let places = part.scan_order.places_from(from);
        let wanted = places.filter(|(_, at)| read_entry(&part.arena, *at).is_some_and(is_listed));
        let (mut page, next) = take_page(wanted, count);
        page.sort_unstable();
        for placed in page.iter().filter_map(|at| read_entry(&part.arena, *at)) {
            visit(placed.key, &placed.entry);
        }
        if next.is_none() {
            part.scan_order = ScanOrder::default();
        }
        next.or_else(|| self.after(from))
    }
}

/// Returns the first `count` of `places`, which are sorted by scan hash, plus any with the same
/// hash as the last. If more remain, also returns a cursor that precedes them.
fn take_page(
    places: impl Iterator<Item = (ScanHash, usize)>,
    count: usize,
) -> (Vec<usize>, Option<ScanHash>) {
    let mut page = Vec::new();
    let mut last = ScanHash::FIRST;
    for (hash, at) in places {
        if page.len() >= count.max(1) && hash > last {
            // A cursor must not reveal the hash of a key that its user may not read, so zero as
            // many of its low bits as possible.
            let spare_bits = (last.0 ^ hash.0).ilog2();
            return (page, Some(ScanHash(hash.0 >> spare_bits << spare_bits)));
        }
        page.push(at);
        last = hash;
    }
    (page, None)
}
