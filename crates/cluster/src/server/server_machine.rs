//! Connects the mechanisms of a server. They share one state, and this file decides which of them
//! handles each event, and in which order they run.
//!
//! A step takes events and returns actions. An event mostly just records what has happened, and
//! *touches* the slots that it concerns. At the end of the step each touched slot is updated once,
//! so many events share that work.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::disk::Disk;
use super::events::EventLog;
use super::history::History;
use super::lineage::Lineage;
use super::liveness::Liveness;
use super::membership::Membership;
use super::peer::Peer;
use super::repair::Repairs;
use super::replication::{LocalSlot, Phase, Primary, Replication};
use super::requests::{ClientOperation, Requests, leaves_batches_open};
use super::txn::Transactions;
use crate::config::Config;
use crate::event::{Action, Event, OpId, Refusal, Reply};
use crate::map::Map;
use crate::map::level::Level;
use crate::map::listed::Standing;
use crate::map::slot_set::SlotSet;
use crate::permit::Permits;
use crate::storage::Storage;
use crate::types::{Epoch, ServerId, SlotId, Time, Version};
use crate::write::Durability;

/// Identifies a server, and this start of its process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The server's id, which is kept in its folder.
    pub server: ServerId,
    /// The address on which the server listens: `ip:port`.
    pub address: String,
    /// The run id: a random number that the process draws when it starts. It distinguishes this
    /// process from the server's earlier ones, even before the ECS has given it an incarnation.
    pub life: u64,
    /// Whether the server certainly has everything that it ever acknowledged: either each
    /// acknowledged write was synced and recovery found no damage, or the computer has not gone
    /// down since.
    pub is_complete: bool,
    /// Whether the server stays off the ring until an operator or the ECS puts it on.
    pub is_standby: bool,
    /// The highest epoch in data that the server had before it joined this cluster; 0 if it had
    /// none.
    pub brings: Epoch,
    /// The databases that are pinned in that data.
    pub pinned: record_names::Pinned,
}

impl Identity {
    /// Returns whether a server may still register as complete although its storage has *unnamed*
    /// damage, which cannot be traced to particular records. The map from its folder must allow
    /// repairs, and each of its slots must have another member to compare with (R81). A member that
    /// an operator has told to leave does not qualify, because it may never come back.
    #[must_use]
    pub fn can_verify_copies(server: ServerId, map: &Map) -> bool {
        let stays = |id: ServerId| {
            id != server
                && map.known_servers().get(&id).is_some_and(|it| it.standing != Standing::Leaving)
        };
        map.level() >= Level::REPAIRS
            && map.slots().all(|(_, slot)| !slot.is_member(server) || slot.members().any(stays))
    }
}

/// The environment of a step: the time, the storage, and the list of actions.
pub(crate) struct Context<'a> {
    pub(super) now: Time,
    pub(super) storage: &'a mut dyn Storage,
    pub(super) actions: &'a mut Vec<Action>,
}

impl Context<'_> {
    /// Answers an operation.
    pub(super) fn reply(&mut self, op: OpId, reply: Reply) {
        self.actions.push(Action::Reply(op, reply));
    }

    /// Refuses an operation, which must have had no effect.
    pub(super) fn refuse(&mut self, op: OpId, refusal: Refusal) {
        self.reply(op, Reply::Refused(refusal));
    }
}

/// The state of one server. [`step`](Self::step) changes it.
#[derive(Debug)]
pub struct Server {
    pub(super) identity: Identity,
    pub(super) config: Config,
    /// The current map. It is copied only if it changes while another thread still reads it.
    pub(super) map: Arc<Map>,
    /// This server's state of every slot, by the slot's number.
    pub(super) local_slots: Vec<LocalSlot>,
    pub(super) peers: BTreeMap<ServerId, Peer>,
    /// The servers that share a slot with this one.
    pub(super) wanted_peers: BTreeSet<ServerId>,
    /// The read permits: the slots that other threads may read without asking this state machine.
    pub(super) permits: Arc<Permits>,
    /// Slots that an event has touched. They are updated before the step ends.
    pub(super) touched: SlotSet,
    /// The slots that are idle as far as their role, phase and pending records show. Queries over
    /// all slots use this set: see `quiet_slots`.
    pub(super) at_rest: SlotSet,
    /// The time of the last tick.
    pub(super) ticked_at: Option<Time>,
    pub(super) serials: Serials,

    // The state of each mechanism. Only its own module sees inside.
    pub(super) disk: Disk,
    pub(super) events: EventLog,
    pub(super) history: History,
    pub(super) lineage: Lineage,
    pub(super) liveness: Liveness,
    pub(super) membership: Membership,
    pub(super) repairs: Repairs,
    pub(super) replication: Replication,
    pub(super) requests: Requests,
    pub(super) transactions: Transactions,
}

/// A source of numbers that are unique in this process. Sessions, transfers and secondaries carry
/// them, so that a late message is recognized by its old number.
#[derive(Debug, Default)]
pub(super) struct Serials(u64);

