//! Starts a server: reads its metadata, and creates the [`Node`] and its threads.
//!
//! A server without a map waits for the ECS, which knows the number of slots. A server with a map
//! starts at once, and serves clients as soon as other servers grant leases, with or without the
//! ECS (P4: reads and writes do not need it).

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use bitcask::{Recovery, Store, SyncPolicy};
use cluster::lines::Secret;
use cluster::{Config, Epoch, Identity, Level, Map, Server, ServerId, router};
use crossbeam_channel::{Sender, bounded, unbounded};
use net::Counters;

use crate::cache::Cache;
use crate::clock;
use crate::compaction::Compactions;
use crate::ecs::address::EcsAddress;
use crate::ecs::connection::{EcsConnections, EcsConnector};
use crate::ecs::outage::EcsOutage;
use crate::ecs::standalone::{self, Layout, StandaloneEcs};
use crate::ecs::welcome::ask_welcome;
use crate::feed::{self, Notifications};
use crate::host::Host;
use crate::host::accept_watch::AcceptWatch;
use crate::host::inbox::Inbox;
use crate::host::lifecycle::End;
use crate::host::machine::{Core, CoreParts};
use crate::host::threads::{ThreadInputs, Threads};
use crate::metrics::ranges::RangeCache;
use crate::node::Node;
use crate::peer::Peers;
use crate::peer::heartbeats::HeartbeatState;
use crate::request::RequestState;
use crate::scrub::{Scrub, ScrubSettings};
use crate::storage::adapter::NodeStorage;
use crate::storage::metadata::{Metadata, MetadataError, with_freed_space};
use crate::storage::unsynced_replies::UnsyncedReplies;
use crate::storage::{Disk, folder_level};

/// The maximum number of page requests that may wait for the thread `pages`: a little more than the
/// number of concurrent transfers.
const PAGE_COUNT_MAX: usize = 4096;

/// The arguments for starting a server.
#[derive(Debug)]
pub struct Start {
    /// The data folder.
    pub dir: PathBuf,
    /// The store in the data folder.
    pub store: Store,
    /// The settings of the state machine.
    pub config: Config,
    /// How long a script may run outside the state machine's lock.
    pub long_run_max: Duration,
    /// How often and how fast the scrubber reads all files.
    pub scrub: ScrubSettings,
    /// The address at which others reach this server.
    pub address: String,
    /// The ECS's addresses. `None` for a standalone server.
    pub ecs_address: Option<EcsAddress>,
    /// The cluster's secret.
    pub secret: Option<Secret>,
    /// Encrypts connections to other servers and the ECS.
    pub tls: Option<tls::Connector>,
    /// The server's zone, if an operator has named one.
    pub zone: Option<cluster::Zone>,
    /// The server's other addresses.
    pub names: cluster::Names,
    /// Whether the server joins the ring only when an operator asks.
    pub is_standby: bool,
    /// The counters that show whether the accept loop works.
    pub connections: Arc<Counters>,
    /// A random number that distinguishes this process from earlier ones of the same server.
    pub run_id: u64,
}

impl Start {
    /// Reads the metadata. A server without a map waits for the ECS at `ecs`. Returns `None` if
    /// `is_ending` is set first.
    ///
    /// # Errors
    /// [`MetadataError`].
    pub fn load_metadata(
        &self,
        ecs: &EcsAddress,
        is_ending: &AtomicBool,
    ) -> Result<Option<Metadata>, MetadataError> {
        let metadata = with_freed_space(&self.store, || Metadata::open(&self.dir))?;
        if let Some(metadata) = metadata.filter(Metadata::has_map) {
            return Ok(Some(metadata));
        }
        log::info!("asking the ECS at {} which cluster this is", ecs.as_given());
        let id = ServerId(self.store.server_id());
        let outage = Arc::new(EcsOutage::default());
        while !is_ending.load(Ordering::Relaxed) {
            if let Some(welcome) =
                ask_welcome(ecs, id, self.secret.as_ref(), self.tls.as_ref(), &outage)
            {
                return with_freed_space(&self.store, || Metadata::create(&self.dir, &welcome))
                    .map(Some);
            }
            thread::sleep(outage.retry_delay());
        }
        Ok(None)
    }

    /// Starts the server with its stored metadata, which is `None` for a standalone server.
    ///
    /// # Errors
    /// [`MetadataError`], which also reports a thread that cannot be started.
    pub fn run(
        self,
        metadata: Option<Metadata>,
        recovery: &Recovery,
        ends: Sender<End>,
    ) -> Result<(Arc<Node>, Threads), MetadataError> {
        self.run_with_layout(metadata, Layout::default(), recovery, ends)
    }

