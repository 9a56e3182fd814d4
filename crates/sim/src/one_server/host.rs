//! A host for one server's state machine. The test plays the peers and the coordinator.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cluster::{
    Action, Ask, Beacon, Bytes, Change, Config, Delta, Epoch, Event, FromEcs, Identity,
    Incarnation, Level, Link, Map, Message, Number, OpId, Record, Reply, Server, ServerId,
    ServerInfo, Session, Slot, SlotId, SlotMessage, Standing, Storage as _, Time, ToEcs, Version,
};

use super::fake::Fake;
use crate::hosts::disk::{Crash, Disk as _};

/// The server under test.
pub const ME: ServerId = ServerId(1);
/// A peer.
pub const B: ServerId = ServerId(2);
/// Another peer.
pub const C: ServerId = ServerId(3);

/// Returns the slot of that number.
pub fn slot(index: u16) -> SlotId {
    SlotId::new(index).unwrap()
}

/// Returns a record.
pub fn record(epoch: u32, counter: u64, key: &str, value_len: usize) -> Record {
    let value: Bytes = Arc::from(vec![b'v'; value_len]);
    let (lsn, key) = (Epoch(epoch).lsn(counter), Bytes::from(key.as_bytes()));
    Record { lsn, key, value: Some(value), expires_at_ms: None, request: None }
}

/// Returns an unconditional put.
pub fn put(value: &[u8]) -> Ask {
    Ask::Put { value: value.into(), expires_at_ms: None, condition: None, request: None }
}

/// Returns a slot of the map with this epoch, primary, replicas and learner.
pub fn held(
    epoch: u32,
    primary: ServerId,
    backups: &[ServerId],
    learner: Option<ServerId>,
) -> Slot {
    Slot {
        epoch: Epoch(epoch),
        term: Epoch(1),
        primary: Some((primary, Incarnation(1))),
        backups: backups.to_vec(),
        learner: learner.map(|id| (id, Incarnation(1))),
        ..Slot::default()
    }
}

/// The state machine with its storage and clock.
#[derive(Debug)]
pub struct Host {
    pub machine: Server,
    pub storage: Fake,
    pub now: Time,
    /// The state machine's actions since this list was last cleared.
    pub actions: Vec<Action>,
    /// Whether appended records are durable at once.
    pub syncs: bool,
    /// Whether maps are durable at once.
    pub keeps: bool,
    /// How far the peers' clocks are ahead.
    pub peers_ahead: Duration,
    /// The bytes that the peers' lease renewals allow for drains, if the peers' disks are full.
    pub peers_drain_len: Option<u64>,
    /// The copies whose transfer was unfinished at the last start.
    unfinished: Vec<cluster::UnfinishedCopy>,
    version: u64,
    epochs: u64,
    op: u64,
    /// Messages sent on each session.
    counts: BTreeMap<Link, u64>,
}

fn identity() -> Identity {
    Identity {
        server: ME,
        address: "a:1".to_owned(),
        life: 9,
        is_complete: true,
        is_standby: false,
        brings: cluster::Epoch(0),
        pinned: cluster::Pinned::NONE,
    }
}

impl Host {
    /// Starts a registered server, with these slots in its first map.
    pub fn with(config: Config, standing: Standing, slots: Vec<(SlotId, Slot)>) -> Self {
        Self::with_replicas(3, config, standing, slots)
    }

    /// Starts a registered server in a cluster that keeps `count` copies.
    pub fn with_replicas(
        count: usize,
        config: Config,
        standing: Standing,
        slots: Vec<(SlotId, Slot)>,
    ) -> Self {
        let storage = Fake::default();
        let machine = Server::new(config, identity(), Map::new(4, count), &storage);
        let now = Time(1_000_000_000_000);
        let actions = Vec::new();
        let (version, epochs, op, counts) = (0, 0, 0, BTreeMap::new());
        let mut host = Self {
            machine,
            storage,
            now,
            actions,
            syncs: true,
            keeps: true,
            peers_ahead: Duration::from_secs(100),
            peers_drain_len: None,
            unfinished: Vec::new(),
            version,
            epochs,
            op,
            counts,
        };
        host.step(Event::EcsConnected);
        let servers = [ME, B, C].map(|id| (id, info(id, standing, 1)));
        let delta = host.delta(servers.to_vec(), slots);
        let incarnation = Incarnation(1);
        let min_copies = None;
        let registered = FromEcs::Registered { life: 9, incarnation, delta, min_copies };
        host.step(Event::FromEcs(registered));
        host
    }

