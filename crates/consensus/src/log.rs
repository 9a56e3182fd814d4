//! The in-memory Raft log, which serves as storage for the crate `raft`, and the format of an entry
//! on the wire and on disk.
//!
//! An entry's [`Change`] is stored as JSON in the field `context` of `raft`'s entry. So protobuf
//! never parses bytes from outside (RUSTSEC-2024-0437).

use raft::eraftpb::{self, EntryType, HardState};
use raft::{GetEntriesContext, RaftState, StorageError};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::state::{Change, State, json};

/// An entry on the wire and on disk.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Entry {
    pub(crate) index: u64,
    pub(crate) term: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    change: Option<Box<RawValue>>,
}

impl From<&eraftpb::Entry> for Entry {
    fn from(entry: &eraftpb::Entry) -> Self {
        let change = serde_json::from_slice(&entry.context).ok();
        Self { index: entry.index, term: entry.term, change }
    }
}

impl TryFrom<&Entry> for eraftpb::Entry {
    type Error = String;

    fn try_from(entry: &Entry) -> Result<Self, String> {
        let text = entry.change.as_deref().map_or("", RawValue::get);
        let (index, term, context) = (entry.index, entry.term, text.as_bytes().to_vec().into());
        let mut entry = Self { index, term, context, ..Self::default() };
        if let Some(Change::Nodes(_)) = change_of(&entry)? {
            entry.entry_type = EntryType::EntryConfChangeV2;
        }
        Ok(entry)
    }
}

/// Parses the change that an entry carries, if it has one.
pub(crate) fn change_of(entry: &eraftpb::Entry) -> Result<Option<Change>, String> {
    if entry.context.is_empty() {
        return Ok(None);
    }
    serde_json::from_slice(&entry.context).map(Some).map_err(|error| error.to_string())
}

/// The entries that are stored or being stored, and the state that results from the applied
/// entries.
#[derive(Clone, Debug, Default)]
pub(crate) struct Log {
    /// `None` until the node has received its first snapshot.
    pub(crate) state: Option<State>,
    pub(crate) hard_state: HardState,
    /// The cluster id that a server reported before this node had a cluster, as 32 hexadecimal
    /// digits. It keeps this node from founding another cluster (R83).
    pub(crate) server_cluster: Option<String>,
    /// The index and term of the entry that precedes the first one in `entries`.
    base: (u64, u64),
    entries: Vec<eraftpb::Entry>,
}

impl Log {
    /// Replaces all entries with a state.
    pub(crate) fn restore(&mut self, state: State) {
        (self.base, self.entries) = ((state.index, state.term), Vec::new());
        self.state = Some(state);
    }

    /// Returns the index of the last applied entry.
    pub(crate) fn applied(&self) -> u64 {
        self.state.as_ref().map_or(0, |state| state.index)
    }

    pub(crate) fn last(&self) -> u64 {
        self.base.0 + self.entries.len() as u64
    }

    /// Returns the entries after an index.
    pub(crate) fn after(&self, index: u64) -> &[eraftpb::Entry] {
        self.entries.get(self.count_upto(index)..).unwrap_or_default()
    }

    fn count_upto(&self, index: u64) -> usize {
        usize::try_from(index.saturating_sub(self.base.0)).unwrap_or(usize::MAX)
    }

    /// Appends an entry. Any existing entry with the same index is dropped, along with all later
    /// entries.
    pub(crate) fn append(&mut self, entry: eraftpb::Entry) {
        self.entries.truncate(self.count_upto(entry.index - 1));
        self.entries.push(entry);
    }

    /// Drops the applied entries.
    pub(crate) fn compact(&mut self) {
        let Some(state) = &self.state else { return };
        self.entries = self.after(state.index).to_vec();
        self.base = (state.index, state.term);
    }
}

impl raft::Storage for Log {
    fn initial_state(&self) -> raft::Result<RaftState> {
        let nodes = self.state.as_ref().map(|state| state.members.raft_state());
        Ok(RaftState::new(self.hard_state.clone(), nodes.unwrap_or_default()))
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        len_max: impl Into<Option<u64>>,
        _: GetEntriesContext,
    ) -> raft::Result<Vec<eraftpb::Entry>> {
        if low <= self.base.0 {
            return Err(StorageError::Compacted.into());
        }
        let wanted = self.after(low - 1).iter().take_while(|entry| entry.index < high);
        let mut entries = wanted.cloned().collect();
        raft::util::limit_size(&mut entries, len_max.into());
        Ok(entries)
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        match index.cmp(&self.base.0) {
            std::cmp::Ordering::Less => Err(StorageError::Compacted.into()),
            std::cmp::Ordering::Equal => Ok(self.base.1),
            std::cmp::Ordering::Greater => {
                let entry = self.after(index - 1).first();
                entry.map(|entry| entry.term).ok_or(StorageError::Unavailable.into())
            }
        }
    }

    fn first_index(&self) -> raft::Result<u64> {
        Ok(self.base.0 + 1)
    }

    fn last_index(&self) -> raft::Result<u64> {
        Ok(self.last())
    }

    /// Builds the snapshot on demand, because `raft` ignores a snapshot that does not list its
    /// receiver.
    fn snapshot(&self, _: u64, _: u64) -> raft::Result<eraftpb::Snapshot> {
        let state = self.state.as_ref().ok_or(StorageError::SnapshotTemporarilyUnavailable)?;
        Ok(raft_snapshot(state, json(state)))
    }
}

/// Converts a state into a snapshot for `raft`. `text` is the state's JSON.
pub(crate) fn raft_snapshot(state: &State, text: String) -> eraftpb::Snapshot {
    let mut snapshot = eraftpb::Snapshot { data: text.into(), ..eraftpb::Snapshot::default() };
    let metadata = snapshot.mut_metadata();
    (metadata.index, metadata.term) = (state.index, state.term);
    metadata.set_conf_state(state.members.raft_state());
    snapshot
}
