//! Reads a *base*, a full copy of the data, concurrently with the increments. Each slot is read up
//! to the lsn that the chain had reached when the base began (R134).
//!
//! Each slot is read from the server that was its primary at the newest restore point, so a base
//! continues through failovers and slot moves. With each page, a server says how long it wants to
//! *rest* before the next request.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use bitcask::reserved::is_clearing;
use cluster::history::{Page, Position, Range, Read, Request};
use cluster::{Lsn, ServerId, SlotId, Time};

use super::interface::Trouble;
use super::requests::{Purpose, RANGE_COUNT_MAX, Requests};
use crate::files::FileWriter;

/// A base that is being read.
#[derive(Debug)]
pub(super) struct Base {
    pub(super) writer: FileWriter,
    /// The number of the first increment that the base needs.
    pub(super) number: u64,
    /// A bit mask of the databases that the base, or any increment since, omits.
    pub(super) incomplete: u64,
    /// The template for page requests, without ranges.
    read: Read,
    /// The ranges that are still to be read, and have not been requested.
    left: BTreeMap<SlotId, Range>,
    /// The ranges that have been requested from each server.
    asked: BTreeMap<ServerId, Vec<Range>>,
    /// For each resting server, the time until which it gets no request.
    resting: BTreeMap<ServerId, Time>,
}

impl Base {
    pub(super) fn new(writer: FileWriter, number: u64, positions: &[Position], read: Read) -> Self {
        let ranges = SlotId::all().zip(positions).filter(|(_, it)| it.lsn > Lsn::default());
        let ranges = ranges.map(|(slot, &Position { epoch, lsn })| {
            (slot, Range { slot, epoch, above: Lsn::default(), upto: lsn })
        });
        Self {
            writer,
            number,
            incomplete: read.left_out,
            read,
            left: ranges.collect(),
            asked: BTreeMap::new(),
            resting: BTreeMap::new(),
        }
    }

    pub(super) fn is_read(&self) -> bool {
        self.left.is_empty() && self.asked.is_empty()
    }

    /// Returns the earliest time at which a server's rest ends.
    pub(super) fn deadline(&self) -> Option<Time> {
        self.resting.values().min().copied()
    }

    /// Asks each primary that is neither busy nor resting for its next page.
    pub(super) fn ask(&mut self, primaries: &BTreeMap<SlotId, ServerId>, requests: &mut Requests) {
        self.resting.retain(|_, until| *until > requests.now);
        let busy: BTreeSet<ServerId> =
            self.asked.keys().chain(self.resting.keys()).copied().collect();
        self.left.retain(|slot, range| {
            let Some(server) = primaries.get(slot).filter(|it| !busy.contains(it)) else {
                return true;
            };
            let ranges = self.asked.entry(*server).or_default();
            let is_full = ranges.len() == RANGE_COUNT_MAX;
            if !is_full {
                ranges.push(*range);
            }
            is_full
        });
        for (&server, ranges) in self.asked.iter().filter(|(server, _)| !busy.contains(server)) {
            let read = Read { ranges: ranges.clone(), ..self.read.clone() };
            requests.ask(server, Purpose::Base(server), Request::Read(read));
        }
    }

    /// Requeues the unread ranges that were requested from `server`, and lets it rest until
    /// `until`.
    pub(super) fn rest(&mut self, server: ServerId, until: Time) {
        let ranges = self.asked.remove(&server).unwrap_or_default();
        let unread = ranges.into_iter().filter(|range| range.above < range.upto);
        self.left.extend(unread.map(|range| (range.slot, range)));
        self.resting.insert(server, until);
    }

    /// Adds a server's page. Returns whether the base has made progress.
    pub(super) fn take_page(
        &mut self,
        server: ServerId,
        page: Page,
        requests: &mut Requests,
    ) -> io::Result<bool> {
        let mut has_advanced = false;
        let mut unreadable = None;
        for (range, mut part) in self.asked.entry(server).or_default().iter_mut().zip(page.slots) {
            if range.slot != part.slot || !part.is_readable {
                unreadable = unreadable.or(Some(range.slot));
                continue;
            }
            // Drop tombstones: no file comes before a base, so they have nothing to hide.
            part.records.retain(|record| record.value.is_some() || is_clearing(&record.key));
            self.writer.add_records(part.slot, &part.records)?;
            has_advanced |= part.upto > range.above;
            range.above = range.above.max(part.upto);
        }
        if let Some(slot) = unreadable.filter(|_| !has_advanced) {
            let address = requests.addresses.get(&server).cloned().unwrap_or_default();
            requests.complain(Trouble::Unreadable(address, slot));
        }
        Ok(has_advanced)
    }
}
