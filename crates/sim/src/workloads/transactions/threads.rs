//! Gives each pipeline a thread, which runs it through the production [`Pipeline`].
//!
//! A thread is a coroutine. It runs until it needs the simulated world. Then it either hands the
//! world a function to call, or pauses. So other requests and faults can come between any two of
//! its reads.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::rc::Rc;
use std::sync::Arc;

use cluster::Reply;
use corosensei::{Coroutine, CoroutineResult};
use node::Pipeline;
use node::simulation::{self, Entered};

use super::environment::{ClusterEnvironment, ThreadNotes};
use super::server::{ModelServer, Output, ServerState};
use super::steps::Waiter;
use super::{BURST_EVERY, Drawn, Happening, Transactions, deadlines};
use crate::plan::Plan;
use crate::queue::{MS, Nanos, SECOND, What};
use crate::tell;
use crate::world::World;

const CONNECTION_COUNT: usize = 4;

/// The number of connections in a seed with crowds. They all connect to the first two servers.
const CROWD_COUNT: usize = 7;

/// Why a thread stops running.
pub enum Yielded {
    Call(Box<dyn FnOnce(&mut World)>),
    Pause(Nanos),
    /// A pause that ends early when a thread of its server is unparked.
    Park(Nanos),
}

/// What a thread does when it gets its turn.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Turn {
    Run,
    Unwind,
}

/// A thread that is unwound when it is dropped.
struct Thread(Coroutine<Turn, Yielded, ()>);

/// A client's connection.
#[derive(Debug, Default)]
pub struct Connection {
    pub node: usize,
    /// The state of the server's incarnation that accepted the connection, or `None` if the
    /// connection is closed.
    server: Option<Rc<ServerState>>,
    /// The current pipeline, as a range of `Transactions::sent`. Empty while the connection is
    /// idle.
    pub pipeline: Range<usize>,
    pub notes: Rc<ThreadNotes>,
    /// Whether the connection's thread is to end at once, as if it had panicked.
    pub vanishes: bool,
    /// The time until which the connection's steps get no answers.
    pub deaf_until: Nanos,
    /// The suspended thread. `None` while the connection is idle, and while the thread runs.
    thread: Option<Thread>,
    is_parked: bool,
    wake_at: Nanos,
}

/// The connections, and what their servers keep for them.
#[derive(Debug)]
pub struct Threads {
    pub(super) connections: [Connection; CROWD_COUNT],
    /// The attempts under way, with their replies once these have arrived.
    pub(super) waiters: BTreeMap<usize, (Waiter, Reply)>,
    /// The state of each server's incarnation, by the incarnation's number.
    servers: BTreeMap<u64, Rc<ServerState>>,
    environment: Rc<ClusterEnvironment>,
}

impl fmt::Debug for Thread {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Thread")
    }
}

impl Drop for Thread {
    fn drop(&mut self) {
        while self.0.started() && !self.0.done() {
            drop(catch_unwind(AssertUnwindSafe(|| self.0.resume(Turn::Unwind))));
        }
    }
}

impl Threads {
    pub fn new(plan: &Plan, transactions: &Transactions) -> Self {
        let environment = Rc::new(ClusterEnvironment::new(plan, &transactions.workload));
        Self {
            connections: Default::default(),
            waiters: BTreeMap::new(),
            servers: BTreeMap::new(),
            environment,
        }
    }

    /// Makes the production code use the simulated clock, until the result is dropped.
    pub fn enter(&self, now: Nanos) -> Entered {
        self.environment.now.set(now);
        simulation::enter(self.environment.clone())
    }

    /// Returns whether all commands are answered, or have died with their server.
    pub fn are_idle(&self) -> bool {
        self.connections.iter().all(|connection| connection.pipeline.is_empty())
    }

    /// Returns whether a server still owes a reply to any of these connections.
    pub fn are_busy_at(&self, node: usize) -> bool {
        self.connections.iter().any(|it| it.node == node && !it.pipeline.is_empty())
    }

