//! The state machine of the ECS: its state, and the dispatch of events.
//!
//! Each decision is one entry of the log and makes one new version of the map.

use std::collections::{BTreeMap, BTreeSet};

use super::elastic::StepTimer;
use super::error::Error;
use super::event::{Action, Answer, ConnectionId, Entry, Event, Settings, Ticket};
use super::free_space::Receiver;
use super::mark_changes;
use super::peers::Peers;
use super::pinning::placements::{Closing, Count, PlacementRefusal};
use super::pinning::preferred_primaries::WriteOrigins;
use super::ring_planner::RingPlanner;
use super::slot_changes::Life;
use super::{check, full_disks, journal};
use crate::map::Map;
use crate::map::level::Level;
use crate::map::listed::Slot;
use crate::map::slot_set::SlotSet;
use crate::message::{Change, ToEcs, WaitReport};
use crate::types::{Epoch, Incarnation, Number, ServerId, SlotId, SlotLoad, Time, Version};

/// The state of the ECS. [`step`](Self::step) changes it.
#[derive(Clone, Debug)]
pub struct Coordinator {
    pub(super) settings: Settings,
    pub(super) map: Map,
    /// When the first event was handled.
    pub(super) started_at: Option<Time>,
    pub(super) peers: Peers,
    pub(super) ring_planner: RingPlanner,
    /// When each slot's learner was assigned, or last made progress on a large copy. The learner's
    /// timeout counts from then. For a learner that was assigned before the ECS restarted, this is
    /// the time of the restart.
    pub(super) named_at: BTreeMap<SlotId, Time>,
    /// The backoff of each slot whose learners were abandoned.
    pub(super) learner_backoff: BTreeMap<SlotId, LearnerBackoff>,
    /// The newest version of the map in which no slot needed a learner.
    pub(super) complete_at: Option<Version>,
    /// The newest version of the map whose ring was compared with the servers' zones.
    pub(super) zones_compared_at: Option<Version>,
    pub(super) recovered_at: BTreeMap<SlotId, Time>,
    /// The slots whose next term may lack committed records: they are being recovered, or a member
    /// has restarted while no other was seen (R133).
    pub(super) unvouched: SlotSet,
    pub(super) push_state: PushState,
    pub(super) scaling: Scaling,
    /// Servers whose processes the host has started.
    pub(super) spawned: BTreeSet<ServerId>,
    /// Servers that were taken off the ring because their disks were full.
    pub(super) removed_when_full: BTreeSet<ServerId>,
    /// The members that slots have lost since they last had all their copies.
    pub(super) lost_copies: BTreeSet<(SlotId, ServerId)>,
    /// The servers that should receive copies, with their free space.
    pub(super) receivers: BTreeMap<ServerId, Receiver>,
    /// The highest format level that all nodes of the ECS can store.
    pub(super) storable_level: Level,
    /// The cap on the format level, as stored by the ECS or set by `raise-level`.
    pub(super) level_max: Option<Level>,
    /// The placement change in progress. Its database is closed meanwhile.
    pub(super) closing: Option<Closing>,
    pub(super) placement_refusal: Option<PlacementRefusal>,
    pub(super) write_origins: WriteOrigins,
}

/// Counts a slot's failed learners, and delays the next attempt.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct LearnerBackoff {
    /// How many learners were abandoned in a row.
    pub(super) count: u32,
    /// No new learner is assigned before this time.
    pub(super) until: Time,
    /// How many of the abandoned learners timed out.
    pub(super) overdue_count: u32,
}

/// The state of elastic scaling.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Scaling {
    /// Decides when a scaling step is due. `None` until the first event.
    pub(super) step_timer: Option<StepTimer>,
    pub(super) checked_at: Option<Time>,
    /// The last suggested step, remembered so that each suggestion is reported only once.
    pub(super) said: Option<(&'static str, Option<ServerId>)>,
    pub(super) decided: Option<(Time, String)>,
    /// Whether one more server has been needed for long enough, and none is on standby.
    pub(super) is_lacking: bool,
    /// Whether one more server is needed now.
    pub(super) is_growing: bool,
    /// The free bytes that each server has reported. `None` unless the byte limits call for
    /// draining a server.
    pub(super) room: Option<BTreeMap<ServerId, u64>>,
}

/// A reply that is sent after all decisions of the step are made.
pub(super) enum PendingReply {
    Registered { connection: ConnectionId, server: ServerId, life: u64, version: Version },
    Answer { connection: ConnectionId, number: Number, version: Version },
    Command(Ticket, Answer),
}

/// Tracks which map versions the ECS has pushed, and whose turn is next if a change is pushed to
/// only a few servers.
#[derive(Clone, Debug)]
pub(super) struct PushState {
    /// The newest version that was pushed.
    pub(super) pushed_version: Version,
    /// The server whose turn to receive a push is next.
    pub(super) next_server: ServerId,
}

pub(super) struct Registration {
    pub(super) server: ServerId,
    pub(super) address: String,
    pub(super) life: u64,
    pub(super) is_complete: bool,
    pub(super) is_standby: bool,
    pub(super) version: Version,
    /// The highest epoch in the existing data that the server brings from elsewhere.
    pub(super) brings: Epoch,
    /// The databases that are pinned in the data that the server brings.
    pub(super) pinned: record_names::Pinned,
}

