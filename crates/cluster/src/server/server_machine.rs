//! The state of a server, and how it handles events.
//!
//! A step takes events and returns actions. At the end of the step it updates every slot that the events concerned.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use crate::clocks::Clocks;
use crate::config::Config;
use crate::event::{Action, Event, Refusal, Reply};
use crate::map::{Delta, Map};
use crate::message::{Change, SyncTimes};
use crate::pauses::Pauses;
use crate::permit::{Permits, UsedPermits};
use crate::server::liveness::standstill::Standstill;
use crate::server::membership::load_report::Loads;
use crate::server::membership::stopping::Stopping;
use crate::server::peer::Peer;
use crate::server::replica::{Primary, Replica};
use crate::server::requests::credit_queue::CreditQueue;
use crate::server::requests::wait_queue::{Operation, UnservedSlots, WaitQueue};
use crate::server::slot_set::SlotSet;
use crate::server::txn::lock_table::LockTable;
use crate::server::txn::locks::{Awaited, TransactionCounts};
use crate::storage::Storage;
use crate::storage_types::Position;
use crate::types::{Epoch, Incarnation, Number, ServerId, SlotId, Time, Version};

/// Unused budget for copies to learners is saved up to what the rate allows in this part of a second.
const BURST_PART: u64 = 8;

/// A server, in one life of its process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// Its id, kept in its folder.
    pub server: ServerId,
    /// Where it listens: `ip:port`.
    pub address: String,
    /// A random number that the process draws when it starts.
    pub life: u64,
    /// Whether it certainly has everything that it ever acknowledged: either each acknowledged write was synced and recovery found
    /// no damage, or the machine has not gone down since.
    pub is_complete: bool,
    /// Whether it stays off the ring until an operator or the ECS puts it on.
    pub is_standby: bool,
    /// The highest epoch in data that it had before it joined this cluster; 0 if it had none.
    pub brings: Epoch,
}

/// The environment of a step: the time, the storage, and the list of actions.
pub(crate) struct Context<'a> {
    pub(crate) now: Time,
    pub(crate) storage: &'a mut dyn Storage,
    pub(crate) actions: &'a mut Vec<Action>,
}