    pub(super) fn node_of(&self, index: usize) -> usize {
        self.connections[index].node
    }

    pub(super) fn pipeline_of(&self, index: usize) -> Range<usize> {
        self.connections[index].pipeline.clone()
    }
}

impl World {
    pub(super) fn begin_connections(&mut self) {
        let count = if self.plan.has_crowds { CROWD_COUNT } else { CONNECTION_COUNT };
        (0..count).for_each(|index| self.wake_connection(index, SECOND));
    }

    fn wake_connection(&mut self, index: usize, at: Nanos) {
        let connection = &mut self.threads.connections[index];
        connection.wake_at = at;
        self.queue.push(at, What::Transactions(connection.node, Happening::Wake(index)));
    }

    /// Wakes the parked threads of a server, if any of them has been unparked.
    pub(super) fn wake_parked(&mut self, node: usize) {
        if !self.threads.environment.has_unparked.take() {
            return;
        }
        for index in 0..CROWD_COUNT {
            let connection = &mut self.threads.connections[index];
            if connection.node == node && std::mem::take(&mut connection.is_parked) {
                self.wake_connection(index, self.now);
            }
        }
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

    /// Wakes a connection, which sends a new pipeline or continues its current one.
    pub(super) fn tick_connection(&mut self, index: usize) {
        let connection = &mut self.threads.connections[index];
        if self.now < connection.wake_at {
            return;
        }
        connection.wake_at = Nanos::MAX;
        connection.is_parked = false;
        if let Some(thread) = connection.thread.take() {
            self.run_thread(index, thread);
        } else if self.healed_at == 0 && self.transactions.has_requests_for(index) {
            match self.connect_to_any(index) {
                Some(server) => self.begin_pipeline(index, server),
                None => self.await_burst(index),
            }
        }
    }

    /// Returns a connection's server. A closed connection first tries a random server, which must
    /// support transactions.
    fn connect_to_any(&mut self, index: usize) -> Option<Rc<ServerState>> {
        let Threads { connections, servers, .. } = &mut self.threads;
        let connection = &mut connections[index];
        let host = &self.servers[connection.node];
        connection.server.take_if(|server| server.boot != host.boot || !host.takes_requests());
        if connection.server.is_none() {
            let count = if self.plan.has_crowds { 2 } else { usize::MAX };
            let rng = &mut self.transactions.rng;
            let node = rng.usize(..self.servers.len().min(count));
            let host = &self.servers[node];
            let map = host.machine.as_ref().filter(|_| host.takes_requests())?.map();
            let is_pinned = |pinned: record_names::Pinned| pinned.has(self.plan.shared_database());
            if map.level() < cluster::Level::OLDEST
                || is_pinned(map.placements().pinned) != is_pinned(self.plan.settings.pinned)
            {
                return None;
            }
            let server =
                servers.entry(host.life).or_insert_with(|| Rc::new(ServerState::new(host, rng)));
            connection.node = node;
            connection.server = Some(Rc::clone(server));
        }
        connection.server.clone()
    }

    fn begin_pipeline(&mut self, index: usize, state: Rc<ServerState>) {
        let drawn = self.transactions.draw_pipeline(index, self.now, &self.plan);
        for Drawn { number, request, .. } in &drawn {
            tell!(self, "c{index} sends request {number}: {request:?}");
        }
        let connection = &mut self.threads.connections[index];
        connection.pipeline = drawn[0].id..drawn[0].id + drawn.len();
        connection.notes = Rc::default();
        let notes = Rc::clone(&connection.notes);
        let workload = Arc::clone(&self.transactions.workload);
        // Often set a small memory quota, so that the pages of a few dozen elements already need a
        // claim of memory.
        let quota_len =
            if self.plan.has_lists || drawn[0].id.is_multiple_of(4) { 1024 } else { usize::MAX };
        let work = Box::new(move |yielder: &_| {
            let server = ModelServer::new(index, &drawn, &state, &notes, &workload, yielder);
            let output = &mut Output { server: &server, answered_count: 0, quota_len };
            workload.execute(&*server, &mut Pipeline::new(&server, index as u64), &drawn, output);
        });
        self.run_thread(index, Thread(Coroutine::new(move |yielder, _| work(yielder))));
    }

    /// Lets a thread run until it pauses or ends.
    fn run_thread(&mut self, index: usize, mut thread: Thread) {
        let Connection { node, server: Some(ref server), ref notes, .. } =
            self.threads.connections[index]
        else {
            unreachable!("a thread has a server")
        };
        let server = Rc::clone(server);
        let notes = Rc::clone(notes);
        let environment = Rc::clone(&self.threads.environment);
        while self.is_alive(node, server.boot) && !self.threads.connections[index].vanishes {
            // Update the thread's view of its server.
            server.follow(&self.servers[node], self.now);
            notes.lease_now.set(self.servers[node].local(self.now));
            environment.thread.replace(Some(Rc::clone(&notes)));
            let yielded = thread.0.resume(Turn::Run);
            environment.thread.take();
            self.tally.members += environment.member_count.take();
            if let Some(end) = notes.group_end.take() {
                self.check_blame(node, &end);
            }
            self.wake_parked(node);

            // A parked thread wakes now and then, so that it ends soon after its server.
            let time = match yielded {
                CoroutineResult::Yield(Yielded::Call(call)) => {
                    call(self);
                    continue;
                }
                CoroutineResult::Yield(Yielded::Pause(time)) => time,
                CoroutineResult::Yield(Yielded::Park(limit)) => {
                    self.threads.connections[index].is_parked = true;
                    limit.min(BURST_EVERY) * 102 / 100
                }
                CoroutineResult::Return(()) => break,
            };
            self.threads.connections[index].thread = Some(thread);
            return self.wake_connection(index, self.now + time + 1);
        }
        drop(thread);
        self.wake_parked(node);
        self.end_pipeline(index);
    }

    fn end_pipeline(&mut self, index: usize) {
        let connection = &mut self.threads.connections[index];
        connection.pipeline = 0..0;
        if std::mem::take(&mut connection.vanishes) {
            connection.server = None;
            let node = connection.node;
            tell!(self, "the thread of c{index} vanishes");
            // The thread may have led a group, whose members then get no outcome. So the server's
            // other connections may lose their replies.
            let others = self.threads.connections.iter().filter(|it| it.node == node);
            for id in others.filter(|_| self.plan.has_crowds).flat_map(|it| it.pipeline.clone()) {
                self.transactions.sent[id].may_lose_reply = true;
            }
        }
        self.await_burst(index);
    }

    /// Notes the reply to the request that a connection has sent as `id`.
    pub(super) fn note_reply(&mut self, index: usize, id: usize, reply: Reply, may_repeat: bool) {
        let pipeline = self.threads.pipeline_of(index);
        let all = &mut self.transactions;
        // In a pipeline an unknown outcome is allowed: a later write to the slot makes the primary
        // forget an earlier write that has stored no reply.
        all.sent[id].may_lose_reply |= pipeline.len() > 1 && reply == Reply::Unknown;
        if may_repeat && matches!(reply, Reply::Refused(refusal) if refusal.is_transient()) {
            all.allow_repeat(pipeline);
        }
        let number = all.sent[id].request;
        let (slot, key) = all.workload.keys[all.requests[number].keys[0]].clone();
        let newest = self.newest_acknowledged(slot, &key).unwrap_or_default();
        tell!(self, "request {number} is answered: {}", crate::words::reply(&reply));
        self.check_kept_reply(id, &reply);
        self.check_waiting_client(self.threads.node_of(index), id, &reply);
        self.note_reply_of_drill();
        let was_batch = self.transactions.end_request(id, self.now, reply, newest);
        self.tally.transactions += u64::from(was_batch);
    }
}
