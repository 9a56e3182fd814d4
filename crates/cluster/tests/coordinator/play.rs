//! The harness of the coordinator's tests: a coordinator, its log, and fake servers that hold maps
//! and send messages, all in one thread.
//!
//! A message from the coordinator waits in its connection until the test delivers it.
//! [`Play::check_entry`] checks every step, and each delivered map is compared with the
//! coordinator's map of that version.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use cluster::coordinator::{
    Action, Answer, Command, ConnectionId, Coordinator, Entry, Event, Settings, SurvivingCopies,
    Ticket,
};
use cluster::{
    Change, Delta, Epoch, FromEcs, Incarnation, Level, Map, Marks, Number, ServerId, SlotId,
    SlotLoad, Time, ToEcs, Version,
};

/// A fake server, which holds a map and sends the messages that the test tells it to.
#[derive(Clone, Debug)]
pub struct Actor {
    pub life: u64,
    pub incarnation: Incarnation,
    pub number: Number,
    pub is_complete: bool,
    pub is_standby: bool,
    /// The highest epoch in the data that the server brings from elsewhere.
    pub brings: Epoch,
    pub pinned: cluster::Pinned,
    pub connection: Option<ConnectionId>,
    pub map: Map,
    pub is_superseded: bool,
    /// The number of the newest request that the coordinator has answered.
    pub answered: Number,
    /// The slots whose unfinished copies the server was told to drop.
    pub dropped: Vec<SlotId>,
}

pub struct Play {
    /// The format levels of the servers that state a level other than this version's.
    pub levels: BTreeMap<ServerId, Level>,
    /// The zones that servers state.
    pub zones: BTreeMap<ServerId, cluster::Zone>,
    /// The hosts of servers that are not at 127.0.0.1.
    pub hosts: BTreeMap<ServerId, String>,
    /// The addresses of servers that do not use the default, in which the port is the server's
    /// number.
    pub addresses: BTreeMap<ServerId, String>,
    /// The host names and ports of the servers that advertise one.
    pub advertised: BTreeMap<ServerId, &'static str>,
    pub machine: Coordinator,
    pub settings: Settings,
    pub now: Time,
    pub log: Vec<Entry>,
    /// The map at each version.
    pub maps: Vec<Map>,
    pub actors: BTreeMap<ServerId, Actor>,
    pub answers: Vec<Answer>,
    pub notes: Vec<String>,
    /// Servers whose disks are full, and refuse puts.
    pub full: Vec<ServerId>,
    pub closed: Vec<ConnectionId>,
    /// How many messages the coordinator's latest step sent.
    pub sent_count: usize,
    inboxes: BTreeMap<ConnectionId, (ServerId, VecDeque<FromEcs>)>,
    next_connection: u64,
    next_life: u64,
    /// The seed of a random history, which is printed if a check fails.
    pub seed: Option<u64>,
}

impl Drop for Play {
    fn drop(&mut self) {
        if let (true, Some(seed)) = (std::thread::panicking(), self.seed) {
            println!(
                "replay: RINGCASK_SEED={seed} cargo test -p cluster --test coordinator random"
            );
        }
    }
}

/// Settings of a small cluster.
pub fn small() -> Settings {
    Settings { slot_count: 16, token_count: 2, learner_count_max: 4, ..Settings::default() }
}

pub fn id(name: u128) -> ServerId {
    ServerId(name)
}

pub fn slot(index: u16) -> SlotId {
    SlotId::new(index).unwrap()
}

pub fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}

fn delta_of(message: &FromEcs) -> Option<&Delta> {
    match message {
        FromEcs::Registered { delta, .. }
        | FromEcs::Answer { delta, .. }
        | FromEcs::Push(delta) => Some(delta),
        FromEcs::Superseded | FromEcs::RejoinGrace(_) | FromEcs::DropUnfinished(_) => None,
    }
}

