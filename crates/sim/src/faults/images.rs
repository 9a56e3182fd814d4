//! Faults that roll a disk back to an old *image* (a snapshot of the disk), or change a copy
//! unnoticed (R99 to R103). `simulate --images` turns these faults on.
//!
//! | fault | what happens |
//! |---|---|
//! | a restore | servers start from old images of their disks, alone or after a power cut, in any order |
//! | | half of the images were taken while the server was copying a slot |
//! | a cut | a server starts without its newest synced records, and knows that some are missing |
//! | a forgery | a key vanishes from one copy, and nothing but a comparison can show it |
//!
//! After a restore or a cut, each slot still has one member with all committed records.
//! [`forks`](crate::check::forks) says what must hold.

use std::collections::BTreeSet;

use cluster::coordinator::Command;
use cluster::{Lsn, Map, Record, SlotId, Storage as _, UnfinishedCopy};

use crate::check::invariants::Seen;
use crate::hosts::disk::{Crash, Disk, SimStorage};
use crate::hosts::node::{Host, State};
use crate::plan::{Kind, Plan, Policy};
use crate::queue::{MS, Nanos, SECOND, What};
use crate::world::World;

/// The most images that are kept of one disk.
const IMAGE_COUNT_MAX: usize = 3;

/// When a learner's step changes its copy, a new `image_of_copy` is taken with a chance of one in
/// this number.
const COPY_IMAGE_ODDS: u8 = 6;

/// How often the operator looks for copies that differ, once the faults have ended.
const CHECK_INTERVAL: Nanos = 3 * SECOND;

/// A snapshot of a server's disk.
#[derive(Clone, Debug)]
pub struct Image {
    disk: SimStorage,
    map: Map,
    unfinished: Vec<UnfinishedCopy>,
    taken_at: Nanos,
}

impl Image {
    /// Returns what a server's disk would hold after a power cut now.
    fn of(host: &Host, now: Nanos) -> Option<Self> {
        let disk = host.disk.model().filter(|disk| !disk.is_failed())?;
        // Take no image of a server that has never registered, because its folder belongs to no
        // cluster.
        if !host.map.known_servers().contains_key(&host.id) || host.owes {
            return None;
        }
        let mut disk = disk.clone();
        disk.crash(Crash::Power);
        Some(Self {
            disk,
            map: host.map.clone(),
            unfinished: host.unfinished.clone(),
            taken_at: now,
        })
    }
}

impl Plan {
    /// Returns the plan of a seed, with old images, cut files and forged copies.
    pub fn with_images(seed: u64) -> Self {
        let plan = Self::new(seed);
        let weight = plan.kinds.iter().map(|(_, weight)| weight).sum::<u32>();
        // Leave out the faults that would destroy the last good copy.
        let is_kept = |(kind, _): &(Kind, u32)| !matches!(kind, Kind::Lose | Kind::Damage);
        let kinds = plan.kinds.iter().copied().filter(is_kept);
        let replica_count = plan.settings.replica_count.max(2);
        Self {
            has_images: true,
            has_comparisons: true,
            servers: plan.servers.max(3),
            standbys: plan.standbys.min(1),
            policy: Policy::Always,
            kinds: kinds.chain([(Kind::Image, weight / 2 + 1)]).collect(),
            settings: cluster::coordinator::Settings { replica_count, ..plan.settings },
            ..plan
        }
    }
}

impl World {
    /// Starts a random restore, cut or forgery at a server, or none. Then takes images of all
    /// disks.
    pub(super) fn strike_disk(&mut self, node: usize) {
        // Stop after the first fork. A forked slot's committed records are unknown, so no copy is
        // known to be good.
        if self.forks.is_any_forked() {
            return;
        }
        match self.faults.rng.u8(0..16) {
            0..4 => self.restore_running(node),
            4..8 => self.restore_after_power_cut(node),
            8..10 => self.cut_file(node),
            10 => self.forge(node),
            _ => {}
        }
        self.take_images();
    }

    fn take_images(&mut self) {
        for host in &mut self.servers {
            let Some(image) = Image::of(host, self.now) else { continue };
            if host.images.len() == IMAGE_COUNT_MAX {
                host.images.remove(host.rng.usize(..IMAGE_COUNT_MAX));
            }
            host.images.push(image);
        }
    }

    /// Now and then takes an image of a server whose step has changed one of these slots as a learner.
    pub fn take_image_of_copy(&mut self, node: usize, mut slots: impl Iterator<Item = SlotId>) {
        let host = &mut self.servers[node];
        let is_copying = slots.any(|slot| host.map.slot(slot).learner_id() == Some(host.id));
        if is_copying && !self.faults.is_over && host.rng.u8(..COPY_IMAGE_ODDS) == 0 {
            host.image_of_copy = Image::of(host, self.now);
        }
    }

    /// Returns whether each slot has a member with all committed records besides this server.
    fn can_spare_disk(&self, node: usize) -> bool {
        let can_start = matches!(self.servers[node].state, State::Up | State::Down);
        can_start
            && self.ecs.map.slots().all(|(slot, listed)| {
                let is_good = |other: usize| {
                    let host = &self.servers[other];
                    listed.is_member(host.id)
                        && !self.forks.is_given_up(slot, listed.epoch, host.id)
                        && !host.owes
                        && !host.disk.has_unnamed_damage()
                        && self.has_all_committed(other, slot)
                };
                (0..self.servers.len()).any(|other| other != node && is_good(other))
            })
    }

    /// Restores one server, while the others run.
    fn restore_running(&mut self, node: usize) {
        if self.can_spare_disk(node) && self.servers[node].machine.is_some() {
            let after = self.faults.span(20 * MS, 5 * SECOND);
            self.crash(node, Crash::Power, Some(after));
            self.restore(node);
        }
    }

