//! Tests recovery from disk loss. Servers are lost with their disks while data moves, including all
//! members of some slots. The operator then recovers those slots from what other disks have.
//!
//! The surviving copies define what must exist afterwards. Up to the latest commit point of any
//! copy, that copy is authoritative. Above that point, every record on any copy counts. The result
//! becomes the ground truth for all the usual checks.

use std::collections::BTreeSet;

use cluster::coordinator::{Answer, Event, SurvivingCopies, Ticket};
use cluster::{Lsn, Planted, SlotId};
use sim::hosts::disk::Crash;
use sim::hosts::node::State;
use sim::plan::{Plan, Policy};
use sim::queue::{MS, Nanos, SECOND};
use sim::recording::RecorderPlan;
use sim::world::World;

/// A time by which the cluster has formed.
const FORMED_AT: Nanos = 4 * SECOND;
/// How long the operator takes to notice the loss.
const SEEN_AFTER: Nanos = 6 * SECOND;
/// How long the cluster may take to recover fully.
const WHOLE_AFTER: Nanos = 240 * SECOND;
/// The number of seeds to run.
const SEED_COUNT: u64 = 12;

/// Loses a server with its disk.
fn lose_disk(world: &mut World, node: usize) {
    world.crash(node, Crash::Power, None);
    world.servers[node].state = State::Lost;
}

/// Returns the lost servers and the surviving copies, as an operator and the remaining servers
/// would report them.
fn remains(world: &World) -> SurvivingCopies {
    let mut remains = SurvivingCopies::default();
    for host in &world.servers {
        if let Some(machine) = &host.machine {
            remains.copies.insert(host.id, machine.copies(&*host.disk));
        } else {
            remains.lost.insert(host.id);
        }
    }
    remains
}

/// Resets a slot's ground truth to what survives of it.
fn reset_truth(world: &mut World, slot: SlotId) {
    let hosts = world.servers.iter().filter(|host| host.machine.is_some());
    let (mut upto, mut left, mut requests) = (Lsn(0), Vec::new(), BTreeSet::new());
    for disk in hosts.map(|host| &host.disk).filter(|disk| disk.has(slot)) {
        upto = upto.max(disk.commit_point(slot));
        let pending = disk.pending(slot).into_iter();
        left.extend(pending.filter_map(|p| disk.read_pending(slot, p.lsn, &p.key)));
        left.extend(disk.published(slot));
        requests.extend(disk.requests(slot, Lsn(0)).into_iter().map(|entry| entry.lsn));
    }
    world.begin_truth_anew(slot, upto, left, requests);
}

/// Makes the operator recover the slots that no server serves. Returns the number of those slots,
/// and how many of them had copies.
fn recover(world: &mut World) -> (usize, usize) {
    let remains = remains(world);
    let now = world.ecs.local(world.now);
    let machine = world.ecs.machine.as_ref().expect("the coordinator runs");
    let shown = machine.recovery(now, &remains);
    if shown.slots == 0 {
        return (0, 0);
    }
    assert_eq!(shown.refusal, None, "{shown:?}");
    let runs = shown.empty.iter().chain(&shown.partial);
    let slots: Vec<_> = runs.flat_map(|(first, last)| *first..=*last).collect();
    assert_eq!(slots.len(), shown.slots);
    for index in slots {
        reset_truth(world, SlotId::new(index).unwrap());
    }
    world.step_ecs(Event::Recover(Ticket(0), remains, shown.number));
    assert_eq!(world.ecs.answer, Some(Answer::Done));
    (shown.slots, shown.partial.iter().map(|(from, to)| usize::from(to - from) + 1).sum())
}

/// How a scenario produces copies that belong to no member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Way {
    /// A server joins, and has copied some of its slots.
    Joining,
    /// A server was away, others have copied some of its slots, and it comes back.
    Returning,
    /// The power fails everywhere, and every server lacks some of the last writes. No server is
    /// lost.
    Dark,
}

