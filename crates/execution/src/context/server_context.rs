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
use super::shared_delivery::SharedDelivery;
use super::shared_rounds::SharedRounds;
use super::site_mark::SiteMark;
use crate::indexes::registry::LocalIndexes;

/// The shared state. Standalone and clustered servers use the same struct.
#[derive(Debug)]
pub struct ServerContext {
    /// The server's data.
    pub store: Store,
    /// The dialect of the line protocol.
    pub dialect: Dialect,
    /// The size limits of keys and values.
    pub limits: Limits,
    /// The initial context of each Redis connection.
    pub call_context: redis::CallContext,
    /// How long connections may be idle.
    pub idle_timeouts: IdleTimeouts,
    /// Subscriptions, scripts, blocked clients and the like.
    pub redis: Arc<redis::Shared>,
    /// The indexes of this server's copies.
    pub indexes: Arc<LocalIndexes>,
    /// The cached key counts for `INFO keyspace`.
    pub key_counts: KeyCountCache,
    /// The number of keys that have expired, for `INFO stats`.
    pub expired_count: AtomicU64,
    /// How the databases are used.
    pub databases: DatabaseUse,
    /// The state of eviction.
    pub rounds: SharedRounds,
    /// The settings that this server has last applied.
    pub delivery: SharedDelivery,
    /// Whether the server has, at some time since its start, held all copies that the ring assigns
    /// to it.
    pub has_caught_up: AtomicBool,
    /// The request counts, by kind.
    pub counts: Counts,
    /// How long requests have taken.
    pub latencies: Latencies,
    /// The values that stay constant while the server runs.
    pub facts: ServerFacts,
    /// The newest restore point that a recorder has reported.
    pub history: HistoryWatch,
    /// Whether the site is closed.
    pub site: SiteMark,
    /// The last reading of the memory.
    pub memory: Arc<MemoryGauge>,
    /// Users and TLS.
    pub security: Arc<Security>,
}

impl ServerContext {
    /// Returns the effective connection limit: the flag's value, or fewer if the memory allows
    /// fewer.
    #[must_use]
    pub fn connection_count_max(&self) -> usize {
        self.redis.connection_room(None).count_max
    }
}
