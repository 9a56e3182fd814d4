//! Runs many real gossip state machines in one thread and in virtual time, from one seed.
//!
//! ```text
//!   machine ──Send──▶ its real text line ──loss, delay, cut?──▶ read from the line ──▶ machine
//!           ──Pull──▶ `pull` ──▶ the other's map ──▶ `push` ──▶ Map
//! ```
//!
//! A server can be killed, cut off, restarted or paused. During a pause its messages wait and its
//! clock keeps running. Every message is encoded as the line that a real process would write, and
//! counted. The state machines' views of each other are compared with the truth. A *false
//! suspicion* is an incarnation of a running server that some server suspects, and a *false death*
//! is one that some server declares dead.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::sync::Arc;
use std::time::Duration;

use cluster::gossip::{Action, Event, Gossip, Identity, Load, Seen, Settings};
use cluster::lines::{GossipLine, read_gossip, write_gossip};
use cluster::{
    Delta, Incarnation, Map, ServerId, ServerInfo, Slot, SlotId, Standing, Time, Version,
};
use fastrand::Rng;

/// The network's delay and loss rate.
#[derive(Clone, Debug)]
pub struct Network {
    /// The shortest and the longest delay, in microseconds.
    pub delay_us: (u64, u64),
    /// How many lines in a thousand are lost.
    pub lost_permille: u64,
}

impl Default for Network {
    fn default() -> Self {
        Self { delay_us: (100, 1_000), lost_permille: 0 }
    }
}

/// Counts of the traffic that has crossed the network.
#[derive(Clone, Copy, Debug, Default)]
pub struct Traffic {
    /// Lines of gossip.
    pub line_count: u64,
    /// Bytes of gossip lines.
    pub line_len: u64,
    /// Bytes of `pull` and `push` lines.
    pub map_len: u64,
}

/// The false positives: claims about servers that were running the whole time.
#[derive(Clone, Debug, Default)]
pub struct FalsePositives {
    /// Incarnations that some server suspected.
    pub suspicions: BTreeSet<(usize, u64, u32)>,
    /// Incarnations that some server declared dead.
    pub deaths: BTreeSet<(usize, u64, u32)>,
}

enum What {
    Wake(u64),
    Line { from: usize, line: Arc<GossipLine> },
}

struct Item {
    at: u64,
    number: u64,
    to: usize,
    what: What,
}

impl PartialEq for Item {
    fn eq(&self, other: &Self) -> bool {
        (self.at, self.number) == (other.at, other.number)
    }
}

impl Eq for Item {}

impl PartialOrd for Item {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Item {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        (self.at, self.number).cmp(&(other.at, other.number))
    }
}

pub struct Node {
    pub gossip: Gossip,
    pub map: Arc<Map>,
    pub is_up: bool,
    /// The end of the server's pause. Events that are due earlier wait until then.
    pub pause_ends_at: u64,
    /// The side of a partition that the server is on.
    pub side: u8,
    pub incarnation: u64,
    /// The time and number of the most recently scheduled tick. Earlier ticks are ignored.
    wake: (u64, u64),
}

pub struct World {
    pub now: u64,
    pub nodes: Vec<Node>,
    pub network: Network,
    pub traffic: Traffic,
    pub false_positives: FalsePositives,
    /// Whether the receiver parses each line from its text, instead of getting the sender's value.
    pub is_read: bool,
    /// The newest map.
    pub map: Arc<Map>,
    /// The number of servers that have the newest map.
    pub with_newest: usize,
    settings: Settings,
    rng: Rng,
    queue: BinaryHeap<Reverse<Item>>,
    number: u64,
    buffer: Vec<u8>,
    push_lens: BTreeMap<(Version, Version), u64>,
}

/// Returns the server at an index.
pub fn id(index: usize) -> ServerId {
    // Make the id as long as a real one, so that every line has its real length.
    ServerId((index as u128 + 1) << 64 | 0x5e81_c0de)
}

/// Returns the index of a server.
pub fn index(id: ServerId) -> usize {
    (id.0 >> 64) as usize - 1
}

pub fn nanos(time: Duration) -> u64 {
    time.as_nanos() as u64
}

fn info(index: usize, incarnation: u64, standing: Standing, changed: Version) -> ServerInfo {
    ServerInfo {
        address: format!("10.0.{}.{}:5153", index / 250, index % 250 + 1),
        zone: None,
        names: cluster::Names::default(),
        incarnation: Incarnation(incarnation),
        life: incarnation,
        standing,
        is_stopping: false,
        changed,
    }
}

