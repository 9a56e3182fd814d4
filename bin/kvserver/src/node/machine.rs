//! The machine behind its lock, and what its actions turn into.
//!
//! ```text
//! lock ─▶ step, step, … ─▶ at once, in order: messages into the queues of connections, maps to the thread that stores them
//!                          as effects:        replies, reads, writes to sockets, new connections
//! unlock ─▶ the same thread carries out the effects, in any order
//! ```
//!
//! Any thread may step the machine: one that has read lines, one whose sync has ended, or the ticker. The only system call under the
//! lock is the append.

use std::collections::BTreeMap;
use std::sync::Arc;

use bitcask::SyncPolicy;
use cluster::lines::{write_message, write_message_unescaped, write_to_ecs};
use cluster::{
    Action, Bytes, Cause, Compute, Current, Delta, Event, Link, Message, OpId, PageTicket,
    ReadTicket, Refusal, Reply, Server, ServerId, SlotId, StopReason, Storage as _, Time, Version,
    Write,
};
use crossbeam_channel::Sender;

use super::clock;
use super::heartbeat_state::HeartbeatState;
use super::operations::{Answers, Batch, OpenOperations, Operation, Outcome};
use super::standalone::StandaloneEcs;
use super::storage::NodeStorage;
use super::turns::Turns;
use super::unsynced_replies::UnsyncedReplies;
use crate::wall_clock;

/// The machine and its connections, operations and storage.
#[derive(Debug)]
pub(super) struct Core {
    pub(super) machine: Server,
    pub(super) storage: NodeStorage,
    /// Clients' operations that the machine has not finished.
    pub(super) ops: OpenOperations,
    /// The open connections with other servers.
    pub(super) links: BTreeMap<Link, net::Sender>,
    heartbeats: Arc<HeartbeatState>,
    pub(super) turns: Arc<Turns>,
    /// The connection to the ECS.
    pub(super) ecs: Option<net::Sender>,
    /// The ECS of a standalone server.
    standalone_ecs: Option<StandaloneEcs>,
    unsynced_replies: Option<Arc<UnsyncedReplies>>,
    sync: SyncPolicy,
    /// The position up to which the machine knows records to be durable.
    durable_position: u64,
    /// The newest set of suspected servers that the machine knows.
    pub(super) unanimous_suspects: Latest,
    keeper: Sender<Delta>,
    actions: Vec<Action>,
    /// Events from actions that were carried out at once; the machine gets them next.
    follow_ups: Vec<Event>,
    effects: Effects,
}

/// What the thread must do after it has released the lock.
#[derive(Debug, Default)]
pub(super) struct Effects {
    /// Outcomes for clients.
    pub(super) answers: Answers,
    /// Whether writes that counted as committed could not be written.
    pub(super) is_lost: bool,
    /// Whether a reply reveals a write that may not be synced yet.
    pub(super) has_unsynced_outcome: bool,
    /// Reads whose results the machine needs.
    pub(super) reads: Vec<(ReadTicket, Bytes)>,
    /// Pages that the machine needs.
    pub(super) pages: Vec<PageTicket>,
    /// Links with queued messages.
    pub(super) flushes: Vec<Link>,
    /// Their senders.
    pub(super) senders: Vec<net::Sender>,
    /// Connections to open.
    pub(super) dials: Vec<(Link, String)>,
    /// Heartbeat connections to open.
    pub(super) heartbeat_dials: Vec<(Link, String)>,
    /// The peers that this server has accused.
    pub(super) accused: Vec<(ServerId, Cause)>,
    /// Whether scripts wait in the machine for a turn.
    pub(super) wants_turn: bool,
    /// Connections to close.
    pub(super) closes: Vec<net::Sender>,
    /// The version of a map that is now in force.
    pub(super) version: Option<Version>,
    /// Why the server must stop, if it must.
    pub(super) stop: Option<StopReason>,
    /// The disk's error, if it failed.
    pub(super) failure: Option<bitcask::Error>,
    /// The position up to which records need a sync, if any do.
    pub(super) unsynced: Option<u64>,
}

/// The highest number seen of a kind of news that several threads deliver in any order.
#[derive(Debug, Default)]
pub(super) struct Latest(u64);

impl Latest {
    /// Returns whether `number`, at least 1, is higher than all before, and stores it.
    pub(super) fn is_news(&mut self, number: u64) -> bool {
        let is_news = number > self.0;
        self.0 = self.0.max(number);
        is_news
    }
}