impl Play {
    pub fn new(settings: Settings) -> Self {
        let machine = Coordinator::new(settings.clone());
        Self {
            maps: vec![machine.map().clone()],
            machine,
            settings,
            now: Time(1),
            log: Vec::new(),
            actors: BTreeMap::new(),
            answers: Vec::new(),
            notes: Vec::new(),
            full: Vec::new(),
            closed: Vec::new(),
            sent_count: 0,
            inboxes: BTreeMap::new(),
            next_connection: 0,
            next_life: 0,
            seed: None,
            levels: BTreeMap::new(),
            zones: BTreeMap::new(),
            hosts: BTreeMap::new(),
            addresses: BTreeMap::new(),
            advertised: BTreeMap::new(),
        }
    }

    /// Begins from a snapshot of version 1, in which these servers are registered.
    pub fn from_snapshot(settings: Settings, snapshot: &str, names: &[u128]) -> Self {
        let mut play = Self::new(settings.clone());
        let entries = std::iter::empty();
        play.machine = Coordinator::restore(settings, Some(snapshot), entries).unwrap();
        play.maps.push(play.machine.map().clone());
        for name in names {
            let known = &play.machine.map().known_servers()[&id(*name)];
            let (life, incarnation) = (known.life, known.incarnation);
            let actor = Actor { incarnation, ..play.actor_of(id(*name), life, true, false) };
            play.actors.insert(id(*name), actor);
            play.register(id(*name));
        }
        play.deliver_all();
        play.next_life = 100;
        play
    }

    /// Starts servers that have complete copies and are not on standby, and lets the cluster
    /// settle.
    pub fn with_servers(names: &[u128]) -> Self {
        Self::with_settings(small(), names)
    }

    /// Like `with_servers`, with these settings.
    pub fn with_settings(settings: Settings, names: &[u128]) -> Self {
        let mut play = Self::new(settings);
        for name in names {
            play.start(id(*name));
        }
        play.settle();
        play
    }

    pub fn map(&self) -> &Map {
        self.machine.map()
    }

    pub fn actor(&self, server: ServerId) -> &Actor {
        &self.actors[&server]
    }

    /// Steps the coordinator once, and checks and queues its actions.
    pub fn step(&mut self, event: Event) {
        let is_forced =
            matches!(event, Event::Command(_, Command::ForceComplete(_)) | Event::Recover(..));
        let mut actions = Vec::new();
        self.sent_count = 0;
        self.machine.step(self.now, event, &mut actions);
        for action in actions {
            match action {
                Action::Log(entry) => self.check_entry(entry, is_forced),
                Action::Send(connection, message) => self.check_send(connection, message),
                Action::Close(connection) => self.close(connection),
                Action::Answer(_, answer) => self.answers.push(answer),
                Action::Note(note) => self.notes.push(note),
            }
        }
        assert_eq!(self.maps.last(), Some(self.machine.map()), "all that is in force is logged");
    }

    fn check_entry(&mut self, entry: Entry, is_forced: bool) {
        let before = self.maps.last().unwrap().clone();
        assert_eq!(entry.delta.from, before.version());
        assert_eq!(entry.delta.to, before.version().next(), "one version for each decision");
        assert_eq!(Entry::from_line(&entry.to_line()).unwrap(), entry);
        assert!(!entry.to_line().contains('\n') && !entry.why.is_empty());
        let mut after = before.clone();
        after.apply(&entry.delta).unwrap();
        for (id, now) in after.slots() {
            check_slot(&before, &after, id, is_forced);
            assert_eq!(now != before.slot(id), now.changed == entry.delta.to);
        }
        self.maps.push(after);
        self.log.push(entry);
    }

    /// Checks that a sent map is already durable, and queues the message for delivery.
    fn check_send(&mut self, connection: ConnectionId, message: FromEcs) {
        self.sent_count += 1;
        if let Some(delta) = delta_of(&message) {
            assert!(delta.to <= self.maps.last().unwrap().version(), "told before it is durable");
        }
        if let Some((_, inbox)) = self.inboxes.get_mut(&connection) {
            inbox.push_back(message);
        }
    }

