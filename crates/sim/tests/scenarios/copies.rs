//! Tests of the number of copies: clusters form while clients are already writing, accept writes
//! only with two complete copies, and keep their copies when servers get signals.

use std::time::Duration;

use cluster::Planted;
use cluster::coordinator::Settings;
use sim::plan::{Kind, Plan};
use sim::queue::SECOND;
use sim::report::Violation;
use sim::run;

use crate::promises::assert_no_violation;

/// The number of seeds to run.
const SEED_COUNT: u64 = 10;

/// Returns a plan with three servers that come and go, and that may or may not start together.
fn plan(seed: u64) -> Plan {
    let plan = Plan::new(seed);
    let gather_max = Duration::from_millis([0, 20, 1_000][(seed % 3) as usize]);
    let settings = Settings { replica_count: 3, min_copies: Some(2), gather_max, ..plan.settings };
    let kinds = vec![(Kind::Kill, 3), (Kind::Isolate, 3), (Kind::Pause, 1), (Kind::EcsCrash, 1)];
    Plan { servers: 3, standbys: 0, faulty_for: 20 * SECOND, settings, kinds, ..plan }
}

fn found(seed: u64) -> Option<Violation> {
    run::run(&plan(seed)).violation
}

#[test]
fn no_write_is_acknowledged_with_fewer_copies_than_required() {
    for seed in 1..=SEED_COUNT {
        assert!(
            found(seed).is_none(),
            "seed {seed}: {:?}",
            run::run_and_trace_failure(&plan(seed)).violation
        );
    }
    let _planted = Planted::new("acknowledged on fewer copies than a write must be on");
    let violations: Vec<_> = (1..=SEED_COUNT).filter_map(found).collect();
    assert!(!violations.is_empty(), "the planted defect is not found");
}

/// Returns a plan with three to five servers and default settings. The servers fail, and are told
/// to leave in quick succession.
fn shrinking(seed: u64) -> Plan {
    let plan = Plan::new(seed);
    let settings = Settings { replica_count: 3, ..plan.settings };
    let kinds = vec![(Kind::Kill, 4), (Kind::Leave, 4), (Kind::Isolate, 1), (Kind::EcsCrash, 1)];
    let servers = 3 + (seed % 3) as usize;
    Plan { servers, standbys: 0, faulty_for: 15 * SECOND, settings, kinds, ..plan }
}

#[test]
fn signals_and_failures_leave_no_write_on_one_disk_r149_r150() {
    let mut stay_count = 0;
    for seed in 1..=2 * SEED_COUNT {
        let report = run::run_and_trace_failure(&shrinking(seed));
        assert_no_violation(&report);
        stay_count += report.faults.iter().filter(|it| it.contains("without leaving")).count();
    }
    assert!(stay_count > 0);
    for name in [
        "a signal leaves too few servers",
        "one copy where the map asks for two",
        "two copies never required",
        "an absent server ends the need for two copies",
        "two copies required after a leave",
    ] {
        let _planted = Planted::new(name);
        let is_found = |seed| run::run(&shrinking(seed)).violation.is_some();
        assert!((1..=2 * SEED_COUNT).any(is_found), "{name}");
    }
}
