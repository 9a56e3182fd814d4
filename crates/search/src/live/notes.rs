//! The names of the records that were published, until the index takes them in. A write pays only
//! for its note.

use std::collections::BTreeSet;

use record_names::varint::{put_bytes, put_number, take_bytes, take_number};

use crate::index::Place;

/// Most bytes of the names. A slot whose name does not fit is indexed anew.
pub(super) const LEN_MAX: usize = 16 << 20;

/// What has changed.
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
