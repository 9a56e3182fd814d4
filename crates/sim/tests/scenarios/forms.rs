//! A database changes its form only while it is empty, whatever fails (R106).

use cluster::{FORM_MUTANTS, Planted};
use sim::plan::Plan;
use sim::run;

#[test]
fn no_key_is_left_under_a_name_of_the_other_form_r106() {
    let mut change_count = 0;
    for seed in 1..=12 {
        let report = run::run_told(&Plan::with_forms(seed));
        assert!(report.violation.is_none(), "seed {seed}: {:?}", report.violation);
        change_count += report.form_changes;
    }
    assert!(change_count >= 30, "{change_count} changes of form");
}

#[test]
fn every_planted_defect_of_changes_of_form_is_found() {
    let by_hand = concat!(
        include_str!("../../../cluster/tests/machine/votes.rs"),
        include_str!("../../../cluster/tests/machine/transactions.rs")
    );
    for (name, _) in FORM_MUTANTS.iter().filter(|(name, _)| !by_hand.contains(name)) {
        let _planted = Planted::new(name);
        let is_found = |seed| run::run(&Plan::with_forms(seed)).violation.is_some();
        // The rarest is found by seed 195, and by about one in two hundred.
        assert!((195..2000).any(is_found), "{name}");
    }
}

#[test]
fn a_primary_has_the_copies_of_an_absent_server_forgotten_when_that_is_told_to_leave_r101() {
    let violation = run::run(&Plan::with_forms(2_388_941_429_012_614_256)).violation;
    assert!(violation.is_none(), "{violation:?}");
}

#[test]
fn a_key_whose_record_cannot_be_read_keeps_its_database_from_changing_its_form_r106() {
    let violation = run::run(&Plan::with_forms(2_652_981_265_977_030_004)).violation;
    assert!(violation.is_none(), "{violation:?}");
}
