//! Plants each of the migration defects in `kvclient`, and checks that the test guarding against it
//! fails.

use super::{event_safety, safety};
use harness::{eventually_some, has_command, skip};
use std::cell::Cell;
use std::panic::catch_unwind;

thread_local! {
    /// The defect to plant in each `kvclient` that this thread starts.
    pub(super) static PLANTED: Cell<Option<&'static str>> = const { Cell::new(None) };
}

/// Each defect, the test that guards against it, and a part of that test's failure message.
const GUARDS: [(&str, fn(), &str); 8] = [
    (
        "a follower at offset 0",
        safety::a_failover_never_picks_the_follower_and_wait_counts_it_r86,
        "the follower is picked",
    ),
    (
        "the whole stream acknowledged",
        safety::a_failover_never_picks_the_follower_and_wait_counts_it_r86,
        "the follower is picked",
    ),
    (
        "a first copy deletes without a flag",
        safety::only_start_over_deletes_what_was_written_after_a_failed_first_copy_r86,
        "deleting the earlier copy",
    ),
    (
        "advice to delete the last copy",
        safety::the_advice_for_a_redis_that_has_lost_its_data_keeps_the_copy_r86,
        "--start-over",
    ),
    (
        "an import into a move",
        safety::an_import_stores_nothing_in_a_move_that_can_continue_r86,
        "stored 1 record",
    ),
    (
        "a large key is built in place",
        event_safety::a_large_key_appears_whole_and_a_killed_follower_leaves_no_part_of_it_r111,
        "a part of the key is seen",
    ),
    (
        "no scan after a lost subscription",
        event_safety::a_lost_subscription_means_a_new_scan_which_deletes_nothing_r111,
        "the new scan has failed",
    ),
    (
        "a restarted source is trusted",
        event_safety::a_source_that_comes_back_empty_neither_empties_nor_overwrites_the_target_r86,
        "the only copy is overwritten",
    ),
];

#[test]
fn every_planted_defect_of_moves_is_found_r86() {
    if !cfg!(debug_assertions) || !has_command("redis-server") {
        return skip("this needs redis-server, and release builds have no planted defects");
    }
    for (name, guard, expected) in GUARDS {
        PLANTED.set(Some(name));
        // On a busy machine a failover may time out before the follower has acknowledged.
        let panic = eventually_some(name, || catch_unwind(guard).err());
        let complaint = panic.downcast_ref::<String>().unwrap();
        assert!(complaint.contains(expected), "{name}: {complaint}");
    }
    PLANTED.set(None);
}