    /// Restarts the server on its storage and its map, with default settings.
    pub fn restart(&mut self) {
        let version = self.machine.map().version();
        self.restart_with(Delta {
            from: version,
            to: version,
            level: Level::OWN,
            ..Delta::default()
        });
    }

    /// Restarts the server as if from an old snapshot of its disk. The ECS answers its registration
    /// with these slots.
    pub fn restart_as_image(&mut self, slots: Vec<(SlotId, Slot)>) {
        let position = self.storage.appended();
        self.storage.inner.synced(position);
        self.storage.inner.crash(Crash::Kill);
        let delta = self.delta(vec![], slots);
        self.restart_with(delta);
    }

    /// Restarts the server on a folder left by a release with a lower format level. The ECS has
    /// since raised the level, and answers the registration with these slots.
    pub fn restart_after_upgrade(&mut self, from: Level, slots: Vec<(SlotId, Slot)>) {
        let present = self.machine.map();
        let mut map = Map::new(present.slot_count(), present.replica_count());
        map.apply(&Delta { level: from, ..present.since(Version(0)) }).unwrap();
        // List one server again, because a new version of the map must change something.
        let listed = vec![(C, map.known_servers()[&C].clone())];
        let delta = self.delta(listed, slots);
        self.restart_on(map, delta);
    }

    fn restart_with(&mut self, delta: Delta) {
        self.restart_on(self.machine.map().clone(), delta);
    }

    fn restart_on(&mut self, map: Map, delta: Delta) {
        self.machine = Server::new(Config::default(), identity(), map, &self.storage);
        self.unfinished = self.machine.recall_unfinished(&self.unfinished);
        self.actions.clear();
        self.step(Event::EcsConnected);
        let registered =
            FromEcs::Registered { life: 9, incarnation: Incarnation(1), delta, min_copies: None };
        self.step(Event::FromEcs(registered));
    }

    /// Starts a server on the ring, with default settings.
    pub fn new(slots: Vec<(SlotId, Slot)>) -> Self {
        Self::with(Config::default(), Standing::Serving, slots)
    }

    /// Starts one of `server_count` servers. It is its slot's only holder, so that it has nothing
    /// to request from the coordinator.
    pub fn among(server_count: usize) -> Self {
        let mut host = Self::new(vec![(slot(0), held(1, ME, &[], None))]);
        let others = (4..=server_count).map(|id| ServerId(id as u128));
        let standby = others.map(|id| (id, info(id, Standing::Standby, 1)));
        host.change(standby.collect(), vec![]);
        host
    }

    fn delta(&mut self, servers: Vec<(ServerId, ServerInfo)>, slots: Vec<(SlotId, Slot)>) -> Delta {
        let from = Version(self.version);
        self.version += 1;
        let to = Version(self.version);
        let servers = servers.into_iter().map(|(id, s)| (id, ServerInfo { changed: to, ..s }));
        let slots = slots.into_iter().map(|(id, s)| (id, Slot { changed: to, ..s }));
        Delta {
            from,
            to,
            servers: servers.collect(),
            slots: slots.collect(),
            level: Level::OWN,
            ..Delta::default()
        }
    }

    /// Delivers a change of the map from the coordinator.
    pub fn change(&mut self, servers: Vec<(ServerId, ServerInfo)>, slots: Vec<(SlotId, Slot)>) {
        let delta = self.delta(servers, slots);
        self.step(Event::FromEcs(FromEcs::Push(delta)));
    }

    /// Delivers a change of slots from the coordinator, which also says that a write needs two
    /// copies.
    pub fn change_needing_two_copies(&mut self, slots: Vec<(SlotId, Slot)>) {
        let delta = Delta { needs_two_copies: true, ..self.delta(vec![], slots) };
        self.step(Event::FromEcs(FromEcs::Push(delta)));
    }

