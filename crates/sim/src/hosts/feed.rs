//! The host of the production [`Feed`] of keyspace events. It does what `node` does in a real
//! server (R70, R71).
//!
//! Each server has one subscriber, which subscribes again as soon as it is disconnected. An
//! operator turns notifications on, before or during the faults. The *frames* that carry events
//! between servers keep their order on a link. They are lost in partitions and sometimes at random,
//! and some arrive very late.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cluster::feed::{Classes, Expiry, Feed, Frame, Setting, Verdict};
use cluster::txn::Wire as _;
use cluster::{Ask, Bytes, Update};
use fastrand::Rng;

use crate::hosts::asks::Owner;
use crate::plan::{FAULTS_FROM, Plan, Policy};
use crate::queue::{MS, Nanos, SECOND, What};
use crate::tell;
use crate::workloads::transactions::caches::{CachedKey, event_classes_of};
use crate::world::World;

const ROUND: Nanos = Feed::ROUND.as_nanos() as Nanos;

/// How long a round waits for answers.
const ANSWER_WAIT_MAX: Nanos = SECOND;

/// An event for a server's feed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Happening {
    Round { boot: u32 },
    Letter { index: usize },
}

/// The feeds of all servers.
#[derive(Debug)]
pub struct Feeds {
    servers: Vec<Host>,
    letters: Vec<Letter>,
    last_arrivals: BTreeMap<(usize, usize), Nanos>,
    /// All subscriptions of the run, including those that have ended.
    pub subscriptions: Vec<Subscription>,
    /// When the operator sends the setting and to which server, and when the setting was
    /// acknowledged.
    asked_at: Nanos,
    asked_node: usize,
    pub in_force_at: Option<Nanos>,
    /// How many messages in a thousand are lost. The same number are late.
    message_fault_rate: u32,
    /// The maximum extra delay of the feed's messages, compared with other messages.
    jitter: Nanos,
    rng: Rng,
}

#[derive(Debug)]
struct Host {
    feed: Feed,
    /// The index of the server's current subscription.
    subscription: Option<usize>,
    /// This round's unanswered messages, and the time until which the server waits for their
    /// answers.
    awaited: BTreeSet<usize>,
    awaited_until: Nanos,
    /// The servers whose answers carried the same setting as this server has.
    holders: BTreeSet<usize>,
}

#[derive(Debug)]
struct Letter {
    from: usize,
    to: usize,
    /// The incarnations of the sender and the receiver.
    boots: [u32; 2],
    setting: Setting,
    frame: Option<Vec<u8>>,
    is_answered: bool,
}

/// The events that a subscriber has received on one connection.
#[derive(Debug, Default)]
pub struct Subscription {
    pub node: usize,
    pub boot: u32,
    pub since: Nanos,
    pub is_disconnected: bool,
    /// Whether a primary has stopped waiting for the subscriber's server, which ends the guarantee
    /// of order.
    pub has_lagged: bool,
    /// The events of each key.
    pub heard: BTreeMap<Bytes, Vec<Vec<u8>>>,
    /// The keys that the subscriber has read, if the plan has caches.
    pub cache: BTreeMap<Bytes, CachedKey>,
}

impl Plan {
    /// Returns the plan of a seed with keyspace notifications. One seed in ten has only rolling
    /// restarts.
    pub fn with_events(seed: u64) -> Self {
        let plan = Self::with_crowds(seed);
        let plan = Self {
            has_events: true,
            has_lists: false,
            has_crowds: seed.is_multiple_of(2),
            policy: Policy::Always,
            ..plan
        };
        if seed.is_multiple_of(10) {
            let calm = Self::calm(seed);
            let restarts = Some(crate::faults::restarts::Restarts::Rolling);
            let faulty_for = 4 * SECOND;
            return Self {
                has_events: true,
                has_transactions: true,
                servers: 3,
                restarts,
                faulty_for,
                ..calm
            };
        }
        if seed.is_multiple_of(3) { plan.with_restarts() } else { plan }
    }
}

impl Host {
    fn new(setting: Setting) -> Self {
        Self {
            feed: Feed::new(setting),
            subscription: None,
            awaited: BTreeSet::new(),
            awaited_until: 0,
            holders: BTreeSet::new(),
        }
    }
}

impl Feeds {
    /// Returns the classes of events that a server announces.
    pub fn classes_at(&self, node: usize) -> Classes {
        self.servers[node].feed.setting().classes()
    }

