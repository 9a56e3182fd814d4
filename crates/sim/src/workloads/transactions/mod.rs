//! The transactions workload: connections send Redis commands, `MULTI`s and scripts to any server,
//! where the production request path executes them (R40 to R47, R66 to R68).
//!
//! | file | what |
//! |---|---|
//! | `mod`, `workload`, `commands` | the pipelines; their requests; those as real commands |
//! | `watcher` | the log of their runs |
//! | `threads`, `environment` | each connection's thread, with a shipped `Pipeline`; its clocks |
//! | `server`, `steps` | the server as that thread sees it; its tries and steps in the network |
//! | `checks` | what must hold at the end |
//! | `lists`, `list_checks` | commands for lists as the requests; what must hold of them |
//! | `listings` | requests that list their database first |
//! | `strings` | strings that get new deadlines, in place of lists |
//! | `deadlines` | requests whose values expire while others renew and read them |
//! | `drills` | given commands in place of drawn ones, with a given fault |
//! | `outages` | workers that wait for jobs while a part of the cluster is away for minutes |
//! | `group_checks`, `event_checks` | what must hold of groups, and of keyspace notifications |
//! | `caches` | eviction and clients' caches beside them; what must hold of both |
//! | `lost_writes` | the replies that a relaxed database may take back |
//! | `sweeps` | the host of the sweep |
//!
//! Two seeds in five have transactions. Four connections use up to eight keys of up to four slots.
//! With `--crowds`, seven connections at two servers form groups. All connections send their
//! pipelines at about the same times, so that even a few requests often conflict.
//!
//! Besides the plan's faults there are *message faults*: a step or a try is lost or late, a
//! coordinator vanishes, or a primary fails at a step. A *try* is one sending of a single-slot
//! request, and a *step* is what a transaction asks of one slot.
//!
//! **Owns** its connections and sweeps.
//!
//! **May call** `hosts/` and `check/`. Its tests read the list of defects in `queues/`.

pub mod caches;
mod checks;
mod commands;
mod deadlines;
pub mod drills;
mod environment;
mod event_checks;
mod group_checks;
mod list_checks;
mod listings;
mod lists;
mod lost_writes;
pub mod outages;
mod server;
mod steps;
mod strings;
mod sweeps;
mod threads;
mod watcher;
mod workload;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use cluster::coordinator::Settings;
use cluster::{Lsn, Reply, SlotId};
use fastrand::Rng;

use crate::plan::{Plan, Under};
use crate::queue::{MS, Nanos, SECOND};
use crate::world::World;
pub(crate) use checks::{Evidence, is_ledger};
pub(crate) use commands::Drawn;
pub use lists::context;
use steps::Settling;
use sweeps::Sweeping;
pub use threads::Threads;
pub(crate) use watcher::decode;
pub use workload::is_of_transactions;
pub(crate) use workload::{Kind, Workload};
use workload::{Request, run_in};

/// The time between two bursts, in which the connections send their pipelines.
const BURST_EVERY: Nanos = 250 * MS;

/// The client ids of the line protocol begin here, above those of other workloads.
const CLIENT_FIRST: u64 = 1 << 42;

/// With crowds, one request in this many is the try of a blocked client that disconnects while it
/// waits.
const ABANDONED_EVERY: usize = 31;

/// An event of this workload at a server. The event waits while that server is paused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Happening {
    /// The connection at this index is woken.
    Wake(usize),
    /// The attempt with this number has ended.
    Ended(usize),
    /// The server at this index looks for pages to sweep.
    Sweep(usize),
}

/// One sending of a request, with its reply. A request with its own id may be sent twice.
#[derive(Debug)]
struct Sent {
    request: usize,
    call: Nanos,
    /// The earlier commands of the same pipeline, which this request must not overtake (R30).
    follows: Vec<usize>,
    reply: Option<(Nanos, Reply)>,
    /// The newest acknowledged lsn of the request's first key at the time of the reply.
    newest: Lsn,
    /// Whether the client was told that it may send its pipeline again (R31).
    may_repeat: bool,
    /// Whether one of the exceptions of R47 applies, so that the reply may be lost.
    may_lose_reply: bool,
}