    /// Delivers the databases' new placements from the coordinator.
    pub fn change_placements(&mut self, placements: cluster::Placements) {
        let delta = self.delta(vec![], vec![]);
        self.step(Event::FromEcs(FromEcs::Push(Delta {
            placements: Some((delta.to, placements)),
            ..delta
        })));
    }

    /// Delivers a new ring from the coordinator, with the slots that changed with it.
    pub fn change_ring(&mut self, ring: hashring::Ring, slots: Vec<(SlotId, Slot)>) {
        let delta = self.delta(vec![], slots);
        let ring = Some((delta.to, ring));
        self.step(Event::FromEcs(FromEcs::Push(Delta { ring, ..delta })));
    }

    /// Makes the peer acknowledge all messages of a session.
    pub fn ack(&mut self, link: Link) {
        self.ack_upto(link, u64::MAX);
    }

    /// Makes the peer acknowledge a session's messages up to `upto`.
    pub fn ack_upto(&mut self, link: Link, upto: u64) {
        let upto = upto.min(self.count(link));
        self.step(Event::Received(link, Message::Ack { upto }));
    }

    /// Returns how many messages were sent on a session.
    pub fn count(&self, link: Link) -> u64 {
        self.counts.get(&link).copied().unwrap_or(0)
    }

    /// Returns the id of the latest client operation.
    pub fn last_op(&self) -> OpId {
        OpId(self.op)
    }

    /// Returns the reply to the latest client operation.
    pub fn last_reply(&self) -> Option<Reply> {
        self.reply(OpId(self.op))
    }

    /// Makes the coordinator answer all requests so far.
    pub fn settle(&mut self) {
        let numbers = self.actions.iter().filter_map(|action| match action {
            Action::ToEcs(ToEcs::Request { number, .. }) => Some(*number),
            _ => None,
        });
        let Some(number) = numbers.max() else { return };
        self.answer(number, None);
    }

    /// Makes the coordinator answer a request, and state its `--min-copies`.
    pub fn answer(&mut self, number: Number, min_copies: Option<usize>) {
        let version = self.machine.map().version();
        let delta = Delta { from: version, to: version, level: Level::OWN, ..Delta::default() };
        self.step(Event::FromEcs(FromEcs::Answer { number, delta, min_copies }));
    }

    /// Steps the state machine. Maps become durable at once if `keeps` is set, and appended records
    /// if `syncs` is set.
    pub fn step(&mut self, event: Event) {
        let mut events = vec![event];
        while let Some(event) = events.pop() {
            let mut actions = Vec::new();
            let before = self.storage.appended();
            self.machine.step(self.now, event, &mut self.storage, &mut actions);
            for action in &actions {
                if let Action::PersistMap(delta) = action
                    && self.keeps
                {
                    events.push(Event::MapPersisted(delta.to));
                }
            }
            if self.syncs && self.storage.appended() > before {
                events.push(Event::Durable(self.storage.appended()));
            }
            for action in &actions {
                if let Action::Send(link, _) = action {
                    *self.counts.entry(*link).or_default() += 1;
                }
            }
            self.actions.extend(actions);
        }
    }

    /// Lets time pass, with ticks.
    pub fn wait(&mut self, time: Duration) {
        let end = self.now + time;
        while self.now < end {
            self.now = self.now + Duration::from_millis(10);
            self.step(Event::Tick);
        }
    }

    /// Delivers a message from the coordinator that changes nothing.
    pub fn hear_ecs(&mut self) {
        let (from, to) = (Version(self.version), Version(self.version));
        let delta = Delta { from, to, ..Delta::default() };
        self.step(Event::FromEcs(FromEcs::Push(delta)));
    }

    /// Opens a peer's own session, on which the peer speaks as a primary.
    pub fn greet(&mut self, peer: ServerId) -> Link {
        self.epochs += 1;
        let session = Session { incarnation: Incarnation(1), number: self.epochs };
        let link = Link::In(peer, session);
        let version = Version(self.version);
        self.step(Event::Received(link, Message::Hello { session, version }));
        link
    }

    /// Opens the connections that the state machine has requested.
    pub fn connect_all(&mut self) {
        for action in std::mem::take(&mut self.actions) {
            if let Action::Connect { link, .. } = action {
                self.step(Event::Connected(link));
            } else {
                self.actions.push(action);
            }
        }
    }

