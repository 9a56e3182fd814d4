//! Tests that a recorder keeps a correct history (a continuous backup) under all faults, and
//! through a rebalance (R128 to R135).

use std::time::Duration;

use cluster::coordinator::{Command, Settings};
use cluster::{HISTORY_MUTANTS, Planted};
use sim::check::invariants::Seen;
use sim::hosts::disk::{Crash, Disk as _};
use sim::hosts::node::State;
use sim::plan::{Plan, Under};
use sim::queue::{MS, SECOND};
use sim::recording::RecorderPlan;
use sim::report::Report;
use sim::run;
use sim::world::World;

#[test]
fn each_restore_point_contains_what_was_committed_at_its_instant_r128() {
    let mut sum = Report::default();
    for seed in 1..=30 {
        let report = run::run_and_trace_failure(&Plan::with_history(seed));
        assert!(report.violation.is_none(), "seed {seed}: {:?}", report.violation);
        sum.add(&report);
    }
    let Report { restore_points, restored_points, incomplete_restore_points, chain_ends, .. } = sum;
    assert!(
        restore_points >= 200
            && restored_points >= 200
            && incomplete_restore_points >= 50
            && chain_ends >= 3,
        "{restore_points} moments, {restored_points} restored, {incomplete_restore_points} void, {chain_ends} ends"
    );
}

/// The planted defects that `--history` finds, each with a seed that finds it, the storage that it
/// needs, and the rule that the violation names.
const SEEDS: [(&str, u64, Under, &str); 18] = [
    ("a release before all have answered", 28, Under::Model, "R130"),
    ("a slot that counts after its pause", 84, Under::Model, "R130"),
    ("a pause without an end", 9, Under::Model, "R128"),
    ("a committed vote left out", 34, Under::Model, "R130"),
    ("an undecided vote applied", 87, Under::Model, "R130"),
    ("a replaced entry not kept", 7, Under::Engine, "R130"),
    ("a moment that survives a clearing", 7, Under::Engine, "R130"),
    ("a moment that survives a full list", 225, Under::Engine, "R130"),
    ("a kept entry whose file is merged away", 431, Under::Engine, "R130"),
    ("an order that misses a record over a split", 4, Under::Engine, "R130"),
    ("a page below the floor", 30, Under::Model, "R130"),
    ("a floor that waits for ever", 2, Under::Model, "R132"),
    ("a floor that does not wait", 2, Under::Model, "R132"),
    ("a floor that passes a recorder which is on time", 9, Under::Model, "R132"),
    ("a jump of the clock counted as time", 2, Under::Model, "R134"),
    ("a base that counts one moment early", 26, Under::Model, "R130"),
    ("the only base deleted", 1, Under::Model, "R134"),
    ("a reader that skips a gap", 3, Under::Model, "R130"),
];

/// If a listed seed no longer finds its defect, the following ones are tried.
#[test]
fn every_planted_defect_of_histories_is_found() {
    let mut missed = Vec::new();
    for (name, first, storage, rule) in SEEDS {
        let planted = Planted::new(name);
        let mut plans =
            (first..first + 1_500).map(Plan::with_history).filter(|plan| plan.storage == storage);
        let found = plans.find_map(|plan| Some((run::run(&plan).violation?, plan)));
        drop(planted);
        let Some((violation, plan)) = found else {
            missed.push(name);
            continue;
        };
        if plan.seed != first {
            eprintln!("{name:?} is now found by seed {}", plan.seed);
        }
        assert!(violation.what.contains(rule), "{name}: {violation}");
        assert!(run::run(&plan).violation.is_none(), "seed {} fails without a defect", plan.seed);
    }
    assert!(missed.is_empty(), "no seed finds {missed:?}");

    let by_hand = concat!(
        include_str!("history.rs"),
        include_str!("disk_loss.rs"),
        include_str!("../../../cluster/tests/machine/commits/restore_points.rs")
    );
    for (name, _) in HISTORY_MUTANTS {
        assert!(by_hand.contains(&format!("\"{name}\"")), "no test plants {name:?}");
    }
}

/// Makes the last server join or leave whenever no slot is moving.
fn keep_moving(world: &mut World) {
    let node = world.servers.len() - 1;
    let host = &mut world.servers[node];
    let id = host.id;
    if host.machine.is_none() {
        host.state = State::Down;
        host.is_standby = true;
        world.start(node);
    }
    let map = &world.ecs.map;
    if map.slots().all(|(slot, _)| map.is_ideal(slot)) {
        world.command(if map.ring().contains(id) { Command::Leave(id) } else { Command::Join(id) });
    }
}

/// The recorder has its production settings. Syncs take 9 ms, so that hand-overs take a while.
#[test]
fn the_newest_restore_point_is_at_most_20_seconds_old_during_an_endless_rebalance_r128() {
    let calm = Plan::calm(3);
    let settings = Settings { slot_count: 64, ..calm.settings };
    let recorder = Some(RecorderPlan::default());
    let mut plan = Plan { servers: 3, standbys: 1, slots: 64, settings, recorder, ..calm };
    plan.strain.syncs = [9 * MS; 3];
    let mut world = World::new(&plan);
    world.begin();
    world.run_events_until(15 * SECOND);
    while world.now < 75 * SECOND {
        keep_moving(&mut world);
        world.run_events_until(world.now + 5 * MS);
        let age = world.now - world.recording.restorable_at().unwrap();
        assert!(age <= 20 * SECOND, "{} ms", age / MS);
    }
    assert!(world.violation.is_none(), "{:?}", world.violation);
    assert!(world.changes > 10_000 && world.tally.chain_ends == 0, "{:?}", world.tally);
}

/// Restarts the second server from an old disk image while the ECS still sees the first server. The
/// first server fails before the two have met, so the old copy serves their slots. Returns the
/// first violation.
fn serve_from_image_after_witness_fails(seed: u64) -> Option<String> {
    let calm = Plan::calm(seed);
    let rejoin_grace = Duration::from_millis(1_500);
    let settings = Settings { replica_count: 2, rejoin_grace, ..calm.settings };
    let recorder = Some(RecorderPlan::hasty());
    let plan = Plan { servers: 3, clients: 4, has_images: true, settings, recorder, ..calm };
    let mut world = World::new(&plan);
    world.begin();
    world.run_events_until(3 * SECOND);
    let mut image = world.servers[1].disk.model().unwrap().clone();
    image.crash(Crash::Power);
    world.run_events_until(6 * SECOND);

    // Keep the two servers apart. Only the slots that they share then have no member with all
    // records.
    world.net.block(0, 1);
    world.net.block(1, 0);
    world.crash(1, Crash::Power, Some(MS));
    world.servers[1].disk = Box::new(image);
    world.servers[1].seen = Seen::new(plan.slots);
    world.note_restore(1);
    world.run_events_until(world.now + 50 * MS);
    world.crash(0, Crash::Power, None);

    world.run_events_until(15 * SECOND);
    let is_recorded = world.recording.restorable_at() > Some(14 * SECOND);
    assert!(world.violation.is_some() || is_recorded && world.tally.forks > 0, "seed {seed}");
    world.violation.map(|violation| violation.what)
}

#[test]
fn a_chain_ends_when_an_old_image_serves_without_having_met_another_member_r133() {
    let violations = || (1..=3).filter_map(serve_from_image_after_witness_fails);
    assert_eq!(violations().next(), None);
    let _planted = Planted::new("a chain that goes on with an unconfirmed only member");
    assert!(violations().any(|text| text.starts_with("R130")));
}
