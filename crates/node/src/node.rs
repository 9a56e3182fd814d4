//! The host of the state machine ([`cluster::Server`]): it gives the state machine events and executes its actions.
//!
//! ```text
//! any thread ─▶ lock ─▶ events into the state machine ─▶ unlock ─▶ effects: replies, writes to sockets, reads, syncs
//! ```
//!
//! The state machine decides. The host executes its actions in their order, and reports the results back as events.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use arc_swap::ArcSwap;
use bitcask::{Error, Store};
use cluster::lines::Secret;
use cluster::txn::Names;
use cluster::{
    Bytes, Event, Link, Map, Permits, ReadTicket, ServerId, SlotId, Standing, StopReason, Time,
    router,
};
use crossbeam_channel::Sender;
use hashring::{Ring, Token};
use protocol::Limits;

use crate::clock;
use crate::ecs::connection::{EcsConnector, EcsLinks};
use crate::host::inbox::Inbox;
use crate::host::machine::{Core, Effects};
use crate::host::turns::Turns;
use crate::peer::broadcast::Broadcasts;
use crate::peer::forwarding::Links;
use crate::peer::gossip::GossipState;
use crate::peer::heartbeats::HeartbeatState;
use crate::peer::unreachable::UnreachablePeers;
use crate::request::batch::Batch;
use crate::storage::adapter::engine_slot;
use crate::storage::metadata::{Metadata, lock_metadata};
use crate::storage::sync::Syncer;
use crate::storage::unsynced_replies::UnsyncedReplies;

/// Pause between two checks whether a standalone server serves.
const BEGIN_CHECK_EVERY: Duration = Duration::from_millis(1);

/// How long a standalone server may take to start serving.
const BEGIN_MAX: Duration = Duration::from_secs(5);

/// Pause between two checks whether the state machine has stopped: one of its ticks.
const STOP_CHECK_EVERY: Duration = Duration::from_millis(10);

/// Why a server in a cluster stops.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// The state machine decided so.
    StateMachine(StopReason),
    /// The ECS is that of another cluster.
    OtherCluster,
}

/// A server in a cluster, or a standalone one.
#[derive(Debug)]
pub struct Node {
    pub(crate) core: Mutex<Core>,
    pub(crate) inbox: Inbox,
    /// Replies that wait for a sync; `None` unless this is a standalone server with `--sync always`.
    pub(crate) unsynced_replies: Option<Arc<UnsyncedReplies>>,
    /// Whether no other server holds copies of this server's slots.
    pub(crate) has_sole_copies: AtomicBool,
    /// The slots that may be read without the lock.
    pub(crate) permits: Arc<Permits>,
    pub(crate) store: Store,
    pub(crate) syncer: Syncer,
    pub(crate) id: ServerId,
    pub(crate) run_id: u64,
    pub(crate) secret: Option<Secret>,
    /// Encrypts connections to other servers and the ECS.
    pub(crate) tls: Option<tls::Connector>,
    /// Limits for lines between servers: the longest that any server's clients may cause.
    pub(crate) limits: Limits,
    pub(crate) welcome: cluster::lines::Welcome,
    /// `None` for a standalone server.
    pub(crate) metadata: Option<Arc<Mutex<Metadata>>>,
    pub(crate) gossip: GossipState,
    /// An empty ring with the cluster's number of slots. It maps keys to slots.
    pub(crate) shape: Ring,
    /// The ECS; `None` for a standalone server.
    pub(crate) ecs: Option<Arc<EcsConnector>>,
    pub(crate) unreachable_peers: UnreachablePeers,
    pub(crate) pages: Sender<cluster::PageTicket>,
    pub(crate) ends: Sender<End>,
    pub(crate) ranges: Mutex<Ranges>,
    /// Whether the server is stopping. It then opens no more connections.
    pub(crate) is_ending: AtomicBool,
    /// Whether it takes part in a cluster's backup.
    pub(crate) is_cutting: AtomicBool,
    /// Whether writes waited for credit at the last tick.
    pub(crate) is_throttled: AtomicBool,
    pub(crate) heartbeats: Arc<HeartbeatState>,
    pub(crate) turns: Arc<Turns>,
    /// When this server and all its peers last made progress.
    pub(crate) well_at: AtomicU64,
    /// The map that is in force.
    pub(crate) map: Arc<ArcSwap<Map>>,
    pub(crate) routing: router::Settings,
    /// Client ids that no connection uses now, each with its last number (R24).
    pub(crate) free_ids: Mutex<Vec<(u64, u64)>>,
    pub(crate) links: Links,
    pub(crate) broadcasts: Broadcasts,
    /// The names of transactions' attempts, and the number of the last request with steps.
    pub(crate) names: Names,
    pub(crate) last_tag: AtomicU64,
    /// How long a script may run outside the state machine's lock.
    pub(crate) long_run_max: Duration,
    /// How many pages and anchors its sweeps have deleted.
    pub(crate) swept_count: AtomicU64,
}

