//! Tests that requests which list keys and write are strictly serializable, unless a defect is
//! planted (R193).

use cluster::{LISTING_MUTANTS, Planted};
use sim::plan::Plan;
use sim::run;

/// Defects that whole clusters find, each with its seed from `simulate --listings mutants`.
const FOUND_BY: &[(&str, u64)] = &[
    ("a write passes a listing", 1),
    ("a key locked under a listing", 1),
    ("a listing that passes the locks of keys", 1),
    ("a locked listing passes pending records", 1),
];

/// The tests of a single state machine, which find the other defects.
const BY_HAND: &str = include_str!("../../../cluster/tests/machine/commits/listings.rs");

/// How many seeds are tried, starting with the listed one. Any change to the protocol changes what
/// a seed does.
const SEED_COUNT: u64 = 100;

#[test]
fn requests_that_list_keys_are_strictly_serializable_whatever_fails_r193() {
    let mut count = 0;
    for seed in 1..=20 {
        let report = run::run_and_trace_failure(&Plan::with_listings(seed));
        assert!(report.violation.is_none(), "seed {seed}: {:?}", report.violation);
        count += report.transactions;
    }
    assert!(count > 300, "{count} transactions");
}

#[test]
fn every_planted_defect_of_listings_is_found_r193() {
    let fails = |seed: &u64| run::run(&Plan::with_listings(*seed)).violation.is_some();
    for (name, _) in LISTING_MUTANTS {
        let Some(&(_, first)) = FOUND_BY.iter().find(|(found, _)| found == name) else {
            assert!(BY_HAND.contains(name), "no test plants {name:?}");
            continue;
        };
        let planted = Planted::new(name);
        let seed = (first..first + SEED_COUNT).find(fails);
        drop(planted);
        assert!(seed.is_some_and(|seed| !fails(&seed)), "{name:?}: seed {seed:?}");
    }
}
