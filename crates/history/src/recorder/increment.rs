//! Reads one increment from all primaries in parallel. For each slot, it reads the records from the
//! slot's *position* (the epoch and lsn that the history has reached) up to a restore point.
//!
//! A slot that cannot be read keeps the position that it has reached, and makes the restore point
//! incomplete (R130).

use std::collections::{BTreeMap, VecDeque};
use std::io;

use cluster::history::{
    ChainEnd, Edit, Page, Position, Range, Read, Request, RestorePoint, Settle,
};
use cluster::{Lsn, Record, ServerId, SlotId};

use super::requests::{Purpose, RANGE_COUNT_MAX, Requests};
use crate::files::FileWriter;

/// The changes between the end of the chain and a restore point.
#[derive(Debug, Default)]
pub(super) struct Changes {
    /// The ranges that each primary has yet to send.
    ranges: BTreeMap<ServerId, VecDeque<Range>>,
    /// For each primary, its slots with open votes. Empty if none of those votes can have
    /// committed.
    votes: BTreeMap<ServerId, Vec<SlotId>>,
}

impl Changes {
    /// Compares a restore point with the chain's positions, and raises their epochs to those of the
    /// restore point.
    pub(super) fn find(
        restore_point: &RestorePoint,
        positions: &mut [Position],
    ) -> Result<Self, ChainEnd> {
        let mut changes = Self::default();
        for point in &restore_point.slots {
            let position = positions.get_mut(usize::from(point.slot.index()));
            let position = position.ok_or(ChainEnd::OtherSource)?;
            let range = point.range_above(*position)?;
            position.epoch = position.epoch.max(point.epoch);
            if let Some(range) = range {
                changes.ranges.entry(point.primary).or_default().push_back(range);
            }
            if point.has_votes && restore_point.is_exact() && !restore_point.committed.is_empty() {
                changes.votes.entry(point.primary).or_default().push(point.slot);
            }
        }
        Ok(changes)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.ranges.is_empty() && self.votes.is_empty()
    }
}

/// An increment that is being read.
#[derive(Debug)]
pub(super) struct Increment {
    pub(super) writer: FileWriter,
    /// The position that the file has reached in each slot.
    pub(super) positions: Vec<Position>,
    /// Whether all records so far are exactly those of the restore point.
    pub(super) is_exact: bool,
    /// The template for page requests, without ranges.
    read: Read,
    changes: Changes,
}

impl Increment {
    pub(super) fn new(
        writer: FileWriter,
        positions: Vec<Position>,
        changes: Changes,
        read: Read,
    ) -> Self {
        Self { writer, positions, is_exact: true, read, changes }
    }

    /// Sends the first requests.
    pub(super) fn begin(&mut self, restore_point: &RestorePoint, requests: &mut Requests) {
        self.is_exact = restore_point.is_exact();
        for (server, slots) in std::mem::take(&mut self.changes.votes) {
            let committed = restore_point.committed.clone();
            let settle = Settle {
                restore_point: restore_point.id,
                left_out: self.read.left_out,
                slots,
                committed,
            };
            requests.ask(server, Purpose::Settle, Request::Settle(settle));
        }
        for &server in self.changes.ranges.keys() {
            self.ask_for_page(server, requests);
        }
    }

    fn ask_for_page(&self, server: ServerId, requests: &mut Requests) {
        let ranges = self.changes.ranges.get(&server).into_iter().flatten();
        let ranges: Vec<Range> = ranges.take(RANGE_COUNT_MAX).copied().collect();
        if !ranges.is_empty() {
            let read = Read { ranges, ..self.read.clone() };
            requests.ask(server, Purpose::Increment(server), Request::Read(read));
        }
    }

    /// Adds a server's page, and asks for its next one.
    pub(super) fn take_page(
        &mut self,
        server: ServerId,
        page: Page,
        requests: &mut Requests,
    ) -> io::Result<()> {
        let ranges = self.changes.ranges.entry(server).or_default();
        let mut has_advanced = false;
        for part in page.slots {
            let Some(range) = ranges.front_mut().filter(|it| it.slot == part.slot) else { break };
            let upto = part.upto.clamp(range.above, range.upto);
            has_advanced |= upto > range.above || !part.is_readable;
            self.is_exact &= part.is_readable && part.is_exact;
            if part.is_readable {
                self.writer.add_records(part.slot, &part.records)?;
                range.above = upto;
                if let Some(position) = self.positions.get_mut(usize::from(part.slot.index())) {
                    position.lsn = upto;
                }
            }
            if !part.is_readable || range.above == range.upto {
                ranges.pop_front();
            }
        }
        if has_advanced {
            self.ask_for_page(server, requests);
        } else {
            self.is_exact = false;
        }
        Ok(())
    }

    /// Adds the changes of committed votes (R129).
    pub(super) fn take_settled(&mut self, edits: Vec<(SlotId, Edit)>) -> io::Result<()> {
        for (slot, Edit { key, value, expires_at_ms }) in edits {
            let record = Record { lsn: Lsn::default(), key, value, expires_at_ms, request: None };
            self.writer.add_settled(slot, &[record])?;
        }
        Ok(())
    }
}
