//! Checks that each defect that can be planted in gossip is found by a test that passes without the
//! defect.

use std::panic::{AssertUnwindSafe, catch_unwind};

use cluster::{GOSSIP_MUTANTS, Planted};

use crate::{random, rules};

/// How many random histories may run before one must find the defect.
const SEED_COUNT: u64 = 60;

/// The kind of test that finds a defect.
enum Finder {
    /// The test of a single rule.
    Rule(fn()),
    /// Random histories.
    Histories,
}

use Finder::{Histories, Rule};

const FINDERS: &[(&str, Finder)] = &[
    ("no refutation", Histories),
    ("no refutation", Rule(rules::a_suspected_server_refutes_and_rates_its_own_health_worse)),
    ("a suspect not told so", Histories),
    ("a suspect not told so", Rule(rules::a_message_to_a_suspect_begins_with_the_suspicion)),
    ("alive of the same life ends a suspicion", Rule(rules::only_a_later_life_ends_a_suspicion)),
    ("a suspicion without an end", Histories),
    (
        "a suspicion as short as if all shared it",
        Rule(rules::one_accuser_alone_waits_for_the_longest_time),
    ),
    ("no last word", Rule(rules::a_suspect_is_asked_once_more_before_it_is_declared_dead)),
    ("own health ignored", Rule(rules::an_ill_server_probes_less_often_and_recovers_by_pongs)),
    ("own lateness held against others", Rule(rules::a_server_that_was_paused_accuses_nobody)),
    ("rumours told for ever", Histories),
    ("rumours told for ever", Rule(rules::a_rumour_is_sent_a_limited_number_of_times)),
    ("an older report taken for a newer", Rule(rules::the_newest_report_of_a_life_counts)),
    (
        "gone for good and remembered",
        Rule(rules::a_departed_server_is_forgotten_and_only_the_map_brings_it_back),
    ),
    (
        "a pull that fails not tried elsewhere",
        Rule(rules::a_server_with_an_old_map_pulls_from_one_peer_at_a_time),
    ),
    ("a pull that fails not tried elsewhere", Histories),
    (
        "a newer map kept to oneself",
        Rule(rules::a_newer_map_is_announced_to_three_peers_at_a_limited_rate),
    ),
];

fn is_found(finder: &Finder) -> bool {
    match finder {
        Rule(rule) => catch_unwind(AssertUnwindSafe(rule)).is_err(),
        Histories => (0..SEED_COUNT).any(|seed| random::live(seed).is_err()),
    }
}

#[test]
fn every_planted_defect_is_found() {
    for (name, _) in GOSSIP_MUTANTS {
        assert!(FINDERS.iter().any(|(known, _)| known == name), "nothing looks for {name:?}");
    }
    for (name, finder) in FINDERS {
        let planted = Planted::new(name);
        assert!(is_found(finder), "{name:?} is not found");
        drop(planted);
        if let Rule(rule) = finder {
            rule();
        }
    }
}
