//! Tests the plans that the planner makes for a round from given reports.

use bitcask::{Lsn, Sampled};

use super::*;
use crate::{Holdings, Rule, Space};

/// Returns rules that protect database 0, and give all other databases this limit and policy.
fn rules(len_max: u64, policy: Policy) -> Rules {
    let protected = Pool { databases: Databases(1), rule: Rule::default() };
    let others = Pool { databases: Databases(!1), rule: Rule { len_max, policy } };
    Rules { pools: vec![protected, others], ..Rules::default() }
}

/// Returns the amounts for these numbers of 100-byte keys in databases 0 and 1. No key expires.
fn amounts(key_counts: [u64; 2]) -> Amounts {
    let mut amounts = Amounts::default();
    for (amount, count) in amounts.0.iter_mut().zip(key_counts) {
        *amount = [count, 0, 100 * count, 0].into();
    }
    amounts
}

fn report(server: u128, key_counts: [u64; 2]) -> Report {
    Report { server, primary: amounts(key_counts), ..Report::default() }
}

fn lens(plan: &Plan) -> Vec<u64> {
    plan.tasks.iter().map(|task| task.len).collect()
}

#[test]
fn each_primary_evicts_its_portion_and_writes_are_refused_if_nothing_is_evictable_r93() {
    for (len_max, policy, evicted, refused) in [
        (4000, Policy::AllkeysLru, &[][..], 0),
        (0, Policy::AllkeysLru, &[], 0),
        (3600, Policy::AllkeysLru, &[100], 0),
        (3600, Policy::VolatileLru, &[], !1),
        (3600, Policy::Noeviction, &[], !1),
    ] {
        let (own, other) = (report(1, [500, 10]), report(2, [500, 30]));
        let rules = rules(len_max, policy);
        let plan = Planner::default().step(0, &rules, own, vec![other], &[1, 2]);
        assert_eq!((&*lens(&plan), plan.admissions.refused.0), (evicted, refused), "{policy:?}");
    }
}

#[test]
fn an_empty_cache_is_watched_and_a_protected_database_is_not_r93() {
    let rules = rules(0, Policy::AllkeysLru);
    let plan = Planner::default().step(0, &rules, report(1, [5, 0]), vec![], &[1]);
    assert_eq!(plan.admissions.watched.0, !1);
}

#[test]
fn eviction_is_possible_only_with_evictable_keys_and_while_not_paused_r93() {
    let can_evict = |rules: &Rules, key_counts| {
        Planner::default().step(0, rules, report(1, key_counts), vec![], &[1]).can_evict
    };
    let mut rules = rules(0, Policy::AllkeysLru);
    assert!(can_evict(&rules, [5, 5]));
    assert!(!can_evict(&rules, [5, 0]));
    rules.paused = Databases::PLAIN;
    assert!(!can_evict(&rules, [5, 5]));
}

#[test]
fn a_silent_primarys_data_still_counts_and_nothing_is_evicted_during_a_pause_r93() {
    let mut rules = rules(3600, Policy::AllkeysLru);
    let own = report(1, [0, 10]);
    let other = Report { surplus_ppm: MILLION / 2, ..report(2, [0, 30]) };
    let mut planner = Planner::default();
    assert!(!planner.step(0, &rules, own.clone(), vec![], &[1, 2]).is_complete);
    assert_eq!(lens(&planner.step(0, &rules, own.clone(), vec![other], &[1, 2])), [500]);
    assert_eq!(lens(&planner.step(0, &rules, own.clone(), vec![], &[1, 2])), [100]);
    rules.paused = Databases::PLAIN;
    assert_eq!(lens(&planner.step(0, &rules, own.clone(), vec![], &[1, 2])), [0_u64; 0]);
    rules.paused = Databases::default();
    assert_eq!(lens(&planner.step(1, &rules, own.clone(), vec![], &[1, 2])), [100]);
    assert_eq!(lens(&planner.step(1, &rules, own, vec![], &[1])), [0_u64; 0]);
}

#[test]
fn caches_get_a_part_of_the_disk_that_other_data_leaves_r93() {
    let rules = rules(0, Policy::AllkeysLru);
    for (key_counts, used_len, evicted, disk) in [
        ([0, 60], 6000, &[][..], Tightness::Roomy),
        ([0, 80], 8000, &[2000], Tightness::Hurried),
        ([50, 40], 9400, &[1000], Tightness::Crowded),
    ] {
        let held = amounts(key_counts);
        let disk_space = Some(Space { len_max: 10_000, used_len });
        let holdings = Holdings { primary: held, held, disk: disk_space, ..Holdings::default() };
        let own = Report::new(1, &rules, &holdings);
        assert_eq!(Report::from_bytes(&own.to_bytes()), Some(own.clone()));
        let plan = Planner::default().step(0, &rules, own.clone(), vec![], &[1]);
        assert_eq!((&*lens(&plan), own.disk), (evicted, disk));
        assert_eq!(plan.admissions.stopped.has(1), disk == Tightness::Crowded);
        assert!(!plan.admissions.stopped.has(0));
        assert_eq!(plan.admissions.credit_len, (10_000 - used_len) / CREDIT_PART);
    }
}

