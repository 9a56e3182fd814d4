//! Starts a server: reads its metadata, creates the [`Node`] and its threads, and ends them again.
//!
//! | thread | what it does |
//! |---|---|
//! | `tick` | tells the state machine the time every [`TICK`], and keeps the connection to the ECS |
//! | `heartbeats` | sends heartbeats, and ends the process if the state machine is stuck |
//! | `keep` | stores maps durably, with one sync for all that wait |
//! | `gossip` | gossips with other servers |
//! | `hints` | tells other servers of keys that their blocked clients may wait for |
//! | `pages` | reads the records that learners lack, so that no connection waits for them |
//! | `sweep` | deletes the pages of collections that are gone |
//! | `clients` | serves the inbox when clients' threads are busy |
//! | `sync` | syncs while others wait (`--sync always`) |
//!
//! A server without a map waits for the ECS, which knows the number of slots. A server with a map starts at once, and serves clients
//! as soon as other servers grant leases, with or without the ECS (P4: reads and writes do not need it).

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use bitcask::{Recovery, SlotId, Store, SyncPolicy};
use cluster::lines::Secret;
use cluster::{Config, Delta, Epoch, Event, Identity, Map, PageTicket, Server, ServerId, router};
use crossbeam_channel::{Receiver, Sender, bounded, unbounded};
use net::Counters;
use protocol::Limits;

use crate::clock;
use crate::ecs::address::EcsAddress;
use crate::ecs::connection::{EcsConnector, EcsLinks};
use crate::ecs::outage::EcsOutage;
use crate::ecs::standalone;
use crate::ecs::welcome::ask_welcome;
use crate::host::accept_watch::AcceptWatch;
use crate::host::inbox::Inbox;
use crate::host::machine::Core;
use crate::node::{End, Node, Ranges};
use crate::peer::gossip::GossipState;
use crate::peer::heartbeats::HeartbeatState;
use crate::peer::unreachable::UnreachablePeers;
use crate::storage::adapter::{NodeStorage, page};
use crate::storage::metadata::{Metadata, MetadataError, lock_metadata, with_freed_space};
use crate::storage::sweeper;
use crate::storage::sync::Syncer;
use crate::storage::unsynced_replies::UnsyncedReplies;

/// Interval of the ticks. The state machine requires 10 ms.
const TICK: Duration = Duration::from_millis(10);

/// Pause between two attempts to store a map.
const KEEP_RETRY: Duration = Duration::from_millis(500);

/// Most changes of the map that are stored with one sync.
const KEEP_COUNT_MAX: usize = 256;

/// Pages that may wait to be read: a little more than the number of concurrent transfers.
const PAGE_COUNT_MAX: usize = 4096;

/// Stack size of these threads. Their calls are not nested deeply.
const STACK_LEN: usize = 512 * 1024;

/// The arguments for starting a server.
#[derive(Debug)]
pub struct Start {
    /// The data folder.
    pub dir: PathBuf,
    /// The store in it.
    pub store: Store,
    /// The settings of the state machine.
    pub config: Config,
    /// Whether a connection's commands for different keys never overlap.
    pub has_strict_pipelines: bool,
    /// How long a script may run outside the state machine's lock.
    pub long_run_max: Duration,
    /// The server's address for others.
    pub address: String,
    /// `None` for a standalone server.
    pub ecs_address: Option<EcsAddress>,
    /// The cluster's secret.
    pub secret: Option<Secret>,
    /// Encrypts connections to other servers and the ECS.
    pub tls: Option<tls::Connector>,
    /// Its zone, if an operator has named one.
    pub zone: Option<cluster::Zone>,
    /// Whether it joins the ring only when an operator asks.
    pub is_standby: bool,
    /// The counters that show whether the accept loop works.
    pub connections: Arc<Counters>,
    /// A random number for this run of the server.
    pub run_id: u64,
}

/// The threads of a server.
#[derive(Debug)]
pub struct Threads {
    node: Arc<Node>,
    stop: Sender<()>,
    metadata: Option<Arc<Mutex<Metadata>>>,
    threads: Vec<JoinHandle<()>>,
}