/// A server's request for changes to the map.
pub(super) struct Request {
    pub(super) server: ServerId,
    pub(super) incarnation: Incarnation,
    pub(super) number: Number,
    pub(super) version: Version,
    pub(super) is_full: bool,
    pub(super) changes: Vec<Change>,
    pub(super) loads: Vec<(SlotId, SlotLoad)>,
    pub(super) waits: Option<Vec<WaitReport>>,
}

impl Coordinator {
    /// Returns the ECS of a cluster that has no servers yet.
    ///
    /// # Panics
    /// If the ring cannot be divided into `settings.slot_count` slots.
    #[must_use]
    pub fn new(settings: Settings) -> Self {
        let map = Map::new(settings.slot_count, settings.replica_count);
        Self::with_map(settings, map)
    }

    /// Restores the ECS from a snapshot and the log entries after it.
    ///
    /// # Errors
    /// If a line cannot be parsed, or an entry is missing or breaks a rule; see [`Error`].
    ///
    /// # Panics
    /// If the ring cannot be divided into `settings.slot_count` slots.
    pub fn restore(
        settings: Settings,
        snapshot: Option<&str>,
        entries: impl Iterator<Item = Entry>,
    ) -> Result<Self, Error> {
        let map = journal::restore(&settings, snapshot, entries)?;
        Ok(Self::with_map(settings, map))
    }

    pub(super) fn with_map(settings: Settings, map: Map) -> Self {
        let ring_planner = RingPlanner::new(settings.slot_count, settings.token_count);
        let push_state = PushState { pushed_version: map.version(), next_server: ServerId(0) };
        let lost_copies = full_disks::possibly_lost_copies(&map);
        Self {
            settings,
            map,
            started_at: None,
            peers: Peers::default(),
            ring_planner,
            named_at: BTreeMap::new(),
            learner_backoff: BTreeMap::new(),
            complete_at: None,
            zones_compared_at: None,
            recovered_at: BTreeMap::new(),
            unvouched: SlotSet::default(),
            push_state,
            scaling: Scaling::default(),
            spawned: BTreeSet::new(),
            removed_when_full: BTreeSet::new(),
            lost_copies,
            receivers: BTreeMap::new(),
            storable_level: Level::OWN,
            level_max: None,
            closing: None,
            placement_refusal: None,
            write_origins: WriteOrigins::default(),
        }
    }

    /// Returns the snapshot of the map: two lines of text for [`Coordinator::restore`].
    #[must_use]
    pub fn snapshot(&self) -> String {
        journal::snapshot_of(&self.map)
    }

    /// Returns the current map.
    #[must_use]
    pub fn map(&self) -> &Map {
        &self.map
    }

    /// Returns the stored bytes of each slot, as its primary last reported them.
    #[must_use]
    pub fn loads(&self) -> &[u64] {
        self.ring_planner.loads()
    }

    /// Handles an event and appends the resulting actions. `now` must never decrease.
    pub fn step(&mut self, now: Time, event: Event, actions: &mut Vec<Action>) {
        self.started_at.get_or_insert(now);
        if self.map.is_outdated() {
            return self.step_outdated(now, event, actions);
        }
        let is_tick = event == Event::Tick;
        let version = self.map.version();
        let due = self.handle(now, event, actions);
        if is_tick
            || self.map.version() > version
            || matches!(due, Some(PendingReply::Registered { .. }))
        {
            self.follow_up(now, actions);
        }
        if is_tick {
            self.reopen_database(now, actions);
            self.forget_replaced(now, actions);
            self.follow_writes(now, actions);
            self.scale(now, actions);
        }
        self.send_reply(due, actions);
        self.push_map(actions);
    }

    /// Handles an event. Returns the reply to send once the step's remaining decisions are made.
    pub(super) fn handle(
        &mut self,
        now: Time,
        event: Event,
        actions: &mut Vec<Action>,
    ) -> Option<PendingReply> {
        match event {
            Event::Tick => None,
            Event::Connected(connection) => {
                self.peers.open(connection);
                None
            }
            Event::Level(connection, level) => {
                self.peers.state_level(connection, level);
                None
            }
            Event::Zone(connection, zone) => {
                self.peers.state_zone(connection, zone);
                None
            }
            Event::Names(connection, names) => {
                self.peers.state_names(connection, names);
                None
            }
            Event::Closed(connection) => {
                self.peers.close(connection);
                None
            }
            Event::Received(connection, message) => self.receive(now, connection, message, actions),
            Event::Command(ticket, command) => {
                Some(PendingReply::Command(ticket, self.command(now, command, actions)))
            }
            Event::Spread(ticket, room) => {
                Some(PendingReply::Command(ticket, self.spread(now, &room, actions)))
            }
            Event::Room(room) => {
                self.handle_full_disks(now, &room, actions);
                if let Some(known) = &mut self.scaling.room {
                    known.extend(room);
                }
                None
            }
            Event::Space(from, space) => {
                self.note_space(now, from, space.as_ref(), actions);
                None
            }
            Event::Recover(ticket, surviving, number) => {
                Some(PendingReply::Command(ticket, self.recover(now, &surviving, &number, actions)))
            }
        }
    }

