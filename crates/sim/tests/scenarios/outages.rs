//! Tests that clients blocked on a queue lose no job in an outage, and that no pop is executed
//! twice (R57).

use cluster::{Planted, Reply};
use sim::queue::{Nanos, SECOND};
use sim::workloads::transactions::outages::{LONG, SHORT};
use sim::world::World;

/// The seeds to run: two for each kind of outage.
const SEEDS: std::ops::RangeInclusive<u64> = 1..=10;

/// The outcomes of the pops that took over half a minute.
#[derive(Debug, Default)]
struct LongPops {
    served_count: usize,
    unknown_count: usize,
}

/// Runs an outage for each seed, up to the first broken promise.
fn run(seeds: impl IntoIterator<Item = u64>, time: Nanos) -> Result<LongPops, String> {
    let mut pops = LongPops::default();
    for seed in seeds {
        let mut world = World::with_outage(seed, time);
        world.live();
        if let Some(violation) = &world.violation {
            return Err(format!("seed {seed}, {:?}: {violation:?}", world.faults.told));
        }
        let waits = world.transactions.waits_in_outage();
        for (_, reply) in waits.filter(|(waited, _)| *waited > 31 * SECOND) {
            pops.served_count +=
                usize::from(matches!(reply, Reply::Updated { has_written: true, .. }));
            pops.unknown_count += usize::from(*reply == Reply::Unknown);
        }
    }
    Ok(pops)
}

#[test]
fn workers_lose_no_job_in_an_outage_of_90_seconds_r57() {
    let pops = run(SEEDS, SHORT).unwrap();
    assert!(pops.served_count >= 3, "{pops:?}");
    let _planted = Planted::new("a pop given up after half a minute");
    let complaint = run(SEEDS, SHORT).unwrap_err();
    assert!(complaint.contains("a job may be lost"), "{complaint}");
}

#[test]
fn no_pop_is_executed_twice_in_a_longer_outage_r24() {
    let pops = run(SEEDS.take(5), LONG).unwrap();
    assert!(pops.unknown_count >= 3, "{pops:?}");
    let _planted = Planted::new("a pop repeated after it is forgotten");
    let complaint = run(SEEDS, LONG).unwrap_err();
    assert!(complaint.contains("R24"), "{complaint}");
}

/// The worker's own server is the paused replica, so the reply to the worker's only try waits
/// there.
#[test]
fn a_worker_gets_its_job_after_its_own_server_was_paused_for_two_minutes_r57() {
    // Search for such a seed. Every fifth seed pauses a replica, and in one in fifty of those the
    // replica has such a worker.
    let has_served = |seed| run([seed], 122 * SECOND).unwrap().served_count >= 1;
    assert!((237..1500).step_by(5).any(has_served));
}

/// `RINGCASK_SEEDS` sets how many seeds are tried.
#[test]
#[ignore = "heavy: seeds that nobody has tried"]
fn workers_keep_their_jobs_in_outages_with_new_seeds() {
    let number_in = |name| std::env::var(name).ok().and_then(|text| text.parse::<u64>().ok());
    let mut rng =
        number_in("RINGCASK_SEED_BASE").map_or_else(fastrand::Rng::new, fastrand::Rng::with_seed);
    let first = rng.u64(1 << 32..1 << 62);
    let count = number_in("RINGCASK_SEEDS").unwrap_or(20);
    println!("90 s: {:?}", run(first..first + count, SHORT).unwrap());
    // These outages end shortly before or after the pops are given up, or long after.
    for seed in first..first + count / 2 {
        let time = if rng.bool() { rng.u64(100..130) * SECOND } else { LONG };
        run([seed], time).unwrap_or_else(|complaint| panic!("{time} ns: {complaint}"));
    }
}
