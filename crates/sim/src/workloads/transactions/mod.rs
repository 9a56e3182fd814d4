//! Connections that send transactions to any server, where the shipped router and
//! [`Transaction`](cluster::txn::Transaction) execute them (R40 to R47).
//!
//! | file | what |
//! |---|---|
//! | `workload` | the requests, and the log of their runs |
//! | `mod` | connections and their routers |
//! | `coordinators`, `runs` | the network, clock and threads of the shipped batch |
//! | `reads` | the shipped read at a replica |
//! | `jobs` | the requests as a front end gives them to a standalone server |
//! | `checks` | what must hold at the end |
//! | `lists`, `list_checks` | the shipped commands for lists as the requests; what must hold of them |
//! | `deadlines` | requests whose values expire while others renew and read them |
//! | `drills` | given commands in place of drawn ones, with a given fault |
//! | `members`, `groups`, `group_checks` | the requests in groups; their host; what must hold of them |
//! | `event_checks` | what must hold of their keyspace notifications |
//! | `caches` | eviction and clients' caches beside them; what must hold of both |
//! | `sweeps` | the host of the sweep |
//!
//! Connections send their pipelines at about the same moments, so that few requests meet often. Beside
//! the plan's faults they have *mishaps*: a step or a try is lost or late, a coordinator vanishes, or a
//! primary fails at a step.
//!
//! **Owns** its connections, coordinators and sweeps.
//!
//! **May call** `hosts/` and `check/`. Its tests read the list of defects in `queues/`.

pub mod caches;
mod checks;
mod coordinators;
mod deadlines;
pub mod drills;
mod event_checks;
mod group_checks;
mod groups;
mod jobs;
mod list_checks;
mod lists;
mod members;
mod reads;
mod runs;
mod sweeps;
mod workload;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use cluster::execution::CallHistory;
use cluster::execution::Way;
use cluster::execution::batch::{GroupId, Registry};
use cluster::router::{Access, Event, Grouping, Outcome, Place, Try, TryId};
use cluster::txn::{Names, StepId};
use cluster::{Ask, Lsn, Reply, ServerId, SlotId, Update};
use fastrand::Rng;

use crate::hosts::asks::Owner;
use crate::hosts::connection::{Connection, Routed};
use crate::plan::{Plan, Under};
use crate::queue::{MS, Nanos, SECOND, What};
use crate::tell;
use crate::workloads::forms::SHARED_DATABASE;
use crate::world::World;
pub(crate) use checks::Evidence;
pub use coordinators::Coordinator;
use coordinators::{Look, Settling};
pub(crate) use jobs::Job;
pub use lists::context;
use reads::EndedRead;
use sweeps::Sweeping;
pub use workload::is_of_transactions;
use workload::{Kind, Program, Request, Run, Workload};

const CONNECTION_COUNT: usize = 4;

/// A crowd has so many connections, to two servers.
const CROWD_COUNT: usize = 7;

/// Time between two moments at which connections send pipelines.
const BURST_EVERY: Nanos = 250 * MS;

/// The most time by which a mishap delays a step or a try.
const LATE_MAX: Nanos = SECOND;

/// Client ids of routers begin here, above all others. Those that requests bring begin at twice this.
const CLIENT_FIRST: u64 = 1 << 41;

/// What happens at a server. It waits while that stands still.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Happening {
    /// The connection at this index is woken.
    Wake(usize),
    /// The coordinator of this number is woken.
    Tick(usize),
    /// A look is tried with a permit.
    Look(usize),
    /// The read of this number has run at a replica.
    Read(usize),
    /// An attempt has ended.
    Ended(usize),
    /// The server at this place looks for pages to sweep.
    Sweep(usize),
}

/// Who waits for an attempt.
#[derive(Clone, Copy, Debug)]
enum Waiter {
    /// The router with this client id.
    Router(u64, TryId),
    Coordinator(usize, StepId),
    Settlement(usize),
    Sweep(usize),
}

