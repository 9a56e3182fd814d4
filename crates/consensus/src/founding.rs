//! Founds a new cluster from empty nodes that were all started with the same flags (R83).
//!
//! A node is *listed* if its `--join` includes its own address. An empty folder may be new, or may
//! replace a lost one, so no node can tell by itself whether a cluster already exists. A server
//! that connects with a map proves that one does. The node is then *barred*: it takes part in no
//! founding, but can still join a founded cluster.
//!
//! ```text
//!           all listed nodes are empty,                        a majority of the
//!           and have the same list                             voters has stored it
//!   empty ──────────────────────────────▶ proposed (entry 1) ──────────────────────▶ founded
//!     │     (the first of the list)              │                                      ▲
//!     └─────── a server with a map calls ────────┴──▶ barred ── the leader of a ────────┘
//!                                                               founded cluster calls
//! ```
//!
//! The first state names all listed nodes as voters, so Raft does the rest. The nodes elect a
//! leader, which sends them that state. The leader's first entry is committed once a majority has
//! stored it. From then on at least one node is not empty, unless most folders are lost.
//!
//! A node's report that it is empty carries the receiver's id. Each new folder gets a new id, so
//! the report can never be older than the receiver's folder (R37).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cluster::lines::NODE_COUNT_MAX;
use cluster::{Map, Time};
use raft::eraftpb::{self, MessageType};

use crate::error::Stop;
use crate::event::{Action, Settings};
use crate::greetings::{UNSEEN_AFTER, flag_refusal};
use crate::members::{Members, NodeId, VOTER_COUNT_MAX};
use crate::message::{Body, Empty};
use crate::node::Node;
use crate::state::{FIRST_INDEX, State};

/// How long a node listens for servers of an existing cluster before it reports that it is empty. A
/// server's connection attempt takes up to a second, and the next attempt follows at once.
const LISTEN_TIME: Duration = Duration::from_millis(1500);

/// How long after its start a node begins to log what it is waiting for. Nodes that are started
/// together have founded or joined a cluster by then.
const REPORT_AFTER: Duration = Duration::from_secs(3);

/// What a node knows about the other listed nodes while it has no cluster.
pub(crate) struct Founding {
    started_at: Time,
    /// The addresses of `--join` that lead to this node.
    own_addresses: BTreeSet<String>,
    /// The last answer from each other address of `--join`.
    answers: BTreeMap<String, Answer>,
    /// Whether a server has reported its cluster, which bars a founding, and that report is not
    /// stored in the folder yet.
    has_unstored_bar: bool,
    /// The most recently logged obstacle.
    reported: Option<Obstacle>,
}

/// Another node's report that it is empty.
struct Answer {
    id: NodeId,
    /// The address that the node advertises.
    address: String,
    empty: Empty,
    heard_at: Time,
}

/// Why no cluster is founded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Obstacle {
    #[error(
        "no cluster is founded, because a server with a map of cluster {0} has called. Start the nodes that still have their folders, and this one joins them. If most folders are lost, run `ecs rebuild`. For a new cluster, stop that server and empty the folders of all nodes"
    )]
    OldCluster(String),
    #[error("no cluster is founded, because --join has more than {NODE_COUNT_MAX} addresses")]
    LongList,
    #[error(
        "no cluster is founded, because the node at {address} has --join {list}: give all nodes the same list, in the same order"
    )]
    OtherList { address: String, list: String },
    #[error(
        "no cluster is founded until the nodes at {0} say that they are empty and have the same --join. If they have a cluster, this node joins it"
    )]
    NoAnswer(String),
    #[error("the new cluster admits servers when most of its nodes have stored it")]
    NoMajority,
}

impl Founding {
    pub(crate) fn new(now: Time, settings: &Settings) -> Self {
        let own_address = settings.join.iter().find(|address| **address == settings.address);
        Self {
            started_at: now,
            own_addresses: own_address.into_iter().cloned().collect(),
            answers: BTreeMap::new(),
            has_unstored_bar: false,
            reported: None,
        }
    }

    fn is_listed(&self) -> bool {
        !self.own_addresses.is_empty()
    }