#[test]
fn a_report_is_not_counted_if_its_slots_differ_from_the_map_r93() {
    let rules = rules(3600, Policy::AllkeysLru);
    let of_slots =
        |server, digest| Report { slots_digest: Some(digest), ..report(server, [0, 20]) };
    let mut planner = Planner::default();
    planner.note_slots([(1, 10), (2, 20)].into());
    let mut step = |others| lens(&planner.step(0, &rules, of_slots(1, 10), others, &[1, 2]));
    assert_eq!(step(vec![of_slots(2, 21)]), [0_u64; 0]);
    assert_eq!(step(vec![]), [0_u64; 0]);
    assert_eq!(step(vec![of_slots(2, 20)]), [200]);
}

#[test]
fn expiring_keys_count_with_their_own_size_and_writes_stop_if_the_others_are_too_large_r93() {
    for (expiring_len, is_refused) in [(399, true), (400, false)] {
        let mut primary = amounts([0, 40]);
        primary.0[1] = Amount { expiring_count: 1, expiring_len, ..primary.0[1] };
        let rules = rules(3600, Policy::VolatileLru);
        let sent = Report::new(1, &rules, &Holdings { primary, ..Holdings::default() });
        let own = Report::from_bytes(&sent.to_bytes()).unwrap();
        let plan = Planner::default().step(0, &rules, own, vec![], &[1]);
        assert_eq!((&*lens(&plan), plan.admissions.refused.has(1)), (&[400][..], is_refused));
    }
}

#[test]
fn a_report_lists_the_databases_up_to_the_highest_with_data_r120() {
    let rules = rules(150, Policy::AllkeysLru);
    for (database, listed_count) in [(1, 2), (15, 16), (16, 17), (63, 64)] {
        let mut primary = Amounts::default();
        primary.0[database] = [4, 1, 400, 80].into();
        let own = Report::new(1, &rules, &Holdings { primary, ..Holdings::default() });
        let mut planner = Planner::default();
        let others = vec![report(2, [0, 0])];
        let plan = planner.step(0, &rules, own.clone(), others, &[1, 2]);
        assert_eq!(lens(&plan), [250], "{database}");
        planner.choose(&plan.tasks[0], &[], 0);

        let sent = Report { coldest: Some(planner.coldest().clone()), ..own };
        let json: serde_json::Value = serde_json::from_slice(&sent.to_bytes()).unwrap();
        assert_eq!(json["primary"].as_array().unwrap().len(), listed_count);
        assert_eq!(json["expiring_lens"].as_array().unwrap().len(), listed_count);
        assert_eq!(json["coldest"].to_string(), r#"{"65534":[]}"#);
        assert_eq!(Report::from_bytes(&sent.to_bytes()), Some(sent));
    }
}

#[test]
fn a_primary_keeps_hot_keys_while_another_has_colder_ones_but_not_for_ever_r94() {
    let rules = rules(150, Policy::AllkeysLru);
    let round = |planner: &mut Planner, [own, other]: [u128; 2], coldness, reported: ColdKeys| {
        let others = vec![Report { coldest: Some(reported), ..report(other, [0, 1]) }];
        let plan = planner.step(0, &rules, report(own, [0, 1]), others, &[1, 2]);
        let key =
            Sampled { key: vec![1].into(), lsn: Lsn(1), len: 100, lives_until_ms: 1, coldness };
        planner.choose(&plan.tasks[0], &[Candidate { slot: 0, key }], 0).len()
    };
    let [hot, cold] = &mut [Planner::default(), Planner::default()];
    assert_eq!(round(cold, [2, 1], 9, ColdKeys::default()), 0);
    let reported = cold.coldest().clone();
    for _ in 0..WAITED_COUNT_MAX {
        assert_eq!(round(hot, [1, 2], 0, reported.clone()), 0);
    }
    assert_eq!(round(cold, [2, 1], 9, hot.coldest().clone()), 1);
    assert_eq!(round(hot, [1, 2], 0, reported), 1);
}

#[test]
fn a_refusal_lasts_for_two_seconds_while_a_primary_has_not_reported_r93() {
    let rules = rules(3600, Policy::Noeviction);
    let mut planner = Planner::default();
    let own = report(1, [0, 10]);
    planner.step(0, &rules, own.clone(), vec![report(2, [0, 30])], &[1, 2]);
    for (now_ms, refused) in [(1999, !1), (2000, 0)] {
        let plan = planner.step(now_ms, &rules, own.clone(), vec![], &[1, 3]);
        assert_eq!(plan.admissions.refused.0, refused);
    }
}

#[test]
fn an_application_over_its_quota_at_any_server_is_refused_or_evicted_r123() {
    let rules = rules(0, Policy::AllkeysLru);
    let own = report(1, [10, 10]);
    let with = |server, overruns| Report { overruns, ..report(server, [10, 10]) };
    let kept = Overrun { databases: 0b01, is_refused: true, surplus_ppm: 0 };
    let cache = |surplus_ppm| Overrun { databases: 0b10, is_refused: false, surplus_ppm };
    let others = vec![with(2, vec![kept, cache(MILLION / 10)]), with(3, vec![cache(MILLION / 5)])];
    assert_eq!(Report::from_bytes(&others[0].to_bytes()).unwrap().overruns, others[0].overruns);
    let mut planner = Planner::default();
    let plan = planner.step(0, &rules, own.clone(), others, &[1, 2, 3]);
    assert_eq!((lens(&plan), plan.admissions.refused.0), (vec![200], 0b01));
    assert_eq!(plan.tasks[0].pool.databases, Databases(0b10));

    // The overruns of servers that stop reporting are forgotten, because such a server cannot
    // announce that it has free space again.
    let plan = planner.step(0, &rules, own, vec![], &[1, 2, 3]);
    assert_eq!((lens(&plan), plan.admissions.refused.0), (vec![], 0));
}
