//! Transactions keep their promises in whole clusters, unless a defect is planted.

use cluster::{Planted, TRANSACTION_MUTANTS};

use crate::plan::{Plan, Under};
use crate::run;

/// Defects that whole clusters find, each with its seed from `simulate --transactions mutants`.
const FOUND_BY: &[(&str, u64)] = &[
    ("a replica reads over a vote", 3),
    ("a snapshot of one round", 1),
    ("a repeated request committed again", 1),
    ("a repetition with another home", 3),
];

/// How many seeds are tried from the listed one on. Any change of the protocol shifts what a seed does.
const SEED_COUNT: u64 = 50;

/// The tests of single state machines, which find all the others.
const BY_HAND: [&str; 2] = [
    include_str!("../../../cluster/tests/machine/transactions.rs"),
    include_str!("../../../cluster/tests/machine/votes.rs"),
];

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

#[test]
fn every_planted_defect_of_transactions_is_found() {
    for (name, _) in TRANSACTION_MUTANTS {
        let Some((_, first)) = FOUND_BY.iter().find(|(found, _)| found == name) else {
            assert!(BY_HAND.iter().any(|tests| tests.contains(name)), "no test plants {name:?}");
            continue;
        };
        let fails = |seed: &u64| run::run(&Plan::with_transactions(*seed)).violation.is_some();
        let planted = Planted::new(name);
        let seed = (*first..first + SEED_COUNT).find(fails);
        drop(planted);
        assert!(seed.is_some_and(|seed| !fails(&seed)), "{name:?}: seed {seed:?}");
    }
}
