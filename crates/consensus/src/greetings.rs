//! Discovery and liveness between the nodes of the ECS: hello messages, and the handling of
//! incoming messages.
//!
//! Each node sends a hello to all others twice a second. Hellos show which nodes are alive and
//! which flags they have. They also keep the connections between followers open, ready for an
//! election.
//!
//! | a hello from | is answered by | with |
//! |---|---|---|
//! | a node without a group | the leader | a place as a learner (`reconfigure`), or a refusal |
//! | a node without a group | a follower | the addresses of all nodes |
//! | a node without a group | an empty node that `--join` lists | a report that it is empty (`founding`) |
//! | a node that was removed | any node | a notice of the removal |

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use cluster::lines::NODE_COUNT_MAX;
use cluster::{Level, Time};

use crate::error::Stop;
use crate::event::Action;
use crate::members::NodeId;
use crate::message::{Body, Hello, Message, group_of};
use crate::node::Node;

const HELLO_EVERY: Duration = Duration::from_millis(500);

/// How long a node may be silent before it counts as away: three hellos.
pub(crate) const UNSEEN_AFTER: Duration = Duration::from_millis(1500);

/// Maximum number of other nodes that are remembered, and of addresses that a new node contacts.
const PEER_COUNT_MAX: usize = 4 * NODE_COUNT_MAX;

/// Minimum interval between two warnings about invalid messages.
const WARN_EVERY: Duration = Duration::from_secs(60);

/// Another node from which a message has arrived.
pub(crate) struct Peer {
    pub(crate) address: String,
    pub(crate) heard_at: Time,
    pub(crate) hello: Option<Hello>,
    /// Whether the peer has no group yet, and is allowed to join.
    pub(crate) wants_to_join: bool,
}

impl Node {
    /// Sends hellos to the other nodes, if they are due.
    pub(crate) fn greet(&mut self) {
        if self.greeted_at.is_some_and(|at| self.now.since(at) < HELLO_EVERY) {
            return;
        }
        self.greeted_at = Some(self.now);
        let (program, flags) = (self.settings.program.clone(), self.settings.flags.clone());
        let zone = self.settings.zone.clone();
        let hello = Hello { asked: None, program, flags, level: Level::OWN, zone };
        if let Some(members) = self.members() {
            let others: Vec<_> =
                members.addresses.keys().copied().filter(|id| *id != self.id).collect();
            return others.into_iter().for_each(|id| self.send(id, Body::Hello(hello.clone())));
        }
        for address in self.seeds.clone() {
            if !self.founding.is_own(&address) {
                let hello = Hello { asked: Some(address.clone()), ..hello.clone() };
                self.send_to(address, None, Body::Hello(hello));
            }
        }
    }

    /// Sends a message to a node, at the address that the node last reported, or else at its
    /// address in the log.
    pub(crate) fn send(&mut self, to: NodeId, body: Body) {
        if let Some(address) = self.address_of(to) {
            self.send_to(address.to_owned(), Some(to), body);
        }
    }

    fn address_of(&self, id: NodeId) -> Option<&str> {
        let listed = self.members().and_then(|members| members.addresses.get(&id));
        let reported =
            self.peers.get(&id).filter(|_| self.is_seen(self.now, id) || listed.is_none());
        reported.map(|peer| &peer.address).or(listed).map(String::as_str)
    }

    fn send_to(&mut self, receiver: String, to: Option<NodeId>, body: Body) {
        let (group, address) = (self.state().map(group_of), self.settings.address.clone());
        let message = Message { group, from: self.id, address, to, body };
        self.actions.push(Action::ToNode(receiver, Box::new(message)));
    }

    pub(crate) fn receive(&mut self, message: Message) {
        let Message { group, from, address, to, body } = message;
        if let Some(lost) = to.filter(|to| *to != self.id && self.state().is_none())
            && mutant!("an empty folder takes a lost node's id")
        {
            (self.id, self.raft) = (lost, crate::ready::new_raft(lost, Default::default()));
        }
        if to.is_some_and(|to| to != self.id) {
            return;
        }
        if from == self.id {
            if let Body::Hello(Hello { asked: Some(asked), .. }) = body {
                self.note_own_address(asked);
            }
            return;
        }
        let own_group = self.state().map(group_of);
        if group.is_some() && own_group.is_some() && group != own_group {
            return self
                .warn(&format!("the node at {address} is of another cluster or generation"));
        }
        if !self.note_peer(from, &address) {
            return;
        }
        match (body, group) {
            (Body::Hello(hello), group) => self.answer_hello(from, hello, group.is_none()),
            // A learner has no group before its first snapshot, so its messages may name none.
            // Until that snapshot, it only rejects entries.
            (Body::Raft(message), group) => {
                match message.checked((from, self.id), &group.or(own_group).unwrap_or_default()) {
                    Ok(message) => self.enqueue(message),
                    Err(why) => {
                        self.warn(&format!("invalid message from the node at {address}: {why}"))
                    }
                }
            }
            (Body::Empty(empty), None) if to.is_some() => {
                self.receive_empty_report(from, address, empty)
            }
            (Body::Nodes(addresses), _) if self.seeds.len() < PEER_COUNT_MAX => {
                self.seeds.extend(addresses)
            }
            (Body::Refused(why), _) if own_group.is_none() => self.stop(Stop::Refused(why)),
            (Body::Removed, Some(_)) if to.is_some() => self.stop(Stop::Removed),
            (Body::Empty(_) | Body::Nodes(_) | Body::Refused(_) | Body::Removed, _) => {}
        }
    }