impl Start {
    /// Reads the metadata. Without a map, it waits for the ECS at `ecs`. Returns `None` if `is_ending` is set first.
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
            let (secret, tls) = (self.secret.as_ref(), self.tls.as_ref());
            if let Some(welcome) = ask_welcome(ecs, id, secret, tls, &outage) {
                return with_freed_space(&self.store, || Metadata::create(&self.dir, &welcome))
                    .map(Some);
            }
            thread::sleep(outage.retry_delay());
        }
        Ok(None)
    }

    /// Starts the server with its stored metadata. A standalone server has none.
    ///
    /// # Errors
    /// [`MetadataError`], also if a thread cannot be started.
    pub fn run(
        self,
        mut metadata: Option<Metadata>,
        recovery: &Recovery,
        ends: Sender<End>,
    ) -> Result<(Arc<Node>, Threads), MetadataError> {
        let is_standalone = metadata.is_none();
        let identity = self.begin(metadata.as_mut(), recovery)?;
        let id = identity.server;
        let welcome = metadata.as_ref().map_or_else(standalone::welcome, Metadata::welcome);
        let map = metadata.as_ref().map(|metadata| metadata.map().clone());
        let map = map.unwrap_or_else(|| Map::new(welcome.slot_count, welcome.replica_count));
        let known = metadata.as_ref().map(Metadata::known_group).transpose()?.unwrap_or_default();
        let metadata = metadata.map(|metadata| Arc::new(Mutex::new(metadata)));
        if !is_standalone {
            log::info!("server {id} at {}, map {}", self.address, map.version());
        }
        let sync = self.store.config().sync;
        let syncs_before_reply = is_standalone && sync == SyncPolicy::Always;
        let unsynced_replies =
            syncs_before_reply.then(|| Arc::new(UnsyncedReplies::new(map.slot_count())));
        let (store, unsynced) = (self.store.clone(), unsynced_replies.clone());
        let storage = NodeStorage::new(store, map.slot_count(), is_standalone, unsynced);
        let config = if is_standalone { standalone::config(self.config) } else { self.config };
        let (every, machine) = (config.beacon_every, Server::new(config, identity, map, &storage));
        let (heartbeats, renewals) = HeartbeatState::new(machine.terms(), every);
        let (heartbeats, permits) = (Arc::new(heartbeats), machine.permits());
        let ((keeper, deltas), (pages, tickets)) = (unbounded(), bounded(PAGE_COUNT_MAX));
        let ((inbox, calls), is_strict) = (Inbox::new(), self.has_strict_pipelines);
        let (unsynced, shared) = (unsynced_replies.clone(), Arc::clone(&heartbeats));
        let mut core = Core::new(machine, storage, sync, keeper, is_standalone, unsynced, shared);
        core.ecs_links = self.ecs_address.as_ref().map(|ecs| EcsLinks::new(ecs, known, self.zone));
        let node = Arc::new(Node {
            inbox,
            has_sole_copies: AtomicBool::new(false),
            is_cutting: AtomicBool::new(false),
            permits,
            turns: Arc::clone(&core.turns),
            map: Arc::clone(&core.map),
            core: Mutex::new(core),
            unsynced_replies,
            store: self.store,
            syncer: Syncer::default(),
            id,
            run_id: self.run_id,
            secret: self.secret,
            tls: self.tls,
            limits: Limits {
                key_len_max: bitcask::Config::KEY_LEN_CEILING,
                value_len_max: bitcask::Config::VALUE_LEN_CEILING,
            },
            shape: hashring::Ring::new(welcome.slot_count),
            welcome,
            metadata: metadata.clone(),
            gossip: GossipState::default(),
            ecs: self.ecs_address.map(EcsConnector::new),
            unreachable_peers: UnreachablePeers::default(),
            pages,
            ends,
            ranges: Mutex::new(Ranges::default()),
            is_ending: AtomicBool::new(false),
            is_throttled: AtomicBool::new(false),
            heartbeats,
            well_at: AtomicU64::new(0),
            routing: router::Settings { own: id, is_standalone, is_strict },
            free_ids: Mutex::default(),
            links: Default::default(),
            broadcasts: Default::default(),
            names: cluster::txn::Names::new(self.run_id),
            last_tag: AtomicU64::new(0),
            long_run_max: self.long_run_max,
            swept_count: AtomicU64::new(0),
        });
        let accept_watch = AcceptWatch::new(self.connections);
        Threads::start(&node, metadata, accept_watch, deltas, tickets, (calls, renewals))
            .map(|threads| (node, threads))
    }

    /// Records the start of this run, and returns the server's identity.
    fn begin(
        &self,
        metadata: Option<&mut Metadata>,
        recovery: &Recovery,
    ) -> Result<Identity, MetadataError> {
        let is_synced = self.store.config().sync == SyncPolicy::Always;
        let has_map = metadata.as_ref().is_some_and(|metadata| metadata.has_map());
        let mut is_complete = true;
        if let Some(metadata) = metadata {
            is_complete = metadata.is_complete() && recovery.damage.is_empty();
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
        })
    }
}

