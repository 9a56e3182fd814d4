//! Checks that a history's *chain* (a base and its unbroken sequence of increments) ends only for a
//! valid reason, and that recording resumes after the faults.
//!
//! The recorder's *position* in a slot is the lsn up to which it has saved the slot. A slot's
//! *floor* is the lsn below which it may forget tombstones. Servers *hold* the floor at the
//! position, so that the recorder misses no delete.
//!
//! | checked | rule |
//! |---|---|
//! | a chain ends below a floor only if a server that was not obliged to hold the floor has raised it | R132 |
//! | a chain ends for lost records only if a member of the slot has restarted during faults, after a recovery, or if the slot's copies differ | R133 |
//! | the floors pass a recorder that stays away | R132 |
//! | once the cluster has recovered, there is a new restore point with all databases that are not caches | R131, R134 |

use std::collections::{BTreeMap, BTreeSet};

use cluster::history::{ChainEnd, Request, Stored};
use cluster::{Lsn, SlotId};

use crate::faults::restarts::Restarts;
use crate::queue::Nanos;
use crate::world::World;

/// The checker's record of the events that can end a chain.
#[derive(Debug, Default)]
pub(super) struct Chains {
    /// The positions that the recorder last sent, indexed by slot.
    positions: Vec<Lsn>,
    /// For each server and slot: the recorder's position as told to the server since its start, and
    /// when the position last advanced or was at the commit point.
    holds: BTreeMap<(usize, SlotId), (Lsn, Nanos)>,
    /// Each slot's highest floor.
    floors: BTreeMap<SlotId, Lsn>,
    /// Each slot's highest floor raised by a server that was not obliged to hold it.
    free_floors: BTreeMap<SlotId, Lsn>,
    was_any_full: bool,
    /// The slots of which a member has restarted.
    restarted: BTreeSet<SlotId>,
    /// The first time after the faults at which the cluster had recovered and the recorder was
    /// back.
    whole_at: Option<Nanos>,
}

impl Chains {
    /// Returns the highest floor that does not end a slot's chain.
    fn floor_max(&self, slot: SlotId) -> Lsn {
        Lsn(self.positions.get(usize::from(slot.index())).map_or(0, |position| position.0) + 1)
    }
}

impl World {
    /// Notes a request that the recorder sends.
    pub(super) fn note_request(&mut self, request: &Request) {
        if let Request::Take(take) = request {
            self.recording.restore_points.note_asked(take.id.0);
            self.recording.host.id = take.recorder;
        }
        if let Some(report) = request.report() {
            self.recording.chains.positions = report.positions.iter().map(|it| it.lsn).collect();
        }
    }

    /// Notes the positions that a server has been told.
    pub(super) fn note_stored(&mut self, node: usize, stored: &Stored) {
        let host = &self.servers[node];

        for (slot, position) in SlotId::all().zip(&stored.positions) {
            let new = (position.lsn, self.now);
            let hold = self.recording.chains.holds.entry((node, slot)).or_insert(new);
            if hold.0 != position.lsn || position.lsn >= host.disk.commit_point(slot) {
                *hold = new;
            }
        }
    }

    /// Notes that a server's process has ended, and has forgotten the positions.
    pub fn note_end_for_chains(&mut self, node: usize) {
        let chains = &mut self.recording.chains;
        chains.holds.retain(|(of, _), _| *of != node);
        // Count the slots of which the server is only a learner too, because the ECS may still make
        // it a member of a slot that it was copying.
        let id = self.servers[node].id;
        let held = self.ecs.map.slots().filter(|(_, slot)| slot.is_holder(id));
        chains.restarted.extend(held.map(|(slot, _)| slot));
    }

    /// Returns whether a running server's tombstones use more memory than it allows for a late
    /// recorder.
    pub fn has_many_tombstones(&self, node: usize) -> bool {
        let host = &self.servers[node];
        let len_max = self.plan.recorder.as_ref().map(|plan| plan.limits.tombstones_len_max);
        let len_max = len_max.filter(|len| *len < u64::MAX && host.machine.is_some());
        len_max.is_some_and(|len_max| host.disk.tombstones_len() > len_max)
    }

