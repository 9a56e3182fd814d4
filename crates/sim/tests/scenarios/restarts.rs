//! Tests that restarts harm no other server and no client (R58).

use cluster::Planted;
use sim::plan::Plan;
use sim::run::{run, run_and_trace_failure};

use crate::promises::assert_no_violation;

fn plans() -> impl Iterator<Item = Plan> {
    (1..=24).flat_map(|seed| [Plan::restarted(seed), Plan::new(seed).with_restarts()])
}

#[test]
fn a_restart_harms_no_other_server_and_no_client_r58() {
    for plan in plans() {
        let report = run_and_trace_failure(&plan);
        assert_no_violation(&report);
        let has_restart = report.faults.iter().any(|what| what.contains("SIGTERM"));
        assert!(has_restart || !plan.has_only_restarts(), "seed {}", plan.seed);
    }
}

#[test]
fn every_planted_defect_of_the_stop_is_found() {
    for (name, _) in cluster::MUTANTS.iter().filter(|(_, rule)| *rule == "R58") {
        let _planted = Planted::new(name);
        assert!(plans().any(|plan| run(&plan).violation.is_some()), "{name}");
    }
}
