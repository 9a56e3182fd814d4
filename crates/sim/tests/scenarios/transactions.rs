//! Tests that transactions and lists keep their promises in whole clusters, unless a defect is
//! planted.

use cluster::{COLLECTION_MUTANTS, GROUP_COMMIT_MUTANTS, Planted, TRANSACTION_MUTANTS};
use sim::plan::{Kind, Plan, Under};
use sim::queue::SECOND;
use sim::run;

/// Defects that whole clusters find, each with its seed from `simulate --transactions mutants`.
const FOUND_BY: &[(&str, u64)] = &[
    ("a replica reads over a vote", 15),
    ("a snapshot of one round", 2),
    ("a guess that is not validated", 5),
    ("a repeated request committed again", 1),
    ("a repetition with another home", 1),
];

/// How many seeds are tried, starting with the listed one. Any change to the protocol changes what
/// a seed does.
const SEED_COUNT: u64 = 50;

/// The tests of single state machines, which find all other defects.
const BY_HAND: [&str; 5] = [
    include_str!("../../../cluster/tests/machine/large_transactions.rs"),
    include_str!("../../../cluster/tests/machine/routing.rs"),
    include_str!("../../../cluster/tests/machine/stalls.rs"),
    include_str!("../../../cluster/tests/machine/transactions.rs"),
    include_str!("../../../cluster/tests/machine/votes.rs"),
];

#[test]
fn transactions_are_strictly_serializable_and_happen_once_whatever_fails_r40() {
    let mut count = 0;
    for (storage, seeds) in [(Under::Model, 1..=30), (Under::Engine, 1..=3)] {
        for seed in seeds {
            let report =
                run::run_and_trace_failure(&Plan { storage, ..Plan::with_transactions(seed) });
            assert!(report.violation.is_none(), "seed {seed}, {storage:?}: {:?}", report.violation);
            count += report.transactions;
        }
    }
    assert!(count > 2_000, "{count} transactions");
}

/// Defects that lists find, each with its seed from `simulate --lists mutants`, or `--lists --mutant`.
const FOUND_BY_LISTS: &[(&str, &str, u64)] = &[
    ("pages left in another slot", "R51", 2),
    ("a page changed without its head", "R52", 2),
    ("pending pages overlooked", "R52", 1),
    ("a page newer than its head refused", "R52", 305),
    ("a group appended record by record", "R52", 2),
    ("a group sent record by record", "R52", 19),
    ("pages read without a second look", "R53", 10),
    ("a page from a copy with another head", "R53", 2),
    ("pages published under a permit", "R53", 2),
    ("many pages read in the state machine", "R53", 4),
    ("a sweep that trusts its listing", "R54", 2),
    ("an anchor swept before its pages", "R54", 2),
    ("a cut swept like a collection", "R64", 17),
    ("a page swept before its children", "R64", 5),
    ("a trim that records no cut", "R64", 3),
    ("a reply that is not recorded", "R47", 7),
    ("request ids ignored", "R47", 5),
];

/// Defects that strings find, each with the index of its plan.
const FOUND_BY_STRINGS: &[(&str, u64)] =
    &[("a string's page without an anchor", 0), ("a repeated GETEX reads the present string", 0)];

/// Asserts that some seed from `first` on fails with the defect and passes without it.
fn assert_found(name: &'static str, first: u64, plan: fn(u64) -> Plan) {
    let fails = |seed: &u64| run::run(&plan(*seed)).violation.is_some();
    let planted = Planted::new(name);
    let seed = (first..first + SEED_COUNT).find(fails);
    drop(planted);
    assert!(seed.is_some_and(|seed| !fails(&seed)), "{name:?}: seed {seed:?}");
}

fn assert_found_by_lists(wanted: &str) {
    for (name, _, first) in FOUND_BY_LISTS.iter().filter(|(_, rule, _)| *rule == wanted) {
        assert_found(name, *first, Plan::with_lists);
    }
}

#[test]
fn every_defect_of_collections_is_planted_by_some_test() {
    for (name, _) in COLLECTION_MUTANTS {
        let by_hand = [
            include_str!("../../../cluster/tests/machine/sweeps.rs"),
            include_str!("reserve.rs"),
            include_str!("../../src/workloads/queues/tests.rs"),
            include_str!("../../../cluster/tests/machine/full_disks.rs"),
        ];
        let is_planted = FOUND_BY_LISTS.iter().any(|it| it.0 == *name)
            || FOUND_BY_STRINGS.iter().any(|it| it.0 == *name)
            || by_hand.iter().any(|tests| tests.contains(name));
        assert!(is_planted, "no test plants {name:?}");
    }
}

