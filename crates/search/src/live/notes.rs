//! A buffer for the names of published records, until the index processes them. Each name is a
//! *note*. Adding the note is the only work that an index causes a write.

use std::collections::BTreeSet;

use record_names::varint::{put_bytes, put_number, take_bytes, take_number};

use crate::index::Place;

/// The most bytes of buffered names. If a name does not fit, its whole slot is indexed again.
pub(super) const LEN_MAX: usize = 16 << 20;

/// The changes that an index has not processed yet.
#[derive(Debug, Default)]
pub(super) struct Notes {
    /// A slot and a name for each record.
    bytes: Vec<u8>,
    /// The slots in which any key may have changed.
    pub(super) unknown_slots: BTreeSet<u16>,
}

impl Notes {
    pub(super) fn add(&mut self, slot: u16, name: &[u8]) {
        if self.bytes.len() + name.len() > LEN_MAX {
            self.unknown_slots.insert(slot);
            return;
        }
        put_number(slot.into(), &mut self.bytes);
        put_bytes(name, &mut self.bytes);
    }

    pub(super) fn places(&self) -> impl Iterator<Item = Place> {
        let mut rest = &*self.bytes;
        std::iter::from_fn(move || {
            let slot = take_number(&mut rest)?.try_into().ok()?;
            Some(Place { slot, name: take_bytes(&mut rest)?.to_vec() })
        })
    }

    pub(super) fn memory_len(&self) -> usize {
        self.bytes.capacity()
    }
}
