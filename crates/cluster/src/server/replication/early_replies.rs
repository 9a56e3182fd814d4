//! Acknowledges writes to a relaxed database before they are synced, so that a cache never waits
//! for a disk.
//!
//! Such a write is appended, synced and committed like any other. Only its reply comes earlier: when
//! the slot's *reply point* reaches it (R140).
//!
//! ```text
//!   committed │ relaxed, and written at all members │ synced, or not written everywhere │ …
//!        commit point                          reply point
//! ```
//!
//! The reply point passes only relaxed records, so no reply depends on a vote or on a synced write
//! that a power loss may undo. The point is valid for the primary's term. The module `written`
//! explains how the primary learns what the other members have written.
//!
//! Two kinds of writes can be relaxed: a short write, and a commit without votes whose requests all
//! ask for the same durability. Pages and stored replies name no database, so they are relaxed if
//! the rest of their atomic batch is. Votes, decisions, staged pages, fences, flushes, sweeps and
//! evictions are never relaxed (R138). Events are still sent only after the commit (R70). After a
//! failed sync, a slot's only member refuses reads of keys with pending records.

use std::collections::VecDeque;
use std::time::Duration;

use super::local_slot::{LocalSlot, Primary};
use super::waiters::{Awaiting, Waiters};
use crate::rules::safe_reads;
use crate::server::server_machine::{Context, Server};
use crate::storage_types::Position;
use crate::txn::ledger;
use crate::types::{Epoch, Lsn, SlotId, Time};
use crate::write::Durability;

/// Early replies stop once an unfinished sync of this server has taken this long. A record waits
/// for two syncs at most, so this bounds what a power loss can lose (R143).
const SYNC_TIME_MAX: Duration = Duration::from_millis(100);

/// Early replies also stop while a member has left a message unacknowledged for this long: twice
/// `SYNC_TIME_MAX`.
const ACKNOWLEDGEMENT_TIME_MAX: Duration = Duration::from_millis(200);

/// The capacity that a slot's list of relaxed records keeps when it is empty.
const KEPT_COUNT_MAX: usize = 64;

/// A primary's state of relaxed writes in one slot.
#[derive(Debug, Default)]
pub(super) struct EarlyReplies {
    /// The reply point while it is above the commit point, and zero otherwise.
    point: Lsn,
    /// The lsns of the relaxed records above both the commit point and the reply point, in
    /// ascending order.
    relaxed: VecDeque<Lsn>,
    /// Operations that must wait for the commit, even if the reply point passes their record.
    pub(super) commit_waiters: Waiters,
}

impl EarlyReplies {
    /// Returns whether the slot has a pending relaxed record, or had one until just now.
    pub(super) fn is_active(&self) -> bool {
        self.point > Lsn(0) || !self.relaxed.is_empty() || !self.commit_waiters.is_empty()
    }

    /// Forgets the relaxed records up to an lsn, which has become the commit point or the reply
    /// point.
    fn forget_upto(&mut self, lsn: Lsn) {
        let count = self.relaxed.partition_point(|relaxed| *relaxed <= lsn);
        self.relaxed.drain(..count);
        if self.relaxed.is_empty() {
            self.relaxed.shrink_to(KEPT_COUNT_MAX);
        }
    }
}

/// Returns whether a write to the relaxed `database` may change the record `name` and still be
/// answered early. Only keys of that database qualify (R138). Pages and stored replies name no
/// database, so the other records of their atomic batch decide.
fn belongs_to(database: u8, name: &[u8]) -> bool {
    match record_names::key_in(name) {
        Some((of, _)) => of == database || mutant!("a relaxed change of another database"),
        None => record_names::is_page(name) || ledger::is_reply(name),
    }
}

impl Primary {
    /// Returns the lsn up to which all replicas and any joining learner have written the log.
    fn written_by_secondaries(&self) -> Lsn {
        let counted = self.secondaries.values().filter(|secondary| {
            secondary.counts()
                && !(secondary.is_learner && mutant!("an early reply without a joiner"))
        });
        counted.map(|secondary| secondary.written_upto()).min().unwrap_or(Lsn(u64::MAX))
    }
}

impl LocalSlot {
    /// Returns the lsn up to which writes may have been answered.
    pub(crate) fn reply_point(&self) -> Lsn {
        let early = self.primary().map(|primary| primary.early_replies.point);
        early.unwrap_or_default().max(self.commit)
    }

    /// Returns whether this primary may have answered writes that it has not published.
    #[inline]
    pub(crate) fn has_early_replies(&self) -> bool {
        self.reply_point() > self.commit
    }

    /// Returns whether this primary's pending records need a commit, not just an early reply: one
    /// of them is not relaxed, or an operation waits for their commit.
    pub(super) fn awaits_commit(&self) -> bool {
        let Some(early) = self.primary().map(|primary| &primary.early_replies) else {
            return false;
        };
        // Count the unanswered records by subtracting lsns, which have no gaps within an epoch.
        // Records of an older epoch only make the count too high, which is safe.
        let last = self.pending.last().unwrap_or_default();
        let unanswered_count = last.0.saturating_sub(self.reply_point().0);
        unanswered_count > early.relaxed.len() as u64 || !early.commit_waiters.is_empty()
    }

