//! Runs [`cluster::gossip::Gossip`] with a clock and connections. Gossip spreads maps, loads and
//! suspicions from server to server, so they travel even while the ECS is down.
//!
//! ```text
//! tick (50 ms) ─▶ gossip  (a lock of its own) ─▶ Send ─▶ a line on the connection to that server, dialled if there is none
//! lines ─────────▶                             ─▶ Pull ─▶ `pull <version>` ─▶ `push <json>` ─▶ the server's state machine
//! ```
//!
//! A connection is opened with `gossip 1 <me> <to> [<secret>]` and carries lines both ways. Any
//! line may be lost. Lines for a server that cannot be reached are dropped.
//!
//! Gossip decides nothing. It gives the server's state machine new maps, and the set of servers
//! that every peer suspects. The ECS uses these suspicions when a server asks for another one to be
//! removed (R15: an accuser that every peer suspects is not believed). The request `members` shows
//! how this server sees the others, also while the ECS is down.
//!
//! Messages to a server use one connection, opened by either side. If both sides dial at once, each
//! uses the other's connection only to receive and to answer pulls. When this server has opened
//! [`CONNECTION_COUNT_MAX`] connections, it closes the least recently used one before it opens
//! another.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use cluster::gossip::{
    Action, Event as GossipEvent, Gossip, Identity, Load, Message, Seen, Settings,
};
use cluster::lines::{DELTA_LEN_MAX, GossipLine, read_gossip, write_gossip};
use cluster::{Event, Incarnation, ServerId, Version};
use crossbeam_channel::Receiver;
use net::{Next, Replies};
use serde::Serialize;

use crate::clock;
use crate::node::Node;
use crate::peer::dialer::{Purpose, TUM_GREETING, Target, refusal_line};

/// The interval between ticks that gossip's state machine requires.
const TICK: Duration = Duration::from_millis(50);

/// Interval between two measurements of this server's load.
const LOAD_EVERY: Duration = Duration::from_secs(1);

/// The maximum bytes that may be queued while a connection is being opened: a few messages.
const QUEUED_LEN_MAX: usize = 16 << 10;

/// The maximum length of a line in bytes. The longest line carries a change of the map.
pub(super) const LINE_LEN_MAX: usize = DELTA_LEN_MAX + 64;

/// A server in the answer to `members`.
#[derive(Debug, Serialize)]
struct MemberView {
    server: String,
    address: String,
    seen: &'static str,
    incarnation: Incarnation,
    version: Version,
    keys: Option<u64>,
    bytes: Option<u64>,
    operations_a_second: Option<u64>,
    told_ms_ago: u64,
}

/// The maximum number of connections that this server opens for gossip. That covers every server of
/// a small cluster. In a large cluster, the least recently used connection is closed to make way
/// for the next.
const CONNECTION_COUNT_MAX: usize = 64;

/// The gossip state of a server in a cluster.
#[derive(Debug, Default)]
pub(crate) struct GossipState {
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// `None` until the ECS has given this process its incarnation.
    machine: Option<Gossip>,
    connections: BTreeMap<ServerId, Connection>,
    /// The version of the last map that gossip was given.
    version: Version,
    /// When the load was last measured.
    load_at: Option<Instant>,
    last_operation_count: u64,
    next_connection_id: u64,
    /// How often the set of servers that every peer suspects has changed, and that set.
    unanimous_suspects: (u64, BTreeSet<ServerId>),
    has_ended: bool,
}

/// A connection to a server, or one being made.
#[derive(Debug)]
struct Connection {
    id: u64,
    /// `None` while the connection is being opened.
    sender: Option<net::Sender>,
    /// The lines that wait until the connection is open.
    queued: Vec<u8>,
    is_outgoing: bool,
    used_at: Instant,
}

/// The highest sequence number seen so far. It detects stale updates when several threads deliver
/// them in any order.
#[derive(Debug, Default)]
pub(crate) struct HighestSeen(u64);

impl HighestSeen {
    /// Stores `number` if it is higher than all earlier ones, and returns whether it is. Numbers
    /// start at 1.
    fn is_newer(&mut self, number: u64) -> bool {
        let is_newer = number > self.0;
        self.0 = self.0.max(number);
        is_newer
    }
}

