//! The gossip state machine of one server: its state, and the dispatch of events.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use super::event::{Action, Event};
use super::members::Members;
use super::queue::Queue;
use super::random::Random;
use crate::gossip::message::{Life, Load};
use crate::gossip::settings::{HEALTH_MAX, Settings};
use crate::rules::swim;
use crate::types::{Incarnation, ServerId, Time, Version};

/// The server that runs this state machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The server.
    pub server: ServerId,
    /// The server's incarnation, which the ECS assigns.
    pub incarnation: Incarnation,
    /// The server's address.
    pub address: Arc<str>,
}

/// The state of one server's gossip. [`step`](Self::step) changes it.
#[derive(Clone, Debug)]
pub struct Gossip {
    pub(super) settings: Settings,
    pub(super) me: ServerId,
    pub(super) address: Arc<str>,
    pub(super) life: Life,
    pub(super) is_leaving: bool,
    pub(super) random: Random,
    pub(super) members: Members,
    pub(super) rumors: Queue,
    pub(super) reports: Queue,
    pub(super) probing: Probing,
    pub(super) map_exchange: MapExchangeState,
    /// The version of this server's map; `None` before the first.
    pub(super) version: Option<Version>,
    /// This server's health: 0 is healthy; see [`HEALTH_MAX`].
    pub(super) health: u32,
    /// The servers that every peer suspects, as last reported to the ECS.
    pub(super) unanimous_suspects: BTreeSet<ServerId>,
    pub(super) load: Load,
    pub(super) beat: u64,
    pub(super) report_at: Time,
    pub(super) revive_at: Time,
    pub(super) revived: ServerId,
    pub(super) has_begun: bool,
}

#[derive(Clone, Debug, Default)]
pub(super) struct MapExchangeState {
    /// The server from which a newer map was requested, and the deadline for its answer.
    pub(super) pull: Option<(ServerId, Time)>,
    /// When this server next announces its map to others.
    pub(super) announce_at: Option<Time>,
    pub(super) announced_at: Option<Time>,
}

/// The probes in progress.
#[derive(Clone, Debug, Default)]
pub(super) struct Probing {
    /// When the current probe ends and the next one begins.
    pub(super) next_at: Time,
    pub(super) probe: Option<Probe>,
    /// The last number given to a `Ping` or an `Ask`.
    pub(super) number: u64,
    /// Suspects that are probed out of turn.
    pub(super) urgent: VecDeque<ServerId>,
    /// Pings sent on behalf of other servers, by the number of the ping.
    pub(super) relays: BTreeMap<u64, Relay>,
}

/// A probe that has not been answered yet.
#[derive(Clone, Debug)]
pub(super) struct Probe {
    pub(super) target: ServerId,
    pub(super) number: u64,
    /// When to ask helpers for an indirect ping; `None` once they have been asked.
    pub(super) help_at: Option<Time>,
    /// Helpers that have not reported yet.
    pub(super) helpers: BTreeSet<ServerId>,
    pub(super) helper_count: usize,
}

/// A ping sent on behalf of another server, the *asker*.
#[derive(Clone, Debug)]
pub(super) struct Relay {
    pub(super) asker: ServerId,
    /// The number of the asker's request.
    pub(super) number: u64,
    pub(super) target: ServerId,
    /// When to report silence to the asker; `None` once it has been reported.
    pub(super) silent_at: Option<Time>,
    pub(super) ends_at: Time,
}

impl MapExchangeState {
    /// Returns the deadlines of the pending pull and announcement.
    pub(super) fn due(&self) -> impl Iterator<Item = Time> + '_ {
        self.pull.iter().map(|(_, until)| *until).chain(self.announce_at)
    }

    pub(super) fn postpone(&mut self, late: Duration) {
        self.announce_at = self.announce_at.map(|at| at + late);
        self.pull = self.pull.map(|(from, until)| (from, until + late));
    }
}

impl Probing {
    /// Returns the deadlines of the probes and the relayed pings.
    pub(super) fn due(&self) -> impl Iterator<Item = Time> + '_ {
        let help = self.probe.iter().filter_map(|probe| probe.help_at);
        let relays = self.relays.values().map(|relay| relay.silent_at.unwrap_or(relay.ends_at));
        relays.chain(help).chain([self.next_at])
    }

    pub(super) fn postpone(&mut self, late: Duration) {
        self.next_at = self.next_at + late;
        if let Some(probe) = &mut self.probe {
            probe.help_at = probe.help_at.map(|at| at + late);
        }
        for relay in self.relays.values_mut() {
            relay.silent_at = relay.silent_at.map(|at| at + late);
            relay.ends_at = relay.ends_at + late;
        }
    }

    /// Records that a helper got no answer from the target either.
    pub(super) fn silent(&mut self, helper: ServerId, number: u64) {
        if let Some(probe) = self.probe.as_mut().filter(|probe| probe.number == number) {
            probe.helpers.remove(&helper);
        }
    }

    pub(super) fn next_number(&mut self) -> u64 {
        self.number += 1;
        self.number
    }
}

