//! Drives the crate `raft`. It feeds `raft` ticks and messages, stores what `raft` asks for, and
//! then sends its messages and applies its committed entries.
//!
//! ```text
//!   tick or message ─▶ Ready ─▶ Store … Stored ─▶ send its messages ─▶ apply its committed entries
//! ```
//!
//! Only one write is in progress at a time, and all messages of a `Ready` wait for that write
//! (R34). Meanwhile `raft` gets only proposals: it gets no ticks, and incoming messages wait in the
//! inbox. So a node whose disk hangs falls silent, and the others replace it.

use std::time::Duration;

use cluster::Time;
use raft::eraftpb::{self, EntryType, MessageType};
use raft::{RawNode, SnapshotStatus, StateRole};

use crate::error::Stop;
use crate::event::{Action, Write};
use crate::log::{Log, change_of};
use crate::members::NodeId;
use crate::message::{Body, RaftMessage};
use crate::node::Node;
use crate::state::{Change, State};
use crate::stored::{log_line, snapshot_text};

const HEARTBEAT_TICKS: usize = 3;
const ELECTION_TICKS: usize = 12;

/// Maximum length of a tick on a slow disk. The limit keeps one long sync from delaying an election
/// by minutes.
const TICK_MAX: Duration = Duration::from_millis(500);

/// How long a slow sync keeps the ticks lengthened.
const SYNC_KEPT: Duration = Duration::from_secs(10);

/// Maximum number of bytes of entries in one message, unless a single entry is larger.
const APPEND_LEN_MAX: u64 = 1 << 20;

/// Maximum number of append messages in flight to one node.
const APPEND_COUNT_MAX: usize = 16;

/// Maximum number of messages that may wait for a sync: a full window of appends, plus some seconds
/// of heartbeats. Raft retransmits any that are dropped.
const INBOX_COUNT_MAX: usize = 128;

/// Maximum amount by which one message may raise the term, so that invalid messages cannot use up
/// all terms.
const TERM_STEP_MAX: u64 = 1 << 24;

/// The timers that drive Raft.
pub(crate) struct Timers {
    ticked_at: Time,
    /// The slowest recent sync, and when it ended.
    slowest_sync: (Duration, Time),
    /// The current election timeout in ticks. It is drawn here, because `raft` would use a random
    /// source that cannot be seeded.
    timeout: usize,
    rng: fastrand::Rng,
}

/// The work that waits for the write in progress.
#[derive(Default)]
pub(crate) struct Storing {
    pub(crate) since: Time,
    /// The number of the write's `Ready`; 0 for a compaction.
    number: u64,
    messages: Vec<eraftpb::Message>,
    committed: Vec<eraftpb::Entry>,
}

impl Timers {
    pub(crate) fn new(now: Time, seed: u64) -> Self {
        let (slowest_sync, rng) = ((Duration::ZERO, now), fastrand::Rng::with_seed(seed));
        Self { ticked_at: now, slowest_sync, timeout: ELECTION_TICKS, rng }
    }

    /// Returns the duration of the slowest recent sync.
    pub(crate) fn sync(&self, now: Time) -> Duration {
        let (time, at) = self.slowest_sync;
        if now.since(at) < SYNC_KEPT { time } else { Duration::ZERO }
    }

    /// Returns whether a tick is due, and if so consumes it. Ticks are longer on a slow disk, or
    /// each election would time out before its votes are stored. Missed ticks are skipped.
    fn take_tick(&mut self, now: Time) -> bool {
        let tick = (self.sync(now) / 3).clamp(Node::TICK, TICK_MAX);
        let since = now.since(self.ticked_at);
        if since >= tick {
            self.ticked_at = if since < 2 * tick { self.ticked_at + tick } else { now };
        }
        since >= tick
    }
}

#[expect(
    clippy::expect_used,
    reason = "it fails only for invalid settings, and these are constants"
)]
pub(crate) fn new_raft(id: NodeId, log: Log) -> RawNode<Log> {
    let config = raft::Config {
        id: id.raw(),
        election_tick: ELECTION_TICKS,
        heartbeat_tick: HEARTBEAT_TICKS,
        applied: log.applied(),
        max_size_per_msg: APPEND_LEN_MAX,
        max_inflight_msgs: APPEND_COUNT_MAX,
        check_quorum: true,
        pre_vote: true,
        ..raft::Config::default()
    };
    let logger = slog::Logger::root(slog::Discard, slog::o!());
    RawNode::new(&config, log, &logger).expect("valid settings")
}

