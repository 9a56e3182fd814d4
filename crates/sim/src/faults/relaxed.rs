//! Runs in which relaxed and synced databases share slots, under any workload (R137 to R146).
//! `simulate --relaxed` turns them on.
//!
//! Clients mark their writes to relaxed databases, as their servers would. Syncs take up to 40 ms,
//! so that much can happen between a reply and its sync. Random faults would still seldom hit that
//! interval, so now and then a fault is injected right after an early reply.
//! `check/early_replies.rs` has the rules that must hold.

use cluster::coordinator::Settings;
use cluster::{Durability, SlotId};

use crate::faults::schedule::Active;
use crate::faults::strain::Strain;
use crate::hosts::asks::Owner;
use crate::hosts::disk::Crash;
use crate::plan::{Kind, Plan, Policy, Under};
use crate::queue::{MS, Nanos, SECOND, What};
use crate::world::World;

/// How long faults are injected in a plan from `with_relaxed`.
const FAULTY_FOR: Nanos = 4 * SECOND;

/// The minimum time between two faults that follow early replies. It lets the cluster start serving
/// again.
const STRIKE_PAUSE: Nanos = SECOND;

impl Plan {
    /// Returns the plan of a short run with relaxed databases and a random workload.
    pub fn with_relaxed(seed: u64) -> Self {
        let plain = Self::new(seed);
        let plan = match plain.rng(140).u8(..64) {
            0..16 => Self { has_pipelines: true, ..plain },
            16..26 => Self::with_transactions(seed),
            26..34 => Self { has_reserves: seed.is_multiple_of(2), ..Self::with_lists(seed) },
            34..42 => Self::with_crowds(seed),
            42..45 => Self::with_close_deadlines(seed),
            45..48 => Self::with_caches(seed),
            48..52 => Self::with_pinned(seed),
            52 | 53 => Self { has_pipelines: true, ..plain }.with_restarts(),
            54 | 55 => Self::with_rot(seed),
            56 | 57 => Self::with_images(seed),
            58 => Self::with_applications(seed),
            59 => Self::with_group(seed),
            60 => Self::elastic(seed),
            61 => Self { has_pairs: true, ..plain },
            62 => Self::with_clearings(seed),
            _ => Self { storage: Under::Engine, ..Self::with_transactions(seed) },
        };
        let slots = plan.slots.min(8);
        let faulty_for = if plan.kinds.is_empty() { plan.faulty_for } else { FAULTY_FOR };
        Self {
            slots,
            settings: Settings { slot_count: slots, ..plan.settings },
            faulty_for,
            ..plan
        }
        .relaxed()
    }

    /// Returns this plan with relaxed databases. The sync policy becomes `Always`, because under
    /// the other policies no write waits for a sync.
    pub fn relaxed(self) -> Self {
        let mut rng = self.rng(141);
        let times_ms = [[0, 0, 0], [0, 5, 40], [3, 5, 10], [10, 20, 40]][rng.usize(..4)];
        let drawn = [(); 3].map(|()| times_ms[rng.usize(..3)] * MS);
        // Keep the sync times of a run without faults. A slow disk delays its server, which the
        // checks of such runs do not expect.
        let syncs = if self.kinds.is_empty() { self.strain.syncs } else { drawn };
        let shared = Some(self.shared_database());
        Self {
            has_relaxed: true,
            synced_database: [shared, shared, shared, Some(0), None][rng.usize(..5)],
            policy: Policy::Always,
            strain: Strain { syncs, ..self.strain },
            ..self
        }
    }

    /// Returns whether a database is relaxed.
    pub fn is_relaxed(&self, database: u8) -> bool {
        self.has_relaxed && self.synced_database != Some(database)
    }

    /// Returns the durability with which a server marks a Redis client's write of this key.
    pub fn durability_of(&self, name: &[u8]) -> Durability {
        match record_names::key_in(name) {
            Some((database, _)) if self.is_relaxed(database) => Durability::Relaxed(database),
            _ => Durability::Synced,
        }
    }
}

impl World {
    /// Returns the durability of an attempt's write. Workloads with real commands mark their own
    /// writes. The third sequential client stands for the line protocol, whose writes always wait
    /// for their sync.
    pub fn durability_of(&self, owner: Owner, name: &[u8]) -> Durability {
        match owner {
            Owner::Client(2) => Durability::Synced,
            Owner::Client(_) | Owner::Router { .. } | Owner::Visitor => {
                self.plan.durability_of(name)
            }
            _ => Durability::Synced,
        }
    }

    /// Now and then schedules a fault between a slot's early reply and its sync.
    pub fn risk_strike_after_early_reply(&mut self, slot: SlotId) {
        let has_crashes = self.plan.kinds.iter().any(|it| matches!(it.0, Kind::Kill | Kind::Power));
        let is_due = self.is_time_for_faults() && self.now >= self.faults.struck_at + STRIKE_PAUSE;
        let faults = &mut self.faults;
        if has_crashes && is_due && faults.rng.u8(..8) == 0 {
            faults.struck_at = self.now;
            let at = self.now + (faults.rng.u64(..4 * MS) >> faults.rng.u8(..6));
            self.queue.push(at, What::StrikeMembers { slot: slot.index() });
        }
    }

    /// Crashes some members of a slot, or hangs one member's disk.
    pub fn strike_members(&mut self, slot: u16) {
        let members = self.ecs.map.slot(SlotId::new(slot).unwrap()).members();
        let nodes: Vec<_> = members.map(|id| self.node_of(id)).collect();
        if !self.is_time_for_faults() || nodes.is_empty() {
            return;
        }
        let one = nodes[self.faults.rng.usize(..nodes.len())];
        let others = nodes.iter().copied().filter(|node| *node != one);
        let soon = 300 * MS;
        match self.faults.rng.u8(..8) {
            // After these crashes the slot may lose writes.
            0..3 => nodes.iter().for_each(|node| self.end_for(*node, Crash::Power, soon)),
            3 => {
                self.end_for(one, Crash::Power, soon);
                others.for_each(|node| self.end_for(node, Crash::Kill, 20 * SECOND));
            }
            // After these faults the slot must keep its writes.
            4 => nodes.iter().for_each(|node| self.end_for(*node, Crash::Kill, soon)),
            5 => {
                self.end_for(one, Crash::Kill, soon);
                others.for_each(|node| self.end_for(node, Crash::Power, soon));
            }
            6 => self.end_for(one, Crash::Power, 30 * MS),
            _ => {
                self.servers[one].hung += 1;
                let what = format!("s{} has a disk that stands still", one + 1);
                self.phase(what, Active::Hung(one), 300 * MS, SECOND);
            }
        }
    }

    /// Crashes a server now, and restarts it after a random time of up to `time_max`.
    fn end_for(&mut self, node: usize, crash: Crash, time_max: Nanos) {
        if self.servers[node].machine.is_some() {
            let after = self.faults.span(time_max / 10, time_max);
            self.note(format!("s{} {crash:?}, back in {} ms", node + 1, after / MS));
            self.crash(node, crash, Some(after));
        }
    }
}