impl Gossip {
    /// Returns the gossip state of a server that knows no others yet. The seed determines all random choices.
    #[must_use]
    pub fn new(settings: Settings, me: Identity, seed: u64) -> Self {
        Self {
            settings,
            me: me.server,
            address: me.address,
            life: Life::new(me.incarnation),
            is_leaving: false,
            random: Random::new(seed),
            members: Members::default(),
            rumors: Queue::default(),
            reports: Queue::default(),
            probing: Probing::default(),
            map_exchange: MapExchangeState::default(),
            version: None,
            health: 0,
            unanimous_suspects: BTreeSet::new(),
            load: Load::default(),
            beat: 0,
            report_at: Time(0),
            revive_at: Time(0),
            revived: ServerId(0),
            has_begun: false,
        }
    }

    /// Handles an event and appends the resulting actions. `now` must never decrease.
    pub fn step(&mut self, now: Time, event: Event<'_>, actions: &mut Vec<Action>) {
        if self.has_begun {
            self.notice_lateness(now);
        } else {
            self.begin(now);
        }
        match event {
            Event::Tick => self.tick(now, actions),
            Event::Received { from, message } => self.receive(now, from, &message, actions),
            Event::Map(map) => self.take_map(now, map, actions),
            Event::Load(load) => self.load = load,
            Event::Unreachable(server) => self.handle_unreachable(now, server, actions),
            Event::Leave => self.leave(actions),
        }
        self.report_unanimous_suspects(actions);
    }

    /// Returns when the next tick is due.
    #[must_use]
    pub fn wake_at(&self) -> Time {
        let suspicions = self.members.suspects().iter().filter_map(|id| self.members.get(*id));
        let ends = suspicions.filter_map(|m| m.suspicion.as_ref().map(|s| s.ends_at));
        let fixed = [self.report_at, self.revive_at];
        let due = self.probing.due().chain(self.map_exchange.due()).chain(ends);
        due.chain(fixed).min().unwrap_or_default()
    }

    pub(super) fn begin(&mut self, now: Time) {
        self.has_begun = true;
        // Begin at random times, so that servers that start together do not probe together.
        let part = |of: Duration, random: &mut Random| {
            of * u32::try_from(random.below(1000)).unwrap_or(0) / 1000
        };
        self.probing.next_at = now + part(self.settings.period, &mut self.random);
        self.report_at = now + part(self.settings.report_every, &mut self.random);
        self.revive_at = now + self.settings.revive_every;
        self.rumors.add(self.me);
    }

    pub(super) fn tick(&mut self, now: Time, actions: &mut Vec<Action>) {
        self.end_suspicions(now, actions);
        self.probe(now, actions);
        self.expire_relayed_pings(now, actions);
        self.follow_maps(now, actions);
        if now >= self.report_at {
            self.beat += 1;
            self.reports.add(self.me);
            self.report_at = now + self.settings.report_interval(self.count());
        }
        if now >= self.revive_at {
            self.revive_at = now + self.settings.revive_every;
            self.revive(actions);
        }
    }

    /// Postpones all deadlines if this process was paused, because messages that arrived meanwhile are waiting to be read.
    pub(super) fn notice_lateness(&mut self, now: Time) {
        let due_at = self.wake_at();
        let late = now.since(due_at);
        if swim::is_on_time(late, self.settings.late_max) {
            return;
        }
        // Postpone a little further, which gives time to read the waiting messages.
        let late = late + self.settings.probe_timeout;
        self.probing.postpone(late);
        self.map_exchange.postpone(late);
        for id in self.members.suspects().clone() {
            let member = self.members.get_mut(id);
            if let Some(suspicion) = member.and_then(|member| member.suspicion.as_mut()) {
                suspicion.since = suspicion.since + late;
                suspicion.ends_at = suspicion.ends_at + late;
            }
        }
        self.report_at = self.report_at + late;
        self.revive_at = self.revive_at + late;
        self.worsen_health(1);
    }

    pub(super) fn worsen_health(&mut self, by: u32) {
        self.health = (self.health + by).min(HEALTH_MAX);
    }

    pub(super) fn improve_health(&mut self) {
        self.health = self.health.saturating_sub(1);
    }

    /// Returns the number of live servers, including suspects and this one.
    pub(super) fn count(&self) -> usize {
        self.members.live_count() + 1
    }

    /// Returns the version of this server's map.
    pub(super) fn version(&self) -> Version {
        self.version.unwrap_or_default()
    }
}
