//! Tests pinned databases under all faults: their requests (R105), and changes of placement (R106).

use cluster::{PLACEMENT_MUTANTS, Planted};
use sim::plan::Plan;
use sim::run;

#[test]
fn no_key_is_left_under_the_name_of_its_former_placement_r106() {
    let mut change_count = 0;
    for seed in 1..=12 {
        let report = run::run_and_trace_failure(&Plan::with_placements(seed));
        assert!(report.violation.is_none(), "seed {seed}: {:?}", report.violation);
        change_count += report.placement_changes;
    }
    assert!(change_count >= 30, "{change_count} changes of placement");
}

#[test]
fn transactions_lists_crowds_caches_and_scans_are_right_in_a_pinned_database_r105() {
    let mut scan_count = 0;
    for seed in 1..=8 {
        let report = run::run_and_trace_failure(&Plan::with_pinned(seed));
        assert!(report.violation.is_none(), "seed {seed}: {:?}", report.violation);
        scan_count += report.scans;
    }
    assert!(scan_count >= 10, "{scan_count} scans have ended");
}

#[test]
fn databases_above_15_are_pinned_scanned_and_change_placement_like_the_others_r120() {
    for first in [128, 256, 384] {
        let mut sum = sim::report::Report::default();
        for seed in [1, 2, 4, 6, 22].map(|it| first + it) {
            let plan = Plan::with_pinned(seed);
            assert!(plan.settings.pinned.iter().any(|database| database > 15));
            let report = run::run_and_trace_failure(&plan);
            assert!(report.violation.is_none(), "seed {seed}: {:?}", report.violation);
            sum.add(&report);
        }
        let counts = [sum.placement_changes, sum.scans, sum.transactions, sum.evictions];
        assert!(!counts.contains(&0), "seeds from {first}: {counts:?}");
    }
}

/// Defects of pinned databases and of the groups that they use, with a seed of `--pinned` for each.
const PINNED_SEEDS: [(&str, u64); 8] = [
    ("a blocked client that keeps its old name", 12),
    ("a member that leaves without the later ones of its connection", 2),
    ("the reply of another member", 2),
    ("a commit before the last part", 4),
    ("later parts lost at a failover", 8),
    ("a request pushed out by other clients", 7),
    ("a scan that skips the rest of a part", 1),
    ("a copy complete while a chunk is under way", 1),
];

#[test]
fn every_planted_defect_of_pinned_databases_is_found_by_its_seed() {
    for (name, seed) in PINNED_SEEDS {
        let is_found = || run::run(&Plan::with_pinned(seed)).violation.is_some();
        assert!(!is_found(), "seed {seed} fails without a defect");
        let _planted = Planted::new(name);
        assert!(is_found(), "{name}");
    }
}

#[test]
fn every_planted_defect_of_changes_of_placement_is_found() {
    let by_hand = concat!(
        include_str!("preferred_primaries.rs"),
        include_str!("../../../cluster/tests/coordinator/placements.rs"),
        include_str!("../../../cluster/tests/machine/votes.rs"),
        include_str!("../../../cluster/tests/machine/sweeps.rs"),
        include_str!("../../../cluster/tests/machine/large_transactions.rs"),
        include_str!("../../../cluster/tests/machine/transactions.rs")
    );
    let has_seed = |name| PINNED_SEEDS.iter().any(|(seeded, _)| *seeded == name);
    for (name, _) in PLACEMENT_MUTANTS {
        if by_hand.contains(name) || has_seed(*name) {
            continue;
        }
        let _planted = Planted::new(name);
        let is_found = |seed| run::run(&Plan::with_placements(seed)).violation.is_some();
        // The rarest defect is found by seed 195, and by about one seed in two hundred.
        assert!((195..2000).any(is_found), "{name}");
    }
}

#[test]
fn the_copies_of_an_absent_server_are_forgotten_when_it_is_told_to_leave_r101() {
    let violation = run::run(&Plan::with_placements(2_388_941_429_012_614_256)).violation;
    assert!(violation.is_none(), "{violation:?}");
}

#[test]
fn an_unreadable_key_keeps_its_database_from_changing_its_placement_r106() {
    let violation = run::run(&Plan::with_placements(2_652_981_265_977_030_004)).violation;
    assert!(violation.is_none(), "{violation:?}");
}
