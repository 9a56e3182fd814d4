//! The simulated network. A connection is two streams of messages, which arrive in order after
//! random delays. When a connection breaks, each stream loses its messages from some point on.
//!
//! ```text
//! send ──▶ on its way (a delay of its own, never before the one ahead) ──▶ arrives ──▶ the machine
//!              │ partition: held until it ends                               ▲
//!              └ break: a random suffix is lost, the rest lies in the        │
//!                receiver's buffer and is handed over late ──────────────────┘ even after a newer connection's
//! ```
//!
//! Connections are independent, so messages on different connections overtake each other freely.
//! The two ends learn of a break at different times.

use std::collections::VecDeque;

use cluster::lines::Announcement;
use cluster::{FromEcs, Message, Record, Session, SlotMessage, ToEcs};
use fastrand::Rng;

use crate::queue::{MS, Nanos, Queue, SECOND, What};

/// A message in flight.
#[derive(Debug)]
pub enum Parcel {
    /// Between servers.
    Peer(Message),
    /// Tells the other host that the connection was opened.
    Open,
    /// To the coordinator.
    ToEcs(ToEcs),
    /// From the coordinator.
    FromEcs(FromEcs),
    /// From a node of the replicated ECS.
    Announce(Announcement),
}

/// What a connection is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// Records, or messages to and from the coordinator.
    Data,
    /// Heartbeats and lease renewals.
    Heartbeats,
}

impl Parcel {
    /// Returns the total length of the records in the message.
    fn len(&self) -> u64 {
        let Self::Peer(Message::Slot { body, .. }) = self else { return 0 };
        let records = match body {
            SlotMessage::Prepare { record, .. } => std::slice::from_ref(record),
            SlotMessage::Group { records, .. } | SlotMessage::Chunk { records, .. } => records,
            SlotMessage::State(state) => &state.records,
            _ => &[],
        };
        records.iter().map(Record::byte_len).sum::<usize>() as u64
    }
}

/// The longest time that a heartbeat waits in the buffers of a link that is full of records.
const FULL_LINK_DELAY_MAX: Nanos = 60 * MS;

/// One direction of a connection.
#[derive(Debug, Default)]
pub struct Pipe {
    queue: VecDeque<Parcel>,
    last_at: Nanos,
    /// When the last record has left the sender.
    sent_at: Nanos,
    held: usize,
    turn: u32,
    is_buffered: bool,
}

/// A connection.
#[derive(Debug)]
pub struct Conn {
    /// The nodes at the two ends. The first one opened the connection.
    pub nodes: [usize; 2],
    /// The incarnations of the two nodes.
    pub boots: [u32; 2],
    /// The session of a connection between servers. A connection to the coordinator has none.
    pub session: Option<Session>,
    /// What the connection is for.
    pub purpose: Purpose,
    /// For each end, whether it has closed the connection or was told that it is closed.
    pub is_closed: [bool; 2],
    /// Whether the accepting end has seen the connection.
    pub is_met: bool,
    is_dead: bool,
    /// Streams towards the ends.
    pipes: [Pipe; 2],
}

/// All connections, and the faults that affect them.
#[derive(Debug)]
pub struct Network {
    /// All connections of the run, including closed ones.
    pub conns: Vec<Conn>,
    live: Vec<usize>,
    node_count: usize,
    blocked: Vec<u8>,
    /// The number of active faults that slow the network.
    pub slow: u32,
    /// The bytes per second from one server to another, if there is a limit.
    pub bandwidth: Option<u64>,
    /// For each node, the number of active faults that block its data connections to other servers.
    pub choked: Vec<u8>,
    rng: Rng,
}

/// Draws how long a message takes.
pub fn delay(rng: &mut Rng, is_slow: bool) -> Nanos {
    let draw = rng.u64(..);
    let (kind, size) = (draw & 0xff, draw >> 8);
    if is_slow && kind < 160 {
        return MS + size % (149 * MS);
    }
    if kind < 230 { 50_000 + size % 300_000 } else { 50_000 + size % 1_950_000 }
}

impl Network {
    /// Returns a network of `node_count` nodes.
    pub fn new(node_count: usize, rng: Rng) -> Self {
        let blocked = vec![0; node_count * node_count];
        let (conns, live, choked) = (Vec::new(), Vec::new(), vec![0; node_count]);
        Self { conns, live, node_count, blocked, slow: 0, bandwidth: None, choked, rng }
    }

    /// Draws how long a message takes.
    pub fn delay(&mut self) -> Nanos {
        delay(&mut self.rng, self.slow > 0)
    }

