//! Lets a new primary find a slot's votes and commits without listing its keys. They are kept in
//! numbered *places*.
//!
//! Each place is a record. Places are numbered from zero without a gap, because a new primary reads
//! them until one is missing. So a free place keeps its record until all later places are free too.

use std::ops::Range;

use smallvec::SmallVec;

use crate::event::Refusal;
use crate::txn::ledger::PLACE_COUNT_MAX;

/// The places that have a record. `None` marks a free place.
#[derive(Debug)]
pub(super) struct Places<T>(SmallVec<Option<T>, 1>);

impl<T> Default for Places<T> {
    fn default() -> Self {
        Self(SmallVec::new())
    }
}

impl<T> Places<T> {
    /// Returns `count` places that have a record and are free.
    pub(super) fn all_free(count: usize) -> Self {
        Self(std::iter::repeat_with(|| None).take(count).collect())
    }

    /// Returns whether no place has a record.
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &T> {
        self.0.iter().flatten()
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = &mut T> {
        self.0.iter_mut().flatten()
    }

    /// Returns the place of the first item that is wanted.
    pub(super) fn position(&self, is_wanted: impl Fn(&T) -> bool) -> Option<usize> {
        self.0.iter().position(|item| item.as_ref().is_some_and(&is_wanted))
    }

    /// Returns the first free place, which may be a new one after the last.
    ///
    /// # Errors
    /// `Busy`, if [`PLACE_COUNT_MAX`] are in use.
    pub(super) fn first_free(&self) -> Result<usize, Refusal> {
        let place = self.0.iter().position(Option::is_none).unwrap_or(self.0.len());
        if place < PLACE_COUNT_MAX { Ok(place) } else { Err(Refusal::Busy) }
    }

    /// Puts an item into a free place.
    ///
    /// # Panics
    /// If the place is in use, or would leave a gap.
    pub(super) fn fill(&mut self, place: usize, item: T) {
        if let Some(entry) = self.0.get_mut(place) {
            assert!(entry.is_none(), "place {place} is in use");
            *entry = Some(item);
        } else {
            assert!(place == self.0.len(), "place {place} leaves a gap");
            self.0.push(Some(item));
        }
    }

    /// Frees a place, and returns its item.
    pub(super) fn free(&mut self, place: usize) -> Option<T> {
        self.0.get_mut(place)?.take()
    }

    /// Returns the free places at the end, whose records can be deleted.
    pub(super) fn free_tail(&self) -> Range<usize> {
        self.free_from(self.0.len())..self.0.len()
    }

    /// Returns what the [free tail](Self::free_tail) will be once `place` is free too.
    pub(super) fn free_tail_without(&self, place: usize) -> Range<usize> {
        let tail = self.free_tail();
        if place + 1 == tail.start { self.free_from(place)..tail.end } else { tail }
    }

    /// Returns where the free places just before `end` begin.
    fn free_from(&self, end: usize) -> usize {
        self.0.iter().take(end).rposition(Option::is_some).map_or(0, |last| last + 1)
    }

    /// Forgets the free places at the end, because their records are deleted.
    pub(super) fn drop_free_tail(&mut self) {
        self.0.truncate(self.free_tail().start);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_free_place_stays_until_all_after_it_are_free() {
        let mut places = Places::all_free(4);
        places.fill(0, 'a');
        places.fill(2, 'b');
        assert_eq!(places.first_free(), Ok(1));
        assert_eq!(places.free_tail_without(0), 3..4);
        assert_eq!(places.free_tail_without(2), 1..4);
        places.free(0);
        places.drop_free_tail();
        assert_eq!(places.free_tail_without(2), 0..3);
    }

    #[test]
    #[should_panic(expected = "leaves a gap")]
    fn a_gap_between_places_is_a_bug() {
        Places::default().fill(1, 'a');
    }

    #[test]
    #[should_panic(expected = "is in use")]
    fn a_place_that_is_filled_twice_is_a_bug() {
        let mut places = Places::default();
        places.fill(0, 'a');
        places.fill(0, 'b');
    }
}
