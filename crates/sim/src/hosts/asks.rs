//! The host of the simulated clients: it delivers their requests and replies, and breaks their
//! connections.
//!
//! Each attempt of a client travels as an independent request. If a partition separates the client
//! from the server, the request is held or dropped, or its reply is lost. At some point the client
//! then learns that its connection is broken, although the request may still arrive.

use cluster::txn::Step;
use cluster::{Ask, Bytes, Durability, Lsn, OpId, Reply, SlotId};

use crate::queue::{MS, Nanos, What};
use crate::tell;
use crate::words;
use crate::workloads::client::{ClientAction, ClientEvent};
use crate::world::World;

/// The sender of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Owner {
    /// A client.
    Client(usize),
    /// A measuring probe.
    Probe,
    /// A test, which inspects the attempt itself.
    Test,
    /// The workload that increments pairs of keys.
    Pair,
    /// The workload that clears slots.
    Clearer,
    /// A client of the database whose placement changes.
    Visitor,
    /// The thread of a server that deletes expired values.
    Expirer(usize),
    /// A writer of the load.
    Bulk(usize),
    /// The router of a connection at a server.
    Router { index: usize, node: usize },
    /// A router, a coordinator or a settlement of transactions, at a server.
    Transactions(usize),
    /// A connection or an operator of applications, at a server.
    Applications(usize),
}

/// One attempt to send a request and get its reply.
#[derive(Debug)]
pub struct Attempt {
    /// The sender of the request.
    pub owner: Owner,
    /// The number that the owner gave the attempt.
    pub number: u64,
    /// The server that the request is sent to.
    pub node: usize,
    /// The key's slot.
    pub slot: SlotId,
    /// The key.
    pub key: Bytes,
    /// The requested operation.
    pub ask: Ask,
    /// The durability with which the client's server has marked the request (R137).
    pub durability: Durability,
    /// When the request was sent.
    pub sent_at: Nanos,
    /// The newest acknowledged lsn of the key when the request arrived. A read must return nothing
    /// older.
    pub floor: Option<Lsn>,
    /// The request does not arrive before this time.
    pub held_until: Nanos,
    /// The attempt that follows this one on the same link, and is delivered only after it.
    next: Option<usize>,
    /// The reply, once the server has made one.
    pub reply: Option<Reply>,
    is_arrived: bool,
    is_answered: bool,
    is_done: bool,
    is_losing: bool,
}

impl Attempt {
    /// Returns the request id, if the attempt is a write that has one.
    pub fn request(&self) -> Option<(u64, u64)> {
        match &self.ask {
            Ask::Put { request, .. }
            | Ask::TimedPut { request, .. }
            | Ask::BlindPut { request, .. }
            | Ask::Delete { request }
            | Ask::Update { request, .. } => *request,
            Ask::Step(step) => match bare(step) {
                Step::Commit(commit) | Step::RelaxedCommit(.., commit) => commit.request,
                _ => None,
            },
            Ask::Get => None,
        }
    }
}

/// Returns a step without its `Drain` and `Timed` wrappers.
pub fn bare(step: &Step) -> &Step {
    match step {
        Step::Drain(inner) | Step::Timed(_, _, inner) => bare(inner),
        _ => step,
    }
}

/// The minimum time between two maps sent to a client.
const MAP_EVERY: Nanos = 10 * MS;
/// How often delivery over a blocked link is retried.
const AGAIN: Nanos = 40 * MS;