impl Node {
    /// Queues a message for `raft`.
    pub(crate) fn enqueue(&mut self, message: eraftpb::Message) {
        if self.inbox.len() < INBOX_COUNT_MAX {
            self.inbox.push_back(message);
        }
    }

    /// Does all the work that is possible without waiting for a write.
    pub(crate) fn advance(&mut self) {
        while self.storing.is_none() && !self.has_stopped {
            if self.raft.has_ready() {
                self.take_ready();
            } else if std::mem::take(&mut self.is_log_long) {
                self.compact();
            } else if self.timers.take_tick(self.now) {
                self.tick();
            } else if let Some(message) = self.inbox.pop_front() {
                // Step consecutive appends together, so that they share a sync.
                let is_append = |it: &eraftpb::Message| it.msg_type == MessageType::MsgAppend;
                let count = self.inbox.iter().take_while(|next| is_append(next)).count();
                let more: Vec<_> =
                    self.inbox.drain(..if is_append(&message) { count } else { 0 }).collect();
                [message].into_iter().chain(more).for_each(|message| self.step_raft(message));
            } else if !self.act_on_role() {
                break;
            }
        }
        self.release();
    }

    /// Does the work of the node's role while `raft` is idle. Returns whether `raft` may now have
    /// more work.
    fn act_on_role(&mut self) -> bool {
        let raft = &self.raft.raft;
        let is_only_voter =
            self.members().is_some_and(|it| it.has_single_voter() && it.has_vote(self.id));
        if is_only_voter && raft.state == StateRole::Follower && raft.leader_id == raft::INVALID_ID
        {
            // A single voter need not wait for an election timeout.
            return self.raft.campaign().is_ok() && self.raft.has_ready();
        }
        self.note_leader();
        self.begin_leadership();
        self.reconfigure();
        self.ask_for_proof();
        self.raft.has_ready()
    }

    fn tick(&mut self) {
        if self.raft.raft.election_elapsed == 0 {
            self.timers.timeout = self.timers.rng.usize(ELECTION_TICKS..2 * ELECTION_TICKS);
        }
        self.raft.raft.set_randomized_election_timeout(self.timers.timeout);
        self.raft.tick();
        self.check_leadership();
        self.greet();
        self.tick_founding();
    }

    /// Passes a message to `raft`, unless the message contradicts the log.
    fn step_raft(&mut self, message: eraftpb::Message) {
        if self.is_barred(&message) {
            return;
        }
        let raft = &self.raft.raft;
        let (stored, is_current) = (raft.raft_log.last_index(), message.term >= raft.term);
        let is_beyond = match message.msg_type {
            MessageType::MsgHeartbeat if is_current && message.commit > stored => {
                if !mutant!("an old copy of a folder votes") {
                    self.stop(Stop::OldFolder { stored, known: message.commit });
                }
                return;
            }
            MessageType::MsgAppendResponse => message.term == raft.term && message.index > stored,
            _ => false,
        };
        if is_beyond || message.term > raft.term + TERM_STEP_MAX && raft.term > 0 {
            return self.warn("a node names an index or term that cannot exist");
        }
        // Ignore the error: `raft` refuses replies from nodes that were removed.
        self.raft.step(message).unwrap_or_default();
        self.check_leadership();
    }

    fn take_ready(&mut self) {
        let mut ready = self.raft.ready();
        self.note_proofs(&ready.take_read_states());
        let mut messages = ready.take_messages();
        messages.extend(ready.take_persisted_messages());
        let committed = ready.take_committed_entries();
        let snapshot = serde_json::from_slice(&ready.snapshot().data).ok();
        if snapshot.is_some() && self.state().is_none() {
            // Drop the queued messages: they were accepted while the node had no group, so they may
            // belong to another group.
            self.inbox.clear();
        }
        let (has_snapshot, log) = (snapshot.is_some(), self.raft.mut_store());
        snapshot.into_iter().for_each(|state| log.restore(state));
        ready.entries().iter().for_each(|entry| log.append(entry.clone()));
        ready.hs().into_iter().for_each(|hard_state| log.hard_state.clone_from(hard_state));
        // Sync the commit of a membership change, so that after a restart votes are not counted by
        // an older set of nodes (R38).
        let changes_nodes =
            committed.iter().any(|it| it.entry_type == EntryType::EntryConfChangeV2)
                && !mutant!("a change of nodes applied before its commit is stored");
        let write = (ready.must_sync() || changes_nodes).then(|| {
            if has_snapshot {
                // A snapshot takes no new serial number: a crash may leave the old log lines, and
                // the next line must continue their numbering.
                return Write::Replace(snapshot_text(self.id, self.serial, log));
            }
            self.serial += 1;
            Write::Append(log_line(self.serial, log, ready.entries()))
        });
        if mutant!("sent before it is synced") {
            messages.drain(..).for_each(|message| self.send_raft(&message));
        }
        let storing = Storing { since: self.now, number: ready.number(), messages, committed };
        self.raft.advance_append_async(ready);
        match write {
            Some(write) => self.begin_write(write, storing),
            None => self.finish(storing),
        }
        if has_snapshot {
            self.announce();
        }
    }