    fn close(&mut self, connection: ConnectionId) {
        self.closed.push(connection);
        if let Some((server, _)) = self.inboxes.get(&connection) {
            let server = *server;
            self.deliver(connection, usize::MAX);
            self.inboxes.remove(&connection);
            let actor = self.actors.get_mut(&server).unwrap();
            actor.connection = actor.connection.filter(|open| *open != connection);
        }
    }

    /// Delivers up to `count` messages of a connection.
    pub fn deliver(&mut self, connection: ConnectionId, count: usize) {
        for _ in 0..count {
            let Some((server, inbox)) = self.inboxes.get_mut(&connection) else { return };
            let (server, Some(message)) = (*server, inbox.pop_front()) else { return };
            let actor = self.actors.get_mut(&server).unwrap();
            if actor.connection == Some(connection) {
                hear(actor, &self.maps, message);
            }
        }
    }

    pub fn deliver_all(&mut self) {
        let connections: Vec<_> = self.inboxes.keys().copied().collect();
        connections.into_iter().for_each(|connection| self.deliver(connection, usize::MAX));
    }

    /// Starts a new incarnation of a server.
    pub fn start(&mut self, server: ServerId) {
        self.start_as(server, true, false);
    }

    pub fn start_as(&mut self, server: ServerId, is_complete: bool, is_standby: bool) {
        self.cut(server);
        self.next_life += 1;
        let actor = self.actor_of(server, self.next_life, is_complete, is_standby);
        self.actors.insert(server, actor);
        self.register(server);
        self.deliver_all();
    }

    /// Starts an incarnation of a server that has no map, and brings existing records up to the
    /// epoch `brings`.
    pub fn start_with_data(&mut self, server: ServerId, brings: Epoch) {
        self.start_with_pinned_data(server, brings, cluster::Pinned::NONE);
    }

    /// Like `start_with_data`, with records of pinned databases.
    pub fn start_with_pinned_data(
        &mut self,
        server: ServerId,
        brings: Epoch,
        pinned: cluster::Pinned,
    ) {
        self.cut(server);
        self.next_life += 1;
        self.actors.remove(&server);
        let actor = Actor { brings, pinned, ..self.actor_of(server, self.next_life, true, false) };
        self.actors.insert(server, actor);
        self.register(server);
        self.deliver_all();
    }

    /// Returns a new incarnation of a server, with the map of its previous incarnation.
    fn actor_of(&self, server: ServerId, life: u64, is_complete: bool, is_standby: bool) -> Actor {
        let map = self.actors.get(&server).map(|actor| actor.map.clone());
        let (slot_count, replica_count) = (self.settings.slot_count, self.settings.replica_count);
        Actor {
            life,
            incarnation: Incarnation(0),
            number: Number(0),
            is_complete,
            is_standby,
            brings: Epoch(0),
            pinned: cluster::Pinned::NONE,
            connection: None,
            map: map.unwrap_or_else(|| Map::new(slot_count, replica_count)),
            is_superseded: false,
            answered: Number(0),
            dropped: Vec::new(),
        }
    }

    /// Makes every primary report how many bytes each of its slots stores.
    pub fn report_loads(&mut self, bytes: impl Fn(SlotId) -> u64) {
        self.tell(|slot| SlotLoad::of_len(bytes(slot)));
    }

    /// Makes every primary report the load of each of its slots.
    pub fn tell(&mut self, load: impl Fn(SlotId) -> SlotLoad) {
        for server in self.actors.keys().copied().collect::<Vec<_>>() {
            let Some(connection) = self.actor(server).connection else { continue };
            let led = self.map().slots().filter(|(_, slot)| slot.primary_id() == Some(server));
            let loads = led.map(|(id, _)| (id, load(id))).collect();
            self.report_as(server, connection, loads);
            self.deliver_all();
        }
    }

    /// Makes a server report these loads, whether or not it leads the slots.
    pub fn report_as(
        &mut self,
        server: ServerId,
        connection: ConnectionId,
        told: Vec<(SlotId, SlotLoad)>,
    ) {
        let mut request = self.request(server, Vec::new());
        if let ToEcs::Request { loads, .. } = &mut request {
            *loads = told;
        }
        self.step(Event::Received(connection, request));
    }

