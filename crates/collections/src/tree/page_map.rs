//! A map by page number that is quick for few pages. Most commands use the pages of one to three
//! paths, and a hash table would cost them more to set up and to drop than to search.

use foldhash::HashMap;
use smallvec::SmallVec;

/// So many pages are searched one by one.
const LISTED_COUNT_MAX: usize = 16;

/// Pages with something for each. Those of two paths need no allocation.
pub(crate) type PageList<T> = SmallVec<(u64, T), 8>;

/// Something for each of some pages.
#[derive(Default)]
pub(super) enum PageMap<T> {
    /// Unlike an empty list, this has no bytes that a move must copy.
    #[default]
    Unused,
    Listed(PageList<T>),
    Hashed(HashMap<u64, T>),
}

impl<T> PageMap<T> {
    #[inline]
    pub(super) fn get(&self, page: u64) -> Option<&T> {
        match self {
            Self::Unused => None,
            Self::Listed(list) => list.iter().find(|it| it.0 == page).map(|(_, value)| value),
            Self::Hashed(table) => table.get(&page),
        }
    }

    /// Stores a page's value, and returns the old one.
    #[inline]
    pub(super) fn insert(&mut self, page: u64, value: T) -> Option<T> {
        if let Self::Unused = self {
            *self = Self::Listed(PageList::new());
        }
        let list = match self {
            Self::Unused => unreachable!("it was just replaced"),
            Self::Listed(list) => list,
            Self::Hashed(table) => return table.insert(page, value),
        };
        if let Some((_, old)) = list.iter_mut().find(|it| it.0 == page) {
            return Some(std::mem::replace(old, value));
        }
        list.push((page, value));
        if list.len() > LISTED_COUNT_MAX {
            *self = Self::Hashed(list.drain(..).collect());
        }
        None
    }

    pub(super) fn remove(&mut self, page: u64) -> Option<T> {
        match self {
            Self::Unused => None,
            Self::Listed(list) => {
                let index = list.iter().position(|it| it.0 == page)?;
                Some(list.swap_remove(index).1)
            }
            Self::Hashed(table) => table.remove(&page),
        }
    }

    /// Takes all pages out, in no order.
    pub(super) fn take_all(&mut self) -> PageList<T> {
        match std::mem::take(self) {
            Self::Unused => PageList::new(),
            Self::Listed(list) => list,
            Self::Hashed(table) => table.into_iter().collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn it_behaves_like_a_map_on_both_sides_of_its_threshold() {
        let mut rng = fastrand::Rng::with_seed(1);
        for page_count in [LISTED_COUNT_MAX, LISTED_COUNT_MAX + 1] {
            let mut map = PageMap::default();
            let mut model = BTreeMap::new();
            for value in 0..1000 {
                let page = rng.u64(..page_count as u64);
                assert_eq!(map.get(page), model.get(&page));
                if value % 20 == 0 {
                    assert_eq!(map.remove(page), model.remove(&page));
                } else {
                    assert_eq!(map.insert(page, value), model.insert(page, value));
                }
            }
            assert_eq!(matches!(map, PageMap::Hashed(_)), page_count > LISTED_COUNT_MAX);
            assert_eq!(BTreeMap::from_iter(map.take_all()), model);
        }
    }
}
