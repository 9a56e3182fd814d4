//! Bit rot: bits that flip in several copies of a slot at once (R80, R81). `simulate --rot` turns
//! it on.
//!
//! Each fault damages records at several of the slot's holders, and leaves one readable copy of
//! each record at a member. When a server starts, some of its damaged records are *hidden*:
//! recovery misses them, and the copy is *unverified* until it is compared with another. Half of
//! the seeds run no scrub before the faults end, so that reads, reports and copying find the damage
//! first.
//!
//! In the end every member must be able to read all its records. A slot is exempt only if no server
//! has a readable copy of some record any more, or if its only member's copy is unverified. If all
//! copies are unverified, a deleted value may come back, but the log must name its key.

use cluster::{Action, Bytes, Identity, Lsn, Notice, Record, Role, ServerId, SlotId};

use crate::hosts::disk::{Ends, SimStorage};
use crate::hosts::node::{Host, State};
use crate::plan::{Kind, Plan, Policy};
use crate::queue::MS;
use crate::world::World;

impl Plan {
    /// Returns the plan of a seed, with many flipped bits and many restarts.
    pub fn with_rot(seed: u64) -> Self {
        let plan = Self::new(seed);
        let weight = plan.kinds.iter().map(|(_, weight)| weight).sum::<u32>();
        // Lose no server permanently, because it would take readable copies with it.
        let kinds = plan.kinds.iter().copied().filter(|(kind, _)| *kind != Kind::Lose);
        let more =
            [(Kind::Damage, weight), (Kind::Kill, weight / 4), (Kind::PowerAll, weight / 16)];
        let replica_count = plan.settings.replica_count.max(2);
        Self {
            has_rot: true,
            has_pipelines: seed.is_multiple_of(3),
            has_transactions: seed.is_multiple_of(5),
            servers: plan.servers.max(3),
            standbys: plan.standbys.min(1),
            policy: Policy::Always,
            kinds: kinds.chain(more.into_iter().filter(|(_, weight)| *weight > 0)).collect(),
            settings: cluster::coordinator::Settings { replica_count, ..plan.settings },
            config: cluster::Config {
                compared_count_max: [1, 4, 1024][(seed / 2 % 3) as usize],
                ..plan.config
            },
            ..plan
        }
    }
}

impl World {
    /// Returns the storage of a server that runs, or will run again.
    fn model_of(&self, id: ServerId) -> Option<&SimStorage> {
        let host = self.servers.iter().find(|host| host.id == id)?;
        host.disk.model().filter(|_| matches!(host.state, State::Up | State::Down))
    }

    /// Damages some records of one slot. Each record stays readable on at least one member.
    pub(super) fn rot(&mut self) {
        let Some(slot) = SlotId::new(self.faults.rng.u16(0..self.plan.slots)) else { return };
        // The readable copy must be at a member that stays. A surplus member may be removed before
        // any server finds the damage.
        let stays = |id: &ServerId| self.ecs.map.ideal(slot).contains(id);
        let members: Vec<ServerId> = self.ecs.map.slot(slot).members().filter(stays).collect();
        for _ in 0..self.faults.rng.usize(1..=4) {
            let Some(keeper) = self.faults.rng.choice(&members).copied() else { return };
            let readable =
                self.model_of(keeper).map(|disk| disk.readable(slot)).unwrap_or_default();
            let readable: Vec<Record> = readable.into_iter().cloned().collect();
            let Some(record) = self.faults.rng.choice(readable) else { continue };
            for node in 0..self.servers.len() {
                let is_hit = self.servers[node].id != keeper && self.faults.rng.u8(0..3) > 0;
                let disk = self.servers[node].disk.model_mut().filter(|_| is_hit);
                if disk.is_some_and(|disk| disk.flip(slot, &record)) {
                    let record = crate::words::record(&record);
                    self.note(format!(
                        "s{} cannot read {record} of slot {}",
                        node + 1,
                        slot.index()
                    ));
                }
            }
        }
    }

