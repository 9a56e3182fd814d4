//! Executes the state machine's actions under its lock. Messages must be queued in the order in
//! which the state machine produced them, but slow I/O must not hold the lock. So [`Core`] queues
//! messages at once, and collects everything else as *effects*, for after the lock is released.
//!
//! ```text
//! lock ─▶ step, step, … ─▶ at once, in order: messages into the queues of connections, maps to the thread that stores them
//!                          as effects:        replies, reads, writes to sockets, new connections
//! unlock ─▶ the same thread executes the effects, in any order
//! ```
//!
//! Any thread may step the state machine: one that has read lines, one whose sync has ended, or the
//! ticker. The only system call under the lock is the append.

use std::collections::VecDeque;
use std::sync::Arc;

use arc_swap::ArcSwap;
use bitcask::SyncPolicy;
use cluster::feed::{Collected, Setting};
use cluster::history;
use cluster::lines::write_message;
use cluster::{
    Action, Bytes, Delta, Event, Link, Map, Message, OpId, ReadTicket, Refusal, Reply, Server,
    SlotId, Time,
};
use crossbeam_channel::Sender;

use crate::ecs::connection::EcsConnections;
use crate::ecs::standalone::StandaloneEcs;
use crate::host::effects::Effects;
use crate::host::inbox::TURN_MAX;
use crate::host::open_operations::{OpenOperations, Queued};
use crate::host::turns::Turns;
use crate::peer::gossip::HighestSeen;
use crate::peer::heartbeats::HeartbeatState;
use crate::peer::replication::ReplicationLinks;
use crate::request::operations::{Operation, Task};
use crate::request::outcomes::{OperationOutcome, Outcomes};
use crate::storage::adapter::NodeStorage;
use crate::storage::unsynced_replies::UnsyncedReplies;
use crate::{clock, wall_clock};

/// The state that the lock guards: the state machine, and everything that must change together with
/// it.
#[derive(Debug)]
pub(crate) struct Core {
    /// The data connections with other servers.
    pub(crate) links: ReplicationLinks,
    /// The connections to the ECS.
    pub(crate) ecs: EcsConnections,
    /// The sequence number of the last set of unanimously suspected servers that the state machine
    /// was given. An older set that arrives late is dropped.
    pub(crate) unanimous_suspects: HighestSeen,

    pub(super) machine: Server,
    pub(super) storage: NodeStorage,
    /// The map that is in force, for threads without the lock.
    pub(super) map: Arc<ArcSwap<Map>>,
    pub(super) turns: Arc<Turns>,
    /// Clients' operations that the state machine has not finished.
    ops: OpenOperations,
    heartbeats: Arc<HeartbeatState>,
    standalone_ecs: Option<StandaloneEcs>,
    unsynced_replies: Option<Arc<UnsyncedReplies>>,
    sync: SyncPolicy,
    /// The position up to which the state machine knows records to be durable. A *position* counts
    /// the records and commit points that this server has appended.
    durable_position: u64,
    /// The positions that become durable only through a sync, whatever the sync policy, in
    /// ascending order.
    forced_syncs: VecDeque<u64>,
    /// Sends changes of the map to the thread that stores them.
    map_changes: Sender<Delta>,
    /// The buffer for a step's actions, which is reused.
    actions: Vec<Action>,
    /// Events from actions that were executed at once; the state machine gets them next.
    follow_ups: Vec<Event>,
    effects: Effects,
}

/// The arguments of [`Core::new`].
pub(super) struct CoreParts {
    pub(super) machine: Server,
    pub(super) storage: NodeStorage,
    pub(super) sync: SyncPolicy,
    pub(super) map_changes: Sender<Delta>,
    pub(super) unsynced_replies: Option<Arc<UnsyncedReplies>>,
    pub(super) heartbeats: Arc<HeartbeatState>,
    pub(super) ecs: EcsConnections,
    pub(super) standalone_ecs: Option<StandaloneEcs>,
}

