//! Converts slots and records between the state machine and the storage engine. Each has its own
//! types for them.

use bitcask::{Found, Op, Write};
use cluster::{Current, Lsn, Record, SlotId};

/// Returns the engine's number of a slot.
#[must_use]
pub fn engine_slot(slot: SlotId) -> bitcask::SlotId {
    let Some(id) = bitcask::SlotId::new(slot.index()) else {
        unreachable!("the ring and the engine have the same number of slots")
    };
    id
}

/// Returns the ring's numbers of the engine's slots.
pub(crate) fn ring_slots(slots: Vec<bitcask::SlotId>) -> impl Iterator<Item = SlotId> {
    slots.into_iter().filter_map(|slot| SlotId::new(slot.index()))
}

/// Converts slots' tombstone or request floors for the engine.
pub(super) fn engine_floors(floors: &[(SlotId, Lsn)]) -> Vec<(bitcask::SlotId, Lsn)> {
    floors.iter().map(|(slot, floor)| (engine_slot(*slot), *floor)).collect()
}

/// Converts a record of the engine for the state machine.
pub(crate) fn record(from: bitcask::Record) -> Record {
    let bitcask::Record { key, lsn, value, expires_at_ms, request } = from;
    Record { lsn, key: key.into(), value: value.map(Into::into), expires_at_ms, request }
}

/// Converts a record for the engine.
pub(super) fn write(slot: SlotId, record: &Record) -> Write<'_> {
    let op = match &record.value {
        Some(value) => Op::Put(value),
        None if record.is_request_only() => Op::Request,
        None => Op::Delete,
    };
    let Record { lsn, ref key, expires_at_ms, request, .. } = *record;
    Write { slot: engine_slot(slot), lsn, key, op, expires_at_ms, request }
}

/// Converts an immediate commit to the engine's type.
pub(super) fn commit_write<'a>(
    slot: SlotId,
    lsn: Lsn,
    write: &cluster::Write<'a>,
    request: Option<cluster::Request>,
) -> Write<'a> {
    let cluster::Write { key, value, expires_at_ms, .. } = *write;
    let op = value.map_or(Op::Delete, Op::Put);
    Write { slot: engine_slot(slot), lsn, key, op, expires_at_ms, request }
}

/// Converts a read's result to the state machine's type.
#[inline]
pub(crate) fn current(found: Found<'_>) -> Current<'_> {
    Current { value: found.value, expires_at_ms: found.expires_at_ms, version: found.lsn }
}
