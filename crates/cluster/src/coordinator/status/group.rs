//! What operators are shown of the ECS's nodes. A node fills it in, and clients parse it.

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
    /// The node's slowest sync of the last ten seconds, in microseconds.
    pub sync_us: u64,
    /// All nodes, in the order of their addresses. Empty until the node has joined.
    pub nodes: Vec<NodeStatus>,
    /// How many more voters can be lost before decisions stop.
    pub spare_count: usize,
    /// The flags whose values differ between nodes, such as `--min-copies`. The leader's count.
    pub differing_flags: Vec<String>,
    /// Sentences that tell an operator what to know or do. Empty when all is well.
    pub hints: Vec<String>,
}

/// One node of the ECS.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeStatus {
    /// Its id, 16 hexadecimal digits.
    pub id: String,
    /// Where it is reached.
    pub address: String,
    /// Its `--zone`, if it was heard. The cluster's status has the default where there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
    /// Its part in the group.
    pub role: NodeRole,
    /// Whether it was heard lately.
    pub is_seen: bool,
    /// The milliseconds since it was last heard. `None`: not since the answering node started.
    pub silent_ms: Option<u64>,
    /// How many committed entries it lacks. Only the leader knows that.
    pub lag: Option<u64>,
    /// The version of its program, if it was heard.
    pub program: Option<String>,
}

/// A node's part in the group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum NodeRole {
    /// It decides.
    Leader,
    /// It votes, and stores the leader's decisions.
    Follower,
    /// It stores the leader's decisions, and has no vote.
    Learner,
}
