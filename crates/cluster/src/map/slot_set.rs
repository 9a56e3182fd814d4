//! An ordered set of slots, stored as a bitmap. Adding a slot is very cheap.
//!
//! ```text
//! words:  [ …0010 ][ …0000 ][ …1001 ] …        64 slots each
//!             ▲ nothing below `first` is set
//! ```

use crate::types::SlotId;

/// How many words a set needs for one bit per possible slot.
const WORD_COUNT: usize = hashring::SLOT_COUNT as usize / WORD_LEN;

/// The slots in one word.
const WORD_LEN: usize = u64::BITS as usize;

/// A set of slots.
#[derive(Clone, Debug)]
pub struct SlotSet {
    words: [u64; WORD_COUNT],
    /// All words below this one are empty.
    first: usize,
}

impl Default for SlotSet {
    fn default() -> Self {
        Self { words: [0; WORD_COUNT], first: WORD_COUNT }
    }
}

impl PartialEq for SlotSet {
    fn eq(&self, other: &Self) -> bool {
        self.words == other.words
    }
}

impl Eq for SlotSet {}

impl SlotSet {
    /// Appends a bit for each possible slot. Slot 0 is the lowest bit of the first byte.
    pub(crate) fn put_bits(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(self.words.map(u64::to_le_bytes).as_flattened());
    }

    /// Reads a set, as `put_bits` wrote it, from the front of `input`.
    pub(crate) fn take_bits(input: &mut &[u8]) -> Option<Self> {
        let (words, _) = input.split_off(..WORD_COUNT * size_of::<u64>())?.as_chunks();
        let words: [_; WORD_COUNT] = words.try_into().ok()?;
        Some(Self { words: words.map(u64::from_le_bytes), first: 0 })
    }

    /// Returns the slots whose indexes lie in a range.
    #[must_use]
    pub fn of_range(indexes: std::ops::Range<usize>) -> Self {
        // Returns the bits of the word at `position` that stand for the slots from `index` on.
        let from = |index: usize, position: usize| {
            let skipped_count = index.saturating_sub(position * WORD_LEN);
            if skipped_count < WORD_LEN { u64::MAX << skipped_count } else { 0 }
        };
        let word = |position| from(indexes.start, position) & !from(indexes.end, position);
        Self { words: std::array::from_fn(word), first: 0 }
    }

    /// Adds a slot.
    #[inline]
    pub fn insert(&mut self, slot: SlotId) {
        let index = usize::from(slot.index());
        if let Some(word) = self.words.get_mut(index / WORD_LEN) {
            *word |= 1 << (index % WORD_LEN);
            self.first = self.first.min(index / WORD_LEN);
        }
    }

    /// Returns whether the set contains `slot`.
    #[must_use]
    #[inline]
    pub fn contains(&self, slot: SlotId) -> bool {
        let index = usize::from(slot.index());
        self.words.get(index / WORD_LEN).is_some_and(|word| word >> (index % WORD_LEN) & 1 == 1)
    }

    /// Removes a slot, if the set has it.
    #[inline]
    pub fn remove(&mut self, slot: SlotId) {
        let index = usize::from(slot.index());
        if let Some(word) = self.words.get_mut(index / WORD_LEN) {
            *word &= !(1 << (index % WORD_LEN));
        }
    }

    /// Returns the slots in order.
    pub fn iter(&self) -> impl Iterator<Item = SlotId> + Clone {
        self.iter_from_index(self.first * WORD_LEN)
    }

    /// Returns the slots in order, starting at `from`.
    pub(crate) fn iter_from(&self, from: SlotId) -> impl Iterator<Item = SlotId> {
        self.iter_from_index(from.index().into())
    }

    fn iter_from_index(&self, mut next: usize) -> impl Iterator<Item = SlotId> + Clone {
        std::iter::from_fn(move || {
            let slot = self.first_from_index(next)?;
            next = usize::from(slot.index()) + 1;
            Some(slot)
        })
    }

    fn first_from_index(&self, index: usize) -> Option<SlotId> {
        let mut position = index / WORD_LEN;
        let mut word = self.words.get(position)? & u64::MAX << (index % WORD_LEN);
        while word == 0 {
            position += 1;
            word = *self.words.get(position)?;
        }
        SlotId::new(u16::try_from(position * WORD_LEN + word.trailing_zeros() as usize).ok()?)
    }

