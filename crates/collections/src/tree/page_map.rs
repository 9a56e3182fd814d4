//! A map keyed by page number that is fast for a few pages. Most commands use only the pages of one
//! to three paths. For so few, creating and dropping a hash table would cost more than searching.

use foldhash::HashMap;

/// Up to this many pages are searched linearly.
const LISTED_COUNT_MAX: usize = 16;

/// A map from page numbers to values of type `T`.
pub(super) struct PageMap<T> {
    /// The entries while they are few. The list is empty while `table` exists, but keeps its
    /// memory.
    list: Vec<(u64, T)>,
    table: Option<HashMap<u64, T>>,
}

impl<T> Default for PageMap<T> {
    fn default() -> Self {
        Self { list: Vec::new(), table: None }
    }
}

impl<T> PageMap<T> {
    #[inline]
    pub(super) fn get(&self, page: u64) -> Option<&T> {
        match &self.table {
            None => self.list.iter().find(|it| it.0 == page).map(|(_, value)| value),
            Some(table) => table.get(&page),
        }
    }

    #[inline]
    pub(super) fn get_mut(&mut self, page: u64) -> Option<&mut T> {
        match &mut self.table {
            None => self.list.iter_mut().find(|it| it.0 == page).map(|(_, value)| value),
            Some(table) => table.get_mut(&page),
        }
    }

    /// Adds a page that is not in the map yet.
    #[inline]
    pub(super) fn add(&mut self, page: u64, value: T) {
        if self.table.is_none() && self.list.len() < LISTED_COUNT_MAX {
            self.list.push((page, value));
        } else {
            self.add_to_table(page, value);
        }
    }

    #[inline(never)]
    fn add_to_table(&mut self, page: u64, value: T) {
        self.table.get_or_insert_with(|| self.list.drain(..).collect()).insert(page, value);
    }

    #[inline]
    pub(super) fn remove(&mut self, page: u64) -> Option<T> {
        let Some(table) = &mut self.table else {
            let index = self.list.iter().position(|it| it.0 == page)?;
            return Some(self.list.swap_remove(index).1);
        };
        table.remove(&page)
    }

    /// Returns the values, in no particular order.
    pub(super) fn values(&self) -> impl Iterator<Item = &T> {
        self.list.iter().map(|(_, value)| value).chain(self.table.iter().flat_map(|it| it.values()))
    }

    /// Removes the pages whose values are not wanted.
    #[inline]
    pub(super) fn retain(&mut self, is_wanted: impl Fn(&T) -> bool) {
        match &mut self.table {
            None => self.list.retain(|(_, value)| is_wanted(value)),
            Some(table) => table.retain(|_, value| is_wanted(value)),
        }
    }

    /// Takes all pages out, in the order of their numbers.
    #[inline]
    pub(super) fn drain(&mut self) -> impl Iterator<Item = (u64, T)> {
        if let Some(table) = self.table.take() {
            self.list.extend(table);
        }
        self.list.sort_unstable_by_key(|(page, _)| *page);
        self.list.drain(..)
    }

    /// Removes all pages, and frees all memory except the capacity for a short list.
    #[inline]
    pub(super) fn clear(&mut self) {
        self.list.clear();
        self.list.shrink_to(LISTED_COUNT_MAX);
        self.table = None;
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn a_page_map_behaves_like_a_map_below_and_above_its_threshold() {
        let mut rng = fastrand::Rng::with_seed(1);
        for page_count in [LISTED_COUNT_MAX, LISTED_COUNT_MAX + 1] {
            let mut map = PageMap::default();
            let mut model = BTreeMap::new();
            for value in 0..1000 {
                let page = rng.u64(..page_count as u64);
                assert_eq!(map.get(page), model.get(&page));
                if value % 20 == 0 {
                    assert_eq!(map.remove(page), model.remove(&page));
                } else if let Some(old) = map.get_mut(page) {
                    assert_eq!(Some(std::mem::replace(old, value)), model.insert(page, value));
                } else {
                    map.add(page, value);
                    model.insert(page, value);
                }
            }
            assert_eq!(map.table.is_some(), page_count > LISTED_COUNT_MAX);
            map.retain(|value| value % 2 == 0);
            model.retain(|_, value| *value % 2 == 0);
            assert_eq!(map.values().count(), model.len());
            assert!(map.drain().eq(model));
        }
    }
}
