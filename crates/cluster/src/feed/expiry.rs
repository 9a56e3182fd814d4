//! Deletes expired values, so that their primary announces the expiry (R71).

use super::Announcement;
use crate::types::SlotId;
use crate::update::{Compute, NewState, Records};

/// The update that checks some keys, and writes a tombstone for each whose value has expired.
#[derive(Clone, Debug)]
pub struct Expiry {
    /// The keys' [names](record_names), all of one slot.
    pub names: Vec<Vec<u8>>,
    /// The time, in milliseconds since 1970.
    pub now_ms: u64,
}

impl Compute for Expiry {
    fn byte_len(&self) -> usize {
        self.names.iter().map(Vec::len).sum()
    }

    fn run(&self, slot: SlotId, _: &[u8], records: &mut dyn Records) -> Vec<u8> {
        for name in &self.names {
            if records.may_expire(slot, name, self.now_ms) {
                records.write(slot, name, NewState::Absent);
            }
        }
        records.announce(slot, Announcement::of_expiry(self.now_ms));
        Vec::new()
    }
}