    /// Returns the server's outgoing session with a peer.
    pub fn out(&self, peer: ServerId) -> Link {
        let links = self.actions.iter().rev().filter_map(|action| match action {
            Action::Send(link @ Link::Out(id, _), _) if *id == peer => Some(*link),
            _ => None,
        });
        links.into_iter().next().expect("no message to the peer")
    }

    /// Delivers a message about slot 0 in an epoch.
    pub fn tell(&mut self, link: Link, epoch: u32, body: SlotMessage) {
        let epoch = Epoch(epoch);
        self.step(Event::Received(link, Message::Slot { slot: slot(0), epoch, body }));
    }

    /// Delivers a lease renewal that does not echo a message of this server.
    pub fn beacon(&mut self, link: Link) {
        self.beacon_with(link, None, &[]);
    }

    /// Delivers a lease renewal from a peer that has just heard from this server, and grants it
    /// leases.
    pub fn echo(&mut self, link: Link) {
        self.echo_with_leases(link, &[]);
    }

    /// Delivers a lease renewal like `echo`, from a peer that has primary leases of `holders`.
    pub fn echo_with_leases(&mut self, link: Link, holders: &[ServerId]) {
        self.beacon_with(link, Some((Incarnation(1), self.now)), holders);
    }

    fn beacon_with(&mut self, link: Link, echo: Option<(Incarnation, Time)>, holders: &[ServerId]) {
        let leases = holders.iter().map(|id| (*id, Version(self.version)));
        let beacon = Beacon {
            sent_at: self.now + self.peers_ahead,
            echo,
            is_grant: true,
            is_read_grant: true,
            version: Version(self.version),
            leases: leases.collect(),
            is_full: self.peers_drain_len.is_some(),
            drain_len: self.peers_drain_len,
        };
        self.step(Event::Received(link, Message::Beacon(beacon)));
    }

    /// Sends a client's request for slot 0. Returns the reply, if there is one at once.
    pub fn ask(&mut self, key: &str, ask: Ask) -> Option<Reply> {
        let op = self.send(slot(0), key.as_bytes(), ask);
        self.reply(op)
    }

    /// Sends a client's request for any slot.
    pub fn send(&mut self, slot: SlotId, key: &[u8], ask: Ask) -> OpId {
        self.op += 1;
        self.step(Event::Client { op: OpId(self.op), slot, key: key.into(), ask });
        OpId(self.op)
    }

    /// Returns the reply to an operation.
    pub fn reply(&self, op: OpId) -> Option<Reply> {
        self.actions.iter().find_map(|action| match action {
            Action::Reply(to, reply) if *to == op => Some(reply.clone()),
            _ => None,
        })
    }

    /// Returns the messages about slots that were sent on any connection, and forgets all actions.
    pub fn sent(&mut self) -> Vec<SlotMessage> {
        let sent =
            std::mem::take(&mut self.actions).into_iter().filter_map(|action| match action {
                Action::Send(_, Message::Slot { body, .. }) => Some(body),
                _ => None,
            });
        sent.collect()
    }

    /// Returns how many requests were sent to the coordinator, including those without changes.
    pub fn signs(&self) -> usize {
        let is_sign = |action: &&Action| matches!(action, Action::ToEcs(ToEcs::Request { .. }));
        self.actions.iter().filter(is_sign).count()
    }

    /// Returns the changes that the server has requested from the coordinator.
    pub fn asked(&self) -> Vec<Change> {
        let asked = self.actions.iter().filter_map(|action| match action {
            Action::ToEcs(ToEcs::Request { changes, .. }) => Some(changes.clone()),
            _ => None,
        });
        asked.flatten().collect()
    }
}

/// Returns a server's entry for the map.
pub fn info(id: ServerId, standing: Standing, incarnation: u64) -> ServerInfo {
    ServerInfo {
        address: format!("a:{}", id.0),
        zone: None,
        names: cluster::Names::default(),
        incarnation: Incarnation(incarnation),
        life: if id == ME { 9 } else { incarnation },
        standing,
        is_stopping: false,
        changed: Version(0),
    }
}
