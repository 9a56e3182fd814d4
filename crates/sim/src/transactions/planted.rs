//! Transactions keep their promises in whole clusters, unless a defect is planted.

use crate::plan::{Plan, Under};
use crate::run;

#[test]
fn transactions_are_strictly_serializable_and_happen_once_whatever_fails_r40() {
    let mut count = 0;
    for (storage, seeds) in [(Under::Model, 1..=30), (Under::Engine, 1..=3)] {
        for seed in seeds {
            let report = run::run_told(&Plan { storage, ..Plan::with_transactions(seed) });
            assert!(report.violation.is_none(), "seed {seed}, {storage:?}: {:?}", report.violation);
            count += report.transactions;
        }
    }
    assert!(count > 2_000, "{count} transactions");
}
