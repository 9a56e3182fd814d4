//! The membership of a Raft group, and the log entries that change it (R38).
//!
//! ```text
//!          Learner           Voters (joint)            LeaveJoint
//!   (new) ────────▶ learner ───────────────▶ voter ──▶ outgoing ──────────▶ removed
//!                      └────────────────── Forget ─────────────────────────────▲
//! ```
//!
//! The status shows new voters as learners until the joint configuration has ended. Otherwise an
//! operator might stop a node that is still needed.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::num::NonZeroU64;

use cluster::lines::{NODE_COUNT_MAX, is_address};
use raft::eraftpb::{
    ConfChangeSingle, ConfChangeTransition, ConfChangeType, ConfChangeV2, ConfState,
};
use serde::{Deserialize, Serialize};

/// Maximum number of voters. More would only make each decision wait for more disks.
pub(crate) const VOTER_COUNT_MAX: usize = 5;

/// How many removed nodes are remembered, so that they can be told of their removal if they come
/// back.
const REMOVED_COUNT_MAX: usize = 256;

/// A node's id. Each new folder gets a random one (R37).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct NodeId(pub NonZeroU64);

impl NodeId {
    /// Converts an id of `raft`. Returns `None` for 0, which `raft` uses for "no node".
    pub(crate) fn of(raw: u64) -> Option<Self> {
        NonZeroU64::new(raw).map(Self)
    }

    pub(crate) fn raw(self) -> u64 {
        self.0.get()
    }
}

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// The nodes of a group. Those that do not vote are learners.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Members {
    /// Every node's address.
    pub addresses: BTreeMap<NodeId, String>,
    /// The nodes that vote.
    pub voters: BTreeSet<NodeId>,
    /// The former voters, while a change of voters is in progress. A decision then needs a majority
    /// of both sets.
    pub outgoing: BTreeSet<NodeId>,
    /// The most recently removed nodes.
    pub removed: Vec<NodeId>,
}

/// A membership change, as an entry of the log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum NodeChange {
    /// Adds a new node at this address as a learner.
    Learner(NodeId, String),
    /// Removes a learner.
    Forget(NodeId),
    /// Makes these nodes the voters, and begins the joint configuration.
    Voters(BTreeSet<NodeId>),
    /// Ends the joint configuration, and removes the nodes that no longer vote.
    LeaveJoint,
}

impl Members {
    /// Returns a group of one.
    pub(crate) fn single(id: NodeId, address: String) -> Self {
        let (addresses, voters) = (BTreeMap::from([(id, address)]), BTreeSet::from([id]));
        Self { addresses, voters, outgoing: BTreeSet::new(), removed: Vec::new() }
    }

    /// Returns whether a node belongs to the group.
    #[must_use]
    pub fn contains(&self, id: NodeId) -> bool {
        self.addresses.contains_key(&id)
    }

    /// Returns whether a node's vote counts.
    #[must_use]
    pub fn has_vote(&self, id: NodeId) -> bool {
        self.voters.contains(&id) || self.outgoing.contains(&id)
    }

    /// Returns the voters as of the last completed change. While a change is in progress, decisions
    /// still need a majority of these voters, whatever the new voters do.
    pub(crate) fn settled_voters(&self) -> &BTreeSet<NodeId> {
        if self.outgoing.is_empty() { &self.voters } else { &self.outgoing }
    }

    /// Returns the nodes without a vote.
    pub fn learners(&self) -> impl Iterator<Item = NodeId> {
        self.addresses.keys().copied().filter(|id| !self.has_vote(*id))
    }

    /// Returns whether a single node makes all decisions.
    pub(crate) fn has_single_voter(&self) -> bool {
        self.voters.len() == 1 && self.outgoing.is_empty()
    }

    pub(crate) fn is_valid(&self) -> bool {
        (1..=VOTER_COUNT_MAX).contains(&self.voters.len())
            && self.addresses.len() <= NODE_COUNT_MAX
            && self.removed.len() <= REMOVED_COUNT_MAX
            && self.voters.iter().chain(&self.outgoing).all(|id| self.contains(*id))
            && self.addresses.values().all(|address| is_address(address))
    }

    /// Returns the membership after a change, or `None` if the change is not valid for the current
    /// membership.
    pub(crate) fn after(&self, change: &NodeChange) -> Option<Self> {
        let mut next = self.clone();
        if self.outgoing.is_empty() == (*change == NodeChange::LeaveJoint) {
            return None;
        }
        match change {
            NodeChange::Learner(id, address) if !self.contains(*id) => {
                next.addresses.insert(*id, address.clone());
            }
            NodeChange::Forget(id) if self.contains(*id) => next.remove(*id),
            NodeChange::Voters(voters) if *voters != self.voters => {
                next.outgoing = std::mem::replace(&mut next.voters, voters.clone());
            }
            NodeChange::LeaveJoint => {
                next.outgoing.clear();
                self.outgoing.difference(&self.voters).for_each(|id| next.remove(*id));
            }
            _ => return None,
        }
        next.is_valid().then_some(next)
    }

    fn remove(&mut self, id: NodeId) {
        self.addresses.remove(&id);
        self.removed.push(id);
        self.removed.drain(..self.removed.len().saturating_sub(REMOVED_COUNT_MAX));
    }

    /// Converts a membership change into the form that `raft` uses. Joint changes are explicit, so
    /// that a later leader can complete them.
    pub(crate) fn raft_change(&self, change: &NodeChange) -> ConfChangeV2 {
        let single = |change_type, id: &NodeId| ConfChangeSingle {
            change_type,
            node_id: id.raw(),
            ..ConfChangeSingle::default()
        };
        let mut whole = ConfChangeV2::default();
        let changes = match change {
            NodeChange::Learner(id, _) => vec![single(ConfChangeType::AddLearnerNode, id)],
            NodeChange::Forget(id) => vec![single(ConfChangeType::RemoveNode, id)],
            NodeChange::Voters(voters) => {
                whole.transition = ConfChangeTransition::Explicit;
                let new =
                    voters.difference(&self.voters).map(|id| single(ConfChangeType::AddNode, id));
                let old =
                    self.voters.difference(voters).map(|id| single(ConfChangeType::RemoveNode, id));
                new.chain(old).collect()
            }
            NodeChange::LeaveJoint => Vec::new(),
        };
        whole.changes = changes.into();
        whole
    }

    /// Converts the membership into the form that `raft` uses.
    pub(crate) fn raft_state(&self) -> ConfState {
        ConfState {
            voters: self.voters.iter().map(|id| id.raw()).collect(),
            voters_outgoing: self.outgoing.iter().map(|id| id.raw()).collect(),
            learners: self.learners().map(NodeId::raw).collect(),
            ..ConfState::default()
        }
    }
}
