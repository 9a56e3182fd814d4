//! Presents a host's disk to the production code for lock-free reads.

use cluster::{Current, Lsn, SlotId, Storage};
use node::optimistic_reads::{Published, Unreadable};

/// The published records of a storage.
#[derive(Debug)]
pub struct OfStorage<'s, S: ?Sized>(pub &'s S);

impl<S: Storage + ?Sized> Published for OfStorage<'_, S> {
    fn newest_lsn(&self, slot: SlotId, key: &[u8]) -> Option<Lsn> {
        Some(self.0.newest(slot, key)?.lsn)
    }

    fn record_len(&self, slot: SlotId, key: &[u8]) -> usize {
        self.0.record_len(slot, key)
    }

    fn has_stored_value(&self, slot: SlotId, key: &[u8]) -> bool {
        self.0.newest(slot, key).is_some_and(|entry| entry.is_live)
            || self.0.expires_at_ms(slot, key).is_some()
    }

    fn now_ms(&self) -> u64 {
        self.0.now_ms()
    }

    fn is_live(&self, slot: SlotId, key: &[u8]) -> Result<bool, Unreadable> {
        Ok(self.0.newest(slot, key).is_some_and(|entry| entry.is_live))
    }

    fn live_value<'b>(
        &self,
        slot: SlotId,
        key: &[u8],
        len_max: usize,
        buf: &'b mut Vec<u8>,
    ) -> Result<Option<Current<'b>>, Unreadable> {
        if !self.is_live(slot, key)? {
            return Ok(None);
        }
        let record = self.0.read(slot, key).ok_or(Unreadable)?;
        *buf = record.value.filter(|value| value.len() <= len_max).ok_or(Unreadable)?.to_vec();
        Ok(Some(Current { version: record.lsn, value: buf, expires_at_ms: record.expires_at_ms }))
    }

    fn expires_at_ms(&self, slot: SlotId, key: &[u8]) -> Option<u64> {
        self.0.expires_at_ms(slot, key)
    }

    fn horizon(&self, slot: SlotId) -> Lsn {
        self.0.horizon(slot)
    }
}
