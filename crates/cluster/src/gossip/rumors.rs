//! Applies rumours to this server's view of the members. The effect depends on the rumour's `Life`:
//! the incarnation and refutation count that it is about.
//!
//! | rumour | about a later life | about the known life | about an earlier one |
//! |---|---|---|---|
//! | alive | alive | no change | no change |
//! | suspect | suspect | alive becomes suspect; a suspect gets more accusers | no change |
//! | dead | dead | alive or suspect becomes dead | no change |
//! | left | left | left | no change |
//!
//! A rumour that brings news is forwarded. If the rumour is about this server itself, the server
//! refutes it by moving to a later `Life`, unless it is leaving.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::event::{Action, Seen};
use super::gossip_machine::Gossip;
use super::members::{Member, Suspicion};
use crate::gossip::message::{Kind, Life, Rumor, Status};
use crate::gossip::settings::{
    ACCUSER_COUNT_MAX, CONFIRMATION_COUNT_MAX, MEMBER_COUNT_MAX, URGENT_COUNT_MAX,
};
use crate::rules::swim;
use crate::types::{ServerId, Time, Version};

/// How many members, on average, probe a suspect out of turn when they hear of the suspicion.
const CONFIRMER_COUNT: usize = CONFIRMATION_COUNT_MAX + 1;

impl Gossip {
    pub(super) fn take_rumor(&mut self, now: Time, rumor: &Rumor, actions: &mut Vec<Action>) {
        if rumor.server == self.me {
            return self.refute(rumor);
        }
        let Some(member) = self.members.get(rumor.server) else {
            return self.learn(rumor, actions);
        };
        let (server, life) = (rumor.server, rumor.life);
        if life < member.life {
            return;
        }
        let (is_later, seen) = (life > member.life, member.seen);
        match &rumor.status {
            Status::Alive { version, address } => {
                if swim::ends_suspicion(is_later) {
                    self.learn_address(server, *version, address);
                    self.see_alive(server, life, actions);
                }
            }
            Status::Suspect { by } => {
                if is_later || matches!(seen, Seen::Alive | Seen::Suspect) {
                    self.suspect(now, (server, life), by, actions);
                }
            }
            Status::Dead => {
                if is_later || matches!(seen, Seen::Alive | Seen::Suspect) {
                    self.see(server, life, Seen::Dead, None, actions);
                }
            }
            Status::Left => {
                if is_later || seen != Seen::Left {
                    self.see(server, life, Seen::Left, None, actions);
                }
            }
        }
    }

    /// Refutes a rumour about this server.
    fn refute(&mut self, rumor: &Rumor) {
        let is_mine = rumor.life.incarnation == self.life.incarnation && rumor.life >= self.life;
        if self.is_leaving || !swim::must_refute(is_mine) {
            return;
        }
        match rumor.status {
            Status::Alive { .. } => self.life = rumor.life,
            Status::Suspect { .. } | Status::Dead | Status::Left => {
                self.life = rumor.life.refuted();
                self.worsen_health(1);
                self.rumors.add(self.me);
            }
        }
    }

    /// Adds a member that this server's map does not list, if the map may be too old.
    fn learn(&mut self, rumor: &Rumor, actions: &mut Vec<Action>) {
        let Status::Alive { version, address } = &rumor.status else { return };
        if *version <= self.version() || self.members.len() >= MEMBER_COUNT_MAX {
            return;
        }
        self.insert(rumor.server, Member::new(address.clone(), rumor.life, *version), actions);
        self.rumors.add(rumor.server);
    }

    pub(super) fn insert(&mut self, server: ServerId, member: Member, actions: &mut Vec<Action>) {
        let after = Some(member.seen);
        self.members.insert(server, member, &mut self.random);
        actions.push(Action::Changed { server, before: None, after });
    }

    fn learn_address(&mut self, server: ServerId, version: Version, address: &Arc<str>) {
        let Some(member) = self.members.get_mut(server) else { return };
        // An address from a newer map replaces one from a rumour about an older map.
        if !member.is_listed || version > member.listed_by {
            (member.address, member.listed_by) = (address.clone(), version.max(member.listed_by));
        }
    }

    pub(super) fn see_alive(&mut self, server: ServerId, life: Life, actions: &mut Vec<Action>) {
        self.see(server, life, Seen::Alive, None, actions);
    }

