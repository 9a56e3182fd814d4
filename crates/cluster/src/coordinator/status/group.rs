//! The status of the ECS's nodes, for operators. A node fills it in, and clients parse it.

use serde::{Deserialize, Serialize};

/// The nodes of the ECS, as one of them sees them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupStatus {
    /// The id of the node that answers, 16 hexadecimal digits.
    pub node: String,
    /// The address of the leader, if the node is in contact with one.
    pub leader: Option<String>,
    /// How often the ECS was rebuilt from the servers' maps.
    pub generation: u64,
    /// Raft's term.
    pub term: u64,
    /// The index of the newest entry that the node knows to be committed.
    pub commit_index: u64,
    /// The changes of leader that the node has seen since it started.
    pub election_count: u64,
    /// The node's slowest sync in the last ten seconds, in microseconds.
    pub sync_us: u64,
    /// All nodes, in the order of their addresses. Empty until the node has joined.
    pub nodes: Vec<NodeStatus>,
    /// How many more voters can be lost before decisions stop.
    pub spare_count: usize,
    /// The flags whose values differ between nodes, such as `--min-copies`. The leader's values
    /// apply.
    pub differing_flags: Vec<String>,
    /// Sentences that tell an operator what to know or do. Empty when all is well.
    pub hints: Vec<String>,
}

/// One node of the ECS.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeStatus {
    /// The node's id, 16 hexadecimal digits.
    pub id: String,
    /// The node's address.
    pub address: String,
    /// The node's `--zone`, if the node was heard from. The cluster's status fills in the default
    /// if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
    /// The node's role in Raft.
    pub role: NodeRole,
    /// Whether the node was heard from recently.
    pub is_seen: bool,
    /// The milliseconds since the node was last heard from. `None`: not since the answering node
    /// started.
    pub silent_ms: Option<u64>,
    /// How many committed entries the node lacks. Only the leader knows this.
    pub lag: Option<u64>,
    /// The version of the node's program, if the node was heard from.
    pub program: Option<String>,
}

/// A node's role in Raft.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum NodeRole {
    /// Makes the decisions.
    Leader,
    /// Votes, and stores the leader's decisions.
    Follower,
    /// Stores the leader's decisions, but does not vote.
    Learner,
}