    /// Returns whether messages from one node to the other are held now.
    pub fn is_blocked(&self, from: usize, to: usize) -> bool {
        self.blocked[from * self.node_count + to] > 0
    }

    /// Returns whether either direction between two nodes is blocked.
    pub fn is_cut(&self, a: usize, b: usize) -> bool {
        self.is_blocked(a, b) || self.is_blocked(b, a)
    }

    /// Makes a connection.
    pub fn open(&mut self, nodes: [usize; 2], boots: [u32; 2], session: Option<Session>) -> usize {
        let index = self.conns.len();
        self.conns.push(Conn {
            nodes,
            boots,
            session,
            purpose: Purpose::Data,
            is_closed: [false; 2],
            is_met: false,
            is_dead: false,
            pipes: Default::default(),
        });
        self.live.push(index);
        index
    }

    /// Sends a message to one end of a connection.
    pub fn send(&mut self, conn: usize, end: usize, parcel: Parcel, now: Nanos, queue: &mut Queue) {
        let mut delay = self.delay();
        let c = &self.conns[conn];
        if c.is_dead {
            return;
        }
        if c.purpose == Purpose::Heartbeats && self.bandwidth.is_some() {
            delay += self.backlog(c.nodes[1 - end], c.nodes[end], now).min(FULL_LINK_DELAY_MAX);
        }
        let pipe = &mut self.conns[conn].pipes[end];
        if let Some(bandwidth) = self.bandwidth {
            pipe.sent_at = pipe.sent_at.max(now) + parcel.len() * SECOND / bandwidth;
            delay += pipe.sent_at - now;
        }
        pipe.queue.push_back(parcel);
        pipe.last_at = pipe.last_at.max(now + delay);
        queue.push(pipe.last_at, What::Deliver { conn, end, turn: pipe.turn });
    }

    /// Returns how long it takes until all records from one node to another have left.
    pub fn backlog(&self, from: usize, to: usize, now: Nanos) -> Nanos {
        let of = |conn: &usize| {
            let c = &self.conns[*conn];
            let end = (0..2).find(|end| c.nodes[*end] == to && c.nodes[1 - end] == from)?;
            Some(c.pipes[end].sent_at.saturating_sub(now))
        };
        self.live.iter().filter_map(of).max().unwrap_or(0)
    }

    /// Returns whether records are arriving at an end now, piece by piece.
    pub fn is_arriving(&self, conn: usize, end: usize, now: Nanos) -> bool {
        let pipe = &self.conns[conn].pipes[end];
        let is_first_long = pipe.queue.front().is_some_and(|first| first.len() > 0);
        is_first_long && pipe.sent_at > now && !self.is_held(conn, end)
    }

    fn is_held(&self, conn: usize, end: usize) -> bool {
        let c = &self.conns[conn];
        let is_of_records = c.purpose == Purpose::Data && c.session.is_some();
        self.is_blocked(c.nodes[1 - end], c.nodes[end])
            || is_of_records && c.nodes.iter().any(|node| self.choked[*node] > 0)
    }

    /// Ends a fault that blocked a node's data connections, and releases the held messages.
    pub fn unchoke(&mut self, node: usize, now: Nanos, queue: &mut Queue) {
        self.choked[node] -= 1;
        for conn in self.of(node) {
            (0..2).for_each(|end| self.release(conn, end, now, queue));
        }
    }

    /// Returns the message that arrives now, if it is not held.
    pub fn arrive(&mut self, conn: usize, end: usize, turn: u32) -> Option<Parcel> {
        let is_blocked = self.is_held(conn, end);
        let pipe = &mut self.conns[conn].pipes[end];
        if pipe.turn != turn {
            return None;
        }
        if is_blocked && !pipe.is_buffered {
            pipe.held += 1;
            return None;
        }
        pipe.queue.pop_front()
    }

    /// Blocks one direction between two nodes. The connections between them break at one end after
    /// a while.
    pub fn block(&mut self, from: usize, to: usize) {
        self.blocked[from * self.node_count + to] += 1;
    }

    /// Removes one block from a direction. If it was the last, releases the held messages.
    pub fn unblock(&mut self, from: usize, to: usize, now: Nanos, queue: &mut Queue) {
        let count = &mut self.blocked[from * self.node_count + to];
        *count -= 1;
        if *count > 0 {
            return;
        }
        for index in 0..self.live.len() {
            let conn = self.live[index];
            for end in 0..2 {
                let nodes = self.conns[conn].nodes;
                if nodes[1 - end] == from && nodes[end] == to {
                    self.release(conn, end, now, queue);
                }
            }
        }
    }