/// A request as one connection has sent it.
#[derive(Debug)]
struct Sent {
    request: usize,
    call: Nanos,
    /// The commands of its pipeline that it must not overtake (R30).
    follows: Vec<usize>,
    reply: Option<(Nanos, Reply)>,
    /// The newest committed lsn of its first key when it was answered.
    newest: Lsn,
    /// Whether the client was told that it may send its pipeline again (R31).
    may_repeat: bool,
    /// Whether its reply may be lost, by the exceptions of R47.
    may_lose_reply: bool,
}

/// The connections, and all that they have sent.
#[derive(Debug)]
pub struct Transactions {
    workload: Arc<Workload>,
    requests: Vec<Request>,
    sent: Vec<Sent>,
    /// Requests with ids of their own that are to be sent once more.
    repeats: Vec<usize>,
    connections: [Option<Connection>; CROWD_COUNT],
    wake_at: [Nanos; CROWD_COUNT],
    settlements: BTreeMap<usize, Settling>,
    looks: BTreeMap<usize, Look>,
    reads: BTreeMap<usize, EndedRead>,
    sweeps: BTreeMap<usize, Sweeping>,
    /// The names of each life of a server.
    names: BTreeMap<u64, Names>,
    /// Its groups, and by client id the requests that go without one.
    registries: BTreeMap<u64, Registry<u64>>,
    lone_keys: BTreeMap<u64, GroupId>,
    /// All servers share them, so that predictions are frequent, and often wrong.
    history: CallHistory,
    /// The attempts under way, with their replies once these have arrived.
    waiters: BTreeMap<usize, (Waiter, Reply)>,
    /// The coordinators of short requests within a pinned database, which need no vote (R105).
    voteless: BTreeSet<usize>,
    /// The last number given to a connection, a coordinator, a settlement, a look or a sweep.
    counter: usize,
    /// Mishaps in a thousand occasions.
    mishap_rate: u32,
    /// When the cluster was first whole after the faults.
    whole_at: Option<Nanos>,
    /// The server and the slot with a damaged vote or commit record, and whether that was its last copy.
    damaged_ledger: Option<(usize, SlotId)>,
    has_lost_ledger: bool,
    /// What is left of the plan's drill.
    drill: Option<drills::Drill>,
    rng: Rng,
}

impl Plan {
    /// Returns the plan of a seed, with transactions.
    pub fn with_transactions(seed: u64) -> Self {
        Self { has_transactions: true, ..Self::new(seed) }
    }

    /// Returns the plan of a seed, with commands for lists.
    pub fn with_lists(seed: u64) -> Self {
        Self { has_lists: true, ..Self::with_transactions(seed) }
    }
}

impl Transactions {
    pub fn new(plan: &Plan) -> Self {
        let mut rng = plan.rng(22);
        // Among the many slots of a standalone server, only the tagged keys of lists share one.
        let has_tags = plan.has_lists || plan.is_standalone;
        let draw = if has_tags { Workload::of_lists } else { Workload::new };
        let mut workload = draw(plan.slots, &mut rng);
        workload.has_events = plan.has_events;
        if plan.has_caches {
            workload.add_cache_database();
        }
        if plan.settings.pinned.has(SHARED_DATABASE) {
            workload.pin_shared_database(plan.slots);
        }
        if plan.seed % 4 == 1 {
            workload.unannounced = Some(plan.rng(71).usize(..100));
        }
        Self {
            workload: Arc::new(workload),
            requests: Vec::new(),
            sent: Vec::new(),
            repeats: Vec::new(),
            connections: Default::default(),
            wake_at: [0; CROWD_COUNT],
            settlements: BTreeMap::new(),
            looks: BTreeMap::new(),
            reads: BTreeMap::new(),
            sweeps: BTreeMap::new(),
            names: BTreeMap::new(),
            registries: BTreeMap::new(),
            lone_keys: BTreeMap::new(),
            history: CallHistory::default(),
            waiters: BTreeMap::new(),
            voteless: BTreeSet::new(),
            counter: 0,
            mishap_rate: if plan.drill.is_some() { 0 } else { [0, 10, 40][rng.usize(..3)] },
            whole_at: None,
            damaged_ledger: None,
            has_lost_ledger: false,
            drill: plan.drill.clone(),
            rng,
        }
    }

