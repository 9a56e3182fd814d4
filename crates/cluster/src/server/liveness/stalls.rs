//! Finds *stalled* peers, which block writes without being silent: they send heartbeats, but make
//! no progress (R16). A peer that is only slow must not count as stalled (R28).
//!
//! | a peer is stalled if | for | it loses |
//! |---|---|---|
//! | one of its syncs runs | the limit | all its slots |
//! | it sends no lease renewal | the limit and eight of its slowest syncs | all its slots |
//! | it leaves messages on the data connection unanswered | the limit and eight of its slowest syncs | this primary's slots |
//!
//! The limit is [`Config::stall`](crate::Config), or four times this server's own slowest sync if
//! that is longer. The timers of the last two rows restart whenever a heartbeat shows progress: the
//! peer is receiving a large value, or waits for syncs that keep completing.
//!
//! Lease renewals use the heartbeat connection, or the data connection while the heartbeat
//! connection is not open. A new connection does not restart the timers of a stall.

use std::time::Duration;

use crate::event::Cause;
use crate::rules::{accusations, progress};
use crate::server::peer::Peer;
use crate::server::replication::Secondary;
use crate::server::server_machine::Server;
use crate::types::{ServerId, Time};

/// The result of checking one peer.
struct Verdict {
    stall: Option<Cause>,
    is_well: bool,
    is_lagging: bool,
    /// When the oldest unanswered message was sent, if its answer is overdue.
    overdue_since: Option<Time>,
}

impl Server {
    /// Decides which peers are stalled, and which are healthy.
    pub(super) fn check_progress(&mut self, now: Time) {
        let verdicts: Vec<Verdict> =
            self.peers.iter().map(|(id, peer)| self.verdict_on(*id, peer, now)).collect();
        for (peer, verdict) in self.peers.values_mut().zip(verdicts) {
            peer.health.stall = verdict.stall;
            peer.health.is_well = verdict.is_well;
            peer.health.is_lagging = verdict.is_lagging;
            if let Some(since) = verdict.overdue_since {
                // Record this for the whole connection, so that a slot that was idle until now does
                // not wait a full timeout of its own for this peer.
                peer.health.note_broken(since);
            }
        }
    }

    fn verdict_on(&self, id: ServerId, peer: &Peer, now: Time) -> Verdict {
        let stall = if self.wanted_peers.contains(&id) { self.stall(peer, now) } else { None };
        let awaited_since = peer.sessions.unacked_since();
        let is_overdue = self.overdue(peer, awaited_since, now).is_some();
        let is_heard = self.was_heard_within(id, self.config.silence_max, now);
        Verdict {
            stall,
            is_well: stall.is_none() && !is_overdue && is_heard,
            is_lagging: self.is_lagging(peer, now),
            overdue_since: if is_overdue { awaited_since } else { None },
        }
    }

    /// Returns why a peer that sends heartbeats is stalled for all its slots: its disk hangs, or
    /// its state machine is stuck. Returns `None` if neither is the case.
    fn stall(&self, peer: &Peer, now: Time) -> Option<Cause> {
        let health = &peer.health;
        if self.liveness.pauses.awake(health.heard_at()?, now) >= self.config.silence_max {
            // The peer is silent, not stalled.
            return None;
        }
        let running = health.syncs().running;
        if progress::is_disk_hung(running >= progress::sync_max(&self.config, self.liveness.syncs))
        {
            return Some(Cause::HungDisk(running));
        }
        let renewal_heard_at = peer.lease.heard_at().unwrap_or_default();
        let idle = self
            .liveness
            .pauses
            .awake(renewal_heard_at.max(health.wanted_at).max(health.advanced_at), now);
        progress::is_stuck(idle >= self.answer_max(peer)).then_some(Cause::Stuck(idle))
    }

