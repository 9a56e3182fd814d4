//! Measures for how long this server has not heard a peer, or the peer has not heard this server.
//! Times in which this server was paused are left out. Otherwise the server would accuse healthy
//! peers when it wakes up (R15).

use std::time::Duration;

use crate::rules::accusations;
use crate::server::peer::Peer;
use crate::server::server_machine::Server;
use crate::types::{ServerId, Time};

impl Server {
    /// Returns how long a peer has been silent. Time before `listed_at`, when the map made the two
    /// servers share the slot in question, is left out.
    pub(super) fn silence(&self, id: ServerId, listed_at: Time, now: Time) -> Duration {
        let heard_at = self.peers.get(&id).and_then(Peer::heard_at);
        accusations::silence(heard_at, listed_at, &self.liveness.pauses, now)
    }

    pub(super) fn was_heard_since(&self, id: ServerId, since: Time) -> bool {
        self.peers.get(&id).and_then(Peer::heard_at).is_some_and(|at| at >= since)
    }

    /// Returns whether a peer was ever heard, and has been silent for less than `limit`.
    pub(super) fn was_heard_within(&self, id: ServerId, limit: Duration, now: Time) -> bool {
        self.was_heard_since(id, Time(0)) && self.silence(id, Time(0), now) < limit
    }

    /// Returns whether a peer has been silent for less than `silence_max`. Between a pause of this
    /// server and its next tick, every peer counts as heard, because messages may be waiting
    /// unread.
    pub(crate) fn is_heard(&self, id: ServerId, listed_at: Time, now: Time) -> bool {
        let is_awake = self.ticked_at.is_some_and(|at| now.since(at) < self.config.beacon_every);
        !is_awake || self.silence(id, listed_at, now) < self.config.silence_max
    }

    /// Returns how long a peer has not heard this server. The peer's lease renewals and heartbeats
    /// show this: each echoes the time of the newest one that the peer has received.
    pub(super) fn deafness(&self, id: ServerId, listed_at: Time, now: Time) -> Duration {
        let echoed_at = self.peers.get(&id).and_then(Peer::echoed_at);
        accusations::deafness(echoed_at, listed_at, &self.liveness.pauses, now)
    }

    /// Returns whether a peer was never heard, or has been silent or has not heard this server for
    /// two intervals of lease renewals. No server is accused after a shorter silence (see
    /// [`Config::check`](crate::Config::check)).
    pub(crate) fn is_missed(&self, id: ServerId, now: Time) -> bool {
        let missed_after = self.config.beacon_every * 2;
        !self.was_heard_within(id, missed_after, now)
            || self.deafness(id, Time(0), now) >= missed_after
    }
}

impl Peer {
    /// Returns when the peer's newest lease renewal or heartbeat arrived.
    fn heard_at(&self) -> Option<Time> {
        self.lease.heard_at().max(self.health.heard_at())
    }

    /// Returns when this server sent the newest lease renewal or heartbeat that the peer has heard.
    fn echoed_at(&self) -> Option<Time> {
        self.lease.echoed_at().max(self.health.echoed_at)
    }
}
