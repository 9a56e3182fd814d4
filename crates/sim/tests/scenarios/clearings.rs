//! Tests that the keys of a cleared slot never come back (R50).

use cluster::Planted;
use sim::plan::Plan;
use sim::run;

const SEED_COUNT: u64 = 12;

#[test]
fn cleared_keys_never_come_back_and_later_ones_stay_whatever_fails_r50() {
    for seed in 1..=SEED_COUNT {
        let report = run::run_and_trace_failure(&Plan::with_clearings(seed));
        assert!(report.violation.is_none(), "seed {seed}: {:?}", report.violation);
    }
}

#[test]
fn planted_defects_of_clearings_are_found() {
    for name in ["a pending clearing overlooked", "a learner keeps a leftover clearing"] {
        let _planted = Planted::new(name);
        let is_found = |seed| run::run(&Plan::with_clearings(seed)).violation.is_some();
        // About one seed in ten finds the second defect.
        assert!((1..=100).any(is_found), "{name}");
    }
}
