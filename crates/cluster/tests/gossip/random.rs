//! Runs random histories of many gossiping servers, with pauses, crashes, restarts, partitions,
//! lost lines and changes of the map. Then all faults are healed, and these properties are checked:
//!
//! * A server that runs and can be reached is seen as alive by all servers within [`HEAL_MAX`] of
//!   the healing.
//! * A server that has ended is seen as dead by all servers within [`DEATH_MAX`] of its end.
//! * No server's map returns to an older version, and in the end all servers have the newest map
//!   that any of them has.
//! * No server knows more members than exist, and in the end no server has news left to spread.
//!
//! `RINGCASK_SEEDS=N` sets how many histories are run, and `RINGCASK_SEED=N` runs only that one.

use std::time::Duration;

use cluster::gossip::{Seen, Settings};
use cluster::{Standing, Time, Version};
use fastrand::Rng;

use crate::world::World;

/// How many histories are run by default: a few seconds in a debug build.
const SEED_COUNT: u64 = 25;

/// The time within which all servers must see a live server as alive. It allows for one ping of a
/// dead member each second, a partition that has separated a dozen servers, and a second for the
/// news to spread.
pub const HEAL_MAX: Duration = Duration::from_secs(30);

/// The time within which all servers must see a stopped server as dead. It covers the longest
/// suspicion, at the worst local health.
pub const DEATH_MAX: Duration = Duration::from_secs(40);

fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}

fn act(world: &mut World, rng: &mut Rng) {
    let at = rng.usize(..world.nodes.len());
    match rng.u8(..100) {
        0..=29 => world.pause(at, ms(rng.u64(50..2500))),
        30..=39 => world.end(at),
        40..=54 => world.start_new_incarnation(at),
        55..=64 => world.nodes[at].side = rng.u8(..2),
        65..=69 => world.nodes.iter_mut().for_each(|node| node.side = 0),
        70..=79 => world.network.lost_permille = *rng.choice(&[0, 10, 50, 200]).unwrap(),
        _ => {
            world.change_map();
            for _ in 0..3 {
                let at = rng.usize(..world.nodes.len());
                if world.nodes[at].is_up {
                    world.tell(at);
                }
            }
        }
    }
}

/// Checks the properties that must hold at the end of a history.
pub fn check_end(world: &World) -> Result<(), String> {
    let count = world.nodes.len();
    // Ignore maps that reached only servers which have since stopped. Gossip cannot spread those
    // maps, so the coordinator must send them again.
    let running = world.nodes.iter().filter(|node| node.is_up);
    let newest = running.map(|node| node.map.version()).max().unwrap_or_default();
    for by in (0..count).filter(|by| world.nodes[*by].is_up) {
        let node = &world.nodes[by];
        if node.map.version() != newest {
            return Err(format!("{by} has map {} of {newest}", node.map.version()));
        }
        for of in (0..count).filter(|of| *of != by) {
            let expected = if world.nodes[of].is_up { Seen::Alive } else { Seen::Dead };
            if world.seen(by, of) != Some(expected) {
                return Err(format!("{by} sees {of} {:?}, not {expected:?}", world.seen(by, of)));
            }
        }
        let (rumor_count, _) = node.gossip.waiting_count();
        if rumor_count > 0 {
            return Err(format!("{by} has {rumor_count} rumours left to tell"));
        }
        if node.gossip.views(Time(world.now)).len() > count {
            return Err(format!("{by} knows too many"));
        }
    }
    Ok(())
}

/// Runs the history of one seed. Returns what went wrong, if anything.
pub fn live(seed: u64) -> Result<(), String> {
    let mut rng = Rng::with_seed(seed);
    let mut world = World::new(rng.usize(3..=12), Settings::default(), seed);
    world.is_read = true;
    let mut versions = vec![Version(0); world.nodes.len()];
    for _ in 0..rng.usize(10..60) {
        act(&mut world, &mut rng);
        world.run(ms(rng.u64(0..1500)));
        for (at, version) in versions.iter_mut().enumerate() {
            let now = world.nodes[at].map.version();
            if now < *version {
                return Err(format!("seed {seed}: the map of {at} went back"));
            }
            *version = now;
        }
    }
    world.network.lost_permille = 0;
    for node in &mut world.nodes {
        node.side = 0;
    }
    let healed = |world: &World| check_end(world).is_ok();
    world.until(HEAL_MAX + DEATH_MAX, |world| {
        world.nodes.iter().all(|n| n.pause_ends_at <= world.now)
    });
    match world.until(HEAL_MAX + DEATH_MAX, healed) {
        Some(_) => Ok(()),
        None => Err(format!("seed {seed}: {}", check_end(&world).unwrap_err())),
    }
}

#[test]
fn random_histories_end_with_correct_views_at_all_servers() {
    let number = |name| std::env::var(name).ok().map(|text| text.parse::<u64>().unwrap());
    let one = number("RINGCASK_SEED").map(|seed| seed..seed + 1);
    for seed in one.unwrap_or(0..number("RINGCASK_SEEDS").unwrap_or(SEED_COUNT)) {
        assert_eq!(live(seed), Ok(()));
    }
}

#[test]
fn all_servers_see_a_stopped_server_as_dead_in_time_and_no_other_server_as_dead() {
    for (count, seed) in [(2, 1), (3, 2), (10, 3), (40, 4)] {
        let mut world = World::new(count, Settings::default(), seed);
        world.network.lost_permille = 20;
        world.run(ms(10_000));
        world.end(0);
        let is_over = |world: &World| (1..count).all(|by| world.seen(by, 0) == Some(Seen::Dead));
        let took = world.until(DEATH_MAX, is_over);
        assert!(took.is_some_and(|took| took <= ms(15_000)), "{count} servers: {took:?}");
        assert_eq!(world.false_positives.deaths.len(), 0, "{count} servers");
    }
}

#[test]
fn a_partition_that_heals_leaves_nobody_dead() {
    let mut world = World::new(12, Settings::default(), 5);
    world.run(ms(5_000));
    world.nodes.iter_mut().take(6).for_each(|node| node.side = 1);
    world.run(ms(20_000));
    assert!((0..6).all(|by| (6..12).all(|of| world.seen(by, of) == Some(Seen::Dead))));
    world.nodes.iter_mut().for_each(|node| node.side = 0);
    let took = world.until(HEAL_MAX, |world| check_end(world).is_ok());
    assert!(took.is_some(), "{:?}", check_end(&world));
}

#[test]
fn a_server_that_has_left_for_good_is_forgotten_by_all_servers() {
    let mut world = World::new(8, Settings::default(), 6);
    world.run(ms(3_000));
    world.step(7, cluster::gossip::Event::Leave);
    let has_left = |world: &World| (0..7).all(|by| world.seen(by, 7) == Some(Seen::Left));
    assert!(world.until(ms(3_000), has_left).is_some());
    world.end(7);
    world.change_server(7, 1, Standing::Leaving);
    world.tell(3);
    let is_forgotten = |world: &World| (0..7).all(|by| world.seen(by, 7).is_none());
    assert!(world.until(ms(3_000), is_forgotten).is_some());
    world.run(ms(30_000));
    assert!(is_forgotten(&world), "and stays so");
}

#[test]
fn the_same_seed_gives_the_same_history() {
    let run = |seed| {
        let mut world = World::new(7, Settings::default(), seed);
        world.network.lost_permille = 50;
        world.run(ms(20_000));
        (world.traffic.line_count, world.traffic.line_len, world.false_positives.suspicions)
    };
    assert_eq!(run(1), run(1));
    assert_ne!(run(1), run(2));
}
