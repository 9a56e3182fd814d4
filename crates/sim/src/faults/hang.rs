//! Servers that stall while their heartbeats continue (R16): a hung disk, a state machine that
//! makes no step, or data connections that pass nothing.
//!
//! ```text
//! stalls ──▶ no progress for the limit ──▶ no grants ──▶ leases end ──▶ another primary, or no backup
//!   │                                                                                         │
//!   └─ nothing else goes wrong meanwhile ─────────────────────── NOTICED_MAX ─────────────────┘ looked at here
//! ```
//!
//! A delay breaks no safety promise, and the cluster has recovered by the end of the run, so no
//! other check notices a stall. This file therefore has its own check: if no other fault was
//! active, no write may have waited for [`NOTICED_MAX`] while the slot's members are unchanged.

use std::time::Duration;

use cluster::{Ask, Epoch, SlotId};

use crate::faults::schedule::Active;
use crate::plan::Kind;
use crate::queue::{MS, Nanos, SECOND, What};
use crate::world::World;

/// How long a write may wait: 3 s without progress, 0.7 s for leases, and 1.3 s for slow prepares,
/// clock drift, and an outcome that has to be requested twice.
const NOTICED_MAX: Nanos = 5_000 * MS;
/// How long after `NOTICED_MAX` the check runs.
const WATCHED_LONGER: Nanos = SECOND;

/// A server that is watched while it stalls.
#[derive(Clone, Debug)]
pub struct Watch {
    kind: Kind,
    node: usize,
    boot: u32,
    /// The slots that the server shares with other members, with their epochs.
    slots: Vec<(SlotId, Epoch)>,
}

impl World {
    /// Makes a server stall.
    pub fn stall(&mut self, kind: Kind, node: usize) {
        let is_watched = self.is_calm() && self.are_disks_fast() && self.faults.rng.bool();
        let watched_for = NOTICED_MAX + WATCHED_LONGER;
        let (from, to) = match is_watched {
            true => (watched_for + 100 * MS, watched_for + 2 * SECOND),
            false => (200 * MS, 8 * SECOND),
        };
        let (what, active) = match kind {
            Kind::Stuck => ("is stuck", Active::Stuck),
            Kind::Choke => ("has dead data connections", Active::Choked(node)),
            _ => ("has a disk that stands still", Active::Hung(node)),
        };
        let span = self.phase(format!("s{} {what}", node + 1), active, from, to);
        let host = &mut self.servers[node];
        match kind {
            Kind::Stuck => host.locked_until = host.locked_until.max(self.now + span),
            Kind::Choke => self.net.choked[node] += 1,
            _ => host.hung += 1,
        }
        if !is_watched {
            return;
        }
        let is_shared = |(_, slot): &(SlotId, &cluster::Slot)| {
            slot.is_member(host.id) && slot.members().count() > 1 && slot.primary.is_some()
        };
        let slots = self.ecs.map.slots().filter(is_shared).map(|(id, slot)| (id, slot.epoch));
        let watch = Watch { kind, node, boot: host.boot, slots: slots.collect() };
        self.faults.watch = Some(watch);
        self.queue.push(self.now + watched_for, What::HangSeen);
    }

    /// Returns whether no sync of the last minute was slow enough to extend a timeout much (R28).
    fn are_disks_fast(&self) -> bool {
        let slowest = self.servers.iter().map(|host| host.beats.vitals(self.now).syncs.slowest);
        slowest.max() < Some(Duration::from_millis(50))
    }

    /// Checks that the cluster has reacted to the watched stall.
    pub fn check_hang(&mut self) {
        let Some(Watch { kind, node, boot, slots }) = self.faults.watch.take() else {
            return;
        };
        if self.faults.is_over
            || !self.is_alive(node, boot)
            || !self.servers.iter().all(crate::hosts::node::Host::is_well)
            // Skip the check while a copy is unverified, because such a copy keeps its last other
            // member even if that stalls (R81).
            || self.servers.iter().any(|host| host.disk.has_unnamed_damage())
            || !self.are_disks_fast()
        {
            return;
        }
        let same =
            slots.into_iter().filter(|(slot, epoch)| self.ecs.map.slot(*slot).epoch == *epoch);
        // A stuck state machine always counts as blocking, because writes do not even reach it.
        let is_blocked = |slot: &SlotId| kind == Kind::Stuck || self.waits(*slot);
        // Skip the slots whose other member has just restarted. It does not become the only member
        // until the rejoin grace has passed (R100).
        let grace = self.plan.settings.rejoin_grace.as_nanos() as Nanos;
        let is_awaited = |slot: &SlotId| {
            let listed = self.ecs.map.slot(*slot);
            let is_other = |id| id != self.servers[node].id && listed.is_member(id);
            let mut others = self.servers.iter().filter(|host| is_other(host.id));
            listed.members().count() == 2
                && others.any(|host| self.now < host.started_at + grace + NOTICED_MAX)
        };
        let mut same = same.map(|(slot, _)| slot).filter(|slot| !is_awaited(slot));
        if let Some(slot) = same.find(is_blocked) {
            let (server, slot) = (node + 1, slot.index());
            self.fail(format!(
                "R16: {kind:?} at s{server} blocks slot {slot}, whose members are the same"
            ));
        }
    }

    /// Returns whether a write has waited at the slot's primary for longer than `NOTICED_MAX`.
    fn waits(&self, slot: SlotId) -> bool {
        let primary = self.ecs.map.slot(slot).primary_id();
        let Some(host) = self.servers.iter().find(|host| Some(host.id) == primary) else {
            return false;
        };
        host.ops.iter().map(|attempt| &self.attempts[*attempt]).any(|attempt| {
            attempt.slot == slot
                && !matches!(attempt.ask, Ask::Get)
                && attempt.sent_at + NOTICED_MAX < self.now
        })
    }
}
