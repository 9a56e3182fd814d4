//! The state of a server, and how it handles events.
//!
//! A step takes events and returns actions. At the end of the step it updates every slot that the
//! events concerned.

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
use super::replication::{Phase, Primary, Replica, Replication};
use super::requests::{ClientOperation, Requests};
use super::txn::Transactions;
use crate::config::Config;
use crate::event::{Action, Event, OpId, Refusal, Reply};
use crate::map::Map;
use crate::map::feature::Feature;
use crate::map::listed::Standing;
use crate::map::slot_set::SlotSet;
use crate::permit::Permits;
use crate::storage::Storage;
use crate::types::{Epoch, ServerId, SlotId, Time, Version};

/// A server, in one life of its process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// Its id, kept in its folder.
    pub server: ServerId,
    /// Where it listens: `ip:port`.
    pub address: String,
    /// A random number that the process draws when it starts.
    pub life: u64,
    /// Whether it certainly has everything that it ever acknowledged: either each acknowledged
    /// write was synced and recovery found no damage, or the machine has not gone down since.
    pub is_complete: bool,
    /// Whether it stays off the ring until an operator or the ECS puts it on.
    pub is_standby: bool,
    /// The highest epoch in data that it had before it joined this cluster; 0 if it had none.
    pub brings: Epoch,
}

impl Identity {
    /// Returns whether a server whose storage has unnamed damage may still register as complete: in
    /// the map from its folder, each of its slots has another member to compare with (R81). One that
    /// an operator has told to leave may never come back.
    #[must_use]
    pub fn can_verify_copies(server: ServerId, map: &Map) -> bool {
        let stays = |id: ServerId| {
            id != server
                && map.servers().get(&id).is_some_and(|it| it.standing != Standing::Leaving)
        };
        map.allows(Feature::Repairs)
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

    /// Answers an operation that has done nothing.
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
    /// All slots, by their numbers.
    pub(super) replicas: Vec<Replica>,
    pub(super) peers: BTreeMap<ServerId, Peer>,
    /// The servers that share a slot with this one.
    pub(super) wanted_peers: BTreeSet<ServerId>,
    /// The slots that other threads may read without asking this state machine.
    pub(super) permits: Arc<Permits>,
    /// Slots that an event has touched. They are updated before the step ends.
    pub(super) touched: SlotSet,
    /// The slots that are quiet as far as their own state tells: see `quiet_slots`.
    pub(super) at_rest: SlotSet,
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

/// Gives each session, each life of a follower and each transfer a number of its own.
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
        let permits = Permits::new(usize::from(map.slot_count()));
        permits.set_forms(map.forms());
        let mut server = Self {
            identity,
            config,
            replicas: map.slots().map(|(slot, _)| Replica::new(slot)).collect(),
            permits: Arc::new(permits),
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
        for slot in storage.slots() {
            if let Some(replica) = server.replica_mut(slot) {
                replica.recover(storage);
            }
        }
        server.note_folder(storage);
        server.note_unnamed_damage(storage);
        server.note_copies_to_renew(storage);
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
            // Only steps for clients run scripts, so that leases never wait for one in their own
            // step.
            let is_for_client = matches!(event, Event::Client { .. } | Event::Turn);
            if is_for_client && !has_client {
                has_client = true;
                self.requests.give_turn();
            }
            if self.has_stopped() {
                Self::refuse_after_stop(&event, cx);
            } else {
                self.handle_event(event, cx);
            }
        }
        if !self.has_stopped() {
            self.finish_step(cx);
        }
    }

    /// Refuses operations that arrive after this server has stopped.
    fn refuse_after_stop(event: &Event, cx: &mut Context<'_>) {
        let op = match event {
            Event::Client { op, .. } => *op,
            Event::ReadDone { ticket, .. } | Event::ReadFailed(ticket) => ticket.op,
            _ => return,
        };
        cx.refuse(op, Refusal::Stopped);
    }

