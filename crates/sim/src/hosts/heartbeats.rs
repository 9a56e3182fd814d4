//! The host of a server's heartbeats. It also simulates what they report: sync times, step counts
//! and the time of day.
//!
//! Heartbeats are sent and received while the server's state machine is busy or stuck, but not
//! while its process is paused.
//!
//! One server's time of day may be wrong (R29). Even then no server's merges may run a minute ahead
//! of the true time, and a server that has heard from two others must use the true time.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use cluster::{AgreedTime, Event, Heartbeats, Link, Message, SyncTimes, Vitals};

use crate::faults::schedule::Active;
use crate::hosts::network::{Parcel, Purpose};
use crate::queue::{MS, Nanos, SECOND, What};
use crate::world::World;

/// The true time of day when a run begins, in milliseconds since 1970.
const BEGIN_MS: u64 = 1_800_000_000_000;

/// Time between two heartbeats.
const EVERY: Nanos = 100 * MS;

/// The largest allowed error of a server's time. Clocks drift, and heartbeats arrive late.
const ERROR_MAX_MS: u64 = 30_000;

/// The heartbeat state of one incarnation of a server.
#[derive(Debug)]
pub struct Beats {
    /// The production state machine.
    pub state: Heartbeats,
    /// The number of steps that the server's state machine has made.
    pub step_count: u64,
    /// The start and end of the log sync that the state machine waits for.
    pub log_sync: Option<Range<Nanos>>,
    /// The start and end of the map sync that the state machine waits for.
    pub map_sync: Option<Range<Nanos>>,
    /// A period in which the state machine waits for a series of syncs, and the duration of each
    /// sync.
    pub locked_syncs: Option<(Range<Nanos>, Nanos)>,
    /// The end time and duration of each sync that was slower than all later ones. So the first
    /// recent entry is the slowest recent sync.
    slowest: Vec<(Nanos, Nanos)>,
    /// The clocks that the server uses.
    pub agreed: AgreedTime,
    /// How far the server's time of day is ahead. The error survives restarts.
    pub wrong_by_ms: i64,
    /// The time since which the server's merges have trusted a clock.
    trusting_since: Option<Nanos>,
    /// Whether the server had to trust a wrong clock, because it had no peers. Its merges may then
    /// run ahead.
    was_misled: bool,
    /// The peers whose heartbeats the state machine has received.
    heard: BTreeSet<cluster::ServerId>,
}

impl Default for Beats {
    fn default() -> Self {
        Self {
            state: Heartbeats::new(Duration::from_nanos(EVERY)),
            step_count: 0,
            log_sync: None,
            map_sync: None,
            locked_syncs: None,
            slowest: Vec::new(),
            agreed: AgreedTime::default(),
            wrong_by_ms: 0,
            trusting_since: None,
            was_misled: false,
            heard: BTreeSet::new(),
        }
    }
}

impl Beats {
    /// Records that a sync has returned.
    pub fn note_sync(&mut self, sync: Option<Range<Nanos>>, now: Nanos) {
        let took = sync.map_or(0, |sync| sync.end.min(now) - sync.start);
        self.slowest.retain(|(at, before)| *before > took && now < at + 60 * SECOND);
        self.slowest.push((now, took));
    }

    /// Returns the measurements that a heartbeat reports.
    pub fn vitals(&self, now: Nanos) -> Vitals {
        let locked = self.locked_syncs.as_ref().filter(|(span, _)| span.contains(&now));
        let syncs = self.log_sync.iter().chain(&self.map_sync).filter(|sync| sync.contains(&now));
        let running = match locked {
            Some((span, each)) => (now - span.start) % each + 1,
            None => syncs.map(|sync| now - sync.start).max().unwrap_or(0),
        };
        let slowest = self.slowest.iter().find(|(at, _)| now < at + 60 * SECOND);
        let [running, slowest] = [running, slowest.map_or(0, |it| it.1)].map(Duration::from_nanos);
        let wall_ms = (BEGIN_MS + now / MS).saturating_add_signed(self.wrong_by_ms);
        Vitals { step_count: self.step_count, syncs: SyncTimes { running, slowest }, wall_ms }
    }
}

impl World {
    /// Starts the heartbeats of a server's new process.
    pub fn begin_heartbeats(&mut self, node: usize) {
        let host = &mut self.servers[node];
        host.beats = Beats { wrong_by_ms: host.beats.wrong_by_ms, ..Beats::default() };
        self.queue.push(self.now + EVERY, What::Beat { node, boot: host.boot });
    }

    /// Sends a server's heartbeats, and schedules the next ones.
    pub fn beat(&mut self, node: usize, boot: u32) {
        if !self.is_alive(node, boot) {
            return;
        }
        self.queue.push(self.now + EVERY, What::Beat { node, boot });
        let host = &mut self.servers[node];
        for (link, conn) in &host.links {
            let end = usize::from(matches!(link, Link::In(..)));
            let is_data = self.net.conns[*conn].purpose == Purpose::Data;
            if is_data && self.net.is_arriving(*conn, end, self.now) {
                host.beats.state.count_received(*link, 1);
            }
        }
        let (now, vitals) = (host.local(self.now), host.beats.vitals(self.now));
        for (link, message) in host.beats.state.beat(now, vitals) {
            self.send(node, link, message);
        }
    }

