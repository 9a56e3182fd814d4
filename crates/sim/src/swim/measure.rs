//! Measures gossip among many servers. The results fill the tables of
//! `docs/reference/simulated-clusters.md`. Tests run the same measurements at a small scale.

use std::time::Duration;

use cluster::gossip::{Seen, Settings};
use fastrand::Rng;

use super::world::{World, nanos};

/// The number of servers that the coordinator tells of a change.
pub const TOLD_COUNT: usize = 3;

/// The time that servers which started together need to learn that all others are alive.
const WARM_UP: Duration = Duration::from_secs(20);

/// The time between two samples of the servers' views.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// Random pauses, which hit each server independently.
#[derive(Clone, Copy, Debug)]
pub struct Pauses {
    /// The longest time between two pauses of a server. The mean is half of this.
    pub every: Duration,
    /// The shortest and the longest pause.
    pub time: (Duration, Duration),
}

/// Measures how many gossip periods a change of the map needs to reach all servers. Returns one
/// value for each trial, in ascending order.
pub fn spread(count: usize, trial_count: usize, lost_permille: u64, seed: u64) -> Vec<f64> {
    let settings = Settings::default();
    let period = settings.period.as_secs_f64();
    let mut world = World::new(count, settings, seed);
    world.network.lost_permille = lost_permille;
    world.run(WARM_UP);
    let mut rng = Rng::with_seed(seed);
    let mut times = Vec::new();
    for _ in 0..trial_count {
        world.run(Duration::from_millis(rng.u64(0..400)));
        let version = world.change_map();
        let begin = world.now;
        for _ in 0..TOLD_COUNT {
            world.tell(rng.usize(..count));
        }
        let took = world.until(Duration::from_secs(60), |world| world.with_newest == count);
        assert!(took.is_some(), "version {version} is not everywhere after a minute");
        times.push(Duration::from_nanos(world.now - begin).as_secs_f64() / period);
    }
    times.sort_by(f64::total_cmp);
    times
}

/// The gossip traffic of an idle cluster.
#[derive(Clone, Copy, Debug)]
pub struct Idle {
    /// Bytes that a server sends in a second.
    pub byte_rate: f64,
    /// Lines that a server sends in a second.
    pub line_rate: f64,
    /// The mean age of the load reports that servers have from each other, in seconds.
    pub load_age: f64,
}

pub fn idle(count: usize, time: Duration, seed: u64) -> Idle {
    let mut world = World::new(count, Settings::default(), seed);
    // Warm up for longer, because with many servers it takes a while until each server's load
    // report has arrived.
    let period = Settings::default().report_interval(count);
    world.run(WARM_UP + period * 3);
    let before = world.traffic;
    world.run(time);
    let server_seconds = time.as_secs_f64() * count as f64;
    let rate = |now: u64, then: u64| (now - then) as f64 / server_seconds;
    let now = cluster::Time(world.now);
    let ages =
        world.nodes.iter().take(10).flat_map(|node| node.gossip.loads(now).into_iter().skip(1));
    // A report's age counts from its arrival, because what matters is how long it stays the newest
    // one.
    let ages: Vec<_> = ages.map(|(_, _, age)| age.as_secs_f64()).collect();
    let heard_share = ages.len() as f64 / ((count - 1) * count.min(10)) as f64;
    assert!(heard_share > 0.99, "{heard_share} of the loads are known");
    Idle {
        byte_rate: rate(world.traffic.line_len, before.line_len),
        line_rate: rate(world.traffic.line_count, before.line_count),
        load_age: ages.iter().sum::<f64>() / ages.len() as f64,
    }
}

/// Returns the bytes of gossip and deltas that a server sends because of one change of the map.
pub fn cost_of_a_change(count: usize, seed: u64) -> f64 {
    /// The number of changes to average over.
    const CHANGE_COUNT: u64 = 20;
    let time = Duration::from_secs(2);
    let mut world = World::new(count, Settings::default(), seed);
    world.run(WARM_UP + Settings::default().report_interval(count) * 3);
    let total = |world: &World| world.traffic.line_len + world.traffic.map_len;
    let before = total(&world);
    world.run(time * CHANGE_COUNT as u32);
    let idle = total(&world) - before;
    let before = total(&world);
    for change in 0..CHANGE_COUNT {
        world.change_map();
        (0..TOLD_COUNT).for_each(|at| world.tell((at + change as usize) % count));
        world.run(time);
    }
    let busy = total(&world) - before;
    busy.saturating_sub(idle) as f64 / (CHANGE_COUNT * count as u64) as f64
}