impl GossipState {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    /// Gives gossip's state machine an event. Does nothing before that state machine exists.
    fn step(&mut self, event: GossipEvent<'_>) -> Vec<Action> {
        let mut actions = Vec::new();
        if let Some(machine) = &mut self.machine {
            machine.step(clock::now(), event, &mut actions);
        }
        for action in &actions {
            if let Action::UnanimousSuspects(servers) = action {
                self.unanimous_suspects = (self.unanimous_suspects.0 + 1, servers.clone());
            }
        }
        actions
    }

    /// Registers an open connection, and returns its id. Returns `None` if lines are not to be sent
    /// on it.
    fn open(&mut self, to: ServerId, sender: net::Sender, is_outgoing: bool) -> Option<u64> {
        if self.has_ended {
            return None;
        }
        match self.connections.get_mut(&to) {
            Some(connection)
                if connection.is_outgoing == is_outgoing && connection.sender.is_none() =>
            {
                sender.queue(|out| out.extend_from_slice(&connection.queued));
                connection.queued = Vec::new();
                connection.sender = Some(sender);
                Some(connection.id)
            }
            // One connection for sending is enough. This one only receives.
            Some(_) => None,
            None => {
                self.next_connection_id += 1;
                let connection_id = self.next_connection_id;
                let connection = Connection {
                    id: connection_id,
                    sender: Some(sender),
                    queued: Vec::new(),
                    is_outgoing,
                    used_at: Instant::now(),
                };
                self.connections.insert(to, connection);
                Some(connection_id)
            }
        }
    }

    fn close(&mut self, to: ServerId, connection_id: u64) {
        if self.connections.get(&to).is_some_and(|connection| connection.id == connection_id) {
            self.connections.remove(&to);
        }
    }

    /// Closes the least recently used outgoing connection if their number has reached the limit.
    fn close_oldest_if_full(&mut self) {
        let outgoing = || self.connections.iter().filter(|(_, connection)| connection.is_outgoing);
        if outgoing().count() < CONNECTION_COUNT_MAX {
            return;
        }
        let oldest = outgoing().min_by_key(|(_, connection)| connection.used_at).map(|(id, _)| *id);
        if let Some(connection) = oldest.and_then(|id| self.connections.remove(&id))
            && let Some(sender) = connection.sender
        {
            sender.close();
        }
    }
}

impl Node {
    /// Runs the gossip thread.
    pub(crate) fn gossip(self: &Arc<Self>, stopped: &Receiver<()>) {
        let ticks = crossbeam_channel::tick(TICK);
        loop {
            crossbeam_channel::select! {
                recv(stopped) -> _ => return,
                recv(ticks) -> _ => self.gossip_tick(),
            }
        }
    }

    fn gossip_tick(self: &Arc<Self>) {
        // Read what gossip needs from the server's state machine.
        let known = self.peers.gossip.lock().version;
        let (incarnation, address, map, operation_count) = self.inspect(|core| {
            let map = core.machine().map();
            let is_newer = map.version() > known;
            let address = map.known_servers().get(&self.id).map(|server| server.address.clone());
            let operation_count = core.submitted_count();
            (
                core.machine().incarnation(),
                address,
                is_newer.then(|| core.machine().shared_map()),
                operation_count,
            )
        });
        let Some(address) = address.filter(|_| incarnation > Incarnation(0)) else { return };
        // Step gossip under its own lock, and execute its actions after releasing that.
        let mut actions = Vec::new();
        {
            let mut state = self.peers.gossip.lock();
            if state.has_ended {
                return;
            }
            state.machine.get_or_insert_with(|| {
                let me = Identity { server: self.id, incarnation, address: address.into() };
                Gossip::new(Settings::default(), me, self.run_id)
            });
            if let Some(map) = map {
                state.version = map.version();
                actions.extend(state.step(GossipEvent::Map(&map)));
            }
            if let Some(load) = self.load(&mut state, operation_count) {
                actions.extend(state.step(GossipEvent::Load(load)));
            }
            actions.extend(state.step(GossipEvent::Tick));
        }
        self.run_gossip_actions(actions);
    }

    /// Measures this server's load, unless the last measurement is newer than [`LOAD_EVERY`].
    fn load(&self, state: &mut State, operation_count: u64) -> Option<Load> {
        let since = state.load_at.map(|at| at.elapsed());
        if since.is_some_and(|since| since < LOAD_EVERY) {
            return None;
        }
        let millis = since.map_or(1000, |since| since.as_millis().max(1));
        let rate =
            u128::from(operation_count.saturating_sub(state.last_operation_count)) * 1000 / millis;
        (state.load_at, state.last_operation_count) = (Some(Instant::now()), operation_count);
        let stats = self.store.stats();
        Some(Load {
            key_count: u64::try_from(stats.key_count).unwrap_or(u64::MAX),
            stored_len: stats.live_len,
            op_rate: u64::try_from(rate).unwrap_or(u64::MAX),
        })
    }

