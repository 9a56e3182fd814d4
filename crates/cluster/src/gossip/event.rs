//! The events that the gossip state machine handles, and the actions that it returns.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::gossip::message::{Load, Message};
use crate::map::Map;
use crate::types::ServerId;

/// An event for the gossip state machine.
#[derive(Clone, Debug)]
pub enum Event<'a> {
    /// Time has passed. The host sends this at [`wake_at`](super::Gossip::wake_at), or simply every 50 ms. If it comes late by more
    /// than [`Settings::late_max`](super::Settings::late_max), the machine assumes that its process was paused.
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
    /// The host could not connect to a server, so its probe does not need to wait longer.
    Unreachable(ServerId),
    /// This server is about to stop on purpose.
    Leave,
}

/// An action for the host to carry out. It may be lost or repeated without harm.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Send a message.
    Send {
        /// The receiver.
        to: ServerId,
        /// Its address. It is empty if the server can be reached only on the connection on which it was heard.
        address: Arc<str>,
        /// The message.
        message: Message,
    },
    /// Fetch the changes of the map from a server that has a newer one.
    Pull {
        /// The server.
        from: ServerId,
        /// Its address, which may be empty as above.
        address: Arc<str>,
    },
    /// Report the servers that every peer suspects to the ECS, in place of the last report (R15).
    UnanimousSuspects(BTreeSet<ServerId>),
    /// This server sees a member in another state. This is for logs and for hints.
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
    /// No server suspects it.
    Alive,
    /// A server got no answer from it.
    Suspect,
    /// It has been suspected for too long.
    Dead,
    /// It has announced that it leaves.
    Left,
}
