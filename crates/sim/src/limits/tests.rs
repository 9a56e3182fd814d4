//! Tests that the data limit holds and evicts no key without need, unless a defect is planted.

use cluster::Planted;

use super::{Counts, run};
use crate::pool;

/// Runs seeds on all processors, and returns their sum.
fn run_all(seeds: &[u64]) -> Counts {
    let thread_count = std::thread::available_parallelism().map_or(1, usize::from);
    let mut sum = Counts::default();
    let mut failures = Vec::new();
    let add = |seed: &u64, outcome: Result<Counts, String>| {
        let counts = outcome.map_err(|what| failures.push(format!("seed {seed}: {what}")));
        let counts = counts.unwrap_or_default();
        sum.evicted_count += counts.evicted_count;
        sum.refused_count += counts.refused_count;
        sum.move_count += counts.move_count;
        true
    };
    pool::each(seeds, thread_count, |seed| run(*seed), add);
    assert!(failures.is_empty(), "{} fail:\n{}", failures.len(), failures.join("\n"));
    sum
}

#[test]
fn no_key_is_evicted_without_need_and_the_limit_holds_r93() {
    let sum = run_all(&Vec::from_iter(1..=100));
    assert!(
        sum.evicted_count > 1000 && sum.refused_count > 1000 && sum.move_count > 1000,
        "{sum:?}"
    );
}

/// `RINGCASK_SEEDS` sets how many seeds are tried.
#[test]
#[ignore = "heavy: seeds that nobody has tried"]
fn the_data_limit_holds_with_new_seeds() {
    let number = |name| std::env::var(name).ok().and_then(|text| text.parse().ok());
    let mut rng =
        number("RINGCASK_SEED_BASE").map_or_else(fastrand::Rng::new, fastrand::Rng::with_seed);
    let first = rng.u64(1 << 32..1 << 62);
    run_all(&Vec::from_iter(first..first + number("RINGCASK_SEEDS").unwrap_or(300)));
}

#[test]
fn every_planted_defect_of_the_data_limit_is_found_r93() {
    for (name, promise) in [
        ("reports of different maps added", "without need"),
        ("no write refused over the limit", "does not hold"),
    ] {
        let _planted = Planted::new(name);
        let what = (1..300).find_map(|seed| run(seed).err());
        assert!(what.as_ref().is_some_and(|what| what.contains(promise)), "{name:?}: {what:?}");
    }
}
