//! The state that all client connections of a server share: the store, the limits, the counts and the facts for `info`.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use access::Security;
use bitcask::Store;
use protocol::{Dialect, Limits};

use crate::cache::SharedRounds;
use crate::idle_timeouts::IdleTimeouts;
use crate::memory::MemoryGauge;
use crate::resp::KeyCountCache;
use crate::server_facts::ServerFacts;
use node::latencies::Latencies;
use node::request_counts::Counts;

/// The shared state. It is the same for a standalone server and one in a cluster.
#[derive(Debug)]
pub(crate) struct ServerContext {
    pub(crate) store: Store,
    pub(crate) dialect: Dialect,
    pub(crate) limits: Limits,
    /// What each Redis connection begins with.
    pub(crate) call_context: redis::CallContext,
    pub(crate) idle_timeouts: IdleTimeouts,
    pub(crate) redis: Arc<redis::Shared>,
    pub(crate) key_counts: KeyCountCache,
    pub(crate) rounds: SharedRounds,
    /// Whether it has once had all the copies that the ring asks of it, since its start.
    pub(crate) has_caught_up: AtomicBool,
    pub(crate) counts: Counts,
    pub(crate) latencies: Latencies,
    pub(crate) facts: ServerFacts,
    pub(crate) memory: Arc<MemoryGauge>,
    pub(crate) security: Arc<Security>,
}