/// The state of the workload: everything that the connections have sent, and the work in progress.
#[derive(Debug)]
pub struct Transactions {
    pub(crate) workload: Arc<Workload>,
    requests: Vec<Request>,
    sent: Vec<Sent>,
    /// Requests with ids of their own that are to be sent once more.
    repeats: Vec<usize>,
    settlements: BTreeMap<usize, Settling>,
    sweeps: BTreeMap<usize, Sweeping>,
    /// The last number given to a settlement or a sweep.
    counter: usize,
    /// The chance of a message fault, per thousand.
    message_fault_rate: u32,
    /// When the cluster had first fully recovered from the faults.
    whole_at: Option<Nanos>,
    /// The server and the slot that have a damaged vote or commit record. `has_lost_ledger` is set
    /// if that was the record's last copy.
    damaged_ledger: Option<(usize, SlotId)>,
    has_lost_ledger: bool,
    /// What is left of the plan's drill.
    drill: Option<drills::Drill>,
    /// The planned outage, if the workload is that of `outages`. `outage_at` is when the outage
    /// began.
    outage: Option<outages::Outage>,
    outage_at: Option<Nanos>,
    /// When each request id was first sent in a run with an outage.
    first_tries: BTreeMap<(u64, u64), Nanos>,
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

    /// Returns the plan of a seed with crowds: more connections, whose requests form groups. The
    /// run is short, and its requests and faults are dense. A third of these seeds have lists.
    pub fn with_crowds(seed: u64) -> Self {
        let plan = Self::with_transactions(seed);
        let slots = plan.slots.min(8);
        Self {
            has_crowds: true,
            has_lists: seed.is_multiple_of(3),
            clients: 1,
            slots,
            settings: Settings { slot_count: slots, ..plan.settings },
            faulty_for: 2 * SECOND,
            fault_every: plan.fault_every.min(600 * MS),
            ..plan
        }
    }
}

impl Transactions {
    pub fn new(plan: &Plan) -> Self {
        let mut rng = plan.rng(22);
        // A standalone server has many slots, so keys share one only if they have the same tag. The
        // keys of lists include such a pair, so a standalone server uses them too.
        let has_tags = plan.has_lists || plan.is_standalone;
        let draw = if has_tags { Workload::of_lists } else { Workload::new };
        let mut workload = draw(plan.slots, &mut rng);
        workload.has_events = plan.has_events;
        workload.has_strings = plan.has_strings();
        workload.relaxed = eviction::Databases::of(|database| plan.is_relaxed(database));
        if plan.has_caches {
            workload.add_cache_database();
        } else if plan.has_relaxed && !plan.has_lists {
            workload.add_second_database();
        }
        if plan.settings.pinned.has(plan.shared_database()) {
            workload.pin_shared_database(plan.shared_database(), plan.slots);
        }
        if plan.seed % 4 == 1 {
            workload.unannounced = Some(plan.rng(71).usize(..100));
        }
        Self {
            workload: Arc::new(workload),
            requests: Vec::new(),
            sent: Vec::new(),
            repeats: Vec::new(),
            settlements: BTreeMap::new(),
            sweeps: BTreeMap::new(),
            counter: 0,
            message_fault_rate: if plan.drill.is_some() { 0 } else { [0, 10, 40][rng.usize(..3)] },
            whole_at: None,
            damaged_ledger: None,
            has_lost_ledger: false,
            drill: plan.drill.clone(),
            outage: None,
            outage_at: None,
            first_tries: BTreeMap::new(),
            rng,
        }
    }

    fn next_number(&mut self) -> usize {
        self.counter += 1;
        self.counter
    }

    /// Adds a request, and builds its commands unless it is a list request, which has them already.
    /// Returns the request's number.
    fn add(&mut self, mut request: Request, now: Nanos, plan: &Plan) -> usize {
        let number = self.requests.len();
        if request.kind != Kind::List {
            request.commands = self.workload.commands_of(number, &request, now / MS).into();
        }
        request.is_abandoned = plan.has_crowds && number.is_multiple_of(ABANDONED_EVERY);
        self.workload.requests.lock().unwrap().push(request.clone());
        self.requests.push(request);
        number
    }

    /// Draws a request. `before` is the previous request of its pipeline, if there is one.
    fn draw(&mut self, before: Option<usize>, now: Nanos, plan: &Plan) -> Request {
        // In a cluster the real engine uses the real clock, so values must not expire there.
        let has_expiry = plan.storage == Under::Model || plan.is_standalone;
        let before = before.map(|number| &self.requests[number]);
        if plan.has_lists {
            let number = self.requests.len();
            return self.workload.draw_for_lists((number, before), has_expiry, &mut self.rng);
        }
        let mut request = self.workload.draw(before, &mut self.rng);
        if has_expiry && self.rng.u8(..8) == 0 {
            request.expires_at_ms = Some(now / MS + self.rng.u64(1..300));
        }
        request.has_listing = plan.has_listings && request.kind.may_list() && self.rng.bool();
        if has_expiry && plan.has_close_deadlines {
            deadlines::aim(&mut request, now, plan, &mut self.rng);
        }
        if plan.is_standalone && !request.is_simple() {
            // A standalone server needs no batch for several slots, so some requests are forced
            // into one. In a quarter of its seeds many requests are long, so that they run into
            // each other's locks.
            request.is_apart |= self.rng.u8(..3) == 0;
            request.is_slow |= plan.seed % 4 == 1 && self.rng.u8(..3) == 0;
        }
        request
    }

