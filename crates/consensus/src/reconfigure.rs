//! The leader decides which nodes join, vote and leave, one change at a time (R38).
//!
//! | if | then |
//! |---|---|
//! | a node without a group says hello | it becomes a learner |
//! | learners have caught up, and would make the number of voters odd | they become voters |
//! | a node is away, and a new node at its address has caught up | the new node replaces it |
//! | an operator removes a voter | a learner that has caught up replaces it, if there is one |
//! | the leader is to be removed | it hands the leadership over first |

use std::collections::BTreeSet;

use cluster::coordinator::{Answer, Ticket};

use crate::event::{Action, Outcome};
use crate::members::{Members, NodeChange, NodeId, VOTER_COUNT_MAX};
use crate::node::Node;
use crate::state::Change;

/// Maximum number of committed entries that a learner may lack and still become a voter. It
/// receives them a moment later.
const LAG_MAX: u64 = 8;

/// An operator's command to remove a node.
pub(crate) struct Removal {
    ticket: Ticket,
    id: NodeId,
    /// Whether an entry for the removal may already be in the log.
    has_begun: bool,
}

impl Removal {
    /// Returns the operator's answer for the case that the leadership ends before the removal is
    /// complete.
    pub(crate) fn give_up(self) -> Action {
        Action::Answer(
            self.ticket,
            if self.has_begun { Outcome::Unknown } else { Outcome::NotLeader },
        )
    }
}

/// The leader's next step.
enum Step {
    Propose(Change),
    HandOver,
    Answer(Outcome),
}

impl Node {
    pub(crate) fn remove(&mut self, ticket: Ticket, id: NodeId) {
        let outcome = match &mut self.leader {
            None => Outcome::NotLeader,
            Some(leader) if leader.removal.is_some() => {
                Outcome::Refused("another node is being removed")
            }
            Some(leader) => return leader.removal = Some(Removal { ticket, id, has_begun: false }),
        };
        self.actions.push(Action::Answer(ticket, outcome));
    }

    /// Takes the next membership step, unless a change is already in progress.
    pub(crate) fn reconfigure(&mut self) {
        let (Some(leader), Some(state)) = (&self.leader, self.state()) else { return };
        if self.raft.raft.has_pending_conf() {
            return;
        }
        let (members, removed) = (&state.members, leader.removal.as_ref().map(|it| it.id));
        let nodes = |change| Step::Propose(Change::Nodes(change));
        let step = match removed {
            _ if !members.voters.contains(&self.id) => Some(Step::HandOver),
            _ if !members.outgoing.is_empty() => Some(nodes(NodeChange::LeaveJoint)),
            Some(id) => Some(self.step_to_remove(members, id)),
            None => self.own_change(members).map(Step::Propose),
        };
        match step {
            Some(Step::Propose(change)) => {
                self.leader
                    .iter_mut()
                    .flat_map(|it| &mut it.removal)
                    .for_each(|it| it.has_begun = true);
                self.propose(&change);
            }
            Some(Step::HandOver) => self.hand_over(),
            Some(Step::Answer(outcome)) => {
                let removal = self.leader.as_mut().and_then(|leader| leader.removal.take());
                self.actions.extend(removal.map(|it| Action::Answer(it.ticket, outcome)));
            }
            None => {}
        }
    }

    fn step_to_remove(&self, members: &Members, id: NodeId) -> Step {
        if !members.contains(id) {
            return Step::Answer(Outcome::Answered(Answer::Done));
        }
        if !members.has_vote(id) {
            return Step::Propose(Change::Nodes(NodeChange::Forget(id)));
        }
        let voters = self.wanted_voters(members, Some(id));
        let seen_count = voters.iter().filter(|id| self.is_seen(self.now, **id)).count();
        match () {
            () if members.voters.len() == 1 => {
                Step::Answer(Outcome::Refused("it is the only voter"))
            }
            () if seen_count <= voters.len() / 2 => Step::Answer(Outcome::Refused(
                "too many of the other voters are away; remove those first",
            )),
            () if id == self.id => Step::HandOver,
            () => Step::Propose(Change::Nodes(NodeChange::Voters(voters))),
        }
    }

