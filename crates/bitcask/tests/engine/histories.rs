//! Runs random *histories*, which are seeded sequences of operations and faults on one store. Also
//! runs histories in which each single disk operation fails in turn.
//!
//! `RINGCASK_SEEDS=N` sets how many histories are run (two hundred by default, a thousand in the
//! heavy test). `RINGCASK_SEED=N` runs only the history of that seed, and prints its steps when it
//! fails.

use bitcask::{Fault, FaultKind};

use crate::driver::{Driver, Trouble};
use crate::replica::Replica;

/// The number of histories in a plain `cargo test`.
const SEED_COUNT: u64 = 200;
/// The number of histories in the heavy test, which uses new seeds.
const HEAVY_SEED_COUNT: u64 = 1_000;
/// One in this many seeds is also run with replicated slots, whose model takes longer to check.
const COPIES_EVERY: usize = 3;
/// Steps of a history: enough for some rotations, merges and restarts.
const STEP_COUNT: usize = 120;
/// Steps of a history whose operations are made to fail one by one.
const SWEEP_STEP_COUNT: usize = 40;
/// A plain `cargo test` makes only one in this many operations fail, and picks different operations
/// in each run.
const SWEEP_EVERY: usize = 4;
/// The number of last steps that a failing history prints.
const SHOWN_COUNT: usize = 60;

fn number_from(name: &str) -> Option<u64> {
    std::env::var(name).ok()?.parse().ok()
}

/// Returns a generator that is seeded from `RINGCASK_SEED_BASE`, or else at random.
fn seeded_rng() -> fastrand::Rng {
    number_from("RINGCASK_SEED_BASE").map_or_else(fastrand::Rng::new, fastrand::Rng::with_seed)
}

fn seed_count() -> u64 {
    number_from("RINGCASK_SEEDS").unwrap_or(SEED_COUNT)
}

/// Returns a seed that probably no earlier run has used, because repeating the same seeds would
/// find nothing new. `RINGCASK_SEED` overrides the choice.
fn new_seed() -> u64 {
    number_from("RINGCASK_SEED").unwrap_or_else(|| seeded_rng().u64(1 << 20..1 << 50))
}

/// Returns the seeds to run: the one in `RINGCASK_SEED`, or else either the even or the odd seeds,
/// chosen at random.
fn seeds() -> impl Iterator<Item = u64> {
    let seeds = match number_from("RINGCASK_SEED") {
        Some(seed) => seed..seed + 1,
        None => seeded_rng().u64(..2)..seed_count(),
    };
    seeds.step_by(2)
}

/// Runs a history, and returns its number of disk operations.
type Run = fn(u64, Trouble, usize) -> u64;

/// Runs the history of a standalone server. If the store breaks a promise, fails the test and
/// prints the history's steps.
fn must_hold(seed: u64, trouble: Trouble, step_count: usize) -> u64 {
    let mut driver = Driver::new(seed, trouble);
    let outcome = driver.run(step_count);
    panic_if_broken(seed, trouble, outcome, &driver.steps);
    driver.world.op_count()
}

/// Like [`must_hold`], for a history of replicated slots.
fn must_hold_of_copies(seed: u64, trouble: Trouble, step_count: usize) -> u64 {
    let mut replica = Replica::new(seed, trouble);
    let outcome = replica.run(step_count);
    panic_if_broken(seed, trouble, outcome, &replica.steps);
    replica.world.op_count()
}

fn panic_if_broken(seed: u64, trouble: Trouble, outcome: Result<(), String>, steps: &[String]) {
    if let Err(complaint) = outcome {
        let skipped_count = steps.len().saturating_sub(SHOWN_COUNT);
        panic!(
            "seed {seed}, {trouble:?}: {complaint}\n\
             replay: RINGCASK_SEED={seed} cargo test -p bitcask --test engine\n\
             operations and steps, {skipped_count} left out:\n{}",
            steps[skipped_count..].join("\n")
        );
    }
}

#[test]
fn a_store_without_faults_returns_what_was_written() {
    for seed in seeds() {
        must_hold(seed, Trouble::None, STEP_COUNT);
    }
}

#[test]
fn no_crash_and_no_failing_disk_makes_a_store_break_its_promises() {
    for seed in seeds() {
        must_hold(seed, Trouble::Any, STEP_COUNT);
    }
}

#[test]
fn replicated_slots_without_faults_return_published_records_and_keep_pending_ones() {
    for seed in seeds().step_by(COPIES_EVERY) {
        must_hold_of_copies(seed, Trouble::None, STEP_COUNT);
    }
}

#[test]
fn no_crash_and_no_failing_disk_publishes_or_loses_a_pending_record() {
    for seed in seeds().step_by(COPIES_EVERY) {
        must_hold_of_copies(seed, Trouble::Any, STEP_COUNT);
    }
}

#[test]
fn a_file_that_a_start_on_a_full_disk_adopts_survives_a_power_cut() {
    must_hold_of_copies(71_189_471_555_371, Trouble::Any, STEP_COUNT);
}

#[test]
fn the_sync_note_covers_records_synced_by_the_truncation_of_a_refused_write_r99() {
    must_hold(416_696_018_354_299, Trouble::Any, STEP_COUNT);
}

#[test]
fn a_request_floor_whose_sync_failed_may_hold_after_a_restart() {
    must_hold_of_copies(1_096_848_268_736_398, Trouble::Any, STEP_COUNT);
}

