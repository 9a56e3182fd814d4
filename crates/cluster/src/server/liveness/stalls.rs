//! Finds peers that send heartbeats and make no progress (R16), and tells them from slow ones
//! (R28).
//!
//! | a peer is stalled if | for | it loses |
//! |---|---|---|
//! | one of its syncs runs | the limit | all its slots |
//! | it sends no beacon | the limit and eight of its slowest syncs | all its slots |
//! | it owes answers on the data connection and gives none | the same | this primary's slots |
//!
//! The limit is [`Config::stall`](crate::Config), or four of this server's own slowest syncs. The
//! last two times begin anew whenever a heartbeat shows that the peer works on something long.

use std::time::Duration;

use crate::event::Cause;
use crate::rules::{accusations, progress};
use crate::server::peer::Peer;
use crate::server::replication::Follower;
use crate::server::server_machine::Server;
use crate::types::{ServerId, Time};

/// What a check has found of one peer.
struct Verdict {
    stall: Option<Cause>,
    is_well: bool,
    is_lagging: bool,
    /// Since when it owes an answer, if that is too long.
    overdue_since: Option<Time>,
}

impl Server {
    /// Decides which peers are stalled, and which are well.
    pub(super) fn check_progress(&mut self, now: Time) {
        let verdicts: Vec<Verdict> =
            self.peers.iter().map(|(id, peer)| self.verdict_on(*id, peer, now)).collect();
        for (peer, verdict) in self.peers.values_mut().zip(verdicts) {
            peer.health.stall = verdict.stall;
            peer.health.is_well = verdict.is_well;
            peer.health.is_lagging = verdict.is_lagging;
            if let Some(since) = verdict.overdue_since {
                // Slots that were idle so far do not wait for it anew.
                peer.health.note_broken(since);
            }
        }
    }

    fn verdict_on(&self, id: ServerId, peer: &Peer, now: Time) -> Verdict {
        let stall = if self.wanted_peers.contains(&id) { self.stall(peer, now) } else { None };
        let owes_since = peer.sessions.owes_since();
        let is_overdue = self.overdue(peer, owes_since, now).is_some();
        let is_heard = self.was_heard_within(id, self.config.silence_max, now);
        Verdict {
            stall,
            is_well: stall.is_none() && !is_overdue && is_heard,
            is_lagging: self.is_lagging(peer, now),
            overdue_since: if is_overdue { owes_since } else { None },
        }
    }

    /// Returns why a peer that sends heartbeats can serve no slot, if that is so.
    fn stall(&self, peer: &Peer, now: Time) -> Option<Cause> {
        let health = &peer.health;
        if self.liveness.pauses.awake(health.heard_at()?, now) >= self.config.silence_max {
            // It is silent, not stalled.
            return None;
        }
        let running = health.syncs().running;
        if progress::is_disk_hung(running >= progress::sync_max(&self.config, self.liveness.syncs))
        {
            return Some(Cause::HungDisk(running));
        }
        let beacon_at = peer.lease.heard_at().unwrap_or_default();
        let idle = self
            .liveness
            .pauses
            .awake(beacon_at.max(health.wanted_at).max(health.advanced_at), now);
        progress::is_stuck(idle >= self.answer_max(peer)).then_some(Cause::Stuck(idle))
    }

    /// Returns whether a peer has owed an answer for a third of its limit. Writes then stop waiting
    /// for it as a learner, so that the replicas still have their whole limit if their connections
    /// are dead too.
    fn is_lagging(&self, peer: &Peer, now: Time) -> bool {
        let owes_since = peer.sessions.owes_since();
        self.waited(peer, owes_since, now).is_some_and(|waited| waited >= self.answer_max(peer) / 3)
    }

    /// Returns how long a peer that owes an answer has shown no progress.
    fn waited(&self, peer: &Peer, owes_since: Option<Time>, now: Time) -> Option<Duration> {
        let since = owes_since?.max(peer.health.answered_at).max(peer.health.advanced_at);
        Some(self.liveness.pauses.awake(since, now))
    }

    fn answer_max(&self, peer: &Peer) -> Duration {
        progress::answer_max(
            progress::sync_max(&self.config, self.liveness.syncs),
            peer.health.syncs(),
        )
    }

    /// Returns how long a peer has given no answer although it owes one, if that is too long.
    fn overdue(&self, peer: &Peer, owes_since: Option<Time>, now: Time) -> Option<Duration> {
        let waited = self.waited(peer, owes_since, now)?;
        progress::is_unanswered(waited >= self.answer_max(peer)).then_some(waited)
    }

    /// Returns how long a follower has left this primary waiting, if that is too long by
    /// `extra_wait`.
    pub(super) fn unanswered_for(
        &self,
        id: ServerId,
        follower: &Follower,
        extra_wait: Duration,
        now: Time,
    ) -> Option<Duration> {
        let peer = self.peers.get(&id)?;
        if peer.health.terms.is_none() {
            // Without heartbeats nothing tells a slow server from a stalled one.
            let waited = self.liveness.pauses.awake(follower.owes_since()?, now);
            let is_overdue = waited >= self.config.prepare_max + extra_wait;
            return is_overdue.then_some(waited);
        }
        if follower.is_live() && follower.owes_since().is_none() {
            return None;
        }
        let broken_at = peer.health.broken_at.map(|at| at.max(follower.listed_at()));
        self.overdue(peer, follower.owes_since().into_iter().chain(broken_at).min(), now)
    }

    /// Returns whether this server can do its work, so that it may send heartbeats and beacons: its
    /// disk has not failed, it can store records and maps, and it accepts connections (R16).
    pub(super) fn can_work(&self, now: Time) -> bool {
        // A sync that does not return is for the peers to judge: their disks may hang too.
        let wait_max = progress::answer_max(self.config.stall, self.liveness.syncs);
        !self.disk.has_failed()
            && !self.liveness.is_refusing_connections
            && !self.awaits_disk_for(wait_max, now)
    }

    /// Returns whether this server can work by the measure of a peer. One without heartbeats learns
    /// of a disk that hangs only from missing beacons (R16).
    pub(super) fn can_work_for(&self, id: ServerId, now: Time) -> bool {
        self.can_work(now)
            && (self.has_terms(id) || !self.awaits_disk_for(self.config.sync_max, now))
    }

    fn awaits_disk_for(&self, limit: Duration, now: Time) -> bool {
        // A map that cannot be stored blocks slots in the same way as a record.
        let map = self.membership.storing_map_since();
        let mut awaited = self.disk.syncing_since().into_iter().chain(map);
        accusations::must_fall_silent(awaited.any(|since| now.since(since) >= limit))
    }

    /// Returns whether this server's own disk hangs. It then accuses nobody.
    pub(super) fn is_disk_hung(&self) -> bool {
        self.liveness.syncs.running >= self.config.stall
    }

    /// Returns whether this server and all its peers make progress. Operations that wait then end
    /// by themselves, however slow the cluster is.
    #[must_use]
    pub fn is_all_well(&self, now: Time) -> bool {
        let is_well = |id: &ServerId| {
            self.peers.get(id).is_some_and(|peer| peer.health.is_well) && !self.is_missed(*id, now)
        };
        self.can_work(now) && !self.is_disk_hung() && self.wanted_peers.iter().all(is_well)
    }
}