    pub(super) fn receive(
        &mut self,
        now: Time,
        connection: ConnectionId,
        message: ToEcs,
        actions: &mut Vec<Action>,
    ) -> Option<PendingReply> {
        if !self.peers.is_open(connection)
            || self.reject_abandoned((connection, message.server()), actions)
        {
            return None;
        }
        if self.level_objection(connection).is_some() {
            self.close(connection, actions);
            return None;
        }
        self.take_message(now, connection, message, actions)
    }

    /// Handles a message from a server that has passed the admission checks.
    fn take_message(
        &mut self,
        now: Time,
        connection: ConnectionId,
        message: ToEcs,
        actions: &mut Vec<Action>,
    ) -> Option<PendingReply> {
        match message {
            ToEcs::Register {
                server,
                address,
                life,
                is_complete,
                is_standby,
                version,
                brings,
                pinned,
            } => {
                let said = Registration {
                    server,
                    address,
                    life,
                    is_complete,
                    is_standby,
                    version,
                    brings,
                    pinned,
                };
                self.register(now, connection, &said, actions)
            }
            ToEcs::UnanimousSuspects { server, incarnation, suspects } => {
                self.note_unanimous_suspects(connection, (server, incarnation), suspects);
                None
            }
            ToEcs::Counted { server, incarnation, version, key_count } => {
                if self.is_connection_of(server, connection) {
                    let count = Count { version, key_count };
                    self.note_count(now, (server, incarnation), count, actions);
                }
                None
            }
            ToEcs::Writes { server, counts } => {
                if self.is_connection_of(server, connection) {
                    self.note_writes(server, &counts);
                }
                None
            }
            ToEcs::Copying { server, slot, epoch } => {
                self.note_copy_progress(now, server, slot, epoch);
                None
            }
            ToEcs::Request {
                server,
                incarnation,
                number,
                version,
                is_full,
                changes,
                loads,
                waits,
            } => {
                let request = Request {
                    server,
                    incarnation,
                    number,
                    version,
                    is_full,
                    changes,
                    loads,
                    waits,
                };
                self.request(now, connection, &request, actions)
            }
        }
    }

    fn is_connection_of(&self, server: ServerId, connection: ConnectionId) -> bool {
        self.peers.get(server).is_some_and(|peer| peer.connection == Some(connection))
    }

    /// Applies the decision in `entry`, if any, and emits the action that logs it. Returns whether
    /// there was a decision.
    pub(super) fn commit(
        &mut self,
        now: Time,
        entry: Option<Entry>,
        actions: &mut Vec<Action>,
    ) -> bool {
        let Some(mut entry) = entry else { return false };
        for (id, slot) in &mut entry.delta.slots {
            let before = self.map.slot(*id);
            if slot.term > before.term {
                mark_changes::note_loss(before, slot, self.unvouched.contains(*id));
                self.unvouched.remove(*id);
            }
        }
        assert_eq!(check::broken_rule(&self.map, &entry.delta), None, "{}", entry.why);
        for (id, slot) in &entry.delta.slots {
            self.note_learner(now, *id, slot);
            self.note_lost_copies(*id, slot);
        }
        if entry.delta.ring.is_some() {
            self.note_ring(now);
        }
        let taken = self.map.apply(&entry.delta);
        assert_eq!(taken, Ok(()), "a decision always fits the map that it changes");
        actions.push(Action::Log(entry));
        true
    }

    /// Updates a slot's learner timer and backoff when a decision changes its learner.
    pub(super) fn note_learner(&mut self, now: Time, id: SlotId, next: &Slot) {
        let before = self.map.slot(id).learner;
        if before == next.learner {
            return;
        }
        self.named_at.remove(&id);
        if next.learner.is_some() {
            self.named_at.insert(id, now);
        }
        let Some((learner, _)) = before else { return };
        if next.is_member(learner) {
            self.learner_backoff.remove(&id);
            self.note_finished_copy(id, learner);
            if let Some(peer) = self.peers.get_mut(learner) {
                peer.strikes = 0;
            }
        }
    }

    /// Records that a server was heard from. If the server has two connections, closes the older
    /// one.
    pub(super) fn note_contact(
        &mut self,
        from: (ConnectionId, ServerId),
        version: Version,
        now: Time,
        actions: &mut Vec<Action>,
    ) {
        if let Some(replaced) = self.peers.note_contact(from, version, now) {
            self.close(replaced, actions);
        }
    }

    pub(super) fn close(&mut self, connection: ConnectionId, actions: &mut Vec<Action>) {
        self.peers.close(connection);
        actions.push(Action::Close(connection));
    }

    /// Returns a server's id, paired with its newest incarnation.
    pub(super) fn life(&self, server: ServerId) -> Option<Life> {
        self.map.known_servers().get(&server).map(|known| (server, known.incarnation))
    }
}
