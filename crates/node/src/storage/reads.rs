//! Reads published (committed and visible) records from the storage engine. These reads do not need
//! the state machine's lock, so the adapter and other threads share them.

use bitcask::{Error, Found, Store};
use cluster::{Extent, Lsn, Page, SlotId};

use crate::storage::conversions::{engine_slot, record};

/// The maximum number of records in one page, which here is a batch of a slot's records for a
/// learner.
const PAGE_COUNT_MAX: usize = 4096;

/// Reads the given extent of a key's live value, unless more than `len_max` bytes must be read.
#[inline]
pub(crate) fn get<'b>(
    store: &Store,
    extent: Extent,
    slot: SlotId,
    key: &[u8],
    len_max: usize,
    buf: &'b mut Vec<u8>,
) -> Result<Option<Found<'b>>, Error> {
    match extent {
        Extent::Whole => store.get_up_to(engine_slot(slot), key, len_max, buf),
        Extent::Outline => store.get_outline(engine_slot(slot), key, len_max, buf),
    }
}

/// Reads a page of a slot's published records without the state machine's lock.
pub(crate) fn page(store: &Store, slot: SlotId, above: Lsn, len_max: usize) -> Page {
    match store.page(engine_slot(slot), above, PAGE_COUNT_MAX, len_max) {
        Ok(page) => {
            for error in &page.unreadable {
                log_unreadable(slot, error);
            }
            let has_unreadable = !page.unreadable.is_empty();
            let records = page.records.into_iter().map(record).collect();
            Page { records, next: page.next, has_unreadable }
        }
        Err(error) => {
            log::error!("slot {} cannot be read: {error}", slot.index());
            Page { has_unreadable: true, ..Page::default() }
        }
    }
}

/// Logs a failed read. Damage is logged only at debug level here, because the scrub's thread logs
/// it once, with its key.
pub(super) fn log_unreadable(slot: SlotId, error: &Error) {
    let is_damage = matches!(error, Error::Corrupt { .. });
    let level = if is_damage { log::Level::Debug } else { log::Level::Error };
    log::log!(level, "slot {}: a record cannot be read: {error}", slot.index());
}