    fn handle_event(&mut self, event: Event, cx: &mut Context<'_>) {
        match event {
            Event::Tick => {
                self.tick(cx);
                self.continue_stop(cx);
            }
            Event::Connected(link) => self.handle_connected(link, cx),
            Event::Closed(link) => self.handle_closed(link, cx.now),
            Event::Refused(link) => self.handle_refused_connection(link, cx.now),
            Event::Heard { link, terms, arrived_at, message } => {
                self.handle_heard(link, terms, arrived_at, message, cx);
            }
            Event::Vitals(vitals) => self.handle_vitals(vitals, cx),
            Event::Received(link, message) => self.handle_message(link, message, cx),
            Event::EcsConnected => self.handle_ecs_connected(cx),
            Event::EcsClosed => self.handle_ecs_closed(),
            Event::FromEcs(message) => self.take_ecs_message(message, cx),
            Event::GossipedDelta(delta) => self.take_delta(delta, cx),
            Event::UnanimousSuspects(servers) => self.note_unanimous_suspects(servers, cx),
            Event::MapPersisted(version) => self.handle_persisted_map(version, cx),
            Event::Durable(position) => self.handle_sync(position, cx),
            Event::StorageFailed => self.handle_storage_failure(cx),
            Event::Accepting(is_accepting) => self.liveness.note_accepting(is_accepting),
            Event::Client { op, slot, key, ask } => {
                self.take_operation(slot, ClientOperation { op, key, ask }, cx)
            }
            Event::Turn => self.requests.note_turn_granted(),
            Event::ReadDone { ticket, value } => self.finish_read(ticket, value, cx),
            Event::ReadFailed(ticket) => self.handle_read_failure(ticket, cx),
            Event::PermitWanted(slot) => self.permit_and_renew(slot, cx.now),
            Event::PageDone(ticket, page) if ticket.peer == self.me() => {
                self.continue_read_through(ticket.slot, &page, cx);
            }
            Event::PageDone(ticket, page) => self.handle_page(ticket, page, cx),
            Event::Forget { slot, client } => self.forget_client(slot, client, cx),
            Event::Verify => self.begin_verification(),
            Event::SetAside(is_done) => self.handle_set_aside(is_done, cx),
            Event::DamageReports { inquiry, undamaged } => {
                self.handle_damage_reports(inquiry, &undamaged, cx);
            }
            Event::Leave => self.membership.begin_leaving(),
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
        // Locks come after the waiting writes, so that these go between two holders (R44).
        if !self.transactions.is_idle() {
            self.grant_locks(cx);
        }
        self.membership.pause_moves();
        self.send_requested_changes(cx);
        self.send_acks(cx);
        self.disk.watch_syncs(cx);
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
    }

    fn tick(&mut self, cx: &mut Context<'_>) {
        self.ticked_at = Some(cx.now);
        self.tick_history(cx.now, cx.storage);
        self.liveness.note_tick(cx.now, &self.config);
        self.close_silent_ecs(cx);
        self.requests.forget_unasked_slots(cx.now);
        self.watch_full_disks(cx.now, cx.storage);
        if !self.membership.is_registered() {
            self.end_waits(cx);
            self.register_again(cx);
            return;
        }
        self.requests.wake_waiting();
        self.connect_peers(cx);
        self.renew_permits(cx.now);
        self.send_beacons(cx);
        self.send_commit_points(cx);
        self.end_waits(cx);
        self.settle_overdue_transactions(cx);
        self.request_pages(cx);
        self.continue_repairs(cx);
        self.attend_marks(cx);
        self.renew_copies(cx);
        self.detect_failures(cx);
        self.raise_floors(cx);
        self.drop_surplus(cx);
        self.count_closed_database(cx);
        self.end_leaving(cx);
    }

    pub(crate) fn replica(&self, slot: SlotId) -> Option<&Replica> {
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
