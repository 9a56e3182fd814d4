//! Probes: each period one member is pinged, first directly and then through helpers.
//!
//! ```text
//! next_at            help_at                                next_at
//!   │ ping             │ ask × 3                               │ still no pong: it is a suspect; probe the next member
//!   ├──────────────────┼───────────────────────────────────────┤
//!   │   time-out × (1 + health)                                │
//!   │                     period × (1 + health)                │
//! ```
//!
//! A helper pings the member on behalf of the server that asked, and forwards the pong. If no pong
//! comes, the helper reports silence. A helper that sends neither could not be reached, which
//! suggests that this server is at fault. So each missing report makes this server's health worse,
//! and each pong makes it better (Lifeguard, section IV.A).

use std::collections::BTreeSet;
use std::time::Duration;

use super::event::Action;
use super::gossip_machine::{Gossip, Probe, Relay};
use crate::gossip::message::Kind;
use crate::gossip::settings::RELAY_COUNT_MAX;
use crate::rules::swim;
use crate::types::{ServerId, Time};

impl Gossip {
    /// Continues the current probe, or begins the next one.
    pub(super) fn probe(&mut self, now: Time, actions: &mut Vec<Action>) {
        let is_help_due = |probe: &Probe| probe.help_at.is_some_and(|at| at <= now);
        if now < self.probing.next_at {
            if self.probing.probe.as_ref().is_some_and(is_help_due) {
                self.ask_helpers(actions);
            }
            return;
        }
        self.give_up(now, actions);
        self.probing.next_at = now + self.scaled(self.settings.period);
        if self.is_leaving {
            return;
        }
        let Some(target) = self.next_target() else { return };
        let number = self.probing.next_number();
        let help_at = Some(now + self.scaled(self.settings.probe_timeout));
        let (helpers, helper_count) = (BTreeSet::new(), 0);
        self.probing.probe = Some(Probe { target, number, help_at, helpers, helper_count });
        self.send(target, Kind::Ping { number }, actions);
    }

    fn scaled(&self, time: Duration) -> Duration {
        time * (1 + swim::counted_health(self.health))
    }

    fn next_target(&mut self) -> Option<ServerId> {
        while let Some(server) = self.probing.urgent.pop_front() {
            if self.members.is_probed(server) {
                return Some(server);
            }
        }
        self.members.next(&mut self.random)
    }

    fn ask_helpers(&mut self, actions: &mut Vec<Action>) {
        let Some(probe) = &mut self.probing.probe else { return };
        probe.help_at = None;
        let (target, number) = (probe.target, probe.number);
        let count = self.settings.helper_count;
        let helpers = self.members.some_alive(count, Some(target), &mut self.random);
        if let Some(probe) = &mut self.probing.probe {
            (probe.helpers, probe.helper_count) =
                (helpers.iter().copied().collect(), helpers.len());
        }
        for helper in helpers {
            self.send(helper, Kind::Ask { number, target }, actions);
        }
    }

    /// Ends the current probe. If there was no answer, the member becomes a suspect.
    fn give_up(&mut self, now: Time, actions: &mut Vec<Action>) {
        let Some(probe) = self.probing.probe.take() else { return };
        let missing = u32::try_from(probe.helpers.len()).unwrap_or(u32::MAX);
        self.worsen_health(if probe.helper_count == 0 { 1 } else { missing });
        let Some(member) = self.members.get(probe.target) else { return };
        if self.members.is_probed(probe.target) {
            let life = member.life;
            self.suspect(now, (probe.target, life), &BTreeSet::from([self.me]), actions);
        }
    }

    /// Handles a pong, which answers either this server's own probe or a ping relayed for another
    /// server.
    pub(super) fn handle_pong(
        &mut self,
        now: Time,
        from: ServerId,
        number: u64,
        actions: &mut Vec<Action>,
    ) {
        if self.probing.probe.as_ref().is_some_and(|probe| probe.number == number) {
            self.probing.probe = None;
            self.improve_health();
        }
        let Some(relay) = self.probing.relays.get(&number) else { return };
        if relay.target == from && now <= relay.ends_at {
            let (asker, number_there) = (relay.asker, relay.number);
            self.probing.relays.remove(&number);
            self.send(asker, Kind::Pong { number: number_there }, actions);
        }
    }

    pub(super) fn ping_for_other(
        &mut self,
        now: Time,
        (asker, number): (ServerId, u64),
        target: ServerId,
        actions: &mut Vec<Action>,
    ) {
        if target == self.me {
            return self.send(asker, Kind::Pong { number }, actions);
        }
        let is_known = self.members.get(target).is_some();
        if !is_known || self.probing.relays.len() >= RELAY_COUNT_MAX {
            return self.send(asker, Kind::Silent { number }, actions);
        }
        // Wait for half of the asker's remaining time, because the answer must still get back to
        // the asker.
        let wait = self.settings.period.saturating_sub(self.settings.probe_timeout) / 2;
        let (silent_at, ends_at) = (Some(now + wait), now + self.settings.period);
        let relay = Relay { asker, number, target, silent_at, ends_at };
        let number = self.probing.next_number();
        self.probing.relays.insert(number, relay);
        self.send(target, Kind::Ping { number }, actions);
    }

    /// Reports silence to the askers of unanswered relayed pings, and forgets expired pings.
    pub(super) fn expire_relayed_pings(&mut self, now: Time, actions: &mut Vec<Action>) {
        if self.probing.relays.is_empty() {
            return;
        }
        let mut silent = Vec::new();
        for relay in self.probing.relays.values_mut() {
            if relay.silent_at.is_some_and(|at| at <= now) {
                relay.silent_at = None;
                silent.push((relay.asker, relay.number));
            }
        }
        self.probing.relays.retain(|_, relay| relay.ends_at > now);
        for (asker, number) in silent {
            self.send(asker, Kind::Silent { number }, actions);
        }
    }

    /// Asks helpers at once, because the host could not connect.
    pub(super) fn handle_unreachable(
        &mut self,
        now: Time,
        server: ServerId,
        actions: &mut Vec<Action>,
    ) {
        let is_waiting = |probe: &Probe| probe.target == server && probe.help_at.is_some();
        if now < self.probing.next_at && self.probing.probe.as_ref().is_some_and(is_waiting) {
            self.ask_helpers(actions);
        }
    }

    /// Pings a member that is considered dead. If the member is alive, it refutes its death.
    pub(super) fn revive(&mut self, actions: &mut Vec<Action>) {
        if let Some(server) = self.members.next_dead(self.revived)
            && !self.is_leaving
        {
            self.revived = server;
            self.ping(server, actions);
        }
    }

    /// Pings a server out of turn. Its answer shows that it is alive.
    pub(super) fn ping(&mut self, server: ServerId, actions: &mut Vec<Action>) {
        let number = self.probing.next_number();
        self.send(server, Kind::Ping { number }, actions);
    }
}