/// The state of one server. [`step`](Self::step) changes it.
#[derive(Debug)]
pub struct Server {
    pub(super) identity: Identity,
    pub(super) config: Config,
    /// The current map. It is copied only if it changes while another thread still reads it.
    pub(super) map: Arc<Map>,
    /// The change of the map that is being made durable.
    pub(super) persisting: Option<Delta>,
    pub(super) persisting_since: Time,
    /// Later changes, joined into one. They wait until the one before is durable.
    pub(super) waiting: Option<Delta>,
    pub(super) ecs: Ecs,
    /// The incarnation that the ECS has given this server. It applies when its map is applied.
    pub(super) registering: Option<Incarnation>,
    /// The last request for a change of the whole server, and when it was sent.
    pub(super) own_asked: Option<(Number, Time)>,
    pub(super) peers: BTreeMap<ServerId, Peer>,
    /// The slots that other threads may read without asking this state machine.
    pub(super) permits: Arc<Permits>,
    pub(super) permits_used: UsedPermits,
    pub(super) ticked_at: Option<Time>,
    /// Servers that share a slot with this one.
    pub(super) wanted: BTreeSet<ServerId>,
    pub(super) replicas: Vec<Replica>,
    /// Slots that an event has touched. They are updated before the step ends.
    pub(super) touched: SlotSet,
    /// Slots whose new commit point is sent to the followers at the next tick.
    pub(super) unsent_commits: SlotSet,
    /// Slots with this server as primary that may have a missing, surplus or unconnected follower.
    pub(super) unsettled: SlotSet,
    /// Slots with this server as primary in which a follower may not have answered yet.
    pub(super) owed: SlotSet,
    /// Slots whose copy here may be damaged.
    pub(super) damaged: SlotSet,
    /// Slots with a change that has yet to be requested from the ECS.
    pub(super) unsent: BTreeSet<SlotId>,
    /// Slots with a change that was requested and whose outcome is not known.
    pub(super) asking: BTreeSet<SlotId>,
    /// When it last asked the ECS to remove another server.
    pub(super) accused_at: Option<Time>,
    /// Slots that are being handed over. Some may be finished: the list is cleaned up when it is needed.
    pub(super) handing: Vec<SlotId>,
    /// Changes that this server requests, but not as a slot's primary. They are sent when the step ends.
    pub(super) loose: Vec<Change>,
    /// Slots that this server has asked to resign from, with the number of the request. It does not serve them until the
    /// outcome is known (R4).
    pub(super) resigning: BTreeMap<SlotId, Number>,
    /// Slots that this server may drop, because other servers hold all copies.
    pub(super) surplus: SlotSet,
    pub(super) dropped_at: Time,
    /// Positions up to which records of slots with this server as primary wait for a sync, in order.
    pub(super) unsynced: VecDeque<(Position, SlotId)>,
    /// Writes that wait until their slot is served again.
    pub(super) deferred: WaitQueue,
    /// Reads that wait until their slot is served again.
    pub(super) deferred_reads: WaitQueue,
    /// Writes that wait for credit (R26).
    pub(super) credit_queue: CreditQueue,
    /// Whether they are checked when this step ends.
    pub(super) has_new_credit: bool,
    /// Whether the operation that is beginning has had its turn among them, on a standalone server.
    pub(super) is_admitted: bool,
    /// The operation that has just met a locked key, until it has its place among them.
    pub(super) blocked: Option<(Operation, Awaited)>,
    /// The transactions of the slots that have any, with this server as primary.
    pub(super) locks: BTreeMap<SlotId, LockTable>,
    /// Slots whose requests for locks are checked when this step ends.
    pub(super) unlocked: SlotSet,
    pub(super) locks_checked_at: Time,
    /// Until when it grants no locks and takes no votes, for a backup (R49).
    pub(super) votes_paused_until: Time,
    /// The highest age of an attempt that it has seen.
    pub(super) age_max: u64,
    pub(super) counts: TransactionCounts,
    /// Clients whose update must run as a transaction: its number, and until when that counts.
    pub(super) diverted: BTreeMap<u64, (u64, Time)>,
    /// Whether this step may still run a script or a transaction.
    pub(super) has_turn: bool,
    /// Whether the host was asked for a turn, and has not given it yet.
    pub(super) wants_turn: bool,
    /// When an update of each slot was last refused for lack of leases.
    pub(super) updates_refused_at: BTreeMap<SlotId, Time>,
    /// Slots that could not be read when a client asked.
    pub(super) unserved: UnservedSlots,
    /// Whether a new lease has arrived that a waiting operation may need.
    pub(super) has_new_lease: bool,
    pub(super) throttle: Throttle,
    /// When peers were last checked for silence and missing acknowledgements.
    pub(super) judged_at: Time,
    /// When moves of slots were last continued.
    pub(super) moved_at: Time,
    /// Whether moves are continued in this step.
    pub(super) is_moving: bool,
    /// When tombstone floors were raised last.
    pub(super) floors_at: Time,
    /// When request floors were raised last.
    pub(super) request_floors_at: Time,
    pub(super) pauses: Pauses,
    pub(super) standstill: Standstill,
    pub(super) clocks: Clocks,
    /// How long this server's syncs take.
    pub(super) syncs: SyncTimes,
    /// Whether the host was told to send no heartbeats.
    pub(super) is_muted: bool,
    pub(super) durable: Position,
    /// The position up to which the oldest missing sync must reach, and since when it is missing (R16).
    pub(super) syncing: Option<(Position, Time)>,
    pub(super) has_failed: bool,
    /// Whether the host accepts connections (R16).
    pub(super) is_accepting: bool,
    pub(super) wants_to_leave: bool,
    pub(super) stopping: Stopping,
    /// The last number given to a session, to a follower's life or to a transfer.
    pub(super) counter: u64,
}

/// What this server knows about the ECS.
#[derive(Debug, Default)]
pub(super) struct Ecs {
    pub(super) is_connected: bool,
    pub(super) incarnation: Option<Incarnation>,
    /// The version of the map with which the registration takes effect.
    pub(super) registered_at: Option<Version>,
    pub(super) last: Number,
    pub(super) settled: Number,
    /// Answers whose map has not been applied yet.
    pub(super) answers: VecDeque<(Number, Version)>,
    pub(super) sent_at: Option<Time>,
    /// When this server first sent a message after the last one that arrived on this connection.
    pub(super) deaf_since: Option<Time>,
    pub(super) loads: Loads,
    /// How many complete copies a write must be on, as the ECS last said.
    pub(super) min_copies: usize,
    /// The servers that every peer suspects, as gossip reports.
    pub(super) unanimous_suspects: BTreeSet<ServerId>,
}

