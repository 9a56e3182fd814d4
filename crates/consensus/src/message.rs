//! Messages between nodes: one line of JSON each.
//!
//! ```text
//! {"group":["<cluster>",0],"from":7,"address":"10.0.0.1:5152","to":9,"body":{"raft":{"kind":"heartbeat","term":3,…}}}
//! ```
//!
//! A message names its receiver, because an address can pass to another node (R37). The crate
//! `raft` panics on messages that no correct node would send, so [`RaftMessage::checked`] refuses
//! them first (P7: bad input gets an error).

use std::collections::BTreeMap;

use cluster::Level;
use cluster::lines::{DELTA_LEN_MAX, NODE_COUNT_MAX, is_address};
use raft::eraftpb::{self, MessageType};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::log::{Entry, raft_snapshot};
use crate::members::NodeId;
use crate::state::{NUMBER_MAX, State, json};

/// Maximum length of a line: a whole map, plus space for the rest of the message.
pub const MESSAGE_LEN_MAX: usize = DELTA_LEN_MAX + (1 << 20);

/// Maximum total length of the texts in a hello, or in a refusal.
const TEXT_LEN_MAX: usize = 2048;

/// A message from one node to another.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Message {
    /// The sender's cluster and generation, once the sender has joined a group.
    pub(crate) group: Option<(String, u64)>,
    pub(crate) from: NodeId,
    /// The address at which the sender can be reached.
    pub(crate) address: String,
    /// The receiver. `None` in a hello that is sent to an address whose node is not known yet.
    pub(crate) to: Option<NodeId>,
    pub(crate) body: Body,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Body {
    Raft(RaftMessage),
    /// A heartbeat between nodes. From a node without a group, it is also a request to join.
    Hello(Hello),
    /// The answer to a hello with `asked`, from an empty node that may found a cluster (R83). Nodes
    /// of older versions never get this answer, because their hellos lack `asked`.
    Empty(Empty),
    /// A follower's answer to a node that wants to join: the addresses of all nodes.
    Nodes(Vec<String>),
    /// The leader's answer to a node that may not join.
    Refused(String),
    /// The answer to the hello of a node that was removed.
    Removed,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Hello {
    /// Set by a node without a group: the address to which it sent this hello.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) asked: Option<String>,
    pub(crate) program: String,
    pub(crate) flags: BTreeMap<String, String>,
    /// The highest format level that the node can store (R48).
    #[serde(default)]
    pub(crate) level: Level,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) zone: Option<cluster::Zone>,
}

/// A node's report that it has no cluster.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Empty {
    /// The address at which the reporting node was asked.
    pub(crate) asked: String,
    /// The reporting node's `--join`.
    pub(crate) join: Vec<String>,
    pub(crate) flags: BTreeMap<String, String>,
    /// The cluster of a server that already has a map and has connected to the reporting node.
    pub(crate) old_cluster: Option<String>,
}

/// The messages of `raft` that nodes exchange. Proposals and reads are never forwarded (R33).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Kind {
    Append,
    AppendReply,
    Heartbeat,
    HeartbeatReply,
    Vote,
    VoteReply,
    PreVote,
    PreVoteReply,
    Snapshot,
    TimeoutNow,
}

const KINDS: [(Kind, MessageType); 10] = [
    (Kind::Append, MessageType::MsgAppend),
    (Kind::AppendReply, MessageType::MsgAppendResponse),
    (Kind::Heartbeat, MessageType::MsgHeartbeat),
    (Kind::HeartbeatReply, MessageType::MsgHeartbeatResponse),
    (Kind::Vote, MessageType::MsgRequestVote),
    (Kind::VoteReply, MessageType::MsgRequestVoteResponse),
    (Kind::PreVote, MessageType::MsgRequestPreVote),
    (Kind::PreVoteReply, MessageType::MsgRequestPreVoteResponse),
    (Kind::Snapshot, MessageType::MsgSnapshot),
    (Kind::TimeoutNow, MessageType::MsgTimeoutNow),
];

/// A message of `raft`. The fields have the same names as in `raft`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct RaftMessage {
    kind: Kind,
    term: u64,
    log_term: u64,
    index: u64,
    commit: u64,
    commit_term: u64,
    reject: bool,
    reject_hint: u64,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    context: Vec<u8>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    entries: Vec<Entry>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    snapshot: Option<Box<RawValue>>,
}

impl Message {
    /// Returns the sender's address.
    #[must_use]
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Encodes the message as a line, without a line ending.
    #[must_use]
    pub fn to_line(&self) -> String {
        json(self)
    }

