//! How much of the log is durable, which slots wait for a sync, and whether the disk has failed
//! (R3).

use std::collections::VecDeque;

use super::server_machine::{Context, Server};
use crate::storage_types::Position;
use crate::types::{SlotId, Time};

/// What the host has reported of this server's disk.
#[derive(Debug, Default)]
pub(super) struct Disk {
    durable: Position,
    /// The slots with this server as primary that wait for a sync, in the order of the positions
    /// that it must reach.
    unsynced: VecDeque<(Position, SlotId)>,
    /// The oldest sync that is missing.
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

    /// Returns whether the storage takes no more writes until a restart.
    pub(super) fn has_failed(&self) -> bool {
        self.has_failed
    }

    /// Returns since when the oldest missing sync is missing.
    pub(super) fn syncing_since(&self) -> Option<Time> {
        self.awaited.map(|sync| sync.since)
    }

    /// Has a slot touched when everything up to `position` is durable.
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

    /// Gives up the writes that are under way, because they can no longer become durable.
    pub(super) fn handle_storage_failure(&mut self, cx: &mut Context<'_>) {
        self.permits.withdraw_all();
        self.disk.has_failed = true;
        self.drop_all_waiters(cx);
    }
}
