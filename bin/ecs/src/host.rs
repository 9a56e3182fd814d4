//! Runs the machine under one lock. One thread at a time carries out its actions.
//!
//! ```text
//!  connections' threads, tick ──event──▶ [ machine ] ──work──▶ [ queue ] ──▶ append and sync ──▶ send, close, answer
//!                              under the lock, no I/O              └── one thread at a time, without the lock ──┘
//! ```
//!
//! A thread that steps the machine appends its actions to the queue under the same lock, so the queue has the order
//! of the decisions. If no other thread is carrying out the queue, this one does. It takes the whole queue, makes all
//! its decisions durable with one sync, carries out the other actions in order, and looks again. Other threads leave
//! their actions to it and return to their connections. No action is carried out before all earlier decisions are
//! durable. Replies are queued as well, because they may reveal a decision.
//!
//! If a decision cannot be made durable, the queue is discarded with the connections that wait for replies, and the
//! process ends. The machine's state is not rolled back: the next start reads it from the folder.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use cluster::coordinator::spawn::{ClusterView, Spawned};
use cluster::coordinator::{
    Action, Answer, Command, ConnectionId, Coordinator, Event, Objection, Plan, PlannedCommand,
    Recovery, Status, SurvivingCopies, Ticket, WholeMap,
};
use cluster::lines::{Welcome, write_from_ecs, write_welcome};
use cluster::{Delta, FromEcs, Map, ServerId, Time, ToEcs, Version};
use crossbeam_channel::Sender as Channel;

use crate::clock;
use crate::error::Error;
use crate::journal::Journal;
use crate::open_ports::OpenPorts;
use crate::refusing_servers::RefusingServers;
use crate::server_facts::{ServerFacts, certificate_warning};
use crate::server_queries::ServerQueries;

/// Actions that may wait. Above this, connections are not read. It limits memory when the disk is slow: a reply can
/// be a whole map of 1 MiB.
const WORK_COUNT_MAX: usize = 256;

/// Pause between two checks whether all decisions are durable: less than a sync takes on most disks.
const DURABLE_CHECK_EVERY: Duration = Duration::from_millis(2);

/// The machine and its queue of actions.
#[derive(Debug)]
pub(crate) struct Host {
    pub(crate) queries: ServerQueries,
    pub(crate) open_ports: OpenPorts,
    server_facts: Mutex<BTreeMap<ServerId, ServerFacts>>,
    core: Mutex<Core>,
    refusing_servers: Mutex<RefusingServers>,
    /// Wakes threads that wait for room in the queue.
    room: Condvar,
    welcome: Welcome,
    /// Reports that a decision could not be made durable.
    failed: Channel<Error>,
}

#[derive(Debug)]
struct Core {
    machine: Coordinator,
    connections: BTreeMap<ConnectionId, net::Sender>,
    work: VecDeque<Work>,
    /// `None` while a thread carries out the queue.
    journal: Option<Box<dyn Journal>>,
    next_connection: u64,
    next_ticket: u64,
    /// The started processes, if `--spawn-command` is set.
    spawned: Option<Spawned>,
    /// Whether the journal failed.
    has_ended: bool,
}

/// An action in the queue.
#[derive(Debug)]
enum Work {
    Log(cluster::coordinator::Entry),
    Note(String),
    Send(net::Sender, FromEcs),
    Close(net::Sender),
    Reply(net::Ticket, Vec<u8>),
}

impl Host {
    /// Returns a host for `machine`. `journal` must have all its decisions so far.
    pub(crate) fn new(
        machine: Coordinator,
        cluster: u128,
        journal: Box<dyn Journal>,
        failed: Channel<Error>,
        queries: ServerQueries,
        open_ports: OpenPorts,
    ) -> Self {
        let map = machine.map();
        let (slot_count, replica_count) = (map.slot_count(), map.replica_count());
        let core = Core {
            machine,
            connections: BTreeMap::new(),
            work: VecDeque::new(),
            journal: Some(journal),
            next_connection: 1,
            next_ticket: 1,
            spawned: None,
            has_ended: false,
        };
        Self {
            queries,
            open_ports,
            server_facts: Mutex::default(),
            core: Mutex::new(core),
            refusing_servers: Mutex::default(),
            room: Condvar::new(),
            welcome: Welcome { cluster, slot_count, replica_count },
            failed,
        }
    }