    fn release(&mut self, conn: usize, end: usize, now: Nanos, queue: &mut Queue) {
        let delay = self.delay();
        let pipe = &mut self.conns[conn].pipes[end];
        pipe.last_at = pipe.last_at.max(now + delay);
        for _ in 0..std::mem::take(&mut pipe.held) {
            queue.push(now + delay, What::Deliver { conn, end, turn: pipe.turn });
        }
    }

    /// Returns the open connections of a node.
    pub fn of(&self, node: usize) -> Vec<usize> {
        let is_of = |conn: &&usize| self.conns[**conn].nodes.contains(&node);
        self.live.iter().filter(is_of).copied().collect()
    }

    /// Returns the open connections between two nodes.
    pub fn between(&self, a: usize, b: usize) -> Vec<usize> {
        let is_between_messages = |conn: &&usize| {
            let nodes = self.conns[**conn].nodes;
            nodes == [a, b] || nodes == [b, a]
        };
        self.live.iter().filter(is_between_messages).copied().collect()
    }

    fn mark_dead(&mut self, conn: usize) -> bool {
        let was_dead = std::mem::replace(&mut self.conns[conn].is_dead, true);
        self.live.retain(|live| *live != conn);
        !was_dead
    }

    /// Breaks a connection. The end `first` learns of it soon, and the other end within `later`,
    /// which may be long.
    pub fn cut(&mut self, conn: usize, first: usize, later: Nanos, now: Nanos, queue: &mut Queue) {
        if !self.mark_dead(conn) {
            return;
        }
        for end in 0..2 {
            let drained_at = self.drain(conn, end, now, queue);
            let learns_at = match end == first {
                true => now + self.rng.u64(0..=5 * MS),
                false => now + self.rng.u64(0..=later),
            };
            // Decide whether the break is reported after the last message. A coordinator's thread
            // reads all messages before it reports the break, but a server's writer may notice the
            // break first.
            let is_ordered = self.conns[conn].session.is_none() || self.rng.u8(0..10) < 7;
            let at = if is_ordered { learns_at.max(drained_at) } else { learns_at };
            queue.push(at, What::Closed { conn, end });
        }
    }

    /// Drops a random suffix of the messages in flight. The rest are in the receiver's buffer, and
    /// still arrive.
    fn drain(&mut self, conn: usize, end: usize, now: Nanos, queue: &mut Queue) -> Nanos {
        let slowness = match self.rng.u8(0..10) {
            0..5 => 2 * MS,
            5..8 => 100 * MS,
            _ => 1_500 * MS,
        };
        let mut at = now + self.rng.u64(0..=slowness);
        let pipe = &mut self.conns[conn].pipes[end];
        pipe.queue.truncate(self.rng.usize(0..=pipe.queue.len()));
        pipe.turn += 1;
        pipe.is_buffered = true;
        for _ in 0..pipe.queue.len() {
            at += self.rng.u64(0..=50_000);
            queue.push(at, What::Deliver { conn, end, turn: pipe.turn });
        }
        at
    }

    /// Closes a connection from one end. The messages that this end sent still arrive, and then the
    /// other end learns of the close.
    pub fn close(&mut self, conn: usize, end: usize, now: Nanos, queue: &mut Queue) {
        self.conns[conn].is_closed[end] = true;
        if !self.mark_dead(conn) {
            return;
        }
        let delay = self.delay();
        let c = &mut self.conns[conn];
        c.pipes[end].turn += 1;
        c.pipes[end].queue.clear();
        let far = &mut c.pipes[1 - end];
        far.is_buffered = true;
        let late = now + delay;
        for _ in 0..std::mem::take(&mut far.held) {
            queue.push(late, What::Deliver { conn, end: 1 - end, turn: far.turn });
        }
        queue.push(late.max(far.last_at), What::Closed { conn, end: 1 - end });
        if self.rng.bool() {
            queue.push(late, What::Closed { conn, end });
        }
    }

    /// Breaks all connections of a process that has ended. `is_silent` means that its machine went
    /// down too.
    pub fn abandon(&mut self, node: usize, is_silent: bool, now: Nanos, queue: &mut Queue) {
        for conn in self.of(node) {
            let nodes = self.conns[conn].nodes;
            let other = usize::from(nodes[0] == node);
            let is_long = is_silent && self.rng.u8(0..10) < 6 || self.is_cut(nodes[0], nodes[1]);
            let later = if is_long { 4 * SECOND } else { 20 * MS };
            self.conns[conn].is_closed[1 - other] = true;
            self.cut(conn, 1 - other, later, now, queue);
        }
    }
}