#[test]
#[ignore = "heavy: takes minutes"]
fn no_crash_and_no_failing_disk_breaks_a_promise_in_a_thousand_new_histories() {
    let first = new_seed();
    for seed in first..first + number_from("RINGCASK_SEEDS").unwrap_or(HEAVY_SEED_COUNT) {
        must_hold(seed, Trouble::Any, STEP_COUNT);
        must_hold_of_copies(seed, Trouble::Any, STEP_COUNT);
    }
}

/// The faults that a sweep injects, each given the number of the operation that fails.
const SWEEPS: [fn(u64) -> Trouble; 5] = [
    |at| Trouble::Fault(Fault::once(at, FaultKind::Eio)),
    |at| Trouble::Fault(Fault::lasting(at, FaultKind::Eio)),
    |at| Trouble::Fault(Fault::once(at, FaultKind::Enospc)),
    |at| Trouble::Fault(Fault::lasting(at, FaultKind::Enospc)),
    Trouble::CrashAt,
];

/// Runs a history once for each of its disk operations, with that operation failing.
fn sweep(run: Run, seed: u64, trouble_at: fn(u64) -> Trouble) {
    sweep_some(run, seed, trouble_at, 1);
}

/// Like `sweep`, but fails only one in `every` operations. If a seed was requested, fails each
/// operation.
fn sweep_some(run: Run, seed: u64, trouble_at: fn(u64) -> Trouble, every: usize) {
    let op_count = run(seed, Trouble::None, SWEEP_STEP_COUNT);
    let every = if number_from("RINGCASK_SEED").is_some() { 1 } else { every };
    for at in (1..=op_count).skip(seeded_rng().usize(..every)).step_by(every) {
        run(seed, trouble_at(at), SWEEP_STEP_COUNT);
    }
}

#[test]
fn an_input_output_error_at_any_operation_is_survived() {
    sweep_some(must_hold, 0, SWEEPS[0], SWEEP_EVERY);
}

#[test]
fn a_disk_that_dies_at_any_operation_is_survived() {
    sweep_some(must_hold, 0, SWEEPS[1], SWEEP_EVERY);
}

#[test]
fn a_full_disk_at_any_operation_is_survived() {
    sweep_some(must_hold, 0, SWEEPS[2], SWEEP_EVERY);
}

#[test]
fn a_disk_that_stays_full_from_any_operation_on_is_survived() {
    sweep_some(must_hold, 0, SWEEPS[3], SWEEP_EVERY);
}

#[test]
fn a_power_cut_at_any_operation_is_survived() {
    sweep_some(must_hold, 0, SWEEPS[4], SWEEP_EVERY);
}

#[test]
fn replicated_slots_survive_a_power_cut_at_any_operation() {
    sweep_some(must_hold_of_copies, 0, SWEEPS[4], SWEEP_EVERY);
}

#[test]
#[ignore = "heavy: takes minutes"]
fn any_failure_at_any_operation_of_a_new_history_is_survived() {
    let seed = new_seed();
    for trouble_at in SWEEPS {
        sweep(must_hold, seed, trouble_at);
        sweep(must_hold_of_copies, seed, trouble_at);
    }
}

/// The planted defects that random histories of replicated slots must find without a dedicated
/// test.
const FOUND: [&str; 11] = [
    "commit point before its records",
    "commit point falls",
    "lower request lsn wins",
    "merge drops what a pending record will replace",
    "merge drops what is pending",
    "pending record not relocated",
    "pending record published at opening",
    "request below the floor",
    "request dropped with its record",
    "request noted before it is published",
    "request of an overwritten record lost",
];
/// The number of histories within which each defect must be found. The hardest defect to find shows
/// up in the 38th history.
const FINDING_COUNT: u64 = 100;

/// Plants a defect, and returns whether the history of any of the first [`FINDING_COUNT`] seeds
/// fails.
fn is_found(name: &'static str, run: impl Fn(u64) -> Result<(), String>) -> bool {
    (0..FINDING_COUNT).any(|seed| {
        let _planted = bitcask::Planted::new(name);
        std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| run(seed)))
            .map_or(true, |outcome| outcome.is_err())
    })
}

#[test]
fn histories_of_copied_slots_find_the_planted_defects_of_commit_points_and_requests() {
    for name in FOUND {
        let is_found = is_found(name, |seed| Replica::new(seed, Trouble::Any).run(STEP_COUNT));
        assert!(is_found, "{name} was planted, and no history fails");
    }
}

#[test]
fn histories_find_the_planted_defects_of_the_sync_note() {
    for name in ["cut file taken for a torn one", "no note at a clean stop", "unsynced bytes noted"]
    {
        let is_found = is_found(name, |seed| Driver::new(seed, Trouble::Any).run(STEP_COUNT));
        assert!(is_found, "{name} was planted, and no history fails");
    }
}

/// The planted defects that random histories with expiring values must find without a dedicated
/// test.
const FOUND_WITH_EXPIRY: [&str; 2] =
    ["ended value dropped before older records", "record of a dropped key kept in memory"];

#[test]
fn histories_in_which_time_passes_find_the_planted_defects_of_expiry() {
    for name in FOUND_WITH_EXPIRY {
        let is_found = is_found(name, |seed| Driver::new(seed, Trouble::None).run(STEP_COUNT));
        assert!(is_found, "{name} was planted, and no history fails");
    }
}