/// The transfers to learners in the order of their turns, and how many bytes may be sent.
#[derive(Debug, Default)]
pub(super) struct Throttle {
    pub(super) queue: VecDeque<(SlotId, ServerId)>,
    /// The bytes that may be sent now. It falls below zero if the last chunk was longer than the budget.
    pub(super) budget: i64,
    /// The bytes of the last page. One large value makes a page far longer than a chunk.
    pub(super) page_len: u64,
    pub(super) filled_at: Option<Time>,
}

impl Ecs {
    pub(super) fn closed(&mut self) {
        self.is_connected = false;
        self.deaf_since = None;
    }

    /// Records that a message is sent.
    pub(super) fn speak(&mut self, now: Time) {
        self.sent_at = Some(now);
        self.deaf_since.get_or_insert(now);
    }

    /// Returns whether changes can be requested now.
    pub(super) fn is_ready(&self) -> bool {
        self.is_connected && self.incarnation.is_some()
    }

    pub(super) fn next_number(&self) -> Number {
        self.last.next()
    }

    /// Returns whether an answer is still missing.
    pub(super) fn is_owed(&self) -> bool {
        self.settled < self.last
    }

    /// Returns whether the outcome of a request is known.
    pub(super) fn is_settled(&self, number: Number) -> bool {
        number <= self.settled
    }
}

impl Throttle {
    pub(super) fn enqueue(&mut self, slot: SlotId, learner: ServerId) {
        if !self.queue.contains(&(slot, learner)) {
            self.queue.push_back((slot, learner));
        }
    }

    pub(super) fn fill(&mut self, now: Time, rate: u64) {
        let burst = i64::try_from(rate / BURST_PART).unwrap_or(i64::MAX).max(1);
        let since = self.filled_at.map(|at| now.since(at));
        self.filled_at = Some(now);
        let Some(since) = since else {
            self.budget = burst;
            return;
        };
        let filled = u128::from(rate) * since.as_nanos() / 1_000_000_000;
        let filled = i64::try_from(filled).unwrap_or(i64::MAX);
        self.budget = self.budget.saturating_add(filled).min(burst);
    }
}

impl Server {
    /// Returns a server that has just started, with the map from its folder and what the storage recovered.
    #[must_use]
    pub fn new(config: Config, identity: Identity, map: Map, storage: &dyn Storage) -> Self {
        let replicas = map.slots().map(|(slot, _)| Replica::new(slot)).collect();
        let permits = Arc::new(Permits::new(usize::from(map.slot_count())));
        Self {
            ecs: Ecs::default(),
            registering: None,
            own_asked: None,
            throttle: Throttle::default(),
            identity,
            config,
            map: Arc::new(map),
            persisting: None,
            persisting_since: Time(0),
            waiting: None,
            peers: BTreeMap::new(),
            permits,
            permits_used: UsedPermits::default(),
            ticked_at: None,
            wanted: BTreeSet::new(),
            replicas,
            touched: SlotSet::default(),
            unsent_commits: SlotSet::default(),
            unsettled: SlotSet::default(),
            owed: SlotSet::default(),
            damaged: SlotSet::default(),
            unsent: BTreeSet::new(),
            asking: BTreeSet::new(),
            accused_at: None,
            handing: Vec::new(),
            loose: Vec::new(),
            resigning: BTreeMap::new(),
            surplus: SlotSet::default(),
            dropped_at: Time(0),
            unsynced: VecDeque::new(),
            deferred: WaitQueue::default(),
            deferred_reads: WaitQueue::default(),
            credit_queue: CreditQueue::default(),
            has_new_credit: false,
            is_admitted: false,
            blocked: None,
            locks: BTreeMap::new(),
            unlocked: SlotSet::default(),
            locks_checked_at: Time(0),
            votes_paused_until: Time(0),
            age_max: 0,
            counts: TransactionCounts::default(),
            diverted: BTreeMap::new(),
            has_turn: false,
            wants_turn: false,
            updates_refused_at: BTreeMap::new(),
            unserved: UnservedSlots::default(),
            has_new_lease: false,
            judged_at: Time(0),
            moved_at: Time(0),
            is_moving: false,
            floors_at: Time(0),
            request_floors_at: Time(0),
            pauses: Pauses::default(),
            standstill: Standstill::default(),
            clocks: Clocks::default(),
            syncs: SyncTimes::default(),
            is_muted: false,
            durable: Position(0),
            syncing: None,
            has_failed: false,
            is_accepting: true,
            wants_to_leave: false,
            stopping: Stopping::default(),
            counter: 0,
        }
        .recovered(storage)
    }

    fn recovered(mut self, storage: &dyn Storage) -> Self {
        for slot in storage.slots() {
            if let Some(replica) = self.replica_mut(slot) {
                replica.recover(storage);
            }
        }
        self
    }