impl World {
    /// Steps a client and executes its actions.
    pub fn step_client(&mut self, client: usize, event: ClientEvent) {
        let mut actions = std::mem::take(&mut self.client_actions);
        self.clients[client].step(self.now, event, &mut self.history, &mut actions);
        for action in actions.drain(..) {
            match action {
                ClientAction::Send { attempt, server, slot, key, ask } => {
                    let node = self.servers.iter().position(|host| host.id == server);
                    let node = node.expect("a server of the map");
                    self.ask(Owner::Client(client), attempt, node, slot, key, ask);
                }
                ClientAction::AskMap { server } => {
                    let node = self.servers.iter().position(|host| host.id == server);
                    let at = self.now + 2 * self.net.delay();
                    // Limit the rate of maps, so that a client that learns nothing new does not
                    // flood the simulation with requests for the map.
                    let told_at = self.told_at.entry(client).or_default();
                    let at = at.max(*told_at + MAP_EVERY);
                    *told_at = at;
                    self.queue.push(at, What::TellMap { client, node: node.unwrap_or(0) });
                }
                ClientAction::WakeAt(at) => {
                    self.queue.push(at.max(self.now), What::Wake { client })
                }
            }
        }
        self.client_actions = actions;
    }

    /// Sends a request to a server.
    pub fn ask(
        &mut self,
        owner: Owner,
        number: u64,
        node: usize,
        slot: SlotId,
        key: Bytes,
        ask: Ask,
    ) {
        self.ask_behind(None, (owner, number), node, (slot, key), ask);
    }

    /// Sends a request that is executed after the attempt `before`, or not at all.
    pub fn ask_behind(
        &mut self,
        before: Option<usize>,
        (owner, number): (Owner, u64),
        node: usize,
        (slot, key): (SlotId, Bytes),
        ask: Ask,
    ) {
        let attempt = self.attempts.len();
        let sent_at = self.now;
        let durability = self.durability_of(owner, &key);
        self.attempts.push(Attempt {
            owner,
            number,
            node,
            slot,
            key,
            ask,
            durability,
            sent_at,
            floor: None,
            held_until: 0,
            next: None,
            reply: None,
            is_arrived: false,
            is_answered: false,
            is_done: false,
            is_losing: false,
        });
        if let Owner::Client(client) = owner {
            *self.unanswered.entry((client, slot)).or_default() += 1;
        }
        match before {
            Some(before) => self.attempts[before].next = Some(attempt),
            None => self.queue.push(self.now + self.net.delay(), What::Request { attempt }),
        }
    }

    /// Delivers the attempt that follows this one. Now and then it arrives later, in a separate
    /// read of the link.
    fn send_next(&mut self, attempt: usize) {
        if let Some(next) = self.attempts[attempt].next {
            let delay = if self.net_rng.u8(..4) == 0 { self.net.delay() } else { 0 };
            self.queue.push(self.now + delay, What::Request { attempt: next });
        }
    }

    fn client_node(&self, owner: Owner) -> usize {
        match owner {
            Owner::Client(client) => self.servers.len() + 1 + client,
            Owner::Router { node, .. }
            | Owner::Transactions(node)
            | Owner::Expirer(node)
            | Owner::Applications(node) => node,
            Owner::Clearer
            | Owner::Visitor
            | Owner::Probe
            | Owner::Test
            | Owner::Pair
            | Owner::Bulk(_) => self.servers.len() + 1 + self.clients.len(),
        }
    }

    /// Schedules the client to find its connection broken within the given time.
    pub fn lose_attempt(&mut self, attempt: usize, within: Nanos) {
        let a = &mut self.attempts[attempt];
        if !std::mem::replace(&mut a.is_losing, true) {
            let at = self.now + self.net_rng.u64(0..=within);
            self.queue.push(at, What::Lost { attempt });
            self.attempts[attempt]
                .next
                .into_iter()
                .for_each(|next| self.lose_attempt(next, within));
        }
    }

