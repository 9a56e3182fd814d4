//! A compact map from database numbers to values, with entries only for the databases in use.
//!
//! Every slot has several such maps. If they were arrays up to the highest number, a single spread
//! database with number 63 would cost 32 MiB of empty entries (R120).
//!
//! A slot in which database n was cleared still keeps an array of 8 × (n + 1) bytes. That is at
//! most 2 MiB per server.

use smallvec::SmallVec;

/// Pairs of database number and value, sorted by number. A single pair needs no allocation.
#[derive(Clone, Debug, Default)]
pub(crate) struct ByDatabase<T>(SmallVec<(u8, T), 1>);

impl<T: Copy + Default> ByDatabase<T> {
    /// Builds a map from a slice that [`as_slice`](Self::as_slice) has returned.
    pub(crate) fn from_slice(values: &[(u8, T)]) -> Self {
        Self(SmallVec::from(values))
    }

    pub(crate) fn as_slice(&self) -> &[(u8, T)] {
        &self.0
    }

    /// Returns the index of a database's value, or else the index at which it belongs.
    #[inline]
    fn search(&self, database: u8) -> Result<usize, usize> {
        match self.0.first() {
            Some((first, _)) if *first == database => Ok(0),
            _ => self.0.binary_search_by_key(&database, |(number, _)| *number),
        }
    }

    /// Returns a database's value, or the default if it has none.
    #[inline]
    pub(crate) fn get(&self, database: u8) -> T {
        let found = self.search(database).ok().and_then(|index| self.0.get(index));
        found.map_or_else(T::default, |(_, value)| *value)
    }

    /// Returns a database's value, inserting the default if it has none.
    #[inline]
    pub(crate) fn get_mut(&mut self, database: u8) -> &mut T {
        let index = self.search(database).unwrap_or_else(|index| self.insert(index, database));
        let Some((_, value)) = self.0.get_mut(index) else { unreachable!("it was just added") };
        value
    }

    #[cold]
    fn insert(&mut self, index: usize, database: u8) -> usize {
        self.0.reserve_exact(1);
        self.0.insert(index, (database, T::default()));
        index
    }

    /// Removes a database's value and returns it, or the default if it had none.
    pub(crate) fn take(&mut self, database: u8) -> T {
        self.search(database).map_or_else(|_| T::default(), |index| self.0.remove(index).1)
    }

    /// Returns the bytes that the map has allocated on the heap.
    pub(crate) fn memory_len(&self) -> usize {
        if self.0.spilled() { self.0.capacity() * size_of::<(u8, T)>() } else { 0 }
    }
}

/// Returns a database's element of `sums`, which is indexed by database number. Grows `sums` if
/// necessary.
pub(super) fn sum_of<T: Clone + Default>(sums: &mut Vec<T>, database: u8) -> &mut T {
    let index = usize::from(database);
    if sums.len() <= index {
        sums.resize(index + 1, T::default());
    }
    sums.get_mut(index).unwrap_or_else(|| unreachable!("it was just added"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_databases_in_use_take_memory_r120() {
        let mut counts = ByDatabase::<u64>::default();
        *counts.get_mut(63) += 1;
        assert_eq!((counts.get(63), counts.get(0), counts.memory_len()), (1, 0, 0));
        for database in [16, 0, 63, 16, 40] {
            *counts.get_mut(database) += 1;
        }
        assert_eq!(counts.as_slice(), [(0, 1), (16, 2), (40, 1), (63, 2)]);
        assert_eq!(counts.memory_len(), 4 * size_of::<(u8, u64)>());
        assert_eq!([counts.take(16), counts.take(16), counts.get(40)], [2, 0, 1]);
    }
}
