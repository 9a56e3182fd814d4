//! The events that a node handles, the actions that it returns, and its settings.

use std::collections::BTreeMap;

use cluster::coordinator::{self, Answer, ConnectionId, Entry, Objection, Ticket};
use cluster::lines::{Announcement, Welcome};
use cluster::{FromEcs, ServerId, ToEcs};

use crate::error::Stop;
use crate::members::NodeId;
use crate::message::Message;

/// Settings of a node.
#[derive(Clone, Debug)]
pub struct Settings {
    /// For its coordinator, while it leads.
    pub coordinator: coordinator::Settings,
    /// Where others reach it.
    pub address: String,
    /// Its zone, if an operator has named one.
    pub zone: Option<cluster::Zone>,
    /// Nodes to ask until it is a member. If the list has the node itself, the listed nodes may found a
    /// cluster (R83), with the slots and replicas of `coordinator`.
    pub join: Vec<String>,
    /// The flags that decide something, by name. Nodes compare them.
    pub flags: BTreeMap<String, String>,
    /// The version of its program.
    pub program: String,
    /// A random number: the seed of its election timeouts, and a part of a new cluster's number.
    pub seed: u64,
}

/// An event for a node.
#[derive(Clone, Debug)]
pub enum Event {
    /// Time has passed. The host sends this every [`Node::TICK`](crate::Node::TICK), or more often.
    Tick,
    /// A message of another node arrived.
    FromNode(Box<Message>),
    /// The last [`Action::Store`] is durable.
    Stored {
        /// Whether the log is so long that a snapshot should replace it.
        is_long: bool,
    },
    /// A server has connected. The number is higher than all before.
    Connected(ConnectionId),
    /// A server's connection has ended.
    Closed(ConnectionId),
    /// A message of a server arrived.
    Received(ConnectionId, ToEcs),
    /// A server has answered [`Action::AskCluster`]: it has a map of this cluster.
    ServerCluster(u128),
    /// An operator's command, or the servers' free space, for the coordinator.
    Coordinator(coordinator::Event),
    /// The host has just read [the coordinator](crate::Node::coordinator), and wants to tell an operator.
    Confirm(Ticket),
    /// An operator removes a node.
    Remove(Ticket, NodeId),
}

/// An action for the host to execute. The order matters for each connection.
#[derive(Clone, Debug)]
pub enum Action {
    /// Make this durable, and report [`Event::Stored`]. No other write comes before that.
    Store(Write),
    /// Send a message to the node at this address. It may be lost.
    ToNode(String, Box<Message>),
    /// Send a server the welcome.
    Welcome(ConnectionId, Welcome),
    /// Tell a server that this node has no cluster, and wait for its answer. The server closes the
    /// connection.
    AskCluster(ConnectionId),
    /// Tell a server the state of the group.
    Announce(ConnectionId, Announcement),
    /// Send a server a message of the coordinator.
    ToServer(ConnectionId, FromEcs),
    /// The same for a reason of the coordinator.
    Object(ConnectionId, ServerId, Objection),
    /// Close a server's connection.
    Close(ConnectionId),
    /// Answer an operator. Each ticket gets one answer.
    Answer(Ticket, Outcome),
    /// A decision is committed.
    Decided(Entry),
    /// Write this to the host's log.
    Note(String),
    /// Write this to the host's log as a warning.
    Warn(String),
    /// End the process. The node does nothing more.
    Stop(Stop),
}

/// What a node stores; see [`Stored`](crate::Stored).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Write {
    /// Append this line to the log.
    Append(String),
    /// Replace the snapshot by these lines, and empty the log.
    Replace(String),
    /// The same, but it only saves space: on a full disk it may be left out.
    Compact(String),
}

/// The answer to an operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The coordinator's answer, which is committed. [`Answer::Done`] for a question or a removal.
    Answered(Answer),
    /// The node cannot be removed, for this reason.
    Refused(&'static str),
    /// This node does not lead. Nothing was done.
    NotLeader,
    /// The leadership ended during the command. It may take effect or not.
    Unknown,
}
