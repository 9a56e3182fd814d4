//! Runs the node's state machine under one lock, and executes its actions.
//!
//! ```text
//!  connections' threads, tick ──event──▶ [ node ] ──▶ lines, queued under the lock and sent after it
//!                                         ▲     │ Store
//!                                  Stored └─ the thread `store`: append and sync
//! ```
//!
//! The node itself holds back any action that must wait for a sync, so the host never waits while
//! it holds the lock. If a write fails, the waiting connections get no reply, and the process
//! exits.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use cluster::coordinator::spawn::Spawned;
use cluster::coordinator::{Answer, ConnectionId, Coordinator, Objection, Ticket};
use cluster::lines::{NO_CLUSTER, write_from_ecs, write_refusal, write_welcome};
use cluster::{ServerId, Time, ToEcs};
use consensus::{Action, Event, Message, Node, Outcome, Write};
use crossbeam_channel::{RecvTimeoutError, Sender as Channel, bounded};
use log::Level;

use crate::clock;
use crate::error::Error;
use crate::node_links::NodeLinks;
use crate::open_ports::OpenPorts;
use crate::refusing_servers::RefusingServers;
use crate::server_facts::ServerFacts;
use crate::server_queries::ServerQueries;

/// The node's state machine, with its connections and the state shared between threads.
#[derive(Debug)]
pub(crate) struct Host {
    pub(crate) queries: ServerQueries,
    pub(crate) open_ports: OpenPorts,
    /// When the web page last requested the status.
    page_seen_at: Mutex<Option<Instant>>,
    server_facts: Mutex<BTreeMap<ServerId, ServerFacts>>,
    refusing_servers: Mutex<RefusingServers>,
    core: Mutex<Core>,
    links: NodeLinks,
    /// Wakes threads that wait for the node's state to change.
    changed: Condvar,
    /// Reports the fatal error that stops the node.
    failed: Channel<Error>,
}

#[derive(Debug)]
struct Core {
    node: Node,
    connections: BTreeMap<ConnectionId, net::Sender>,
    /// The operators that wait for an answer.
    waiting: BTreeMap<Ticket, Channel<Outcome>>,
    /// The counter from which connection ids and tickets are taken. A ticket identifies an
    /// operator's request.
    count: u64,
    /// The status of the spawned processes, if `--spawn-command` is set.
    spawned: Option<Spawned>,
    /// The channel to the `store` thread. `None` once the host has ended.
    writes: Option<Channel<Write>>,
}

/// Work that is deferred until the lock is released.
enum Effect {
    Flush(net::Sender),
    Close(net::Sender),
    Log(Level, String),
    OldFolder(ServerId, String),
}

/// Why an operator gets no answer.
#[derive(Debug)]
pub(crate) enum Unanswered {
    /// This node is not the leader, so nothing was done. The text says which node to ask.
    NotLeader(String),
    /// The node cannot be removed.
    Refused(&'static str),
    /// This node lost its leadership during the command.
    Deposed,
    /// The decisions were not stored in time.
    Late,
    /// The process is ending.
    Ended,
}

impl Host {
    /// Returns a host for `node`. The receiver of `writes` must report the outcome of each write
    /// with [`Host::stored`].
    pub(crate) fn new(
        node: Node,
        writes: Channel<Write>,
        failed: Channel<Error>,
        queries: ServerQueries,
        open_ports: OpenPorts,
    ) -> Self {
        let (connections, waiting, writes) = (BTreeMap::new(), BTreeMap::new(), Some(writes));
        Self {
            links: NodeLinks::new(queries.clone()),
            queries,
            open_ports,
            page_seen_at: Mutex::default(),
            server_facts: Mutex::default(),
            refusing_servers: Mutex::default(),
            core: Mutex::new(Core { node, connections, waiting, count: 0, spawned: None, writes }),
            changed: Condvar::new(),
            failed,
        }
    }

    /// Registers a server's connection.
    pub(crate) fn connect(&self, sender: net::Sender) -> ConnectionId {
        let mut core = self.lock();
        core.count += 1;
        let connection = ConnectionId(core.count);
        core.connections.insert(connection, sender);
        self.step(core, Event::Connected(connection));
        connection
    }

    /// Handles a server's message. Blocks while too many replies are queued, so that the server's
    /// connection is not read meanwhile.
    pub(crate) fn receive(&self, connection: ConnectionId, message: ToEcs) {
        let is_full = |core: &mut Core| core.node.is_backlogged() && core.writes.is_some();
        let core = self.changed.wait_while(self.lock(), is_full);
        self.step(self.unless_poisoned(core), Event::Received(connection, message));
    }

    /// Notes that a server's connection has ended.
    pub(crate) fn disconnect(&self, connection: ConnectionId) {
        let mut core = self.lock();
        core.connections.remove(&connection);
        self.step(core, Event::Closed(connection));
    }

    /// Handles another node's message, which came from `ip`.
    pub(crate) fn receive_from_node(&self, message: Message, ip: IpAddr) {
        self.links.note_heard(message.address(), ip);
        self.handle(Event::FromNode(Box::new(message)));
    }

