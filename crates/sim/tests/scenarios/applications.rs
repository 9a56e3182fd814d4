//! Applications are added and removed under all faults, and nobody meets another's keys (R121, R126).

use cluster::{APPLICATION_MUTANTS, Planted};
use sim::plan::Plan;
use sim::report::Report;
use sim::run;

#[test]
fn no_client_reads_the_value_of_another_owner_r126() {
    let mut sum = Report::default();
    for seed in 1..=12 {
        let report = run::run_told(&Plan::with_applications(seed));
        assert!(report.violation.is_none(), "seed {seed}: {:?}", report.violation);
        sum.add(&report);
    }
    let Report { removals, application_reads, late_requests, .. } = sum;
    assert!(
        removals >= 12 && application_reads >= 500 && late_requests >= 10,
        "{removals} removals, {application_reads} reads, {late_requests} late requests"
    );
}

#[test]
fn every_planted_defect_of_applications_is_found() {
    for (name, _) in APPLICATION_MUTANTS {
        let _planted = Planted::new(name);
        let violation =
            (1..=100).find_map(|seed| run::run(&Plan::with_applications(seed)).violation);
        assert!(violation.is_some_and(|it| it.what.starts_with("R126")), "{name}");
    }
}
