//! A set of slots, in order, with one bit for each slot. Adding a slot is very cheap.
//!
//! ```text
//! words:  [ …0010 ][ …0000 ][ …1001 ] …        64 slots each
//!             ▲ nothing below `first` is set
//! ```

use crate::types::SlotId;

/// The words of a set, with a bit for each possible slot.
const WORD_COUNT: usize = hashring::SLOT_COUNT as usize / WORD_LEN;

/// The slots in one word.
const WORD_LEN: usize = u64::BITS as usize;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct SlotSet {
    words: Box<[u64; WORD_COUNT]>,
    /// All words below this one are empty.
    first: usize,
}

impl Default for SlotSet {
    fn default() -> Self {
        Self { words: Box::new([0; WORD_COUNT]), first: WORD_COUNT }
    }
}

impl SlotSet {
    pub(super) fn insert(&mut self, slot: SlotId) {
        let index = usize::from(slot.index());
        if let Some(word) = self.words.get_mut(index / WORD_LEN) {
            *word |= 1 << (index % WORD_LEN);
            self.first = self.first.min(index / WORD_LEN);
        }
    }

    pub(super) fn contains(&self, slot: SlotId) -> bool {
        let index = usize::from(slot.index());
        self.words.get(index / WORD_LEN).is_some_and(|word| word >> (index % WORD_LEN) & 1 == 1)
    }

    pub(super) fn remove(&mut self, slot: SlotId) {
        let index = usize::from(slot.index());
        if let Some(word) = self.words.get_mut(index / WORD_LEN) {
            *word &= !(1 << (index % WORD_LEN));
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = SlotId> {
        let mut rest = self.clone();
        std::iter::from_fn(move || rest.pop_first())
    }

    /// Removes and returns the lowest slot.
    pub(super) fn pop_first(&mut self) -> Option<SlotId> {
        while let Some(word) = self.words.get_mut(self.first) {
            if *word != 0 {
                let bit = word.trailing_zeros();
                *word &= *word - 1;
                let index = self.first * WORD_LEN + bit as usize;
                return SlotId::new(u16::try_from(index).ok()?);
            }
            self.first += 1;
        }
        None
    }
}

impl Extend<SlotId> for SlotSet {
    fn extend<I: IntoIterator<Item = SlotId>>(&mut self, slots: I) {
        for slot in slots {
            self.insert(slot);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slots_come_out_once_and_in_order_whenever_they_came() {
        let slot = |index| SlotId::new(index).unwrap();
        let mut set = SlotSet::default();
        assert_eq!(set.pop_first(), None);
        let last = hashring::SLOT_COUNT - 1;
        set.extend([last, 64, 0, 63, 64, 1000].map(slot));
        assert_eq!(set.pop_first(), Some(slot(0)));
        assert_eq!(set.pop_first(), Some(slot(63)));
        set.insert(slot(5));
        let rest: Vec<u16> = std::iter::from_fn(|| set.pop_first()).map(SlotId::index).collect();
        assert_eq!(rest, [5, 64, 1000, last]);
        assert_eq!(set.pop_first(), None);
        set.extend([slot(7), slot(70)]);
        assert_eq!(set.iter().collect::<Vec<_>>(), [slot(7), slot(70)]);
        assert!(set.contains(slot(70)) && !set.contains(slot(6)));
        set.remove(slot(70));
        set.remove(slot(71));
        assert_eq!((set.pop_first(), set.pop_first()), (Some(slot(7)), None));
    }
}
