//! The committed state: the result of applying all log entries up to an index.

use cluster::coordinator::{Entry, Memory};
use cluster::lines::{REPLICA_COUNT_MAX, Welcome, is_address};
use cluster::{Guarded, Map, Version};
use serde::{Deserialize, Serialize};

use crate::members::{Members, NodeChange, NodeId};

/// The highest allowed index, term or version. It is exact in JSON, and far from an overflow.
pub(crate) const NUMBER_MAX: u64 = 1 << 53;

/// The index of a group's first state. No log entry has this index.
pub(crate) const FIRST_INDEX: u64 = 1;

/// The committed state of a group. A snapshot always holds this state, and never a coordinator's
/// map (R34).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "Snapshot", try_from = "Snapshot")]
pub struct State {
    /// The cluster's id.
    pub cluster: u128,
    /// How often the ECS was rebuilt.
    pub generation: u64,
    /// The index of the last entry that the state includes.
    pub index: u64,
    /// The term of the last entry that the state includes.
    pub term: u64,
    /// The group's nodes.
    pub members: Members,
    /// The cluster's map.
    pub map: Map,
    /// The rest of the state that a new coordinator starts from, besides the map.
    pub memory: Memory,
}

/// The content of a log entry. A leader's first entry carries no change.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Change {
    Decision(Entry),
    Memory(Memory),
    /// A node has a new address.
    Address(NodeId, String),
    Nodes(NodeChange),
}

/// The JSON form of a state.
#[derive(Serialize, Deserialize)]
struct Snapshot {
    cluster: String,
    generation: u64,
    index: u64,
    term: u64,
    members: Members,
    memory: Memory,
    slot_count: u16,
    replica_count: usize,
    map: Guarded,
}

impl State {
    /// Returns the first state of a group of one.
    #[must_use]
    pub fn first(cluster: u128, generation: u64, map: Map, id: NodeId, address: String) -> Self {
        let (members, memory) = (Members::single(id, address), Memory::default());
        // The state starts at index 1 without a log entry. A joining node lacks that index, so it
        // is always sent a snapshot.
        Self { cluster, generation, index: FIRST_INDEX, term: 1, members, map, memory }
    }

    /// Returns the welcome for servers: the cluster's id, slot count and replica count.
    #[must_use]
    pub fn welcome(&self) -> Welcome {
        let (slot_count, replica_count) = (self.map.slot_count(), self.map.replica_count());
        Welcome { cluster: self.cluster, slot_count, replica_count }
    }

    /// Applies the next entry.
    ///
    /// # Errors
    /// Returns why the entry cannot be applied. The state is then unchanged.
    pub(crate) fn apply(&mut self, term: u64, change: Option<&Change>) -> Result<(), String> {
        match change {
            None => {}
            Some(Change::Decision(entry)) => {
                entry.apply(&mut self.map).map_err(|error| error.to_string())?;
            }
            Some(Change::Memory(memory)) => self.memory = memory.clone(),
            Some(Change::Address(id, address)) if is_address(address) => {
                self.members.addresses.entry(*id).and_modify(|old| old.clone_from(address));
            }
            Some(Change::Address(..)) => return Err("an invalid address".into()),
            Some(Change::Nodes(change)) => {
                self.members = self.members.after(change).ok_or("an impossible change of nodes")?;
            }
        }
        (self.index, self.term) = (self.index + 1, term);
        Ok(())
    }
}

impl From<State> for Snapshot {
    fn from(state: State) -> Self {
        let State { cluster, generation, index, term, members, map, memory } = state;
        let (slot_count, replica_count) = (map.slot_count(), map.replica_count());
        let (cluster, map) = (format!("{cluster:032x}"), Guarded(map.since(Version(0))));
        Self { cluster, generation, index, term, members, memory, slot_count, replica_count, map }
    }
}

impl TryFrom<Snapshot> for State {
    type Error = String;

    fn try_from(read: Snapshot) -> Result<Self, String> {
        let Snapshot { generation, index, term, members, memory, slot_count, .. } = read;
        let cluster = u128::from_str_radix(&read.cluster, 16).map_err(|error| error.to_string())?;
        let is_valid = slot_count.is_power_of_two()
            && cluster::SlotId::new(slot_count - 1).is_some()
            && (1..=REPLICA_COUNT_MAX).contains(&(read.replica_count as u64))
            && [index, term].iter().all(|number| (1..=NUMBER_MAX).contains(number))
            && read.map.0.to.0 <= NUMBER_MAX
            && members.is_valid();
        if !is_valid {
            return Err("no ECS has such a state".into());
        }
        let mut map = Map::new(slot_count, read.replica_count);
        map.apply(&read.map.0).map_err(|error| format!("an invalid map: {error:?}"))?;
        Ok(Self { cluster, generation, index, term, members, map, memory })
    }
}

/// Returns a value as one line of JSON.
pub(crate) fn json(value: &impl Serialize) -> String {
    // This cannot fail: numbers, strings, lists, and maps with number or string keys always have a
    // JSON form.
    serde_json::to_string(value).unwrap_or_default()
}
