//! Tests that eviction removes no protected key (R93), and that no connected client keeps a stale
//! value (R95).

use cluster::{CACHE_MUTANTS, Planted};
use sim::plan::Plan;
use sim::run::{run, run_and_trace_failure};

/// Each defect, with the first seed that finds it.
const FOUND: &[(&str, u64)] = &[
    ("a database's own policy ignored", 2),
    ("a key evicted without a second look", 5),
    ("an eviction after its lease", 7),
    ("caches miss the changes of an older setting", 37),
    ("caches miss the records that were pending", 17),
];

#[test]
fn protected_keys_survive_and_caches_stay_fresh_under_any_fault_r93_r95() {
    let mut eviction_count = 0;
    for seed in 1..=30 {
        let report = run_and_trace_failure(&Plan::with_caches(seed));
        assert!(report.violation.is_none(), "seed {seed}: {:?}", report.violation);
        eviction_count += report.evictions;
    }
    assert!(eviction_count > 50, "{eviction_count}");
}

#[test]
fn every_planted_defect_of_eviction_and_caches_is_found() {
    assert!(FOUND.iter().map(|it| it.0).eq(CACHE_MUTANTS.iter().map(|it| it.0)));
    for (name, first) in FOUND {
        let _planted = Planted::new(name);
        let is_found = |seed| run(&Plan::with_caches(seed)).violation.is_some();
        assert!((*first..first + 2000).any(is_found), "{name}");
    }
}