/// Runs until slots are being copied, and then a little longer.
fn live_until_moving(world: &mut World, rng: &mut fastrand::Rng) {
    let is_moving = |world: &World| world.ecs.map.slots().any(|(_, slot)| slot.learner.is_some());
    let until = world.now + SEEN_AFTER;
    while !is_moving(world) && world.now < until {
        world.run_events_until(world.now + 10 * MS);
    }
    world.run_events_until(world.now + rng.u64(0..250) * MS);
}

/// Destroys all members of a slot, preferably one that is being copied.
fn lose_disks_of_slot(world: &mut World, rng: &mut fastrand::Rng) {
    let slots: Vec<_> = world.ecs.map.slots().collect();
    let moving: Vec<_> = slots.iter().filter(|(_, slot)| slot.learner.is_some()).collect();
    let (_, slot) = rng.choice(moving).unwrap_or_else(|| rng.choice(&slots).unwrap());
    let members: Vec<_> = slot.members().collect();
    for node in 0..world.servers.len() {
        if members.contains(&world.servers[node].id) {
            lose_disk(world, node);
        } else if rng.u8(0..4) == 0 {
            // Restart some survivors too, so that the records that they have published above their
            // commit points become pending again.
            world.crash(node, Crash::Kill, Some(100 * MS));
        }
    }
}

fn cause_loss(world: &mut World, way: Way, rng: &mut fastrand::Rng) {
    match way {
        Way::Joining => {
            world.join(world.servers.len() - 1);
            live_until_moving(world, rng);
            lose_disks_of_slot(world, rng);
        }
        Way::Returning => {
            let node = rng.usize(0..world.servers.len() - 1);
            world.crash(node, Crash::Kill, None);
            live_until_moving(world, rng);
            lose_disks_of_slot(world, rng);
            world.start(node);
        }
        Way::Dark => {
            for node in 0..world.servers.len() {
                world.crash(node, Crash::Power, Some(100 * MS));
            }
        }
    }
}

/// Runs a seed. Returns how many slots were recovered, and how many of them from copies.
///
/// # Errors
/// The first violation.
fn run_seed(seed: u64, way: Way, recorder: Option<RecorderPlan>) -> Result<(usize, usize), String> {
    let policy = match way {
        // The loss must reach back beyond the recorder's last restore point.
        Way::Dark if recorder.is_some() => Policy::Never,
        Way::Dark => Policy::Interval,
        Way::Joining | Way::Returning => Policy::Always,
    };
    let mut world = World::new(&Plan { policy, recorder, ..Plan::with_disk_loss(seed) });
    let mut rng = world.plan.rng(9);
    world.begin();
    world.run_events_until(FORMED_AT);
    cause_loss(&mut world, way, &mut rng);
    world.run_events_until(world.now + SEEN_AFTER);
    let recovered = recover(&mut world);
    world.stop_clients();
    let begun = world.now;
    while world.violation.is_none()
        && let Some(missing) = world.unfinished().or_else(|| world.missing_restore_point())
    {
        assert!(world.now < begun + WHOLE_AFTER, "seed {seed}: {missing}");
        world.run_events_until(world.now + SECOND);
    }
    world.check_end();
    world.violation.map_or(Ok(recovered), |it| Err(format!("{way:?}, seed {seed}: {it}")))
}

#[test]
fn surviving_copies_are_served_again_after_all_members_were_lost() {
    for way in [Way::Returning, Way::Dark, Way::Joining] {
        let (mut slots, mut found) = (0, 0);
        for seed in 0..SEED_COUNT {
            let recovered = run_seed(seed, way, None).unwrap();
            slots += recovered.0;
            found += recovered.1;
        }
        assert!(found > 10, "{way:?}: {slots} slots, {found} of them from copies");
    }
}

#[test]
fn a_history_keeps_no_write_that_a_recovered_slot_has_lost_r133() {
    for (way, defect) in [
        (Way::Returning, "a chain that goes on after a forced recovery"),
        (Way::Dark, "a chain that goes on after a loss"),
    ] {
        let outcomes = || (0..4).map(|seed| run_seed(seed, way, Some(RecorderPlan::hasty())));
        assert_eq!(outcomes().find_map(Result::err), None);
        let _planted = Planted::new(defect);
        assert!(outcomes().any(|it| it.is_err_and(|text| text.contains("R130"))), "{defect}");
    }
}
