//! No value is seen to expire and then renewed, unless a defect is planted (R76).

use cluster::{EXPIRY_MUTANTS, Planted};
use sim::plan::Plan;
use sim::run;

/// Defects that whole clusters find, each with its seed from `simulate --deadlines mutants`.
const FOUND_BY: &[(&str, u64)] = &[
    ("an expiry told by a permit", 1),
    ("an expiry told by a replica", 2),
    ("an expiry told before a pending renewal", 2),
    ("an expiry told after the renewal is published", 4),
    ("a snapshot that lets a value expire", 23),
];

/// How many seeds are tried from the listed one on. Any change of the protocol shifts what a seed does.
const SEED_COUNT: u64 = 100;

fn standalone(seed: u64) -> Plan {
    Plan { has_close_deadlines: true, has_lists: false, ..Plan::standalone(seed) }
}

#[test]
fn no_value_comes_back_when_deadlines_fall_inside_commits_r76() {
    for plan in (1..=10).map(Plan::with_close_deadlines).chain((1..=5).map(standalone)) {
        let violation = run::run(&plan).violation;
        assert!(violation.is_none(), "seed {}, {}: {violation:?}", plan.seed, plan.is_standalone);
    }
}

#[test]
fn every_planted_defect_of_expiry_is_found() {
    let by_hand = concat!(
        include_str!("../../../cluster/tests/machine/expiry.rs"),
        include_str!("../../../redis/src/execution/watch_tests.rs"),
    );
    for (name, _) in EXPIRY_MUTANTS {
        let Some(&(_, first)) = FOUND_BY.iter().find(|(found, _)| found == name) else {
            assert!(by_hand.contains(name), "no test plants {name:?}");
            continue;
        };
        let fails = |seed: &u64| run::run(&Plan::with_close_deadlines(*seed)).violation.is_some();
        let planted = Planted::new(name);
        let seed = (first..first + SEED_COUNT).find(fails);
        drop(planted);
        assert!(seed.is_some_and(|seed| !fails(&seed)), "{name:?}: seed {seed:?}");
    }
}