    /// Sets the time for runs at primaries.
    pub fn set_clock(&self, now: Nanos) {
        self.workload.now_ms.store(now / MS, Ordering::Relaxed);
    }

    /// Returns whether all commands are answered, or have died with their server.
    pub fn are_idle(&self) -> bool {
        self.connections.iter().flatten().all(|connection| connection.router.is_idle())
    }

    /// Returns whether a server owes replies to them.
    pub fn are_busy_at(&self, node: usize) -> bool {
        self.connections.iter().flatten().any(|connection| connection.is_busy_at(node))
    }

    fn next_number(&mut self) -> usize {
        self.counter += 1;
        self.counter
    }

    /// Returns the index of the connection with this client id, unless it has ended.
    fn index_of(&self, client: u64) -> Option<usize> {
        let is_it = |it: &Connection| it.router.ids().0 == client;
        self.connections.iter().position(|it| it.as_ref().is_some_and(is_it))
    }

    fn program(&self, request: usize, now: Nanos, is_retry: bool) -> Program {
        let (workload, request) =
            (self.workload.clone(), (request, self.requests[request].clone()));
        Program {
            workload,
            request,
            now_ms: now / MS,
            has_fixed_time: false,
            is_retry,
            is_apart: false,
        }
    }

    /// Draws the next request of a pipeline that begins at `first`, and returns its number.
    fn draw(&mut self, (index, first): (usize, usize), now: Nanos, plan: &Plan) -> usize {
        if let Some(request) = self.next_of_drill() {
            self.requests.push(request);
            return self.requests.len() - 1;
        }
        // In a cluster the engine goes by the real clock.
        let has_expiry = plan.storage == Under::Model || plan.is_standalone;
        if let Some(request) = self.repeats.pop_if(|_| self.rng.u8(..4) == 0) {
            return request;
        }
        let before = self.sent[first..].last().map(|sent| &self.requests[sent.request]);
        let number = self.requests.len();
        if plan.has_lists {
            let request = self.workload.draw_for_lists((number, before), has_expiry, &mut self.rng);
            self.requests.push(request);
            return number;
        }
        let mut request = self.workload.draw(before, &mut self.rng);
        if has_expiry && self.rng.u8(..8) == 0 {
            request.expires_at_ms = Some(now / MS + self.rng.u64(1..300));
        }
        if has_expiry && plan.has_close_deadlines {
            deadlines::aim(&mut request, now, plan, &mut self.rng);
        }
        if request.is_script() && request.access() == Access::Write && self.rng.u8(..8) == 0 {
            request.own_id = Some((2 * CLIENT_FIRST + index as u64, number as u64));
            self.repeats.push(number);
        }
        self.requests.push(request);
        number
    }

    /// Returns whether the second request of a pipeline must not overtake the first (R30).
    fn is_ordered(&self, pair: [usize; 2], plan: &Plan) -> bool {
        let pair = pair.map(|request| &self.requests[request]);
        let is_batch = pair.iter().any(|it| self.workload.command(it).way == Way::Batch);
        // A repetition takes effect where its request did.
        pair[1].own_id.is_none()
            && (plan.is_standalone
                || is_batch
                || pair[0].keys.iter().any(|key| pair[1].keys.contains(key)))
    }

