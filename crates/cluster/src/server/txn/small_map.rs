//! An ordered map that needs no allocation for a single entry.
//!
//! This matters because a transaction over a thousand slots has one holder and one key in nearly
//! all of them. A `BTreeMap` would allocate a node for eleven entries each time.

use std::borrow::Borrow;
use std::collections::BTreeMap;

/// A map with the methods of a [`BTreeMap`]. At least one of `single` and `tree` is always empty.
#[derive(Debug)]
pub(super) struct SmallMap<K, V> {
    single: Option<(K, V)>,
    tree: BTreeMap<K, V>,
}

impl<K, V> Default for SmallMap<K, V> {
    fn default() -> Self {
        Self { single: None, tree: BTreeMap::new() }
    }
}

impl<K: Ord, V> SmallMap<K, V> {
    pub(super) fn len(&self) -> usize {
        usize::from(self.single.is_some()) + self.tree.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub(super) fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        match &self.single {
            Some((own, value)) if own.borrow() == key => Some(value),
            _ => self.tree.get(key),
        }
    }

    pub(super) fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.get(key).is_some()
    }

    pub(super) fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        match &mut self.single {
            Some((own, value)) if own == key => Some(value),
            _ => self.tree.get_mut(key),
        }
    }

    /// Moves the single entry to the tree, unless it has this key.
    fn make_room_for(&mut self, key: &K) {
        self.tree.extend(self.single.take_if(|(own, _)| own != key));
    }

    pub(super) fn get_or_insert_with(&mut self, key: K, make: impl FnOnce() -> V) -> &mut V {
        self.make_room_for(&key);
        if !self.tree.is_empty() {
            return self.tree.entry(key).or_insert_with(make);
        }
        let (_, value) = self.single.get_or_insert_with(|| (key, make()));
        value
    }

    pub(super) fn insert(&mut self, key: K, value: V) -> Option<V> {
        self.make_room_for(&key);
        if !self.tree.is_empty() {
            return self.tree.insert(key, value);
        }
        self.single.replace((key, value)).map(|(_, old)| old)
    }

    pub(super) fn remove(&mut self, key: &K) -> Option<V> {
        match self.single.take_if(|(own, _)| own == key) {
            Some((_, value)) => Some(value),
            None => self.tree.remove(key),
        }
    }

    pub(super) fn retain(&mut self, mut is_kept: impl FnMut(&K, &mut V) -> bool) {
        self.single.take_if(|(key, value)| !is_kept(key, value));
        self.tree.retain(is_kept);
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        self.single.iter().map(|(key, value)| (key, value)).chain(&self.tree)
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = &K> {
        self.iter().map(|(key, _)| key)
    }

    pub(super) fn values(&self) -> impl Iterator<Item = &V> {
        self.iter().map(|(_, value)| value)
    }

    pub(super) fn values_mut(&mut self) -> impl Iterator<Item = &mut V> {
        self.single.iter_mut().map(|(_, value)| value).chain(self.tree.values_mut())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_small_map_behaves_like_a_btree_map_with_zero_one_and_several_entries() {
        let mut rng = fastrand::Rng::with_seed(1);
        let mut map = SmallMap::default();
        let mut model = BTreeMap::new();
        for value in 0..2000 {
            let key = rng.u8(..3);
            match rng.u8(..4) {
                0 => assert_eq!(map.insert(key, value), model.insert(key, value)),
                1 => assert_eq!(
                    map.get_or_insert_with(key, || value),
                    model.entry(key).or_insert(value)
                ),
                2 => assert_eq!(map.remove(&key), model.remove(&key)),
                _ => {
                    map.retain(|other, _| *other == key);
                    model.retain(|other, _| *other == key);
                }
            }
            assert!(map.iter().eq(&model));
            assert!(map.values_mut().eq(model.values_mut()));
            assert_eq!((map.len(), map.get(&1)), (model.len(), model.get(&1)));
            assert_eq!(map.get_mut(&2), model.get_mut(&2));
        }
    }
}
