//! Derives a cluster's health from its status. The result is the exit code of
//! `kvclient cluster health`.

use super::group::{NodeRole, NodeStatus};
use super::{ServerStatus, Status};

/// The smallest number of voters that tolerates the failure of one.
const VOTER_COUNT_MIN: usize = 3;

/// How healthy a cluster is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Health {
    /// Every slot is served and has all its copies, and every voter of the ECS is up.
    Good,
    /// Every slot is served, but another failure may do more harm, or copies differ.
    Degraded,
    /// Some slots cannot be read or written.
    Unserved,
}

impl Status {
    /// Returns how healthy the cluster is.
    #[must_use]
    pub fn health(&self) -> Health {
        let slots = &self.slots;
        let any = |is_it: fn(&ServerStatus) -> bool| self.servers.iter().any(is_it);
        let is_unserved = self.is_disowned()
            || slots.without_primary > 0
            || slots.waiting > 0
            || slots.refusing_writes > 0
            || any(|server| is_down(server) && server.primary > 0)
            || any(|server| server.is_full && server.primary + server.backup > 0);
        if is_unserved {
            Health::Unserved
        } else if slots.short_of_copies > 0
            || self.ring_server_count() < self.replica_count
            || any(|server| server.is_stopping && server.primary + server.backup > 0)
            || !self.differences.is_empty()
            || any(|server| server.lacks_records)
            || any(|server| is_down(server) && server.backup > 0)
            || self.voters().any(|node| !node.is_seen)
            || self.is_ecs_growing()
            || self.has_unready_zone()
        {
            Health::Degraded
        } else {
            Health::Good
        }
    }

    /// Returns whether the ECS sees none of its servers, while other servers run that could belong
    /// to it. The ECS's status is then meaningless.
    #[must_use]
    pub fn is_disowned(&self) -> bool {
        self.strangers > 0 && !self.servers.iter().any(|server| server.is_seen)
    }

    /// Returns the nodes of the ECS that count for its majority.
    pub fn voters(&self) -> impl Iterator<Item = &NodeStatus> {
        let nodes = self.group.iter().flat_map(|group| &group.nodes);
        nodes.filter(|node| node.role != NodeRole::Learner)
    }

    /// Returns whether the ECS has enough nodes to survive the loss of one, but not all of them
    /// vote yet.
    #[must_use]
    pub fn is_ecs_growing(&self) -> bool {
        let nodes = self.group.iter().flat_map(|group| &group.nodes);
        let seen_count = nodes.filter(|node| node.is_seen).count();
        self.voters().count() < VOTER_COUNT_MIN && seen_count >= VOTER_COUNT_MIN
    }

    /// Returns whether some slots still depend on a zone whose loss the layout should tolerate.
    fn has_unready_zone(&self) -> bool {
        let zones: Vec<_> = self.zones.iter().filter(|zone| zone.server_count > 0).collect();
        zones.len() > 1 && zones.iter().any(|zone| zone.slots_not_ready > Some(0))
    }
}

fn is_down(server: &ServerStatus) -> bool {
    !server.is_seen || server.has_failed
}
