//! The connections with other servers. Each kind of connection has one file, which implements both
//! of its ends.
//!
//! | file | what it does |
//! |---|---|
//! | `dialer`, `accept` | open connections of all kinds, and tell apart those that others open |
//! | `replication` | carries records and acknowledgements |
//! | `heartbeats` | carries heartbeats and lease renewals |
//! | `gossip` | carries suspicions, loads and maps |
//! | `forwarding` | carries clients' requests to their primaries; a front end serves its other end |
//! | `step_link` | carries the steps of transactions |
//! | `fence` | stamps both, and shuts out a server that has missed a change of the applications |
//! | `restore_point_links` | pause and release the primaries, to take all commit points at one instant |
//! | `broadcast`, `audience` | carry messages and hints to all servers |
//! | `moved` | finds a server whose IP address has changed |
//! | `unreachable` | logs which servers cannot be reached |
//!
//! **Owns** these connections, what waits on them, and the state machines of heartbeats, gossip
//! and the fence.
//!
//! **May call** `host/` to step the server's state machine, `request/` to deliver outcomes and
//! steps, and `history/` to pause for a restore point.

pub(crate) mod accept;
pub mod audience;
pub(crate) mod broadcast;
pub(crate) mod dialer;
pub(crate) mod fence;
pub(crate) mod forwarding;
pub(crate) mod gossip;
pub(crate) mod heartbeats;
mod moved;
pub(crate) mod replication;
pub(crate) mod restore_point_links;
pub(crate) mod step_link;
pub(crate) mod unreachable;

use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex};

use crate::peer::broadcast::Broadcasts;
use crate::peer::forwarding::Links;
use crate::peer::gossip::GossipState;
use crate::peer::heartbeats::HeartbeatState;
use crate::peer::unreachable::UnreachablePeers;

/// Limits for lines between servers. They allow the longest key and value that any server's clients
/// may send.
const LIMITS: protocol::Limits = protocol::Limits {
    key_len_max: bitcask::Config::KEY_LEN_CEILING,
    value_len_max: bitcask::Config::VALUE_LEN_CEILING,
};

/// A server's state about its peers, outside the state machine's lock.
#[derive(Debug)]
pub(crate) struct Peers {
    heartbeats: Arc<HeartbeatState>,
    gossip: GossipState,
    links: Links,
    fence: Mutex<fence::FenceState>,
    broadcasts: Broadcasts,
    unreachable: UnreachablePeers,
    moved: moved::MovedPeers,
    /// The tag of the last request that carried steps.
    last_tag: AtomicU64,
}

impl Peers {
    pub(crate) fn new(heartbeats: Arc<HeartbeatState>) -> Self {
        Self {
            heartbeats,
            gossip: GossipState::default(),
            links: Links::default(),
            fence: Mutex::default(),
            broadcasts: Broadcasts::default(),
            moved: moved::MovedPeers::default(),
            unreachable: UnreachablePeers::default(),
            last_tag: AtomicU64::new(0),
        }
    }

    /// Closes the links on which requests are forwarded, and ends the requests that wait on them.
    pub(crate) fn end_forwarding(&self) {
        self.links.end_all();
    }

    /// Forgets the heartbeat connections, and returns them for the caller to close.
    pub(crate) fn take_heartbeat_senders(&self) -> Vec<net::Sender> {
        self.heartbeats.take_senders()
    }
}
