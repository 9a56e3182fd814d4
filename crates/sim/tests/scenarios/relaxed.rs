//! Tests that a relaxed database loses a write only if its members lose power, and that the synced
//! database beside it loses none (R137 to R146).

use cluster::{Planted, RELAXED_MUTANTS};
use sim::plan::Plan;
use sim::report::Report;
use sim::run::{run, run_and_trace_failure};

/// Each defect that whole clusters find, with its seed from `simulate --relaxed mutants`, and a
/// part of the violation's message.
const FOUND: &[(&str, u64, &str)] = &[
    ("a relaxed change of another database", 1, "beyond one relaxed database"),
    ("a staged record reported as written", 1, "has written it"),
    ("an early reply before the primary's own write", 1, "has written it"),
    ("an early reply without a joiner", 1, "has written it"),
    ("a reply point that passes a synced record", 2, "is answered early"),
    ("a sweep answered early", 600, "a sweep is answered early"),
    ("a permit that reads an answered key", 1, "a permit hides"),
    ("a get that ignores the reply point", 4, "R13/R14"),
    ("a count that ignores the reply point", 1, "a count misses"),
    ("early replies on a hanging disk", 11, "R143"),
    ("a delayed sync that never begins", 1, "R170"),
];

/// The defects that `cluster/tests/machine/commits/early_replies.rs` finds, because few seeds do.
/// The last defect needs a recorder, so it also has a test of its own here.
const FOUND_BY_UNIT_TEST: &[&str] = &[
    "a write reported on an earlier connection",
    "a learner promoted by the commit point",
    "a synced write behind a delayed sync",
    "a moment before the reply points",
];

/// Returns whether one of the seeds from `first` on finds a defect, with a violation that contains
/// `words`.
fn is_found(name: &'static str, first: u64, words: &str) -> bool {
    let _planted = Planted::new(name);
    let mut violations =
        (first..first + 200).filter_map(|seed| run(&Plan::with_relaxed(seed)).violation);
    violations.any(|violation| violation.what.contains(words))
}

#[test]
fn a_relaxed_write_is_lost_only_in_a_power_cut_r140() {
    let mut sum = Report::default();
    // The last two seeds lose a write whose request number is packed with its reply (R47).
    for seed in (1..=30).chain([260, 360]) {
        let report = run_and_trace_failure(&Plan::with_relaxed(seed));
        assert!(report.violation.is_none(), "seed {seed}: {:?}", report.violation);
        sum.add(&report);
    }
    let Report { promises, lost_promises, .. } = sum;
    assert!(promises >= 1000 && lost_promises >= 5, "{lost_promises} of {promises} are lost");
}

#[test]
fn a_loss_that_no_power_cut_explains_is_found_r140() {
    assert!(is_found("tail dropped instead of kept", 11, "an acknowledged write is lost"));
}

#[test]
fn every_planted_defect_of_relaxed_databases_is_found() {
    for (name, _) in RELAXED_MUTANTS.iter().filter(|(name, _)| !FOUND_BY_UNIT_TEST.contains(name)) {
        let (_, first, words) = FOUND.iter().find(|found| found.0 == *name).expect(name);
        assert!(is_found(name, *first, words), "{name}");
    }
}

#[test]
fn a_restore_point_contains_every_write_that_was_answered_before_it_r146() {
    let plan = |seed| Plan::with_history(seed).relaxed();
    let mut sum = Report::default();
    for seed in 1..=20 {
        let report = run_and_trace_failure(&plan(seed));
        assert!(report.violation.is_none(), "seed {seed}: {:?}", report.violation);
        sum.add(&report);
    }
    let Report { promises, restore_points, .. } = sum;
    assert!(
        promises >= 200 && restore_points >= 50,
        "{promises} early replies, {restore_points} moments"
    );

    let _planted = Planted::new("a moment before the reply points");
    let mut violations = (1..=200).filter_map(|seed| run(&plan(seed)).violation);
    assert!(violations.any(|violation| violation.what.starts_with("R146")));
}

/// In this seed the ring has so few slots that one server has none.
#[test]
fn a_server_without_a_token_does_not_count_as_remaining_r149() {
    let report = run_and_trace_failure(&Plan::with_relaxed(322));
    assert!(report.violation.is_none(), "{:?}", report.violation);
}

#[test]
fn nobody_sees_an_answered_value_expire_while_a_vote_renews_it_r76() {
    let report =
        run_and_trace_failure(&Plan::with_close_deadlines(3_674_385_094_439_695_540).relaxed());
    assert!(report.violation.is_none(), "{:?}", report.violation);
}

#[test]
fn a_resent_request_is_not_appended_behind_one_that_a_merge_has_remembered_r12() {
    let report = run_and_trace_failure(&Plan::with_relaxed(3_765_687_764_164_935_357));
    assert!(report.violation.is_none(), "{:?}", report.violation);
}

#[test]
fn a_learner_sets_nothing_aside_for_a_pending_record_of_an_unfinished_primary_r103() {
    let report = run_and_trace_failure(&Plan::with_relaxed(223_342_946_760_977_858));
    assert!(report.violation.is_none(), "{:?}", report.violation);
}

#[test]
fn a_write_whose_last_copy_rots_after_a_power_cut_is_the_only_write_lost_r140() {
    let plan = Plan::with_relaxed(1_846_859_387_294_104_658);
    let report = run_and_trace_failure(&Plan { has_comparisons: true, ..plan });
    assert!(report.violation.is_none(), "{:?}", report.violation);
    assert!(report.lost_promises > 0);
}
