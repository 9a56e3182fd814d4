//! Collects the evidence on whether one peer works: its heartbeats, its answers, and its refused
//! connections. `stalls` and `failure_detection` use this evidence to decide whether the peer is
//! slow, stalled or gone (R16, R27, R28).
//!
//! A peer that has stalled is put in *quarantine*: for a while it is not promoted to a member. The
//! quarantine ends when the peer restarts, and does not apply to a slot that is below
//! `--min-copies` (R28).

use std::time::Duration;

use crate::event::{Cause, Link};
use crate::message::{Heartbeat, HeartbeatHandshake, SyncTimes};
use crate::rules::progress;
use crate::types::{Number, Time};

/// How long a peer's first quarantine lasts (R28).
const QUARANTINE_MIN: Duration = Duration::from_secs(10);
/// The longest quarantine. After this long without a quarantine, a peer's next quarantine starts
/// from the minimum again.
const QUARANTINE_MAX: Duration = Duration::from_secs(600);

#[derive(Debug, Default)]
pub(crate) struct Health {
    /// The run id of the peer's process to which this state belongs.
    pub(super) run_id: Option<u64>,
    /// The heartbeat connection that this server opened.
    pub(super) link: Option<HeartbeatLink>,
    /// No new heartbeat connection is opened before this time.
    pub(super) connect_at: Time,
    /// The handshake of the peer's running process. A peer that has sent no handshake sends no
    /// heartbeats.
    pub(super) terms: Option<HeartbeatHandshake>,
    /// The peer's newest heartbeat, and when it arrived.
    newest: Option<(Heartbeat, Time)>,
    /// When this server sent the newest heartbeat that the peer has heard.
    pub(super) echoed_at: Option<Time>,
    /// Since when this server and the peer have shared a slot.
    pub(super) wanted_at: Time,
    /// When a heartbeat last showed progress in work that delays the peer's answers: receiving a
    /// large value, or waiting for syncs.
    pub(super) advanced_at: Time,
    /// When the peer last answered on the data connection.
    pub(super) answered_at: Time,
    /// Since when the data connection has counted as broken, because it has ended or an answer is
    /// overdue. The value is the time at which the oldest unanswered message was sent, or else the
    /// time at which the connection ended. The peer's next answer clears it.
    pub(super) broken_at: Option<Time>,
    /// Whether the latest attempt to connect was refused, and the peer has not been heard since.
    pub(super) is_refusing: bool,
    /// Why the peer counts as stalled, if it does. It is then granted no leases (R27).
    pub(super) stall: Option<Cause>,
    /// Whether the peer was heard and made progress at the last check.
    pub(super) is_well: bool,
    /// Whether, at the last check, an answer had been outstanding for a third of its time limit.
    /// Writes then do not wait for the peer in slots where it is a learner.
    pub(super) is_lagging: bool,
    /// The last period in which the peer was barred from becoming a member.
    quarantine: Option<Quarantine>,
    /// The number of the request for the peer's removal, while its outcome is not known. Until then
    /// the peer is granted no leases (R15).
    pub(super) accusation: Option<Number>,
    /// Whether the peer has left records unacknowledged, or has not heard this server, for too
    /// long. It is then granted no read lease (R16, R21).
    pub(super) is_suspect: bool,
    /// Whether the peer's newest lease renewal says that its disk is full.
    pub(super) is_full: bool,
    /// How many more bytes of drains this server may send to the peer's full disk: what the peer's
    /// last lease renewal allowed, less what was charged since. A drain is a request that may use a
    /// full disk's reserve, such as a pop (R65).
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
    /// When the connection was opened, or last delivered a message.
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

    /// Returns when the peer's newest heartbeat arrived.
    pub(super) fn heard_at(&self) -> Option<Time> {
        if !progress::are_heartbeats_heard() {
            return None;
        }
        self.newest.map(|(_, arrived_at)| arrived_at)
    }

    /// Returns how long the peer's syncs take, as its newest heartbeat says.
    pub(crate) fn syncs(&self) -> SyncTimes {
        self.newest.map(|(heartbeat, _)| heartbeat.syncs).unwrap_or_default()
    }

    /// Forgets what was known of the peer's earlier process, because the peer has restarted or
    /// left.
    pub(super) fn forget_process(&mut self, now: Time) {
        // An accusation stands until the ECS has answered it, even if the peer restarts.
        let Self { run_id, link, accusation, is_suspect, is_full, drain_len, .. } = *self;
        *self = Self {
            run_id,
            link,
            accusation,
            is_suspect,
            is_full,
            drain_len,
            wanted_at: now,
            ..Self::default()
        };
    }

    /// Keeps the peer from becoming a member for a while, unless a quarantine is already running.
    /// Each quarantine is twice as long as the last, between `QUARANTINE_MIN` and `QUARANTINE_MAX`.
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

    /// Returns whether the peer was heard and answered in good time at the last check.
    pub(crate) fn keeps_up(&self) -> bool {
        self.is_well && !self.is_lagging
    }

    pub(crate) fn has_full_disk(&self) -> bool {
        self.is_full
    }

    pub(crate) fn drain_len(&self) -> Option<u64> {
        self.drain_len
    }

    /// Subtracts a drain of `len` bytes from what the peer's full disk still accepts.
    pub(crate) fn charge_drain(&mut self, len: u64) {
        self.drain_len = self.drain_len.map(|left_len| left_len.saturating_sub(len));
    }

    /// Records that the two servers begin to share a slot. No lease renewals were expected from the
    /// peer before.
    pub(crate) fn note_wanted(&mut self, now: Time) {
        self.wanted_at = now;
    }

    /// Records that the peer has accepted a connection.
    pub(crate) fn note_connected(&mut self) {
        self.is_refusing = false;
    }

    /// Records that the peer has refused a data connection.
    pub(crate) fn note_refused(&mut self) {
        self.is_refusing = true;
    }

    /// Returns when the peer last answered on the data connection.
    pub(crate) fn answered_at(&self) -> Time {
        self.answered_at
    }

    /// Records an answer on the data connection.
    pub(crate) fn note_answer(&mut self, now: Time) {
        self.answered_at = now;
        self.broken_at = None;
    }

    /// Records that the data connection has been broken since `since`. An earlier recorded time is
    /// kept until the peer answers.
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
