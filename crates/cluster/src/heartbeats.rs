//! Heartbeats: signs of life that do not depend on the server's state machine (R16).
//!
//! ```text
//! timer ──beat──▶ Heartbeats ──▶ a heartbeat on each heartbeat connection
//! connections ──receive──▶ Heartbeats ──take_events──▶ Server, whenever it has a turn
//! ```
//!
//! The host keeps this state under a small lock of its own. So heartbeats are sent and their
//! arrival is noted even while the [`Server`](crate::Server) waits for a disk or runs a script. All
//! decisions and all leases stay with the `Server`: a heartbeat grants nothing.
//!
//! For each connection, only the newest heartbeat and the newest lease renewal are kept for the
//! `Server`.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::event::{Event, Link};
use crate::message::{Beacon, Heartbeat, HeartbeatHandshake, Message, Vitals};
use crate::types::{ServerId, Time};

/// The heartbeat connections of one server.
#[derive(Debug)]
pub struct Heartbeats {
    every: Duration,
    links: BTreeMap<Link, Connection>,
    /// Bytes of large values that have arrived from each peer.
    received: BTreeMap<ServerId, Received>,
    is_muted: bool,
    /// The time of the last beat, and the state machine's step count at that time.
    last_beat: Option<(Time, u64)>,
    idle_for: Duration,
    /// The number of beats at which the state machine was waiting for a sync.
    busy_count: u64,
}

#[derive(Debug)]
struct Connection {
    terms: HeartbeatHandshake,
    /// Whether this server opened the connection, and the state machine has yet to learn that it is
    /// open.
    is_new: bool,
    /// When the peer sent its newest heartbeat, by the peer's clock.
    echo: Option<Time>,
    heartbeat: Option<(Time, Heartbeat)>,
    beacon: Option<(Time, Beacon)>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Received {
    /// The bytes received on connections that the peer opened.
    inward_len: u64,
    /// The bytes received on connections that this server opened.
    outward_len: u64,
}

impl Heartbeats {
    /// Returns the state of a host that calls [`beat`](Self::beat) at this interval.
    #[must_use]
    pub fn new(every: Duration) -> Self {
        Self {
            every,
            links: BTreeMap::new(),
            received: BTreeMap::new(),
            is_muted: false,
            last_beat: None,
            idle_for: Duration::ZERO,
            busy_count: 0,
        }
    }

    /// Adds a connection on which the peer's handshake has arrived. Returns the first heartbeat to
    /// send on it.
    pub fn open(
        &mut self,
        now: Time,
        link: Link,
        terms: HeartbeatHandshake,
        own: Vitals,
    ) -> Option<Message> {
        let is_new = matches!(link, Link::Out(..));
        self.links
            .insert(link, Connection { terms, is_new, echo: None, heartbeat: None, beacon: None });
        self.heartbeat(now, link, own)
    }

    /// Forgets a connection that has ended.
    pub fn close(&mut self, link: Link) {
        self.links.remove(&link);
        if self.links.keys().all(|other| other.peer() != link.peer()) {
            self.received.remove(&link.peer());
        }
    }

    /// Stops or resumes heartbeats, as [`Action::Mute`](crate::Action::Mute) says.
    pub fn mute(&mut self, is_muted: bool) {
        self.is_muted = is_muted;
    }

    /// Returns the heartbeats to send now.
    pub fn beat(&mut self, now: Time, own: Vitals) -> Vec<(Link, Message)> {
        match self.last_beat.replace((now, own.step_count)) {
            Some((at, step_count)) if step_count == own.step_count => {
                // A gap of more than two intervals is a pause of the whole process, and is not
                // counted in full.
                self.idle_for += now.since(at).min(self.every * 2);
                self.busy_count += u64::from(!own.syncs.running.is_zero());
            }
            _ => self.idle_for = Duration::ZERO,
        }
        let beat = |link: &Link| Some((*link, self.heartbeat(now, *link, own)?));
        self.links.keys().filter_map(beat).collect()
    }

    /// Returns for how long the state machine has made no step, not counting pauses of the process.
    #[must_use]
    pub fn idle_for(&self) -> Duration {
        self.idle_for
    }

    fn heartbeat(&self, now: Time, link: Link, own: Vitals) -> Option<Message> {
        let connection = self.links.get(&link).filter(|_| !self.is_muted)?;
        let inward_len = self.received.get(&link.peer()).map_or(0, |len| len.inward_len);
        Some(Message::Heartbeat(Heartbeat {
            sent_at: now,
            echo: connection.echo,
            wall_ms: own.wall_ms,
            syncs: own.syncs,
            progress: inward_len.wrapping_add(self.busy_count),
        }))
    }

    /// Keeps a heartbeat or a lease renewal for the state machine. Other messages are ignored.
    pub fn receive(&mut self, now: Time, link: Link, message: Message) {
        let Some(connection) = self.links.get_mut(&link) else { return };
        match message {
            Message::Heartbeat(heartbeat) => {
                connection.echo = Some(heartbeat.sent_at);
                connection.heartbeat = Some((now, heartbeat));
            }
            Message::Beacon(beacon) => connection.beacon = Some((now, beacon)),
            _ => {}
        }
    }

    /// Counts bytes of a large value that have arrived on a data connection. Such a value can take
    /// seconds to arrive, during which no answer is possible.
    pub fn count_received(&mut self, link: Link, len: u64) {
        let received = self.received.entry(link.peer()).or_default();
        let total = match link {
            Link::In(..) => &mut received.inward_len,
            Link::Out(..) => &mut received.outward_len,
        };
        *total = total.wrapping_add(len);
    }

    /// Returns the messages that have arrived since the last call, as events for the state machine.
    pub fn take_events(&mut self) -> Vec<Event> {
        let mut events = Vec::new();
        for (link, connection) in &mut self.links {
            events
                .extend(std::mem::take(&mut connection.is_new).then_some(Event::Connected(*link)));
            // An answer that is still arriving also counts as progress of the peer.
            let outward_len = self.received.get(&link.peer()).map_or(0, |len| len.outward_len);
            let heartbeat = connection.heartbeat.take().map(|(at, heartbeat)| {
                let progress = heartbeat.progress.wrapping_add(outward_len);
                (at, Message::Heartbeat(Heartbeat { progress, ..heartbeat }))
            });
            let beacon = connection.beacon.take().map(|(at, it)| (at, Message::Beacon(it)));
            let (link, terms) = (*link, connection.terms);
            let event = |(arrived_at, message)| Event::Heard { link, terms, arrived_at, message };
            events.extend(heartbeat.into_iter().chain(beacon).map(event));
        }
        events
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const EVERY: Duration = Duration::from_millis(100);

    #[test]
    fn time_without_steps_is_counted_only_while_the_process_runs() {
        let mut heartbeats = Heartbeats::new(EVERY);
        let mut idle_ms_at = |ms: u64, step_count| {
            heartbeats.beat(Time(ms * 1_000_000), Vitals { step_count, ..Vitals::default() });
            heartbeats.idle_for().as_millis()
        };
        let beats = [(0, 7), (100, 7), (200, 7), (90_000, 7), (90_100, 8), (90_200, 8)];
        assert_eq!(beats.map(|(ms, count)| idle_ms_at(ms, count)), [0, 100, 200, 400, 0, 100]);
    }
}
