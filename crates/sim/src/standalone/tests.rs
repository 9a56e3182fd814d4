//! A standalone server keeps its promises, unless a defect is planted.

use cluster::{Planted, STANDALONE_MUTANTS};

use crate::plan::Plan;
use crate::run;

/// Defects that few seeds find, each with one from `simulate --standalone mutants`.
const RARE: &[(&str, u64)] = &[("an unreadable reply taken for none", 826)];

/// Asserts that a defect fails a seed which passes without it.
fn assert_found(name: &'static str) {
    let first = RARE.iter().find(|(rare, _)| *rare == name).map_or(1, |(_, seed)| *seed);
    let fails = |seed: &u64| run::run(&Plan::standalone(*seed)).violation.is_some();
    let planted = Planted::new(name);
    let seed = (first..first + 1_000).find(fails);
    drop(planted);
    assert!(seed.is_some_and(|seed| !fails(&seed)), "{name:?}: seed {seed:?}");
}

#[test]
fn a_standalone_server_is_strictly_serializable_and_keeps_what_it_has_told_r3() {
    let mut executed_count = 0;
    for seed in 1..=20 {
        let report = run::run(&Plan::standalone(seed));
        assert!(report.violation.is_none(), "seed {seed}: {:?}", report.violation);
        executed_count += report.routed;
    }
    assert!(executed_count > 2_000, "{executed_count} requests");
}

#[test]
fn a_seed_gives_the_threads_the_same_turns_each_time() {
    for seed in 1..=3 {
        let plan = Plan { is_traced: true, ..Plan::standalone(seed) };
        assert!(run::run(&plan).trace == run::run(&plan).trace, "seed {seed}");
    }
}

#[test]
fn every_planted_defect_of_a_standalone_server_is_found() {
    for (name, _) in STANDALONE_MUTANTS {
        assert_found(name);
    }
}
