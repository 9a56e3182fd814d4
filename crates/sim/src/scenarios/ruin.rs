//! Servers are lost with their disks while data moves, all members of some slots among them; the operator recovers those slots from
//! what other disks have.
//!
//! What must be there afterwards is what the copies say: the one with the latest commit point is right up to there, and above it
//! every record that anybody has counts. From then on this is the truth that all the usual checks go by.

use std::collections::BTreeSet;

use cluster::coordinator::{Answer, Event, SurvivingCopies, Ticket};
use cluster::{Lsn, SlotId};

use crate::hosts::disk::Crash;
use crate::hosts::node::State;
use crate::plan::{Plan, Policy};
use crate::queue::{MS, Nanos, SECOND};
use crate::world::World;

/// When the cluster has formed.
const FORMED_AT: Nanos = 4 * SECOND;
/// How long the operator takes to see what has happened.
const SEEN_AFTER: Nanos = 6 * SECOND;
/// How long the cluster may take to be whole again.
const WHOLE_AFTER: Nanos = 240 * SECOND;
/// Seeds that are lived through.
const SEED_COUNT: u64 = 12;

impl World {
    /// Loses a server with its disk.
    fn ruin(&mut self, node: usize) {
        self.crash(node, Crash::Power, None);
        self.servers[node].state = State::Lost;
    }

    /// Returns what an operator and the servers that are there would say.
    fn remains(&self) -> SurvivingCopies {
        let mut remains = SurvivingCopies::default();
        for host in &self.servers {
            if let Some(machine) = &host.machine {
                remains.copies.insert(host.id, machine.copies(&*host.disk));
            } else {
                remains.lost.insert(host.id);
            }
        }
        remains
    }

    /// Goes from now on by what is left of a slot.
    fn take_for_truth(&mut self, slot: SlotId) {
        let hosts = self.servers.iter().filter(|host| host.machine.is_some());
        let (mut upto, mut left, mut requests) = (Lsn(0), Vec::new(), BTreeSet::new());
        for disk in hosts.map(|host| &host.disk).filter(|disk| disk.has(slot)) {
            upto = upto.max(disk.commit_point(slot));
            let pending = disk.pending(slot).into_iter();
            left.extend(pending.filter_map(|p| disk.read_pending(slot, p.lsn, &p.key)));
            left.extend(disk.published(slot));
            requests.extend(disk.requests(slot, Lsn(0)).into_iter().map(|entry| entry.lsn));
        }
        self.begin_truth_anew(slot, upto, left, requests);
    }

    /// Has the operator recover what nobody serves. Returns how many slots that were, and how many of them had copies.
    fn recover(&mut self) -> (usize, usize) {
        let remains = self.remains();
        let now = self.ecs.local(self.now);
        let machine = self.ecs.machine.as_ref().expect("the coordinator runs");
        let shown = machine.recovery(now, &remains);
        if shown.slots == 0 {
            return (0, 0);
        }
        assert_eq!(shown.refusal, None, "{shown:?}");
        let runs = shown.empty.iter().chain(&shown.partial);
        let slots: Vec<_> = runs.flat_map(|(first, last)| *first..=*last).collect();
        assert_eq!(slots.len(), shown.slots);
        for index in slots {
            self.take_for_truth(SlotId::new(index).unwrap());
        }
        self.step_ecs(Event::Recover(Ticket(0), remains, shown.number));
        assert_eq!(self.ecs.answer, Some(Answer::Done));
        (shown.slots, shown.partial.iter().map(|(from, to)| usize::from(to - from) + 1).sum())
    }
}

/// How copies come to be that are no member's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Way {
    /// A server joins, and has got some of its slots.
    Joining,
    /// A server was away, others have got some of what it had, and it comes back.
    Returning,
    /// The power fails everywhere, and every server lacks some of the last writes. Nobody is lost.
    Dark,
}

impl World {
    /// Lives until copies are being made, and a little longer.
    fn live_until_moving(&mut self, rng: &mut fastrand::Rng) {
        let is_moving =
            |world: &Self| world.ecs.map.slots().any(|(_, slot)| slot.learner.is_some());
        let until = self.now + SEEN_AFTER;
        while !is_moving(self) && self.now < until {
            self.live_until(self.now + 10 * MS);
        }
        self.live_until(self.now + rng.u64(0..250) * MS);
    }

    /// Loses all members of a slot, one that is being copied if there is any.
    fn ruin_slot(&mut self, rng: &mut fastrand::Rng) {
        let slots: Vec<_> = self.ecs.map.slots().collect();
        let moving: Vec<_> = slots.iter().filter(|(_, slot)| slot.learner.is_some()).collect();
        let (_, slot) = rng.choice(moving).unwrap_or_else(|| rng.choice(&slots).unwrap());
        let members: Vec<_> = slot.members().collect();
        for node in 0..self.servers.len() {
            if members.contains(&self.servers[node].id) {
                self.ruin(node);
            } else if rng.u8(0..4) == 0 {
                // What it has published above its commit point is pending in the next life.
                self.crash(node, Crash::Kill, Some(100 * MS));
            }
        }
    }

    fn go(&mut self, way: Way, rng: &mut fastrand::Rng) {
        match way {
            Way::Joining => {
                self.join(self.servers.len() - 1);
                self.live_until_moving(rng);
                self.ruin_slot(rng);
            }
            Way::Returning => {
                let node = rng.usize(0..self.servers.len() - 1);
                self.crash(node, Crash::Kill, None);
                self.live_until_moving(rng);
                self.ruin_slot(rng);
                self.start(node);
            }
            Way::Dark => {
                for node in 0..self.servers.len() {
                    self.crash(node, Crash::Power, Some(100 * MS));
                }
            }
        }
    }
}

/// Lives through a seed. Returns how many slots were recovered, and how many of them from copies.
fn live(seed: u64, way: Way) -> (usize, usize) {
    let policy = if way == Way::Dark { Policy::Interval } else { Policy::Always };
    let mut world = World::new(&Plan { policy, ..Plan::ruined(seed) });
    let mut rng = world.plan.rng(9);
    world.begin();
    world.live_until(FORMED_AT);
    world.go(way, &mut rng);
    world.live_until(world.now + SEEN_AFTER);
    let recovered = world.recover();
    world.stop_clients();
    let begun = world.now;
    while world.violation.is_none() && world.unfinished().is_some() {
        assert!(world.now < begun + WHOLE_AFTER, "seed {seed}: {:?}", world.unfinished());
        world.live_until(world.now + SECOND);
    }
    world.check_end();
    let violation = world.violation.map(|violation| violation.to_string());
    assert_eq!(violation, None, "{way:?}, seed {seed}");
    recovered
}

#[test]
fn what_any_disk_still_has_is_served_again_after_all_members_were_lost() {
    for way in [Way::Returning, Way::Dark, Way::Joining] {
        let (mut slots, mut found) = (0, 0);
        for seed in 0..SEED_COUNT {
            let recovered = live(seed, way);
            slots += recovered.0;
            found += recovered.1;
        }
        assert!(found > 10, "{way:?}: {slots} slots, {found} of them from copies");
    }
}
