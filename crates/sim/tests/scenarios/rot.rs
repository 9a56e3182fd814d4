//! Tests that a record with one readable copy stays readable, and that all copies are repaired in
//! the end, unless a defect is planted (R80, R81).

use cluster::{Planted, REPAIR_MUTANTS};
use sim::plan::Plan;
use sim::run;

/// Defects that whole clusters find, each with its seed from `simulate --rot mutants`.
const FOUND_BY: &[(&str, u64)] =
    &[("unnamed damage ignored", 4), ("an unverified replica reads", 141)];

/// How many seeds are tried, starting with the listed one. Any change to the protocol changes what
/// a seed does.
const SEED_COUNT: u64 = 100;

#[test]
fn bits_that_flip_in_several_copies_lose_no_record_r80() {
    let mut excused_count = 0;
    for seed in 1..=40 {
        let report = run::run(&Plan::with_rot(seed));
        assert!(report.violation.is_none(), "seed {seed}: {:?}", report.violation);
        excused_count += u64::from(report.excused > 0);
    }
    // A slot is *excused* from the checks if the plan allows its loss. Mostly its only member has
    // started with damage of unknown extent, and waits for an operator. That happens in a third of
    // all seeds, so the limit is three standard deviations above the mean.
    assert!(excused_count <= 22, "{excused_count} seeds have an excused slot");
}

#[test]
fn every_planted_defect_of_repairs_is_found() {
    let by_hand = include_str!("../../../cluster/tests/machine/repairs.rs");
    for (name, _) in REPAIR_MUTANTS {
        let Some(&(_, first)) = FOUND_BY.iter().find(|(found, _)| found == name) else {
            assert!(by_hand.contains(name), "no test plants {name:?}");
            continue;
        };
        let fails = |seed: &u64| run::run(&Plan::with_rot(*seed)).violation.is_some();
        let planted = Planted::new(name);
        let seed = (first..first + SEED_COUNT).find(fails);
        drop(planted);
        assert!(seed.is_some_and(|seed| !fails(&seed)), "{name:?}: seed {seed:?}");
    }
}

#[test]
fn a_primary_that_loses_a_tombstone_and_its_floor_in_one_crash_makes_whole_copies_r81() {
    let violation = run::run(&Plan::with_rot(3_790_702_751_873_914_563)).violation;
    assert!(violation.is_none(), "{violation:?}");
}

#[test]
fn a_comparison_deletes_an_uncommitted_value_whose_tombstone_is_lost_r81() {
    let violation = run::run(&Plan::with_rot(1_436_528_359_884_574_711)).violation;
    assert!(violation.is_none(), "{violation:?}");
}

#[test]
fn a_deleted_value_comes_back_only_with_its_key_in_the_log_r81() {
    // About one seed in two hundred ends this way. A value that comes back without being logged is
    // a violation.
    let has_revival = |seed: u64| {
        let report = run::run(&Plan::with_rot(seed));
        assert!(report.violation.is_none(), "seed {seed}: {:?}", report.violation);
        report.revived > 0
    };
    assert!((180..2000).any(has_revival));
}
