//! The state that all connections of a server share.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};

use access::Security;
use bitcask::Store;
use node::latencies::Latencies;
use node::request_counts::Counts;
use protocol::{Dialect, Limits};

use super::database_use::DatabaseUse;
use super::facts::ServerFacts;
use super::history_watch::HistoryWatch;
use super::idle_timeouts::IdleTimeouts;
use super::key_count_cache::KeyCountCache;
use super::memory::MemoryGauge;
use super::shared_rounds::SharedRounds;
use super::site_mark::SiteMark;
use crate::indexes::registry::LocalIndexes;

/// The shared state. It is the same for a standalone server and one in a cluster.
#[derive(Debug)]
pub struct ServerContext {
    /// The server's data.
    pub store: Store,
    /// The dialect of the line protocol.
    pub dialect: Dialect,
    /// The longest keys and values.
    pub limits: Limits,
    /// What each Redis connection begins with.
    pub call_context: redis::CallContext,
    /// How long connections may be idle.
    pub idle_timeouts: IdleTimeouts,
    /// Subscriptions, scripts, blocked clients and the like.
    pub redis: Arc<redis::Shared>,
    /// The indexes of this server's copies.
    pub indexes: Arc<LocalIndexes>,
    /// The last counts for `INFO keyspace`.
    pub key_counts: KeyCountCache,
    /// The keys that have expired, for `INFO stats`.
    pub expired_count: AtomicU64,
    /// How the databases are used.
    pub databases: DatabaseUse,
    /// The state of eviction.
    pub rounds: SharedRounds,
    /// Whether the server has once had all the copies that the ring asks of it, since its start.
    pub has_caught_up: AtomicBool,
    /// The requests so far, by kind.
    pub counts: Counts,
    /// How long requests have taken.
    pub latencies: Latencies,
    /// What does not change while the server runs.
    pub facts: ServerFacts,
    /// The newest moment that a recorder has reported.
    pub history: HistoryWatch,
    /// Whether the site is closed.
    pub site: SiteMark,
    /// The last reading of the memory.
    pub memory: Arc<MemoryGauge>,
    /// Users and TLS.
    pub security: Arc<Security>,
}

impl ServerContext {
    /// Returns the true limit of connections: that of the flag, or that of the memory if it is lower.
    #[must_use]
    pub fn connection_count_max(&self) -> usize {
        self.redis.connection_room(None).count_max
    }
}
