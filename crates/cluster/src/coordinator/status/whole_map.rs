//! The whole map as one line of JSON, from which an ECS that has lost its folder is rebuilt.

use serde::{Deserialize, Serialize};

use crate::map::{Delta, Map};
use crate::types::Version;

/// The whole map, with the other facts that a coordinator needs to start from it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WholeMap {
    /// The cluster's number, 32 hexadecimal digits.
    pub cluster: String,
    /// How many members each slot should have.
    pub replica_count: usize,
    /// The map, as a change from the empty map.
    #[serde(flatten)]
    pub delta: Delta,
    /// Whether the server that sends this map is connected to the coordinator. If so, the
    /// coordinator may have sent the server a newer map that it has not read yet.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_ecs: bool,
    /// The newest generation of the ECS that the server knows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub generation: Option<u64>,
}

impl WholeMap {
    /// Captures `map` as a `WholeMap`.
    #[must_use]
    pub fn new(cluster: u128, map: &Map) -> Self {
        Self {
            cluster: format!("{cluster:032x}"),
            replica_count: map.replica_count(),
            delta: map.since(Version(0)),
            has_ecs: false,
            generation: None,
        }
    }
}
