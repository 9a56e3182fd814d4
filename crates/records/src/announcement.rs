//! The keyspace events of one run, by slot. A slot's primary sends the events when the changes are
//! committed.

use std::collections::BTreeMap;

use hashring::SlotId;

use crate::access::Records;
use crate::events::{Classes, Events, KeyEvent};

/// The keyspace events that an update reports for its changes in one slot.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Announcement {
    /// The classes of events for which `events` is complete.
    pub classes: Classes,
    /// The time of the update's run. The run has treated values that had expired by then as absent.
    pub now_ms: u64,
    /// The events of the slot's keys.
    pub events: Events,
}

impl Announcement {
    /// Returns the announcement of an update that only deletes expired values.
    pub fn of_expiry(now_ms: u64) -> Self {
        Self { classes: Classes::ALL, now_ms, events: Events::default() }
    }

    /// Adds the announcement of the next request in the same group.
    pub fn append(&mut self, later: &Self) {
        self.classes.0 &= later.classes.0;
        self.events.append(&later.events);
    }
}

/// Collects the announcements of one run.
#[derive(Debug)]
pub struct Announcer {
    classes: Classes,
    now_ms: u64,
    slots: BTreeMap<SlotId, Events>,
}

impl Announcer {
    /// Returns an announcer for a run at this time.
    #[must_use]
    #[inline]
    pub fn new(classes: Classes, now_ms: u64) -> Self {
        Self { classes, now_ms, slots: BTreeMap::new() }
    }

    /// Returns the classes of events that the announcer collects.
    #[must_use]
    #[inline]
    pub fn classes(&self) -> Classes {
        self.classes
    }

    /// Notes that the run changes a slot. A changed slot needs an announcement even if it has no
    /// events.
    #[inline]
    pub fn note_change(&mut self, slot: SlotId) {
        if !self.classes.is_empty() {
            self.slots.entry(slot).or_default();
        }
    }

    /// Adds the event of a change.
    pub fn push(&mut self, slot: SlotId, event: KeyEvent<'_>) {
        if !self.classes.is_empty() {
            self.slots.entry(slot).or_default().push(event, self.classes);
        }
    }

    /// Discards all announcements. The primaries treat their absence as a gap in the events.
    pub fn give_up(&mut self) {
        *self = Self::new(Classes::default(), self.now_ms);
    }

    /// Gives the announcements to the run's records.
    #[inline]
    pub fn finish(self, records: &mut dyn Records) {
        let Self { classes, now_ms, slots } = self;
        for (slot, events) in slots {
            records.announce(slot, Announcement { classes, now_ms, events });
        }
    }
}