    fn run_gossip_actions(self: &Arc<Self>, actions: Vec<Action>) {
        let version = self.peers.gossip.lock().version;
        for action in actions {
            match action {
                Action::Send { to, address, message } => {
                    self.send_gossip(to, &address, &GossipLine::Message(message));
                }
                Action::Pull { from, address } => {
                    self.send_gossip(from, &address, &GossipLine::Pull { version });
                }
                Action::UnanimousSuspects(_) => {
                    let (number, servers) = self.peers.gossip.lock().unanimous_suspects.clone();
                    self.run(|core| {
                        // The state machine is given only changes of the set, so their order
                        // matters, and another thread may already have given it a newer set.
                        if core.unanimous_suspects.is_newer(number) {
                            core.step(Event::UnanimousSuspects(servers));
                        }
                    });
                }
                Action::Changed { server, before, after } => {
                    log::debug!("server {server} was seen {before:?}, and is now seen {after:?}");
                }
            }
        }
    }

    /// Sends a line, and connects first if necessary.
    fn send_gossip(self: &Arc<Self>, to: ServerId, address: &str, line: &GossipLine) {
        let mut state = self.peers.gossip.lock();
        if let Some(Connection { sender, queued, used_at, .. }) = state.connections.get_mut(&to) {
            *used_at = Instant::now();
            if let Some(sender) = sender {
                let sender = sender.clone();
                drop(state);
                sender.queue(|out| write_gossip(out, line));
                sender.flush();
            } else if queued.len() < QUEUED_LEN_MAX {
                write_gossip(queued, line);
            }
            return;
        }
        // There is no connection. Queue the line on a new one, and dial.
        if address.is_empty() || state.has_ended {
            return;
        }
        state.close_oldest_if_full();
        state.next_connection_id += 1;
        let connection_id = state.next_connection_id;
        let mut queued = Vec::new();
        write_gossip(&mut queued, line);
        let used_at = Instant::now();
        state.connections.insert(
            to,
            Connection { id: connection_id, sender: None, queued, is_outgoing: true, used_at },
        );
        drop(state);
        self.dial_gossip(to, connection_id, address);
    }

    fn dial_gossip(self: &Arc<Self>, to: ServerId, connection_id: u64, address: &str) {
        self.dial(
            Target { purpose: Purpose::Gossip, to, address: address.to_owned() },
            move |node, replies| GossipSession::dialled(node, to, replies),
            move |node, _| node.gossip_unreachable(to, connection_id),
        );
    }

    fn gossip_unreachable(self: &Arc<Self>, to: ServerId, connection_id: u64) {
        let actions = {
            let mut state = self.peers.gossip.lock();
            state.close(to, connection_id);
            state.step(GossipEvent::Unreachable(to))
        };
        self.run_gossip_actions(actions);
    }

    fn receive_gossip(self: &Arc<Self>, from: ServerId, message: Message) {
        let actions = self.peers.gossip.lock().step(GossipEvent::Received { from, message });
        self.run_gossip_actions(actions);
    }

    /// Tells other servers that this one stops on purpose, and ends gossip.
    pub(crate) fn end_gossip(self: &Arc<Self>) {
        let actions = self.peers.gossip.lock().step(GossipEvent::Leave);
        self.run_gossip_actions(actions);
        let connections = {
            let mut state = self.peers.gossip.lock();
            state.has_ended = true;
            std::mem::take(&mut state.connections)
        };
        for sender in connections.into_values().filter_map(|it| it.sender) {
            sender.close();
        }
    }

    /// Returns the servers that gossip considers dead, or that have left.
    pub(crate) fn dead_servers(&self) -> std::collections::BTreeSet<ServerId> {
        let views =
            self.peers.gossip.lock().machine.as_ref().map(|machine| machine.views(clock::now()));
        let dead =
            views.into_iter().flatten().filter(|view| matches!(view.seen, Seen::Dead | Seen::Left));
        dead.map(|view| view.server).collect()
    }

