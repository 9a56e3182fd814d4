//! Tests that clusters with a replicated ECS keep their promises, and that each planted defect of
//! the ECS is found. `simulate mutants --ecs` prints the table `FOUND_BY`.

use cluster::{GROUP_MUTANTS, Planted};
use sim::plan::Plan;
use sim::run;

/// Each defect, with a seed that finds it.
const FOUND_BY: &[(&str, u64)] = &[
    ("told before it is committed", 1),
    ("an answer passes a decision", 1),
    ("the coordinator starts before its log is applied", 1),
    ("the coordinator outlives its leadership", 3),
    ("no failure timeout after an election", 20),
    ("sent before it is synced", 9),
    ("a snapshot without term and vote", 7),
    ("a snapshot of the coordinator's map", 2),
    ("a server turns back to an older leader", 22),
    ("a follower announces that it leads", 1),
    ("an empty folder takes a lost node's id", 69),
    ("an old group followed", 39),
    ("the old leader kept after a promise", 39),
];

/// How many seeds are tried, starting with the listed one. Any change to the protocol changes what
/// a seed does.
const SEED_COUNT: u64 = 100;

/// The defects that the tests of `consensus` find.
const FOUND_BY_UNIT_TEST: &[&str] = &[
    "the coordinator's memory not replicated",
    "connections outlive a leadership",
    "an operator answered without proof",
    "an earlier proof reused",
    "an old copy of a folder votes",
    "a change of nodes applied before its commit is stored",
];

fn violation(seed: u64) -> Option<String> {
    run::run(&Plan { zones: None, ..Plan::with_group(seed) })
        .violation
        .map(|violation| violation.what)
}

#[test]
fn clusters_with_a_replicated_ecs_keep_their_promises_r34() {
    (1..=40).for_each(|seed| assert_eq!(violation(seed), None, "--ecs --seed {seed}"));
}

#[test]
fn a_learner_that_is_killed_before_its_promotion_has_a_finished_copy_r20() {
    let report = run::run(&Plan::with_group(3_469_636_317_054_323_685));
    assert!(report.violation.is_none(), "{:?}", report.violation);
}

#[test]
fn every_planted_defect_of_the_ecs_is_found_by_a_seed_that_passes_without_it() {
    for (name, rule) in GROUP_MUTANTS.iter().filter(|(name, _)| !FOUND_BY_UNIT_TEST.contains(name))
    {
        let &(_, first) = FOUND_BY.iter().find(|(found, _)| found == name).expect(name);
        let planted = Planted::new(name);
        let seed = (first..first + SEED_COUNT).find(|seed| violation(*seed).is_some());
        drop(planted);
        let Some(seed) = seed else {
            panic!("{name:?}, against {rule}, passes the seeds from {first} on");
        };
        assert_eq!(violation(seed), None, "seed {seed} without {name:?}");
    }
}

#[test]
fn a_seed_with_a_replicated_ecs_gives_the_same_trace_each_time() {
    for seed in 1..=5 {
        let story = || run::run(&Plan { is_traced: true, ..Plan::with_group(seed) }).trace;
        assert!(story() == story(), "seed {seed}");
    }
}