    /// Returns the lsn to which the reply point can rise, if it can. This server has written its log
    /// up to `written`.
    fn next_reply_point(&self, written: Position) -> Option<Lsn> {
        let primary = self.primary()?;
        let written_by_secondaries = primary.written_by_secondaries();
        let passable = self.pending.above(self.reply_point()).take_while(|item| {
            let is_relaxed = primary.early_replies.relaxed.binary_search(&item.info.lsn).is_ok()
                || mutant!("a reply point that passes a synced record");
            let is_written_here = item.position <= written
                || mutant!("an early reply before the primary's own write");
            is_relaxed && is_written_here && item.info.lsn <= written_by_secondaries
        });
        passable.map(|item| item.info.lsn).last()
    }
}

impl Server {
    /// Allows an early reply for the records that were just proposed with `lsn`, if their write is
    /// relaxed and they change only that write's database.
    #[inline]
    pub(crate) fn relax(&mut self, slot: SlotId, lsn: Lsn, durability: Durability) {
        if let Durability::Relaxed(database) = durability {
            self.relax_in(database, slot, lsn);
        }
    }

    fn relax_in(&mut self, database: u8, slot: SlotId, lsn: Lsn) {
        let Some(local) = self.local_slot_mut(slot) else { return };
        let mut position = None;
        for item in local.pending.iter().rev().take_while(|item| item.info.lsn == lsn) {
            if !belongs_to(database, &item.info.key) {
                return;
            }
            position = position.max(Some(item.position));
        }
        let Some((position, primary)) = position.zip(local.primary_mut()) else { return };
        primary.early_replies.relaxed.push_back(lsn);
        self.disk.await_write_of(slot, position);
        self.delay_sync_upto(position);
        self.ask_secondaries_for_written(slot);
    }

    /// Raises a slot's reply point if possible, and sends the replies up to that point.
    #[inline]
    pub(super) fn reply_early(&mut self, slot: SlotId, cx: &mut Context<'_>) {
        if self.primary(slot).is_some_and(|primary| primary.early_replies.is_active()) {
            self.advance_reply_point(slot, cx);
        }
    }

    fn advance_reply_point(&mut self, slot: SlotId, cx: &mut Context<'_>) {
        // Find the new reply point.
        let may_rise = self.may_reply_early(slot, cx.now);
        let written = self.disk.written();
        let Some(local) = self.local_slot_mut(slot) else { return };
        let commit = local.commit;
        let old_point = local.reply_point();
        let risen = if may_rise { local.next_reply_point(written) } else { None };
        let point = risen.unwrap_or(old_point);
        let is_early = point > commit;
        let Some(primary) = local.primary_mut() else { return };
        primary.early_replies.point = if is_early { point } else { Lsn(0) };
        primary.early_replies.forget_upto(point);
        let has_commit_waiters = !primary.early_replies.commit_waiters.is_empty();

        // A reader with a permit sees only published records. So the permit must exclude the
        // pending keys before the first early reply is sent (R141).
        let is_replica = false;
        let excludes = safe_reads::excludes_pending_keys(is_replica, is_early);
        self.permits.exclude_pending_keys(slot, excludes);
        if !may_rise {
            self.hurry_syncs();
        }
        if is_early {
            self.answer_waiters(slot, point, Awaiting::ReplyPoint, cx);
        }
        if has_commit_waiters {
            self.answer_waiters(slot, commit, Awaiting::Commit, cx);
        }
    }

    /// Returns whether all disks of a slot keep up (R143), and no backup is about to take a
    /// snapshot (R146).
    fn may_reply_early(&self, slot: SlotId, now: Time) -> bool {
        if self.disk.has_failed() || self.history.holds_early_replies(now) {
            return false;
        }
        let is_late = |since: Option<Time>, limit| since.is_some_and(|at| now.since(at) >= limit);
        let secondaries =
            self.primary(slot).into_iter().flat_map(|primary| primary.secondaries.iter());
        let mut peers = secondaries
            .filter(|(_, secondary)| secondary.counts())
            .filter_map(|(id, _)| self.peers.get(id));
        let is_any_late = is_late(self.disk.syncing_since(), SYNC_TIME_MAX)
            || peers.any(|peer| is_late(peer.sessions.unacked_since(), ACKNOWLEDGEMENT_TIME_MAX));
        !is_any_late || mutant!("early replies on a hanging disk")
    }

    /// Returns the reply points of the slots in which this primary has answered writes that are not
    /// committed yet.
    pub fn early_reply_points(&self) -> impl Iterator<Item = (SlotId, Lsn)> {
        let early = self.local_slots.iter().filter(|local| local.has_early_replies());
        early.map(|local| (local.slot, local.reply_point()))
    }

    /// Returns whether this server knows that a slot's records up to an lsn are committed.
    #[must_use]
    pub fn has_committed(&self, slot: SlotId, lsn: Lsn) -> bool {
        self.local_slot(slot).is_some_and(|local| local.commit >= lsn)
    }

    /// Returns the slots of which this process is the primary, with their terms.
    pub fn led_terms(&self) -> impl Iterator<Item = (SlotId, Epoch)> {
        let led = self.local_slots.iter().filter(|local| local.primary().is_some());
        led.map(|local| (local.slot, local.term))
    }
}