    pub fn new(plan: &Plan) -> Self {
        let mut rng = plan.rng(70);
        let count = plan.servers + plan.standbys;
        let is_calm = plan.kinds.is_empty();
        let delay = if is_calm || rng.bool() { 0 } else { rng.u64(..=plan.faulty_for) };
        Self {
            servers: (0..count).map(|_| Host::new(Setting::default())).collect(),
            letters: Vec::new(),
            last_arrivals: BTreeMap::new(),
            subscriptions: Vec::new(),
            asked_at: FAULTS_FROM - 100 * MS + delay,
            asked_node: rng.usize(..count),
            in_force_at: None,
            message_fault_rate: if is_calm { 0 } else { [0, 0, 3, 30][rng.usize(..4)] },
            jitter: [0, 100 * MS][rng.usize(..2)],
            rng,
        }
    }
}

impl World {
    /// Starts the feed of a server's new process, with the setting in its folder.
    pub fn begin_feed(&mut self, node: usize) {
        if !self.plan.has_events {
            return;
        }
        let setting = self.feeds.servers[node].feed.setting();
        self.feeds.servers[node] = Host::new(setting);
        self.servers[node].machine.as_mut().unwrap().set_notifications(setting);
        self.subscribe(node);
        let boot = self.servers[node].boot;
        self.queue.push(self.now, What::Feed(node, Happening::Round { boot }));
    }

    /// Ends the subscription at a server, if there is one, and begins the next.
    fn subscribe(&mut self, node: usize) {
        let feeds = &mut self.feeds;
        if let Some(old) = feeds.servers[node].subscription.replace(feeds.subscriptions.len()) {
            feeds.subscriptions[old].is_disconnected = true;
        }
        let boot = self.servers[node].boot;
        feeds.subscriptions.push(Subscription {
            node,
            boot,
            since: self.now,
            ..Subscription::default()
        });
        tell!(self, "s{} has a new subscriber", node + 1);
    }

    pub fn run_feed_event(&mut self, node: usize, happening: Happening) {
        match happening {
            Happening::Round { boot } if self.is_alive(node, boot) => {
                self.queue.push(self.now + ROUND, What::Feed(node, happening));
                let host = &self.feeds.servers[node];
                if host.awaited.is_empty() || self.now >= host.awaited_until {
                    self.send_events(node);
                    self.operate_setting(node);
                    self.expire_values(node);
                    self.use_caches(node);
                }
            }
            Happening::Round { .. } => {}
            Happening::Letter { index } if self.feeds.letters[index].is_answered => {
                self.take_answer(index)
            }
            Happening::Letter { index } => self.take_letter(index),
        }
    }

    /// Ends a server's current round, and starts the next by sending its new events.
    pub fn send_events(&mut self, node: usize) {
        let feeds = &mut self.feeds;
        for index in std::mem::take(&mut feeds.servers[node].awaited) {
            if let Some(late) = feeds.servers[feeds.letters[index].to].subscription {
                feeds.subscriptions[late].has_lagged = true;
            }
        }
        let feed = &mut feeds.servers[node].feed;
        if feed.setting().classes().is_empty() {
            return;
        }
        let now = self.servers[node].local(self.now);
        let machine = self.servers[node].machine.as_mut().unwrap();
        machine.note_events_sent();
        let frame = feed.frame_of(now, machine.take_events());
        if feed.find_silence(now) {
            self.subscribe(node);
        }
        if let Some(frame) = frame {
            self.hear_frame(node, &frame);
            self.broadcast(node, Some(frame.to_bytes()));
        }
    }

    /// Takes the next step of `CONFIG SET`, if the operator waits for this server.
    fn operate_setting(&mut self, node: usize) {
        let feeds = &self.feeds;
        if node != feeds.asked_node || self.now < feeds.asked_at || feeds.in_force_at.is_some() {
            return;
        }
        let host = &feeds.servers[node];
        let map = self.servers[node].machine.as_ref().unwrap().map();
        if map.level() < cluster::Level::OLDEST {
            return;
        }
        let setting =
            host.feed.setting().changed_to(event_classes_of(&self.plan), map, self.now / MS);
        let holders: Vec<_> =
            host.holders.iter().chain([&node]).map(|it| self.servers[*it].id).collect();
        if setting.is_in_force(map, &holders) {
            self.feeds.in_force_at = Some(self.now);
            tell!(self, "notifications are on");
        }
        self.adopt_setting(node, setting);
        self.broadcast(node, None);
    }

    /// Now and then makes a primary check whether a random key has expired, whatever the key's
    /// state.
    fn expire_values(&mut self, node: usize) {
        if self.feeds.in_force_at.is_none() || self.faults.is_over || self.feeds.rng.u8(..4) > 0 {
            return;
        }
        let (slot, key) = self.feeds.rng.choice(self.transactions.keys()).unwrap().clone();
        if self.ecs.map.slot(slot).primary_id() == Some(self.servers[node].id) {
            let update =
                Update(Arc::new(Expiry { names: vec![key.to_vec()], now_ms: self.now / MS }));
            self.ask(
                Owner::Expirer(node),
                0,
                node,
                slot,
                key,
                Ask::Update { update, request: None },
            );
        }
    }

