//! Announcements carry an update's keyspace events to the primaries of the slots that the update
//! changes.
//!
//! In a transaction, an announcement travels as a change of a reserved key. So it is part of its
//! slot's vote, and reaches whichever primary resolves that vote. An announcement never becomes a
//! record of its own.

use std::collections::BTreeSet;

use bitcask::reserved::PREFIX;

use record_names::varint::{put_bytes, take_bytes};
use records::{Announcement, Classes, Events, Gap};

use crate::txn::codec::{Wire, wire};
use crate::txn::steps::Edit;

/// The suffix that follows the reserved prefix in the key of an announcement.
const KIND: &[u8] = b"e";

/// Written in place of `has_gap` if a list of *gaps* follows, which say which events are missing.
/// Only the frames that servers send each other have such a list.
const GAPS_FOLLOW: u8 = 2;

impl Wire for Classes {
    fn put(&self, out: &mut Vec<u8>) {
        self.0.put(out);
    }

    fn take(input: &mut &[u8]) -> Option<Self> {
        u64::take(input).map(Self)
    }
}

impl Wire for Gap {
    fn put(&self, out: &mut Vec<u8>) {
        out.push(self.database);
        self.classes.put(out);
    }

    fn take(input: &mut &[u8]) -> Option<Self> {
        let database =
            *input.split_off_first().filter(|it| **it < record_names::STORED_DATABASE_COUNT)?;
        Some(Self { database, classes: Classes::take(input)? })
    }
}

impl Wire for Events {
    fn put(&self, out: &mut Vec<u8>) {
        put_bytes(&self.bytes, out);
        if self.has_gap || self.gaps.is_empty() {
            self.has_gap.put(out);
        } else {
            out.push(GAPS_FOLLOW);
            self.gaps.iter().collect::<Vec<_>>().put(out);
        }
    }

    fn take(input: &mut &[u8]) -> Option<Self> {
        let mut events = Self { bytes: take_bytes(input)?.to_vec(), ..Self::default() };
        if let Some(rest) = input.strip_prefix(&[GAPS_FOLLOW]) {
            *input = rest;
            Vec::take(input)?.into_iter().for_each(|gap| events.gaps.add(gap));
        } else {
            events.has_gap = bool::take(input)?;
        }
        Some(events)
    }
}

wire!(struct Announcement { classes, now_ms, events });

/// Returns whether a change with this key is an announcement.
#[inline]
pub(crate) fn is_announcement(key: &[u8]) -> bool {
    key.strip_prefix(&PREFIX) == Some(KIND)
}

/// Returns the part of an announcement that concerns the keys in `edits`.
pub(crate) fn part_about(announcement: &Announcement, edits: &[Edit]) -> Announcement {
    if announcement.events.has_gap() {
        return announcement.clone();
    }
    let names: BTreeSet<&[u8]> = edits.iter().map(|edit| &*edit.key).collect();
    let mut events = Events::default();
    for event in announcement.events.iter().filter(|event| names.contains(event.name)) {
        events.push(event, announcement.classes);
    }
    Announcement { events, ..*announcement }
}

/// Encodes an announcement as a change of its reserved key.
pub(crate) fn edit_of(announcement: &Announcement) -> Edit {
    let key = [&PREFIX, KIND].concat().into();
    Edit { key, value: Some(announcement.to_bytes().into()), expires_at_ms: None }
}
