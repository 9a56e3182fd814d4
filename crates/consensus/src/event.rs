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
    /// The settings of the coordinator that the node runs while it is the leader.
    pub coordinator: coordinator::Settings,
    /// The address at which others reach the node.
    pub address: String,
    /// The node's zone, if an operator has named one.
    pub zone: Option<cluster::Zone>,
    /// The nodes to contact until this node is a member. If the list includes the node itself, the
    /// listed nodes may found a cluster (R83). That cluster gets the slot and replica counts in
    /// `coordinator`.
    pub join: Vec<String>,
    /// The flags that affect decisions, by name. Nodes compare them with each other.
    pub flags: BTreeMap<String, String>,
    /// The version of the node's program.
    pub program: String,
    /// A random number. It seeds the node's election timeouts, and forms part of a new cluster's
    /// id.
    pub seed: u64,
}

/// An event for a node.
#[derive(Clone, Debug)]
pub enum Event {
    /// Time has passed. The host sends this every [`Node::TICK`](crate::Node::TICK), or more often.
    Tick,
    /// A message from another node has arrived.
    FromNode(Box<Message>),
    /// The last [`Action::Store`] is durable.
    Stored {
        /// Whether the log is so long that a snapshot should replace it.
        is_long: bool,
    },
    /// A server has connected. The connection id is higher than all earlier ones.
    Connected(ConnectionId),
    /// A server's connection has ended.
    Closed(ConnectionId),
    /// A message from a server has arrived.
    Received(ConnectionId, ToEcs),
    /// A server has answered [`Action::AskCluster`]: it holds a map of the cluster with this id.
    ServerCluster(u128),
    /// An operator's command, or the servers' free space, for the coordinator.
    Coordinator(coordinator::Event),
    /// The host has just read [the coordinator](crate::Node::coordinator) for an operator. Before
    /// it reports the result, it needs confirmation that this node was still the leader, and that
    /// the state is committed.
    Confirm(Ticket),
    /// An operator removes a node.
    Remove(Ticket, NodeId),
}

/// An action for the host to execute. Actions for the same connection must be executed in order.
#[derive(Clone, Debug)]
pub enum Action {
    /// Make this write durable, and then report [`Event::Stored`]. The node issues no other write
    /// until then.
    Store(Write),
    /// Send a message to the node at this address. The message may be lost.
    ToNode(String, Box<Message>),
    /// Send the welcome to a server.
    Welcome(ConnectionId, Welcome),
    /// Tell a server that this node has no cluster, and wait for its answer. The server closes the
    /// connection.
    AskCluster(ConnectionId),
    /// Tell a server the state of the group.
    Announce(ConnectionId, Announcement),
    /// Send a message from the coordinator to a server.
    ToServer(ConnectionId, FromEcs),
    /// Refuse a server with the coordinator's objection, and close its connection.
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

/// A write to a node's folder; see [`Stored`](crate::Stored).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Write {
    /// Append this line to the log.
    Append(String),
    /// Replace the snapshot with these lines, and empty the log.
    Replace(String),
    /// Like `Replace`, but only to save space. It may be skipped on a full disk.
    Compact(String),
}

/// The answer to an operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The coordinator's answer, which is committed. It is [`Answer::Done`] for a query or the
    /// removal of a node.
    Answered(Answer),
    /// The node cannot be removed, for this reason.
    Refused(&'static str),
    /// This node is not the leader. Nothing was done.
    NotLeader,
    /// This node lost its leadership during the command, which may or may not take effect.
    Unknown,
}