/// The key ranges of a map, in the form of the replies to clients.
#[derive(Debug, Default)]
pub(crate) struct Ranges {
    pub(crate) version: cluster::Version,
    pub(crate) primaries: Arc<str>,
    pub(crate) members: Arc<str>,
}

impl Node {
    /// Gives the state machine events and executes its actions. Other threads serve waiting clients, because leases depend on the
    /// callers of this function.
    pub(crate) fn run(self: &Arc<Self>, work: impl FnOnce(&mut Core)) {
        let effects = Self::step(self.lock(), work);
        self.inbox.wake_helper();
        self.execute_effects(effects);
    }

    /// Like [`run`](Self::run), for the ticker. It leaves syncs to the helper thread.
    pub(crate) fn run_without_sync(self: &Arc<Self>, work: impl FnOnce(&mut Core)) {
        let effects = Self::step(self.lock(), work);
        self.inbox.wake_helper();
        self.execute(effects, false);
    }

    /// Like [`run`](Self::run), for bulk work that may wait for the processor.
    pub(crate) fn run_bulk_work(self: &Arc<Self>, work: impl FnOnce(&mut Core)) {
        let effects = Self::step(self.lock_for_bulk_work(), work);
        self.execute_effects(effects);
        self.serve_inbox();
    }

    pub(crate) fn step(mut core: MutexGuard<'_, Core>, work: impl FnOnce(&mut Core)) -> Effects {
        let begun_at = Instant::now();
        work(&mut core);
        let effects = core.end();
        core.turns.end_hold(begun_at);
        effects
    }

    /// Gives the state machine one event.
    pub(crate) fn handle(self: &Arc<Self>, event: Event) {
        self.run(|core| core.step(event));
    }

    pub(crate) fn execute_effects(self: &Arc<Self>, effects: Effects) {
        self.execute(effects, true);
    }

    pub(crate) fn execute(self: &Arc<Self>, effects: Effects, may_sync: bool) {
        let mut next = Some(effects);
        while let Some(mut effects) = next.take() {
            if effects.failure.is_some() {
                // Record this before other servers learn of it, because they may then continue without this one.
                self.record_disk_failure();
            }
            for sender in effects.senders.drain(..) {
                sender.flush();
            }
            for sender in effects.closes.drain(..) {
                sender.close();
            }
            let answers = std::mem::take(&mut effects.answers);
            let must_wait = self.unsynced_replies.is_some() && effects.has_unsynced_outcome;
            answers.deliver(effects.unsynced.filter(|_| must_wait));
            effects.settlements.drain(..).for_each(|settlement| self.settle(settlement));
            for (link, address) in effects.dials.drain(..) {
                self.dial_peer(link, &address);
            }
            for (link, address) in effects.heartbeat_dials.drain(..) {
                self.dial_heartbeats(link, &address);
            }
            for ticket in effects.pages.drain(..) {
                // If this fails, the process is ending.
                self.pages.send(ticket).unwrap_or_default();
            }
            if effects.wants_turn {
                self.inbox.push_turn();
            }
            self.report(&effects);
            if let Some(upto) = effects.unsynced {
                // Clients that came meanwhile need not wait for this sync before their writes are appended.
                self.inbox.wake_helper();
                self.sync(upto, may_sync);
            }
            if !effects.reads.is_empty() {
                next = Some(self.read(&effects.reads));
            }
        }
    }

    /// Notes that the disk failed. Without `--sync always`, acknowledged writes may then be missing after a power loss, although this
    /// process can still read them.
    pub(crate) fn record_disk_failure(&self) {
        if let Some(unsynced_replies) = &self.unsynced_replies {
            unsynced_replies.fail();
        }
        if let Some(metadata) = &self.metadata
            && let Err(error) = lock_metadata(metadata).record_disk_failure()
        {
            log::warn!("{error}");
        }
    }

    pub(crate) fn report(&self, effects: &Effects) {
        if let Some(error) = &effects.failure {
            log::error!("the disk failed, so this server refuses writes: {error}");
        }
        for (peer, cause) in &effects.accused {
            let map = self.map();
            let address = map.servers().get(peer).map_or("", |server| &server.address);
            log::warn!("asking the ECS to replace server {peer} at {address}: {cause}");
        }
        if let Some(version) = effects.version {
            log::debug!("map {version} is in force");
            let server_count = self.map().servers().len();
            let has_sole_copies = server_count == 1 || self.welcome.replica_count == 1;
            self.has_sole_copies.store(has_sole_copies, Ordering::Relaxed);
        }
        if let Some(reason) = effects.stop {
            // If this fails, the process is ending.
            self.ends.send(End::StateMachine(reason)).unwrap_or_default();
        }
    }

