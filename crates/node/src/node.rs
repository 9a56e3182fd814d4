//! The [`Node`], which every thread of a server shares. It holds the server's identity, its store,
//! and the state of each mechanism.
//!
//! The fields of a mechanism's state are private to that mechanism's folder. The folder also
//! defines the methods of `Node` that use those fields.

use std::sync::Arc;

use bitcask::Store;
use cluster::lines::{Secret, Welcome};
use cluster::{Permits, ServerId, SlotId};
use hashring::{Ring, Token};

use crate::cache::Cache;
use crate::compaction::Compactions;
use crate::ecs::connection::EcsConnector;
use crate::feed::Notifications;
use crate::host::Host;
use crate::metrics::ranges::RangeCache;
use crate::peer::Peers;
use crate::request::RequestState;
use crate::scrub::Scrub;
use crate::storage::Disk;

/// A server in a cluster, or a standalone one.
#[derive(Debug)]
pub struct Node {
    pub(crate) id: ServerId,
    /// A random number that distinguishes this process from earlier processes of the same server.
    pub(crate) run_id: u64,
    /// The cluster's number, and its numbers of slots and of copies.
    pub(crate) welcome: Welcome,
    /// An empty ring with the cluster's number of slots. It maps keys to slots.
    pub(crate) shape: Ring,
    pub(crate) secret: Option<Secret>,
    /// Encrypts connections to other servers and the ECS.
    pub(crate) tls: Option<tls::Connector>,
    /// Any thread may read records. Only the state machine writes them.
    pub(crate) store: Store,
    /// The slots that may be read without the lock. Only the state machine grants permits.
    pub(crate) permits: Arc<Permits>,

    pub(crate) host: Host,
    pub(crate) requests: RequestState,
    pub(crate) peers: Peers,
    /// `None` for a standalone server.
    pub(crate) ecs: Option<Arc<EcsConnector>>,
    pub(crate) disk: Disk,
    pub(crate) scrub: Scrub,
    pub(crate) compactions: Compactions,
    pub(crate) notifications: Notifications,
    pub(crate) cache: Cache,
    pub(crate) ranges: RangeCache,
}

impl Node {
    /// Returns the slot of a key's token.
    pub fn slot_of(&self, token: Token) -> SlotId {
        self.shape.slot_of(token)
    }

    /// Returns whether this server runs without an ECS process: a standalone server is its own
    /// cluster.
    pub fn is_standalone(&self) -> bool {
        self.ecs.is_none()
    }
}