    /// Hides some damaged records from a starting server. Returns whether the server may still
    /// register as complete.
    pub fn hide_damage(&mut self, node: usize) -> bool {
        let slots: Vec<SlotId> = self.ecs.map.slots().map(|(slot, _)| slot).collect();
        let has_rot = self.plan.has_rot;
        for slot in slots.into_iter().filter(|_| has_rot) {
            let disk = self.servers[node].disk.model();
            let damaged = disk.map(|disk| disk.unreadable(slot)).unwrap_or_default();
            let fit = damaged.into_iter().filter(|record| self.may_hide(node, slot, record));
            for record in fit.cloned().collect::<Vec<_>>() {
                let host = &mut self.servers[node];
                if let Some(disk) = host.disk.model_mut().filter(|_| host.rng.bool()) {
                    disk.hide(slot, &record);
                    self.note_rotten(node, slot, record.lsn);
                    let record = crate::words::record(&record);
                    self.note(format!("s{} misses {record} of slot {}", node + 1, slot.index()));
                }
            }
        }
        let host = &self.servers[node];
        !host.disk.has_unnamed_damage() || Identity::can_verify_copies(host.id, &host.map)
    }

    /// Returns whether a comparison can find a record that is hidden from a server, because another
    /// member has it.
    fn may_hide(&self, node: usize, slot: SlotId, record: &Record) -> bool {
        let id = self.servers[node].id;
        let others = self.servers.iter().filter(|host| host.id != id);
        let mut hidden = others.filter_map(|host| host.disk.model()).flat_map(SimStorage::hidden);
        let is_hidden_elsewhere = hidden.any(|it| (it.lsn, &it.key) == (record.lsn, &record.key));
        let members = self.ecs.map.slot(slot).members().filter(|member| *member != id);
        let mut disks = members.filter_map(|member| self.model_of(member));
        !is_hidden_elsewhere && disks.any(|disk| disk.can_supply(slot, record))
    }

    /// Notes the keys that a server's step has logged as possibly deleted. Ends the run if one of
    /// them has really come back after the primary verified its copy, which is the known limit of
    /// R81. A value that comes back without being logged fails the usual checks.
    pub fn watch_doubtful_keys(&mut self, node: usize, actions: &[Action]) {
        for action in actions {
            if let Action::Notice(Notice::MayBeDeleted(slot, key)) = action {
                self.doubtful_keys.insert((*slot, key.clone()));
            }
        }
        let host = &self.servers[node];
        let Some(machine) = host.machine.as_ref() else { return };
        let is_revived = |(slot, key): &(SlotId, Bytes)| {
            let last = self.truth[usize::from(slot.index())].records_of(key).last();
            let Some(deleted) = last.filter(|last| last.is_over(self.now / MS)) else {
                return false;
            };
            let newest = host.disk.newest(*slot, key);
            machine.role_in(*slot) == Role::Primary
                && !machine.is_unverified(*slot)
                && newest.is_some_and(|newest| newest.lsn < deleted.lsn && newest.is_live)
        };
        if self.doubtful_keys.iter().any(is_revived) {
            self.tally.revived = 1;
            self.is_done = true;
        }
    }

    /// Makes a server discover all its damage, if the plan has a scrub at this time.
    pub fn scrub(&mut self, node: usize) {
        let is_due = self.healed_at > 0 || self.plan.seed.is_multiple_of(2);
        if let Some(disk) = self.servers[node].disk.model_mut().filter(|_| is_due) {
            disk.scrub();
        }
    }

    /// Returns whether a member of a slot lacks a record that no server can supply.
    pub fn is_beyond_repair(&self, slot: SlotId) -> bool {
        let listed = self.ecs.map.slot(slot);
        let sources = self.ecs.map.known_servers().keys();
        let sources: Vec<&SimStorage> = sources.filter_map(|id| self.model_of(*id)).collect();
        let members = listed.members().filter_map(|id| self.model_of(id));
        let mut unreadable = members.flat_map(|disk| disk.unreadable(slot));
        let is_lost = unreadable.any(|it| !sources.iter().any(|disk| disk.can_supply(slot, it)));

        // A slot is also beyond repair if its only member's copy is unverified, because it then
        // waits for an operator.
        let last = if listed.primary.is_some() {
            listed.members().collect()
        } else {
            listed.former.clone()
        };
        let is_unverified = |host: &Host| {
            // An empty copy counts too: its damage is cleared without a comparison, but the ECS
            // still waits.
            let is_empty = host.disk.is_empty(slot) && host.disk.commit_point(slot) == Lsn(0);
            let is_given_up = listed.primary.is_none() && host.was_unverifiable && is_empty;
            last == [host.id] && (host.disk.has_unnamed_damage() || is_given_up)
        };
        is_lost || self.servers.iter().any(is_unverified)
    }
}
