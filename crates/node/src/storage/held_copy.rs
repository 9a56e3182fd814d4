//! Reads the keys of a cut whose files are held open, for a client that pulls a backup (R75).
//!
//! The server's keydir has moved on since the cut, so the copy needs one of its own. To save memory,
//! it is built for some slots at a time: each *pass* reads the hint files again.

use std::collections::BTreeSet;

use bitcask::{Clock, Config, Record, Result, SlotId, Snapshot, Store};
use names::DATABASE_COUNT;

use super::backups::Turn;
use super::copies;

/// The number of passes. A backup then takes about an eighth of the keydir's memory again.
const PASS_COUNT: usize = 8;

/// A server's data at the moment of a cut. No other cut can begin while it exists.
#[doc(hidden)]
#[derive(Debug)]
pub struct HeldCopy {
    snapshot: Snapshot,
    /// The time of the cut. Keys that expire later are in the copy.
    pub cut_at_ms: u64,
    /// The slots of the passes that have not begun.
    passes: Vec<BTreeSet<SlotId>>,
    _turn: Turn,
}

/// Some slots of a held copy.
#[doc(hidden)]
#[derive(Debug)]
pub struct Pass {
    /// A store with these slots.
    pub store: Store,
    unread_slots: BTreeSet<SlotId>,
    /// The names that are left of the slot that is being read.
    unread_names: Vec<(SlotId, Vec<u8>)>,
}

impl HeldCopy {
    pub(super) fn new(snapshot: Snapshot, cut_at_ms: u64, turn: Turn) -> Self {
        Self { snapshot, cut_at_ms, passes: Vec::new(), _turn: turn }
    }

    /// Chooses the slots to read.
    pub fn choose(&mut self, slots: &BTreeSet<SlotId>) {
        let slots: Vec<SlotId> = slots.iter().copied().collect();
        let chunks = slots.chunks(slots.len().div_ceil(PASS_COUNT).max(1));
        self.passes = chunks.rev().map(|chunk| chunk.iter().copied().collect()).collect();
    }

    /// Begins the next pass, if there is one.
    ///
    /// # Errors
    /// The files are damaged or cannot be read.
    pub fn next_pass(&mut self) -> Result<Option<Pass>> {
        let Some(slots) = self.passes.pop() else { return Ok(None) };
        Pass::open(&self.snapshot, slots, self.cut_at_ms).map(Some)
    }
}

impl Pass {
    /// Opens these slots of a snapshot, with the keys that are live at `now_ms`.
    ///
    /// # Errors
    /// The files are damaged or cannot be read.
    pub fn open(snapshot: &Snapshot, slots: BTreeSet<SlotId>, now_ms: u64) -> Result<Self> {
        let mut opened = slots.clone();
        loop {
            let config = Config { clock: Clock::by_hand(now_ms), ..copies::config() };
            let store = snapshot.open(&opened, config)?;
            let opened_count = opened.len();
            // A standalone server's cut may have open votes, whose outcome is in another slot (R69).
            for slot in &slots {
                opened.extend(copies::settle(&store, *slot)?);
            }
            if opened.len() == opened_count {
                return Ok(Self { store, unread_slots: slots, unread_names: Vec::new() });
            }
        }
    }

    /// Returns the record of the next key, with its slot: a string, or the head of a collection.
    ///
    /// # Errors
    /// The record is damaged or cannot be read.
    pub fn next_key(&mut self) -> Result<Option<(SlotId, Record)>> {
        loop {
            while let Some((slot, name)) = self.unread_names.pop() {
                // After a repair, the next call reads this key again.
                let read = self.store.record(slot, &name);
                if let Some(record) = read.inspect_err(|_| self.unread_names.push((slot, name)))? {
                    return Ok(Some((slot, record)));
                }
            }
            let Some(slot) = self.unread_slots.pop_first() else { return Ok(None) };
            let names = (0..DATABASE_COUNT).flat_map(|database| self.store.keys_in(database, slot));
            self.unread_names = names.map(|name| (slot, name)).collect();
        }
    }
}