    /// Like [`run`](Self::run). A server without a map expects its keys to be placed as `layout` says.
    ///
    /// # Errors
    /// As [`run`](Self::run).
    pub fn run_with_layout(
        self,
        mut metadata: Option<Metadata>,
        layout: Layout,
        recovery: &Recovery,
        ends: Sender<End>,
    ) -> Result<(Arc<Node>, Threads), MetadataError> {
        // Read the folder's stored state, and record this start in it.
        let is_standalone = metadata.is_none();
        let setting = feed::setting::load(&self.dir)?;
        let identity = self.begin(metadata.as_mut(), layout, recovery)?;
        let id = identity.server;
        let welcome = metadata.as_ref().map_or_else(|| layout.welcome(), Metadata::welcome);
        let map = metadata.as_ref().map(|metadata| metadata.map().clone());
        let map = map.unwrap_or_else(|| Map::new(welcome.slot_count, welcome.replica_count));
        let known = metadata.as_ref().map(Metadata::known_group).transpose()?.unwrap_or_default();
        if !is_standalone {
            log::info!("server {id} at {}, map {}", self.address, map.version());
        }
        folder_level::mark(&self.store, if is_standalone { Level::OWN } else { map.level() });
        // Build the storage, and the state machine on top of it.
        let sync = self.store.config().sync;
        let syncs_before_reply = is_standalone && sync == SyncPolicy::Always;
        let unsynced_replies =
            syncs_before_reply.then(|| Arc::new(UnsyncedReplies::new(map.slot_count())));
        let store = self.store.clone();
        let storage =
            NodeStorage::new(store, map.slot_count(), is_standalone, unsynced_replies.clone());
        let config = if is_standalone { standalone::config(self.config) } else { self.config };
        let heartbeat_interval = config.beacon_every;
        let mut machine = Server::new(config, identity, map, &storage);
        machine.set_notifications(setting);
        if let Some(metadata) = &mut metadata {
            keep_unfinished(&mut machine, metadata, &self.store);
        }
        // Assemble the state that the state machine's lock guards.
        let (heartbeats, renewals) = HeartbeatState::new(machine.terms(), heartbeat_interval);
        let heartbeats = Arc::new(heartbeats);
        let (map_changes, deltas) = unbounded();
        let core = Core::new(CoreParts {
            machine,
            storage,
            sync,
            map_changes,
            unsynced_replies: unsynced_replies.clone(),
            heartbeats: Arc::clone(&heartbeats),
            ecs: EcsConnections::new(self.ecs_address.as_ref(), known, self.zone, self.names),
            standalone_ecs: is_standalone.then(|| StandaloneEcs::new(clock::now(), layout)),
        });

        // Build the node, and start its threads.
        let (pages, page_tickets) = bounded(PAGE_COUNT_MAX);
        let (inbox, inbox_wakeups) = Inbox::new();
        let routing = router::Settings { own: id, is_standalone };
        let mut requests = RequestState::new(routing, self.run_id, self.long_run_max);
        requests.waits_for_nobody = is_standalone && !syncs_before_reply;
        let node = Arc::new(Node {
            id,
            run_id: self.run_id,
            shape: hashring::Ring::new(welcome.slot_count),
            welcome,
            secret: self.secret,
            tls: self.tls,
            store: self.store,
            permits: core.machine.permits(),
            host: Host::new(core, inbox, pages, ends),
            requests,
            peers: Peers::new(heartbeats),
            ecs: self.ecs_address.map(EcsConnector::new),
            disk: Disk::new(self.dir.clone(), metadata, unsynced_replies),
            scrub: Scrub::new(self.dir.clone(), self.scrub),
            compactions: Compactions::default(),
            notifications: Notifications::new(self.dir, setting),
            cache: Cache::default(),
            ranges: RangeCache::default(),
        });
        let accept_watch = AcceptWatch::new(self.connections);
        let inputs = ThreadInputs { accept_watch, renewals, deltas, page_tickets, inbox_wakeups };
        let threads = Threads::start(&node, inputs)?;
        Ok((node, threads))
    }

    /// Records this start in the metadata, and returns the server's identity.
    fn begin(
        &self,
        metadata: Option<&mut Metadata>,
        layout: Layout,
        recovery: &Recovery,
    ) -> Result<Identity, MetadataError> {
        let is_synced = self.store.config().sync == SyncPolicy::Always;
        let has_map = metadata.as_ref().is_some_and(|metadata| metadata.has_map());
        let is_founder = metadata.is_some() && !has_map;
        let mut is_complete = true;
        if let Some(metadata) = metadata {
            // Decide whether the server's copies count as complete. Damaged records are fetched
            // from other members (R80). If it is unknown which records are damaged, this server's
            // copies are compared with the other members' copies (R81). So after any damage the
            // copies count as complete only if the map allows repairs, and each slot has another
            // member that is not leaving.
            let is_whole = recovery.damage.is_empty() && !self.store.damage_counts().has_unnamed;
            let server = ServerId(self.store.server_id());
            is_complete = metadata.is_complete()
                && (is_whole || Identity::can_verify_copies(server, metadata.map()));
            with_freed_space(&self.store, || metadata.begin_incarnation(is_synced, is_complete))?;
        }
        if !is_complete {
            log::warn!("records may be missing, so this server gets new copies from the others");
        }
        Ok(Identity {
            server: ServerId(self.store.server_id()),
            address: self.address.clone(),
            life: self.run_id,
            is_complete,
            is_standby: self.is_standby,
            brings: if has_map { Epoch(0) } else { standalone::highest_epoch(&self.store) },
            pinned: if is_founder { layout.pinned } else { record_names::Pinned::NONE },
        })
    }
}

/// Tells the state machine which copies had an unfinished transfer at the last start, and stores
/// the list of copies that are unfinished now. Without that list, the next map would hide that
/// these copies lack records (R101). The server starts even if the list cannot be stored.
fn keep_unfinished(machine: &mut Server, metadata: &mut Metadata, store: &Store) {
    let unfinished = machine.recall_unfinished(metadata.unfinished());
    if unfinished != metadata.unfinished()
        && let Err(error) = with_freed_space(store, || metadata.store_unfinished(&unfinished))
    {
        log::warn!("{error}");
    }
}
