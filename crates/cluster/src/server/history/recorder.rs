//! Keeps a recorder from missing deletes. To do so, a server remembers the recorder's *position* in
//! each slot: the lsn up to which the recorder has saved the slot to its disk.
//!
//! A primary keeps the tombstones above that position, within limits (R132). Replicas learn the
//! positions too, so a failover changes nothing.

use std::time::Duration;

use super::History;
use crate::history::{Job, RecorderId, Refusal, Status, Stored};
use crate::server::server_machine::Server;
use crate::storage::Storage;
use crate::types::{Lsn, SlotId, Time};

#[derive(Debug)]
pub(super) struct Recorder {
    id: RecorderId,
    /// When the recorder last reported its positions.
    heard_at: Time,
    /// Whether the storage tracks changes for the recorder.
    is_followed: bool,
    /// Whether the connection of the recorder's last report has ended. If so, another recorder may
    /// begin without waiting.
    has_hung_up: bool,
    /// The recorder's position in each slot, by the slot's number.
    holds: Vec<Hold>,
}

/// The recorder's position in a slot, which holds back the slot's tombstone floor.
#[derive(Clone, Copy, Debug)]
struct Hold {
    position: Lsn,
    /// When the position last advanced, or last was at the commit point.
    advanced_at: Time,
}

impl History {
    /// Refuses a recorder while another recorder is active.
    pub(super) fn admit_recorder(&self, now: Time, id: RecorderId) -> Result<(), Refusal> {
        let is_at_work =
            |it: &Recorder| !it.has_hung_up && now.since(it.heard_at) < self.limits.silence_max;
        match &self.recorder {
            Some(it) if it.id != id && is_at_work(it) => Err(Refusal::OtherRecorder),
            _ => Ok(()),
        }
    }

    fn hold(&self, slot: SlotId) -> Option<Hold> {
        self.recorder.as_ref()?.holds.get(usize::from(slot.index())).copied()
    }

    /// Returns a recorder's position in a slot, or zero if it has reported none.
    pub(super) fn position(&self, id: RecorderId, slot: SlotId) -> Lsn {
        let is_known = self.recorder.as_ref().is_some_and(|recorder| recorder.id == id);
        self.hold(slot).filter(|_| is_known).map_or(Lsn(0), |hold| hold.position)
    }

    /// Returns a function that gives the highest tombstone floor that the recorder allows for a
    /// slot now. `is_full` means that a server lacks space.
    pub(crate) fn floor_limits(
        &self,
        now: Time,
        is_full: bool,
        storage: &dyn Storage,
    ) -> impl Fn(SlotId) -> Lsn + use<'_> {
        let limits = self.limits;
        let has_many_tombstones =
            self.recorder.is_some() && storage.tombstones_len() > limits.tombstones_len_max;
        let hold_max = match is_full || has_many_tombstones {
            true if mutant!("a floor that passes a recorder which is on time") => Duration::ZERO,
            true => limits.full_hold_max,
            false => limits.hold_max,
        };
        move |slot| {
            let is_held = |hold: &Hold| {
                now.since(hold.advanced_at) < hold_max || mutant!("a floor that waits for ever")
            };
            match self.hold(slot).filter(is_held) {
                Some(hold) if !mutant!("a floor that does not wait") => {
                    Lsn(hold.position.0.saturating_add(1))
                }
                _ => Lsn(u64::MAX),
            }
        }
    }
}

impl Server {
    /// Records the positions that a recorder has stored, and frees the records that were preserved
    /// for its snapshot.
    pub(super) fn note_stored(
        &mut self,
        now: Time,
        stored: &Stored,
        storage: &mut dyn Storage,
    ) -> Result<Job, Refusal> {
        self.history.admit_recorder(now, stored.recorder)?;
        let holds = self.local_slots.iter().zip(&stored.positions).map(|(local, position)| {
            let is_behind = position.lsn < local.commit_point();
            let is_stuck = |old: &Hold| is_behind && old.position == position.lsn;
            let new = Hold { position: position.lsn, advanced_at: now };
            self.history.hold(local.slot()).filter(is_stuck).unwrap_or(new)
        });
        let holds: Vec<Hold> = holds.collect();
        let positions = holds.iter().map(|hold| hold.position).collect();
        let Stored { recorder: id, restorable_at_ms, chain_ended_at_ms, .. } = *stored;
        self.history.recorder =
            Some(Recorder { id, heard_at: now, is_followed: true, has_hung_up: false, holds });
        if restorable_at_ms != self.history.status.restorable_at_ms {
            self.history.moves_wait.end();
        }
        self.history.status = Status { restorable_at_ms, chain_ended_at_ms };
        self.history.kept_since = None;
        storage.end_moment();
        Ok(Job::Follow(positions))
    }

    /// Records that a connection on which a recorder has reported has ended. The recorder's
    /// positions are kept.
    pub fn note_recorder_hung_up(&mut self, id: RecorderId) {
        if let Some(recorder) = self.history.recorder.as_mut().filter(|it| it.id == id) {
            recorder.has_hung_up = true;
        }
    }

    /// Forgets the positions of a recorder that was stopped for good, so that no tombstone floor
    /// waits for it.
    pub fn forget_recorder_positions(&mut self) {
        if let Some(recorder) = &mut self.history.recorder {
            recorder.holds.clear();
        }
    }

    /// Stops the storage's work for a recorder that has been silent for too long: frees the records
    /// that are preserved for its snapshot, and stops tracking changes.
    pub(super) fn forget_silent_recorder(&mut self, now: Time, storage: &mut dyn Storage) {
        let history = &mut self.history;
        let silence_max = history.limits.silence_max;
        let is_over = |since: Time| now.since(since) >= silence_max;
        let is_restore_point_over = history.kept_since.take_if(|since| is_over(*since)).is_some();
        if is_restore_point_over {
            storage.end_moment();
        }
        let silent = history.recorder.as_mut().filter(|it| is_over(it.heard_at));
        let was_followed = silent.is_some_and(|it| std::mem::take(&mut it.is_followed));
        // Stop tracking after an abandoned snapshot too. Reading an increment starts the tracking
        // of changes, even if the recorder has never reported a position.
        if is_restore_point_over || was_followed {
            storage.stop_following();
        }
    }
}
