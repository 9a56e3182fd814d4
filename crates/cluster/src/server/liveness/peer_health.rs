//! What a server knows about the health of one peer (R16, R27, R28).

use std::time::Duration;

use crate::capabilities::Capabilities;
use crate::event::{Cause, Link};
use crate::message::{Heartbeat, SyncTimes, Terms};
use crate::rules::progress;
use crate::types::{Number, Time};

/// How long a server that stalled may not become a member, the first time.
const QUARANTINE_MIN: Duration = Duration::from_secs(10);
/// The longest such time. A server that then works for this long starts again from the shortest.
const QUARANTINE_MAX: Duration = Duration::from_secs(600);

#[derive(Debug, Default)]
pub(crate) struct Health {
    /// The life of the peer that the heartbeats belong to.
    pub(super) life: Option<u64>,
    /// The heartbeat connection that this server opened.
    pub(super) link: Option<HeartbeatLink>,
    /// No new one is opened before this time.
    pub(super) connect_at: Time,
    /// The terms of the peer's present life. A peer that has stated none sends no heartbeats.
    pub(super) terms: Option<Terms>,
    /// Its newest heartbeat, and when that arrived.
    newest: Option<(Heartbeat, Time)>,
    /// When this server sent the newest heartbeat that the peer has heard.
    pub(super) echoed_at: Option<Time>,
    /// Since when the two servers share a slot.
    pub(super) wanted_at: Time,
    /// When a heartbeat last showed that it works on something long.
    pub(super) advanced_at: Time,
    /// When it last answered on the data connection.
    pub(super) answered_at: Time,
    /// When a data connection first ended after its last answer, or since when it owed one when
    /// the connection ended or its answer became overdue.
    pub(super) broken_at: Option<Time>,
    /// Whether the latest attempt to connect was refused, and the peer has not been heard since.
    pub(super) is_refusing: bool,
    /// Why it counts as stalled, if it does. It is then granted no leases (R27).
    pub(super) stall: Option<Cause>,
    /// Whether it was heard and made progress at the last check.
    pub(super) is_well: bool,
    /// Whether it then had owed an answer for so long that writes do not wait for it as a learner.
    pub(super) is_lagging: bool,
    /// The last time in which it could not become a member.
    quarantine: Option<Quarantine>,
    /// The request for its removal, while the outcome is not known. Until then it is granted no
    /// leases (R15).
    pub(super) accused: Option<Number>,
    /// Whether it has left records unacknowledged for too long. Then it is granted no read lease
    /// (R16, R21).
    pub(super) is_suspect: bool,
    /// Whether its newest beacon says that its disk is full.
    pub(super) is_full: bool,
    /// What is left of the bytes of drains that its last beacon has allowed (R65).
    pub(super) drain_len: Option<u64>,
}

#[derive(Clone, Copy, Debug)]
struct Quarantine {
    until: Time,
    duration: Duration,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct HeartbeatLink {
    pub(super) link: Link,
    pub(super) is_connected: bool,
    /// When it was opened, or last brought something.
    pub(super) heard_at: Time,
}

impl Health {
    /// Records a heartbeat, unless a newer one has come on another connection.
    pub(super) fn note(&mut self, heartbeat: Heartbeat, arrived_at: Time) {
        self.echoed_at = self.echoed_at.max(heartbeat.echo);
        let before = self.newest.map(|(before, _)| before);
        if before.is_some_and(|before| before.sent_at >= heartbeat.sent_at) {
            return;
        }
        if progress::has_advanced(
            before.is_some_and(|before| before.progress != heartbeat.progress),
        ) {
            self.advanced_at = arrived_at;
        }
        self.newest = Some((heartbeat, arrived_at));
    }

    /// Returns when its newest heartbeat arrived.
    pub(super) fn heard_at(&self) -> Option<Time> {
        if !progress::is_sign_of_life() {
            return None;
        }
        self.newest.map(|(_, arrived_at)| arrived_at)
    }

