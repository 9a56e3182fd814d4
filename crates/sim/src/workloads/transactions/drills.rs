//! Drills are scripted runs: one connection sends fixed list commands one after the other, and a
//! fixed fault strikes. Tests repeat a drill with a crash at each of its steps.
//!
//! A drill's thresholds are so small that a dozen elements are enough to be staged, and to be voted
//! on in parts. The checks are the same as in random runs.
//!
//! Another drill empties a queue while disks are full (R65). In a tenth of the random seeds too,
//! full disks have a reserve for such pops.

use std::collections::VecDeque;

use super::Transactions;
use super::workload::Request;
use crate::hosts::disk::Crash;
use crate::plan::Plan;
use crate::queue::{MS, Nanos};
use crate::world::World;

/// How long a crashed server stays down, which is longer than a failover takes.
const DOWN_FOR: Nanos = 1_500 * MS;

/// The most bytes of pages that one step carries, which is enough for two to four pages.
pub(crate) const PIECE_LEN: usize = 400;

/// A drill: the commands to send, and the fault that strikes the cluster.
#[derive(Clone, Debug, Default)]
pub struct Drill {
    /// Each command's name, the numbers of its keys, and its other arguments.
    pub commands: VecDeque<(&'static str, Vec<usize>, String)>,
    /// Which server crashes, and how many writing steps pass before the one at which it crashes.
    pub crash: Option<(Victim, usize)>,
    /// How many servers, counted from the first, have full disks from the second command on.
    pub full_count: usize,
}

/// Which server loses power at a transaction's step.
#[derive(Clone, Copy, Debug)]
pub enum Victim {
    /// The primary of the step's slot, while it executes the step.
    Primary,
    /// The server that sent the step.
    Coordinator,
    /// All servers.
    All,
}

impl Drill {
    /// Returns a drill that makes a list, changes it in place, and moves it to another slot.
    pub fn of_large_changes() -> Self {
        let commands = [
            ("RPUSH", vec![0], Self::elements(0..6)),
            ("RPUSH", vec![0], Self::elements(6..9)),
            ("RENAME", vec![0, 1], String::new()),
        ];
        Self { commands: commands.into(), ..Self::default() }
    }

    /// Returns distinct elements, separated by spaces. Each fills about one page.
    pub fn elements(numbers: std::ops::Range<usize>) -> String {
        numbers.map(|number| format!("{number:-<40} ")).collect()
    }
}

impl Plan {
    /// Returns the plan of a drill on three servers, without other faults.
    pub fn of_drill(drill: Drill) -> Self {
        let mut plan = Self::calm(1);
        plan.servers = 3;
        plan.slots = 4;
        plan.settings.slot_count = 4;
        plan.clients = 0;
        plan.has_transactions = true;
        plan.has_lists = true;
        plan.has_reserves = true;
        plan.faulty_for = drill.commands.len() as Nanos * 1_200 * MS;
        plan.drill = Some(drill);
        plan
    }
}

impl Transactions {
    /// Returns whether the connection at this index has anything to send.
    pub(crate) fn has_requests_for(&self, index: usize) -> bool {
        self.drill.as_ref().is_none_or(|drill| index == 0 && !drill.commands.is_empty())
    }

    /// Returns the replies so far, in the order of their requests.
    pub fn replies(&self) -> impl Iterator<Item = &cluster::Reply> {
        self.sent.iter().filter_map(|sent| sent.reply.as_ref()).map(|(_, reply)| reply)
    }

    /// Returns the drill's next request, if there is one.
    pub(super) fn next_of_drill(&mut self) -> Option<Request> {
        let (name, keys, rest) = self.drill.as_mut()?.commands.pop_front()?;
        let rest = rest.split_whitespace().map(str::to_owned).collect();
        let request = self.workload.list_request(name, keys, rest);
        Some(Request { is_apart: matches!(name, "RPUSH" | "RENAME"), ..request })
    }
}

impl World {
    /// Counts a writing step that has arrived at `primary`, and causes the drill's crash if it is
    /// due.
    pub(super) fn count_step_of_drill(&mut self, primary: usize) {
        let Some(drill) = &mut self.transactions.drill else { return };
        let Some((victim, left_count)) = drill.crash.take() else { return };
        if left_count > 0 {
            drill.crash = Some((victim, left_count - 1));
            return;
        }
        self.note(format!("{victim:?} loses power at a step"));
        match victim {
            Victim::Primary => self.servers[primary].dying = Some((Crash::Power, Some(DOWN_FOR))),
            Victim::Coordinator => {
                let node = self.threads.node_of(0);
                self.crash(node, Crash::Power, Some(DOWN_FOR));
            }
            Victim::All => {
                for node in 0..self.servers.len() {
                    self.crash(node, Crash::Power, Some(DOWN_FOR));
                }
            }
        }
    }

    /// Fills the drill's disks after its first reply, and frees them after its last.
    pub(super) fn note_reply_of_drill(&mut self) {
        let Some(drill) = &self.transactions.drill else { return };
        for host in &mut self.servers[..drill.full_count] {
            host.disk.set_full(!drill.commands.is_empty());
        }
    }
}
