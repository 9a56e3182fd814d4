//! Tests that applications keep their guarantees while they are added, closed, swapped, restored
//! and removed under all faults (R121, R126, R156 to R160, R162).

use cluster::{APPLICATION_MUTANTS, Planted};
use sim::plan::Plan;
use sim::report::Report;
use sim::run;

/// Each defect, with the first seed that finds it, and the rules that it may be seen to break.
const FOUND: &[(&str, u64, &[&str])] = &[
    ("a confirmation while a request is open", 2, STRAY_REQUEST),
    ("a forwarded script without its numbering", 1, &["R126"]),
    ("a number freed before all servers have confirmed", 2, &["R126"]),
    ("a late forwarded request executed", 1, STRAY_REQUEST),
    ("an adopted database with the cluster's policy", 4, &["R156"]),
    ("a swap before all servers have confirmed", 1, STRAY_REQUEST),
    ("the ids stay at a closing and a swap", 1, STRAY_REQUEST),
    ("a repeated command swaps again", 1, &["R160"]),
    ("an application opens before its last key", 3, &["R162"]),
    ("a server behind the fence admitted", 54, STRAY_REQUEST),
];

/// A defect that seeds find too rarely. The tests in `tests/machine` of the crate `cluster` find it
/// instead.
const FOUND_BY_UNIT_TEST: &str = "a learner that has not read the settings again";

/// The rules that a request can break after its application has been removed or closed.
const STRAY_REQUEST: &[&str] = &["R126", "R157", "R158", "R159"];

/// How many seeds are tried, starting with the listed one. A change to the cluster's code changes
/// what a seed does.
const SEED_COUNT: u64 = 300;

#[test]
fn applications_keep_their_data_and_stay_isolated_r126_r156_to_r162() {
    let mut sum = Report::default();
    for seed in 1..=20 {
        let report = run::run_and_trace_failure(&Plan::with_applications(seed));
        assert!(report.violation.is_none(), "seed {seed}: {:?}", report.violation);
        sum.add(&report);
    }
    for (what, count, count_min) in [
        ("removals", sum.removals, 12),
        ("reads", sum.application_reads, 500),
        ("late requests", sum.late_requests, 10),
        ("closings", sum.closings, 1),
        ("swaps", sum.swaps, 1),
        ("rewinds", sum.rewinds, 1),
        ("changes of placement", sum.reshapes, 1),
        ("restores", sum.application_restores, 1),
    ] {
        assert!(count >= count_min, "{count} {what}");
    }
}

#[test]
fn every_planted_defect_of_applications_is_found() {
    let names = FOUND.iter().map(|it| it.0).chain([FOUND_BY_UNIT_TEST]);
    assert!(names.eq(APPLICATION_MUTANTS.iter().map(|it| it.0)));
    for (name, first, rules) in FOUND {
        let planted = Planted::new(name);
        let found = (*first..first + SEED_COUNT).find(|seed| {
            let violation = run::run(&Plan::with_applications(*seed)).violation;
            violation.is_some_and(|it| rules.iter().any(|rule| it.what.starts_with(rule)))
        });
        drop(planted);
        let seed = found.unwrap_or_else(|| panic!("no seed finds {name:?}"));
        let violation = run::run(&Plan::with_applications(seed)).violation;
        assert!(violation.is_none(), "seed {seed} fails without {name:?}: {violation:?}");
    }
}
