//! The state machine behind its lock, and what its actions turn into.
//!
//! ```text
//! lock ─▶ step, step, … ─▶ at once, in order: messages into the queues of connections, maps to the thread that stores them
//!                          as effects:        replies, reads, writes to sockets, new connections
//! unlock ─▶ the same thread executes the effects, in any order
//! ```
//!
//! Any thread may step the state machine: one that has read lines, one whose sync has ended, or the ticker. The only system call under the
//! lock is the append.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use arc_swap::ArcSwap;
use bitcask::SyncPolicy;
use cluster::lines::{write_message, write_message_unescaped, write_to_ecs};
use cluster::txn::Settlement;
use cluster::{
    Action, Bytes, Cause, Delta, Event, Link, Map, Message, OpId, PageTicket, ReadTicket, Refusal,
    Reply, Server, ServerId, SlotId, StopReason, Version,
};
use crossbeam_channel::Sender;

use crate::clock;
use crate::ecs::connection::EcsLinks;
use crate::ecs::standalone::StandaloneEcs;
use crate::host::inbox::TURN_MAX;
use crate::host::turns::Turns;
use crate::peer::heartbeats::HeartbeatState;
use crate::request::batch::{Batch, Outcome};
use crate::request::operations::{Answers, OpenOperations, Operation, Queued, Task};
use crate::storage::adapter::NodeStorage;
use crate::storage::unsynced_replies::UnsyncedReplies;
use crate::wall_clock;

/// The state machine and its connections, operations and storage.
#[derive(Debug)]
pub(crate) struct Core {
    pub(crate) machine: Server,
    pub(crate) storage: NodeStorage,
    /// The map that is in force, for threads without the lock.
    pub(crate) map: Arc<ArcSwap<Map>>,
    /// Clients' operations that the state machine has not finished.
    pub(crate) ops: OpenOperations,
    /// The open connections with other servers.
    pub(crate) links: BTreeMap<Link, net::Sender>,
    heartbeats: Arc<HeartbeatState>,
    pub(crate) turns: Arc<Turns>,
    /// The connection to the ECS's leader.
    pub(crate) ecs: Option<net::Sender>,
    /// The connections to all nodes of the ECS. `None` for a standalone server, and at the end.
    pub(crate) ecs_links: Option<EcsLinks>,
    /// The ECS of a standalone server.
    standalone_ecs: Option<StandaloneEcs>,
    unsynced_replies: Option<Arc<UnsyncedReplies>>,
    sync: SyncPolicy,
    /// The position up to which the state machine knows records to be durable.
    durable_position: u64,
    /// The newest set of suspected servers that the state machine knows.
    pub(crate) unanimous_suspects: Latest,
    keeper: Sender<Delta>,
    actions: Vec<Action>,
    /// Events from actions that were executed at once; the state machine gets them next.
    follow_ups: Vec<Event>,
    effects: Effects,
}

/// What the thread must do after it has released the lock.
#[derive(Debug, Default)]
pub(crate) struct Effects {
    /// Outcomes for clients.
    pub(crate) answers: Answers,
    /// Whether a reply reveals a write that may not be synced yet.
    pub(crate) has_unsynced_outcome: bool,
    /// Attempts of transactions to settle.
    pub(crate) settlements: Vec<Settlement>,
    /// Reads whose results the state machine needs.
    pub(crate) reads: Vec<(ReadTicket, Bytes)>,
    /// Pages that the state machine needs.
    pub(crate) pages: Vec<PageTicket>,
    /// Links with queued messages.
    pub(crate) flushes: Vec<Link>,
    /// Their senders.
    pub(crate) senders: Vec<net::Sender>,
    /// Connections to open.
    pub(crate) dials: Vec<(Link, String)>,
    /// Heartbeat connections to open.
    pub(crate) heartbeat_dials: Vec<(Link, String)>,
    /// The peers that this server has accused.
    pub(crate) accused: Vec<(ServerId, Cause)>,
    /// Whether scripts wait in the state machine for a turn.
    pub(crate) wants_turn: bool,
    /// Connections to close.
    pub(crate) closes: Vec<net::Sender>,
    /// The version of a map that is now in force.
    pub(crate) version: Option<Version>,
    /// Why the server must stop, if it must.
    pub(crate) stop: Option<StopReason>,
    /// The disk's error, if it failed.
    pub(crate) failure: Option<bitcask::Error>,
    /// The position up to which records need a sync, if any do.
    pub(crate) unsynced: Option<u64>,
}

