//! Lets a recorder or a backup copy a consistent *snapshot* of all slots, although each primary
//! commits independently. A snapshot (a `RestorePoint`) is the commit points of all slots
//! at one instant (R128). A *recorder* takes a snapshot every few seconds, and saves the records
//! written since the previous one.
//!
//! This module is each server's part of that work. [`crate::history`] defines the requests.
//!
//! | file | what it does |
//! |---|---|
//! | this one | dispatches the requests, and checks whether a read can be served |
//! | `pauses` | stops commits for a snapshot, and reports which slots have not changed meanwhile |
//! | `moves` | delays moves until the next attempt at a snapshot |
//! | `recorder` | remembers how far the recorder has saved each slot, and keeps later tombstones |
//!
//! **Owns** `History`, which is only in memory.
//!
//! **May call** `replication/` for commit points, `requests/` for leases, `txn/` for the
//! committed attempts, and `lineage/` for the lsns that a restart has skipped.

mod moves;
mod pauses;
mod recorder;

use moves::MovesWait;
use pauses::Pause;
use recorder::Recorder;

use super::server_machine::Server;
use crate::event::Action;
use crate::history::restore_point::is_lost;
use crate::history::{
    Answer, ChainEnd, Job, Limits, Range, Read, Refusal, Reply, Request, RestorePointId, SourceId,
    Status,
};
use crate::map::slot_set::SlotSet;
use crate::storage::Storage;
use crate::types::Time;

/// The state that a server keeps for snapshots and for a recorder.
#[derive(Debug, Default)]
pub(crate) struct History {
    limits: Limits,
    /// The snapshots that wait for their release.
    pauses: Vec<Pause>,
    /// Whether one of `pauses` stops commits now.
    is_paused: bool,
    /// The last snapshot that has stopped early replies, and when they resume if that snapshot is
    /// not released. An *early reply* acknowledges a relaxed write before its commit (R146).
    hold: Option<(RestorePointId, Time)>,
    /// The slots that may have something to commit when the pause ends.
    waiting: SlotSet,
    /// How long this server's moves wait for the next attempt at a snapshot.
    moves_wait: MovesWait,
    /// Since when the storage has been preserving the records of a snapshot.
    kept_since: Option<Time>,
    recorder: Option<Recorder>,
    /// A recorder's last report to this server.
    status: Status,
}

impl Server {
    /// Sets the limits on what this server keeps for a recorder, and for how long.
    pub fn limit_history(&mut self, limits: Limits) {
        self.history.limits = limits;
    }

    /// Returns a recorder's last report to this server.
    #[must_use]
    pub fn history_status(&self) -> Status {
        self.history.status
    }

    /// Returns whether a snapshot keeps this server from committing.
    #[must_use]
    pub fn is_paused(&self) -> bool {
        self.history.is_paused()
    }

    /// Returns the id by which a recorder recognises this cluster or standalone server, if this
    /// server can take a snapshot or take part in one. `cluster` is the cluster's id.
    ///
    /// # Errors
    /// The server is starting or has stopped.
    pub fn history_source(&self, cluster: u128) -> Result<SourceId, Refusal> {
        if self.has_stopped() || !self.membership.is_registered() {
            Err(Refusal::Unavailable)
        } else if self.config.is_standalone {
            let is_forgotten = mutant!("a chain that goes on after a standalone server's restart");
            let incarnation = if is_forgotten { 1 } else { self.identity.life.max(1) };
            Ok(SourceId { store: self.me().0, life: incarnation })
        } else {
            Ok(SourceId { store: cluster, life: 0 })
        }
    }

    /// Executes a request, and appends the resulting actions. `Take` is refused here, because the
    /// host passes it to a [`Taker`](crate::history::Taker).
    pub fn answer_history(
        &mut self,
        now: Time,
        request: Request,
        cluster: u128,
        storage: &mut dyn Storage,
        actions: &mut Vec<Action>,
    ) -> Answer {
        let answer = self.history_source(cluster).and_then(|source| match request {
            Request::Take(_) => Err(Refusal::Unavailable),
            Request::Pause(take) => {
                self.pause(now, take, storage).map(|()| Answer::Now(Reply::Done))
            }
            Request::HoldReplies(id) => {
                let reply = self.hold_early_replies(now, id);
                // Sync at once, because the snapshot now waits for the commit of the writes that
                // were acknowledged early.
                self.hurry_syncs();
                self.step_all(now, [], storage, actions);
                Ok(Answer::Now(reply))
            }
            Request::Release(id) => {
                let report = self.release(now, id).ok_or(Refusal::Incomplete)?;
                // An empty step performs the commits that the pause has held back.
                self.step_all(now, [], storage, actions);
                Ok(Answer::Now(Reply::Released(report)))
            }
            Request::Read(read) => self.admit_read(now, source, read).map(Answer::Later),
            Request::Settle(settle) => Ok(Answer::Later(Job::Settle(settle))),
            Request::Stored(store, _) if store != source.store => {
                Err(Refusal::ChainEnded(ChainEnd::OtherSource))
            }
            Request::Stored(_, stored) => {
                self.note_stored(now, &stored, storage).map(Answer::Later)
            }
        });
        answer.unwrap_or_else(|refusal| Answer::Now(Reply::Refused(refusal)))
    }
}

impl Server {
    /// Ends overdue pauses, and frees what is kept for a recorder that is slow or silent.
    pub(super) fn tick_history(&mut self, now: Time, storage: &mut dyn Storage) {
        self.end_overdue_pauses(now);
        self.forget_silent_recorder(now, storage);
    }

    /// Checks a recorder's or a backup's read, and finds the slots that this server cannot serve.
    /// Refuses the whole read if it is meant for another cluster or store, or if a slot may have
    /// lost committed records that the reader has saved. The reader's chain of files cannot be
    /// continued in those cases (R133).
    fn admit_read(&self, now: Time, source: SourceId, read: Read) -> Result<Job, Refusal> {
        if read.source != source {
            return Err(Refusal::ChainEnded(ChainEnd::OtherSource));
        }
        let mut unreadable = Box::<SlotSet>::default();
        for &Range { slot, epoch, above, upto } in &read.ranges {
            if is_lost(epoch, self.map.slot(slot).marks.lost_in) || self.has_skipped(slot, above) {
                return Err(Refusal::ChainEnded(ChainEnd::LostRecords(slot)));
            }
            // A former primary still has the records that it has preserved for a snapshot. But a
            // base (a history's full copy) is read without a snapshot, so it needs a member that
            // may serve reads.
            let has_range = self.local_slot(slot).is_some_and(|it| it.commit_point() >= upto);
            // After a restart with damage, a copy may lack records below its commit point (R81).
            let has_range = has_range
                && (!self.is_unverified(slot)
                    || mutant!("an increment read from an unverified copy"));
            if !has_range || read.restore_point.is_none() && self.may_read(slot, now).is_err() {
                unreadable.insert(slot);
            }
        }
        Ok(Job::Read { read, unreadable, base_rate: self.config.move_rate })
    }
}
