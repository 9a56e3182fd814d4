//! Atomic batches (*groups* in the code): changes to several keys of a slot that happen all
//! together or not at all (R25). The records of a batch share one lsn.

use crate::permit::Permits;
use crate::storage::Storage;
use crate::storage_types::{Position, Refused};
use crate::types::{Record, SlotId};

/// Splits records, sorted by lsn, into atomic batches. A record that only carries a request id
/// belongs to no batch, even if another record has the same lsn.
pub(crate) fn groups<T>(
    records: &[T],
    is_same: impl Fn(&T, &T) -> bool,
) -> impl Iterator<Item = &[T]> {
    records.chunk_by(move |a, b| is_same(a, b) && !mutant!("a group sent record by record"))
}

/// Returns whether two adjacent records belong to the same atomic batch.
pub(crate) fn are_one(a: &Record, b: &Record) -> bool {
    a.lsn == b.lsn && !a.is_request_only()
}

/// Appends an atomic batch in one piece, so that a crash cannot leave half of it.
pub(crate) fn append(
    storage: &mut dyn Storage,
    slot: SlotId,
    records: &[Record],
) -> Result<Position, Refused> {
    if mutant!("a group appended record by record") {
        let mut end = storage.appended();
        for record in records {
            end = storage.append(slot, record)?;
        }
        return Ok(end);
    }
    storage.append_group(slot, records)
}

/// Publishes atomic batches while the slot's read permit is suspended. The records become visible
/// one after the other, and no reader may return one of the new values and then an old one.
pub(crate) fn publish(permits: &Permits, slot: SlotId, publish_records: impl FnOnce()) {
    if mutant!("a permit kept while a group is published") {
        return publish_records();
    }
    permits.suspend(slot, publish_records);
}
