//! Spreads new maps between servers.
//!
//! ```text
//!  this server's map is new   ──▶ tell three others at once, at most every 50 ms; the rest learn from messages that are sent anyway
//!  a peer has a newer map     ──▶ fetch it there; if that takes too long, from another server that has it
//! ```
//!
//! A server fetches one map at a time, and each message carries the version of the sender's map. So
//! a change that the ECS sends to a few servers usually reaches all servers within a few round
//! trips, and within O(log N) periods however many messages are lost.

use std::sync::Arc;

use super::event::{Action, Seen};
use super::gossip_machine::Gossip;
use super::members::Member;
use crate::gossip::message::{Kind, Life};
use crate::map::listed::{Server, Standing};
use crate::map::{Map, VERSION_MAX};
use crate::rules::swim;
use crate::types::{ServerId, Time, Version};

impl Gossip {
    /// Records that this server has a new map.
    pub(super) fn take_map(&mut self, now: Time, map: &Map, actions: &mut Vec<Action>) {
        let before = self.version;
        if before.is_some_and(|before| before >= map.version()) {
            return;
        }
        self.version = Some(map.version());
        let is_listed = |id: ServerId, server: &Server| match server.standing {
            Standing::Standby | Standing::Serving => true,
            Standing::Leaving => !map.has_left(id),
            Standing::Away => false,
        };
        let me = self.me;
        for (id, server) in map.known_servers().iter().filter(|(id, _)| **id != me) {
            if before.is_none_or(|before| server.changed > before) && is_listed(*id, server) {
                self.list(*id, server, map.version(), actions);
            }
        }
        let has_gone = |(id, member): (ServerId, &Member)| {
            let listed = map.known_servers().get(&id).is_some_and(|server| is_listed(id, server));
            let has_gone = !listed && member.listed_by <= map.version();
            swim::is_forgotten(has_gone).then_some(id)
        };
        let gone: Vec<_> = self.members.iter().filter_map(has_gone).collect();
        gone.into_iter().for_each(|id| self.forget(id, actions));
        self.map_exchange.pull = None;
        if let Some(from) = self.server_with_newer_map(None) {
            self.pull(now, from, actions);
        }
        if swim::announces_map(before.is_some()) {
            let announced_at =
                self.map_exchange.announced_at.map_or(now, |at| at + self.settings.news_every);
            self.map_exchange.announce_at.get_or_insert(announced_at.max(now));
            self.announce_map(now, actions);
        }
    }

    /// Updates a member from its entry in the map.
    fn list(&mut self, id: ServerId, server: &Server, version: Version, actions: &mut Vec<Action>) {
        let life = Life::new(server.incarnation);
        match self.members.get(id) {
            None => {
                let address = Arc::from(server.address.as_str());
                self.insert(id, Member::new(address, life, version), actions);
            }
            Some(member) if life.incarnation > member.life.incarnation => {
                self.see_alive(id, life, actions);
            }
            Some(_) => {}
        }
        if let Some(member) = self.members.get_mut(id) {
            (member.is_listed, member.listed_by) = (true, version);
            if *member.address != *server.address {
                member.address = Arc::from(server.address.as_str());
            }
        }
    }

    /// Fetches a newer map if the sender of a message has one.
    pub(super) fn notice_version(
        &mut self,
        now: Time,
        from: ServerId,
        version: Version,
        actions: &mut Vec<Action>,
    ) {
        let is_ahead = version > self.version() && version <= VERSION_MAX;
        if is_ahead && self.map_exchange.pull.is_none() {
            self.pull(now, from, actions);
        }
    }

    fn pull(&mut self, now: Time, from: ServerId, actions: &mut Vec<Action>) {
        let wait = swim::pull_timeout(self.settings.pull_timeout);
        self.map_exchange.pull = Some((from, now + wait));
        let address = self.members.get(from).map_or_else(|| Arc::from(""), |m| m.address.clone());
        actions.push(Action::Pull { from, address });
    }

    /// Returns a random live server with a newer map. Returns `last` only if there is no other.
    fn server_with_newer_map(&mut self, last: Option<ServerId>) -> Option<ServerId> {
        let version = self.version();
        let is_ahead = |member: &Member| {
            member.seen == Seen::Alive && member.version > version && member.version <= VERSION_MAX
        };
        let ahead = self.members.iter().filter(|(_, member)| is_ahead(member));
        let mut ahead: Vec<_> = ahead.map(|(id, _)| id).collect();
        if ahead.len() > 1 {
            ahead.retain(|id| Some(*id) != last);
        }
        let index = self.random.below(ahead.len());
        ahead.get(index).copied()
    }

    /// Fetches or announces maps, if that is due.
    pub(super) fn follow_maps(&mut self, now: Time, actions: &mut Vec<Action>) {
        if let Some((last, until)) = self.map_exchange.pull
            && until <= now
        {
            self.map_exchange.pull = None;
            if let Some(from) = self.server_with_newer_map(Some(last)) {
                self.pull(now, from, actions);
            }
        }
        self.announce_map(now, actions);
    }

    /// Announces this server's map to a few others, if that is due.
    fn announce_map(&mut self, now: Time, actions: &mut Vec<Action>) {
        if self.map_exchange.announce_at.is_none_or(|at| at > now) {
            return;
        }
        (self.map_exchange.announce_at, self.map_exchange.announced_at) = (None, Some(now));
        let count = self.settings.news_count;
        for server in self.members.some_alive(count, None, &mut self.random) {
            self.send(server, Kind::News, actions);
        }
    }
}
