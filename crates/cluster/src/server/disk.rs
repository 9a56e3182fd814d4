//! Tracks how much of the log is durable, because nothing may be acknowledged before its sync (R3).
//!
//! The host syncs in the background, and reports the *position* (the place in this server's log)
//! that it has reached. The slots that wait for that position are then *touched*: queued, so that
//! the state machine continues their work. After a failed write, all further reports are ignored.
//!
//! A server whose disk has failed gives its slots to the other members. It still answers reads of
//! the slots whose last member it is (R3).

use std::collections::VecDeque;
use std::time::Duration;

use super::server_machine::{Context, Server};
use crate::storage_types::Position;
use crate::types::{SlotId, Time};

/// The state of this server's disk, as the host has reported it.
#[derive(Debug, Default)]
pub(super) struct Disk {
    durable: Position,
    /// The slots that this server leads and that wait for a sync, ordered by the position that the
    /// sync must reach.
    unsynced: VecDeque<(Position, SlotId)>,
    /// The position up to which the kernel has the log, as far as the host has reported it.
    written: Position,
    /// The highest position for which the host must report that the kernel has it. Relaxed writes
    /// wait for that report, not for a sync.
    awaited_write: Position,
    /// The slots that this server leads and that wait for a write, ordered by position.
    unwritten: VecDeque<(Position, SlotId)>,
    /// The oldest sync that has not finished.
    awaited: Option<AwaitedSync>,
    has_failed: bool,
}

#[derive(Clone, Copy, Debug)]
struct AwaitedSync {
    upto: Position,
    since: Time,
}

impl Disk {
    /// Returns the position up to which the log is durable.
    pub(super) fn durable(&self) -> Position {
        self.durable
    }

    /// Returns the position up to which the log survives the end of the process.
    pub(super) fn written(&self) -> Position {
        self.written.max(self.durable)
    }

    /// Asks the host to report when everything up to `position` is written.
    pub(super) fn await_write(&mut self, position: Position) {
        self.awaited_write = self.awaited_write.max(position);
    }

    /// Asks the host to report when everything up to `position` is written, and touches `slot`
    /// then.
    pub(super) fn await_write_of(&mut self, slot: SlotId, position: Position) {
        self.await_write(position);
        self.unwritten.push_back((position, slot));
    }

    /// Returns whether the storage takes no more writes until a restart.
    pub(super) fn has_failed(&self) -> bool {
        self.has_failed
    }

    /// Returns since when this server has waited for its oldest unfinished sync.
    pub(super) fn syncing_since(&self) -> Option<Time> {
        self.awaited.map(|sync| sync.since)
    }

    /// Returns the end of the oldest records that are not durable, if they have waited for `limit`.
    pub(super) fn overdue_upto(&self, now: Time, limit: Duration) -> Option<Position> {
        self.awaited.filter(|sync| now.since(sync.since) >= limit).map(|sync| sync.upto)
    }

    /// Touches a slot later, when everything up to `position` is durable.
    pub(super) fn await_sync(&mut self, slot: SlotId, position: Position) {
        let last = self.unsynced.back().map(|(last, _)| *last).unwrap_or_default();
        self.unsynced.push_back((position.max(last), slot));
    }

    /// Begins to time the next sync, if records wait for one.
    pub(super) fn watch_syncs(&mut self, cx: &Context<'_>) {
        let appended = cx.storage.appended();
        if self.awaited.is_none() && appended > self.durable {
            self.awaited = Some(AwaitedSync { upto: appended, since: cx.now });
        }
    }
}

impl Server {
    /// Returns whether the host must send [`Event::Written`](crate::Event::Written), now that its
    /// kernel has the log up to `written`. The host asks after each write.
    #[must_use]
    #[inline]
    pub fn awaits_write(&self, written: Position) -> bool {
        let disk = &self.disk;
        disk.written < written.min(disk.awaited_write) && !disk.has_failed && !self.has_stopped()
    }

    /// Records that the kernel has the log up to `position`, and touches the slots that waited for
    /// it.
    pub(super) fn handle_write(&mut self, position: Position) {
        let disk = &mut self.disk;
        if disk.has_failed {
            return;
        }
        disk.written = disk.written.max(position);
        while let Some((awaited, slot)) = disk.unwritten.front().copied()
            && awaited <= disk.written
        {
            disk.unwritten.pop_front();
            self.touched.insert(slot);
        }
    }

    /// Records that the log is durable up to `position`, and touches the slots that waited for it.
    pub(super) fn handle_sync(&mut self, position: Position, cx: &mut Context<'_>) {
        let disk = &mut self.disk;
        if disk.has_failed {
            // After a failed write, a position no longer proves that everything before it is
            // durable (R3).
            return;
        }
        disk.durable = disk.durable.max(position);
        if disk.awaited.is_some_and(|sync| sync.upto <= disk.durable) {
            disk.awaited = None;
        }
        while let Some((awaited, slot)) = disk.unsynced.front().copied()
            && awaited <= disk.durable
        {
            disk.unsynced.pop_front();
            self.touched.insert(slot);
        }
        disk.watch_syncs(cx);
    }

    /// Handles a failed disk. Withdraws all read permits, and answers the writes in flight with
    /// *outcome unknown*, because they can no longer become durable.
    pub(super) fn handle_storage_failure(&mut self, cx: &mut Context<'_>) {
        self.permits.withdraw_all();
        self.disk.has_failed = true;
        self.drop_all_waiters(cx);
    }
}