    /// Registers a server's connection and sends the welcome.
    pub(crate) fn connect(&self, sender: net::Sender) -> ConnectionId {
        let welcome = self.welcome;
        sender.queue(|out| write_welcome(out, &welcome));
        let mut core = self.wait_for_queue_space();
        let connection = ConnectionId(core.next_connection);
        core.next_connection += 1;
        core.connections.insert(connection, sender);
        core.step(Event::Connected(connection));
        self.run_queue(core);
        connection
    }

    /// Handles a server's message.
    ///
    /// # Errors
    /// Why the server cannot use this ECS.
    pub(crate) fn receive(&self, connection: ConnectionId, message: ToEcs) -> Result<(), String> {
        let mut core = self.wait_for_queue_space();
        if let Some(objection) = core.machine.objection(&message) {
            drop(core);
            let why = objection.to_string();
            if matches!(objection, Objection::OldFolder { .. }) {
                self.note_refusal(message.server(), &why);
                return Err(why + "; see `ecs rebuild`");
            }
            return Err(why);
        }
        core.step(Event::Received(connection, message));
        self.run_queue(core);
        Ok(())
    }

    /// Notes that a server refuses this ECS.
    pub(crate) fn note_refusal(&self, server: ServerId, why: &str) {
        let mut refusing_servers =
            self.refusing_servers.lock().unwrap_or_else(PoisonError::into_inner);
        if refusing_servers.note(server, why.to_owned()) {
            log::error!("server {server} refuses this ECS: {why}; see `ecs rebuild`");
        }
    }

    /// Notes that a server's connection has ended.
    pub(crate) fn disconnect(&self, connection: ConnectionId) {
        let mut core = self.lock();
        core.connections.remove(&connection);
        core.step(Event::Closed(connection));
        self.run_queue(core);
    }

    /// Tells the machine the time.
    pub(crate) fn tick(&self) {
        let mut core = self.lock();
        if core.work.len() < WORK_COUNT_MAX {
            core.step(Event::Tick);
            self.run_queue(core);
        }
    }

    /// Carries out an operator's command. `reply` makes the reply from the machine's answer and the number of slots
    /// that no server serves after it.
    pub(crate) fn command(
        &self,
        place: net::Ticket,
        event: impl FnOnce(Ticket) -> Event,
        reply: impl FnOnce(Answer, usize) -> Vec<u8>,
    ) {
        let mut core = self.wait_for_queue_space();
        let ticket = Ticket(core.next_ticket);
        core.next_ticket += 1;
        if let Some(answer) = core.step(event(ticket)) {
            let unserved_count = core.machine.unserved_count(clock::now());
            core.queue(Work::Reply(place, reply(answer, unserved_count)));
        }
        self.run_queue(core);
    }

    /// Queues a reply made with [`Host::read_map`] after the decisions that it may reveal.
    pub(crate) fn reply(&self, place: net::Ticket, reply: Vec<u8>) {
        let mut core = self.wait_for_queue_space();
        core.queue(Work::Reply(place, reply));
        self.run_queue(core);
    }

    /// Returns the result of `see` for the map. It must be sent with [`Host::reply`], after the decisions that it shows.
    pub(crate) fn read_map<T>(&self, see: impl FnOnce(&Map) -> T) -> T {
        see(self.lock().machine.map())
    }

    /// Returns what the connected servers last answered.
    pub(crate) fn server_facts(&self) -> MutexGuard<'_, BTreeMap<ServerId, ServerFacts>> {
        self.server_facts.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the state of the cluster. It must be sent with [`Host::reply`].
    pub(crate) fn status(&self) -> Status {
        self.status_of(self.lock())
    }