impl Threads {
    fn start(
        node: &Arc<Node>,
        metadata: Option<Arc<Mutex<Metadata>>>,
        accept_watch: AcceptWatch,
        deltas: Receiver<Delta>,
        tickets: Receiver<PageTicket>,
        (calls, renewals): (Receiver<()>, Receiver<()>),
    ) -> Result<Self, MetadataError> {
        let (stop, stopped) = bounded(0);
        let mut threads = Vec::new();
        let mut spawn = |name: &str, work: Box<dyn FnOnce() + Send>| {
            let builder = thread::Builder::new().name(name.into()).stack_size(STACK_LEN);
            let thread = builder.spawn(work).map_err(|cause| MetadataError::Thread { cause })?;
            threads.push(thread);
            Ok::<(), MetadataError>(())
        };
        let of_tick = (Arc::clone(node), stopped.clone());
        let tick_metadata = metadata.clone();
        spawn(
            "tick",
            Box::new(move || {
                tick(&of_tick.0, tick_metadata.as_deref(), accept_watch, (&renewals, &of_tick.1))
            }),
        )?;
        let of_heartbeats = (Arc::clone(node), stopped.clone());
        spawn("heartbeats", Box::new(move || of_heartbeats.0.send_heartbeats(&of_heartbeats.1)))?;
        if let Some(metadata) = metadata.clone() {
            let of_keep = (Arc::clone(node), stopped.clone());
            spawn(
                "keep",
                Box::new(move || persist_maps(&of_keep.0, &metadata, &deltas, &of_keep.1)),
            )?;
            let of_gossip = (Arc::clone(node), stopped.clone());
            spawn("gossip", Box::new(move || of_gossip.0.gossip(&of_gossip.1)))?;
            let of_hints = (Arc::clone(node), stopped.clone());
            spawn("hints", Box::new(move || of_hints.0.send_hints(&of_hints.1)))?;
        }
        let of_clients = (Arc::clone(node), stopped.clone());
        spawn("clients", Box::new(move || of_clients.0.run_inbox_helper(&calls, &of_clients.1)))?;
        let of_sweep = (Arc::clone(node), stopped.clone());
        spawn("sweep", Box::new(move || sweeper::run(&of_sweep.0, &of_sweep.1)))?;
        let of_pages = (Arc::clone(node), stopped);
        spawn("pages", Box::new(move || read_pages(&of_pages.0, &tickets, &of_pages.1)))?;
        let helper = Arc::clone(node);
        spawn("sync", Box::new(move || helper.run_sync_helper()))?;
        Ok(Self { node: Arc::clone(node), stop, metadata, threads })
    }

    /// Ends the threads. The result records how the run ended.
    pub fn stop(self) -> StoppedNode {
        self.node.end_gossip();
        self.node.hang_up();
        drop(self.stop);
        self.node.syncer.stop();
        for thread in self.threads {
            if thread.join().is_err() {
                log::error!("a thread of the server panicked");
            }
        }
        StoppedNode { metadata: self.metadata, store: self.node.store.clone() }
    }
}

/// A server whose threads have ended.
#[derive(Debug)]
pub struct StoppedNode {
    metadata: Option<Arc<Mutex<Metadata>>>,
    store: Store,
}

impl StoppedNode {
    /// Records whether everything acknowledged is on the disk.
    ///
    /// # Errors
    /// `Io`. The server may then need new copies after its next start.
    pub fn record_end(&self, is_clean: bool) -> Result<(), MetadataError> {
        let Some(metadata) = &self.metadata else { return Ok(()) };
        with_freed_space(&self.store, || lock_metadata(metadata).end_incarnation(is_clean))
    }
}