    /// Makes a server report that every peer suspects `suspects`.
    pub fn doubt(&mut self, server: ServerId, suspects: &[ServerId]) {
        let actor = self.actor(server);
        let (connection, incarnation) = (actor.connection.unwrap(), actor.incarnation);
        let suspects = suspects.iter().copied().collect();
        self.step(Event::Received(
            connection,
            ToEcs::UnanimousSuspects { server, incarnation, suspects },
        ));
        assert_eq!(self.sent_count, 0, "it wants no answer");
    }

    /// Opens a new connection for a server. The previous connection closes without the coordinator
    /// noticing.
    pub fn connect(&mut self, server: ServerId) -> ConnectionId {
        self.next_connection += 1;
        let connection = ConnectionId(self.next_connection);
        let actor = self.actors.get_mut(&server).unwrap();
        if let Some(old) = actor.connection.replace(connection) {
            self.inboxes.remove(&old);
        }
        self.inboxes.insert(connection, (server, VecDeque::new()));
        self.step(Event::Connected(connection));
        let level = self.levels.get(&server).copied().unwrap_or(Level::OWN);
        self.step(Event::Level(connection, level));
        if let Some(zone) = self.zones.get(&server) {
            self.step(Event::Zone(connection, zone.clone()));
        }
        connection
    }

    pub fn registration(&self, server: ServerId) -> ToEcs {
        let actor = self.actor(server);
        let host = self.hosts.get(&server).map_or("127.0.0.1", |it| it);
        let usual_address = format!("{host}:{}", server.0);
        ToEcs::Register {
            server,
            address: self.addresses.get(&server).cloned().unwrap_or(usual_address),
            life: actor.life,
            is_complete: actor.is_complete,
            is_standby: actor.is_standby,
            version: actor.map.version(),
            brings: actor.brings,
            pinned: actor.pinned,
        }
    }

    pub fn register(&mut self, server: ServerId) {
        let connection = self.connect(server);
        if let Some(name) = self.advertised.get(&server) {
            let names = cluster::Names { own: name.parse().ok(), for_redis: None };
            self.step(Event::Names(connection, names));
        }
        let said = self.registration(server);
        self.step(Event::Received(connection, said));
    }

    /// Ends the server's connection, and drops the messages in flight on it.
    pub fn cut(&mut self, server: ServerId) {
        let Some(actor) = self.actors.get_mut(&server) else { return };
        if let Some(connection) = actor.connection.take() {
            self.inboxes.remove(&connection);
            self.step(Event::Closed(connection));
        }
    }

    /// Builds the request that the server would send now.
    pub fn request(&mut self, server: ServerId, changes: Vec<Change>) -> ToEcs {
        let actor = self.actors.get_mut(&server).unwrap();
        actor.number = actor.number.next();
        let (incarnation, number) = (actor.incarnation, actor.number);
        let version = actor.map.version();
        let is_full = self.full.contains(&server);
        ToEcs::Request {
            server,
            incarnation,
            number,
            version,
            is_full,
            changes,
            loads: Vec::new(),
            waits: None,
        }
    }

    /// Sends a request if the server has a connection, and delivers the answers.
    pub fn ask(&mut self, server: ServerId, changes: Vec<Change>) {
        let Some(connection) = self.actor(server).connection else { return };
        let request = self.request(server, changes);
        self.step(Event::Received(connection, request));
        self.deliver_all();
    }

    /// Makes the other members of the absent server's slots ask for its removal, as real servers do
    /// after the failure timeout.
    pub fn remove_absent(&mut self, absent: ServerId) {
        let mut changes: BTreeMap<ServerId, Vec<Change>> = BTreeMap::new();
        for (slot, listed) in self.map().slots().filter(|(_, it)| it.is_member(absent)) {
            let Some(asker) = listed.members().find(|member| *member != absent) else { continue };
            let epoch = listed.epoch;
            changes.entry(asker).or_default().push(match listed.primary_id() == Some(absent) {
                true => Change::Depose { slot, epoch },
                false => Change::Remove { slot, epoch, member: absent },
            });
        }
        changes.into_iter().for_each(|(asker, changes)| self.ask(asker, changes));
        self.deliver_all();
    }

