//! An image lacks only the last write, whose commit point no other disk has (R180, R181).

use std::time::Duration;

use cluster::coordinator::Settings;
use cluster::{Planted, Record, SlotId};
use sim::check::invariants::Seen;
use sim::hosts::disk::{Crash, Disk as _, SimStorage};
use sim::plan::{Plan, Under};
use sim::queue::{MS, SECOND};
use sim::world::World;

/// What has become of the write.
#[derive(Debug, PartialEq, Eq)]
enum Outcome {
    /// A copy that has it has taken the slot over.
    Kept,
    /// Only folders aside have it.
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

/// Takes an image of the first server, and kills all three after the next write. The image starts
/// at once, and the others when it serves alone.
fn restore_without_last_write(seed: u64, min_copies: Option<usize>) -> Outcome {
    let calm = Plan::calm(seed);
    let rejoin_grace = Duration::from_millis(1_500);
    let settings = Settings { slot_count: 4, rejoin_grace, min_copies, ..calm.settings };
    let plan =
        Plan { servers: 3, slots: 4, storage: Under::Model, has_images: true, settings, ..calm };
    let mut world = World::new(&plan);
    world.begin();
    world.live_until(3 * SECOND);
    let mut image = world.servers[0].disk.model().unwrap().clone();
    image.crash(Crash::Kill);
    let (slot, record) = loop {
        if let Some(missed) = missed_write(&world, &image) {
            break missed;
        }
        assert!(world.now < 10 * SECOND, "seed {seed} has no write");
        world.live_until(world.now);
    };

    world.crash(0, Crash::Kill, Some(MS));
    world.crash(1, Crash::Kill, Some(4 * SECOND));
    world.crash(2, Crash::Kill, Some(4 * SECOND));
    world.servers[0].disk = Box::new(image);
    world.servers[0].seen = Seen::new(plan.slots);
    world.note_restore(0);
    world.live_until(world.now + 3_900 * MS);
    assert!(world.forks.is_forked(slot), "seed {seed}: the image serves alone");

    // Clients go on writing, so only the moment of the takeover shows what has become of the write.
    let mut is_kept = false;
    let end = world.now + 4 * SECOND;
    while world.now < end {
        world.live_until(world.now);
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