    /// Handles one event and appends the actions that follow from it.
    pub fn step(
        &mut self,
        now: Time,
        event: Event,
        storage: &mut dyn Storage,
        actions: &mut Vec<Action>,
    ) {
        self.step_all(now, [event], storage, actions);
    }

    /// Handles several events at once, with the same result as [`step`](Self::step). It is cheaper, because each touched slot is
    /// updated once, and each peer gets one acknowledgement.
    pub fn step_all(
        &mut self,
        now: Time,
        events: impl IntoIterator<Item = Event>,
        storage: &mut dyn Storage,
        actions: &mut Vec<Action>,
    ) {
        let cx = &mut Context { now, storage, actions };
        self.has_turn = false;
        let mut has_client = false;
        for event in events {
            // Only steps for clients run scripts, so that leases never wait for one in their own step.
            let is_for_client = matches!(event, Event::Client { .. } | Event::Turn);
            self.has_turn |= is_for_client && !std::mem::replace(&mut has_client, true);
            if self.has_stopped() { Self::refuse(&event, cx) } else { self.handle_event(event, cx) }
        }
        if !self.has_stopped() {
            self.finish_step(cx);
        }
    }

    /// Refuses operations that arrive after this server has stopped.
    pub(super) fn refuse(event: &Event, cx: &mut Context<'_>) {
        let op = match event {
            Event::Client { op, .. } => *op,
            Event::ReadDone { ticket, .. } | Event::ReadFailed(ticket) => ticket.op,
            _ => return,
        };
        cx.actions.push(Action::Reply(op, Reply::Refused(Refusal::Stopped)));
    }

    pub(super) fn handle_event(&mut self, event: Event, cx: &mut Context<'_>) {
        match event {
            Event::Tick => {
                self.tick(cx);
                self.continue_stop(cx);
            }
            Event::Connected(link) => self.handle_connected(link, cx),
            Event::Closed(link) => self.handle_closed(link, cx.now),
            Event::Refused(link) => self.handle_refused_connection(link, cx.now),
            Event::Heard { link, terms, arrived_at, message } => {
                self.handle_heard((link, terms), arrived_at, message, cx);
            }
            Event::Vitals(vitals) => self.handle_vitals(vitals, cx),
            Event::Received(link, message) => self.handle_message(link, message, cx),
            Event::EcsConnected => self.handle_ecs_connected(cx),
            Event::EcsClosed => self.ecs.closed(),
            Event::FromEcs(message) => self.take_ecs_message(message, cx),
            Event::GossipedDelta(delta) => self.take_delta(delta, cx),
            Event::UnanimousSuspects(servers) => self.note_unanimous_suspects(servers, cx),
            Event::MapPersisted(version) => self.handle_persisted_map(version, cx),
            Event::Durable(position) => self.handle_sync(position, cx),
            Event::StorageFailed => self.fail(cx),
            Event::Accepting(is_accepting) => self.is_accepting = is_accepting,
            Event::Client { op, slot, key, ask } => {
                self.take_operation(slot, Operation { op, key, ask }, cx)
            }
            Event::Turn => (self.wants_turn, self.has_new_credit) = (false, true),
            Event::ReadDone { ticket, value } => self.finish_read(ticket, value, cx),
            Event::ReadFailed(ticket) => self.handle_read_failure(ticket, cx),
            Event::PermitWanted(slot) => self.permit_and_renew(slot, cx.now),
            Event::PageDone(ticket, page) => self.handle_page(ticket, page, cx),
            Event::Forget { slot, client } => self.forget_client(slot, client, cx),
            Event::Leave => self.wants_to_leave = true,
            Event::Stop => self.begin_stop(cx.now),
            Event::Drained => self.handle_drained(cx),
        }
    }

    /// Carries out what follows from the events of this step.
    pub(super) fn finish_step(&mut self, cx: &mut Context<'_>) {
        self.progress_touched(cx);
        if std::mem::take(&mut self.has_new_lease) {
            self.end_waits(cx);
        }
        if mutant!("locks granted before waiting writes") {
            self.grant_locks(cx);
        }
        if std::mem::take(&mut self.has_new_credit) {
            self.admit_waiting(cx);
            self.progress_touched(cx);
        }
        if !self.locks.is_empty() {
            self.grant_locks(cx);
        }
        self.is_moving = false;
        self.send_requested_changes(cx);
        self.send_acks(cx);
        self.watch_syncs(cx);
    }