    pub(crate) fn is_own(&self, address: &str) -> bool {
        self.own_addresses.contains(address)
    }

    fn has_listened(&self, now: Time) -> bool {
        now.since(self.started_at) >= LISTEN_TIME || mutant!("a founding before servers can call")
    }
}

impl Node {
    /// Returns whether this node has a cluster, and knows that a majority has stored it.
    pub(crate) fn is_founded(&self) -> bool {
        self.state().is_some_and(|state| {
            state.index > FIRST_INDEX
                || state.members.has_single_voter()
                || mutant!("servers admitted before a majority has the cluster")
        })
    }

    /// Records that this node has received its own hello to `address`, which is therefore another
    /// name for this node in the list.
    pub(crate) fn note_own_address(&mut self, address: String) {
        if self.settings.join.contains(&address) {
            self.founding.own_addresses.insert(address);
        }
    }

    /// Tells the empty node `to` that this node is empty too, provided that this node is empty and
    /// listed. `asked` is the address at which that node contacted this one.
    pub(crate) fn report_empty(&mut self, to: NodeId, asked: String) {
        let is_ready = self.founding.is_listed() && self.founding.has_listened(self.now);
        if self.state().is_some() || !is_ready || self.settings.join.len() > NODE_COUNT_MAX {
            return;
        }
        let empty = Empty {
            asked,
            join: self.settings.join.clone(),
            flags: self.settings.flags.clone(),
            old_cluster: self.old_cluster().map(str::to_owned),
        };
        self.send(to, Body::Empty(empty));
    }

    pub(crate) fn receive_empty_report(&mut self, id: NodeId, address: String, empty: Empty) {
        if self.settings.join.contains(&empty.asked) {
            let asked = empty.asked.clone();
            self.founding.answers.insert(asked, Answer { id, address, empty, heard_at: self.now });
        }
    }

    /// Records that a server holds a map of `cluster`. That bars the founding of any other cluster.
    pub(crate) fn note_server_cluster(&mut self, cluster: u128) {
        let is_own = self.state().is_some_and(|state| state.cluster == cluster);
        if self.is_founded() || is_own || self.old_cluster().is_some() {
            return;
        }
        self.raft.mut_store().server_cluster = Some(format!("{cluster:032x}"));
        self.founding.has_unstored_bar = !mutant!("a server's map forgotten at a restart");
    }

    /// Returns the cluster that a connecting server has reported, if that cluster bars a founding.
    fn old_cluster(&self) -> Option<&str> {
        if self.is_founded() || mutant!("a founding beside a server with a map") {
            return None;
        }
        let cluster = self.raft.store().server_cluster.as_deref()?;
        let is_own = self.state().is_some_and(|state| format!("{:032x}", state.cluster) == cluster);
        (!is_own).then_some(cluster)
    }

    /// Returns whether a Raft message must be ignored, because it would help to complete a founding
    /// that is barred. Messages from the leader of a founded cluster pass, because that leader has
    /// committed more than the first state. So this node can still join such a cluster.
    pub(crate) fn is_barred(&self, message: &eraftpb::Message) -> bool {
        if self.old_cluster().is_none() || mutant!("a founding finished beside a server with a map")
        {
            return false;
        }
        match message.msg_type {
            MessageType::MsgAppend => message.commit <= FIRST_INDEX,
            MessageType::MsgSnapshot => message.get_snapshot().get_metadata().index <= FIRST_INDEX,
            MessageType::MsgAppendResponse => true,
            _ => false,
        }
    }

    /// Takes the next step towards founding a cluster, if there is none yet. No write may be in
    /// progress.
    pub(crate) fn tick_founding(&mut self) {
        if self.is_founded() {
            return;
        }
        if std::mem::take(&mut self.founding.has_unstored_bar) {
            return self.store_snapshot();
        }
        if !self.founding.is_listed() || !self.founding.has_listened(self.now) {
            return;
        }
        let first = self.settings.join.first();
        let is_first = first.is_some_and(|first| self.founding.is_own(first))
            || mutant!("a founding by any node of the list");
        match self.founding_obstacle(self.now) {
            Some(obstacle) => self.report(obstacle),
            None if is_first && self.check_founders_flags() => self.found(),
            None => {}
        }
    }