impl Core {
    /// Returns the core for a new state machine.
    pub(super) fn new(parts: CoreParts) -> Self {
        Self {
            links: ReplicationLinks::default(),
            ecs: parts.ecs,
            unanimous_suspects: HighestSeen::default(),
            map: Arc::new(ArcSwap::new(parts.machine.shared_map())),
            machine: parts.machine,
            storage: parts.storage,
            turns: Arc::default(),
            ops: OpenOperations::default(),
            heartbeats: parts.heartbeats,
            standalone_ecs: parts.standalone_ecs,
            unsynced_replies: parts.unsynced_replies,
            sync: parts.sync,
            durable_position: 0,
            forced_syncs: VecDeque::new(),
            map_changes: parts.map_changes,
            actions: Vec::new(),
            follow_ups: Vec::new(),
            effects: Effects::default(),
        }
    }

    /// Returns the state machine, read-only. Other folders change it only by [`step`](Self::step).
    pub(crate) fn machine(&self) -> &Server {
        &self.machine
    }

    /// Returns how many operations the state machine has ever been given.
    pub(crate) fn submitted_count(&self) -> u64 {
        self.ops.submitted_count()
    }

    /// Returns how many operations the state machine has not finished.
    pub(crate) fn open_operation_count(&self) -> usize {
        self.ops.count()
    }

    /// Makes new votes of transactions wait until `until`, for a backup.
    pub(crate) fn pause_votes(&mut self, until: Time) {
        self.machine.pause_votes(until);
    }

    /// Gives the state machine a request from a recorder, or from the server that is taking a
    /// restore point (the commit points of all slots at one instant, R128).
    pub(crate) fn answer_history(
        &mut self,
        request: history::Request,
        cluster: u128,
    ) -> history::Answer {
        let mut actions = Vec::new();
        let answer = self.machine.answer_history(
            clock::now(),
            request,
            cluster,
            &mut self.storage,
            &mut actions,
        );
        for action in actions {
            self.execute_action(action);
        }
        self.step_follow_ups();
        answer
    }

    pub(crate) fn limit_history(&mut self, limits: history::Limits) {
        self.machine.limit_history(limits);
    }

    pub(crate) fn note_recorder_hung_up(&mut self, id: history::RecorderId) {
        self.machine.note_recorder_hung_up(id);
    }

    pub(crate) fn forget_recorder_positions(&mut self) {
        self.machine.forget_recorder_positions();
    }

    pub(crate) fn follow_fence(&mut self, fence: &cluster::fence::Fence) {
        self.machine.follow_fence(fence);
    }

    pub(crate) fn note_evictable(&mut self, can_evict: bool) {
        self.machine.note_evictable(can_evict);
    }

    pub(crate) fn hurry_floors(&mut self) {
        self.machine.hurry_floors();
    }

    pub(crate) fn note_memory_short(&mut self, is_short: bool) {
        self.machine.note_memory_short(is_short);
    }

    pub(crate) fn set_notifications(&mut self, setting: Setting) {
        self.machine.set_notifications(setting);
    }

    /// Returns the keyspace events for the next frame, and the position that a standalone server
    /// must sync before it publishes them.
    pub(crate) fn take_events(&mut self) -> (Collected, u64) {
        (self.machine.take_events(), self.next_sync_position())
    }

    pub(crate) fn note_events_sent(&mut self) {
        self.machine.note_events_sent();
    }

    /// Marks the storage as failed, and reports that to the state machine.
    pub(crate) fn fail_storage(&mut self) {
        self.storage.fail();
        self.step(Event::StorageFailed);
    }

    /// Gives the state machine one event.
    pub(crate) fn step(&mut self, event: Event) {
        self.step_all([event]);
    }

    /// Gives the state machine several events that arrived together.
    pub(crate) fn step_all(&mut self, events: impl IntoIterator<Item = Event>) {
        self.step_machine(events);
        self.step_follow_ups();
    }