    /// Handles a message on a heartbeat connection.
    pub fn receive_on_heartbeats(&mut self, conn: usize, end: usize, parcel: Parcel) {
        let c = &self.net.conns[conn];
        let (node, session) = (c.nodes[end], c.session.unwrap());
        let peer = self.servers[c.nodes[1 - end]].id;
        let link = if end == 0 { Link::Out(peer, session) } else { Link::In(peer, session) };
        let host = &mut self.servers[node];
        let own = Message::HeartbeatHandshake(host.machine.as_ref().unwrap().terms());
        let (now, boot) = (host.local(self.now), host.boot);
        match parcel {
            _ if c.is_closed[end] => {}
            Parcel::Open => {
                host.links.push((link, conn));
                self.send(node, link, own);
            }
            Parcel::Peer(Message::HeartbeatHandshake(terms)) => {
                let first = host.beats.state.open(now, link, terms, host.beats.vitals(self.now));
                for message in (end == 0).then_some(own).into_iter().chain(first) {
                    self.send(node, link, message);
                }
                self.queue.push(self.now, What::Hear { node, boot });
            }
            Parcel::Peer(message) => {
                if matches!(message, Message::Beacon(_)) {
                    self.queue.push(self.now, What::Hear { node, boot });
                }
                host.beats.state.receive(now, link, message);
            }
            Parcel::ToEcs(_) | Parcel::FromEcs(_) | Parcel::Announce(_) => {
                unreachable!("this is between servers")
            }
        }
    }

    /// Gives a server's state machine the messages that have arrived on heartbeat connections.
    pub fn hear(&mut self, node: usize, boot: u32) {
        if self.is_alive(node, boot) {
            let events = self.take_heard(node);
            self.step_together(node, events);
        }
    }

    fn take_heard(&mut self, node: usize) -> Vec<Event> {
        let host = &mut self.servers[node];
        let (events, map) = (host.beats.state.take_events(), host.machine.as_ref().unwrap().map());
        for event in &events {
            if let Event::Heard { link, terms, message: Message::Heartbeat(_), .. } = event
                && map.known_servers().get(&link.peer()).is_some_and(|peer| peer.life == terms.life)
            {
                host.beats.heard.insert(link.peer());
            }
        }
        events
    }

    /// Gives a server's state machine a tick, together with the received heartbeats and the host's
    /// measurements.
    pub fn give_tick(&mut self, node: usize) {
        let (boot, mut events) = (self.servers[node].boot, self.take_heard(node));
        let beats = &self.servers[node].beats;
        events.push(Event::Vitals(beats.vitals(self.now)));
        events.push(Event::Tick);
        self.step_together(node, events);
        if self.is_alive(node, boot) {
            self.check_clock(node);
        }
    }

    /// Sets a server's time of day wrong. It is always the same server within a run.
    pub fn set_clock_wrong(&mut self) {
        let node = (self.plan.seed % self.servers.len() as u64) as usize;
        let by_ms = [-7_200_000, 90_000, 7_200_000][self.faults.rng.usize(0..3)];
        self.servers[node].beats.wrong_by_ms = by_ms;
        let what = format!("the clock of s{} is {by_ms} ms ahead", node + 1);
        self.phase(what, Active::WrongClock(node), SECOND, 20 * SECOND);
    }

    fn check_clock(&mut self, node: usize) {
        let host = &mut self.servers[node];
        let (now, true_ms) = (host.local(self.now), BEGIN_MS + self.now / MS);
        let (map, beats) = (host.machine.as_ref().unwrap().map(), &mut host.beats);
        let wall_ms = beats.vitals(self.now).wall_ms;
        let is_alone = map.servers().count() == 1 || map.replica_count() == 1;
        // Only the first clock that a server trusts can mislead it.
        let has_just_begun = self.now < beats.trusting_since.unwrap_or(self.now) + MS;
        beats.was_misled |= is_alone && has_just_begun && beats.wrong_by_ms > 0;
        if beats.agreed.trusted_ms.is_some() {
            beats.trusting_since.get_or_insert(self.now);
        }
        let ahead_ms = beats.agreed.merge_ms(now, wall_ms).saturating_sub(true_ms);
        let error_ms = beats.agreed.now_ms(now, wall_ms).abs_diff(true_ms);
        if ahead_ms > ERROR_MAX_MS && !beats.was_misled {
            self.fail(format!("R29: the merges of s{} are {ahead_ms} ms ahead", node + 1));
        } else if error_ms > ERROR_MAX_MS && beats.heard.len() >= 2 {
            self.fail(format!("R29: s{} hears two clocks and is {error_ms} ms off", node + 1));
        }
    }
}