    /// Cuts the power of all servers, and restores one or two of them from images. Any server may
    /// start first, and the last may start after the rejoin grace has passed.
    fn restore_after_power_cut(&mut self, node: usize) {
        self.note("power cut".to_owned());
        let is_first = self.faults.rng.bool();
        for other in 0..self.servers.len() {
            let earliest = if is_first && other != node { SECOND } else { 100 * MS };
            let latest = if is_first && other == node { SECOND } else { 15 * SECOND };
            let after = self.faults.span(earliest, latest);
            self.crash(other, Crash::Power, Some(after));
        }
        let second = self.faults.rng.usize(0..3 * self.servers.len());
        for node in [node, second] {
            let is_down = self.servers.get(node).is_some_and(|host| host.state == State::Down);
            if is_down && self.can_spare_disk(node) {
                self.restore(node);
            }
        }
    }

    /// Replaces a stopped server's disk with an old image, if there is one.
    fn restore(&mut self, node: usize) {
        let host = &self.servers[node];
        let of_copy = host.image_of_copy.as_ref().filter(|_| self.faults.rng.bool());
        self.tally.unfinished_restores += u64::from(of_copy.is_some());
        let image = of_copy.or_else(|| self.faults.rng.choice(&host.images));
        let Some(image) = image.cloned() else { return };
        for slot in image.disk.slots() {
            for record in self.abandoned_records(&image.disk, slot) {
                self.note_abandoned_record(slot, &record);
            }
        }
        let host = &mut self.servers[node];
        host.seen = Seen::new(self.plan.slots);
        host.disk = Box::new(image.disk);
        host.map = image.map;
        host.unfinished = image.unfinished;
        self.note_restore(node);
        let age_ms = (self.now - image.taken_at) / MS;
        self.note(format!("s{} is restored from an image of {age_ms} ms ago", node + 1));
    }

    /// Returns an image's pending records that the members lost in earlier faults and have
    /// continued without. Nothing has overwritten these records, so only a comparison can detect
    /// them.
    fn abandoned_records(&self, image: &SimStorage, slot: SlotId) -> Vec<Record> {
        let truth = &self.truth[usize::from(slot.index())];
        let members = self.servers.iter().filter(|it| self.ecs.map.slot(slot).is_member(it.id));
        let commit = members.map(|host| host.disk.commit_point(slot)).max().unwrap_or_default();
        let is_abandoned = |record: &&Record| {
            if record.is_request_only() {
                let client_of = |record: &Record| record.request.map(|request| request.client);
                let mut later = truth.committed_above(Lsn(record.lsn.0 - 1));
                return later.all(|it| client_of(it) != client_of(record));
            }
            truth.records_of(&record.key).last().is_none_or(|last| last.lsn < record.lsn)
        };
        let pending = image.records(slot, image.commit_point(slot), commit);
        pending.into_iter().filter(is_abandoned).cloned().collect()
    }

    /// Kills a server, and removes the newest records of some slots from its disk.
    fn cut_file(&mut self, node: usize) {
        if !self.can_spare_disk(node) || self.servers[node].machine.is_none() {
            return;
        }
        let after = self.faults.span(20 * MS, 5 * SECOND);
        self.crash(node, Crash::Kill, Some(after));
        let count_max = [1, 3, usize::MAX][self.faults.rng.usize(0..3)];
        for slot in self.servers[node].disk.slots() {
            let Some(disk) = self.servers[node].disk.model_mut() else { return };
            let lsns: BTreeSet<Lsn> =
                disk.records(slot, Lsn(0), Lsn(u64::MAX)).iter().map(|it| it.lsn).collect();
            let count = self.faults.rng.usize(0..=count_max.min(lsns.len()));
            let Some(first) = lsns.into_iter().rev().take(count).next_back() else { continue };
            let lost = disk.records(slot, Lsn(first.0 - 1), Lsn(u64::MAX));
            let lost: Vec<_> = lost.into_iter().cloned().collect();
            for record in &lost {
                disk.hide(slot, record);
                disk.has_damaged_end = true;
            }
            for record in lost {
                self.note_destroyed(node, slot, record.lsn);
            }
        }
        self.forks.has_lost_records = true;
        self.note(format!("s{} has lost the end of its file", node + 1));
    }

    /// Removes a key from one member's copy of a slot, without a trace.
    fn forge(&mut self, node: usize) {
        let Some(slot) = SlotId::new(self.faults.rng.u16(0..self.plan.slots)) else { return };
        let host = &mut self.servers[node];
        if !self.ecs.map.slot(slot).is_member(host.id) {
            return;
        }
        let Some(key) = host.disk.model_mut().and_then(|disk| disk.forge(slot)) else { return };
        self.note_forgery(slot);
        self.losses.note_forged(slot, &key);
        let key = String::from_utf8_lossy(&key).into_owned();
        self.note(format!("{key} of slot {} vanishes from s{}", slot.index(), node + 1));
    }

    /// Makes the operator discard a random side of a dispute, without knowing which side is wrong.
    /// Schedules the next such inspection.
    pub fn settle_disputes(&mut self) {
        self.queue.push(self.now + CHECK_INTERVAL, What::SettleDisputes);
        self.check_lasting_disputes();
        let mut sides = BTreeSet::new();
        for (_, slot) in self.ecs.map.slots().filter(|(_, slot)| slot.marks.is_disputed()) {
            let marks = slot.marks.copies.iter().filter(|mark| mark.is_dispute());
            sides.extend(marks.map(|mark| mark.server).chain(slot.primary_id()));
        }
        if let Some(wrong) = self.faults.rng.choice(sides) {
            self.note(format!("the operator discards {}", crate::words::name(wrong)));
            self.command(Command::Discard(wrong));
        }
    }
}
