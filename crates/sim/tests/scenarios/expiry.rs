//! Tests that no value is seen to expire and is then renewed, unless a defect is planted (R76).

use cluster::txn::FIRST_VOTE;
use cluster::{EXPIRY_MUTANTS, Lsn, Planted, Record, SlotId, Storage as _};
use fastrand::Rng;
use sim::hosts::disk::{Disk as _, Renewals, SimStorage};
use sim::plan::Plan;
use sim::run;

/// Defects that whole clusters find, each with its seed from `simulate --deadlines mutants`.
const FOUND_BY: &[(&str, u64)] = &[
    ("an expiry told by a permit", 1),
    ("an expiry told by a replica", 8),
    ("an expiry told before a pending renewal", 2),
    ("an expiry told after the renewal is published", 3),
    ("a snapshot that lets a value expire", 30),
];

/// How many seeds are tried, starting with the listed one. Any change to the protocol changes what
/// a seed does.
const SEED_COUNT: u64 = 100;

fn standalone(seed: u64) -> Plan {
    Plan { has_close_deadlines: true, has_lists: false, ..Plan::standalone(seed) }
}

#[test]
fn no_value_comes_back_when_deadlines_fall_inside_commits_r76() {
    for plan in (1..=10).map(Plan::with_close_deadlines).chain((1..=5).map(standalone)) {
        let violation = run::run(&plan).violation;
        assert!(violation.is_none(), "seed {}, {}: {violation:?}", plan.seed, plan.is_standalone);
    }
}

#[test]
fn every_planted_defect_of_expiry_is_found() {
    let by_hand = concat!(
        include_str!("../../../cluster/tests/machine/expiry.rs"),
        include_str!("../../../redis/src/requests/watch_tests.rs"),
    );
    for (name, _) in EXPIRY_MUTANTS {
        let Some(&(_, first)) = FOUND_BY.iter().find(|(found, _)| found == name) else {
            assert!(by_hand.contains(name), "no test plants {name:?}");
            continue;
        };
        let fails = |seed: &u64| run::run(&Plan::with_close_deadlines(*seed)).violation.is_some();
        let planted = Planted::new(name);
        let seed = (first..first + SEED_COUNT).find(fails);
        drop(planted);
        assert!(seed.is_some_and(|seed| !fails(&seed)), "{name:?}: seed {seed:?}");
    }
}

#[test]
fn the_model_keeps_an_expired_value_for_a_minute_while_another_server_may_renew_it_r76() {
    let slot = SlotId::new(0).unwrap();
    let storage_with = |lsn, key: &[u8], expires_at_ms, is_published| {
        let mut storage = SimStorage::new(1, Rng::with_seed(1));
        storage.create(&[slot]);
        let value = Some([1].into());
        let record = Record { value, expires_at_ms, ..Record::tombstone(lsn, key.into()) };
        storage.append(slot, &record).unwrap();
        if is_published {
            storage.publish(slot, lsn, key);
        }
        storage
    };
    for (written, is_published, kept_for_ms) in [
        (&b"other"[..], false, 500),
        (b"lease", false, 60_000),
        (&FIRST_VOTE, false, 60_000),
        (&FIRST_VOTE, true, 60_000),
    ] {
        let mut replica = storage_with(Lsn(1), b"lease", Some(1), true);
        replica.renewals = Renewals::of([&storage_with(Lsn(2), written, None, is_published)]);
        for (now_ms, is_kept) in [(kept_for_ms, true), (kept_for_ms + 1, false)] {
            replica.set_clock(now_ms);
            replica.merge();
            assert_eq!(replica.expires_at_ms(slot, b"lease").is_some(), is_kept, "{written:?}");
        }
    }
}