/// The highest number seen of a kind of news that several threads deliver in any order.
#[derive(Debug, Default)]
pub(crate) struct Latest(u64);

impl Latest {
    /// Returns whether `number`, at least 1, is higher than all before, and stores it.
    pub(crate) fn is_news(&mut self, number: u64) -> bool {
        let is_news = number > self.0;
        self.0 = self.0.max(number);
        is_news
    }
}

impl Core {
    /// Returns the core for a new state machine.
    pub(crate) fn new(
        machine: Server,
        storage: NodeStorage,
        sync: SyncPolicy,
        keeper: Sender<Delta>,
        is_standalone: bool,
        unsynced_replies: Option<Arc<UnsyncedReplies>>,
        heartbeats: Arc<HeartbeatState>,
    ) -> Self {
        Self {
            map: Arc::new(ArcSwap::new(machine.shared_map())),
            machine,
            storage,
            ops: OpenOperations::default(),
            links: BTreeMap::new(),
            heartbeats,
            turns: Arc::default(),
            ecs: None,
            ecs_links: None,
            standalone_ecs: is_standalone.then(|| StandaloneEcs::new(clock::now())),
            sync,
            durable_position: 0,
            unanimous_suspects: Latest::default(),
            keeper,
            actions: Vec::new(),
            unsynced_replies,
            follow_ups: Vec::new(),
            effects: Effects::default(),
        }
    }

    /// Gives the state machine one event.
    pub(crate) fn step(&mut self, event: Event) {
        self.step_all([event]);
    }

    /// Gives the state machine several events that arrived together.
    pub(crate) fn step_all(&mut self, events: impl IntoIterator<Item = Event>) {
        self.step_machine(events);
        while !self.follow_ups.is_empty() {
            let done = std::mem::take(&mut self.follow_ups);
            self.step_machine(done);
        }
    }

    fn step_machine(&mut self, events: impl IntoIterator<Item = Event>) {
        let mut actions = std::mem::take(&mut self.actions);
        self.machine.step_all(clock::now(), events, &mut self.storage, &mut actions);
        for action in actions.drain(..) {
            self.act(action);
        }
        self.actions = actions;
    }

    /// Gives the state machine what has arrived on heartbeat connections.
    pub(crate) fn hear(&mut self) {
        let events = self.heartbeats.lock().heartbeats.take_events();
        if !events.is_empty() {
            self.step_all(events);
        }
    }

    /// Ends a thread's turn under the lock: writes the appended records, and returns what is left to do.
    pub(crate) fn end(&mut self) -> Effects {
        self.storage.flush();
        if self.storage.take_loss() {
            self.effects.answers.give_up();
        }
        if let Some(error) = self.storage.take_failure() {
            self.effects.failure = Some(error);
            self.step(Event::StorageFailed);
        }
        // A failed write has lost records that have positions. No later sync makes them durable (R3: acknowledged means durable).
        if self.storage.has_failed() {
            return std::mem::take(&mut self.effects);
        }
        // Without syncs a record counts as durable when it is written, because it survives the end of the process.
        let is_enough = self.sync != SyncPolicy::Always || self.unsynced_replies.is_some();
        while is_enough && self.durable_position < self.storage.written().0 {
            self.mark_durable(self.storage.written().0);
            self.storage.flush();
            if self.storage.has_failed() {
                // The next step reports this. Nothing counts as durable until then.
                break;
            }
        }
        if let Some(unsynced_replies) = &self.unsynced_replies {
            let position = self.storage.position();
            self.effects.unsynced =
                Some(position).filter(|position| !unsynced_replies.is_synced(*position));
        } else if self.sync == SyncPolicy::Always {
            let written = self.storage.written().0;
            self.effects.unsynced =
                Some(written).filter(|written| *written > self.durable_position);
        }
        std::mem::take(&mut self.effects)
    }