    /// Parses a line without its line ending.
    ///
    /// # Errors
    /// Returns a description of what is wrong with the line.
    pub fn from_line(line: &[u8]) -> Result<Self, String> {
        let message: Self = serde_json::from_slice(line).map_err(|error| error.to_string())?;
        let is_valid = match &message.body {
            Body::Hello(Hello { asked, program, flags, .. }) => {
                are_short(flags.keys().chain(flags.values()).chain([program]).chain(asked))
            }
            Body::Empty(Empty { asked, join, flags, old_cluster }) => {
                let texts = flags.keys().chain(flags.values()).chain([asked]).chain(old_cluster);
                are_short(texts) && are_node_addresses(join)
            }
            Body::Nodes(all) => are_node_addresses(all),
            Body::Refused(why) => are_short([why].into_iter()),
            Body::Raft(_) | Body::Removed => true,
        };
        if !is_valid || !is_address(&message.address) {
            return Err("a text is too long, or not printable".into());
        }
        Ok(message)
    }

    /// Returns what the message claims to be on its sender's disk: a term, and the entries up to an
    /// index.
    #[must_use]
    pub fn promised(&self) -> Option<(u64, u64)> {
        let Body::Raft(message) = &self.body else { return None };
        match message.kind {
            Kind::AppendReply if !message.reject => Some((message.term, message.index)),
            Kind::Vote | Kind::VoteReply => Some((message.term, 0)),
            _ => None,
        }
    }
}

fn are_node_addresses(all: &[String]) -> bool {
    all.len() <= NODE_COUNT_MAX && all.iter().all(|address| is_address(address))
}

fn are_short<'a>(mut texts: impl Iterator<Item = &'a String>) -> bool {
    let mut len = 0;
    texts.all(|text| {
        len += text.len() + 1;
        len <= TEXT_LEN_MAX && !text.contains(char::is_control)
    })
}

impl RaftMessage {
    /// Converts a message of `raft`. Returns `None` for kinds of messages that never leave a node.
    pub(crate) fn of(message: &eraftpb::Message) -> Option<Self> {
        let (kind, _) = KINDS.into_iter().find(|(_, raw)| *raw == message.msg_type)?;
        let snapshot = message.snapshot.as_ref();
        Some(Self {
            kind,
            term: message.term,
            log_term: message.log_term,
            index: message.index,
            commit: message.commit,
            commit_term: message.commit_term,
            reject: message.reject,
            reject_hint: message.reject_hint,
            context: message.context.to_vec(),
            entries: message.entries.iter().map(Entry::from).collect(),
            snapshot: snapshot.and_then(|snapshot| serde_json::from_slice(&snapshot.data).ok()),
        })
    }

    /// Validates the message, and converts it for `raft`. A snapshot must belong to `group`.
    ///
    /// # Errors
    /// Returns the reason why no correct node would send the message.
    pub(crate) fn checked(
        self,
        (from, to): (NodeId, NodeId),
        group: &(String, u64),
    ) -> Result<eraftpb::Message, String> {
        let Self { kind, term, log_term, index, commit, commit_term, reject, reject_hint, .. } =
            self;
        let numbers = [term, log_term, index, commit, commit_term, reject_hint];
        if term == 0 || numbers.iter().any(|it| *it > NUMBER_MAX) || self.context.len() > 32 {
            return Err("a number is out of range".into());
        }
        let (_, msg_type) = KINDS.into_iter().find(|(it, _)| *it == kind).ok_or("no such kind")?;
        let mut message = eraftpb::Message {
            msg_type,
            from: from.raw(),
            to: to.raw(),
            term,
            log_term,
            index,
            commit,
            commit_term,
            reject,
            reject_hint,
            context: self.context.clone().into(),
            ..eraftpb::Message::default()
        };
        match kind {
            Kind::Append => message.entries = self.checked_entries()?.into(),
            Kind::Snapshot => message.set_snapshot(self.checked_snapshot(group)?),
            _ => {}
        }
        Ok(message)
    }

    fn checked_entries(&self) -> Result<Vec<eraftpb::Entry>, String> {
        let mut last = (self.index, self.log_term);
        let are_in_order = self.entries.iter().all(|entry| {
            let before = std::mem::replace(&mut last, (entry.index, entry.term));
            entry.index == before.0 + 1 && entry.term >= before.1
        });
        if !are_in_order || self.index == 0 || self.log_term == 0 || last.1 > self.term {
            return Err("its entries are out of order".into());
        }
        self.entries.iter().map(eraftpb::Entry::try_from).collect()
    }

    fn checked_snapshot(&self, group: &(String, u64)) -> Result<eraftpb::Snapshot, String> {
        let text = self.snapshot.as_deref().map_or("", RawValue::get);
        let state: State = serde_json::from_str(text).map_err(|error| error.to_string())?;
        if state.term > self.term || group_of(&state) != *group {
            return Err("its snapshot is of another group or a later term".into());
        }
        Ok(raft_snapshot(&state, text.to_owned()))
    }
}

/// Returns the group id that messages carry for this state: its cluster and generation.
pub(crate) fn group_of(state: &State) -> (String, u64) {
    (format!("{:032x}", state.cluster), state.generation)
}
