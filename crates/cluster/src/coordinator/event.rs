//! The events that the ECS's state machine handles, the actions that it returns, and its settings.
//!
//! The *host* is the process that runs the state machine. It executes the actions in order. After
//! an [`Action::Log`] it continues only when the entry is durable, so that no server learns of a
//! decision that a crash could undo. Consecutive entries may share one sync.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use record_names::{Pinned, Placement};
use serde::{Deserialize, Serialize};

use super::elastic::{By, Elastic};
use super::free_space::Space;
use super::pinning::preferred_primaries::WriteRounds;
use crate::map::Delta;
use crate::map::json_ids;
use crate::map::level::Level;
use crate::map::names::Names;
use crate::map::zone::Zone;
use crate::message::{FromEcs, ToEcs};
use crate::slot_copies::SlotCopy;
use crate::types::{Incarnation, ServerId};

/// Settings of the ECS.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// How many slots the ring is divided into. Fixed when the cluster is founded.
    pub slot_count: u16,
    /// How many members each slot should have.
    pub replica_count: usize,
    /// The minimum number of complete copies that must store a write. Servers refuse writes to
    /// slots with fewer members. `None`: one or two, as the map says (R150).
    pub min_copies: Option<usize>,
    /// How long the first server of a new cluster waits for others, so that each slot begins with all its members.
    pub gather_max: Duration,
    /// Whether only a server that brings data may found the cluster (R210).
    pub awaits_data: bool,
    /// The most arcs that a joining server takes.
    pub token_count: usize,
    /// The servers' failure timeout. For this long after its own start, the ECS regards no server
    /// as absent.
    pub grace: Duration,
    /// How long a server may be silent before it counts as absent. In clusters of more than 100 servers the time is longer.
    pub unseen_after: Duration,
    /// How long a server may be absent before it is taken off the ring.
    pub rejoin_grace: Duration,
    /// How many slots of one primary may have a learner at the same time.
    pub learner_count_max: usize,
    /// How long a slot's first learner may take before it is abandoned. The time doubles for each
    /// further learner.
    pub learner_max: Duration,
    /// How long the first copies to a server wait for the host to report the server's
    /// [space](Event::Space). `None`: the host never reports it.
    pub space_wait: Option<Duration>,
    /// How many other servers are sent a change of the map. The rest learn of it by gossip. `None`: all connected servers.
    pub push_count_max: Option<usize>,
    /// The policy for growing, shrinking and rebalancing.
    pub elastic: Elastic,
    /// The cap on the cluster's format level, unless the cluster already has a cap.
    pub level_max: Option<Level>,
    /// The databases that a new cluster pins.
    pub pinned: Pinned,
    /// The settings that decide when the primary of a pinned slot moves to the server that receives
    /// the slot's writes (R196).
    pub write_rounds: WriteRounds,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            slot_count: hashring::SLOT_COUNT,
            replica_count: 3,
            min_copies: None,
            gather_max: Duration::ZERO,
            awaits_data: false,
            token_count: 8,
            grace: Duration::from_millis(1000),
            unseen_after: Duration::from_millis(3000),
            rejoin_grace: Duration::from_secs(10),
            learner_count_max: 64,
            learner_max: Duration::from_secs(30),
            space_wait: None,
            push_count_max: Some(3),
            elastic: Elastic::default(),
            level_max: None,
            pinned: Pinned::NONE,
            write_rounds: WriteRounds::default(),
        }
    }
}

/// Identifies a connection to the ECS. The host assigns the numbers. If a server has two
/// connections, the higher number wins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConnectionId(pub u64);

/// Matches an operator's command with its reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket(pub u64);

/// An operator's command. Repeating one does no harm.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Command {
    /// Put a server on the ring.
    Join(ServerId),
    /// Take a server off the ring, after its slots have moved to others.
    Leave(ServerId),
    /// Like `Leave`, even if the server has the last complete copy of a slot: **may lose data**.
    LeaveWithLoss(ServerId),
    /// Rebalance the shares of all servers.
    Rebalance(By),
    /// Remove an empty server that is on standby, because its process is about to be stopped.
    Retire(ServerId),
    /// Treat a server's copies as complete although they may lack acknowledged writes: **may lose data**.
    ForceComplete(ServerId),
    /// Let a capped format level rise to the highest level that this version knows.
    RaiseLevel,
    /// Where copies differ, replace this server's copies with the other side's. The server sets its
    /// files aside and keeps them.
    Discard(ServerId),
    /// Close a database, and give it this placement if it turns out to be empty. The map shows the
    /// outcome.
    SetPlacement(u8, Placement),
}

/// The reply to an operator's command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The decision is made and durable. Data may still have to move.
    Done,
    /// There was nothing to do.
    Already,
    /// No server has this id.
    NoServer,
    /// The server's state does not allow the command, or the ring would become empty.
    NotNow,
    /// The server that should leave has the last complete copy of a slot.
    WouldLoseData,
}

/// The lost servers, and the copies that the surviving servers reported.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SurvivingCopies {
    /// Servers that will never come back with their disks.
    pub lost: BTreeSet<ServerId>,
    /// The copies on each connected server.
    pub copies: BTreeMap<ServerId, Vec<SlotCopy>>,
}

/// An event for the ECS's state machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// Time has passed. The host sends this at least every 100 ms.
    Tick,
    /// A connection was opened.
    Connected(ConnectionId),
    /// The server on a connection has stated the highest format level that it knows.
    Level(ConnectionId, Level),
    /// The server on a connection has stated its zone.
    Zone(ConnectionId, Zone),
    /// The server on a connection has stated its names.
    Names(ConnectionId, Names),
    /// A connection ended.
    Closed(ConnectionId),
    /// A message arrived from a server.
    Received(ConnectionId, ToEcs),
    /// The free bytes on each server's disk, as far as they are known. The host sends this only while it is
    /// [needed](super::Coordinator::wants_room).
    Room(BTreeMap<ServerId, u64>),
    /// A server's report of its free space, with the server's incarnation. The host asks the
    /// servers that `Coordinator::receivers` lists. `None`: the server did not report its space.
    Space((ServerId, Incarnation), Option<Space>),
    /// An operator's command arrived.
    Command(Ticket, Command),
    /// An operator asks to place copies by the servers' current zones. Carries the free bytes on
    /// each server's disk.
    Spread(Ticket, BTreeMap<ServerId, u64>),
    /// An operator wants to recover slots whose members are all lost, from the copies that are left: **may lose data**. The text is
    /// the number of the [`Recovery`](super::Recovery) that the operator was shown.
    Recover(Ticket, SurvivingCopies, String),
}

/// An action for the host to execute. The order matters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Make this entry durable before anything that follows.
    Log(Entry),
    /// Send a message to a server.
    Send(ConnectionId, FromEcs),
    /// Close a connection.
    Close(ConnectionId),
    /// Answer an operator.
    Answer(Ticket, Answer),
    /// Write a message for operators to the host's log. It is not a decision.
    Note(String),
}

/// One decision, as a line of the log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// The changes to the map. Its `to` is the entry's number.
    #[serde(with = "crate::map::level::guarded")]
    pub delta: Delta,
    /// The reason, for people who read the log.
    pub why: String,
    /// Servers that lost slots because other servers accused them, for people who read the log.
    #[serde(with = "json_ids::list", default, skip_serializing_if = "Vec::is_empty")]
    pub about: Vec<ServerId>,
}
