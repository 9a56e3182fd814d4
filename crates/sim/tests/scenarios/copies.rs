//! Clusters that form while clients write already, and take writes only with two complete copies.

use std::time::Duration;

use cluster::Planted;
use cluster::coordinator::Settings;
use sim::plan::{Kind, Plan};
use sim::queue::SECOND;
use sim::report::Violation;
use sim::run;

/// Seeds that are lived through.
const SEED_COUNT: u64 = 10;

/// Three servers that come and go, and begin together or not.
fn plan(seed: u64) -> Plan {
    let plan = Plan::new(seed);
    let gather_max = Duration::from_millis([0, 20, 1_000][(seed % 3) as usize]);
    let settings = Settings { replica_count: 3, min_copies: 2, gather_max, ..plan.settings };
    let kinds = vec![(Kind::Kill, 3), (Kind::Isolate, 3), (Kind::Pause, 1), (Kind::EcsCrash, 1)];
    Plan { servers: 3, standbys: 0, faulty_for: 20 * SECOND, settings, kinds, ..plan }
}

fn found(seed: u64) -> Option<Violation> {
    run::run(&plan(seed)).violation
}

#[test]
fn no_write_is_acknowledged_on_fewer_copies_than_it_must_be_on() {
    for seed in 1..=SEED_COUNT {
        assert!(found(seed).is_none(), "seed {seed}: {:?}", run::run_told(&plan(seed)).violation);
    }
    let _planted = Planted::new("acknowledged on fewer copies than a write must be on");
    let violations: Vec<_> = (1..=SEED_COUNT).filter_map(found).collect();
    assert!(!violations.is_empty(), "the planted defect is not found");
}