    /// Makes a server's subscriber fill its cache, and now and then makes the server evict keys.
    fn use_caches(&mut self, node: usize) {
        if !self.plan.has_caches || self.feeds.in_force_at.is_none() {
            return;
        }
        self.fill_cache(self.feeds.servers[node].subscription.unwrap());
        let mut rng = self.feeds.rng.fork();
        if !self.faults.is_over && rng.u8(..3) == 0 {
            self.evict_keys(node, &mut rng);
        }
    }

    fn adopt_setting(&mut self, node: usize, setting: Setting) {
        let machine = self.servers[node].machine.as_mut().unwrap();
        if self.feeds.servers[node].feed.adopt(setting, machine.map().version()) {
            machine.set_notifications(setting);
            tell!(self, "s{} adopts {setting:?}", node + 1);
        }
    }

    /// Sends a frame, or only the setting, to the processes that this server's map lists.
    fn broadcast(&mut self, from: usize, frame: Option<Vec<u8>>) {
        let map = self.servers[from].machine.as_ref().unwrap().shared_map();
        let setting = self.feeds.servers[from].feed.setting();
        self.feeds.servers[from].awaited_until = self.now + ANSWER_WAIT_MAX;
        for to in (0..self.servers.len()).filter(|to| *to != from) {
            let host = &self.servers[to];
            let boots = [self.servers[from].boot, host.boot];
            let is_listed =
                map.known_servers().get(&host.id).is_some_and(|it| it.address == host.address);
            if !is_listed
                || host.machine.is_none()
                || self.net.is_cut(from, to)
                || self.has_feed_message_fault()
            {
                continue;
            }
            let late_max =
                if self.has_feed_message_fault() { 1200 * MS } else { self.feeds.jitter };
            let late = self.feeds.rng.u64(..=late_max);
            let arrival = self.feeds.last_arrivals.entry((from, to)).or_default();
            *arrival = (self.now + self.net.delay() + late).max(*arrival);
            let index = self.feeds.letters.len();
            self.queue.push(*arrival, What::Feed(to, Happening::Letter { index }));
            let frame = frame.clone();
            self.feeds.letters.push(Letter { from, to, boots, setting, frame, is_answered: false });
            self.feeds.servers[from].awaited.insert(index);
        }
    }

    fn has_feed_message_fault(&mut self) -> bool {
        !self.faults.is_over && self.feeds.rng.u32(..1000) < self.feeds.message_fault_rate
    }

    fn take_letter(&mut self, index: usize) {
        let Letter { from, to, boots, setting, .. } = self.feeds.letters[index];
        if !self.is_alive(to, boots[1]) {
            self.feeds.servers[from].awaited.remove(&index);
            return;
        }
        self.adopt_setting(to, setting);
        if let Some(bytes) = self.feeds.letters[index].frame.take() {
            self.hear_frame(to, &Frame::from_bytes(&bytes).unwrap());
        }
        let letter = &mut self.feeds.letters[index];
        letter.setting = self.feeds.servers[to].feed.setting();
        letter.is_answered = true;
        self.queue.push(self.now + self.net.delay(), What::Feed(from, Happening::Letter { index }));
    }

    fn take_answer(&mut self, index: usize) {
        let Letter { from, to, boots, setting, .. } = self.feeds.letters[index];
        if self.is_alive(from, boots[0]) {
            self.adopt_setting(from, setting);
            let host = &mut self.feeds.servers[from];
            host.awaited.remove(&index);
            if setting == host.feed.setting() {
                host.holders.insert(to);
            }
        }
    }

    fn hear_frame(&mut self, node: usize, frame: &Frame) {
        match self.feeds.servers[node].feed.hear(frame) {
            // This subscriber listens to all classes of all databases, so every gap concerns it.
            Verdict::Deliver if !frame.collected.events.gaps.is_empty() => self.subscribe(node),
            Verdict::Deliver => {
                let index = self.feeds.servers[node].subscription.unwrap();
                for event in frame.collected.events.iter() {
                    self.check_event(event);
                    let cache = &mut self.feeds.subscriptions[index].cache;
                    if let Some(cached) = cache.get_mut(event.name)
                        && event.class == Classes::CHANGED
                    {
                        cached.invalidate();
                    }
                    let heard = self.feeds.subscriptions[index].heard.entry(event.name.into());
                    heard.or_default().push(event.what.to_vec());
                }
            }
            Verdict::Gap => self.subscribe(node),
            Verdict::Late => {}
        }
    }
}
