//! Lists a table's entries in the order of their scan hashes, at most one part at a time.

use super::layout::{Placed, read_entry};
use super::{ScanHash, Table};
use crate::keydir::entry::Entry;
use crate::lsn::Lsn;
use crate::reserved::Space;

impl Table {
    /// Returns the start of the part after that of a scan hash.
    pub(crate) fn after(&self, at: ScanHash) -> Option<ScanHash> {
        self.parts.after(at)
    }

    /// Returns the entries of one part from a scan hash on, with their places. A walk is in the
    /// middle of a part if parts were joined meanwhile.
    pub(super) fn placed_from(&self, from: ScanHash) -> impl Iterator<Item = (usize, Placed<'_>)> {
        let is_start = self.parts.is_start(from);
        let entries = self.parts.at(from).entries(&self.clearings);
        entries.filter(move |(_, placed)| is_start || ScanHash::of(placed.key) >= from)
    }

    /// Returns the keys and entries of one part from a scan hash on.
    pub(crate) fn entries(&self, from: ScanHash) -> impl Iterator<Item = (&[u8], Entry)> {
        self.placed_from(from).map(|(_, placed)| (placed.key, placed.entry))
    }

    /// Returns the key, lsn and deadline of each value that has a deadline, in one part from a scan
    /// hash on.
    pub(crate) fn expiring(&self, from: ScanHash) -> impl Iterator<Item = (&[u8], Lsn, u64)> {
        let expiring = self.placed_from(from).filter(|(_, placed)| placed.entry.has_expiry);
        expiring.filter_map(|(_, it)| Some((it.key, it.entry.lsn, it.lives_until_ms()?)))
    }

    /// Returns all entries that files count as live, cleared ones too.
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

    /// Gives `visit` about `count` wanted entries of one part: those with the lowest scan hashes from
    /// `from` on. `is_wanted` also gets the time at which an entry's value expires. Returns where the
    /// next page begins, unless the table ends.
    pub(crate) fn page(
        &self,
        from: ScanHash,
        count: usize,
        is_wanted: impl Fn(&[u8], &Entry, Option<u64>) -> bool,
        mut visit: impl FnMut(&[u8], &Entry),
    ) -> Option<ScanHash> {
        let part = self.parts.at(from);
        let entries = part.entries(&self.clearings);
        let wanted = entries.filter(|(_, it)| is_wanted(it.key, &it.entry, it.lives_until_ms()));
        if part.index.len() <= count && self.parts.is_start(from) {
            wanted.for_each(|(_, placed)| visit(placed.key, &placed.entry));
            return self.after(from);
        }

        // Only a cursor from before a split or from another copy points into so small a part.
        if part.index.len() <= count && mutant!("a scan that skips the rest of a part") {
            return self.after(from);
        }
        let hashed = wanted.map(|(at, placed)| (ScanHash::of(placed.key), at));
        let mut page: Vec<(ScanHash, usize)> = hashed.filter(|(hash, _)| *hash >= from).collect();
        let next = keep_lowest(&mut page, count.max(1));
        page.sort_unstable_by_key(|(_, at)| *at);
        for placed in page.iter().filter_map(|(_, at)| read_entry(&part.arena, *at)) {
            visit(placed.key, &placed.entry);
        }
        next.or_else(|| self.after(from))
    }
}

/// Keeps the `count` lowest scan hashes, and all that equal the last. Returns a cursor before the
/// others, if there are any.
fn keep_lowest(page: &mut Vec<(ScanHash, usize)>, count: usize) -> Option<ScanHash> {
    if page.len() <= count {
        return None;
    }
    let (_, &mut (last, _), later) = page.select_nth_unstable(count - 1);
    let end = later.iter().map(|(hash, _)| *hash).filter(|hash| *hash > last).min()?;
    page.retain(|(hash, _)| *hash <= last);
    // A cursor must not show the hash of a key that its user may not read, so it is as round as
    // possible.
    let spare_bits = (last.0 ^ end.0).ilog2();
    Some(ScanHash(end.0 >> spare_bits << spare_bits))
}
