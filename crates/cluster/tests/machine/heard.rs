//! Scripted peers that send heartbeats.

use std::time::Duration;

use cluster::{
    Action, Beacon, Event, Heartbeat, HeartbeatHandshake, Incarnation, Link, Message, Planted,
    ServerId, Session, SyncTimes, Vitals,
};

use crate::host::Host;
use crate::reads::ms;

/// The offset from the host's monotonic time to the true wall-clock time.
pub const EPOCH_MS: u64 = 1_800_000_000_000;

/// A peer, and the contents of its heartbeats.
#[derive(Clone, Copy, Debug)]
pub struct Heard {
    pub id: ServerId,
    pub lease: Duration,
    pub syncs: SyncTimes,
    /// How far the peer's wall clock is ahead.
    pub ahead_ms: i64,
}

impl Heard {
    /// Returns a healthy peer.
    pub fn of(id: ServerId) -> Self {
        Self { id, lease: ms(400), syncs: SyncTimes::default(), ahead_ms: 0 }
    }

    /// Delivers a heartbeat from the peer.
    pub fn heartbeat(self, host: &mut Host) {
        let wall_ms = true_ms(host).saturating_add_signed(self.ahead_ms);
        let (sent_at, echo) = (host.now, Some(host.now));
        let heartbeat = Heartbeat { sent_at, echo, wall_ms, syncs: self.syncs, progress: 0 };
        self.say(host, Message::Heartbeat(heartbeat));
    }

    /// Delivers a heartbeat and a lease renewal from the peer.
    pub fn both(self, host: &mut Host) {
        self.heartbeat(host);
        let beacon = Beacon {
            sent_at: host.now,
            echo: Some((Incarnation(1), host.now)),
            is_grant: true,
            is_read_grant: true,
            version: host.machine.map().version(),
            leases: [].into(),
            is_full: false,
            drain_len: None,
        };
        self.say(host, Message::Beacon(beacon));
    }

    fn say(self, host: &mut Host, message: Message) {
        let terms = HeartbeatHandshake { life: 1, lease: self.lease, read_lease: ms(400) };
        let link = Link::In(self.id, Session::default());
        host.step(Event::Heard { link, terms, arrived_at: host.now, message });
    }
}

/// Returns the true wall-clock time.
pub fn true_ms(host: &Host) -> u64 {
    EPOCH_MS + host.now.0 / 1_000_000
}

/// Reports the host's own sync times, and a wall clock that is ahead by `ahead_ms`.
pub fn report(host: &mut Host, syncs: SyncTimes, ahead_ms: i64) {
    let wall_ms = true_ms(host).saturating_add_signed(ahead_ms);
    host.step(Event::Vitals(Vitals { step_count: 0, syncs, wall_ms }));
}

/// Lets time pass, and calls `meanwhile` every 50 ms, until the state machine accuses a peer.
/// Returns how long that took.
pub fn accused_after(
    host: &mut Host,
    limit: Duration,
    mut meanwhile: impl FnMut(&mut Host),
) -> Option<Duration> {
    let begin = host.now;
    while host.now.since(begin) < limit {
        if host.now.since(begin).as_millis().is_multiple_of(50) {
            meanwhile(host);
            host.hear_ecs();
        }
        let count = host.actions.len();
        host.wait(ms(10));
        if host.actions[count..].iter().any(|action| matches!(action, Action::Accused { .. })) {
            return Some(host.now.since(begin));
        }
    }
    None
}

/// Asserts that `holds` returns true without defects, and false with each of the planted defects.
pub fn assert_caught(defects: &[&'static str], holds: impl Fn() -> bool) {
    assert!(holds(), "it does not hold without {defects:?}");
    for name in defects {
        let _planted = Planted::new(name);
        assert!(!holds(), "{name:?} is not found");
    }
}
