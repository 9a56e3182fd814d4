//! The update that clears a slot: it writes one record, however many keys the slot has (R50).

use bitcask::reserved::CLEARING;

use crate::types::SlotId;
use crate::update::{Compute, NewState, Records};

/// Deletes all unreserved keys of its operation's slot. The operation's key is [`Self::KEY`], and the
/// reply is empty.
///
/// Use it only where the map has transactions: earlier servers would store the record as a tombstone
/// of one key.
#[derive(Clone, Copy, Debug, Default)]
pub struct Clearing;

impl Clearing {
    /// The key of the record, the same in every slot.
    pub const KEY: &'static [u8] = CLEARING;
}

impl Compute for Clearing {
    fn byte_len(&self) -> usize {
        0
    }

    fn run(&self, slot: SlotId, _: &[u8], records: &mut dyn Records) -> Vec<u8> {
        records.write(slot, CLEARING, NewState::Absent);
        Vec::new()
    }
}
