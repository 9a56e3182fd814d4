//! The state that all Redis connections of a server share.

use std::sync::Arc;

use record_names::Numbering;

use crate::applications::Directory;
use crate::base::memory_limits::{ClientBudget, MemoryTurn};
use crate::cache::EvictionStats;
use crate::connection::clients::Clients;
use crate::connection::monitors::Monitors;
use crate::connection::stats::Stats;
use crate::cursors::Cursors;
use crate::functions::KnownCatalog;
use crate::host::{ConnectionRoom, Ports};
use crate::indexes::KnownIndexes;
use crate::peers::key_counts::ReportedCounts;
use crate::peers::receivers::RecentReceivers;
use crate::peers::sentinel::Sentinel;
use crate::pubsub::subscriptions::Registry;
use crate::script::cache::{ForwardedSources, ScriptCache};
use crate::tracking;
use crate::waiters::clients::BlockedClients;
use crate::waiters::queues::End;

/// Configures how a server presents itself to clients.
#[derive(Debug, Default)]
pub struct Appearance {
    /// Whether the server reports itself as a Redis Cluster.
    pub is_cluster_mode: bool,
    /// The names under which Sentinel clients find the master.
    pub sentinel_names: Vec<String>,
    /// Whether the server has a Sentinel-only port. If so, its other ports do not act as Sentinels.
    pub has_sentinel_port: bool,
    /// The server's clients get ids above this number.
    pub client_id_base: i64,
}

/// The state that all of a server's Redis connections share.
#[derive(Debug, Default)]
pub struct Shared {
    pub(crate) appearance: Appearance,
    /// The applications, as this server has last read them.
    pub applications: Directory,
    pub(crate) sentinel: Sentinel,
    /// Tells how many more connections each port can accept; `None` if connections have no limit.
    ports: Option<Box<dyn Ports>>,
    pub(crate) key_counts: ReportedCounts,
    pub(crate) clients: Arc<Clients>,
    pub(crate) monitors: Arc<Monitors>,
    pub(crate) scripts: ScriptCache,
    pub(crate) forwarded_sources: ForwardedSources,
    pub(crate) stats: Stats,
    pub(crate) subscriptions: Arc<Registry>,
    pub(crate) recent_receivers: RecentReceivers,
    pub(crate) blocked: BlockedClients,
    pub(crate) client_budget: Arc<ClientBudget>,
    pub(crate) flush_turn: MemoryTurn,
    /// The result of the last eviction round.
    pub cache: EvictionStats,
    pub(crate) functions: KnownCatalog,
    /// The definitions of indexes, as this server has last read them.
    pub indexes: KnownIndexes,
    /// The cursors of aggregations that were opened at this server.
    pub cursors: Cursors,
    pub(crate) tracking: Arc<tracking::registry::Registry>,
}

impl Shared {
    /// Stores a script that a client has loaded at another server, if there is space.
    pub fn load_script(&self, source: &[u8]) {
        self.scripts.add(source);
    }

    /// Returns whether the clients with this numbering are told that they talk to a Redis Cluster.
    pub(crate) fn is_cluster_mode(&self, numbering: Numbering) -> bool {
        match numbering.home() {
            Some(home) => {
                self.applications.of_database(home).is_some_and(|it| it.entry().has_cluster_clients)
            }
            None => self.appearance.is_cluster_mode,
        }
    }

    /// Closes a connection, even if its client is blocked.
    pub(crate) fn disconnect(&self, id: i64) {
        self.clients.kill(id);
        self.blocked.end(id, End::Closed);
    }

    /// Returns `cluster` or `standalone`, for `INFO` and `HELLO`.
    pub(crate) fn mode(&self, numbering: Numbering) -> &'static str {
        if self.is_cluster_mode(numbering) { "cluster" } else { "standalone" }
    }
}

impl Shared {
    /// Returns the state of a server that has no clients yet.
    #[must_use]
    pub fn new(appearance: Appearance) -> Self {
        Self { appearance, ..Self::default() }
    }

    /// Stores a script that an application's client has loaded at another server, if there is
    /// space.
    pub fn load_script_of(&self, application: &str, source: &[u8]) {
        if let Some(application) = self.applications.by_name(application) {
            application.scripts.add(source);
        }
    }

    /// Limits the memory that connections hold between their commands to `clients_len` bytes, and
    /// the cached scripts to `scripts_len`.
    #[must_use]
    pub fn with_memory(self, clients_len: usize, scripts_len: usize) -> Self {
        let client_budget = Arc::new(ClientBudget::new(clients_len));
        let tracking = Arc::new(tracking::registry::Registry::within(clients_len));
        let scripts = ScriptCache::within(scripts_len);
        let forwarded_sources = ForwardedSources::within(scripts_len);
        Self { client_budget, tracking, scripts, forwarded_sources, ..self }
    }

    /// Sets the source from which the server learns each port's capacity for connections.
    #[must_use]
    pub fn with_ports(self, ports: impl Ports + 'static) -> Self {
        Self { ports: Some(Box::new(ports)), ..self }
    }

    /// Returns the capacity of the port with this number, or for `None`, of the port to which
    /// Sentinel sends clients.
    #[must_use]
    pub fn connection_room(&self, port: Option<u16>) -> ConnectionRoom {
        let unlimited = ConnectionRoom { count_max: usize::MAX, free_count: usize::MAX };
        self.ports.as_ref().map_or(unlimited, |ports| ports.room(port))
    }

    /// Returns the bytes that are counted for transactions, watched keys and subscriptions.
    #[must_use]
    pub fn client_held_len(&self) -> usize {
        self.client_budget.held_len()
    }
}
