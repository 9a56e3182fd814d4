//! Takes the events of an update to the primaries of the slots that it changes.
//!
//! In a transaction an announcement travels as the change of a reserved key. So it is part of its
//! slot's vote, and whichever primary resolves that has it. It never becomes a record of its own.

use std::collections::{BTreeMap, BTreeSet};

use bitcask::reserved::PREFIX;

use super::event::{Classes, Event, Events};
use crate::txn::codec::{Wire as _, wire};
use crate::txn::steps::Edit;
use crate::types::SlotId;
use crate::update::Records;

/// What follows the reserved prefix in the key of an announcement.
const KIND: &[u8] = b"e";

/// What an update says about its changes in one slot.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Announcement {
    /// The classes whose events are all there.
    pub(crate) classes: Classes,
    /// The time of its run. It has taken values for gone that had expired by then.
    pub(crate) now_ms: u64,
    pub(crate) events: Events,
}

wire!(struct Announcement { classes, now_ms, events });

/// Returns whether a change with this key is an announcement.
#[inline]
pub(crate) fn is_announcement(key: &[u8]) -> bool {
    key.strip_prefix(&PREFIX) == Some(KIND)
}

impl Announcement {
    /// Returns that of an update which only deletes what has expired.
    pub(crate) fn of_expiry(now_ms: u64) -> Self {
        Self { classes: Classes::ALL, now_ms, events: Events::default() }
    }

    /// Adds that of a group's next member.
    pub(crate) fn append(&mut self, later: &Self) {
        self.classes.0 &= later.classes.0;
        self.events.append(&later.events);
    }

    /// Returns what it says about the keys of some changes.
    pub(crate) fn about(&self, edits: &[Edit]) -> Self {
        if self.events.has_gap() {
            return self.clone();
        }
        let names: BTreeSet<&[u8]> = edits.iter().map(|edit| &*edit.key).collect();
        let mut events = Events::default();
        for event in self.events.iter().filter(|event| names.contains(event.name)) {
            events.push(event, self.classes);
        }
        Self { events, ..*self }
    }

    pub(crate) fn to_edit(&self) -> Edit {
        let key = [&PREFIX, KIND].concat().into();
        Edit { key, value: Some(self.to_bytes().into()), expires_at_ms: None }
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
    /// Returns one for a run at this time.
    #[must_use]
    #[inline]
    pub fn new(classes: Classes, now_ms: u64) -> Self {
        Self { classes, now_ms, slots: BTreeMap::new() }
    }

    /// Returns the classes that it takes.
    #[must_use]
    #[inline]
    pub fn classes(&self) -> Classes {
        self.classes
    }

    /// Notes that the run changes a slot. That needs an announcement even if it has no events.
    #[inline]
    pub fn note_change(&mut self, slot: SlotId) {
        if !self.classes.is_empty() {
            self.slots.entry(slot).or_default();
        }
    }

    /// Adds the event of a change.
    pub fn push(&mut self, slot: SlotId, event: Event<'_>) {
        if !self.classes.is_empty() {
            self.slots.entry(slot).or_default().push(event, self.classes);
        }
    }

    /// Announces nothing, which the primaries take for a gap.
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
