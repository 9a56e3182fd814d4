//! The format RCECS2, in which a node stores its state in its folder. The host adds checksums and
//! handles torn tails.
//!
//! ```text
//! snapshot   "RCECS2, which needs Ringcask 0.1.4 or later"
//!            {"id":7,"record":{"serial":12,"term":3,"vote":7,"commit":41,"entries":[…]}}   entries after the state
//!            {"cluster":"…","generation":0,"index":41,"term":3,"members":{…},"map":{…},…}  or null before a node has joined
//! log        {"serial":13,"term":3,"vote":7,"commit":41,"entries":[{"index":42,"term":3,"change":{…}}]}
//! ```
//!
//! Each line of the log is written with one sync, so a crash keeps either the whole line or none of
//! it. An entry replaces any earlier entry with the same index, and drops all entries after that
//! one. Log lines whose serial number is already covered by the snapshot are skipped.
//!
//! The snapshot's second line also holds `server_cluster` if a server has reported an existing
//! cluster, which forbids founding a new one (R83).
//!
//! Older versions fail on the snapshot's first line, and their error message shows that line.

use raft::eraftpb::{self, HardState};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::error::Damage;
use crate::log::{Entry, Log, change_of};
use crate::members::{Members, NodeId};
use crate::state::{NUMBER_MAX, State, json};

/// The first line of a snapshot.
pub const FORMAT: &str = "\"RCECS2, which needs Ringcask 0.1.4 or later\"";

/// The content of a node's folder.
#[derive(Clone, Debug)]
pub struct Stored {
    pub(crate) id: NodeId,
    /// The serial number of the log's last line.
    pub(crate) serial: u64,
    pub(crate) log: Log,
}

/// One write: a line of the log.
#[derive(Serialize, Deserialize)]
struct Record {
    serial: u64,
    term: u64,
    vote: u64,
    commit: u64,
    entries: Vec<Entry>,
}

/// The second line of a snapshot.
#[derive(Serialize, Deserialize)]
struct Head {
    id: NodeId,
    record: Record,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    server_cluster: Option<String>,
}

impl Stored {
    /// Returns the content of a new folder. `state` is set for a group's first node, and is `None`
    /// for a node that will join a group.
    #[must_use]
    pub fn new(id: NodeId, state: Option<State>) -> Self {
        let mut log = Log::default();
        if let Some(state) = state {
            (log.hard_state.term, log.hard_state.commit) = (state.term, state.index);
            log.restore(state);
        }
        Self { id, serial: 0, log }
    }

    /// Parses the lines of a folder's snapshot and log.
    ///
    /// # Errors
    /// Describes the first invalid line.
    pub fn read(snapshot: &[String], log: &[String]) -> Result<Self, Damage> {
        let at = |is_in_log, line| move |what| Damage { is_in_log, line, what };
        let [format, head, state] = snapshot else {
            return Err(at(false, snapshot.len().max(1))("it has not three lines".into()));
        };
        if format != FORMAT {
            return Err(at(false, 1)(format!("this version cannot read {format:.100}")));
        }
        let Head { id, record, server_cluster } = parse(head).map_err(at(false, 2))?;
        let mut stored = Self::new(id, parse(state).map_err(at(false, 3))?);
        stored.log.server_cluster = server_cluster;
        stored.take(&record).map_err(at(false, 2))?;
        let mut last = None;
        for (text, line) in log.iter().zip(1..) {
            let record: Record = parse(text).map_err(at(true, line))?;
            let expected = last.unwrap_or(stored.serial.min(record.serial.saturating_sub(1))) + 1;
            if record.serial != expected {
                let what = format!("expected write {expected}, found write {}", record.serial);
                return Err(at(true, line)(what));
            }
            last = Some(record.serial);
            if record.serial > stored.serial {
                stored.take(&record).map_err(at(true, line))?;
            }
        }
        stored.log.compact();
        Ok(stored)
    }

    /// Replays a write, and applies the entries that the write marks as committed.
    fn take(&mut self, record: &Record) -> Result<(), String> {
        let Record { serial, term, vote, commit, .. } = *record;
        for entry in &record.entries {
            let log = &mut self.log;
            if log.state.is_none() || !(log.applied() + 1..=log.last() + 1).contains(&entry.index) {
                return Err(format!("entry {} does not follow the log", entry.index));
            }
            log.append(entry.try_into()?);
        }
        let is_committed = (self.log.applied()..=self.log.last()).contains(&commit);
        if !is_committed || serial.max(term) > NUMBER_MAX {
            return Err(format!("no log is committed up to {commit} in term {term}"));
        }
        while let Some(entry) = self.log.after(self.log.applied()).first()
            && entry.index <= commit
        {
            let (term, change) = (entry.term, change_of(entry)?);
            self.log.state.as_mut().map(|state| state.apply(term, change.as_ref())).transpose()?;
        }
        self.serial = serial;
        self.log.hard_state = HardState { term, vote, commit, ..HardState::default() };
        Ok(())
    }

    /// Returns the node's id.
    #[must_use]
    pub fn id(&self) -> NodeId {
        self.id
    }

    /// Returns the committed state, if the node has joined a group.
    #[must_use]
    pub fn state(&self) -> Option<&State> {
        self.log.state.as_ref()
    }

    /// Returns the current term, and this node's vote in that term.
    #[must_use]
    pub fn vote(&self) -> (u64, Option<NodeId>) {
        (self.log.hard_state.term, NodeId::of(self.log.hard_state.vote))
    }

    /// Returns the index of the last entry.
    #[must_use]
    pub fn last_index(&self) -> u64 {
        self.log.last()
    }

    /// Returns whether the node is the only member of its group, so that no other node can have
    /// relied on this folder.
    #[must_use]
    pub fn is_single(&self) -> bool {
        self.state().is_some_and(|state| state.members.addresses.len() == 1)
    }

    /// Gives the only node of a group a new id, because its folder is a copy (R37).
    pub fn renumber(&mut self, id: NodeId) {
        let Some(state) = &mut self.log.state else { return };
        let address = state.members.addresses.remove(&self.id).unwrap_or_default();
        (self.id, state.members) = (id, Members::single(id, address));
    }

    /// Returns the lines of a snapshot that includes the whole log.
    #[must_use]
    pub fn snapshot(&self) -> String {
        snapshot_text(self.id, self.serial, &self.log)
    }
}

/// Returns the log's line for these entries, with the term and the vote.
pub(crate) fn log_line(serial: u64, log: &Log, entries: &[eraftpb::Entry]) -> String {
    json(&record(serial, log, entries))
}

/// Returns the lines of a snapshot.
pub(crate) fn snapshot_text(id: NodeId, serial: u64, log: &Log) -> String {
    let mut record = record(serial, log, log.after(log.applied()));
    if mutant!("a snapshot without term and vote") {
        (record.term, record.vote) = (log.state.as_ref().map_or(0, |state| state.term), 0);
    }
    let head = Head { id, record, server_cluster: log.server_cluster.clone() };
    format!("{FORMAT}\n{}\n{}\n", json(&head), json(&log.state))
}

fn record(serial: u64, log: &Log, entries: &[eraftpb::Entry]) -> Record {
    let HardState { term, vote, commit, .. } = log.hard_state;
    Record { serial, term, vote, commit, entries: entries.iter().map(Entry::from).collect() }
}

fn parse<T: DeserializeOwned>(text: &str) -> Result<T, String> {
    serde_json::from_str(text).map_err(|error| error.to_string())
}
