//! Drills: one connection sends given commands for lists, one after the other, and a given fault
//! meets them. Tests repeat a drill with a crash at each of its steps.
//!
//! Its thresholds are so small that a dozen elements are staged, and voted on in parts. The checks
//! are those of drawn runs.
//!
//! Another drill works a queue off on full disks (R65). In a tenth of the drawn seeds, full disks
//! have a reserve for that too.

use std::collections::VecDeque;

use super::Transactions;
use super::workload::Request;
use crate::hosts::disk::Crash;
use crate::plan::Plan;
use crate::queue::{MS, Nanos};
use crate::world::World;

/// Longer than a failover takes.
const DOWN_FOR: Nanos = 1_500 * MS;

/// Most bytes of pages in a step: those of two to four.
pub(crate) const PIECE_LEN: usize = 400;

/// Commands, and what goes wrong in a cluster.
#[derive(Clone, Debug, Default)]
pub struct Drill {
    /// The name of each, the numbers of its keys, and its other words.
    pub commands: VecDeque<(&'static str, Vec<usize>, String)>,
    /// Who crashes when so many steps that write have arrived before this one.
    pub crash: Option<(Victim, usize)>,
    /// The first so many servers have full disks from the second command on.
    pub full_count: usize,
}

/// Who loses power at a step.
#[derive(Clone, Copy, Debug)]
pub enum Victim {
    /// Its primary, while it executes the step.
    Primary,
    /// The server that has sent it.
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

    /// Returns different elements, each of about a page.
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
    /// Counts a step that writes and has arrived at `primary`. Causes the drill's crash if it is due.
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