    /// Appends this server's view of all servers, as one line.
    pub fn write_members(&self, out: &mut Vec<u8>) {
        let state = self.peers.gossip.lock();
        let views = state.machine.as_ref().map(|machine| machine.views(clock::now()));
        let shown: Vec<MemberView> = views
            .unwrap_or_default()
            .into_iter()
            .map(|view| MemberView {
                server: view.server.to_string(),
                address: view.address.to_string(),
                seen: match view.seen {
                    Seen::Alive => "alive",
                    Seen::Suspect => "suspect",
                    Seen::Dead => "dead",
                    Seen::Left => "left",
                },
                incarnation: view.life.incarnation,
                version: view.version,
                keys: view.load.map(|load| load.key_count),
                bytes: view.load.map(|load| load.stored_len),
                operations_a_second: view.load.map(|load| load.op_rate),
                told_ms_ago: u64::try_from(view.load_age.as_millis()).unwrap_or(u64::MAX),
            })
            .collect();
        drop(state);
        out.extend_from_slice(b"members_success ");
        // Serializing these types cannot fail.
        out.extend_from_slice(&serde_json::to_vec(&shown).unwrap_or_default());
        out.extend_from_slice(b"\r\n");
    }
}

/// A gossip connection.
#[derive(Debug)]
pub(crate) struct GossipSession {
    node: Arc<Node>,
    peer: ServerId,
    /// `None` if lines are sent on another connection.
    connection_id: Option<u64>,
    sender: net::Sender,
    /// Whether the next line may be `TUM_GREETING`, which must be skipped.
    may_get_greeting: bool,
}

impl net::Session for GossipSession {
    fn handle(&mut self, lines: &[u8], replies: &mut Replies) -> Next {
        self.handle_lines(lines, replies)
    }
}

impl GossipSession {
    /// Returns the session of a connection that this server opened.
    fn dialled(node: &Arc<Node>, peer: ServerId, replies: &mut Replies) -> Self {
        let sender = replies.sender();
        let connection_id = node.peers.gossip.lock().open(peer, sender.clone(), true);
        sender.flush();
        Self { node: Arc::clone(node), peer, connection_id, sender, may_get_greeting: true }
    }

    /// Returns the session of a connection that the peer opened.
    pub(crate) fn accepted(node: &Arc<Node>, peer: ServerId, replies: &mut Replies) -> Self {
        replies.limit_lines(LINE_LEN_MAX);
        replies.limit_idle(None);
        let sender = replies.sender();
        let connection_id = node.peers.gossip.lock().open(peer, sender.clone(), false);
        Self { node: Arc::clone(node), peer, connection_id, sender, may_get_greeting: false }
    }

    /// Handles complete lines.
    pub(crate) fn handle_lines(&mut self, lines: &[u8], replies: &mut Replies) -> Next {
        for line in lines.split_inclusive(|byte| *byte == b'\n') {
            if std::mem::take(&mut self.may_get_greeting) && line.starts_with(TUM_GREETING) {
                continue;
            }
            match read_gossip(line.strip_suffix(b"\n").unwrap_or(line)) {
                Ok(GossipLine::Message(message)) => self.node.receive_gossip(self.peer, message),
                Ok(GossipLine::Pull { version }) => self.push_map(version),
                Ok(GossipLine::Push(delta)) => self.node.handle(Event::GossipedDelta(delta)),
                Err(error) => {
                    log::debug!("invalid gossip from server {}: {error}", self.peer);
                    replies.buffer().extend_from_slice(&refusal_line(&error.to_string()));
                    return Next::Close;
                }
            }
        }
        Next::Continue
    }

    /// Sends the peer the changes of the map since a version.
    fn push_map(&self, version: Version) {
        let delta = self.node.inspect(|core| {
            let map = core.machine().map();
            (map.version() > version).then(|| map.since(version))
        });
        if let Some(delta) = delta {
            self.sender.queue(|out| write_gossip(out, &GossipLine::Push(delta)));
            self.sender.flush();
        }
    }
}

impl Drop for GossipSession {
    fn drop(&mut self) {
        if let Some(connection_id) = self.connection_id {
            self.node.peers.gossip.lock().close(self.peer, connection_id);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_that_was_overtaken_is_not_newer() {
        let mut highest = HighestSeen::default();
        let are_newer = [1, 3, 2, 3, 4].map(|number| highest.is_newer(number));
        assert_eq!(are_newer, [true, true, false, false, true]);
    }
}