    /// Handles the arrival of a request at its server.
    pub fn request(&mut self, attempt: usize) {
        let a = &self.attempts[attempt];
        let (node, owner) = (a.node, a.owner);
        if self.now < a.held_until {
            return self.queue.push(a.held_until, What::Request { attempt });
        }
        if self.net.is_blocked(self.client_node(owner), node) {
            self.lose_attempt(attempt, 1_500 * MS);
            if self.net_rng.u8(0..4) > 0 {
                self.queue.push(self.now + AGAIN, What::Request { attempt });
            }
            return;
        }
        // Servers request permits only for Redis clients, which exist in plans with pairs or
        // transactions.
        let wants_permits = self.plan.has_pairs || self.plan.has_transactions;
        if wants_permits && matches!(a.ask, Ask::Get) && self.servers[node].rng.bool() {
            self.step(node, cluster::Event::PermitWanted(a.slot));
        }
        self.strike_at_step(attempt);
        if self.servers[node].machine.is_none() {
            return self.lose_attempt(attempt, 20 * MS);
        }
        if let Owner::Applications(sender) = owner
            && !self.receive_for_application(sender, attempt)
        {
            return self.lose_attempt(attempt, MS);
        }
        let floor =
            self.newest_acknowledged(self.attempts[attempt].slot, &self.attempts[attempt].key);
        let a = &mut self.attempts[attempt];
        assert!(!std::mem::replace(&mut a.is_arrived, true));
        a.floor = floor;
        let is_get = matches!(a.ask, Ask::Get);
        if self.trace.is_on {
            let a = &self.attempts[attempt];
            let (key, ask) = (String::from_utf8_lossy(&a.key).into_owned(), a.ask.clone());
            tell!(self, "{owner:?} → s{}  op {attempt} key {key}: {ask:?}", node + 1);
        }
        self.servers[node].ops.insert(attempt);
        if !is_get || !self.try_read_by_permit(node, attempt) {
            self.ask_machine(node, attempt);
        }
        if !is_get {
            self.send_next(attempt);
        }
    }

    /// Passes an operation to a server's state machine.
    pub fn ask_machine(&mut self, node: usize, attempt: usize) {
        let a = &self.attempts[attempt];
        let (slot, key, ask) = (a.slot, a.key.clone(), a.ask.clone());
        self.step(
            node,
            cluster::Event::of_client(OpId(attempt as u64), slot, key, ask, a.durability),
        );
    }

    /// Checks a server's reply, and sends it to the client.
    pub fn reply(&mut self, node: usize, op: OpId, reply: Reply) {
        let attempt = op.0 as usize;
        assert!(
            self.servers[node].ops.remove(&attempt),
            "s{} answers op {attempt} twice",
            node + 1
        );
        tell!(
            self,
            "s{} → {:?}  op {attempt} {}",
            node + 1,
            self.attempts[attempt].owner,
            words::reply(&reply)
        );
        self.check_reply(node, attempt, &reply);
        self.check_outcome(attempt, &reply);
        self.note_early_reply(attempt, &reply);
        self.attempts[attempt].reply = Some(reply);
        // Deliver the next attempt only now, because a link's thread answers one read before it
        // begins the next.
        if self.attempts[attempt].ask == Ask::Get {
            self.send_next(attempt);
        }
        let at = self.now + self.net.delay();
        self.queue.push(at, What::Answer { attempt });
    }

