//! Tests that whole clusters keep their promises in virtual time, under all kinds of faults.
//! `world.rs` explains how.

use std::time::Duration;

use cluster::coordinator::Settings;
use sim::plan::{Kind, Plan, Policy, Under};
use sim::queue::SECOND;
use sim::report::Report;
use sim::run;

/// The number of seeds in the ordinary test.
const SEED_COUNT: u64 = 50;
/// The number of seeds with a coordinator that grows and shrinks the ring automatically.
const ELASTIC_SEED_COUNT: u64 = 30;
/// The number of seeds with pairs of keys that change together.
const PAIR_SEED_COUNT: u64 = 30;
/// The number of seeds on the real storage engine.
const ENGINE_SEED_COUNT: u64 = 5;

/// Panics if the run had a violation, and shows the seed, its faults and the end of its trace.
pub(crate) fn assert_no_violation(report: &Report) {
    let Some(violation) = &report.violation else { return };
    panic!(
        "seed {}: {violation}\n  {}\n{}\n",
        report.seed,
        report.faults.join("\n  "),
        report.trace.join("\n")
    );
}

#[test]
fn clusters_keep_their_promises_through_drawn_faults() {
    for seed in 1..=SEED_COUNT {
        assert_no_violation(&run::run_and_trace_failure(&Plan::new(seed)));
    }
}

#[test]
fn clusters_that_grow_and_shrink_by_themselves_keep_their_promises() {
    let mut decided_count = 0;
    for seed in 1..=ELASTIC_SEED_COUNT {
        let report = run::run_and_trace_failure(&Plan::elastic(seed));
        assert_no_violation(&report);
        decided_count += report.elastic;
    }
    assert!(decided_count >= ELASTIC_SEED_COUNT, "{decided_count} decisions");
}

#[test]
fn keys_that_change_together_do_so_everywhere_whatever_fails_r25() {
    for seed in 1..=PAIR_SEED_COUNT {
        assert_no_violation(&run::run_and_trace_failure(&Plan {
            has_pairs: true,
            ..Plan::new(seed)
        }));
    }
    let storage = Under::Engine;
    for seed in 1..=ENGINE_SEED_COUNT {
        assert_no_violation(&run::run_and_trace_failure(&Plan {
            has_pairs: true,
            storage,
            ..Plan::new(seed)
        }));
    }
}

#[test]
fn forwarded_pipelines_take_effect_in_order_and_once_whatever_fails_r30() {
    let mut routed_count = 0;
    for (storage, count) in [(Under::Model, SEED_COUNT), (Under::Engine, ENGINE_SEED_COUNT)] {
        for seed in 1..=count {
            let report = run::run_and_trace_failure(&Plan {
                has_pipelines: true,
                storage,
                ..Plan::new(seed)
            });
            assert_no_violation(&report);
            routed_count += report.routed;
        }
    }
    assert!(routed_count > 100 * SEED_COUNT, "{routed_count} commands");
}

#[test]
fn clusters_on_the_engine_itself_keep_their_promises() {
    for seed in 1..=ENGINE_SEED_COUNT {
        assert_no_violation(&run::run_and_trace_failure(&Plan {
            storage: Under::Engine,
            ..Plan::new(seed)
        }));
    }
}

/// Servers are lost, others leave, and none is taken off the ring in time, so fewer than half of
/// the ring's servers remain.
#[test]
fn the_operator_removes_lost_servers_that_the_cluster_does_not_remove_itself() {
    let mut taken_off_count = 0;
    for seed in 1..=20 {
        let plan = Plan::new(seed);
        let settings =
            Settings { rejoin_grace: Duration::from_secs(120), replica_count: 3, ..plan.settings };
        let kinds = vec![(Kind::Lose, 3), (Kind::Leave, 1)];
        let (servers, standbys, policy) = (4, 0, Policy::Always);
        let faulty_for = 20 * SECOND;
        let plan = Plan { settings, kinds, servers, standbys, policy, faulty_for, ..plan };
        let report = run::run_and_trace_failure(&plan);
        assert_no_violation(&report);
        taken_off_count +=
            report.faults.iter().filter(|what| what.contains("never comes back")).count();
    }
    assert!(taken_off_count > 0, "{taken_off_count}");
}

#[test]
fn a_seed_gives_the_same_run_each_time() {
    for storage in [Under::Model, Under::Engine] {
        let plan = Plan { is_traced: true, storage, ..Plan::new(7) };
        let runs = [(); 2].map(|()| run::run(&plan));
        assert_eq!(runs[0].trace, runs[1].trace);
        assert_eq!(runs[0].history, runs[1].history);
    }
}
