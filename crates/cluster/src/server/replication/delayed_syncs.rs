//! Group commit for *relaxed* writes, which are acknowledged before their sync. A sync is delayed
//! while only relaxed records wait for it, so that many records share one sync (R170).
//!
//! ```text
//! primary:  Prepare … AskWritten, may delay ──▶ member: writes ──▶ Written … 25 ms … syncs ──▶ Ack
//!           AskWritten, may not delay ────────▶ member: syncs now ──▶ Ack
//! ```
//!
//! A server that has unsynced relaxed records syncs only when some position of its log is *urgent*:
//!
//! | cause | who notices it |
//! |---|---|
//! | the oldest unsynced record has waited for [`DELAY`] | each member |
//! | a message that is not followed by permission to delay | a secondary |
//! | a record that is not relaxed, or a reply that needs a commit | the primary |
//! | a new term, a hand-over, a late disk, a snapshot, or a peer without credit | the primary |
//! | a listing of keys, or `WAITAOF` | the primary's host, by [`Server::hurry_syncs`] |
//!
//! A cause that the primary notices also ends the delay at all its secondaries. Anything else that
//! needs a commit, such as a keyspace event, waits for the delay. The delay counts as part of the
//! sync's time, so the bound on what a power loss can lose stays the same (R143).

use std::time::Duration;

use super::local_slot::Phase;
use super::window::Credit;
use crate::server::server_machine::{Context, Server};
use crate::storage_types::Position;
use crate::types::SlotId;

/// How long a relaxed record waits for others to share its sync. That allows at most 40 syncs a
/// second. It is a quarter of the time limit for a sync (R143), which leaves the rest to the disk.
const DELAY: Duration = Duration::from_millis(25);

/// The state that decides when this server's next sync begins.
#[derive(Debug, Default)]
pub(super) struct DelayedSyncs {
    /// The end of the last record whose sync may be delayed.
    relaxed_upto: Position,
    /// The position up to which the log must be synced at once.
    urgent_upto: Position,
    /// Whether anything has begun to wait for a commit in this step.
    is_commit_awaited: bool,
}

impl Server {
    /// Returns the position that must become durable now, given that the log is written to the
    /// kernel up to `written`. The host calls this after each step, and begins a sync unless a sync
    /// already covers that position.
    #[must_use]
    #[inline]
    pub fn sync_target(&self, written: Position) -> Position {
        let syncs = &self.replication.delayed_syncs;
        if syncs.relaxed_upto > self.disk.durable() && !self.has_stopped() {
            written.min(syncs.urgent_upto)
        } else {
            written
        }
    }

    /// Notes that a record which ends at `position` needs no sync yet.
    pub(super) fn delay_sync_upto(&mut self, position: Position) {
        self.replication.delayed_syncs.relaxed_upto = position;
    }

    /// Ends the delay of all records so far, on this server and on all secondaries. Takes effect
    /// when the current or the next step ends.
    pub fn hurry_syncs(&mut self) {
        self.replication.delayed_syncs.is_commit_awaited = true;
    }

    /// Ends the delay if a slot that this server leads cannot make progress without a commit.
    #[inline]
    pub(crate) fn hurry_syncs_for(&mut self, slot: SlotId) {
        let Some(local) = self.local_slot(slot) else { return };
        let is_changing = local.primary().is_some_and(|primary| primary.phase != Phase::Serving);
        if is_changing || local.awaits_commit() && !mutant!("a synced write behind a delayed sync")
        {
            self.hurry_syncs();
        }
    }

    /// Updates the urgent position of the log from what has happened in this step.
    pub(crate) fn pace_syncs(&mut self, cx: &Context<'_>) {
        let syncs = &mut self.replication.delayed_syncs;
        let lacks_credit =
            self.peers.values().any(|peer| peer.sessions.credit(&self.config) != Credit::Any);
        let is_awaited = std::mem::take(&mut syncs.is_commit_awaited) || lacks_credit;
        let is_due = self.disk.overdue_upto(cx.now, DELAY) > Some(syncs.urgent_upto)
            && !mutant!("a delayed sync that never begins");
        if is_awaited || is_due {
            syncs.urgent_upto = cx.storage.appended();
        }

        for sessions in self.peers.values_mut().map(|peer| &mut peer.sessions) {
            if let Some(urgent) = sessions.inward.as_ref().and_then(|it| it.urgent_upto()) {
                syncs.urgent_upto = syncs.urgent_upto.max(urgent);
            }
            if is_awaited && let Some(outward) = &mut sessions.outward {
                outward.hurry();
                self.replication.has_written_to_exchange |= outward.must_ask_written;
            }
        }
    }
}