    /// Executes reads, and gives the results to the state machine.
    pub(crate) fn read(self: &Arc<Self>, reads: &[(ReadTicket, Bytes)]) -> Effects {
        let mut buf = Vec::new();
        let found: Vec<_> = reads
            .iter()
            .map(|(ticket, key)| {
                let found = self.store.get(engine_slot(ticket.slot), key, &mut buf);
                (ticket.clone(), found.map(|found| found.map(|f| (Bytes::from(f.value), f.lsn))))
            })
            .collect();
        let effects = Self::step(self.lock(), |core| {
            for (ticket, found) in found {
                core.note_value_read(ticket.slot);
                match found {
                    Ok(value) => core.step(Event::ReadDone { ticket, value }),
                    Err(error) => {
                        log::error!("slot {}: a read failed: {error}", ticket.slot.index());
                        match error {
                            Error::Corrupt { .. } | Error::Io { .. } => {
                                core.step(Event::ReadFailed(ticket));
                            }
                            error => core.fail(ticket.op, error.to_string()),
                        }
                    }
                }
            }
        });
        self.inbox.wake_helper();
        effects
    }

    /// Returns the map that is in force.
    pub fn map(&self) -> Arc<Map> {
        self.map.load_full()
    }

    pub(crate) fn well_at(&self) -> Time {
        Time(self.well_at.load(Ordering::Relaxed))
    }

    /// Waits for a batch until the cluster has made no progress for `limit`.
    pub fn wait_patiently(&self, batch: &Batch, limit: Duration) {
        let since = clock::now();
        while !batch.wait(limit / 8)
            && !router::Router::has_timed_out(clock::now(), since, self.well_at(), limit)
        {}
    }

    /// Returns the slot of a key.
    pub fn slot_of(&self, token: Token) -> SlotId {
        self.shape.slot_of(token)
    }

    /// Tells the state machine that a connection has ended or could not be made.
    pub(crate) fn link_closed(self: &Arc<Self>, link: Link) {
        self.run(|core| {
            core.links.remove(&link);
            core.step(Event::Closed(link));
        });
    }

    /// Registers a standalone server with itself, and waits until it serves.
    pub fn begin_standalone(self: &Arc<Self>) {
        self.handle(Event::EcsConnected);
        let is_ready = |core: &Core| {
            let mut all = SlotId::all().take(usize::from(self.welcome.slot_count));
            all.all(|slot| core.machine.slot_status(clock::now(), slot).can_write)
        };
        // This happens in that one step, unless the disk is full or fails. Then the server serves what it can.
        let until = Instant::now() + BEGIN_MAX;
        while !self.inspect(is_ready) && Instant::now() < until {
            std::thread::sleep(BEGIN_CHECK_EVERY);
        }
    }

    /// Returns how many other servers have all acknowledged writes of this server's slots.
    pub fn other_copy_count(&self) -> usize {
        let map = self.map();
        let own = map.slots().filter(|(_, slot)| slot.primary_id() == Some(self.id));
        let counts = own.map(|(_, slot)| slot.members().count());
        counts.min().map_or(0, |count| count.saturating_sub(1))
    }

    /// Returns whether this server runs without an ECS process: a standalone server is its own cluster.
    pub fn is_standalone(&self) -> bool {
        self.ecs.is_none()
    }

    /// Asks the ECS to let this server leave the ring. Returns why that is not possible, if it is not.
    pub fn leave(self: &Arc<Self>) -> Result<(), &'static str> {
        let mut outcome = Ok(());
        self.run(|core| {
            let mut others = core.machine.map().servers().iter();
            let is_last =
                !others.any(|(id, server)| *id != self.id && server.standing == Standing::Serving);
            outcome = match (core.ecs.is_some(), is_last) {
                (false, _) => Err("the ECS cannot be reached"),
                (true, true) => Err("no other server is on the ring"),
                (true, false) => Ok(()),
            };
            if outcome.is_ok() {
                core.step(Event::Leave);
            }
        });
        outcome
    }

    /// Begins the stop. An [`End`] follows when other servers have taken over, as far as they can.
    pub fn begin_stop(self: &Arc<Self>) {
        self.handle(Event::Stop);
    }

    /// Returns whether the stop has begun.
    pub fn is_stopping(&self) -> bool {
        self.inspect(|core| core.machine.is_stopping())
    }

    /// Says that all clients are gone, and waits until the peers no longer need this server.
    pub fn finish_stop(self: &Arc<Self>) {
        self.handle(Event::Drained);
        while !self.inspect(|core| core.machine.has_stopped()) {
            std::thread::sleep(STOP_CHECK_EVERY);
        }
    }

    /// Closes the connections with peers and the ECS.
    pub fn hang_up(&self) {
        self.is_ending.store(true, Ordering::Relaxed);
        self.links.end_all();
        let mut core = self.lock();
        let links = std::mem::take(&mut core.links);
        core.ecs = None;
        let ecs = core.ecs_links.take().into_iter().flat_map(EcsLinks::into_senders);
        drop(core);
        let of_heartbeats = std::mem::take(&mut self.heartbeats.lock().senders);
        for sender in links.into_values().chain(of_heartbeats.into_values()).chain(ecs) {
            sender.close();
        }
    }

    /// Returns whether writes wait for other servers. A client should then send no more until its own are answered.
    pub fn is_throttled(&self) -> bool {
        self.is_throttled.load(Ordering::Relaxed)
    }

    pub(crate) fn is_ending(&self) -> bool {
        self.is_ending.load(Ordering::Relaxed)
    }
}