/// Tells the state machine the time, and what has arrived on heartbeat connections.
fn tick(
    node: &Arc<Node>,
    metadata: Option<&Mutex<Metadata>>,
    mut accept_watch: AcceptWatch,
    (renewals, stopped): (&Receiver<()>, &Receiver<()>),
) {
    let mut unreported_loss =
        metadata.filter(|metadata| lock_metadata(metadata).about.has_unreported_loss);
    let mut was_failed = false;
    let ticks = crossbeam_channel::tick(TICK);
    loop {
        crossbeam_channel::select_biased! {
            recv(stopped) -> _ => return,
            recv(ticks) -> _ => {}
            recv(renewals) -> _ => {
                node.run_without_sync(Core::hear);
                continue;
            }
        }
        let mut is_registered = false;
        let has_failed = node.store.poison_cause().is_some();
        if has_failed && !was_failed {
            // A sync or merge in the background may have found it.
            node.record_disk_failure();
        }
        let accepting = accept_watch.tick();
        // During a slow sync, clients' writes must still reach the state machine, because it may have to refuse them.
        node.inbox.resume();
        node.run_without_sync(|core| {
            if let Some(accepting) = accepting {
                core.step(Event::Accepting(accepting));
            }
            if has_failed && !was_failed {
                core.storage.fail();
                core.step(Event::StorageFailed);
            }
            core.hear();
            core.step_all([Event::Vitals(node.vitals()), Event::Tick]);
            node.is_throttled.store(core.machine.throttled_count() > 0, Ordering::Relaxed);
            if core.machine.is_all_well(clock::now()) {
                node.well_at.store(clock::now().0, Ordering::Relaxed);
            }
            is_registered = core.machine.incarnation().0 > 0;
        });
        was_failed = has_failed;
        node.tick_ecs();
        if let Some(metadata) = unreported_loss
            && is_registered
            && !has_failed
        {
            // The ECS knows now which records may be missing.
            match lock_metadata(metadata).clear_unreported_loss() {
                Ok(()) => unreported_loss = None,
                Err(error) => log::warn!("{error}"),
            }
        }
    }
}

/// Stores maps durably.
fn persist_maps(
    node: &Arc<Node>,
    metadata: &Mutex<Metadata>,
    deltas: &Receiver<Delta>,
    stopped: &Receiver<()>,
) {
    loop {
        let first = crossbeam_channel::select! {
            recv(stopped) -> _ => return,
            recv(deltas) -> delta => match delta {
                Ok(delta) => delta,
                Err(_) => return,
            },
        };
        let mut batch = vec![first];
        batch.extend(deltas.try_iter().take(KEEP_COUNT_MAX));
        let keep = || {
            let mut metadata = lock_metadata(metadata);
            if !metadata.has_map() {
                begin_commit_points(&node.store)?;
            }
            metadata.persist(&batch)
        };
        while let Err(error) = with_freed_space(&node.store, keep) {
            log::error!("cannot store a new map, so this server does not use it yet: {error}");
            if stopped.recv_timeout(KEEP_RETRY) != Err(crossbeam_channel::RecvTimeoutError::Timeout)
            {
                return;
            }
        }
        node.run(|core| {
            for delta in batch {
                core.step(Event::MapPersisted(delta.to));
            }
        });
    }
}

/// Sets the commit points of slots from a standalone server: all their records are committed. Other servers will have
/// copies from now on, so a start must be able to tell which records are committed.
fn begin_commit_points(store: &Store) -> Result<(), MetadataError> {
    let is_without = |slot: &SlotId| store.has_slot(*slot) && store.commit_point(*slot).is_none();
    let upto = store.highest_lsn();
    let points: Vec<_> = SlotId::all().filter(is_without).map(|slot| (slot, upto)).collect();
    store.set_commit_points(&points);
    store.persist_commit_points().map_err(|cause| MetadataError::Io {
        path: "MANIFEST".into(),
        cause: std::io::Error::other(cause),
    })
}

/// Reads pages.
fn read_pages(node: &Arc<Node>, tickets: &Receiver<PageTicket>, stopped: &Receiver<()>) {
    loop {
        let ticket = crossbeam_channel::select! {
            recv(stopped) -> _ => return,
            recv(tickets) -> ticket => match ticket {
                Ok(ticket) => ticket,
                Err(_) => return,
            },
        };
        let page = page(&node.store, ticket.slot, ticket.above, ticket.len_max);
        node.handle(Event::PageDone(ticket, page));
    }
}