impl World {
    /// Returns a world of `count` servers that know each other from the map.
    pub fn new(count: usize, settings: Settings, seed: u64) -> Self {
        let mut map = Map::new(16, 3);
        let to = Version(1);
        let servers = (0..count).map(|at| (id(at), info(at, 1, Standing::Serving, to))).collect();
        let delta = Delta { from: Version(0), to, servers, ..Delta::default() };
        map.apply(&delta).unwrap();
        let mut world = Self {
            now: 1_000_000_000,
            nodes: Vec::new(),
            network: Network::default(),
            traffic: Traffic::default(),
            false_positives: FalsePositives::default(),
            is_read: false,
            map: Arc::new(map),
            with_newest: 0,
            settings,
            rng: Rng::with_seed(seed),
            queue: BinaryHeap::new(),
            number: 0,
            buffer: Vec::new(),
            push_lens: BTreeMap::new(),
        };
        for at in 0..count {
            let node = world.node(at, 1, Arc::clone(&world.map));
            world.nodes.push(node);
        }
        (0..count).for_each(|at| world.begin(at));
        world
    }

    fn node(&mut self, at: usize, incarnation: u64, map: Arc<Map>) -> Node {
        let me = Identity {
            server: id(at),
            incarnation: Incarnation(incarnation),
            address: Arc::from(info(at, 1, Standing::Serving, Version(0)).address),
        };
        let gossip = Gossip::new(self.settings.clone(), me, self.rng.u64(..));
        Node { gossip, map, is_up: true, pause_ends_at: 0, side: 0, incarnation, wake: (0, 0) }
    }

    fn begin(&mut self, at: usize) {
        let map = Arc::clone(&self.nodes[at].map);
        self.step(at, Event::Map(&map));
        let load = Load { key_count: 1_000_000, stored_len: 1 << 30, op_rate: 10_000 };
        self.step(at, Event::Load(load));
    }

    /// Makes the coordinator change a slot, without telling any server.
    pub fn change_map(&mut self) -> Version {
        let (from, to) = (self.map.version(), self.map.version().next());
        let slot = SlotId::new((to.0 % 16) as u16).unwrap();
        let before = self.map.slot(slot);
        let epoch = before.epoch.next();
        let primary = Some((id(0), Incarnation(1)));
        let after = Slot { epoch, term: epoch, changed: to, primary, ..before.clone() };
        self.decide(Delta { from, to, slots: vec![(slot, after)], ..Delta::default() })
    }

    /// Makes the coordinator set a server's incarnation and its standing (its state in the map,
    /// such as serving).
    pub fn change_server(&mut self, at: usize, incarnation: u64, standing: Standing) -> Version {
        let (from, to) = (self.map.version(), self.map.version().next());
        let servers = vec![(id(at), info(at, incarnation, standing, to))];
        self.decide(Delta { from, to, servers, ..Delta::default() })
    }

    fn decide(&mut self, delta: Delta) -> Version {
        let mut map = Map::clone(&self.map);
        map.apply(&delta).unwrap();
        self.map = Arc::new(map);
        self.with_newest = 0;
        delta.to
    }

    /// Gives a server the coordinator's newest map.
    pub fn tell(&mut self, at: usize) {
        let map = Arc::clone(&self.map);
        self.take_map(at, map);
    }

    /// Starts a new incarnation of a server, which is registered and has the newest map.
    pub fn start_new_incarnation(&mut self, at: usize) {
        let incarnation = self.nodes.get(at).map_or(1, |node| node.incarnation + 1);
        self.change_server(at, incarnation, Standing::Serving);
        let node = self.node(at, incarnation, Arc::clone(&self.map));
        match self.nodes.get_mut(at) {
            Some(old) => *old = node,
            None => self.nodes.push(node),
        }
        self.begin(at);
    }

    pub fn end(&mut self, at: usize) {
        self.nodes[at].is_up = false;
    }

    /// Pauses a server for `time`.
    pub fn pause(&mut self, at: usize, time: Duration) {
        let until = self.now + nanos(time);
        let node = &mut self.nodes[at];
        node.pause_ends_at = node.pause_ends_at.max(until);
    }

    pub fn seen(&self, by: usize, at: usize) -> Option<Seen> {
        self.nodes[by].gossip.seen(id(at))
    }

    /// Lets time pass.
    pub fn run(&mut self, time: Duration) {
        let end = self.now + nanos(time);
        while self.queue.peek().is_some_and(|item| item.0.at <= end) {
            self.turn();
        }
        self.now = end;
    }

    /// Lets time pass until `condition` holds. Returns how long that took, or `None` if it does not
    /// hold within `time`.
    pub fn until(&mut self, time: Duration, condition: impl Fn(&Self) -> bool) -> Option<Duration> {
        let (begin, end) = (self.now, self.now + nanos(time));
        while !condition(self) {
            if self.queue.peek().is_none_or(|item| item.0.at > end) {
                self.now = end;
                return None;
            }
            self.turn();
        }
        Some(Duration::from_nanos(self.now - begin))
    }

    fn turn(&mut self) {
        let Some(Reverse(item)) = self.queue.pop() else { return };
        self.now = item.at;
        let Item { to, what, .. } = item;
        let node = &self.nodes[to];
        if !node.is_up {
            return;
        }
        if node.pause_ends_at > self.now {
            let at = node.pause_ends_at;
            return self.push(at, to, what);
        }
        match what {
            What::Wake(number) if number == node.wake.1 => {
                self.nodes[to].wake = (0, 0);
                self.step(to, Event::Tick);
            }
            What::Wake(_) => {}
            What::Line { from, line } => self.deliver(from, to, &line),
        }
    }

