//! An iterator over all entries.
//!
//! The iterator holds one page in memory. The first page is small, because the length of the values
//! is not known yet. Each later page is sized to reach [`PAGE_LEN_GOAL`], assuming the mean entry
//! length of the page before.

use std::iter::FusedIterator;

use protocol::SCAN_COUNT_MAX;

use crate::{Client, Cursor, Error, Page};

/// The target size of a page in bytes, large enough that round trips hardly matter.
const PAGE_LEN_GOAL: usize = 1024 * 1024;

/// The number of entries in the first page. They fit into memory even if all have the longest
/// value.
const PAGE_COUNT_FIRST: u32 = 16;

/// The factor by which a page's entry count may grow. Limited because short values may be followed
/// by long ones.
const PAGE_GROWTH_MAX: u32 = 4;

/// An iterator over the entries of a server or a cluster. See [`Client::entries`].
#[derive(Debug)]
pub struct Entries<'c> {
    client: &'c mut Client,
    page: std::vec::IntoIter<(Vec<u8>, Vec<u8>)>,
    /// Where the next page begins.
    cursor: Option<Cursor>,
    /// How many entries the next page should have.
    page_count: u32,
    has_ended: bool,
}

impl Client {
    /// Returns an iterator over all entries, as pairs of key and value, in no particular order.
    ///
    /// ```no_run
    /// # fn example(client: &mut client::Client) -> Result<(), client::Error> {
    /// let mut value_len_total = 0;
    /// for entry in client.entries() {
    ///     let (_key, value) = entry?;
    ///     value_len_total += value.len();
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// The iterator ends after the first error. It is not a snapshot: it returns every entry that exists from the beginning to the
    /// end, and may return one twice if servers join, leave or fail meanwhile. To stop and continue later, use
    /// [`scan`](Self::scan).
    pub fn entries(&mut self) -> Entries<'_> {
        Entries {
            client: self,
            page: Vec::new().into_iter(),
            cursor: None,
            page_count: PAGE_COUNT_FIRST,
            has_ended: false,
        }
    }
}

impl Entries<'_> {
    fn read_page(&mut self) -> Result<(), Error> {
        let page = self.client.scan(self.cursor.as_ref(), self.page_count)?;
        self.page_count = next_page_count(self.page_count, &page);
        self.has_ended = page.next.is_none();
        self.cursor = page.next;
        self.page = page.entries.into_iter();
        Ok(())
    }
}

impl Iterator for Entries<'_> {
    type Item = Result<(Vec<u8>, Vec<u8>), Error>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some(entry) = self.page.next() {
                return Some(Ok(entry));
            }
            if self.has_ended {
                return None;
            }
            if let Err(error) = self.read_page() {
                self.has_ended = true;
                return Some(Err(error));
            }
        }
    }
}

impl FusedIterator for Entries<'_> {}

/// Returns how many entries the page after `page` should have.
fn next_page_count(page_count: u32, page: &Page) -> u32 {
    let len: usize = page.entries.iter().map(|(key, value)| key.len() + value.len()).sum();
    let Some(mean_len) = len.checked_div(page.entries.len()) else { return page_count };
    let goal = u32::try_from(PAGE_LEN_GOAL / mean_len.max(1)).unwrap_or(u32::MAX);
    goal.min(page_count.saturating_mul(PAGE_GROWTH_MAX)).clamp(1, SCAN_COUNT_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_grow_step_by_step_and_shrink_at_once() {
        let page = |count: usize, value_len: usize| Page {
            entries: vec![(vec![b'k'], vec![b'v'; value_len]); count],
            next: None,
        };
        for (page_count, page, next) in [
            (16, page(16, 9), 64),
            (10_000, page(10, 9), SCAN_COUNT_MAX),
            (10_000, page(2, PAGE_LEN_GOAL), 1),
            (64, page(0, 0), 64),
        ] {
            assert_eq!(next_page_count(page_count, &page), next);
        }
    }
}