    fn compact(&mut self) {
        self.raft.mut_store().compact();
        let mut log = std::borrow::Cow::Borrowed(self.raft.store());
        if mutant!("a snapshot of the coordinator's map")
            && let (Some(state), Some(coordinator)) = (&mut log.to_mut().state, self.coordinator())
        {
            state.map = coordinator.map().clone();
        }
        let write = Write::Compact(snapshot_text(self.id, self.serial, &log));
        self.begin_write(write, Storing { since: self.now, ..Storing::default() });
    }

    /// Starts the log of an empty node with a new cluster's first state, and stores it.
    pub(crate) fn begin_log(&mut self, state: State) {
        let mut log = self.raft.store().clone();
        // Keep a higher term: the node may have voted in an earlier founding, whose first node has
        // since lost its folder.
        log.hard_state.term = log.hard_state.term.max(state.term);
        log.hard_state.commit = state.index;
        log.restore(state);
        self.raft = new_raft(self.id, log);
        self.inbox.clear();
        self.store_snapshot();
    }

    /// Replaces the folder's content with the in-memory log.
    pub(crate) fn store_snapshot(&mut self) {
        let write = Write::Replace(snapshot_text(self.id, self.serial, self.raft.store()));
        self.begin_write(write, Storing { since: self.now, ..Storing::default() });
    }

    fn begin_write(&mut self, write: Write, storing: Storing) {
        self.actions.push(Action::Store(write));
        self.storing = Some(storing);
    }

    pub(crate) fn finish_write(&mut self, is_long: bool) {
        let Some(storing) = self.storing.take() else { return };
        let time = self.now.since(storing.since);
        if time >= self.timers.sync(self.now) {
            self.timers.slowest_sync = (time, self.now);
        }
        self.is_log_long = is_long;
        self.finish(storing);
    }

    fn finish(&mut self, storing: Storing) {
        self.raft.on_persist_ready(storing.number);
        storing.messages.iter().for_each(|message| self.send_raft(message));
        for entry in &storing.committed {
            if let Err(why) = self.apply(entry) {
                return self.stop(Stop::Entry { index: entry.index, why });
            }
        }
        self.raft.advance_apply_to(self.raft.store().applied());
        if self.members().is_some_and(|members| !members.contains(self.id)) {
            self.stop(Stop::Removed);
        }
    }

    fn send_raft(&mut self, message: &eraftpb::Message) {
        if let (Some(to), Some(body)) = (NodeId::of(message.to), RaftMessage::of(message)) {
            self.send(to, Body::Raft(body));
        }
        if message.msg_type == MessageType::MsgSnapshot {
            // Report success at once. If the snapshot is lost, the next append is rejected, and
            // another snapshot is sent.
            self.raft.report_snapshot(message.to, SnapshotStatus::Finish);
        }
    }

    fn apply(&mut self, entry: &eraftpb::Entry) -> Result<(), String> {
        let change = change_of(entry)?;
        let state = self.raft.mut_store().state.as_mut().ok_or("it comes before a snapshot")?;
        let before = state.members.clone();
        state.apply(entry.term, change.as_ref())?;
        match change {
            Some(Change::Decision(decision)) => self.actions.push(Action::Decided(decision)),
            Some(Change::Nodes(change)) => {
                let applied = self.raft.apply_conf_change(&before.raft_change(&change));
                applied.map_err(|error| error.to_string())?;
                self.note_change(&before, &change);
                self.announce();
            }
            Some(Change::Address(..)) => self.announce(),
            Some(Change::Memory(_)) | None => {}
        }
        Ok(())
    }
}