    fn step_follow_ups(&mut self) {
        while !self.follow_ups.is_empty() {
            let done = std::mem::take(&mut self.follow_ups);
            self.step_machine(done);
        }
    }

    fn step_machine(&mut self, events: impl IntoIterator<Item = Event>) {
        let mut actions = std::mem::take(&mut self.actions);
        self.machine.step_all(clock::now(), events, &mut self.storage, &mut actions);
        for action in actions.drain(..) {
            self.execute_action(action);
        }
        self.actions = actions;
    }

    /// Gives the state machine the heartbeats and lease renewals that have arrived.
    pub(super) fn step_heartbeats(&mut self) {
        let events = self.heartbeats.take_events();
        if !events.is_empty() {
            self.step_all(events);
        }
    }

    /// Ends a thread's turn under the lock: writes the appended records, and returns the effects
    /// that remain to be executed.
    pub(super) fn end(&mut self) -> Effects {
        self.seal_due_batches();
        // Write the records that are staged in memory. If any were lost, each reply of this turn
        // becomes *unknown*, or a refusal if it reports no write.
        self.storage.flush();
        if self.storage.take_loss() && !mutant!("a write acknowledged that found no room") {
            self.machine.lose_events();
            self.effects.answers.give_up();
        }
        // Report a failure of the disk to the state machine.
        if let Some(error) = self.storage.take_failure() {
            if self
                .unsynced_replies
                .as_ref()
                .is_some_and(|it| !it.is_synced(self.storage.position()))
            {
                // Withdraw this turn's replies, because the sync that they would wait for will not
                // come.
                self.effects.answers.give_up();
            }
            self.machine.lose_events();
            self.effects.rare().failure = Some(error);
            self.step(Event::StorageFailed);
        }
        // A failed write has lost records that were already given positions. So no position may be
        // reported as durable any more (R3: acknowledged means durable).
        if self.storage.has_failed() {
            return std::mem::take(&mut self.effects);
        }
        self.report_written();
        // Without syncs a record counts as durable when it is written, because it survives the end
        // of the process.
        let is_durable_when_written =
            self.sync != SyncPolicy::Always || self.unsynced_replies.is_some();
        while is_durable_when_written
            && !self.storage.has_failed()
            && self.durable_position < self.durable_without_sync()
        {
            self.mark_durable(self.durable_without_sync());
            self.seal_due_batches();
            // If this flush fails, the loop ends, and the next turn reports the failure.
            self.storage.flush();
        }
        // Find the position that still needs a sync, if any does.
        if let Some(unsynced_replies) = &self.unsynced_replies {
            let position = self.storage.position();
            self.effects.unsynced =
                Some(position).filter(|position| !unsynced_replies.is_synced(*position));
        } else if self.sync == SyncPolicy::Always {
            let target = self.machine.sync_target(self.storage.written()).0;
            self.effects.unsynced = Some(target).filter(|target| *target > self.durable_position);
            self.effects.urgency = self.storage.take_urgency();
        } else if let Some(forced) = self.forced_syncs.front() {
            self.effects.unsynced = Some(*forced).filter(|it| *it <= self.storage.written().0);
        }
        std::mem::take(&mut self.effects)
    }

    /// Tells the state machine to append each open batch of writes that would gain nothing by
    /// waiting for more writes (R197).
    #[inline]
    fn seal_due_batches(&mut self) {
        // Sealing can let waiting writes begin, which open further batches.
        while self.machine.has_due_batch() {
            self.step(Event::SealDue);
        }
    }

    /// Reports to the state machine how far records are written. Relaxed writes wait for this
    /// report instead of a sync (R139).
    #[inline]
    fn report_written(&mut self) {
        while self.machine.awaits_write(self.storage.written()) && !self.storage.has_failed() {
            self.step(Event::Written(self.storage.written()));
            self.seal_due_batches();
            self.storage.flush();
        }
    }