    fn status_of(&self, core: MutexGuard<'_, Core>) -> Status {
        let mut status = core.machine.status(clock::now(), self.welcome.cluster);
        status.spawned.clone_from(&core.spawned);
        drop(core);
        self.refusing_servers.lock().unwrap_or_else(PoisonError::into_inner).tell(&mut status);
        status.program = Some(process::VERSION.to_owned());
        let facts = self.server_facts();
        for server in &mut status.servers {
            let Some(facts) = facts.get(&server.id) else { continue };
            server.program.clone_from(&facts.program);
            status.hints.extend_from_slice(&facts.warnings);
        }
        let expiry = self.open_ports.security.certificate().map(|terms| terms.expires_at_s());
        status.hints.extend(certificate_warning("the ECS", expiry));
        status.hints.extend(self.open_ports.warning());
        status
    }

    /// Returns the state of the cluster when all decisions so far are durable, so that it reveals none that could be lost. `None` if they
    /// do not become durable within `wait_max`.
    pub(crate) fn durable_status(&self, wait_max: Duration) -> Option<Status> {
        let until = Instant::now() + wait_max;
        loop {
            let core = self.lock();
            if core.work.is_empty() && core.journal.is_some() {
                return Some(self.status_of(core));
            }
            drop(core);
            if Instant::now() > until {
                return None;
            }
            thread::sleep(DURABLE_CHECK_EVERY);
        }
    }

    /// Returns what a command would change. It must be sent with [`Host::reply`].
    pub(crate) fn plan(&self, wish: PlannedCommand) -> Plan {
        let core = self.lock();
        let mut plan = core.machine.plan(clock::now(), wish);
        plan.spawned.clone_from(&core.spawned);
        plan
    }

    /// Returns what would happen to slots whose members are all lost. It must be sent with [`Host::reply`].
    pub(crate) fn recovery(&self, surviving: &SurvivingCopies) -> Recovery {
        self.lock().machine.recovery(clock::now(), surviving)
    }

    /// Returns the connected servers with their addresses.
    pub(crate) fn connected_servers(&self) -> Vec<(ServerId, String)> {
        self.lock().machine.witnesses(clock::now())
    }

    /// Returns whether the machine needs to know the free space of the servers.
    pub(crate) fn needs_free_space(&self) -> bool {
        self.lock().machine.wants_room(clock::now())
    }

    /// Passes on the free bytes on each server's disk.
    pub(crate) fn report_free_space(&self, room: BTreeMap<ServerId, u64>) {
        let mut core = self.wait_for_queue_space();
        core.step(Event::Room(room));
        self.run_queue(core);
    }

    /// Returns the facts that decide which processes to start and end.
    pub(crate) fn spawn_view(&self) -> ClusterView {
        self.lock().machine.spawn_view(clock::now())
    }

    /// Sets the started processes, for the status, and their servers.
    pub(crate) fn set_spawned(&self, spawned: Spawned, servers: BTreeSet<ServerId>) {
        let mut core = self.lock();
        core.spawned = Some(spawned);
        core.machine.set_spawned(servers);
    }

    /// Asks the machine to release a server that holds nothing. Returns whether it does.
    pub(crate) fn retire(&self, server: ServerId) -> bool {
        let mut core = self.wait_for_queue_space();
        let ticket = Ticket(core.next_ticket);
        core.next_ticket += 1;
        let answer = core.step(Event::Command(ticket, Command::Retire(server)));
        self.run_queue(core);
        matches!(answer, Some(Answer::Done | Answer::Already))
    }

    /// Returns the whole map. It must be sent with [`Host::reply`].
    pub(crate) fn whole_map(&self) -> WholeMap {
        self.read_map(|map| WholeMap::new(self.welcome.cluster, map))
    }

