//! Estimates which databases and collections take the space. A page's name does not show which key
//! owns it, so the sweeper, which visits every collection, collects these sizes.
//!
//! A collection's size is an estimate: its number of pages times the mean page size of its slot.

use record_names::STORED_DATABASE_COUNT;

/// How many of each database's largest collections are kept.
pub const LARGEST_COUNT_MAX: usize = 10;

/// A collection or a large string.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LargeKey {
    /// The key, without its database.
    pub key: Vec<u8>,
    /// The approximate size of the key's pages in bytes.
    pub len: u64,
}

/// The pages of one database in the slots that this server leads.
#[derive(Clone, Debug, Default)]
struct DatabasePages {
    len: u64,
    /// The largest collections, in descending order of size.
    largest: Vec<LargeKey>,
}

/// The pages of all stored databases, as of one round of the sweeper.
#[derive(Debug)]
pub(crate) struct PageSizes(Vec<DatabasePages>);

impl Default for PageSizes {
    fn default() -> Self {
        Self(vec![DatabasePages::default(); STORED_DATABASE_COUNT.into()])
    }
}

impl PageSizes {
    /// Notes that the pages of the collection with this [name](record_names) have `len` bytes.
    pub(super) fn note(&mut self, name: &[u8], len: u64) {
        let Some((database, key)) = record_names::key_in(name) else { return };
        let Some(pages) = self.0.get_mut(usize::from(database)) else { return };
        pages.len += len;
        let index = pages.largest.partition_point(|known| known.len >= len);
        if index < LARGEST_COUNT_MAX {
            pages.largest.insert(index, LargeKey { key: key.to_vec(), len });
            pages.largest.truncate(LARGEST_COUNT_MAX);
        }
    }

    /// Returns the approximate size in bytes of each database's pages.
    pub(crate) fn lens(&self) -> Vec<u64> {
        self.0.iter().map(|pages| pages.len).collect()
    }

    /// Returns a database's largest collections, the largest first.
    pub(crate) fn largest_in(&self, database: u8) -> &[LargeKey] {
        self.0.get(usize::from(database)).map_or(&[], |pages| &pages.largest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_database_keeps_its_ten_largest_collections_and_its_total_size() {
        let mut sizes = PageSizes::default();
        for len in [5, 1, 11, 9, 2, 7, 3, 10, 8, 4, 6] {
            sizes.note(&record_names::of_key(3, len.to_string().as_bytes()), len);
        }
        sizes.note(b"other", 99);
        let lens: Vec<_> = sizes.largest_in(3).iter().map(|large| large.len).collect();
        assert_eq!(lens, [11, 10, 9, 8, 7, 6, 5, 4, 3, 2]);
        assert_eq!(sizes.largest_in(3)[0].key, b"11");
        assert_eq!(sizes.lens()[..4], [99, 0, 0, 66]);
    }
}