    /// Sends the node a timer tick, and closes idle connections to other nodes.
    pub(crate) fn tick(&self) {
        self.links.close_idle();
        self.handle(Event::Tick);
    }

    /// Reports the outcome of a write: whether the log is now long enough for a snapshot, or the
    /// error.
    pub(crate) fn stored(&self, outcome: Result<bool, Error>) {
        match outcome {
            Ok(is_long) => self.handle(Event::Stored { is_long }),
            Err(error) => self.fail(&mut self.lock(), error),
        }
    }

    /// Steps the node.
    pub(crate) fn handle(&self, event: Event) {
        self.step(self.lock(), event);
    }

    /// Calls `see` on the node and returns its result, which may reflect uncommitted decisions.
    pub(crate) fn peek<T>(&self, see: impl FnOnce(&Node, Time) -> T) -> T {
        see(&self.lock().node, clock::now())
    }

    /// Like [`peek`](Self::peek), but calls `see` on the coordinator. Returns `None` if this node
    /// is not the leader.
    pub(crate) fn peek_leader<T>(&self, see: impl FnOnce(&Coordinator, Time) -> T) -> Option<T> {
        self.peek(|node, now| node.coordinator().map(|coordinator| see(coordinator, now)))
    }

    /// Calls `see` on the coordinator, which exists only on the leader. Returns the result after
    /// two conditions hold: the state that `see` read is committed, and the node has confirmed that
    /// it was still the leader (R36).
    pub(crate) fn look<T>(
        &self,
        wait_max: Duration,
        see: impl FnOnce(&Node, &Coordinator, Time) -> T,
    ) -> Result<T, Unanswered> {
        let core = self.lock();
        let seen = core.node.coordinator().map(|it| see(&core.node, it, clock::now()));
        self.ask(core, wait_max, Event::Confirm)?;
        seen.ok_or_else(|| self.not_leader())
    }

    /// Executes an operator's command, and waits for its answer.
    pub(crate) fn command(
        &self,
        wait_max: Duration,
        event: impl FnOnce(Ticket) -> Event,
    ) -> Result<Answer, Unanswered> {
        self.ask(self.lock(), wait_max, event)
    }

    fn ask(
        &self,
        mut core: MutexGuard<'_, Core>,
        wait_max: Duration,
        event: impl FnOnce(Ticket) -> Event,
    ) -> Result<Answer, Unanswered> {
        if core.writes.is_none() {
            return Err(Unanswered::Ended);
        }
        // Requests that timed out stay queued, so refuse new ones before they pile up behind a hung
        // disk.
        if core.node.is_backlogged() && core.node.sync_age(clock::now()) > wait_max {
            return Err(Unanswered::Late);
        }
        core.count += 1;
        let (ticket, (answer, answered)) = (Ticket(core.count), bounded(1));
        core.waiting.insert(ticket, answer);
        self.step(core, event(ticket));
        match answered.recv_timeout(wait_max) {
            Ok(Outcome::Answered(answer)) => Ok(answer),
            Ok(Outcome::Refused(why)) => Err(Unanswered::Refused(why)),
            Ok(Outcome::NotLeader) => Err(self.not_leader()),
            Ok(Outcome::Unknown) => Err(Unanswered::Deposed),
            Err(RecvTimeoutError::Timeout) => Err(Unanswered::Late),
            Err(RecvTimeoutError::Disconnected) => Err(Unanswered::Ended),
        }
    }

    /// Returns the redirect that this node sends when it is not the leader.
    pub(crate) fn not_leader(&self) -> Unanswered {
        Unanswered::NotLeader(self.peek(|node, now| {
            let nodes = node.addresses().join(",");
            match node.leader_address(now).filter(|_| node.coordinator().is_none()) {
                Some(leader) => format!("not the leader; ask {leader}; the nodes are {nodes}"),
                None => format!("no leader; the nodes are {nodes}"),
            }
        }))
    }

    /// Waits up to `wait_max` until this node is the leader or has ended.
    pub(crate) fn wait_to_lead(&self, wait_max: Duration) {
        let is_early = |core: &mut Core| core.node.coordinator().is_none() && core.writes.is_some();
        drop(self.changed.wait_timeout_while(self.lock(), wait_max, is_early));
    }

    /// Records that a server refuses this ECS.
    pub(crate) fn note_refusal(&self, server: ServerId, why: &str) {
        if self.refusing_servers().note(server, why.to_owned()) {
            log::error!("server {server} refuses this ECS: {why}; see `ecs rebuild`");
        }
    }

    pub(crate) fn refusing_servers(&self) -> MutexGuard<'_, RefusingServers> {
        self.refusing_servers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns when the web page last requested the status.
    pub(crate) fn page_seen_at(&self) -> MutexGuard<'_, Option<Instant>> {
        self.page_seen_at.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the latest facts that each connected server reported.
    pub(crate) fn server_facts(&self) -> MutexGuard<'_, BTreeMap<ServerId, ServerFacts>> {
        self.server_facts.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the status of the spawned processes, if `--spawn-command` is set.
    pub(crate) fn spawned(&self) -> Option<Spawned> {
        self.lock().spawned.clone()
    }