    /// Draws the requests of a pipeline, and returns their numbers. A `txn` is a pipeline by itself.
    fn draw_numbers(&mut self, index: usize, now: Nanos, plan: &Plan) -> Vec<usize> {
        if let Some(request) = self.next_of_drill() {
            return vec![self.add(request, now, plan)];
        }
        if self.outage.is_some() {
            let request = self.draw_push_or_pop(index);
            return vec![self.add(request, now, plan)];
        }
        if let Some(number) = self.repeats.pop_if(|_| self.rng.u8(..3) == 0) {
            return vec![number];
        }
        if !plan.has_lists && self.rng.u8(..10) == 0 {
            let id = (CLIENT_FIRST + index as u64, self.requests.len() as u64);
            let txn = self.workload.draw_txn(id, &mut self.rng);
            self.repeats.push(self.requests.len());
            return vec![self.add(txn, now, plan)];
        }
        let mut numbers = Vec::new();
        for _ in 0..[1, 1, 1, 2, 3, 5][self.rng.usize(..6)] {
            let request = self.draw(numbers.last().copied(), now, plan);
            numbers.push(self.add(request, now, plan));
        }
        numbers
    }

    /// Draws a pipeline for the connection at `index`, and notes that it is sent.
    pub(crate) fn draw_pipeline(&mut self, index: usize, now: Nanos, plan: &Plan) -> Vec<Drawn> {
        let first = self.sent.len();
        let mut drawn = Vec::new();
        for (id, number) in (first..).zip(self.draw_numbers(index, now, plan)) {
            self.sent.push(Sent {
                request: number,
                call: now,
                follows: (first..id).collect(),
                reply: None,
                newest: Lsn(0),
                may_repeat: false,
                may_lose_reply: false,
            });
            let request = self.requests[number].clone();
            let budget = commands::budget_of(number, &request, plan);
            drawn.push(Drawn { id, number, request, budget, may_join: plan.has_crowds });
        }
        drawn
    }

    /// Records the reply that a client has received. `newest` is the newest lsn of the request's
    /// first key at that time. Returns whether the request was executed alone in a batch.
    pub(crate) fn end_request(&mut self, id: usize, now: Nanos, reply: Reply, newest: Lsn) -> bool {
        let runs = self.workload.runs.lock().unwrap();
        let run = if let Reply::Updated { reply, .. } = &reply {
            Some(&runs[run_in(reply)])
        } else {
            None
        };
        self.sent[id].newest = newest;
        self.sent[id].reply = Some((now, reply));
        run.is_some_and(|run| run.is_apart && run.group.is_empty())
    }

    /// Notes that a client may send a whole pipeline again (R31).
    pub(crate) fn allow_repeat(&mut self, pipeline: Range<usize>) {
        for sent in &mut self.sent[pipeline] {
            sent.may_repeat = true;
        }
    }
}

impl World {
    /// Schedules the first pipelines and sweeps.
    pub fn begin_transactions(&mut self) {
        if !self.plan.has_transactions {
            return;
        }
        // The ids of clients and pages come from the thread's generator.
        fastrand::seed(self.plan.seed);
        redis::simulation::seed_scripts(self.plan.seed);
        redis::simulation::skip_turns();
        self.begin_connections();
        if self.plan.has_lists {
            if self.plan.has_reserves {
                self.servers.iter_mut().for_each(|host| host.disk.keep_reserve());
            }
            (0..self.servers.len()).for_each(|node| self.begin_sweeps(node));
        }
    }

    /// Executes an event of this workload.
    pub fn run_transactions_event(&mut self, happening: Happening) {
        match happening {
            Happening::Wake(index) => self.tick_connection(index),
            Happening::Sweep(node) => self.begin_sweeps(node),
            Happening::Ended(attempt) => self.end_attempt(attempt),
        }
    }

    /// Draws whether a message fault strikes now. `factor` multiplies the usual chance.
    fn has_message_fault(&mut self, factor: u32) -> bool {
        let Transactions { rng, message_fault_rate, .. } = &mut self.transactions;
        rng.u32(..1000) < factor * *message_fault_rate && self.healed_at == 0
    }
}