    /// Returns the index of the first slot at or after `from` that is not in the set, or the total
    /// number of slots if there is none.
    #[must_use]
    pub fn next_gap(&self, from: SlotId) -> usize {
        let index = usize::from(from.index());
        let mut wanted = u64::MAX << (index % WORD_LEN);
        for (position, word) in self.words.iter().enumerate().skip(index / WORD_LEN) {
            let lacking = !word & wanted;
            if lacking != 0 {
                return position * WORD_LEN + lacking.trailing_zeros() as usize;
            }
            wanted = u64::MAX;
        }
        WORD_COUNT * WORD_LEN
    }

    /// Returns how many slots the set has.
    #[must_use]
    pub fn count(&self) -> u32 {
        self.words.iter().map(|word| word.count_ones()).sum()
    }

    /// Returns whether the set has no slot.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.words == [0; WORD_COUNT]
    }

    /// Adds the slots of another set.
    pub fn add_all(&mut self, other: &Self) {
        self.combine(other, |own, other| own | other);
        self.first = self.first.min(other.first);
    }

    /// Removes the slots of another set.
    pub fn remove_all(&mut self, other: &Self) {
        self.combine(other, |own, other| own & !other);
    }

    /// Removes the slots that another set lacks.
    pub fn intersect(&mut self, other: &Self) {
        self.combine(other, |own, other| own & other);
    }

    fn combine(&mut self, other: &Self, combine: impl Fn(u64, u64) -> u64) {
        for (own, other) in self.words.iter_mut().zip(&other.words) {
            *own = combine(*own, *other);
        }
    }

    /// Removes and returns the lowest slot.
    pub(crate) fn pop_first(&mut self) -> Option<SlotId> {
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

impl FromIterator<SlotId> for SlotSet {
    fn from_iter<I: IntoIterator<Item = SlotId>>(slots: I) -> Self {
        let mut set = Self::default();
        set.extend(slots);
        set
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_has_the_slots_between_its_ends() {
        let ends = [0, 1, 63, 64, 65, 130, 4095, 4096, usize::MAX];
        for range in ends.into_iter().flat_map(|start| ends.map(|end| start..end)) {
            let set = SlotSet::of_range(range.clone());
            let expected = (0..4096).filter(|index| range.contains(index));
            assert!(set.iter().map(|slot| usize::from(slot.index())).eq(expected), "{range:?}");
        }
    }

    #[test]
    fn set_operations_and_encoding_are_correct_for_every_slot() {
        let multiples = |of| SlotId::all().step_by(of).collect::<SlotSet>();
        let check = |combine: fn(&mut SlotSet, &SlotSet), rule: fn(bool, bool) -> bool| {
            let mut set = multiples(3);
            combine(&mut set, &multiples(200));
            let expected =
                || SlotId::all().filter(|it| rule(it.index() % 3 == 0, it.index() % 200 == 0));
            assert_eq!(set.count() as usize, expected().count());
            let mut bits = Vec::new();
            set.put_bits(&mut bits);
            assert!(SlotSet::take_bits(&mut &bits[..]).unwrap().iter().eq(expected()));
            assert!(SlotSet::take_bits(&mut &bits[1..]).is_none());
        };
        check(SlotSet::add_all, |own, other| own || other);
        check(SlotSet::remove_all, |own, other| own && !other);
        check(SlotSet::intersect, |own, other| own && other);
    }

    #[test]
    fn the_next_gap_may_be_the_slot_itself_or_the_end() {
        let set: SlotSet = SlotId::all().filter(|it| ![5, 64, 700].contains(&it.index())).collect();
        for (from, gap) in [(0, 5), (5, 5), (6, 64), (65, 700), (701, 4096)] {
            assert_eq!(set.next_gap(SlotId::new(from).unwrap()), gap);
        }
    }

    #[test]
    fn slots_are_popped_once_and_in_order_whatever_the_order_of_insertion() {
        let slot = |index| SlotId::new(index).unwrap();
        let mut set = SlotSet::default();
        assert_eq!(set.pop_first(), None);
        assert!(set.is_empty());
        let last = hashring::SLOT_COUNT - 1;
        set.extend([last, 64, 0, 63, 64, 1000].map(slot));
        assert_eq!(set.pop_first(), Some(slot(0)));
        assert_eq!(set.pop_first(), Some(slot(63)));
        assert!(!set.is_empty());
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