impl Core {
    /// Returns the core for a new machine.
    pub(super) fn new(
        machine: Server,
        storage: NodeStorage,
        sync: SyncPolicy,
        keeper: Sender<Delta>,
        is_standalone: bool,
        unsynced_replies: Option<Arc<UnsyncedReplies>>,
        heartbeats: Arc<HeartbeatState>,
    ) -> Self {
        Self {
            machine,
            storage,
            ops: OpenOperations::default(),
            links: BTreeMap::new(),
            heartbeats,
            turns: Arc::default(),
            ecs: None,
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

    /// Gives the machine one event.
    pub(super) fn step(&mut self, event: Event) {
        self.step_all([event]);
    }

    /// Gives the machine several events that arrived together.
    pub(super) fn step_all(&mut self, events: impl IntoIterator<Item = Event>) {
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

    /// Gives the machine what has arrived on heartbeat connections.
    pub(super) fn hear(&mut self) {
        let events = self.heartbeats.lock().heartbeats.take_events();
        if !events.is_empty() {
            self.step_all(events);
        }
    }

    /// Ends a thread's turn under the lock: writes the appended records, and returns what is left to do.
    pub(super) fn end(&mut self) -> Effects {
        self.storage.flush();
        if self.storage.take_loss() {
            self.effects.answers.give_up();
            self.effects.is_lost = true;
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
    pub(super) fn take_wish_for_turn(&mut self) -> bool {
        std::mem::take(&mut self.effects.wants_turn)
    }

    /// Returns the position up to which the next sync reaches.
    pub(super) fn next_sync_position(&self) -> u64 {
        self.storage.flush();
        match &self.unsynced_replies {
            Some(_) => self.storage.position(),
            None => self.storage.written().0,
        }
    }

    /// Tells the machine that everything up to a position is durable.
    pub(super) fn mark_durable(&mut self, position: u64) {
        if position > self.durable_position && !self.storage.has_failed() {
            self.durable_position = position;
            self.step(Event::Durable(cluster::Position(position)));
        }
    }

    /// Carries out a write at once if no other server needs it. The client gets the reply after the lock is released, if the
    /// record could be written.
    pub(super) fn commit_now(&mut self, slot: SlotId, write: &Write<'_>) -> Option<Reply> {
        let reply = self.machine.write_alone(slot, write, &mut self.storage)?;
        self.ops.count_submitted();
        Some(reply)
    }

    /// Carries out an update at once, like [`commit_now`](Self::commit_now).
    pub(super) fn update_now(
        &mut self,
        slot: SlotId,
        key: &[u8],
        compute: &dyn Compute,
        request: Option<(u64, u64)>,
    ) -> Option<Reply> {
        let reply = self.machine.update_alone(slot, key, compute, request, &mut self.storage)?;
        self.ops.count_submitted();
        Some(reply)
    }

    /// Gives the newest value of a key to `look`. Returns `false` if it cannot be read.
    pub(super) fn look_at(
        &mut self,
        slot: SlotId,
        key: &[u8],
        look: &mut dyn FnMut(Option<Current<'_>>),
    ) -> bool {
        self.storage.look_at(slot, key, look)
    }

    /// Carries out several writes as one, on a server alone.
    ///
    /// # Errors
    /// Why that is not possible. Nothing was done.
    pub(super) fn commit_all(
        &mut self,
        now: Time,
        writes: &[(SlotId, Write<'_>)],
    ) -> Result<(), Refusal> {
        let is_done = match writes {
            [] => true,
            [(slot, write)] => self.commit_now(*slot, write).is_some(),
            writes => {
                self.ops.count_submitted();
                self.machine.write_group_alone(now, writes, &mut self.storage)
            }
        };
        match is_done {
            true => Ok(()),
            false if self.storage.is_full() => Err(Refusal::Full),
            false if self.storage.has_failed() => Err(Refusal::Broken),
            false => Err(Refusal::Stopped),
        }
    }

    /// Gives the machine the operations of a batch.
    pub(super) fn submit(&mut self, batch: &Arc<Batch>, operations: &mut Vec<Operation>) {
        let first = self.ops.add(batch, operations.len());
        let event = |(op, Operation { slot, key, ask }): (u64, Operation)| Event::Client {
            op: OpId(op),
            slot,
            key,
            ask,
        };
        self.step_all((first.0..).zip(operations.drain(..)).map(event));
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
            Action::SendBeacon(link, beacon) => {
                let sender = self.heartbeats.lock().queue(link, &Message::Beacon(beacon));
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
            Action::Reply(op, reply) => self.reply(op, reply),
            Action::Read { ticket, key } => self.read(ticket, key),
            Action::ReadPage(ticket) => self.effects.pages.push(ticket),
            Action::MapChanged(version) => self.effects.version = Some(version),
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
    pub(super) fn note_value_read(&mut self, slot: SlotId) {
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
    pub(super) fn fail(&mut self, op: OpId, reason: String) {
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