    /// Returns the position up to which everything is written, and nothing waits for a forced sync.
    fn durable_without_sync(&self) -> u64 {
        let written = self.storage.written().0;
        self.forced_syncs.front().map_or(written, |forced| written.min(forced - 1))
    }

    /// Returns whether scripts wait for a turn. The caller must then step `Event::Turn`.
    pub(super) fn take_turn_request(&mut self) -> bool {
        std::mem::take(&mut self.effects.wants_turn)
    }

    /// Writes the staged records, and returns the position that a sync would cover if it began now.
    pub(crate) fn next_sync_position(&self) -> u64 {
        self.storage.flush();
        match &self.unsynced_replies {
            Some(_) => self.storage.position(),
            None => self.storage.written().0,
        }
    }

    /// Reports to the state machine that everything up to a position is durable.
    pub(super) fn mark_durable(&mut self, position: u64) {
        if position > self.durable_position && !self.storage.has_failed() {
            self.durable_position = position;
            while self.forced_syncs.front().is_some_and(|forced| *forced <= position) {
                self.forced_syncs.pop_front();
            }
            self.step(Event::Durable(cluster::Position(position)));
        }
    }

    /// The fast path for slots without other copies: commits the leading operations at once,
    /// without copying them. Stops at the first operation that needs a full step, after an
    /// operation that halts the batch, or when scripts have used up [`TURN_MAX`]. Returns how many
    /// operations were committed. Their outcomes are delivered after the lock is released, and
    /// become *unknown* if the records cannot be written.
    pub(super) fn commit_first<'a>(
        &mut self,
        operations: impl Iterator<Item = Operation<'a>> + Clone,
        batch: &Arc<Outcomes>,
    ) -> usize {
        self.machine.prefetch(operations.clone().map(|operation| operation.slot));
        self.effects.answers.reserve(operations.size_hint().0);
        let mut done_count = 0;
        let mut scripts_since = None;
        for operation @ Operation { index, slot, task, .. } in operations {
            let is_late = operation.may_run_long() && {
                let now = clock::now();
                now.since(*scripts_since.get_or_insert(now)) >= TURN_MAX
            };
            let reply = match task {
                Task::Write(write) => self.machine.write_alone(slot, &write, &mut self.storage),
                Task::Put(write) => self.machine.put_alone(slot, &write, &mut self.storage),
                Task::Timed { write, ttl_ms, is_blind } => {
                    let write = write.with_ttl(ttl_ms, &self.storage);
                    let execute = if is_blind { Server::put_alone } else { Server::write_alone };
                    execute(&mut self.machine, slot, &write, &mut self.storage)
                }
                Task::Run { key, program, request, is_retry: false } if !is_late => {
                    self.machine.update_alone(slot, key, program, request, &mut self.storage)
                }
                Task::Get(_) | Task::Run { .. } | Task::Step(_) => None,
            };
            let Some(reply) = reply else { break };
            self.ops.count_submitted();
            self.effects.has_unsynced_outcome = true;
            self.effects.answers.push(batch, index, OperationOutcome::Replied(reply));
            done_count += 1;
            if batch.is_halted() {
                break;
            }
        }
        done_count
    }

    /// Gives the state machine some operations in one step.
    pub(super) fn submit(&mut self, Queued { batch, indexes, operations, .. }: Queued) {
        // Refuse these operations, because they must not overtake a script that has to run again.
        // In a cluster, their request ids prevent such overtaking.
        if batch.is_halted() && self.standalone_ecs.is_some() {
            for index in indexes {
                self.effects.answers.push(
                    &batch,
                    index,
                    OperationOutcome::refused(Refusal::Stopped),
                );
            }
            return;
        }
        self.machine.set_sender(batch.connection_number());
        let first = self.ops.add(batch, indexes);
        let event = |(op, (slot, key, ask, durability))| {
            Event::of_client(OpId(op), slot, key, ask, durability)
        };
        self.step_all((first.0..).zip(operations).map(event));
    }

    /// Executes one action at once, or adds it to the effects.
    fn execute_action(&mut self, action: Action) {
        match action {
            Action::Connect { link, address } => self.effects.rare().dials.push((link, address)),
            Action::Close(link) => {
                let of_heartbeats = || self.heartbeats.sender_of(link);
                self.effects.rare().closes.extend(self.links.remove(link).or_else(of_heartbeats));
            }
            Action::ConnectHeartbeats { link, address } => {
                self.effects.rare().heartbeat_dials.push((link, address));
            }
            Action::SendBeacon(link, renewal) => {
                let sender = self.heartbeats.queue(link, &Message::Beacon(renewal));
                self.effects.senders.extend(sender);
            }
            Action::ForceSync(position) => self.forced_syncs.push_back(position.0),
            Action::WantTurn => self.effects.wants_turn = true,
            Action::Mute(is_muted) => self.heartbeats.mute(is_muted),
            Action::SetTime(agreed) => wall_clock::set(agreed),
            Action::Accused { peer, cause } => self.effects.rare().accused.push((peer, cause)),
            Action::Notice(notice) => self.effects.rare().notices.push(notice),
            Action::SetAside => self.effects.rare().must_set_aside = true,
            Action::Send(link, message) => self.send(link, &message),
            Action::ToEcs(message) => {
                if let Some(local) = &mut self.standalone_ecs {
                    self.follow_ups.extend(local.take(clock::now(), message).map(Event::FromEcs));
                } else if let Some(sender) = self.ecs.queue(&message) {
                    self.effects.senders.push(sender);
                }
            }
            // The connection's session will report that it has ended, which leads to a new
            // connection.
            Action::CloseEcs => self.effects.rare().closes.extend(self.ecs.abandon_leader()),
            // A standalone server stores no map, because it derives its map from the folder.
            Action::PersistMap(delta) if self.standalone_ecs.is_some() => {
                self.follow_ups.push(Event::MapPersisted(delta.to));
            }
            Action::PersistMap(delta) => {
                // The send fails only if the process is ending, so the error is ignored.
                self.map_changes.send(delta).unwrap_or_default();
            }
            Action::Settle(settlement) => self.effects.settlements.push(settlement),
            Action::Sealed(..) => {}
            Action::Reply(op, reply) => self.reply(op, reply),
            Action::Read { ticket, key } => self.read(ticket, key),
            Action::ReadPage(ticket) => self.effects.rare().pages.push(ticket),
            Action::MapChanged(version) => {
                self.map.store(self.machine.shared_map());
                self.effects.rare().version = Some(version);
            }
            Action::Stay(obstacle) => self.effects.rare().leave_obstacle = Some(obstacle),
            Action::Stop(reason) => self.effects.rare().stop = Some(reason),
        }
    }

    fn send(&mut self, link: Link, message: &Message) {
        let Some(sender) = self.links.queue(link, |line| write_message(line, message)) else {
            return;
        };
        if !self.effects.senders.iter().any(|listed| listed.is_same(sender)) {
            self.effects.senders.push(sender.clone());
        }
    }

    /// Notes that a reply will contain a value of this slot, so that it waits for the slot's sync.
    pub(super) fn note_value_read(&mut self, slot: SlotId) {
        self.storage.note_read(slot);
        self.effects.has_unsynced_outcome |= self
            .unsynced_replies
            .as_ref()
            .is_some_and(|unsynced_replies| !unsynced_replies.is_slot_synced(slot));
    }

    fn reply(&mut self, op: OpId, reply: Reply) {
        // A value needs no check here, because `note_value_read` has checked its slot when it was
        // read.
        self.effects.has_unsynced_outcome |= !matches!(reply, Reply::Value(_));
        self.ops.end(op, OperationOutcome::Replied(reply), &mut self.effects.answers);
    }

    /// Reads a value from memory at once, or defers the read of its file until the lock is
    /// released.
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
        self.ops.end(op, OperationOutcome::Failed(reason), &mut self.effects.answers);
    }
}