impl Serials {
    pub(super) fn draw(&mut self) -> u64 {
        self.0 += 1;
        self.0
    }
}

impl Server {
    /// Returns a server that has just started, with the map from its folder and what the storage
    /// recovered.
    #[must_use]
    pub fn new(config: Config, identity: Identity, map: Map, storage: &dyn Storage) -> Self {
        let permits = Arc::new(Permits::new(usize::from(map.slot_count())));
        permits.set_placements(map.placements());
        let mut server = Self {
            identity,
            config,
            local_slots: map
                .slots()
                .map(|(slot, _)| LocalSlot::new(slot, Arc::clone(&permits)))
                .collect(),
            permits,
            map: Arc::new(map),
            peers: BTreeMap::new(),
            wanted_peers: BTreeSet::new(),
            touched: SlotSet::default(),
            at_rest: SlotSet::default(),
            ticked_at: None,
            serials: Serials::default(),
            disk: Disk::default(),
            events: EventLog::default(),
            history: History::default(),
            lineage: Lineage::default(),
            liveness: Liveness::default(),
            membership: Membership::default(),
            repairs: Repairs::default(),
            replication: Replication::default(),
            requests: Requests::default(),
            transactions: Transactions::default(),
        };

        // Load each stored slot's commit point and pending records.
        for slot in storage.slots() {
            if let Some(local) = server.local_slot_mut(slot) {
                local.recover(storage);
            }
        }

        // Note which copies may be unfinished or damaged, before any of them gets a role.
        server.note_folder(storage);
        server.note_unnamed_damage(storage);
        server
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

    /// Handles several events at once, with the same result as [`step`](Self::step). It is cheaper,
    /// because each touched slot is updated once, and each peer gets one acknowledgement.
    pub fn step_all(
        &mut self,
        now: Time,
        events: impl IntoIterator<Item = Event>,
        storage: &mut dyn Storage,
        actions: &mut Vec<Action>,
    ) {
        let cx = &mut Context { now, storage, actions };
        self.requests.end_turn();
        let mut has_client = false;
        for event in events {
            // Only steps for clients run scripts, so that a step which renews leases never waits
            // for a script.
            let is_for_client =
                matches!(event, Event::Client { .. } | Event::RelaxedClient { .. } | Event::Turn);
            if is_for_client && !has_client {
                has_client = true;
                self.requests.give_turn();
            }
            if self.has_stopped() {
                Self::refuse_after_stop(&event, cx);
            } else if leaves_batches_open(&event) {
                self.handle_event(event, cx);
            } else {
                self.without_open_batches(cx, |server, cx| server.handle_event(event, cx));
            }
        }
        if !self.has_stopped() {
            self.finish_step(cx);
        }
    }

    /// Refuses operations that arrive after this server has stopped.
    fn refuse_after_stop(event: &Event, cx: &mut Context<'_>) {
        let op = match event {
            Event::Client { op, .. } | Event::RelaxedClient { op, .. } => *op,
            Event::ReadDone { ticket, .. } | Event::ReadFailed(ticket) => ticket.op,
            _ => return,
        };
        cx.refuse(op, Refusal::Stopped);
    }

    fn handle_event(&mut self, event: Event, cx: &mut Context<'_>) {
        match event {
            Event::Tick => {
                self.tick(cx);
                self.continue_leaving(cx);
                self.continue_stop(cx);
            }
            // Connections to other servers, and their messages.
            Event::Connected(link) => self.handle_connected(link, cx),
            Event::Closed(link) => self.handle_closed(link, cx.now),
            Event::Refused(link) => self.handle_refused_connection(link, cx.now),
            Event::Heard { link, terms, arrived_at, message } => {
                self.handle_heard(link, terms, arrived_at, message, cx);
            }
            Event::Vitals(vitals) => self.handle_vitals(vitals, cx),
            Event::Received(link, message) => self.handle_message(link, message, cx),
            // The ECS and the map.
            Event::EcsConnected => self.handle_ecs_connected(cx),
            Event::EcsClosed => self.handle_ecs_closed(),
            Event::FromEcs(message) => self.take_ecs_message(message, cx),
            Event::GossipedDelta(delta) => self.take_delta(delta, cx),
            Event::UnanimousSuspects(servers) => self.note_unanimous_suspects(servers, cx),
            Event::MapPersisted(version) => self.handle_persisted_map(version, cx),
            // The disk, and the host's listener.
            Event::Durable(position) => self.handle_sync(position, cx),
            Event::Written(position) => self.handle_write(position),
            Event::StorageFailed => self.handle_storage_failure(cx),
            Event::Accepting(is_accepting) => self.liveness.note_accepting(is_accepting),
            // Clients' operations.
            Event::Client { op, slot, key, ask } => {
                self.take_operation(slot, ClientOperation::new(op, key, ask), cx)
            }
            Event::RelaxedClient { op, slot, key, ask, database } => {
                let durability = Durability::Relaxed(database);
                self.take_operation(slot, ClientOperation { op, key, ask, durability }, cx);
            }
            Event::Turn => self.requests.note_turn_granted(),
            Event::SealDue => self.seal_due(cx),
            Event::ReadDone { ticket, value } => self.finish_read(ticket, value, cx),
            Event::ReadFailed(ticket) => self.handle_read_failure(ticket, cx),
            Event::PermitWanted(slot) => self.permit_and_renew(slot, cx.now),
            // Copies, their repair, and other work that no client waits for.
            Event::PageDone(ticket, page) if ticket.peer == self.me() => {
                self.continue_read_through(ticket.slot, &page, cx);
            }
            Event::PageDone(ticket, page) => self.handle_page(ticket, page, cx),
            Event::Forget { slot, client } => self.forget_client(slot, client, cx),
            Event::Verify => self.begin_verification(),
            Event::SetAside(is_done) => self.handle_set_aside(is_done, cx),
            // Leaving and stopping.
            Event::Leave => self.begin_leaving(cx),
            Event::Stop => self.begin_stop(cx.now),
            Event::Drained => self.handle_drained(cx),
        }
    }

    /// Executes what follows from the events of this step.
    fn finish_step(&mut self, cx: &mut Context<'_>) {
        self.progress_touched(cx);
        if self.requests.take_new_lease() {
            self.end_waits(cx);
        }
        if mutant!("locks granted before waiting writes") {
            self.grant_locks(cx);
        }
        if self.requests.take_wake_up() {
            self.admit_waiting(cx);
            self.progress_touched(cx);
        }
        // Grant locks after the waiting writes are admitted, so that those writes run between two
        // holders of a lock and do not starve (R44).
        if !self.transactions.is_idle() {
            self.grant_locks(cx);
        }
        self.membership.pause_moves();
        self.send_requested_changes(cx);
        self.disk.watch_syncs(cx);
        self.pace_syncs(cx);
        self.exchange_written(cx);
        self.send_acks(cx);
    }

    fn progress_touched(&mut self, cx: &mut Context<'_>) {
        // A slot may be touched again here, for instance when a reconciliation has finished and a
        // learner can begin.
        while let Some(slot) = self.touched.pop_first() {
            self.progress(slot, cx);
        }
    }

    /// Takes the next step for a slot that an event has touched.
    fn progress(&mut self, slot: SlotId, cx: &mut Context<'_>) {
        match self.primary(slot).map(Primary::phase) {
            None => self.note_surplus(slot),
            Some(Phase::Reconciling) => self.reconcile(slot, cx),
            Some(Phase::Serving) => {
                self.commit(slot, cx);
                self.complete_learner(slot, cx);
                self.take_next_move(slot, cx);
            }
            Some(Phase::HandingOver { to, .. }) => {
                self.commit(slot, cx);
                self.hand_over_when_drained(slot, to);
            }
        }
        self.resume(slot, cx);
        self.note_rest(slot);
        self.hurry_syncs_for(slot);
    }

    fn tick(&mut self, cx: &mut Context<'_>) {
        self.ticked_at = Some(cx.now);
        self.tick_history(cx.now, cx.storage);
        self.liveness.note_tick(cx.now, &self.config);
        self.close_silent_ecs(cx);
        self.requests.forget_unasked_slots(cx.now);
        self.watch_full_disks(cx.now, cx.storage);

        // A server has no roles before it is registered.
        if !self.membership.is_registered() {
            self.end_waits(cx);
            self.register_again(cx);
            return;
        }

        // Keep connections and leases up, and continue what waits for them.
        self.requests.wake_waiting();
        self.connect_peers(cx);
        self.renew_permits(cx.now);
        self.send_lease_renewals(cx);
        self.send_commit_points(cx);
        self.end_waits(cx);
        self.settle_overdue_transactions(cx);

        // Continue copies and repairs.
        self.request_pages(cx);
        self.continue_repairs(cx);
        self.execute_verdicts(cx);

        // Accuse failed peers, and drop what is no longer needed.
        self.detect_failures(cx);
        self.raise_floors(cx);
        self.drop_surplus(cx);
        self.count_closed_database(cx);
        self.report_writes(cx);
    }

    pub(crate) fn local_slot(&self, slot: SlotId) -> Option<&LocalSlot> {
        self.local_slots.get(usize::from(slot.index()))
    }

    pub(super) fn local_slot_mut(&mut self, slot: SlotId) -> Option<&mut LocalSlot> {
        self.local_slots.get_mut(usize::from(slot.index()))
    }

    /// Returns this server's state as the slot's primary.
    pub(super) fn primary(&self, slot: SlotId) -> Option<&Primary> {
        self.local_slot(slot)?.primary()
    }

    pub(super) fn primary_mut(&mut self, slot: SlotId) -> Option<&mut Primary> {
        self.local_slot_mut(slot)?.primary_mut()
    }

    pub(super) fn all_slots(&self) -> impl Iterator<Item = SlotId> + use<> {
        SlotId::all().take(usize::from(self.map.slot_count()))
    }

    pub(super) fn me(&self) -> ServerId {
        self.identity.server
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

    pub(super) fn version(&self) -> Version {
        self.map.version()
    }
}