    /// Draws a pipeline, and returns its places in `sent`.
    fn draw_pipeline(&mut self, index: usize, now: Nanos, plan: &Plan) -> Range<usize> {
        let first = self.sent.len();
        let count = if self.drill.is_some() { 1 } else { [1, 1, 1, 2, 3, 5][self.rng.usize(..6)] };
        for id in first..first + count {
            let request = self.draw((index, first), now, plan);
            let is_ordered =
                |other: &usize| self.is_ordered([self.sent[*other].request, request], plan);
            self.sent.push(Sent {
                request,
                call: now,
                follows: (first..id).filter(is_ordered).collect(),
                reply: None,
                newest: Lsn(0),
                may_repeat: false,
                may_lose_reply: false,
            });
        }
        first..first + count
    }

    /// Draws a pipeline, and returns the events that submit it.
    fn submit_pipeline(&mut self, index: usize, now: Nanos, plan: &Plan) -> Vec<Event> {
        let ids = self.draw_pipeline(index, now, plan);
        let requests = self.sent[ids.clone()].iter().map(|sent| &self.requests[sent.request]);
        let commands: Vec<_> = requests.map(|request| self.workload.command(request)).collect();
        let mut events = self.connections[index].as_mut().unwrap().submit(ids.start, commands);
        let submits = events.iter_mut().filter(|event| matches!(event, Event::Enqueue(..)));
        for (event, sent) in submits.zip(&self.sent[ids]) {
            if let Event::Enqueue(_, grouping) = event
                && plan.has_crowds
                && self.requests[sent.request].may_join()
            {
                *grouping = Grouping::Allowed;
            }
        }
        events
    }
}

impl World {
    /// Plans the first pipelines.
    pub fn begin_transactions(&mut self) {
        if self.plan.has_transactions {
            let count = if self.plan.has_crowds { CROWD_COUNT } else { CONNECTION_COUNT };
            (0..count).for_each(|index| self.wake_connection(index, SECOND));
        }
        if self.plan.has_transactions && self.plan.has_lists {
            // The ids of pages come from the thread's generator.
            fastrand::seed(self.plan.seed);
            if self.plan.has_reserves {
                self.servers.iter_mut().for_each(|host| host.disk.keep_reserve());
            }
            (0..self.servers.len()).for_each(|node| self.begin_sweeps(node));
        }
    }

    /// Lets something happen at a server.
    pub fn happen_to_transactions(&mut self, happening: Happening) {
        match happening {
            Happening::Wake(index) => self.tick_connection(index),
            Happening::Tick(number) => self.tick_coordinator(number),
            Happening::Look(number) => self.try_permit(number),
            Happening::Read(number) => self.end_read(number),
            Happening::Sweep(node) => self.begin_sweeps(node),
            Happening::Ended(attempt) => {
                match self.transactions.waiters.remove(&attempt).unwrap() {
                    (Waiter::Router(client, id), reply) => {
                        self.end_try(client, id, Outcome::Replied(reply))
                    }
                    (Waiter::Coordinator(number, id), reply) => self.end_step(number, id, reply),
                    (Waiter::Settlement(number), reply) => self.go_on_settling(number, reply),
                    (Waiter::Sweep(number), reply) => self.go_on_sweeping(number, &reply),
                }
            }
        }
    }

    /// An attempt from a server has ended.
    pub fn note_end(&mut self, node: usize, attempt: usize, reply: Reply) {
        if let Some((_, arrived)) = self.transactions.waiters.get_mut(&attempt) {
            *arrived = reply;
            self.queue.push(self.now, What::Transactions(node, Happening::Ended(attempt)));
        }
    }

    fn wake_connection(&mut self, index: usize, at: Nanos) {
        let node = self.transactions.connections[index].as_ref().map_or(0, |it| it.node);
        self.transactions.wake_at[index] = at;
        self.queue.push(at, What::Transactions(node, Happening::Wake(index)));
    }

    /// Lets a connection notice its server's end while it is in a group, where its router has no timer.
    fn watch_connection(&mut self, index: usize) {
        self.wake_connection(index, self.now + BURST_EVERY);
    }

