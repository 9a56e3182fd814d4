//! An index's pending work: records to read, and slots to list.

use std::collections::{BTreeMap, BTreeSet};

use crate::error::Error;
use crate::index::Place;

/// The approximate bytes of a `Place` in a tree, without its name.
const PLACE_LEN: usize = 80;

/// Tells whether a slot's work is wanted now.
pub(super) type HasSlot<'a> = &'a dyn Fn(u16) -> bool;

/// The records and slots that an index has yet to process.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    /// The records to read.
    places: BTreeSet<Place>,
    places_len: usize,
    /// The slots to list, each with the cursor at which its listing continues.
    pub(super) unlisted: BTreeMap<u16, u32>,
    /// The slots whose documents are read again only for added fields, each with its cursor.
    pub(super) unextended: BTreeMap<u16, u32>,
    /// The documents in `unextended` slots have values for at least this many fields.
    pub(super) complete_field_count: usize,
    /// Whether all documents have been read once.
    pub(super) was_built: bool,
    /// The documents that could not be read, and why. The index lacks them, or has an old entry.
    pub(super) unreadable: BTreeMap<Place, Error>,
    /// The index may lack the keys that expire up to this time.
    pub(super) forgotten_ms: u64,
}

impl Backlog {
    pub(super) fn add(&mut self, place: Place) {
        let len = PLACE_LEN + place.name.len();
        if self.places.insert(place) {
            self.places_len += len;
        }
    }

    pub(super) fn extend(&mut self, places: Vec<Place>) {
        places.into_iter().for_each(|place| self.add(place));
    }

    /// Returns the lowest slot from `from` on that has records to read.
    fn next_slot(&self, from: u16) -> Option<u16> {
        self.places.range(start_of(from)..).next().map(|place| place.slot)
    }

    /// Returns the slots that have records to read.
    fn slots(&self) -> impl Iterator<Item = u16> {
        std::iter::successors(self.next_slot(0), |slot| self.next_slot(slot + 1))
    }

    /// Takes up to `count_max` records of the wanted slots.
    pub(super) fn take(&mut self, has_slot: HasSlot<'_>, count_max: usize) -> Vec<Place> {
        let mut taken = Vec::new();
        let mut from = 0;
        while taken.len() < count_max
            && let Some(slot) = self.next_slot(from)
        {
            from = slot + 1;
            if has_slot(slot) {
                let own = self.places.extract_if(start_of(slot)..start_of(from), |_| true);
                taken.extend(own.take(count_max - taken.len()));
            }
        }
        self.places_len -= taken.iter().map(|place| PLACE_LEN + place.name.len()).sum::<usize>();
        taken
    }

    /// Returns whether no record is left to read, and no slot to list.
    pub(super) fn is_empty(&self) -> bool {
        self.places.is_empty() && self.unlisted.is_empty()
    }

    /// Returns how many of the wanted slots have work left.
    pub(super) fn unfinished_count(&self, has_slot: HasSlot<'_>) -> usize {
        let unlisted = self.unlisted.keys().chain(self.unextended.keys());
        let slots = self.slots().chain(unlisted.copied());
        slots.filter(|slot| has_slot(*slot)).collect::<BTreeSet<_>>().len()
    }

    pub(super) fn memory_len(&self) -> usize {
        self.places_len + self.unreadable.len() * 2 * PLACE_LEN
    }
}

fn start_of(slot: u16) -> Place {
    Place { slot, name: Vec::new() }
}
