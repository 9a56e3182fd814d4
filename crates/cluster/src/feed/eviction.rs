//! Deletes the keys that a primary has chosen for eviction, and announces the evictions (R93).

use super::Announcer;
use super::{Classes, Event};
use crate::event::Reply;
use crate::types::{Lsn, SlotId};
use crate::update::{Compute, NewState, Records};

/// The update that evicts some keys of one slot. It skips keys that are locked, or were written
/// since they were chosen. A collection is evicted by deleting its head; the sweep deletes its
/// pages later.
#[derive(Clone, Debug)]
pub struct Eviction {
    /// The keys' [names](record_names), each with the lsn of the record that was chosen.
    pub victims: Vec<(Vec<u8>, Lsn)>,
    /// The time, in milliseconds since 1970.
    pub now_ms: u64,
    /// Nothing is evicted from this time on, because the settings may have changed by then.
    pub until_ms: u64,
    /// The classes of events that are announced.
    pub classes: Classes,
}

impl Eviction {
    /// Returns how many keys the update with this reply has evicted.
    #[must_use]
    pub fn evicted_count(reply: &Reply) -> u64 {
        let Reply::Updated { reply, .. } = reply else { return 0 };
        reply.first_chunk().map_or(0, |count| u64::from_be_bytes(*count))
    }
}

impl Compute for Eviction {
    fn byte_len(&self) -> usize {
        self.victims.iter().map(|(name, _)| name.len()).sum()
    }

    fn run(&self, slot: SlotId, _: &[u8], records: &mut dyn Records) -> Vec<u8> {
        let mut announcer = Announcer::new(self.classes, self.now_ms);
        let mut count = 0_u64;
        for (name, version) in &self.victims {
            if !records.may_evict(slot, name, *version, self.until_ms) {
                continue;
            }
            // A value that has already expired is announced by the primary as expired, not as
            // evicted.
            if !records.may_expire(slot, name, self.now_ms) {
                announcer.push(slot, Event { class: Classes::EVICTED, what: b"evicted", name });
                announcer.push(slot, Event::changed(name, b""));
                count += 1;
            }
            announcer.note_change(slot);
            records.write(slot, name, NewState::Absent);
        }
        announcer.finish(records);
        count.to_be_bytes().to_vec()
    }
}
