//! Builds the status of the Raft group for operators.

use std::collections::BTreeSet;
use std::time::Duration;

use cluster::coordinator::{GroupStatus, NodeRole, NodeStatus};
use cluster::{Level, Time};
use raft::StateRole;

use crate::event::Action;
use crate::members::{Members, NodeId};
use crate::node::Node;

/// Flags that are not compared between nodes: they are checked when a node joins, and may be
/// omitted afterwards.
const FIXED_FLAGS: [&str; 2] = ["--slots", "--replicas"];

impl Node {
    /// Returns the group's status as this node sees it.
    #[must_use]
    pub fn status(&self, now: Time) -> GroupStatus {
        let raft = &self.raft.raft;
        let mut status = GroupStatus {
            node: self.id.to_string(),
            leader: self.leader_address(now).map(str::to_owned),
            generation: self.state().map_or(0, |state| state.generation),
            term: raft.term,
            commit_index: raft.raft_log.committed,
            election_count: self.election_count,
            sync_us: number(self.timers.sync(now).max(self.sync_age(now)).as_micros()),
            ..GroupStatus::default()
        };
        status.hints.extend(self.founding_obstacle(now).map(|obstacle| obstacle.to_string()));
        let Some(members) = self.members() else { return status };
        status.nodes =
            members.addresses.keys().map(|id| self.node_status(now, members, *id)).collect();
        status.nodes.sort_by(|a, b| a.address.cmp(&b.address));
        // While the voters change, a decision also needs a majority of the former voters.
        let spare_counts = [&members.voters, members.settled_voters()].map(|voters| {
            let seen_count = voters.iter().filter(|id| self.is_seen(now, **id)).count();
            seen_count.saturating_sub(voters.len() / 2 + 1)
        });
        status.spare_count = spare_counts.into_iter().min().unwrap_or(0);
        status.differing_flags = self.differing_flags(members);
        let hints = self.hints(now, members, &status);
        status.hints.extend(hints);
        status
    }

    /// Returns a sentence about each node that keeps the map below this version's format level.
    #[must_use]
    pub fn level_obstacles(&self) -> Vec<String> {
        let reached = self.state().map_or(Level::BASE, |state| state.map.level());
        let old = self.levels().filter(|(_, level)| reached.max(*level) < Level::OWN);
        old.map(|(address, _)| {
            format!("the ECS's node at {address} runs an older version or is away: upgrade and start it, or remove it")
        })
        .collect()
    }

    /// Returns the address of the leader, if this node is in contact with one.
    #[must_use]
    pub fn leader_address(&self, now: Time) -> Option<&str> {
        match NodeId::of(self.raft.raft.leader_id).filter(|id| self.is_seen(now, *id))? {
            id if id == self.id => self.leader.as_ref().map(|_| self.settings.address.as_str()),
            id => self.peers.get(&id).map(|peer| peer.address.as_str()),
        }
    }

    /// Returns how long the write in progress has been running.
    #[must_use]
    pub fn sync_age(&self, now: Time) -> Duration {
        self.storing.as_ref().map_or(Duration::ZERO, |storing| now.since(storing.since))
    }

    /// Counts and logs a change of leader.
    pub(crate) fn note_leader(&mut self) {
        let term = self.raft.raft.term;
        let Some(leader) = NodeId::of(self.raft.raft.leader_id) else { return };
        if self.led_term == Some(term) {
            return;
        }
        self.election_count += u64::from(self.led_term.replace(term).is_some());
        if self.members().is_none_or(|members| members.addresses.len() > 1) {
            let address = self.peers.get(&leader).map_or(&self.settings.address, |it| &it.address);
            self.actions.push(Action::Note(format!("the node at {address} leads in term {term}")));
        }
    }

    fn node_status(&self, now: Time, members: &Members, id: NodeId) -> NodeStatus {
        let (raft, peer) = (&self.raft.raft, self.peers.get(&id));
        let (is_self, is_seen) = (id == self.id, self.is_seen(now, id));
        let silence = peer.map(|peer| number(now.since(peer.heard_at).as_millis()));
        let program = peer.and_then(|peer| Some(&peer.hello.as_ref()?.program));
        let stated_zone = peer.and_then(|peer| peer.hello.as_ref()?.zone.as_ref());
        let zone = if is_self { self.settings.zone.as_ref() } else { stated_zone };
        NodeStatus {
            id: id.to_string(),
            address: members.addresses.get(&id).cloned().unwrap_or_default(),
            zone: zone.map(|zone| zone.as_str().to_owned()),
            role: match () {
                () if raft.leader_id == id.raw() && is_seen => NodeRole::Leader,
                () if members.settled_voters().contains(&id) => NodeRole::Follower,
                () => NodeRole::Learner,
            },
            is_seen,
            silent_ms: silence.or(is_self.then_some(0)),
            lag: (raft.state == StateRole::Leader).then(|| self.lag(id)),
            program: program.or(is_self.then_some(&self.settings.program)).cloned(),
        }
    }

    fn differing_flags(&self, members: &Members) -> Vec<String> {
        let own = &self.settings.flags;
        let others = self.peers.iter().filter(|(id, _)| members.contains(**id));
        let others = others.filter_map(|(_, peer)| Some(&peer.hello.as_ref()?.flags));
        let names: BTreeSet<_> = others
            .flat_map(|theirs| {
                own.keys().chain(theirs.keys()).filter(|name| own.get(*name) != theirs.get(*name))
            })
            .filter(|name| !FIXED_FLAGS.contains(&name.as_str()))
            .collect();
        names.into_iter().cloned().collect()
    }

    fn hints(&self, now: Time, members: &Members, status: &GroupStatus) -> Vec<String> {
        let (voters, count) = (&members.voters, members.voters.len());
        let seen_count = voters.iter().filter(|id| self.is_seen(now, **id)).count();
        if seen_count <= count / 2 {
            return vec![format!(
                "decisions have stopped: this node hears {seen_count} of {count} voters. Start the others, or see `ecs rebuild` if their folders are lost"
            )];
        }
        let away = status.nodes.iter().filter(|node| !node.is_seen).map(|NodeStatus { id, address, .. }| {
            format!("the ECS's node at {address} is away: start it, or remove it with `kvclient cluster remove-node {id}`")
        });
        let mut hints: Vec<_> = away.collect();
        if status.nodes.len() > 1 && status.spare_count == 0 {
            let advice = if hints.is_empty() { ": add a node with `ecs --join`" } else { "" };
            hints.push(format!("one more loss of a node of the ECS would stop decisions{advice}"));
        }
        if !status.differing_flags.is_empty() {
            let names = status.differing_flags.join(", ");
            hints.push(format!("the ECS's nodes differ in {names}: the leader's values count, so an election changes them"));
        }
        hints
    }
}

fn number(count: u128) -> u64 {
    u64::try_from(count).unwrap_or(u64::MAX)
}
