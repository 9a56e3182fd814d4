//! Previews a command: shows an operator what the command would do, without executing it.

use std::collections::BTreeMap;

use hashring::Ring;
use serde::{Deserialize, Serialize};

use super::waits::Loss;
use super::{Move, owned};
use crate::coordinator::Coordinator;
use crate::coordinator::elastic::By;
use crate::coordinator::free_space::{Shortage, Space};
use crate::coordinator::scale::Next;
use crate::coordinator::spawn::Spawned;
use crate::map::json_ids;
use crate::types::{ServerId, Time};

/// The command that a plan previews.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlannedCommand {
    /// No command. Shows what happens if absent servers stay away and are taken off the ring.
    Nothing,
    /// The command `join`.
    Join(ServerId),
    /// The command `leave`.
    Leave(ServerId),
    /// The command `rebalance`.
    Rebalance(By),
    /// The command `spread`. The host adds the [refusal](Coordinator::spread_refusal).
    Spread,
}

/// The effect of a command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    /// Why the command would be refused now. The other fields show its effect as if it were
    /// accepted.
    pub refusal: Option<String>,
    /// Copies that would be made, by the server that gets them.
    pub moves: Vec<Move>,
    /// All slots that would be copied.
    pub slots: usize,
    /// The stored bytes of those slots.
    pub bytes: u64,
    /// How many slots each server would own.
    pub shares: Vec<Share>,
    /// The next automatic decision. `None` if automatic decisions are off, or if the plan is for a
    /// command.
    #[serde(default)]
    pub next: Option<Next>,
    /// Processes that the ECS started. The host fills this in.
    #[serde(default)]
    pub spawned: Option<Spawned>,
    /// Hints about slots that cannot be rebalanced, and about copies that lack free space.
    #[serde(default)]
    pub hints: Vec<String>,
    /// The copies that would wait for free space, by server.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub shortages: Vec<Shortage>,
    /// What a `leave` would lose.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub loss: Option<Loss>,
}

/// A server's share before and after a plan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Share {
    /// The server.
    #[serde(with = "json_ids::id")]
    pub server: ServerId,
    /// Slots that the server owns now.
    pub before: usize,
    /// Slots that the server would own afterwards.
    pub after: usize,
}

impl Coordinator {
    /// Returns the effect of a command.
    #[must_use]
    pub fn plan(&self, now: Time, wish: PlannedCommand) -> Plan {
        self.plan_with_spaces(now, wish, &BTreeMap::new())
    }

    /// Returns the effect of a command, including the copies that would not fit into the servers'
    /// reported `spaces`.
    #[must_use]
    pub fn plan_with_spaces(
        &self,
        now: Time,
        wish: PlannedCommand,
        spaces: &BTreeMap<ServerId, Space>,
    ) -> Plan {
        let (ring, refusal) = self.ring_after_command(now, wish);
        let (shortages, mut hints) = self.shortages_with(&ring, spaces);
        hints.extend(self.hot_hints());
        let loss = match wish {
            PlannedCommand::Leave(server) => self.loss_by_leave(now, server),
            _ => None,
        };
        let moves = self.copies(&ring);
        let before = owned(self.map.ring());
        let after = owned(&ring);
        let count = |counts: &BTreeMap<ServerId, usize>, server| {
            counts.get(server).copied().unwrap_or_default()
        };
        let servers = self.map.known_servers().keys();
        let shares = servers.map(|server| Share {
            server: *server,
            before: count(&before, server),
            after: count(&after, server),
        });
        Plan {
            refusal: refusal.map(str::to_owned),
            slots: moves.iter().map(|copies| copies.to_do).sum(),
            bytes: moves.iter().map(|copies| copies.bytes_to_do).sum(),
            shares: shares.filter(|share| share.before + share.after > 0).collect(),
            moves,
            next: if wish == PlannedCommand::Nothing { self.next(now) } else { None },
            spawned: None,
            hints,
            shortages,
            loss,
        }
    }

    /// Returns the ring after a command, and why the command would be refused.
    fn ring_after_command(&self, now: Time, wish: PlannedCommand) -> (Ring, Option<&'static str>) {
        let ring = self.map.ring();
        let is_known = |id| self.map.known_servers().contains_key(&id);
        match wish {
            PlannedCommand::Nothing => (self.without_unseen(now), None),
            PlannedCommand::Spread => (self.spread_ring(), None),
            PlannedCommand::Rebalance(by) => (self.levelled_ring(now, by), None),
            PlannedCommand::Join(id) | PlannedCommand::Leave(id) if !is_known(id) => {
                (ring.clone(), Some("no such server"))
            }
            PlannedCommand::Join(id) => {
                let refusal = (!self.is_seen(now, id)).then_some("it is not seen");
                (self.ring_planner.join(ring, id, self.zone_of(id)), refusal)
            }
            PlannedCommand::Leave(id) => match self.ring_planner.leave(ring, id) {
                Some(ring) => (ring, None),
                None => (ring.clone(), Some("no other server is on the ring")),
            },
        }
    }

    /// Returns the ring as it will be if the servers that are not seen now stay away.
    fn without_unseen(&self, now: Time) -> Ring {
        let mut ring = self.map.ring().clone();
        if !self.is_half_seen(now) {
            return ring;
        }
        for server in self.map.ring().servers() {
            if !self.is_seen(now, server)
                && let Some(left) = self.ring_planner.leave(&ring, server)
            {
                ring = left;
            }
        }
        ring
    }
}
