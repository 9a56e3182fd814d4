//! Tests that a subscriber gets every keyspace notification, or is disconnected (R70).

use cluster::{FEED_MUTANTS, Planted};
use sim::plan::Plan;
use sim::run::{run, run_and_trace_failure};

/// Each defect, with the first seed that finds it.
const FOUND: &[(&str, u64)] = &[
    ("an event sent before its commit", 1),
    ("a lost frame unnoticed", 3),
    ("a dead primary's events not missed", 26),
    ("a replaced primary admits no gap", 119),
    ("a hand-over before its events are sent", 744),
    ("changes without an announcement leave no gap", 37),
    ("a setting acknowledged before all primaries have it", 117),
    ("a value expired without a second look", 1),
];

#[test]
fn after_any_fault_a_subscriber_has_every_event_or_was_disconnected_r70() {
    let mut event_count = 0;
    for seed in 1..=30 {
        let report = run_and_trace_failure(&Plan::with_events(seed));
        assert!(report.violation.is_none(), "seed {seed}: {:?}", report.violation);
        event_count += report.events;
    }
    assert!(event_count > 3000, "{event_count}");
}

#[test]
fn every_planted_defect_of_the_feed_is_found() {
    assert!(FOUND.iter().map(|it| it.0).eq(FEED_MUTANTS.iter().map(|it| it.0)));
    for (name, first) in FOUND {
        let _planted = Planted::new(name);
        let is_found = |seed| run(&Plan::with_events(seed)).violation.is_some();
        assert!((*first..first + 2000).any(is_found), "{name}");
    }
}