    /// Returns why a listed node has no cluster yet. Returns `None` if the first node can found
    /// one.
    pub(crate) fn founding_obstacle(&self, now: Time) -> Option<Obstacle> {
        if self.is_founded() || !self.founding.is_listed() {
            return None;
        }
        let join = &self.settings.join;
        let answers = || join.iter().filter_map(|address| self.answer_from(now, address));
        let told = answers().find_map(|answer| answer.empty.old_cluster.as_deref());
        if let Some(cluster) = self.old_cluster().or(told) {
            return Some(Obstacle::OldCluster(cluster.to_owned()));
        }
        if self.state().is_some() {
            return Some(Obstacle::NoMajority);
        }
        if join.len() > NODE_COUNT_MAX {
            return Some(Obstacle::LongList);
        }
        if let Some(other) = answers().find(|answer| answer.empty.join != *join)
            && !mutant!("a founding beside another list")
        {
            let address = other.empty.asked.clone();
            return Some(Obstacle::OtherList { address, list: other.empty.join.join(",") });
        }
        let others = join.iter().filter(|address| !self.founding.is_own(address));
        let silent: Vec<_> =
            others.filter(|address| self.answer_from(now, address).is_none()).cloned().collect();
        if silent.is_empty() || mutant!("a founding without word from all nodes") {
            return None;
        }
        Some(Obstacle::NoAnswer(silent.join(", ")))
    }

    /// Returns the answer from an address of `--join`, if it is recent.
    fn answer_from(&self, now: Time, address: &str) -> Option<&Answer> {
        let answer = self.founding.answers.get(address)?;
        (now.since(answer.heard_at) < UNSEEN_AFTER).then_some(answer)
    }

    fn report(&mut self, obstacle: Obstacle) {
        let is_early = self.now.since(self.founding.started_at) < REPORT_AFTER;
        if is_early || self.founding.reported.as_ref() == Some(&obstacle) {
            return;
        }
        self.actions.push(match obstacle {
            Obstacle::NoAnswer(_) | Obstacle::NoMajority => Action::Note(obstacle.to_string()),
            _ => Action::Warn(obstacle.to_string()),
        });
        self.founding.reported = Some(obstacle);
    }

    /// Refuses any node whose flags contradict the new cluster, as a leader would if that node
    /// joined. Returns whether the flags of all nodes are compatible.
    fn check_founders_flags(&mut self) -> bool {
        let shape = &self.settings.coordinator;
        let refusal = |flags| flag_refusal(flags, shape.slot_count, shape.replica_count);
        if let Some(why) = refusal(&self.settings.flags) {
            self.stop(Stop::Refused(why));
            return false;
        }
        let mut answers = self.founding.answers.values();
        let refused = answers.find_map(|it| Some((it.id, refusal(&it.empty.flags)?)));
        let Some((id, why)) = refused else { return true };
        self.founding.answers.retain(|_, answer| answer.id != id);
        self.send(id, Body::Refused(why));
        false
    }

    /// Stores the first state of a new cluster.
    fn found(&mut self) {
        // The seed and the node id are both random.
        let cluster = u128::from(self.settings.seed) << 64 | u128::from(self.id.raw());
        let shape = &self.settings.coordinator;
        let map = Map::new(shape.slot_count, shape.replica_count);
        let mut state = State::first(cluster, 0, map, self.id, self.settings.address.clone());
        let answers = self.settings.join.iter().filter_map(|it| self.founding.answers.get(it));
        answers.for_each(|answer| add_founder(&mut state.members, answer));
        self.begin_log(state);
        self.actions.push(Action::Note(format!(
            "founding cluster {cluster:032x}: all nodes of --join are empty"
        )));
    }
}

/// Adds a listed node to the initial members: as a voter, or as a learner if there are enough
/// voters.
fn add_founder(members: &mut Members, answer: &Answer) {
    members.addresses.insert(answer.id, answer.address.clone());
    if members.voters.len() < VOTER_COUNT_MAX {
        members.voters.insert(answer.id);
    }
}
