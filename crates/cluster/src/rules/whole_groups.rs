//! Groups: changes of several keys of a slot, which happen as a whole or not at all (R25). Their records have one lsn.

use crate::permit::Permits;
use crate::storage::Storage;
use crate::storage_types::{Position, Refused};
use crate::types::{Record, SlotId};

/// Splits records in the order of their lsns into those that belong together. A record that only carries a request id belongs to no
/// group, even if another one has its lsn.
pub(crate) fn groups<T>(
    records: &[T],
    is_same: impl Fn(&T, &T) -> bool,
) -> impl Iterator<Item = &[T]> {
    records.chunk_by(move |a, b| is_same(a, b) && !mutant!("a group sent record by record"))
}

/// Returns whether two neighbours belong to one group.
pub(crate) fn are_one(a: &Record, b: &Record) -> bool {
    a.lsn == b.lsn && !a.is_request_only()
}

/// Appends a group in one piece, so that a crash cannot leave half of it.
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

/// Publishes groups while nobody reads by the slot's permit: the records become visible one after the other, and nobody may
/// return one of the new values and then an old one.
pub(crate) fn publish(permits: &Permits, slot: SlotId, publish_records: impl FnOnce()) {
    if mutant!("a permit kept while a group is published") {
        return publish_records();
    }
    permits.suspend(slot, publish_records);
}
