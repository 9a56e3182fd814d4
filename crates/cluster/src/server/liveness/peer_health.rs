//! What a server knows about the health of one peer (R16, R27, R28).

use std::time::Duration;

use crate::event::{Cause, Link};
use crate::message::{Heartbeat, SyncTimes, Terms};
use crate::rules::progress;
use crate::types::Time;

/// How long a server that stalled may not become a member, the first time.
const QUARANTINE_MIN: Duration = Duration::from_secs(10);
/// The longest such time. A server that then works for this long starts again from the shortest.
const QUARANTINE_MAX: Duration = Duration::from_secs(600);

#[derive(Debug, Default)]
pub(crate) struct Health {
    /// The heartbeat connection that this server opened.
    pub(crate) link: Option<HeartbeatLink>,
    /// No new one is opened before this time.
    pub(crate) connect_at: Time,
    /// The terms of the peer's present life. A peer that has stated none sends no heartbeats.
    pub(crate) terms: Option<Terms>,
    /// Its newest heartbeat, and when that arrived.
    newest: Option<(Heartbeat, Time)>,
    /// When this server sent the newest heartbeat that the peer has heard.
    pub(crate) echoed_at: Option<Time>,
    /// Since when the two servers share a slot.
    pub(crate) wanted_at: Time,
    /// When a heartbeat last showed that it works on something long.
    pub(crate) advanced_at: Time,
    /// When it last answered on the data connection.
    pub(crate) answered_at: Time,
    /// When a data connection first ended after its last answer, or since when it owed one when
    /// the connection ended or its answer became overdue.
    pub(crate) broken_at: Option<Time>,
    /// Whether the latest attempt to connect was refused, and the peer has not been heard since.
    pub(crate) is_refusing: bool,
    /// Why it counts as stalled, if it does. It is then granted no leases (R27).
    pub(crate) stall: Option<Cause>,
    /// Whether it was heard and made progress at the last check.
    pub(crate) is_well: bool,
    /// Whether it then had owed an answer for so long that writes do not wait for it as a learner.
    pub(crate) is_lagging: bool,
    /// The end and the length of its last quarantine.
    quarantine: Option<(Time, Duration)>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct HeartbeatLink {
    pub(crate) link: Link,
    pub(crate) is_connected: bool,
    /// When it was opened, or last brought something.
    pub(crate) heard_at: Time,
}

impl Health {
    /// Records a heartbeat, unless a newer one has come on another connection.
    pub(crate) fn note(&mut self, heartbeat: Heartbeat, arrived_at: Time) {
        self.echoed_at = self.echoed_at.max(heartbeat.echo);
        let before = self.newest.map(|(before, _)| before);
        if before.is_some_and(|before| before.sent_at >= heartbeat.sent_at) {
            return;
        }
        if progress::has_advanced(before.is_some_and(|it| it.progress != heartbeat.progress)) {
            self.advanced_at = arrived_at;
        }
        self.newest = Some((heartbeat, arrived_at));
    }

    /// Returns when its newest heartbeat arrived.
    pub(crate) fn heard_at(&self) -> Option<Time> {
        self.newest.map(|(_, at)| at).filter(|_| progress::is_sign_of_life())
    }

    /// Returns how long its disk takes, as its newest heartbeat says.
    pub(crate) fn syncs(&self) -> SyncTimes {
        self.newest.map(|(heartbeat, _)| heartbeat.syncs).unwrap_or_default()
    }

    /// Forgets what belonged to an earlier life of the peer.
    pub(crate) fn forget_life(&mut self, now: Time) {
        *self = Self { link: self.link, wanted_at: now, ..Self::default() };
    }

    /// Keeps it from becoming a member for a while, twice as long as the last time.
    pub(crate) fn begin_quarantine(&mut self, now: Time) {
        let len = match self.quarantine {
            Some((end, _)) if now < end => return,
            Some((end, len)) if now.since(end) < QUARANTINE_MAX => (len * 2).min(QUARANTINE_MAX),
            _ => QUARANTINE_MIN,
        };
        self.quarantine = Some((now + len, len));
    }

    pub(crate) fn is_quarantined(&self, now: Time) -> bool {
        self.quarantine.is_some_and(|(end, _)| now < end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_stall_doubles_the_quarantine_up_to_its_limit_and_a_quiet_time_resets_it_r28() {
        let (mut health, mut now) = (Health::default(), Time(0));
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
