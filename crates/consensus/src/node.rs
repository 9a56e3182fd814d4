//! The state machine of an ECS node: its state, and the dispatch of events.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::time::Duration;

use cluster::Time;
use cluster::coordinator::{ConnectionId, Coordinator};
use raft::{RawNode, eraftpb};

use crate::error::Stop;
use crate::event::{Action, Event, Settings};
use crate::founding::Founding;
use crate::greetings::Peer;
use crate::leader::Leader;
use crate::log::Log;
use crate::members::{Members, NodeId};
use crate::ready::{Storing, Timers, new_raft};
use crate::state::State;
use crate::stored::Stored;

/// One node of the ECS, driven by [`step`](Self::step).
pub struct Node {
    pub(crate) id: NodeId,
    pub(crate) settings: Settings,
    pub(crate) raft: RawNode<Log>,
    pub(crate) timers: Timers,
    /// Messages for `raft` that wait until the current sync has finished.
    pub(crate) inbox: VecDeque<eraftpb::Message>,
    pub(crate) storing: Option<Storing>,
    /// The serial number of the log's last line.
    pub(crate) serial: u64,
    /// Whether the host has asked for a snapshot.
    pub(crate) is_log_long: bool,
    /// `Some` while this node's coordinator runs.
    pub(crate) leader: Option<Leader>,
    /// The connections of servers.
    pub(crate) servers: BTreeSet<ConnectionId>,
    /// The other nodes from which messages have arrived, whether members or not.
    pub(crate) peers: BTreeMap<NodeId, Peer>,
    /// The addresses that this node contacts while it has no group.
    pub(crate) seeds: BTreeSet<String>,
    pub(crate) founding: Founding,
    pub(crate) greeted_at: Option<Time>,
    pub(crate) warned_at: Option<Time>,
    /// The last term in which a leader was known, so that each change of leader is counted and
    /// logged once.
    pub(crate) led_term: Option<u64>,
    pub(crate) election_count: u64,
    pub(crate) has_stopped: bool,
    pub(crate) now: Time,
    /// The actions of the current step.
    pub(crate) actions: Vec<Action>,
}

impl Node {
    /// Raft's unit of time. The heartbeat interval is 3 ticks, and an election timeout is 12 to 24.
    pub const TICK: Duration = Duration::from_millis(25);

    /// Returns a node that starts from `stored`, the content of its folder. All of that content
    /// must be durable.
    #[must_use]
    pub fn new(now: Time, settings: Settings, stored: Stored) -> Self {
        let Stored { id, serial, log } = stored;
        Self {
            id,
            raft: new_raft(id, log),
            timers: Timers::new(now, settings.seed),
            inbox: VecDeque::new(),
            storing: None,
            serial,
            is_log_long: false,
            leader: None,
            servers: BTreeSet::new(),
            peers: BTreeMap::new(),
            seeds: settings.join.iter().cloned().collect(),
            founding: Founding::new(now, &settings),
            greeted_at: None,
            warned_at: None,
            led_term: None,
            election_count: 0,
            has_stopped: false,
            now,
            actions: Vec::new(),
            settings,
        }
    }

    /// Handles an event, and appends the resulting actions to `actions`. `now` must never go
    /// backwards.
    pub fn step(&mut self, now: Time, event: Event, actions: &mut Vec<Action>) {
        if self.has_stopped {
            return;
        }
        self.now = now;
        match event {
            Event::Tick => self.tick_coordinator(),
            Event::FromNode(message) => self.receive(*message),
            Event::Stored { is_long } => self.finish_write(is_long),
            Event::Connected(connection) => self.connect(connection),
            Event::Closed(connection) => self.disconnect(connection),
            Event::Received(connection, message) => self.hear_server(connection, message),
            Event::ServerCluster(cluster) => self.note_server_cluster(cluster),
            Event::Coordinator(event) => self.coordinate(event),
            Event::Confirm(ticket) => self.confirm(ticket),
            Event::Remove(ticket, id) => self.remove(ticket, id),
        }
        self.advance();
        actions.append(&mut self.actions);
    }

    /// Returns the node's id.
    #[must_use]
    pub fn id(&self) -> NodeId {
        self.id
    }

    /// Returns the committed state, as far as this node knows it. Returns `None` until the node has
    /// joined a group.
    #[must_use]
    pub fn state(&self) -> Option<&State> {
        self.raft.store().state.as_ref()
    }

    /// Returns the coordinator, if this node is the leader. The coordinator runs ahead of the log,
    /// and the node may have been deposed without knowing it. So do not reveal the coordinator's
    /// state before [`Event::Confirm`] is answered.
    #[must_use]
    pub fn coordinator(&self) -> Option<&Coordinator> {
        self.leader.as_ref().map(|leader| &leader.coordinator)
    }

    /// Tells the coordinator which servers this node's host has started.
    pub fn set_spawned(&mut self, servers: BTreeSet<cluster::ServerId>) {
        if let Some(leader) = &mut self.leader {
            leader.coordinator.set_spawned(servers);
        }
    }

    pub(crate) fn members(&self) -> Option<&Members> {
        self.state().map(|state| &state.members)
    }

    pub(crate) fn stop(&mut self, why: Stop) {
        if !std::mem::replace(&mut self.has_stopped, true) {
            self.end_leadership();
            self.actions.push(Action::Stop(why));
        }
    }
}

impl fmt::Debug for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.status(self.now).fmt(f)
    }
}
