//! Finds peers that send heartbeats and make no progress (R16), and tells them from slow ones (R28).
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
use crate::server::replication::follower_progress::Follower;
use crate::server::server_machine::Server;
use crate::types::{ServerId, Time};

impl Server {
    /// Decides which peers are stalled, and which are well.
    pub(in crate::server) fn judge_progress(&mut self, now: Time) {
        let judge = |(id, peer): (&ServerId, &Peer)| {
            let stall = self.stall(peer, now).filter(|_| self.wanted.contains(id));
            let window = peer.outward.as_ref().map(|outward| &outward.window);
            let owes_since = window.and_then(|window| window.oldest_sent_at());
            let is_overdue = self.overdue(peer, owes_since, now).is_some();
            let (silence, was_heard) = self.silence(*id, Time(0), now);
            let is_heard = was_heard && silence < self.config.silence_max;
            let is_well = stall.is_none() && !is_overdue && is_heard;
            (stall, is_well, self.is_lagging(peer, now), owes_since.filter(|_| is_overdue))
        };
        let verdicts: Vec<_> = self.peers.iter().map(judge).collect();
        for (peer, (stall, is_well, is_lagging, overdue_since)) in
            self.peers.values_mut().zip(verdicts)
        {
            (peer.health.stall, peer.health.is_well) = (stall, is_well);
            peer.health.is_lagging = is_lagging;
            // Slots that were idle so far do not wait for it anew.
            peer.health.broken_at = peer.health.broken_at.or(overdue_since);
        }
    }

    /// Returns why a peer that sends heartbeats can serve no slot, if that is so.
    fn stall(&self, peer: &Peer, now: Time) -> Option<Cause> {
        let health = &peer.health;
        health.heard_at().filter(|at| self.pauses.awake(*at, now) < self.config.silence_max)?;
        let running = health.syncs().running;
        if progress::is_disk_hung(running >= progress::sync_max(&self.config, self.syncs)) {
            return Some(Cause::HungDisk(running));
        }
        let beacon_at = peer.lease.heard_at().unwrap_or_default();
        let idle = self.pauses.awake(beacon_at.max(health.wanted_at).max(health.advanced_at), now);
        progress::is_stuck(idle >= self.answer_max(peer)).then_some(Cause::Stuck(idle))
    }

    /// Returns whether a peer has owed an answer for a third of its limit. Writes then stop waiting for it
    /// as a learner, so that the replicas still have their whole limit if their connections are dead too.
    fn is_lagging(&self, peer: &Peer, now: Time) -> bool {
        let owes_since = peer.outward.as_ref().and_then(|outward| outward.window.oldest_sent_at());
        self.waited(peer, owes_since, now).is_some_and(|it| it >= self.answer_max(peer) / 3)
    }

    fn waited(&self, peer: &Peer, owes_since: Option<Time>, now: Time) -> Option<Duration> {
        let since = owes_since?.max(peer.health.answered_at).max(peer.health.advanced_at);
        Some(self.pauses.awake(since, now))
    }

    fn answer_max(&self, peer: &Peer) -> Duration {
        progress::answer_max(progress::sync_max(&self.config, self.syncs), peer.health.syncs())
    }

    /// Returns how long a peer has given no answer although it owes one, if that is too long.
    fn overdue(&self, peer: &Peer, owes_since: Option<Time>, now: Time) -> Option<Duration> {
        let waited = self.waited(peer, owes_since, now)?;
        progress::is_unanswered(waited >= self.answer_max(peer)).then_some(waited)
    }

    /// Returns how long a follower has left this primary waiting, if that is too long by `patience`.
    pub(in crate::server) fn unanswered_for(
        &self,
        (id, follower): (ServerId, &Follower),
        patience: Duration,
        now: Time,
    ) -> Option<Duration> {
        let peer = self.peers.get(&id)?;
        if peer.health.terms.is_none() {
            // Without heartbeats nothing tells a slow server from a stalled one.
            let waited = self.pauses.awake(follower.owes_since?, now);
            return Some(waited).filter(|waited| *waited >= self.config.prepare_max + patience);
        }
        let is_awaited = !follower.is_live() || follower.owes_since.is_some();
        let broken_at = peer.health.broken_at.filter(|_| is_awaited);
        let broken_at = broken_at.map(|at| at.max(follower.listed_at));
        self.overdue(peer, follower.owes_since.into_iter().chain(broken_at).min(), now)
    }

    /// Returns whether this server can do its work, so that it may send heartbeats and beacons: its
    /// disk has not failed, it can store records and maps, and it accepts connections (R16).
    pub(in crate::server) fn can_work(&self, now: Time) -> bool {
        // A sync that does not return is for the peers to judge: their disks may hang too.
        let wait_max = progress::answer_max(self.config.stall, self.syncs);
        !self.has_failed && self.is_accepting && !self.awaits_disk_for(wait_max, now)
    }

    /// Returns whether this server can work by the measure of a peer. One without heartbeats learns of a
    /// disk that hangs only from missing beacons (R16).
    pub(in crate::server) fn can_work_for(&self, id: ServerId, now: Time) -> bool {
        self.can_work(now)
            && (self.has_terms(id) || !self.awaits_disk_for(self.config.sync_max, now))
    }

    fn awaits_disk_for(&self, limit: Duration, now: Time) -> bool {
        // A map that cannot be stored blocks slots in the same way as a record.
        let map = self.persisting.as_ref().map(|_| self.persisting_since);
        let mut awaited = self.syncing.map(|(_, since)| since).into_iter().chain(map);
        accusations::must_fall_silent(awaited.any(|since| now.since(since) >= limit))
    }

    /// Returns whether this server's own disk hangs. It then accuses nobody.
    pub(in crate::server) fn is_disk_hung(&self) -> bool {
        self.syncs.running >= self.config.stall
    }

    /// Returns whether this server and all its peers make progress. Operations that wait then end by
    /// themselves, however slow the cluster is.
    #[must_use]
    pub fn is_all_well(&self, now: Time) -> bool {
        let is_well = |id: &ServerId| {
            self.peers.get(id).is_some_and(|peer| peer.health.is_well) && !self.is_missed(*id, now)
        };
        self.can_work(now) && !self.is_disk_hung() && self.wanted.iter().all(is_well)
    }
}
