//! The events that the gossip state machine handles, and the actions that it returns.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::gossip::message::{Load, Message};
use crate::map::Map;
use crate::types::ServerId;

/// An event for the gossip state machine.
#[derive(Clone, Debug)]
pub enum Event<'a> {
    /// Time has passed. The host sends this at [`wake_at`](super::Gossip::wake_at), or simply every
    /// 50 ms. If it comes late by more than [`Settings::late_max`](super::Settings::late_max), the
    /// state machine assumes that its process was paused.
    Tick,
    /// A message arrived.
    Received {
        /// The sender, as identified by the connection.
        from: ServerId,
        /// The message.
        message: Message,
    },
    /// This server has a new map.
    Map(&'a Map),
    /// The current load of this server.
    Load(Load),
    /// The host could not connect to a server, so the probe of that server need not wait for its
    /// timeout.
    Unreachable(ServerId),
    /// This server is about to shut down on purpose.
    Leave,
}

/// An action for the host to execute. It may be lost or repeated without harm.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Send a message.
    Send {
        /// The receiver.
        to: ServerId,
        /// The receiver's address. Empty if the receiver can be reached only on the connection on
        /// which it was heard.
        address: Arc<str>,
        /// The message.
        message: Message,
    },
    /// Fetch the map's changes from a server that has a newer map.
    Pull {
        /// The server.
        from: ServerId,
        /// The server's address. Empty if the server can be reached only on the connection on which
        /// it was heard.
        address: Arc<str>,
    },
    /// Tell the ECS which servers every peer suspects. This replaces the previous report (R15).
    UnanimousSuspects(BTreeSet<ServerId>),
    /// This server's view of a member's state has changed. Used for logs and hints.
    Changed {
        /// The member.
        server: ServerId,
        /// The state before; `None` if the member was not known.
        before: Option<Seen>,
        /// The new state; `None` if the member is forgotten.
        after: Option<Seen>,
    },
}

/// The state in which this server sees a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Seen {
    /// No server suspects the member.
    Alive,
    /// Some server got no answer from the member.
    Suspect,
    /// The member has been suspected for too long.
    Dead,
    /// The member has announced that it is leaving.
    Left,
}
