//! Safety checks for the nodes of the replicated ECS.
//!
//! Every map that a node commits is compared with the first map of the same version. In every tenth
//! seed only nodes fail, and then no server may be marked as away.

use cluster::coordinator::{Answer, Entry};
use cluster::{FromEcs, Map, Standing};
use consensus::{Action, Event, Outcome, Stop, Stored, Write};
use serde_json::Value;

use super::{Happening, address};
use crate::queue::MS;
use crate::world::World;

impl World {
    /// Checks an action of a node of the current generation.
    pub(super) fn check_action(&mut self, machine: usize, action: &Action) {
        let (name, committed) = (address(machine), self.ecs.map.version());
        match action {
            Action::Decided(entry) => self.note_decision(entry),
            Action::ToServer(
                _,
                FromEcs::Registered { delta, .. }
                | FromEcs::Answer { delta, .. }
                | FromEcs::Push(delta),
            ) if delta.to > committed => {
                self.fail(format!(
                    "R32: {name} tells of map {}, committed is {committed}",
                    delta.to
                ));
            }
            Action::ToNode(_, message) => {
                let promised = &mut self.group().machines[machine].promised;
                *promised = (*promised).max(message.promised().unwrap_or_default());
            }
            Action::Announce(_, announcement) if announcement.is_leader => {
                let group = self.group();
                let id = group.machines[machine].node.as_ref().unwrap().id();
                if *group.leaders.entry(announcement.leadership).or_insert(id) != id {
                    self.fail(format!(
                        "R35: {name} is the second leader in {:?}",
                        announcement.leadership
                    ));
                }
            }
            Action::Answer(ticket, outcome) => {
                self.group().removal.take_if(|(open, _)| open == ticket);
                let question = self.group().questions.remove(ticket);
                if let (Some((shown, then)), Outcome::Answered(Answer::Done)) = (question, outcome)
                    && !(then..=committed).contains(&shown)
                {
                    self.fail(format!(
                        "R36: {name} shows map {shown}, committed were {then} to {committed}"
                    ));
                }
            }
            Action::Store(Write::Replace(_)) => {
                let node = self.group().machines[machine].node.as_ref().unwrap();
                let map = node.state().unwrap().map.clone();
                self.check_committed(&map);
            }
            Action::Object(_, _, why) => self.fail(format!("{name} objects: {why}")),
            // Any other warning is a violation. Only the one about a slow write is allowed, because
            // a node that is paused during a write is right to give it.
            Action::Warn(why) if !why.contains("a write takes too long") => {
                self.fail(format!("{name} warns: {why}"))
            }
            Action::Stop(why) if *why != Stop::Removed => self.fail(format!("{name} ends: {why}")),
            _ => {}
        }
    }

    /// Notes that a node has applied a decision. The first node to apply it defines the truth, and
    /// all others must get the same map.
    fn note_decision(&mut self, entry: &Entry) {
        if entry.delta.to <= self.ecs.map.version() {
            let mut map = self.group().maps[entry.delta.from.0 as usize].clone();
            map.apply(&entry.delta).expect("an entry fits the map before it");
            return self.check_committed(&map);
        }
        let is_away =
            entry.delta.servers.iter().any(|(_, server)| server.standing == Standing::Away);
        if is_away && self.group().plan.is_only_victim {
            self.fail(format!("R33: only the ecs had faults, and it decides: {}", entry.why));
        }
        self.log(entry.clone());
        let map = self.ecs.map.clone();
        self.group().maps.push(map);
    }

    fn check_committed(&mut self, map: &Map) {
        if self.group().maps.get(map.version().0 as usize) != Some(map) {
            self.fail(format!("P10: there are two maps of version {}", map.version()));
        }
    }

    /// Checks a node's folder before the node starts.
    pub(super) fn check_folder(&mut self, machine: usize, stored: &Stored) {
        let host = &self.group().machines[machine];
        let (has, promised) = ((stored.vote().0, stored.last_index()), host.promised);
        let lines = host.snapshot.get(1).into_iter().chain(&host.log).cloned().collect::<Vec<_>>();
        if has < promised {
            self.fail(format!(
                "R34: {} has term and index {has:?}, and had confirmed {promised:?}",
                address(machine)
            ));
        }
        let Some(state) = stored.state() else { return };
        // Catch up with the folder's decisions first. The node may have stored that entries are
        // committed, and died before it applied them.
        while self.ecs.map.version() < state.map.version() {
            let next = self.ecs.map.version().next();
            let mut entries = lines.iter().flat_map(|line| decisions_in(line));
            let Some(entry) = entries.rfind(|entry| entry.delta.to == next) else { break };
            self.note_decision(&entry);
        }
        self.check_committed(&state.map);
    }

    /// Asks every node that believes itself the leader for its map's version.
    pub(super) fn ask_leaders(&mut self) {
        let (committed, pause) = (self.ecs.map.version(), self.group().rng.u64(..300 * MS));
        self.plan_group(pause, Happening::Question);
        for machine in self.group().current() {
            let (now, paused_until) = (self.now, self.faults.paused_until.clone());
            let group = self.group();
            let coordinator = group.machines[machine].node.as_ref().and_then(|it| it.coordinator());
            let shown = coordinator.map(|coordinator| coordinator.map().version());
            if let Some(shown) = shown.filter(|_| paused_until[group.first_node + machine] <= now) {
                let ticket = group.ticket();
                group.questions.insert(ticket, (shown, committed));
                self.step_node(machine, Event::Confirm(ticket));
            }
        }
    }

    /// Returns why the ECS has not fully recovered after the faults, if it has not.
    pub fn unfinished_group(&self) -> Option<String> {
        let group = self.group.as_ref().filter(|group| !group.is_settled())?;
        let nodes: Vec<_> = group.current().map(|machine| &group.machines[machine].node).collect();
        Some(format!("the ecs is not whole: {nodes:?}"))
    }
}

/// Returns the decisions in a line of a node's folder.
fn decisions_in(line: &str) -> Vec<Entry> {
    let line: Value = serde_json::from_str(line).unwrap();
    let entries = line.get("record").unwrap_or(&line)["entries"].as_array().unwrap();
    entries
        .iter()
        .filter_map(|it| serde_json::from_value(it["change"]["decision"].clone()).ok())
        .collect()
}