    fn deliver(&mut self, from: usize, to: usize, line: &GossipLine) {
        match line {
            GossipLine::Message(message) => {
                self.step(to, Event::Received { from: id(from), message: message.clone() });
            }
            GossipLine::Pull { version } => {
                let map = Arc::clone(&self.nodes[to].map);
                if map.version() > *version {
                    self.send(to, from, GossipLine::Push(map.since(*version)));
                }
            }
            GossipLine::Push(delta) => {
                let version = self.nodes[to].map.version();
                if delta.from > version || delta.to <= version {
                    return;
                }
                // All servers with the newest map share one copy of it.
                if delta.to == self.map.version() {
                    return self.take_map(to, Arc::clone(&self.map));
                }
                let mut map = Map::clone(&self.nodes[to].map);
                map.apply(delta).unwrap();
                self.take_map(to, Arc::new(map));
            }
        }
    }

    fn take_map(&mut self, at: usize, map: Arc<Map>) {
        let (before, newest) = (self.nodes[at].map.version(), self.map.version());
        self.with_newest += usize::from(before < newest && map.version() == newest);
        self.nodes[at].map = Arc::clone(&map);
        self.step(at, Event::Map(&map));
    }

    /// Steps a server's state machine, and executes its actions.
    pub fn step(&mut self, at: usize, event: Event<'_>) {
        let mut actions = Vec::new();
        self.nodes[at].gossip.step(Time(self.now), event, &mut actions);
        for action in actions {
            match action {
                Action::Send { to, message, .. } => {
                    self.send(at, index(to), GossipLine::Message(message));
                }
                Action::Pull { from, .. } => {
                    let version = self.nodes[at].map.version();
                    self.send(at, index(from), GossipLine::Pull { version });
                }
                Action::UnanimousSuspects(_) => {}
                Action::Changed { server, after, .. } => {
                    self.note_false_positive(at, index(server), after)
                }
            }
        }
        let due = nanos(Duration::from_nanos(self.nodes[at].gossip.wake_at().0)).max(self.now);
        let (wake_at, _) = self.nodes[at].wake;
        if wake_at == 0 || due < wake_at {
            self.number += 1;
            self.nodes[at].wake = (due, self.number);
            let number = self.number;
            self.queue.push(Reverse(Item { at: due, number, to: at, what: What::Wake(number) }));
        }
    }

    fn note_false_positive(&mut self, by: usize, of: usize, after: Option<Seen>) {
        if !self.nodes[of].is_up || self.nodes[of].side != self.nodes[by].side {
            return;
        }
        let Some(view) = self.nodes[by].gossip.view(Time(self.now), id(of)) else { return };
        let life = (of, view.life.incarnation.0, view.life.refutation);
        match after {
            Some(Seen::Suspect) => drop(self.false_positives.suspicions.insert(life)),
            Some(Seen::Dead) => drop(self.false_positives.deaths.insert(life)),
            Some(Seen::Alive | Seen::Left) | None => {}
        }
    }

    fn send(&mut self, from: usize, to: usize, line: GossipLine) {
        let line = self.count(line);
        let is_cut = self.nodes[from].side != self.nodes[to].side;
        if is_cut || self.rng.u64(..1000) < self.network.lost_permille {
            return;
        }
        let (least, most) = self.network.delay_us;
        let at = self.now + 1_000 * self.rng.u64(least..=most);
        self.push(at, to, What::Line { from, line: Arc::new(line) });
    }

    /// Encodes a line and counts its bytes. Returns the line as the receiver reads it.
    fn count(&mut self, line: GossipLine) -> GossipLine {
        if let GossipLine::Push(delta) = &line
            && let Some(len) = self.push_lens.get(&(delta.from, delta.to))
        {
            self.traffic.map_len += len;
            return line;
        }
        self.buffer.clear();
        write_gossip(&mut self.buffer, &line);
        let len = self.buffer.len() as u64;
        match &line {
            GossipLine::Message(_) => {
                self.traffic.line_count += 1;
                self.traffic.line_len += len;
                assert!(self.buffer.len() <= cluster::gossip::MESSAGE_LEN_MAX);
            }
            GossipLine::Pull { .. } => self.traffic.map_len += len,
            GossipLine::Push(delta) => {
                self.traffic.map_len += len;
                self.push_lens.insert((delta.from, delta.to), len);
            }
        }
        if !self.is_read {
            return line;
        }
        let read = read_gossip(self.buffer.strip_suffix(b"\n").unwrap()).unwrap();
        assert_eq!(read, line, "it comes back as it was written");
        read
    }

    fn push(&mut self, at: u64, to: usize, what: What) {
        self.number += 1;
        self.queue.push(Reverse(Item { at, number: self.number, to, what }));
    }
}