    /// Waits until the queue has room, or the host has failed.
    fn wait_for_queue_space(&self) -> MutexGuard<'_, Core> {
        let mut core = self.lock();
        while core.work.len() >= WORK_COUNT_MAX && !core.has_ended {
            core = self.room.wait(core).unwrap_or_else(PoisonError::into_inner);
        }
        core
    }

    /// Carries out the queue, unless another thread is doing that.
    fn run_queue<'a>(&'a self, mut core: MutexGuard<'a, Core>) {
        let Some(mut journal) = core.journal.take() else { return };
        let mut pushes = Pushes::default();
        while !core.work.is_empty() && !core.has_ended {
            let batch = std::mem::take(&mut core.work);
            self.room.notify_all();
            drop(core);
            let outcome = catch_panic(|| carry_out(batch, &mut *journal, &mut pushes));
            core = self.lock();
            if outcome.is_ok() && journal.is_long() {
                let snapshot = core.machine.snapshot();
                drop(core);
                let outcome = catch_panic(|| journal.cut(&snapshot));
                core = self.lock();
                self.end_on_error(&mut core, outcome);
            } else {
                self.end_on_error(&mut core, outcome);
            }
        }
        core.journal = Some(journal);
    }

    fn end_on_error(&self, core: &mut Core, outcome: Result<(), Error>) {
        let Err(error) = outcome else { return };
        core.has_ended = true;
        core.work.clear();
        self.room.notify_all();
        // Only the first of several failures is reported.
        self.failed.try_send(error).unwrap_or_default();
    }

    /// After a panic in the machine its state is unknown, so no more decisions are made.
    fn lock(&self) -> MutexGuard<'_, Core> {
        self.core.lock().unwrap_or_else(|poisoned| {
            let mut core = poisoned.into_inner();
            self.end_on_error(&mut core, Err(panic_error()));
            core
        })
    }
}

impl Core {
    /// Steps the machine and queues its actions. Returns its answer to a command.
    fn step(&mut self, event: Event) -> Option<Answer> {
        if self.has_ended {
            return None;
        }
        let (now, mut actions, mut answer): (Time, _, _) = (clock::now(), Vec::new(), None);
        self.machine.step(now, event, &mut actions);
        for action in actions {
            let work = match action {
                Action::Log(entry) => Some(Work::Log(entry)),
                Action::Send(connection, message) => {
                    self.connections.get(&connection).map(|to| Work::Send(to.clone(), message))
                }
                Action::Note(note) => Some(Work::Note(note)),
                Action::Close(connection) => self.connections.remove(&connection).map(Work::Close),
                Action::Answer(_, given) => {
                    answer = Some(given);
                    None
                }
            };
            self.work.extend(work);
        }
        answer
    }

    /// Queues an action. After a failure it is dropped, which closes the connection that waits for it.
    fn queue(&mut self, work: Work) {
        if !self.has_ended {
            self.work.push_back(work);
        }
    }
}

/// Turns a panic into an error, so that the thread always returns the journal.
fn catch_panic(work: impl FnOnce() -> Result<(), Error>) -> Result<(), Error> {
    catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|_| Err(panic_error()))
}

fn panic_error() -> Error {
    let what = "continue after a panic, which is in the log";
    Error::System { what, cause: std::io::Error::other("the deciding machine stopped") }
}

/// Makes the decisions of `batch` durable, then carries out the other actions in order.
fn carry_out(
    batch: VecDeque<Work>,
    journal: &mut dyn Journal,
    pushes: &mut Pushes,
) -> Result<(), Error> {
    let entries: Vec<_> = batch
        .iter()
        .filter_map(|work| match work {
            Work::Log(entry) => Some(entry),
            Work::Note(_) | Work::Send(..) | Work::Close(_) | Work::Reply(..) => None,
        })
        .collect();
    if !entries.is_empty() {
        journal.append(&entries)?;
    }
    for work in batch {
        match work {
            Work::Note(note) => log::info!("{note}"),
            Work::Log(entry) => log::info!("map {}: {}", entry.delta.to, entry.why),
            Work::Send(to, FromEcs::Push(delta)) => {
                to.queue(|out| out.extend_from_slice(pushes.line(delta)));
                to.flush();
            }
            Work::Send(to, message) => {
                to.queue(|out| write_from_ecs(out, &message));
                to.flush();
            }
            Work::Close(connection) => connection.close(),
            Work::Reply(place, reply) => place.complete(reply),
        }
    }
    Ok(())
}

/// The latest line with a map change. It is reused, because most servers get the same one.
#[derive(Debug, Default)]
struct Pushes {
    of: Option<(Version, Version)>,
    line: Vec<u8>,
}

impl Pushes {
    fn line(&mut self, delta: Delta) -> &[u8] {
        let of = Some((delta.from, delta.to));
        if self.of != of {
            self.line.clear();
            write_from_ecs(&mut self.line, &FromEcs::Push(delta));
            self.of = of;
        }
        &self.line
    }
}

#[cfg(test)]
#[path = "host_tests.rs"]
mod tests;