    pub fn command(&mut self, command: Command) -> Answer {
        self.step(Event::Command(Ticket(7), command));
        self.deliver_all();
        self.answers.pop().unwrap()
    }

    /// Recovers slots as an operator would, and returns the answer.
    pub fn recover(&mut self, remains: SurvivingCopies, number: String) -> Answer {
        self.step(Event::Recover(Ticket(7), remains, number));
        self.deliver_all();
        self.answers.pop().unwrap()
    }

    /// Lets time pass while every connected server sends keep-alives.
    pub fn wait(&mut self, time: Duration) {
        let end = self.now + time;
        while self.now < end {
            self.now = self.now + ms(100);
            let servers: Vec<_> = self.actors.keys().copied().collect();
            servers.into_iter().for_each(|server| self.ask(server, Vec::new()));
            self.step(Event::Tick);
            self.deliver_all();
        }
    }

    /// Returns the changes that a server would request as the primary of its slots, to move them
    /// towards their ideal members.
    pub fn wishes(&self, server: ServerId) -> Vec<Change> {
        let actor = self.actor(server);
        let map = &actor.map;
        let mine = Some((server, actor.incarnation));
        let wish = |(slot, at): (SlotId, &cluster::Slot)| {
            let (epoch, ideal) = (at.epoch, map.ideal(slot));
            if let Some(learner) = at.learner {
                return Some(Change::Promote { slot, epoch, learner });
            }
            if !ideal.iter().all(|member| at.is_member(*member)) {
                return None;
            }
            if ideal[0] != server {
                return Some(Change::HandOver { slot, epoch, to: ideal[0] });
            }
            let surplus = at.members().find(|member| !ideal.contains(member));
            surplus.map(|member| Change::Remove { slot, epoch, member })
        };
        map.slots().filter(|(_, at)| at.primary == mine).filter_map(wish).collect()
    }

    /// Makes all primaries request their changes, until the map stops changing.
    pub fn settle(&mut self) {
        for _ in 0..2000 {
            let version = self.map().version();
            for server in self.actors.keys().copied().collect::<Vec<_>>() {
                let wishes = self.wishes(server);
                if !wishes.is_empty() {
                    self.ask(server, wishes);
                }
            }
            self.wait(ms(100));
            if self.map().version() == version {
                return;
            }
        }
        panic!("no end of changes: {:?}", self.machine.moves());
    }

    /// Restarts the ECS from what it has on disk.
    pub fn restart_ecs(&mut self, cut: Version) {
        let kept = self.restored(cut);
        assert_eq!(kept.map(), self.machine.map());
        self.machine = kept;
        self.inboxes.clear();
        self.actors.values_mut().for_each(|actor| actor.connection = None);
    }

    /// Stops all processes, and starts the ECS on the log that a release with format level `from`
    /// has left.
    pub fn restart_after_upgrade(&mut self, from: Level) {
        self.maps.truncate(1);
        for entry in &mut self.log {
            let delta = &mut entry.delta;
            delta.level = from;
            delta.needs_two_copies = false;
            if from < Level(7) {
                delta.slots.iter_mut().for_each(|(_, slot)| slot.marks = Marks::NONE);
            }
            if from < Level(3) {
                delta.ring = delta.ring.take().map(|(at, ring)| (at, ring.with_zones(None)));
            }
            let mut map = self.maps.last().unwrap().clone();
            map.apply(delta).unwrap();
            self.maps.push(map);
        }
        self.machine = self.restored(Version(0));
        self.inboxes.clear();
        for actor in self.actors.values_mut() {
            actor.connection = None;
            actor.map = self.maps[usize::try_from(actor.map.version().0).unwrap()].clone();
        }
    }