    /// Returns a membership or address change that the leader makes by itself, without an operator.
    fn own_change(&self, members: &Members) -> Option<Change> {
        if let Some((id, address)) = self.has_new_address(members) {
            // `raft` does not track address changes, so it cannot tell whether this one is already
            // proposed. To avoid a duplicate, wait until the whole log is applied.
            let is_idle = self.raft.store().applied() == self.raft.raft.raft_log.last_index();
            return is_idle.then(|| Change::Address(id, address.clone()));
        }
        let is_new = |id: &NodeId| !members.contains(*id) && !members.removed.contains(id);
        let mut new = self.peers.iter().filter(|(id, peer)| peer.wants_to_join && is_new(id));
        let new = new.find(|(id, _)| self.is_seen(self.now, **id));
        let join = new.map(|(id, peer)| NodeChange::Learner(*id, peer.address.clone()));
        // An absent learner is dropped if another node has taken its address, or if a new node
        // needs its place.
        let is_full = join.as_ref().is_some_and(|join| members.after(join).is_none());
        let mut away = members.learners().filter(|id| !self.is_seen(self.now, *id));
        let stale = away.find(|id| is_full || self.is_replaced(members, *id));
        let voters = self.wanted_voters(members, None);
        let promote = (voters != members.voters).then_some(NodeChange::Voters(voters));
        stale.map(NodeChange::Forget).or(join.filter(|_| !is_full)).or(promote).map(Change::Nodes)
    }

    /// Returns a node whose reported address differs from its address in the log, with the new
    /// address.
    fn has_new_address(&self, members: &Members) -> Option<(NodeId, &String)> {
        let seen = self.peers.iter().filter(|(id, _)| self.is_seen(self.now, **id));
        let mut reported =
            seen.map(|(id, peer)| (*id, &peer.address)).chain([(self.id, &self.settings.address)]);
        reported.find(|(id, address)| {
            members.addresses.get(id).is_some_and(|listed| listed != *address)
        })
    }

    /// Returns the desired set of voters. It drops `removed` and any replaced nodes, and adds as
    /// many learners as are needed to fill their places or to make the number odd.
    fn wanted_voters(&self, members: &Members, removed: Option<NodeId>) -> BTreeSet<NodeId> {
        let is_kept = |id: &NodeId| Some(*id) != removed && !self.is_replaced(members, *id);
        let mut voters: BTreeSet<_> = members.voters.iter().copied().filter(is_kept).collect();
        let ready: Vec<_> = members.learners().filter(|id| self.has_caught_up(*id)).collect();
        let possible = VOTER_COUNT_MAX.min(voters.len() + ready.len());
        let odd = possible.saturating_sub(1 - possible % 2);
        let count = odd.max(possible.min(members.voters.len())).saturating_sub(voters.len());
        voters.extend(ready.into_iter().take(count));
        voters
    }

    /// Returns whether a node is away, and another node at the same address has caught up.
    fn is_replaced(&self, members: &Members, id: NodeId) -> bool {
        let address = members.addresses.get(&id);
        let mut others =
            members.addresses.iter().filter(|(other, at)| **other != id && Some(*at) == address);
        let is_listed_there =
            |other: &NodeId| self.peers.get(other).map(|it| &it.address) == address;
        !self.is_seen(self.now, id)
            && others.any(|(other, _)| is_listed_there(other) && self.has_caught_up(*other))
    }

    fn has_caught_up(&self, id: NodeId) -> bool {
        self.is_seen(self.now, id) && self.matched(id) > 0 && self.lag(id) <= LAG_MAX
    }

    fn matched(&self, id: NodeId) -> u64 {
        self.raft.raft.prs().get(id.raw()).map_or(0, |progress| progress.matched)
    }

    /// Returns how many committed entries a node lacks, as far as the leader knows.
    pub(crate) fn lag(&self, id: NodeId) -> u64 {
        self.raft.raft.raft_log.committed.saturating_sub(self.matched(id))
    }

    /// Transfers the leadership to the voter with the longest log. `raft` does not step down by
    /// itself.
    fn hand_over(&mut self) {
        let voters = self.members().into_iter().flat_map(|members| members.voters.iter().copied());
        let others = voters.filter(|id| *id != self.id && self.is_seen(self.now, *id));
        if let Some(successor) = others.max_by_key(|id| self.matched(*id)) {
            self.raft.transfer_leader(successor.raw());
            self.check_leadership();
        }
    }

    /// Logs a membership change that was applied.
    pub(crate) fn note_change(&mut self, before: &Members, change: &NodeChange) {
        let names = |ids: &BTreeSet<NodeId>| {
            let addresses = ids.iter().filter_map(|id| before.addresses.get(id));
            addresses.map(String::as_str).collect::<Vec<_>>().join(", ")
        };
        self.actions.push(Action::Note(match change {
            NodeChange::Learner(id, address) => {
                format!("node {id} at {address} joins as a learner")
            }
            NodeChange::Forget(id) => format!("node {id} is removed"),
            NodeChange::Voters(_) => return,
            NodeChange::LeaveJoint => format!("the voters are now {}", names(&before.voters)),
        }));
    }
}
