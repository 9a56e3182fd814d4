//! Reads keys without the machine's lock, in slots for which the machine has given a permit.

use std::collections::BTreeSet;
use std::sync::Arc;

use bitcask::{Found, Intent};
use cluster::{Event, SlotId, Time};

use super::clock;
use super::host::Node;
use super::storage::engine_slot;

/// A read of one key.
#[derive(Clone, Copy, Debug)]
pub(super) struct KeyRead<'a> {
    pub(super) slot: SlotId,
    pub(super) key: &'a [u8],
    /// A time after the request arrived. Several reads may share it, because the lease is checked again after each (R13).
    pub(super) begun_at: Time,
}

/// Keeps reads of a slot in their order. A permit can come at any time. If one read must be done later or elsewhere, the next
/// must not be answered before it, or the client would see a newer value and then an older one.
#[derive(Debug, Default)]
pub(super) struct ReadOrder {
    postponed: BTreeSet<SlotId>,
}

impl ReadOrder {
    /// Calls `read`, unless an earlier read of the slot was not answered. Returns whether this one is.
    pub(super) fn try_read(&mut self, slot: SlotId, read: impl FnOnce() -> bool) -> bool {
        let is_answered = !self.postponed.contains(&slot) && read();
        if !is_answered {
            self.postponed.insert(slot);
        }
        is_answered
    }
}

impl Node {
    /// Asks the machine for the permits that these slots lack.
    pub(super) fn ask_for_permits(self: &Arc<Self>, slots: impl Iterator<Item = SlotId>) {
        let lacking = slots.filter(|slot| self.permits.snapshot(*slot, clock::now()).is_none());
        let events: Vec<_> = lacking.map(Event::PermitWanted).collect();
        if !events.is_empty() {
            self.run(|core| core.step_all(events));
        }
    }

    /// Returns the bytes that a read of the key would need now, or 0 if this server has no record of it.
    pub(super) fn record_len(&self, slot: SlotId, key: &[u8]) -> usize {
        self.store.entry(engine_slot(slot), key).map_or(0, |entry| entry.record_len as usize)
    }

    /// Prepares reads of these keys that follow each other, and returns when they begin.
    pub(super) fn begin_reads<'k>(
        &self,
        keys: impl ExactSizeIterator<Item = (SlotId, &'k [u8])>,
    ) -> Time {
        let now = clock::now();
        if keys.len() > 1 {
            let permitted = keys.filter(|(slot, _)| self.permits.snapshot(*slot, now).is_some());
            self.store
                .prefetch(permitted.map(|(slot, key)| (engine_slot(slot), key)), Intent::Read);
        }
        now
    }

    /// Reads a key without the machine's lock, if the machine has permitted reads of the slot and the record has at most `len_max`
    /// bytes, and gives the result to `answer`. Returns whether it could.
    pub(super) fn read_by_permit(
        &self,
        KeyRead { slot, key, begun_at }: KeyRead<'_>,
        buf: &mut Vec<u8>,
        len_max: usize,
        answer: impl FnOnce(Option<Found<'_>>),
    ) -> bool {
        let Some(permit) = self.permits.snapshot(slot, begun_at) else { return false };
        // Read errors are left to the machine.
        let found = self.store.get_up_to(engine_slot(slot), key, len_max, buf);
        let Ok(found) = found else { return false };
        let is_answered = self
            .unsynced_replies
            .as_ref()
            .is_none_or(|unsynced_replies| unsynced_replies.wait_for_slot(slot))
            && self.permits.confirm(permit, clock::now());
        if is_answered {
            answer(found);
        }
        is_answered
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_read_that_has_a_permit_does_not_overtake_one_of_its_slot_that_had_none() {
        let mut order = ReadOrder::default();
        let reads = [(0, true), (0, false), (1, true), (0, true)];
        let answered = reads
            .map(|(slot, has_permit)| order.try_read(SlotId::new(slot).unwrap(), || has_permit));
        assert_eq!(answered, [true, false, true, false]);
    }
}