    fn await_burst(&mut self, index: usize) {
        let rng = &mut self.transactions.rng;
        if self.plan.has_close_deadlines {
            let at = deadlines::next_burst(self.now, rng);
            return self.wake_connection(index, at);
        }
        let offset = rng.u64(..[MS, 4 * MS, 20 * MS][rng.clone().usize(..3)]);
        // A command for lists costs twice as much to simulate.
        let every = if self.plan.has_lists { 2 * BURST_EVERY } else { BURST_EVERY };
        self.wake_connection(index, (self.now / every + 1) * every + offset);
    }

    /// A connection's time has come: it connects, sends a pipeline, or goes on with one.
    fn tick_connection(&mut self, index: usize) {
        if self.now < self.transactions.wake_at[index] {
            return;
        }
        self.transactions.wake_at[index] = Nanos::MAX;
        let connection = self.transactions.connections[index].take();
        let connection = connection.filter(|it| it.is_open(&self.servers));
        let is_busy = connection.as_ref().is_some_and(|it| !it.router.is_idle());
        self.transactions.connections[index] = connection.or_else(|| self.open_connection());
        if is_busy {
            if self.plan.has_crowds {
                self.watch_connection(index);
            }
            self.step_connection(index, vec![Event::Tick]);
        } else if self.healed_at == 0 && self.transactions.connections[index].is_none() {
            self.await_burst(index);
        } else if self.healed_at == 0 && self.transactions.has_requests_for(index) {
            let events = self.transactions.submit_pipeline(index, self.now, &self.plan);
            self.step_connection(index, events);
        }
    }

    /// Connects to any server, if that runs and knows transactions.
    fn open_connection(&mut self) -> Option<Connection> {
        let count = if self.plan.has_crowds { 2 } else { usize::MAX };
        let node = self.transactions.rng.usize(..self.servers.len().min(count));
        let host = &self.servers[node];
        if !host.takes_requests() || !host.machine.as_ref()?.map().has_transactions() {
            return None;
        }
        let is_strict = self.transactions.rng.u8(..4) == 0;
        let client = CLIENT_FIRST + self.transactions.next_number() as u64;
        Some(Connection::new((node, host), client, is_strict))
    }

    fn end_try(&mut self, client: u64, id: TryId, outcome: Outcome) {
        let Some(index) = self.transactions.index_of(client) else { return };
        let first = self.transactions.connections[index].as_ref().unwrap().ids.start;
        if let Outcome::Replied(Reply::Refused(refusal)) = outcome
            && !refusal.is_transient()
            && let Some(sent) = self.transactions.sent.get_mut(first + id.index)
        {
            sent.may_lose_reply |= refusal != cluster::Refusal::NeedsLocks;
        }
        self.step_connection(index, vec![Event::Tried(id, outcome)]);
    }

    fn step_connection(&mut self, index: usize, events: Vec<Event>) {
        let connection = self.transactions.connections[index].as_mut().unwrap();
        let Some(all) = connection.route(&self.servers, self.now, events) else { return };
        let is_idle = connection.router.is_idle();
        // The first and the last attempt for each server. They travel behind each other.
        let mut links = BTreeMap::new();
        // A get takes its time, so it could not keep its order with the reads that run at once.
        let sent = &self.transactions;
        let has_run = all.iter().any(|routed| matches!(routed, Routed::Try(id, _) if sent.requests[sent.sent[*id].request].access() == Access::Inspect));
        for routed in all {
            match routed {
                Routed::Try(id, tried) if has_run && tried.place == Place::Replica => {
                    self.read_at_replica(index, id, tried.id)
                }
                Routed::Try(id, tried) => self.begin_try(index, (id, tried), &mut links),
                Routed::Reply { id, reply, may_repeat } => {
                    self.note_reply((index, id), reply, may_repeat)
                }
                Routed::Group(offer) => self.take_candidates(index, &offer),
                Routed::WakeIn(time) => self.wake_connection(index, self.true_time(time)),
            }
        }
        links.into_values().for_each(|(first, _)| self.risk_mishap(first, 3));
        if is_idle {
            self.free_lone_keys(index);
            self.await_burst(index);
        }
    }

