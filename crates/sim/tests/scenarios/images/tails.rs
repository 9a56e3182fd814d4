//! Tests a server that starts on its own from a disk image that lacks only the last writes. The
//! other copies have these writes as a *tail*: pending records whose commit point no disk has
//! (R180, R181).

use std::time::Duration;

use cluster::coordinator::Settings;
use cluster::{Planted, Record, SlotId};
use sim::check::invariants::Seen;
use sim::hosts::disk::{Crash, Disk as _, SimStorage};
use sim::plan::{Plan, Under};
use sim::queue::{MS, SECOND};
use sim::world::World;

/// What happened to the write that the image lacks.
#[derive(Debug, PartialEq, Eq)]
enum Outcome {
    /// A copy that has the write has taken over the slot.
    Kept,
    /// Only set-aside folders have the write.
    Aside,
    Violation(String),
}

/// Returns a committed value that an image lacks.
fn missed_write(world: &World, image: &SimStorage) -> Option<(SlotId, Record)> {
    world.ecs.map.slots().find_map(|(slot, _)| {
        let record = world.truth[usize::from(slot.index())].last_committed()?;
        let is_lasting = record.value.is_some() && record.expires_at_ms.is_none();
        (is_lasting && !image.holds(slot, record, false)).then(|| (slot, record.clone()))
    })
}

/// Takes an image of the first server, and kills all three servers after the next write. The first
/// server restarts from the image at once, and the others restart after it serves on its own.
fn restore_without_last_write(seed: u64, min_copies: Option<usize>) -> Outcome {
    let calm = Plan::calm(seed);
    let rejoin_grace = Duration::from_millis(1_500);
    let settings = Settings { slot_count: 4, rejoin_grace, min_copies, ..calm.settings };
    let plan =
        Plan { servers: 3, slots: 4, storage: Under::Model, has_images: true, settings, ..calm };
    let mut world = World::new(&plan);
    world.begin();
    world.run_events_until(3 * SECOND);
    let mut image = world.servers[0].disk.model().unwrap().clone();
    image.crash(Crash::Kill);
    let (slot, record) = loop {
        if let Some(missed) = missed_write(&world, &image) {
            break missed;
        }
        assert!(world.now < 10 * SECOND, "seed {seed} has no write");
        world.run_events_until(world.now);
    };

    world.crash(0, Crash::Kill, Some(MS));
    world.crash(1, Crash::Kill, Some(4 * SECOND));
    world.crash(2, Crash::Kill, Some(4 * SECOND));
    world.servers[0].disk = Box::new(image);
    world.servers[0].seen = Seen::new(plan.slots);
    world.note_restore(0);
    world.run_events_until(world.now + 3_900 * MS);
    assert!(world.forks.is_forked(slot), "seed {seed}: the image serves alone");

    // Clients keep writing, so the write's fate is visible only at the instant of the takeover.
    let mut is_kept = false;
    let end = world.now + 4 * SECOND;
    while world.now < end {
        world.run_events_until(world.now);
        let primary = world.ecs.map.slot(slot).primary_id();
        is_kept |= world.servers[1..]
            .iter()
            .any(|host| Some(host.id) == primary && host.disk.holds(slot, &record, false))
            && world.ecs.map.slot(slot).marks.replaced_in > cluster::Epoch(0);
    }
    match world.violation {
        Some(violation) => Outcome::Violation(violation.what),
        None if is_kept => Outcome::Kept,
        None => Outcome::Aside,
    }
}

fn outcomes(min_copies: Option<usize>) -> Vec<Outcome> {
    (1..=6).map(|seed| restore_without_last_write(seed, min_copies)).collect()
}

#[test]
fn the_last_write_that_an_image_lacks_takes_effect_again_r181() {
    let found = outcomes(None);
    assert!(found.iter().all(|outcome| *outcome == Outcome::Kept), "{found:?}");
    let _planted = Planted::new("a tail that never takes over");
    assert!(outcomes(None).contains(&Outcome::Aside));
}

#[test]
fn the_last_write_that_an_image_lacks_is_set_aside_if_the_image_takes_writes_r180() {
    let found = outcomes(Some(1));
    assert!(found.iter().all(|it| !matches!(it, Outcome::Violation(_))), "{found:?}");
    let _planted = Planted::new("a tail overwritten before it is set aside");
    let is_found = |it: &Outcome| matches!(it, Outcome::Violation(what) if what.contains("R180"));
    assert!(outcomes(Some(1)).iter().any(is_found));
}

/// Cuts the first server off, and kills all three before it is removed, so the other two have
/// writes that were never acknowledged. Those two return one after the other, while the first
/// serves on its own.
fn crash_with_unknown_writes(seed: u64) -> World {
    let calm = Plan::calm(seed);
    let rejoin_grace = Duration::from_millis(1_500);
    let settings = Settings { slot_count: 4, rejoin_grace, ..calm.settings };
    let faulty_for = 10 * SECOND;
    let mut world =
        World::new(&Plan { servers: 3, slots: 4, clients: 6, faulty_for, settings, ..calm });
    world.begin();
    world.run_events_until(3 * SECOND);
    let ways = [(1, 0), (2, 0)];
    for (from, to) in ways {
        world.net.block(from, to);
    }
    world.run_events_until(world.now + 200 * MS);
    for (node, seconds) in [(0, 1), (1, 4), (2, 4 + seed % 4)] {
        world.crash(node, Crash::Power, Some(seconds * SECOND));
    }
    for (from, to) in ways {
        world.net.unblock(from, to, world.now, &mut world.queue);
    }
    while !world.is_done && world.violation.is_none() {
        world.run_events_until(world.now + 100 * MS);
    }
    world
}

#[test]
fn unknown_writes_that_take_over_after_an_ordinary_crash_break_no_promise_r181() {
    let mut takeover_count = 0;
    for seed in 1..=8 {
        let mut world = crash_with_unknown_writes(seed);
        world.check_end();
        assert!(world.violation.is_none(), "seed {seed}: {:?}", world.violation);
        sim::check::check(&world.history).unwrap_or_else(|text| panic!("seed {seed}: {text}"));
        let slots = world.ecs.map.slots();
        takeover_count += slots.filter(|(_, slot)| slot.marks.was_replaced_by_tail).count();
    }
    assert!(takeover_count >= 4, "{takeover_count}");
}
