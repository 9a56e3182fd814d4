//! Reads the keys of a cut whose files are held open, for a client that pulls a backup (R75).
//!
//! The server's keydir has moved on since the cut, so the copy needs one of its own. To save memory,
//! it is built for some slots at a time: each *pass* reads the hint files again.

use std::collections::BTreeSet;

use bitcask::{Clock, Config, Record, Result, ScanHash, SlotId, Snapshot, Store};
use names::DATABASE_COUNT;

use super::backups::Turn;
use super::copies;

/// The number of passes for all keys. A backup then takes about an eighth of the keydir's memory again.
const PASS_COUNT: usize = 8;

/// About the most names that a pass lists at once.
const NAME_COUNT_MAX: usize = 1 << 14;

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
    /// The next page of the slot that is being read.
    next_page: Option<NamePage>,
    /// The names that are left of the last page.
    unread_names: Vec<(SlotId, Vec<u8>)>,
}

/// Where a page of names begins.
#[derive(Clone, Copy, Debug)]
struct NamePage {
    slot: SlotId,
    database: u8,
    from: ScanHash,
}

impl HeldCopy {
    pub(super) fn new(snapshot: Snapshot, cut_at_ms: u64, turn: Turn) -> Self {
        Self { snapshot, cut_at_ms, passes: Vec::new(), _turn: turn }
    }

    /// Chooses the slots to read. They have `chosen_count` of the server's `key_count` keys.
    pub fn choose(&mut self, slots: &BTreeSet<SlotId>, chosen_count: usize, key_count: usize) {
        let pass_count =
            (PASS_COUNT * chosen_count).div_ceil(key_count.max(1)).clamp(1, PASS_COUNT);
        let slots: Vec<SlotId> = slots.iter().copied().collect();
        let chunks = slots.chunks(slots.len().div_ceil(pass_count).max(1));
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
                return Ok(Self {
                    store,
                    unread_slots: slots,
                    next_page: None,
                    unread_names: Vec::new(),
                });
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
            let first_of = |slot| NamePage { slot, database: 0, from: ScanHash::FIRST };
            let page =
                self.next_page.take().or_else(|| self.unread_slots.pop_first().map(first_of));
            let Some(NamePage { slot, database, from }) = page else { return Ok(None) };
            let (names, next) = self.store.keys_from(database, slot, from, NAME_COUNT_MAX);
            self.unread_names = names.into_iter().map(|name| (slot, name)).collect();
            self.next_page = match next {
                Some(from) => Some(NamePage { slot, database, from }),
                None if database + 1 < DATABASE_COUNT => {
                    Some(NamePage { database: database + 1, ..first_of(slot) })
                }
                None => None,
            };
        }
    }
}