    /// Returns when a server's clock will have gone on by `time`.
    fn true_time(&self, time: Nanos) -> Nanos {
        self.now + time * 102 / 100 + 1
    }

    fn node_of(&self, id: ServerId) -> usize {
        self.servers.iter().position(|host| host.id == id).unwrap()
    }

    fn begin_try(
        &mut self,
        index: usize,
        (id, tried): (usize, Try),
        links: &mut BTreeMap<usize, (usize, usize)>,
    ) {
        let all = &self.transactions;
        let connection = all.connections[index].as_ref().unwrap();
        let (from, client) = (connection.node, connection.router.ids().0);
        let number = all.sent[id].request;
        let node = match tried.place {
            Place::Coordinator => return self.begin_coordinator(index, number, tried),
            Place::Replica => from,
            Place::Primary(id) => self.node_of(id),
        };
        let (Request { kind, keys, expires_at_ms, .. }, request) =
            (&all.requests[number], tried.request);
        let ask = match kind {
            _ if !tried.is_update => Ask::Get,
            Kind::Put => {
                let run = Run { request: number, puts: keys.clone(), ..Run::default() };
                let (value, expires_at_ms) = (all.workload.log(run).into(), *expires_at_ms);
                Ask::Put { value, expires_at_ms, condition: None, request }
            }
            _ => {
                let update = Update(Arc::new(all.program(number, self.now, tried.is_retry)));
                Ask::Update { update, request }
            }
        };
        let (key, attempt) = (all.workload.keys[keys[0]].clone(), self.attempts.len());
        let before = links.get(&node).map(|(_, last)| *last);
        links.entry(node).or_insert((attempt, attempt)).1 = attempt;
        let waiter = (Waiter::Router(client, tried.id), Reply::Unknown);
        self.transactions.waiters.insert(attempt, waiter);
        self.ask_behind(before, (Owner::Transactions(from), id as u64), node, key, ask);
    }

    /// Returns whether there is a mishap now. It is `factor` times as likely as usual.
    fn has_mishap(&mut self, factor: u32) -> bool {
        let Transactions { rng, mishap_rate, .. } = &mut self.transactions;
        rng.u32(..1000) < factor * *mishap_rate && self.healed_at == 0
    }

    /// Now and then delays an attempt that was just sent, breaks its connection, or does both.
    fn risk_mishap(&mut self, attempt: usize, factor: u32) {
        if !self.has_mishap(factor) {
            return;
        }
        let rng = &mut self.transactions.rng;
        let (kind, late) = (rng.u8(..3), rng.u64(..LATE_MAX) >> rng.u8(..8));
        if kind > 0 {
            self.attempts[attempt].held_until = self.now + late;
        }
        if kind < 2 {
            self.lose_attempt(attempt, MS / 2);
        }
    }

    fn note_reply(&mut self, (index, id): (usize, usize), reply: Reply, may_repeat: bool) {
        let all = &mut self.transactions;
        let ids = all.connections[index].as_ref().unwrap().ids.clone();
        // A later write of the slot makes a primary forget an earlier one that has left no reply.
        all.sent[id].may_lose_reply |= ids.len() > 1 && reply == Reply::Unknown;
        if may_repeat {
            all.sent[ids].iter_mut().for_each(|sent| sent.may_repeat = true);
        }
        let number = all.sent[id].request;
        let (slot, key) = &all.workload.keys[all.requests[number].keys[0]];
        all.sent[id].newest = self.truth[usize::from(slot.index())].newest(key).unwrap_or_default();
        tell!(self, "request {number} is answered: {}", crate::words::reply(&reply));
        self.check_kept_reply(id, &reply);
        self.note_reply_of_drill();
        self.transactions.sent[id].reply = Some((self.now, reply));
    }
}
