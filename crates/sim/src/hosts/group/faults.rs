//! Faults that hit only the nodes of the ECS. The partitions and pauses that hit servers hit the
//! nodes too.

use cluster::leader_search::Event as SearchEvent;
use consensus::{Event, Node};

use super::{Group, SIZE_MAX, address};
use crate::faults::schedule::Active;
use crate::hosts::disk::Crash;
use crate::hosts::node::State;
use crate::queue::{MS, SECOND};
use crate::world::World;

impl Group {
    /// Returns whether all nodes run, agree on a leader, and are voters. Only then can a folder be
    /// lost without losing the majority.
    pub fn is_settled(&self) -> bool {
        let state = |machine: usize| self.machines[machine].node.as_ref().and_then(Node::state);
        let Some(leading) = self.leader().and_then(state) else { return false };
        let members = &leading.members;
        let agrees = |machine: usize| {
            let is_voter = self.machines[machine]
                .node
                .as_ref()
                .is_some_and(|it| members.voters.contains(&it.id()));
            is_voter
                && state(machine)
                    .is_some_and(|it| it.term == leading.term && it.members == *members)
        };
        self.removal.is_none()
            && members.addresses.len() == self.plan.size
            && members.outgoing.is_empty()
            && self.current().all(agrees)
    }

    /// Returns whether the ECS is settled and no node is about to die.
    pub fn is_well(&self) -> bool {
        self.is_settled() && self.machines.iter().all(|machine| machine.dying.is_none())
    }
}

impl World {
    /// Starts a fault in the ECS, usually at its leader.
    pub fn strike_group(&mut self) {
        let group = self.group();
        let any = group.rng.usize(group.current());
        let machine = group.leader().filter(|_| group.rng.u8(0..3) > 0).unwrap_or(any);
        let (node, name) = (group.first_node + machine, address(machine));
        let (may_change, is_only_victim) =
            (group.is_settled() && group.plan.size > 1, group.plan.is_only_victim);
        let after = self.faults.span(100 * MS, 6 * SECOND);
        match self.faults.rng.u8(0..20) {
            0..3 => {
                self.note(format!("{name} dies in its next write, back in {} ms", after / MS));
                self.group().machines[machine].dying = Some(after);
            }
            3..6 => self.isolate_with_some(node),
            6..8 => self.pause_node(node),
            8..10 => {
                self.group().machines[machine].slow_disk += 1;
                self.phase(
                    format!("disk of {name} is slow"),
                    Active::SlowEcsDisk(machine),
                    200 * MS,
                    4 * SECOND,
                );
            }
            10..12 if may_change => {
                self.note(format!("{name} loses its folder, back in {} ms", after / MS));
                self.crash_node(machine, after);
                self.group().machines[machine].empty();
            }
            12..14 if may_change => self.remove_node(machine),
            14 if self.group().plan.size < SIZE_MAX && self.group().is_settled() => {
                self.note("two more nodes join the ecs".to_owned());
                self.group().plan.size += 2;
                self.group().current().rev().take(2).for_each(|machine| self.start_node(machine));
            }
            15..17 if self.group().plan.has_rebuild => self.rebuild(),
            draw => {
                self.note(format!("{name} crashes, back in {} ms", after / MS));
                self.crash_node(machine, after);
                if draw % 2 == 0 && !is_only_victim {
                    let server = self.faults.rng.usize(0..self.servers.len());
                    self.down(server, Crash::Kill);
                }
            }
        }
    }

    /// Cuts a node off, perhaps together with some servers.
    fn isolate_with_some(&mut self, node: usize) {
        let has_company = !self.group().plan.is_only_victim && self.faults.rng.bool();
        let mut side = vec![node];
        side.extend(
            (0..self.servers.len()).filter(|_| has_company && self.faults.rng.u8(0..3) == 0),
        );
        let others: Vec<_> =
            self.parties().into_iter().filter(|other| !side.contains(other)).collect();
        let pairs: Vec<_> = side.iter().flat_map(|a| others.iter().map(|b| (*a, *b))).collect();
        if !pairs.is_empty() {
            self.separate(pairs);
        }
    }

    fn remove_node(&mut self, machine: usize) {
        self.note(format!("the operator removes {}", address(machine)));
        let group = self.group();
        let (id, ticket) = (group.machines[machine].node.as_ref().unwrap().id(), group.ticket());
        let leader = group.leader().unwrap();
        group.removal = Some((ticket, leader));
        self.step_node(leader, Event::Remove(ticket, id));
    }

    /// Rebuilds the ECS from the servers' maps, while the old nodes keep running.
    fn rebuild(&mut self) {
        let machines = self.servers.iter().filter_map(|host| host.machine.as_ref());
        let newest = machines.map(|machine| machine.newest_heard().version()).max();
        // Rebuild only if some server has the newest map, because the checks cannot undo a decision
        // that no server has received.
        let is_possible = newest == Some(self.ecs.map.version()) && self.ecs.map.version().0 > 0;
        if !is_possible
            || self.group().generation > 0
            || self.servers.iter().any(|it| it.state == State::Down)
        {
            return;
        }
        self.note("the ecs is rebuilt".to_owned());
        let group = self.group();
        (group.generation, group.removal) = (1, None);
        group.questions.clear();
        for node in 0..self.servers.len() {
            // Also set the stored generation directly, because a server that has just started has
            // no leader search yet.
            self.step_search(node, SearchEvent::Promise(1));
            self.servers[node].ecs_links.known.generation = 1;
        }
        self.begin_group();
    }

    /// Cuts the power of all nodes of the ECS.
    pub fn crash_group(&mut self) {
        for machine in self.group().current() {
            let after = self.faults.span(100 * MS, 3 * SECOND);
            self.crash_node(machine, after);
        }
    }

    /// Starts all nodes that are down.
    pub fn heal_group(&mut self) {
        self.group().machines.iter_mut().for_each(|machine| machine.dying = None);
        self.group().current().for_each(|machine| self.start_node(machine));
    }
}