    /// Returns whether a peer has left a message unanswered for a third of its time limit. Writes
    /// then stop waiting for the peer where it is a learner, so that the replicas still get their
    /// full time limit if their connections are dead too.
    fn is_lagging(&self, peer: &Peer, now: Time) -> bool {
        let awaited_since = peer.sessions.unacked_since();
        self.waited(peer, awaited_since, now)
            .is_some_and(|waited| waited >= self.answer_max(peer) / 3)
    }

    /// Returns how long a peer has shown no progress, if this server waits for its answer.
    fn waited(&self, peer: &Peer, awaited_since: Option<Time>, now: Time) -> Option<Duration> {
        let since = awaited_since?.max(peer.health.answered_at).max(peer.health.advanced_at);
        Some(self.liveness.pauses.awake(since, now))
    }

    fn answer_max(&self, peer: &Peer) -> Duration {
        progress::answer_max(
            progress::sync_max(&self.config, self.liveness.syncs),
            peer.health.syncs(),
        )
    }

    /// Returns how long this server has waited for a peer's answer, if that is too long.
    fn overdue(&self, peer: &Peer, awaited_since: Option<Time>, now: Time) -> Option<Duration> {
        let waited = self.waited(peer, awaited_since, now)?;
        progress::is_unanswered(waited >= self.answer_max(peer)).then_some(waited)
    }

    /// Returns how long this primary has waited for a secondary's answer, if that is too long.
    /// `extra_wait` extends the limit only for a peer without heartbeats.
    pub(super) fn unanswered_for(
        &self,
        id: ServerId,
        secondary: &Secondary,
        extra_wait: Duration,
        now: Time,
    ) -> Option<Duration> {
        let peer = self.peers.get(&id)?;
        if peer.health.terms.is_none() {
            // Without heartbeats, a slow server cannot be distinguished from a stalled one.
            let waited = self.liveness.pauses.awake(secondary.awaited_since()?, now);
            let is_overdue = waited >= self.config.prepare_max + extra_wait;
            return is_overdue.then_some(waited);
        }
        if secondary.is_live() && secondary.awaited_since().is_none() {
            return None;
        }
        let broken_at = peer.health.broken_at.map(|at| at.max(secondary.listed_at()));
        self.overdue(peer, secondary.awaited_since().into_iter().chain(broken_at).min(), now)
    }

    /// Returns whether this server can do its work, so that it may send heartbeats and lease
    /// renewals: its disk has not failed, it can store records and maps, and it accepts connections
    /// (R16).
    pub(super) fn can_work(&self, now: Time) -> bool {
        // The limit grows with the age of the running sync, so a sync that hangs does not silence
        // this server. Whether that is a stall is left to the peers, because their disks may hang
        // too.
        let wait_max = progress::answer_max(self.config.stall, self.liveness.syncs);
        !self.disk.has_failed()
            && !self.liveness.is_refusing_connections
            && !self.awaits_disk_for(wait_max, now)
    }

    fn awaits_disk_for(&self, limit: Duration, now: Time) -> bool {
        // Waiting for a map to be stored counts too, because it blocks slots just as an unsynced
        // record does.
        let map = self.membership.storing_map_since();
        let mut awaited = self.disk.syncing_since().into_iter().chain(map);
        accusations::must_fall_silent(awaited.any(|since| now.since(since) >= limit))
    }

    /// Returns whether this server's own disk hangs. The server then accuses nobody.
    pub(super) fn is_disk_hung(&self) -> bool {
        self.liveness.syncs.running >= self.config.stall
    }

    /// Returns whether this server and all its peers make progress. If so, waiting operations
    /// finish by themselves, however slow the cluster is.
    #[must_use]
    pub fn is_all_well(&self, now: Time) -> bool {
        let is_well = |id: &ServerId| {
            self.peers.get(id).is_some_and(|peer| peer.health.is_well) && !self.is_missed(*id, now)
        };
        self.can_work(now) && !self.is_disk_hung() && self.wanted_peers.iter().all(is_well)
    }
}