    /// Returns whether scripts wait for a turn. The caller must then give it.
    pub(crate) fn take_turn_request(&mut self) -> bool {
        std::mem::take(&mut self.effects.wants_turn)
    }

    /// Returns the position up to which the next sync reaches.
    pub(crate) fn next_sync_position(&self) -> u64 {
        self.storage.flush();
        match &self.unsynced_replies {
            Some(_) => self.storage.position(),
            None => self.storage.written().0,
        }
    }

    /// Tells the state machine that everything up to a position is durable.
    pub(crate) fn mark_durable(&mut self, position: u64) {
        if position > self.durable_position && !self.storage.has_failed() {
            self.durable_position = position;
            self.step(Event::Durable(cluster::Position(position)));
        }
    }

    /// Executes the first operations at once, as far as no other server needs them and there is time.
    /// Returns how many. Their outcomes count after the lock is released, if the records could be written.
    pub(crate) fn commit_first<'a>(
        &mut self,
        operations: impl Iterator<Item = Operation<'a>> + Clone,
        batch: &Arc<Batch>,
    ) -> usize {
        self.machine.prefetch(operations.clone().map(|operation| operation.slot));
        self.effects.answers.reserve(operations.size_hint().0);
        let (mut done_count, mut scripts_since) = (0, None);
        for operation @ Operation { index, slot, task } in operations {
            let is_late = operation.is_script()
                && scripts_since.get_or_insert_with(Instant::now).elapsed() >= TURN_MAX;
            let reply = match task {
                Task::Write(write) => self.machine.write_alone(slot, &write, &mut self.storage),
                Task::Put(write) => self.machine.put_alone(slot, &write, &mut self.storage),
                Task::Run { key, program, request, is_retry: false } if !is_late => {
                    self.machine.update_alone(slot, key, program, request, &mut self.storage)
                }
                Task::Get(_) | Task::Run { .. } | Task::Step(_) => None,
            };
            let Some(reply) = reply else { break };
            self.ops.count_submitted();
            self.effects.has_unsynced_outcome = true;
            self.effects.answers.push(batch, index, Outcome::Replied(reply));
            done_count += 1;
            if batch.is_cut() {
                break;
            }
        }
        done_count
    }

    /// Gives the state machine some operations in one step.
    pub(crate) fn submit(&mut self, Queued { batch, indexes, operations, .. }: Queued) {
        // They must not overtake a script that runs again. In a cluster their request ids say that.
        if batch.is_cut() && self.standalone_ecs.is_some() {
            let refused = || Outcome::Replied(Reply::Refused(Refusal::Stopped));
            return indexes
                .into_iter()
                .for_each(|it| self.effects.answers.push(&batch, it, refused()));
        }
        self.machine.set_sender(batch.sender);
        let first = self.ops.add(batch, indexes);
        let event = |(op, (slot, key, ask))| Event::Client { op: OpId(op), slot, key, ask };
        self.step_all((first.0..).zip(operations).map(event));
    }

    fn act(&mut self, action: Action) {
        match action {
            Action::Connect { link, address } => self.effects.dials.push((link, address)),
            Action::Close(link) => {
                let of_heartbeats = || self.heartbeats.lock().senders.get(&link).cloned();
                self.effects.closes.extend(self.links.remove(&link).or_else(of_heartbeats));
            }
            Action::ConnectHeartbeats { link, address } => {
                self.effects.heartbeat_dials.push((link, address));
            }
            Action::SendBeacon(link, renewal) => {
                let sender = self.heartbeats.lock().queue(link, &Message::Beacon(renewal));
                self.effects.senders.extend(sender);
            }
            Action::WantTurn => self.effects.wants_turn = true,
            Action::Mute(is_muted) => self.heartbeats.lock().heartbeats.mute(is_muted),
            Action::SetTime(agreed) => wall_clock::set(agreed),
            Action::Accused { peer, cause } => self.effects.accused.push((peer, cause)),
            Action::Send(link, message) => self.send(link, &message),
            Action::ToEcs(message) => {
                if let Some(local) = &mut self.standalone_ecs {
                    self.follow_ups.extend(local.take(clock::now(), message).map(Event::FromEcs));
                } else if let Some(ecs) = &self.ecs {
                    ecs.queue(|line| write_to_ecs(line, &message));
                    self.effects.senders.push(ecs.clone());
                }
            }
            // The connection's session reports its end, and a new connection is made.
            Action::CloseEcs => self.effects.closes.extend(self.ecs.take()),
            // A standalone server derives its map from the folder.
            Action::PersistMap(delta) if self.standalone_ecs.is_some() => {
                self.follow_ups.push(Event::MapPersisted(delta.to));
            }
            Action::PersistMap(delta) => {
                // If this fails, the process is ending.
                self.keeper.send(delta).unwrap_or_default();
            }
            Action::Settle(settlement) => self.effects.settlements.push(settlement),
            Action::Reply(op, reply) => self.reply(op, reply),
            Action::Read { ticket, key } => self.read(ticket, key),
            Action::ReadPage(ticket) => self.effects.pages.push(ticket),
            Action::MapChanged(version) => {
                self.map.store(self.machine.shared_map());
                self.effects.version = Some(version);
            }
            Action::Stop(reason) => self.effects.stop = Some(reason),
        }
    }

    fn send(&mut self, link: Link, message: &Message) {
        let Some(sender) = self.links.get(&link) else { return };
        let has_terms = self.machine.has_terms(link.peer());
        let write = if has_terms { write_message_unescaped } else { write_message };
        sender.queue(|line| write(line, message));
        if !self.effects.flushes.contains(&link) {
            self.effects.flushes.push(link);
            self.effects.senders.push(sender.clone());
        }
    }

    /// Notes that a reply will contain a value of this slot.
    pub(crate) fn note_value_read(&mut self, slot: SlotId) {
        self.effects.has_unsynced_outcome |= self
            .unsynced_replies
            .as_ref()
            .is_some_and(|unsynced_replies| !unsynced_replies.is_slot_synced(slot));
    }

    fn reply(&mut self, op: OpId, reply: Reply) {
        // Reads of values were noted when they happened.
        self.effects.has_unsynced_outcome |= !matches!(reply, Reply::Value(_));
        self.ops.end(op, Outcome::Replied(reply), &mut self.effects.answers);
    }

    /// Reads a value from memory at once, or reads the file after the lock is released.
    fn read(&mut self, ticket: ReadTicket, key: Bytes) {
        if self
            .unsynced_replies
            .as_ref()
            .is_some_and(|unsynced_replies| unsynced_replies.has_lost_write(ticket.slot))
        {
            return self.follow_ups.push(Event::ReadFailed(ticket));
        }
        match self.storage.get_from_memory(ticket.slot, &key) {
            Some(value) => {
                self.note_value_read(ticket.slot);
                self.follow_ups.push(Event::ReadDone { ticket, value });
            }
            None => self.effects.reads.push((ticket, key)),
        }
    }

    /// Ends an operation whose read failed.
    pub(crate) fn fail(&mut self, op: OpId, reason: String) {
        self.ops.end(op, Outcome::Failed(reason), &mut self.effects.answers);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn news_that_were_overtaken_are_none() {
        let mut latest = Latest::default();
        let are_news = [1, 3, 2, 3, 4].map(|number| latest.is_news(number));
        assert_eq!(are_news, [true, true, false, false, true]);
    }
}