    /// Returns how long its disk takes, as its newest heartbeat says.
    pub(crate) fn syncs(&self) -> SyncTimes {
        self.newest.map(|(heartbeat, _)| heartbeat.syncs).unwrap_or_default()
    }

    /// Forgets what belonged to an earlier life of the peer.
    pub(super) fn forget_life(&mut self, now: Time) {
        // An accusation stands until the ECS has answered it, also if the peer restarts.
        let Self { life, link, accused, is_suspect, is_full, drain_len, .. } = *self;
        *self = Self {
            life,
            link,
            accused,
            is_suspect,
            is_full,
            drain_len,
            wanted_at: now,
            ..Self::default()
        };
    }

    /// Keeps it from becoming a member for a while, twice as long as the last time.
    pub(super) fn begin_quarantine(&mut self, now: Time) {
        if self.is_quarantined(now) {
            return;
        }
        let duration = match self.quarantine {
            Some(last) if now.since(last.until) < QUARANTINE_MAX => {
                (last.duration * 2).min(QUARANTINE_MAX)
            }
            _ => QUARANTINE_MIN,
        };
        self.quarantine = Some(Quarantine { until: now + duration, duration });
    }

    pub(crate) fn is_quarantined(&self, now: Time) -> bool {
        self.quarantine.is_some_and(|quarantine| now < quarantine.until)
    }

    pub(crate) fn is_stalled(&self) -> bool {
        self.stall.is_some()
    }

    /// Returns whether it was heard and answered in good time at the last check.
    pub(crate) fn keeps_up(&self) -> bool {
        self.is_well && !self.is_lagging
    }

    pub(crate) fn has_full_disk(&self) -> bool {
        self.is_full
    }

    pub(crate) fn drain_len(&self) -> Option<u64> {
        self.drain_len
    }

    /// Counts a drain that is sent to its full disk.
    pub(crate) fn charge_drain(&mut self, len: u64) {
        self.drain_len = self.drain_len.map(|left_len| left_len.saturating_sub(len));
    }

    /// Returns what its present life has stated that it can do.
    pub(crate) fn capabilities(&self) -> Capabilities {
        self.terms.map(|terms| terms.capabilities).unwrap_or_default()
    }

    /// Records that the two servers begin to share a slot. It owed no beacons before.
    pub(crate) fn note_wanted(&mut self, now: Time) {
        self.wanted_at = now;
    }

    /// Records that it has accepted a connection.
    pub(crate) fn note_connected(&mut self) {
        self.is_refusing = false;
    }

    /// Records that it has refused a data connection.
    pub(crate) fn note_refused(&mut self) {
        self.is_refusing = true;
    }

    /// Returns when it last answered on the data connection.
    pub(crate) fn answered_at(&self) -> Time {
        self.answered_at
    }

    /// Records an answer on the data connection.
    pub(crate) fn note_answer(&mut self, now: Time) {
        self.answered_at = now;
        self.broken_at = None;
    }

    /// Records that the data connection has not worked `since` then. An earlier time stays, until
    /// the peer answers.
    pub(crate) fn note_broken(&mut self, since: Time) {
        self.broken_at.get_or_insert(since);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_stall_doubles_the_quarantine_up_to_its_limit_and_a_quiet_time_resets_it_r28() {
        let mut health = Health::default();
        let mut now = Time(0);
        let lens = [0, 0, 0, 0, 0, 0, 0, 599, 600].map(|quiet| {
            now = now + Duration::from_secs(quiet);
            let begin = now;
            while now == begin || health.is_quarantined(now) {
                health.begin_quarantine(now);
                now = now + Duration::from_secs(1);
            }
            now.since(begin).as_secs()
        });
        assert_eq!(lens, [10, 20, 40, 80, 160, 320, 600, 600, 10]);
    }
}