/// The failure detector's false positives in a measurement.
#[derive(Clone, Copy, Debug)]
pub struct Wrong {
    /// Incarnations of running servers that some server suspected.
    pub suspicion_count: usize,
    /// Incarnations of running servers that some server declared dead.
    pub death_count: usize,
}

/// Counts the false positives among `count` servers during `time`.
pub fn wrong(
    count: usize,
    time: Duration,
    lost_permille: u64,
    pauses: Option<Pauses>,
    seed: u64,
) -> Wrong {
    let mut world = World::new(count, Settings::default(), seed);
    world.network.lost_permille = lost_permille;
    let mut rng = Rng::with_seed(seed);
    let end = world.now + nanos(time);
    let draw = |rng: &mut Rng, pauses: &Pauses| rng.u64(0..nanos(pauses.every));
    let mut next: Vec<u64> = pauses
        .iter()
        .flat_map(|p| (0..count).map(|_| world.now + draw(&mut rng, p)).collect::<Vec<_>>())
        .collect();
    while world.now < end {
        world.run(Duration::from_millis(20));
        let Some(pauses) = &pauses else { continue };
        for (at, next) in next.iter_mut().enumerate() {
            if *next <= world.now {
                let (least, most) = pauses.time;
                let pause = Duration::from_nanos(rng.u64(nanos(least)..=nanos(most)));
                world.pause(at, pause);
                *next = world.now + nanos(pause) + draw(&mut rng, pauses);
            }
        }
    }
    let (suspicion_count, death_count) =
        (world.false_positives.suspicions.len(), world.false_positives.deaths.len());
    Wrong { suspicion_count, death_count }
}

/// The false positives with one slow server among healthy ones. The slow server repeatedly runs
/// briefly and then pauses for 300 ms.
#[derive(Clone, Copy, Debug, Default)]
pub struct Slow {
    /// Healthy servers that some server declared dead.
    pub healthy_deaths: usize,
    /// Incarnations of healthy servers that some server suspected.
    pub healthy_suspicions: usize,
    /// How often the slow server was declared dead.
    pub slow_deaths: usize,
    /// How often the slow server was suspected.
    pub slow_suspicions: usize,
}

pub fn slow(count: usize, time: Duration, seed: u64) -> Slow {
    let mut world = World::new(count, Settings::default(), seed);
    let mut rng = Rng::with_seed(seed);
    let end = world.now + nanos(time);
    while world.now < end {
        world.run(Duration::from_millis(rng.u64(20..150)));
        world.pause(0, Duration::from_millis(300));
        world.run(Duration::from_millis(300));
    }
    let of = |all: &std::collections::BTreeSet<(usize, u64, u32)>, is_slow: bool| {
        all.iter().filter(|(at, ..)| (*at == 0) == is_slow).count()
    };
    let talk = &world.false_positives;
    Slow {
        healthy_deaths: of(&talk.deaths, false),
        healthy_suspicions: of(&talk.suspicions, false),
        slow_deaths: of(&talk.deaths, true),
        slow_suspicions: of(&talk.suspicions, true),
    }
}

/// Kills a server. Returns the time until the first peer suspects it, and the time until all peers
/// see it as dead.
pub fn death(count: usize, lost_permille: u64, seed: u64) -> (Duration, Duration) {
    let mut world = World::new(count, Settings::default(), seed);
    world.network.lost_permille = lost_permille;
    world.run(WARM_UP);
    world.end(0);
    let begin = world.now;
    // Sample at intervals. Asking a thousand servers after each message would take longer than the
    // rest of the simulation.
    let time_until_seen = |world: &mut World, seen: Seen, wanted: usize| loop {
        world.run(CHECK_INTERVAL);
        let sees = (1..count).filter(|by| world.seen(*by, 0) == Some(seen)).count();
        if sees >= wanted {
            return world.now - begin;
        }
        assert!(world.now - begin < nanos(Duration::from_secs(120)), "a death is found out");
    };
    let suspected = time_until_seen(&mut world, Seen::Suspect, 1);
    let dead = time_until_seen(&mut world, Seen::Dead, count - 1);
    (Duration::from_nanos(suspected), Duration::from_nanos(dead))
}