    /// Notes the floors that a server's step has raised above all earlier ones.
    /// `had_many_tombstones` describes the state before the step, which counts too, because raising
    /// a floor frees tombstones.
    pub fn watch_floors(&mut self, node: usize, had_many_tombstones: bool) {
        let Some(plan) = &self.plan.recorder else { return };
        let chains = &mut self.recording.chains;
        let disk = &mut self.servers[node].disk;
        chains.was_any_full |= disk.is_full();
        let touched = disk.step().touched;
        let slots = SlotId::all().take(self.plan.slots.into());
        for slot in slots.filter(|slot| touched >> slot.index() & 1 == 1) {
            let floor = disk.tombstone_floor(slot);
            if floor <= *chains.floors.entry(slot).or_default() {
                continue;
            }
            chains.floors.insert(slot, floor);
            let limits = plan.limits;
            let lacks_space = chains.was_any_full
                || plan.is_memory_short
                || had_many_tombstones
                || disk.tombstones_len() > limits.tombstones_len_max;
            let hold_max = if lacks_space { limits.full_hold_max } else { limits.hold_max };
            // Add a margin, because the server's clock may be 1 % fast.
            let lasts = |&(_, since): &(Lsn, Nanos)| {
                (self.now - since) * 102 / 100 < hold_max.as_nanos() as Nanos
            };
            if !chains.holds.get(&(node, slot)).is_some_and(lasts) {
                chains.free_floors.insert(slot, floor);
            }
        }
    }

    pub(super) fn check_chain_end(&mut self, end: ChainEnd) {
        self.tally.chain_ends += 1;
        let chains = &self.recording.chains;
        let (rule, has_cause) = match end {
            ChainEnd::BelowFloor(slot) => {
                ("R132", chains.free_floors.get(&slot) > Some(&chains.floor_max(slot)))
            }
            ChainEnd::LostRecords(slot) => {
                let has_witness = self.plan.restarts == Some(Restarts::Rolling);
                let has_restarted = chains.restarted.contains(&slot) && !has_witness;
                ("R133", has_restarted || self.ecs.has_recovered || self.forks.is_forked(slot))
            }
            ChainEnd::OtherSource => ("R133", false),
        };
        if !has_cause {
            self.fail(format!("{rule}: a chain ends without a cause: {end}"));
        }
    }

    /// Returns what the history still lacks. Call it once the cluster has recovered from the
    /// faults.
    pub fn missing_restore_point(&mut self) -> Option<String> {
        // Expect no restore point if a slot was lost, because a snapshot needs all slots.
        if self.plan.recorder.is_none() || self.truth.iter().any(|truth| truth.is_excused) {
            return None;
        }
        if self.recording.host.is_away {
            if let Some(slot) = self.held_slot() {
                return Some(format!("R132: the floor of slot {} waits for ever", slot.index()));
            }
            self.recording.host.is_away = false;
            self.start_recorder();
        }
        let recording = &mut self.recording;
        let whole_at = *recording.chains.whole_at.get_or_insert(self.now);
        let newest = recording.restore_points.restorable;
        let is_new = newest
            .is_some_and(|it| it.at >= whole_at && it.left_out & !recording.host.left_out == 0);
        (!is_new).then(|| "R134: no new moment comes".to_owned())
    }

    /// Returns a slot whose floor is at the recorder's position, although later values are committed.
    fn held_slot(&self) -> Option<SlotId> {
        let chains = &self.recording.chains;
        let mut slots = self.ecs.map.slots().map(|(slot, _)| slot);
        slots.find(|slot| {
            let floor_max = chains.floor_max(*slot);
            let mut newest = self.truth[usize::from(slot.index())].newest_records();
            let is_lasting =
                |it: &cluster::Record| it.value.is_some() && it.expires_at_ms.is_none();
            chains.floors.get(slot) == Some(&floor_max)
                && !self.forks.is_forked(*slot)
                && newest.any(|record| record.lsn > floor_max && is_lasting(record))
        })
    }
}