    /// Records that a node was heard from. Returns `false` if there is no space to remember the
    /// node.
    fn note_peer(&mut self, id: NodeId, address: &str) -> bool {
        let now = self.now;
        if let Some(peer) = self.peers.get_mut(&id) {
            address.clone_into(&mut peer.address);
            peer.heard_at = now;
            return true;
        }
        let members = self.raft.store().state.as_ref().map(|state| &state.members);
        let is_member = |id: NodeId| members.is_some_and(|members| members.contains(id));
        self.peers.retain(|id, peer| is_member(*id) || now.since(peer.heard_at) < UNSEEN_AFTER);
        let has_room = is_member(id) || self.peers.len() < PEER_COUNT_MAX;
        let peer =
            Peer { address: address.into(), heard_at: now, hello: None, wants_to_join: false };
        self.peers.extend(has_room.then_some((id, peer)));
        has_room
    }

    fn answer_hello(&mut self, from: NodeId, hello: Hello, is_new: bool) {
        if hello.level < Level::OWN && self.is_outdated_with(from) {
            let address = self.address_of(from).unwrap_or_default();
            return self.stop(Stop::OldPrograms(format!("the ECS's node at {address}")));
        }
        if let Some(asked) = &hello.asked {
            self.report_empty(from, asked.clone());
        }
        let answer = self.members().and_then(|members| match () {
            () if members.removed.contains(&from) => Some(Body::Removed),
            () if members.contains(from) || !is_new => None,
            () if self.leader.is_some() => self.refusal(&hello).map(Body::Refused),
            () => Some(Body::Nodes(self.addresses())),
        });
        if let Some(peer) = self.peers.get_mut(&from) {
            (peer.hello, peer.wants_to_join) = (Some(hello), is_new && answer.is_none());
        }
        answer.into_iter().for_each(|answer| self.send(from, answer));
    }

    /// Returns whether `other` belongs to this group, and the group's map has an outdated format
    /// level (R155). Returns `false` while any entry is unapplied, because that entry may raise the
    /// level.
    fn is_outdated_with(&self, other: NodeId) -> bool {
        self.state().is_some_and(|state| {
            let is_applied = state.index == self.raft.raft.raft_log.last_index();
            is_applied && state.map.is_outdated() && state.members.contains(other)
        })
    }

    /// Returns the reason why a node may not join, if there is one.
    fn refusal(&self, hello: &Hello) -> Option<String> {
        let state = self.state()?;
        let map = &state.map;
        if let Some(why) = flag_refusal(&hello.flags, map.slot_count(), map.replica_count()) {
            return Some(why);
        }
        let level = map.level().max(Level::OLDEST);
        let own = self.settings.address.parse::<SocketAddr>();
        let learners_seen = state.members.learners().all(|id| self.is_seen(self.now, id));
        Some(match () {
            () if hello.level < level => format!("the cluster has {level}: upgrade this node"),
            () if own.is_ok_and(|own| own.ip().is_unspecified()) => {
                "the leader listens on all addresses; restart it with --advertise".into()
            }
            () if state.members.addresses.len() >= NODE_COUNT_MAX && learners_seen => {
                format!("it has {NODE_COUNT_MAX} nodes, which is the limit; remove one first")
            }
            () => return None,
        })
    }

    /// Returns each node's address, and the highest format level that the node is known to be able
    /// to store (R48).
    pub(crate) fn levels(&self) -> impl Iterator<Item = (&String, Level)> {
        let stated = |id| Some(self.peers.get(id)?.hello.as_ref()?.level);
        let nodes = self.members().into_iter().flat_map(|members| &members.addresses);
        nodes.map(move |(id, address)| {
            (address, if *id == self.id { Level::OWN } else { stated(id).unwrap_or_default() })
        })
    }

    /// Returns whether a node was heard from recently. The allowed silence grows with the sync
    /// time, because a node sends nothing while it syncs.
    pub(crate) fn is_seen(&self, now: Time, id: NodeId) -> bool {
        let silence_max = UNSEEN_AFTER + 3 * self.timers.sync(now).min(UNSEEN_AFTER);
        id == self.id || self.peers.get(&id).is_some_and(|it| now.since(it.heard_at) < silence_max)
    }

    /// Returns the addresses of all nodes, sorted and without duplicates. Before this node has
    /// joined, returns the addresses that it contacts.
    #[must_use]
    pub fn addresses(&self) -> Vec<String> {
        let listed = self.members().map(|members| members.addresses.values().cloned().collect());
        listed.unwrap_or_else(|| self.seeds.clone()).into_iter().collect()
    }

    pub(crate) fn warn(&mut self, what: &str) {
        if self.warned_at.is_none_or(|at| self.now.since(at) >= WARN_EVERY) {
            self.warned_at = Some(self.now);
            self.actions.push(Action::Warn(what.to_owned()));
        }
    }
}

/// Returns why a node's flags contradict a cluster with these slot and replica counts, if they do.
pub(crate) fn flag_refusal(
    flags: &BTreeMap<String, String>,
    slot_count: u16,
    replica_count: usize,
) -> Option<String> {
    let flag = |name| flags.get(name).and_then(|value| value.parse::<usize>().ok());
    for (name, fixed) in [("--slots", slot_count.into()), ("--replicas", replica_count)] {
        if let Some(asked) = flag(name).filter(|asked| *asked != fixed) {
            return Some(format!("the cluster has {name} {fixed}, not {asked}; omit the flag"));
        }
    }
    (flag("--min-copies") > Some(replica_count))
        .then(|| format!("--min-copies is more than the cluster's --replicas {replica_count}"))
}