    /// Records the status of the spawned processes, and tells the node which servers they run.
    pub(crate) fn set_spawned(&self, spawned: Spawned, servers: BTreeSet<ServerId>) {
        let mut core = self.lock();
        core.spawned = Some(spawned);
        core.node.set_spawned(servers);
    }

    /// Stops the node. Operators that are waiting for an answer get none.
    pub(crate) fn end(&self) {
        self.end_core(&mut self.lock());
    }

    fn end_core(&self, core: &mut Core) {
        core.writes = None;
        core.waiting.clear();
        self.links.close_all();
        self.changed.notify_all();
    }

    fn fail(&self, core: &mut Core, error: Error) {
        self.end_core(core);
        // Only the first of several failures is reported.
        self.failed.try_send(error).unwrap_or_default();
    }

    fn step(&self, mut core: MutexGuard<'_, Core>, event: Event) {
        if core.writes.is_none() {
            return;
        }
        let (mut actions, mut effects) = (Vec::new(), Vec::new());
        core.node.step(clock::now(), event, &mut actions);
        actions.into_iter().for_each(|action| self.execute(&mut core, action, &mut effects));
        drop(core);
        self.changed.notify_all();
        for effect in effects {
            match effect {
                Effect::Flush(sender) => sender.flush(),
                Effect::Close(sender) => sender.close(),
                Effect::Log(level, text) => log::log!(level, "{text}"),
                Effect::OldFolder(server, why) => self.note_refusal(server, &why),
            }
        }
    }

    fn execute(&self, core: &mut Core, action: Action, effects: &mut Vec<Effect>) {
        match action {
            Action::Store(write) => drop(core.writes.as_ref().map(|writes| writes.send(write))),
            Action::ToNode(address, message) => {
                effects.extend(self.links.queue(&address, message.to_line()).map(Effect::Flush));
            }
            Action::Welcome(to, welcome) => {
                effects.extend(core.send(to, |out| write_welcome(out, &welcome)))
            }
            Action::AskCluster(to) => {
                effects.extend(core.send(to, |out| write_refusal(out, NO_CLUSTER)))
            }
            Action::Announce(to, announcement) => {
                effects.extend(core.send(to, |out| announcement.write(out)))
            }
            Action::ToServer(to, message) => {
                effects.extend(core.send(to, |out| write_from_ecs(out, &message)))
            }
            Action::Object(to, server, why @ Objection::OldFolder { .. }) => {
                effects.push(Effect::OldFolder(server, why.to_string()));
                effects.extend(core.refuse(to, &format!("{why}; see `ecs rebuild`")));
            }
            Action::Object(to, _, why) => effects.extend(core.refuse(to, &why.to_string())),
            Action::Close(connection) => effects.extend(core.close(connection)),
            Action::Answer(ticket, outcome) => {
                // The operator may have stopped waiting.
                let waiting = core.waiting.remove(&ticket);
                waiting.into_iter().for_each(|it| it.send(outcome).unwrap_or_default());
            }
            Action::Decided(entry) => {
                effects.push(Effect::Log(
                    Level::Info,
                    format!("map {}: {}", entry.delta.to, entry.why),
                ));
            }
            Action::Note(note) => effects.push(Effect::Log(Level::Info, note)),
            Action::Warn(warning) => effects.push(Effect::Log(Level::Warn, warning)),
            Action::Stop(why) => self.fail(core, Error::Node(why)),
        }
    }

    fn lock(&self) -> MutexGuard<'_, Core> {
        self.unless_poisoned(self.core.lock())
    }

    /// Unwraps a lock result. After a panic the node's state is unknown, so a poisoned lock stops
    /// the node, and no more decisions are made.
    fn unless_poisoned<'a>(
        &self,
        locked: std::sync::LockResult<MutexGuard<'a, Core>>,
    ) -> MutexGuard<'a, Core> {
        locked.unwrap_or_else(|poisoned| {
            let mut core = poisoned.into_inner();
            self.fail(&mut core, Error::after_panic());
            core
        })
    }
}

impl Core {
    fn send(&self, to: ConnectionId, write: impl FnOnce(&mut Vec<u8>)) -> Option<Effect> {
        let sender = self.connections.get(&to)?;
        sender.queue(write).then(|| Effect::Flush(sender.clone()))
    }

    fn refuse(&mut self, to: ConnectionId, why: &str) -> impl Iterator<Item = Effect> + use<> {
        self.send(to, |out| write_refusal(out, why)).into_iter().chain(self.close(to))
    }

    fn close(&mut self, connection: ConnectionId) -> Option<Effect> {
        self.connections.remove(&connection).map(Effect::Close)
    }
}

#[cfg(test)]
#[path = "host_tests.rs"]
mod tests;