#[test]
fn lists_keep_each_element_once_and_leave_no_garbage_whatever_fails_r52() {
    let mut count = 0;
    for (storage, seeds) in [(Under::Model, 1..=20), (Under::Engine, 1..=2)] {
        for seed in seeds {
            let report = run::run_and_trace_failure(&Plan { storage, ..Plan::with_lists(seed) });
            assert!(report.violation.is_none(), "seed {seed}, {storage:?}: {:?}", report.violation);
            count += report.transactions;
        }
    }
    assert!(count > 500, "{count} transactions");
}

#[test]
fn lists_that_drain_full_disks_keep_each_element_once_whatever_else_fails_r65() {
    for seed in 1..=6 {
        let mut plan = Plan { has_reserves: true, ..Plan::with_lists(seed) };
        plan.kinds.push((Kind::FullDisk, plan.kinds.iter().map(|(_, weight)| weight).sum()));
        let report = run::run_and_trace_failure(&plan);
        assert!(report.violation.is_none(), "seed {seed}: {:?}", report.violation);
    }
}

#[test]
fn strings_keep_their_values_through_new_deadlines_unless_a_defect_is_planted_r91() {
    for index in 0..8 {
        let storage = if index == 0 { Under::Engine } else { Under::Model };
        let report = run::run_and_trace_failure(&Plan { storage, ..Plan::with_strings(index) });
        assert!(report.violation.is_none(), "plan {index}: {:?}", report.violation);
    }
    // With tiny thresholds, moving a string into a page must not make its command run after later
    // commands of its pipeline.
    let report =
        run::run_and_trace_failure(&Plan { has_lists: true, ..Plan::standalone(1_000_063) });
    assert!(report.violation.is_none(), "{:?}", report.violation);
    for (name, first) in FOUND_BY_STRINGS {
        assert_found(name, *first, Plan::with_strings);
    }
}

#[test]
fn a_seed_gives_pages_the_same_names_each_time() {
    let plan = Plan { is_traced: true, faulty_for: SECOND, ..Plan::with_lists(3) };
    assert!(run::run(&plan).trace == run::run(&plan).trace);
}

#[test]
fn pages_that_lie_in_another_slot_than_their_head_are_found_r51() {
    assert_found_by_lists("R51");
}

#[test]
fn a_change_that_is_not_one_batch_with_its_head_is_found_r52() {
    assert_found_by_lists("R52");
}

#[test]
fn a_read_that_mixes_two_trees_or_holds_up_its_server_is_found_r53() {
    assert_found_by_lists("R53");
}

#[test]
fn a_sweep_that_takes_live_pages_or_leaks_others_is_found_r54() {
    assert_found_by_lists("R54");
}

#[test]
fn a_trim_that_leaks_the_pages_that_it_cuts_off_is_found_r64() {
    assert_found_by_lists("R64");
}

#[test]
fn a_pop_that_a_failover_loses_or_doubles_is_found_r47() {
    assert_found_by_lists("R47");
}

#[test]
fn every_planted_defect_of_transactions_is_found() {
    for (name, _) in TRANSACTION_MUTANTS {
        let Some((_, first)) = FOUND_BY.iter().find(|(found, _)| found == name) else {
            assert!(BY_HAND.iter().any(|tests| tests.contains(name)), "no test plants {name:?}");
            continue;
        };
        assert_found(name, *first, Plan::with_transactions);
    }
}

#[test]
fn each_member_of_a_group_is_strictly_serializable_and_happens_once_whatever_fails_r67() {
    let of_clusters = (1..=40).map(Plan::with_crowds);
    let standalone = (1..=5).map(|seed| Plan { has_crowds: true, ..Plan::standalone(seed) });
    let (mut count, mut shared_count) = (0, 0);
    for plan in of_clusters.chain(standalone) {
        let report = run::run_and_trace_failure(&plan);
        assert!(report.violation.is_none(), "seed {}: {:?}", plan.seed, report.violation);
        count += report.members;
        shared_count += report.shared_writes;
    }
    assert!(count > 400, "{count} members");
    assert!(shared_count > 100, "{shared_count} writes in shared batches");
}

#[test]
fn every_planted_defect_of_group_commit_is_found_r67() {
    // One defect is left to a test of a single state machine, because too few seeds have an outage
    // of 4 s right after a group's commit.
    let rare = "TRYAGAIN after a group has written";
    assert!(include_str!("../../../cluster/tests/machine/group_commit.rs").contains(rare));
    for (name, _) in GROUP_COMMIT_MUTANTS.iter().filter(|(name, _)| *name != rare) {
        let fails = |seed: &u64| run::run(&Plan::with_crowds(*seed)).violation.is_some();
        let planted = Planted::new(name);
        let seed = (1..1_000).find(fails);
        drop(planted);
        assert!(seed.is_some_and(|seed| !fails(&seed)), "{name:?}: seed {seed:?}");
    }
}
