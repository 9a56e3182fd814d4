//! Estimates how many bytes a key counts toward a limit in Ringcask. This file does no I/O.
//!
//! Redis packs small collections tightly. In Ringcask each element is an entry of a tree, with
//! lengths and an order, and the tree's pages are records. So the number of elements matters as
//! much as their size. The crate `collections` defines the layouts from which these constants
//! derive.

use std::ops::AddAssign;

use super::source_facts::scale;
use crate::connections::routes::Route;
use crate::keys::entry::Found;
use crate::keys::piece::{Part, Row, len_of};

/// The size of a record besides its name and its value.
const RECORD_OVERHEAD_LEN: u64 = 28;

/// The length of the prefix before the key in a record's name. Keys of the shared database 0 have
/// none.
const NAME_PREFIX_LEN: u64 = 14;

/// The size of a collection's head besides its elements. A stream's head is larger, because it
/// holds the last ids too.
const HEAD_LEN: u64 = 36;
const STREAM_HEAD_LEN: u64 = 70;

/// Elements of up to this total size are stored inline in the head.
const INLINE_LEN_MAX: u64 = 1024;

/// The average size of the entries in a page.
const PAGE_FILL_LEN: u64 = 800;

/// The length of a page's name. `PAGE_OVERHEAD_LEN` is a page's total size besides its entries.
pub(super) const PAGE_NAME_LEN: u64 = 31;
const PAGE_OVERHEAD_LEN: u64 = 66;

/// The number and total size of the entries that elements take in a collection's trees.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Entries {
    count: u64,
    len: u64,
}

impl Entries {
    pub(super) fn of(part: Part, rows: &[Row]) -> Self {
        let mut entries = Self::default();
        rows.iter().for_each(|row| entries += Self::of_row(part, row));
        entries
    }

    /// Estimates the entries of one element of which only the size is known.
    pub(super) fn of_size(part: Part, len: u64) -> Self {
        let empty = Self::of_row(part, &Row::new());
        Self { len: empty.len.saturating_add(len.saturating_mul(empty.count)), ..empty }
    }

    fn of_row(part: Part, row: &Row) -> Self {
        let word_len = |index: usize| row.get(index).map_or(0, Vec::len);
        let (count, len) = match part {
            Part::String | Part::Document => (0, len_of(row)),
            Part::List => (1, word_len(0) + 2),
            Part::Set => (1, word_len(0) + 10),
            // A field's expiry time is indexed both by field and by time.
            Part::Hash if row.len() > 2 => (3, 3 * word_len(0) + word_len(1) + 38),
            Part::Hash => (1, len_of(row) + 8),
            // A member is indexed both by name and by score.
            Part::SortedSet => (2, 2 * word_len(0) + 30),
            // The id takes 16 bytes whatever its text, and each entry repeats the names of its fields.
            Part::Stream => (1, len_of(row) - word_len(0) + row.len() + 17),
            // A pending entry is indexed both by group and by consumer.
            Part::Pending => (2, 2 * (word_len(0) + word_len(2)) + 51),
            Part::Groups | Part::Consumers => (1, len_of(row) + 24),
            Part::LastId => (0, 0),
        };
        Self { count, len: len as u64 }
    }

    /// Scales the entries of `sample_count` elements up to `element_count` elements.
    pub(super) fn scaled(self, element_count: u64, sample_count: u64) -> Self {
        Self {
            count: scale(self.count, element_count, sample_count),
            len: scale(self.len, element_count, sample_count),
        }
    }

    pub(super) fn page_count(self) -> u64 {
        if self.len <= INLINE_LEN_MAX { 0 } else { self.count.min(self.len / PAGE_FILL_LEN) }
    }

    /// Returns the size of the entries, including the overhead of their pages.
    pub(super) fn stored_len(self) -> u64 {
        self.len.saturating_add(self.page_count().saturating_mul(PAGE_OVERHEAD_LEN))
    }
}

impl AddAssign for Entries {
    fn add_assign(&mut self, other: Self) {
        self.count = self.count.saturating_add(other.count);
        self.len = self.len.saturating_add(other.len);
    }
}

/// Returns the size of a key's own record, besides the key and the value.
pub(super) fn record_overhead_len(route: &Route) -> u64 {
    let is_own_name = route.scope.stored(route.database) == Some(0);
    RECORD_OVERHEAD_LEN + if is_own_name { 0 } else { NAME_PREFIX_LEN }
}

/// Returns the size of the head of a key that has this part.
pub(super) fn head_len(part: Part) -> u64 {
    match part {
        Part::String => 0,
        Part::Document => record_names::document::HEAD_LEN as u64,
        Part::Hash | Part::List | Part::Set | Part::SortedSet => HEAD_LEN,
        _ => STREAM_HEAD_LEN,
    }
}

/// Returns how many bytes an entry or a piece adds to the database that `route` leads to.
pub(super) fn len_of_found(found: &Found, route: &Route) -> u64 {
    match found {
        Found::Entry(entry) => {
            record_overhead_len(route) + (entry.key.len() + entry.value.len()) as u64
        }
        Found::Piece(piece) => {
            let mut len = Entries::of(piece.part, &piece.rows).stored_len();
            if piece.number == 1 {
                len += record_overhead_len(route) + piece.key.len() as u64 + head_len(piece.part);
            }
            len
        }
        _ => 0,
    }
}