    /// Lets time pass while every connected server without an incarnation repeats its registration.
    pub fn repeat_registrations(&mut self, time: Duration) {
        let end = self.now + time;
        while self.now < end {
            self.now = self.now + ms(100);
            for (server, actor) in self.actors.clone() {
                match actor.connection {
                    Some(connection) if actor.incarnation == Incarnation(0) => {
                        self.step(Event::Received(connection, self.registration(server)));
                    }
                    _ => self.ask(server, Vec::new()),
                }
            }
            self.step(Event::Tick);
            self.deliver_all();
        }
    }

    /// Returns the coordinator that is restored from a snapshot at `cut` and the entries after it.
    pub fn restored(&self, cut: Version) -> Coordinator {
        let settings = || self.settings.clone();
        let cut = usize::try_from(cut.0).unwrap();
        let (old, new) = self.log.split_at(cut);
        let before = Coordinator::restore(settings(), None, old.iter().cloned()).unwrap();
        assert_eq!(before.map(), &self.maps[cut]);
        let snapshot = before.snapshot();
        Coordinator::restore(settings(), Some(&snapshot), new.iter().cloned()).unwrap()
    }
}

/// Delivers a message to a server. Asserts that the server finds no gap, and that its map equals
/// the coordinator's map of that version.
fn hear(actor: &mut Actor, maps: &[Map], message: FromEcs) {
    if let Some(delta) = delta_of(&message) {
        actor.map.apply(delta).expect("no gap");
        assert_eq!(actor.map, maps[usize::try_from(actor.map.version().0).unwrap()]);
    }
    match message {
        FromEcs::Registered { life, incarnation, .. } => {
            if life == actor.life {
                actor.incarnation = incarnation;
            }
        }
        FromEcs::Answer { number, .. } => actor.answered = number,
        FromEcs::Push(_) => {}
        FromEcs::Superseded => actor.is_superseded = true,
        FromEcs::RejoinGrace(_) => {}
        FromEcs::DropUnfinished(slots) => {
            for (slot, epoch) in slots {
                assert_eq!(actor.map.slot(slot).epoch, epoch, "the map comes first");
                actor.dropped.push(slot);
            }
        }
    }
}

/// Checks the invariants of a slot from one version to the next.
fn check_slot(before: &Map, after: &Map, id: SlotId, is_forced: bool) {
    let (old, new) = (before.slot(id), after.slot(id));
    if old == new {
        return;
    }
    let may_leap = is_forced || old.epoch == Epoch(0);
    let is_next = new.epoch == old.epoch.next() || may_leap && new.epoch > old.epoch;
    assert!(is_next && new.term <= new.epoch && new.term >= old.term);
    let mut holders: Vec<_> = new.holders().collect();
    let count = holders.len();
    holders.sort();
    holders.dedup();
    assert_eq!(holders.len(), count, "one place for each server: {new:?}");
    for holder in holders {
        assert!(after.known_servers().contains_key(&holder));
    }
    if new.primary != old.primary && new.primary.is_some() {
        assert_eq!(new.term, new.epoch, "R19");
    }
    if new.primary == old.primary {
        assert_eq!(new.term, old.term);
    }
    for backup in &new.backups {
        let was_learner = old.learner_id() == Some(*backup);
        let is_new = old.epoch == Epoch(0) || is_forced;
        assert!(
            old.is_member(*backup) || was_learner || is_new,
            "backups were members or learners"
        );
    }
    if let Some(primary) = new.primary_id() {
        let is_ahead =
            |it: &cluster::Mark| it.state == cluster::CopyState::Ahead || it.offers_tail();
        let was_ahead = old.marks.of(primary).is_some_and(is_ahead);
        let is_allowed = old.is_member(primary) || was_ahead || old.epoch == Epoch(0) || is_forced;
        assert!(is_allowed, "R17: {old:?} -> {new:?}");
        assert_eq!(new.primary.unwrap().1, after.known_servers()[&primary].incarnation);
    } else {
        assert!(new.backups.is_empty() && new.learner.is_none() && !new.former.is_empty());
    }
}
