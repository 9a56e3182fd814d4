//! A growable array that maps small ids, such as document ids, to values.

/// The number of values in one block. A column grows by blocks, so it never holds twice the memory
/// that it needs, and never copies much.
const BLOCK_LEN: usize = 1024;

/// A value for each id. Ids that were never set have the default value.
#[derive(Debug, Default)]
pub(super) struct Column<T> {
    blocks: Vec<Vec<T>>,
    /// One more than the highest id that was set.
    next_id: u32,
}

impl<T: Default> Column<T> {
    #[inline]
    pub(super) fn get(&self, id: u32) -> Option<&T> {
        let index = id as usize;
        self.blocks.get(index / BLOCK_LEN)?.get(index % BLOCK_LEN)
    }

    #[inline]
    pub(super) fn get_mut(&mut self, id: u32) -> Option<&mut T> {
        let index = id as usize;
        self.blocks.get_mut(index / BLOCK_LEN)?.get_mut(index % BLOCK_LEN)
    }

    pub(super) fn set(&mut self, id: u32, value: T) {
        while self.next_id <= id {
            match self.blocks.last_mut() {
                Some(block) if block.len() < BLOCK_LEN => block.push(T::default()),
                _ => self.blocks.push(vec![T::default()]),
            }
            self.next_id += 1;
        }
        if let Some(place) = self.get_mut(id) {
            *place = value;
        }
    }

    /// Returns a value, and leaves the default in its place.
    pub(super) fn take(&mut self, id: u32) -> T {
        self.get_mut(id).map(std::mem::take).unwrap_or_default()
    }

    pub(super) fn next_id(&self) -> u32 {
        self.next_id
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (u32, &T)> {
        (0..).zip(self.blocks.iter().flatten())
    }

    /// Returns the column's own bytes, without those that its values point to.
    pub(super) fn memory_len(&self) -> usize {
        self.next_id as usize * size_of::<T>()
    }
}
