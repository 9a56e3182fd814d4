//! The members as this server sees them, in the order in which they are probed.
//!
//! Each member is probed once per round, and each round has a new random order. A new member gets a
//! random position in the rest of the round. So each server finds a dead member within two rounds,
//! and some server usually finds it within two periods (SWIM, section 4.3).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::event::Seen;
use super::random::Random;
use crate::gossip::message::{Life, Load};
use crate::types::{ServerId, Time, Version};

/// What this server knows of a member.
#[derive(Clone, Debug)]
pub(super) struct Member {
    /// The member's address.
    pub(super) address: Arc<str>,
    /// The member's newest known incarnation and refutation count.
    pub(super) life: Life,
    /// The member's state as of `life`.
    pub(super) seen: Seen,
    /// Whether this server's map lists the member.
    pub(super) is_listed: bool,
    /// A version of the map that lists the member. The member is forgotten when a map at least this
    /// new does not list it.
    pub(super) listed_by: Version,
    /// The version of the member's map, as last reported.
    pub(super) version: Version,
    /// The sequence number of the member's newest report.
    pub(super) beat: u64,
    /// The member's last reported load, and when the report arrived.
    pub(super) load: Option<(Load, Time)>,
    /// The suspicion against the member, while it is a suspect.
    pub(super) suspicion: Option<Suspicion>,
}

/// A suspicion: who suspects the member, and for how long.
#[derive(Clone, Debug)]
pub(super) struct Suspicion {
    /// The servers whose own probes failed.
    pub(super) by: BTreeSet<ServerId>,
    pub(super) since: Time,
    pub(super) ends_at: Time,
    /// Whether the final ping was sent, which precedes declaring the member dead.
    pub(super) is_asked: bool,
}

impl Member {
    pub(super) fn new(address: Arc<str>, life: Life, listed_by: Version) -> Self {
        Self {
            address,
            life,
            seen: Seen::Alive,
            is_listed: false,
            listed_by,
            version: Version(0),
            beat: 0,
            load: None,
            suspicion: None,
        }
    }

    fn is_probed(&self) -> bool {
        match self.seen {
            Seen::Alive | Seen::Suspect => true,
            Seen::Dead | Seen::Left => false,
        }
    }
}

/// All members except this server.
#[derive(Clone, Debug, Default)]
pub(super) struct Members {
    all: BTreeMap<ServerId, Member>,
    /// The order of the current round. Members before `at` have been probed.
    order: Vec<ServerId>,
    at: usize,
    live_count: usize,
    suspects: BTreeSet<ServerId>,
    dead: BTreeSet<ServerId>,
}

impl Members {
    pub(super) fn get(&self, server: ServerId) -> Option<&Member> {
        self.all.get(&server)
    }

    /// Returns a member for modification. Its `seen` must be changed only through `see`, which
    /// keeps the counts.
    pub(super) fn get_mut(&mut self, server: ServerId) -> Option<&mut Member> {
        self.all.get_mut(&server)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (ServerId, &Member)> {
        self.all.iter().map(|(id, member)| (*id, member))
    }

    pub(super) fn len(&self) -> usize {
        self.all.len()
    }

    /// Returns how many members are alive or suspects.
    pub(super) fn live_count(&self) -> usize {
        self.live_count
    }

    pub(super) fn suspects(&self) -> &BTreeSet<ServerId> {
        &self.suspects
    }

    /// Returns the next dead member after `last`, by id. Wraps around from the highest id to the
    /// lowest.
    pub(super) fn next_dead(&self, last: ServerId) -> Option<ServerId> {
        let after = self.dead.range(ServerId(last.0.saturating_add(1))..).next();
        after.or_else(|| self.dead.first()).copied()
    }

    pub(super) fn insert(&mut self, server: ServerId, member: Member, random: &mut Random) {
        let to_come = self.order.len().saturating_sub(self.at);
        self.order.insert(self.order.len().min(self.at + random.below(to_come + 1)), server);
        self.count(server, &member);
        self.all.insert(server, member);
    }

    pub(super) fn remove(&mut self, server: ServerId) -> Option<Member> {
        let member = self.all.remove(&server)?;
        self.discount(server, &member);
        if let Some(index) = self.order.iter().position(|other| *other == server) {
            self.order.remove(index);
            self.at -= usize::from(index < self.at);
        }
        Some(member)
    }

    /// Changes the `Life` and the state of a member. Returns the previous state.
    pub(super) fn see(
        &mut self,
        server: ServerId,
        life: Life,
        seen: Seen,
        suspicion: Option<Suspicion>,
    ) -> Option<Seen> {
        assert_eq!(seen == Seen::Suspect, suspicion.is_some(), "a suspect has a suspicion");
        let mut member = self.all.remove(&server)?;
        self.discount(server, &member);
        let before = member.seen;
        if life.incarnation > member.life.incarnation {
            member.beat = 0;
        }
        (member.life, member.seen, member.suspicion) = (life, seen, suspicion);
        self.count(server, &member);
        self.all.insert(server, member);
        Some(before)
    }

    fn count(&mut self, server: ServerId, member: &Member) {
        self.live_count += usize::from(member.is_probed());
        match member.seen {
            Seen::Suspect => drop(self.suspects.insert(server)),
            Seen::Dead => drop(self.dead.insert(server)),
            Seen::Alive | Seen::Left => {}
        }
    }

    fn discount(&mut self, server: ServerId, member: &Member) {
        self.live_count -= usize::from(member.is_probed());
        self.suspects.remove(&server);
        self.dead.remove(&server);
    }

    pub(super) fn is_probed(&self, server: ServerId) -> bool {
        self.get(server).is_some_and(Member::is_probed)
    }

    /// Returns the next member to probe.
    pub(super) fn next(&mut self, random: &mut Random) -> Option<ServerId> {
        // At most twice through the list: the rest of this round, and the next one.
        for _ in 0..=2 * self.order.len() {
            if self.at >= self.order.len() {
                random.shuffle(&mut self.order);
                self.at = 0;
            }
            let server = self.order.get(self.at).copied()?;
            self.at += 1;
            if self.is_probed(server) {
                return Some(server);
            }
        }
        None
    }

    /// Returns up to `count` random members that are not suspected, other than `except`.
    pub(super) fn some_alive(
        &self,
        count: usize,
        except: Option<ServerId>,
        random: &mut Random,
    ) -> Vec<ServerId> {
        /// How many random draws are made for each requested member. With half of all members dead,
        /// this is enough to find three out of four.
        const DRAW_COUNT: usize = 8;
        let mut drawn = Vec::with_capacity(count);
        for _ in 0..count * DRAW_COUNT {
            if drawn.len() == count {
                break;
            }
            let Some(server) = self.order.get(random.below(self.order.len())).copied() else {
                break;
            };
            let is_alive = self.get(server).is_some_and(|member| member.seen == Seen::Alive);
            if is_alive && Some(server) != except && !drawn.contains(&server) {
                drawn.push(server);
            }
        }
        drawn
    }
}
