//! A standalone server keeps its promises, unless a defect is planted.

use cluster::{Planted, STANDALONE_MUTANTS};

use crate::plan::{Kind, Plan, Policy, Under};
use crate::run;

/// Defects that few seeds find, each with one from `simulate --standalone mutants`.
const RARE: &[(&str, u64)] = &[("an unreadable reply taken for none", 826)];

/// Returns how a defect shows in the first seed that finds it, which passes without it.
fn find(name: &'static str, plan: fn(u64) -> Plan) -> String {
    let first = RARE.iter().find(|(rare, _)| *rare == name).map_or(1, |(_, seed)| *seed);
    let planted = Planted::new(name);
    let found =
        (first..first + 1_000).find_map(|seed| Some((seed, run::run(&plan(seed)).violation?)));
    drop(planted);
    let (seed, violation) = found.unwrap_or_else(|| panic!("no seed finds {name:?}"));
    assert!(run::run(&plan(seed)).violation.is_none(), "seed {seed} fails without {name:?}");
    violation.what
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
        find(name, Plan::standalone);
    }
}

#[test]
fn the_only_member_of_a_cluster_commits_batches_with_the_shipped_code_too_r25() {
    let plan = |seed| Plan {
        servers: 1,
        standbys: 0,
        storage: Under::Engine,
        policy: Policy::Never,
        kinds: vec![(Kind::Power, 1)],
        ..Plan::with_lists(seed)
    };
    let seen = find("a batch committed record by record", plan);
    assert!(seen.contains("half a batch"), "{seen}");
}