    fn progress_touched(&mut self, cx: &mut Context<'_>) {
        // A slot may be touched again here, for instance when a reconciliation has finished and a learner can begin.
        while let Some(slot) = self.touched.pop_first() {
            self.progress(slot, cx);
        }
    }

    pub(super) fn tick(&mut self, cx: &mut Context<'_>) {
        self.ticked_at = Some(cx.now);
        self.pauses.tick(cx.now, &self.config);
        self.close_silent_ecs(cx);
        self.unserved.tidy(cx.now);
        if self.ecs.incarnation.is_none() {
            self.end_waits(cx);
            self.register_again(cx);
            return;
        }
        self.has_new_credit = true;
        self.connect_peers(cx);
        self.renew_permits(cx.now);
        self.send_beacons(cx);
        self.send_commit_points(cx);
        self.end_waits(cx);
        self.check_locks(cx);
        self.request_pages(cx);
        self.detect_failures(cx);
        self.raise_floors(cx);
        self.drop_surplus(cx);
        self.end_leaving(cx);
    }

    pub(super) fn handle_sync(&mut self, position: Position, cx: &mut Context<'_>) {
        if self.has_failed {
            // After a failed write, a position no longer proves that everything before it is durable (R3).
            return;
        }
        self.durable = self.durable.max(position);
        if self.syncing.is_some_and(|(awaited, _)| awaited <= self.durable) {
            self.syncing = None;
        }
        while let Some((awaited, slot)) = self.unsynced.front().copied()
            && awaited <= self.durable
        {
            self.unsynced.pop_front();
            self.touched.insert(slot);
        }
        self.watch_syncs(cx);
    }

    /// Records that a slot waits until everything up to `position` is durable.
    pub(super) fn await_sync(&mut self, slot: SlotId, position: Position) {
        let last = self.unsynced.back().map(|(last, _)| *last).unwrap_or_default();
        self.unsynced.push_back((position.max(last), slot));
    }

    /// Records since when a sync is missing.
    pub(super) fn watch_syncs(&mut self, cx: &Context<'_>) {
        let appended = cx.storage.appended();
        if self.syncing.is_none() && appended > self.durable {
            self.syncing = Some((appended, cx.now));
        }
    }

    pub(super) fn fail(&mut self, cx: &mut Context<'_>) {
        self.permits.withdraw_all();
        self.has_failed = true;
        for index in 0..self.replicas.len() {
            self.drop_waiters(index, cx);
        }
    }

    pub(super) fn replica(&self, slot: SlotId) -> Option<&Replica> {
        self.replicas.get(usize::from(slot.index()))
    }

    pub(super) fn replica_mut(&mut self, slot: SlotId) -> Option<&mut Replica> {
        self.replicas.get_mut(usize::from(slot.index()))
    }

    /// Returns this server's state as the slot's primary.
    pub(super) fn primary(&self, slot: SlotId) -> Option<&Primary> {
        self.replica(slot)?.primary()
    }

    pub(super) fn primary_mut(&mut self, slot: SlotId) -> Option<&mut Primary> {
        self.replica_mut(slot)?.primary_mut()
    }

    pub(super) fn me(&self) -> ServerId {
        self.identity.server
    }

    /// Returns the next number for a session, a follower's life or a transfer.
    pub(super) fn next_number(&mut self) -> u64 {
        self.counter += 1;
        self.counter
    }

    /// Returns the current map.
    #[must_use]
    pub fn map(&self) -> &Map {
        &self.map
    }

    /// Returns the current map, shared.
    #[must_use]
    pub fn shared_map(&self) -> Arc<Map> {
        Arc::clone(&self.map)
    }

    /// Returns the permits with which other threads read slots.
    #[must_use]
    pub fn permits(&self) -> Arc<Permits> {
        Arc::clone(&self.permits)
    }

    /// Returns the newest map that this server has received, with the changes that are not durable yet.
    ///
    /// If the ECS has lost its folder, this is the map to continue from. The ECS sends only durable maps, so even one that is not
    /// stored here yet may have taken effect elsewhere.
    #[must_use]
    pub fn newest_heard(&self) -> Map {
        let mut map = Map::clone(&self.map);
        for delta in self.persisting.iter().chain(&self.waiting) {
            // A change that does not fit has no effect here, and would have none later.
            map.apply(delta).unwrap_or_default();
        }
        map
    }

    /// Returns the registered incarnation, or zero.
    #[must_use]
    pub fn incarnation(&self) -> Incarnation {
        self.ecs.incarnation.unwrap_or_default()
    }

    pub(super) fn version(&self) -> Version {
        self.map.version()
    }
}