    /// Handles the arrival of a reply at its client.
    pub fn answer(&mut self, attempt: usize) {
        let a = &self.attempts[attempt];
        if a.is_done {
            return;
        }
        if self.net.is_blocked(a.node, self.client_node(a.owner)) {
            self.lose_attempt(attempt, 1_500 * MS);
            self.queue.push(self.now + AGAIN, What::Answer { attempt });
            return;
        }
        let a = &mut self.attempts[attempt];
        (a.is_done, a.is_answered) = (true, true);
        let (owner, number, reply) = (a.owner, a.number, a.reply.take().expect("an answer"));
        match reply {
            Reply::Refused(_) => self.tally.refused += 1,
            Reply::Unknown => self.tally.unknown += 1,
            _ => self.tally.ok += 1,
        }
        match owner {
            Owner::Client(client) => {
                let slot = self.attempts[attempt].slot;
                *self.unanswered.entry((client, slot)).or_default() -= 1;
                // The slot may forget the request only after a definite reply. Otherwise the client
                // will retry with the same request number.
                if !matches!(reply, Reply::Unknown | Reply::Refused(_)) {
                    self.forget_client(client, slot);
                }
                self.step_client(client, ClientEvent::Reply { attempt: number, reply });
            }
            Owner::Bulk(writer) => self.bulk_answered(writer, attempt, &reply),
            Owner::Router { index, .. } => self.tried(index, attempt, Some(reply)),
            Owner::Clearer => self.clearing_answered(self.attempts[attempt].slot, number, &reply),
            Owner::Transactions(node) => self.note_end(node, attempt, reply),
            Owner::Applications(node) => self.note_application_outcome(node, attempt, reply),
            Owner::Test => self.attempts[attempt].reply = Some(reply),
            Owner::Visitor => self.check_visit(attempt, &reply),
            Owner::Expirer(_) => {}
            Owner::Probe => self.probed(attempt, &reply),
            Owner::Pair => self.pair_counted(self.attempts[attempt].slot, number, &reply),
        }
    }

    /// Now and then makes a client tell a slot to forget its last request (R24). A client may do so
    /// once all its attempts in the slot were answered. A lost attempt could still arrive, and
    /// would be executed again.
    fn forget_client(&mut self, client: usize, slot: SlotId) {
        if self.unanswered.get(&(client, slot)) != Some(&0) || self.net_rng.u8(0..32) > 0 {
            return;
        }
        let primary = self.ecs.map.slot(slot).primary_id();
        let node = self.servers.iter().position(|host| Some(host.id) == primary);
        let me = self.client_node(Owner::Client(client));
        if let Some(node) = node.filter(|node| !self.net.is_cut(me, *node)) {
            tell!(self, "client {client} needs slot {} to remember it no more", slot.index());
            self.step(node, cluster::Event::Forget { slot, client: client as u64 });
        }
    }

    /// Tells an attempt's owner that its connection is broken.
    pub fn lost(&mut self, attempt: usize) {
        let a = &mut self.attempts[attempt];
        if std::mem::replace(&mut a.is_done, true) {
            return;
        }
        let (owner, number) = (a.owner, a.number);
        self.tally.unknown += 1;
        if let Owner::Router { index, .. } = owner {
            self.tried(index, attempt, None);
        }
        if let Owner::Transactions(node) = owner {
            self.note_end(node, attempt, Reply::Unknown);
        }
        if let Owner::Applications(node) = owner {
            self.note_application_outcome(node, attempt, Reply::Unknown);
        }
        if let Owner::Client(client) = owner {
            tell!(self, "client {client} loses op {attempt}");
            self.step_client(client, ClientEvent::Lost { attempt: number });
        }
    }

    /// Breaks all connections of a client.
    pub fn break_client(&mut self, client: usize) {
        let is_open = |a: &Attempt| a.owner == Owner::Client(client) && !a.is_done;
        let first = self.attempts.len().saturating_sub(256);
        let open: Vec<usize> =
            (first..self.attempts.len()).filter(|a| is_open(&self.attempts[*a])).collect();
        for attempt in open {
            self.lose_attempt(attempt, 5 * MS);
        }
    }

    /// Sends a client the map of a server that it can reach.
    pub fn tell_map(&mut self, client: usize, node: usize) {
        let me = self.client_node(Owner::Client(client));
        let can = |node: usize| self.servers[node].machine.is_some() && !self.net.is_cut(me, node);
        let count = self.servers.len();
        let begin = self.net_rng.usize(0..count);
        let others = (0..count).map(|i| (begin + i) % count);
        let Some(node) = std::iter::once(node).chain(others).find(|node| can(*node)) else {
            self.queue.push(self.now + AGAIN, What::TellMap { client, node });
            return;
        };
        let map =
            self.servers[node].machine.as_ref().map(|machine| Box::new(machine.map().clone()));
        self.step_client(client, ClientEvent::Map(map.unwrap()));
    }
}