    /// Changes the state of a member, and spreads the news.
    fn see(
        &mut self,
        server: ServerId,
        life: Life,
        seen: Seen,
        suspicion: Option<Suspicion>,
        actions: &mut Vec<Action>,
    ) {
        let before = self.members.see(server, life, seen, suspicion);
        if before != Some(seen) || seen != Seen::Suspect {
            self.rumors.add(server);
        } else {
            // One more accuser is not urgent news, so the rumour keeps its place in the queue.
            // Otherwise many suspicions would delay refutations.
            self.rumors.add_if_absent(server);
        }
        if before.is_some() && before != Some(seen) {
            actions.push(Action::Changed { server, before, after: Some(seen) });
        }
    }

    /// Makes a member a suspect, or adds accusers.
    pub(super) fn suspect(
        &mut self,
        now: Time,
        (server, life): (ServerId, Life),
        by: &BTreeSet<ServerId>,
        actions: &mut Vec<Action>,
    ) {
        let Some(member) = self.members.get(server) else { return };
        let before = member.suspicion.as_ref().filter(|_| life == member.life);
        let mut accusers = before.map_or_else(BTreeSet::new, |known| known.by.clone());
        let known_count = accusers.len();
        let room_count = ACCUSER_COUNT_MAX - known_count;
        let new = by.iter().filter(|id| **id != server && !accusers.contains(id));
        let new: Vec<_> = new.take(room_count).copied().collect();
        accusers.extend(new);
        if accusers.len() == known_count {
            return;
        }
        let since = before.map_or(now, |known| known.since);
        let ends_at = since + swim::suspicion_len(self.suspicion_len(accusers.len() - 1));
        let is_urgent = before.is_none() && !accusers.contains(&self.me);
        let is_asked = before.is_some_and(|known| known.is_asked);
        // Once the last ping is sent, a new accuser no longer shortens the suspicion, so that the
        // suspect keeps its full time to answer.
        let ends_at = before.filter(|_| is_asked).map_or(ends_at, |known| known.ends_at);
        let suspicion = Suspicion { by: accusers, since, ends_at, is_asked };
        self.see(server, life, Seen::Suspect, Some(suspicion), actions);
        let count = self.members.live_count().max(1);
        if is_urgent
            && self.probing.urgent.len() < URGENT_COUNT_MAX
            && self.random.below(count) < CONFIRMER_COUNT
        {
            self.probing.urgent.push_back(server);
        }
    }

    fn suspicion_len(&self, confirmations: usize) -> std::time::Duration {
        // Any server may confirm, except the suspect and its first accuser. Only a limited number
        // of confirmations shorten a suspicion.
        let expected = self.members.live_count().saturating_sub(1).min(CONFIRMATION_COUNT_MAX);
        let confirmations = swim::confirmation_count(confirmations, expected);
        self.settings.suspicion(self.count(), confirmations, expected)
    }

    /// Declares the members dead that were suspected for too long. Each is first pinged one last
    /// time, because its refutation may have been lost or delayed.
    pub(super) fn end_suspicions(&mut self, now: Time, actions: &mut Vec<Action>) {
        if self.members.suspects().is_empty() {
            return;
        }
        for server in self.members.suspects().clone() {
            let Some(member) = self.members.get_mut(server) else { continue };
            let life = member.life;
            let Some(suspicion) = member.suspicion.as_mut().filter(|s| s.ends_at <= now) else {
                continue;
            };
            if swim::had_last_ping(suspicion.is_asked) {
                self.see(server, life, Seen::Dead, None, actions);
            } else {
                suspicion.is_asked = true;
                suspicion.ends_at = now + self.settings.last_word;
                self.ping(server, actions);
            }
        }
    }

    /// Announces that this server is leaving.
    pub(super) fn leave(&mut self, actions: &mut Vec<Action>) {
        self.is_leaving = true;
        self.rumors.add(self.me);
        let count = self.settings.helper_count;
        for server in self.members.some_alive(count, None, &mut self.random) {
            self.send(server, Kind::News, actions);
        }
    }

    pub(super) fn forget(&mut self, server: ServerId, actions: &mut Vec<Action>) {
        let Some(member) = self.members.remove(server) else { return };
        self.rumors.remove(server);
        self.reports.remove(server);
        actions.push(Action::Changed { server, before: Some(member.seen), after: None });
    }
}
