//! Plants each known defect, and requires that the test that guards against it fails.

use std::panic::catch_unwind;

use bitcask::{MUTANTS, Planted};

use crate::{clearings, copies, defects as check, ended, losses, repairs, requests};

/// Which test guards against which defect.
const GUARDS: [(&str, fn()); 60] = [
    (
        "a damaged twin wins at opening",
        repairs::a_repair_outlasts_a_restart_before_the_damaged_file_is_gone,
    ),
    (
        "a file removed before its repair",
        repairs::a_damaged_file_stays_while_the_keydir_points_into_its_damage_r80,
    ),
    (
        "a file with unnamed damage removed",
        repairs::damage_that_no_hint_file_names_keeps_its_file_until_the_store_is_compared_r81,
    ),
    (
        "append behind a partial record",
        check::a_write_after_a_failed_append_is_not_lost_behind_the_partial_record,
    ),
    ("backup claims records that it lacks", || {
        copies::back_up_while_writing(Some("backup claims records that it lacks"));
    }),
    ("checksum without place", check::records_that_have_swapped_places_are_rejected),
    (
        "cleared record taken when it comes late",
        clearings::a_clearing_deletes_older_records_in_any_order_of_arrival_r50,
    ),
    (
        "cleared value lowers the count of a later key",
        clearings::a_key_that_is_written_and_deleted_after_a_clearing_stays_deleted,
    ),
    (
        "clearing ends reserved keys",
        clearings::a_clearing_deletes_older_records_in_any_order_of_arrival_r50,
    ),
    ("clearing swept", clearings::a_clearing_outlasts_the_tombstone_floor),
    (
        "commit point before its records",
        copies::a_commit_point_on_disk_is_never_ahead_of_the_sync_of_its_records,
    ),
    ("commit point falls", copies::a_commit_point_never_falls),
    (
        "commit point owed for ever",
        copies::a_promised_commit_point_is_stored_once_the_log_is_durable_at_its_position,
    ),
    (
        "commit points stored before the note",
        losses::records_below_a_stored_commit_point_are_never_lost_unnoticed,
    ),
    (
        "copy of a pending record uncounted",
        copies::the_copies_of_a_pending_record_are_counted_when_it_is_published,
    ),
    (
        "corruption taken for a tear",
        check::damage_in_synced_bytes_is_not_a_torn_tail_and_costs_only_that_record,
    ),
    (
        "cut file taken for a torn one",
        losses::a_file_cut_at_any_byte_after_a_clean_stop_is_unnamed_damage_r99,
    ),
    (
        "ended value dropped before older records",
        ended::an_expired_value_hides_an_older_value_even_after_a_merge,
    ),
    ("fresh checksum for damage", check::a_damaged_value_never_gets_a_fresh_checksum),
    (
        "half a batch kept before a cut",
        losses::a_file_that_has_lost_its_end_keeps_no_half_of_a_batch,
    ),
    ("hint taken unchecked", check::a_hint_file_is_used_whole_or_not_at_all),
    (
        "inputs removed before the log is durable",
        check::a_durable_value_outlives_an_overwrite_that_a_power_cut_takes_back,
    ),
    ("last record wins", check::an_older_lsn_that_comes_later_changes_nothing_r1),
    ("lock file blocks", check::a_lock_file_left_behind_does_not_block_the_start),
    (
        "lost edits of the manifest ignored",
        losses::a_truncated_manifest_is_refused_or_reported_unless_its_state_is_unchanged,
    ),
    (
        "lower request lsn wins",
        requests::the_highest_lsn_wins_whatever_the_order_of_numbers_and_of_records,
    ),
    (
        "merge drops what a pending record will replace",
        copies::a_merge_keeps_the_published_record_of_a_key_that_has_a_newer_one_pending,
    ),
    (
        "merge drops what is pending",
        copies::a_merge_keeps_pending_records_before_and_after_a_restart,
    ),
    ("merge drops what it cannot read", check::a_merge_that_meets_damage_leaves_the_file_alone),
    ("merge stops writes", || check::merge_held_up(Some("merge stops writes"))),
    ("merge without gain", check::merges_end_when_there_is_nothing_more_to_gain),
    ("name never synced", check::synced_records_and_their_file_names_survive_a_power_cut),
    (
        "name of a merged file never synced",
        check::merged_records_and_their_file_names_survive_a_power_cut,
    ),
    (
        "no note at a clean stop",
        losses::a_file_cut_at_any_byte_after_a_clean_stop_is_unnamed_damage_r99,
    ),
    ("no sync at rotation", check::a_file_is_durable_before_the_next_one_takes_a_write),
    (
        "note of another server used",
        losses::a_backup_that_is_restored_beside_a_later_note_raises_no_alarm,
    ),
    ("overwrite in two records", check::an_overwrite_torn_at_any_byte_keeps_old_or_new),
    (
        "pending record not relocated",
        copies::a_merge_keeps_pending_records_before_and_after_a_restart,
    ),
    (
        "pending record published at opening",
        copies::recovery_publishes_up_to_the_commit_point_and_keeps_the_rest_pending,
    ),
    (
        "record of a dropped key kept in memory",
        ended::a_key_put_again_after_its_expired_value_was_dropped_has_the_new_value,
    ),
    ("recovered in place", check::a_value_served_after_a_failed_sync_and_a_restart_is_durable),
    ("request below the floor", requests::requests_below_the_floor_are_forgotten_for_good),
    (
        "request dropped with its record",
        requests::a_clients_newest_request_outlives_its_record_merges_and_restarts_r24,
    ),
    (
        "request noted before it is published",
        requests::a_pending_records_request_counts_once_it_is_published,
    ),
    (
        "request of an overwritten record lost",
        requests::a_clients_newest_request_outlives_its_record_merges_and_restarts_r24,
    ),
    (
        "scan ends at damage",
        check::a_damaged_length_costs_one_record_and_no_merge_deletes_the_others,
    ),
    (
        "scrub ignores damaged data",
        repairs::a_scrub_finds_any_flipped_bit_and_the_file_is_removed_after_the_repair_r82,
    ),
    ("scrub skips hint files", repairs::a_scrub_writes_a_damaged_hint_file_and_manifest_again),
    ("scrub skips the manifest", repairs::a_scrub_writes_a_damaged_hint_file_and_manifest_again),
    ("sync tried again", check::after_a_failed_sync_writes_are_refused_and_no_later_sync_succeeds),
    (
        "tombstone dropped above the commit point",
        copies::a_tombstone_stays_while_it_is_above_the_stored_commit_point,
    ),
    ("tombstone dropped above the floor", check::a_tombstone_stays_until_it_is_below_the_floor),
    (
        "tombstone dropped before older records",
        check::a_deleted_key_stays_deleted_when_its_tombstones_file_is_merged,
    ),
    (
        "tombstone dropped over a pending record",
        copies::a_tombstone_stays_while_an_older_record_of_the_slot_is_pending,
    ),
    ("tombstone told by its value", check::a_value_that_looks_like_a_tombstone_is_a_value),
    ("twenty errors a file", check::forty_damaged_records_cost_no_more_than_themselves),
    ("unreadable is not found", check::an_unreadable_record_is_an_error_and_never_reads_as_missing),
    ("unsynced bytes noted", losses::no_power_loss_raises_an_alarm),
    ("value counted as ended before its end", ended::unexpired_values_trigger_no_merge),
    ("zeros taken for corruption", check::zeros_behind_the_last_record_are_a_torn_tail),
];

#[test]
fn every_planted_defect_is_found_by_its_test() {
    let guarded: Vec<&str> = GUARDS.iter().map(|(name, _)| *name).collect();
    assert_eq!(guarded, MUTANTS, "each defect has its guard, in the same order");
    let missed: Vec<&str> = GUARDS
        .iter()
        .filter(|(name, guard)| {
            let _planted = Planted::new(name);
            catch_unwind(guard).is_ok()
        })
        .map(|(name, _)| *name)
        .collect();
    assert_eq!(missed, [""; 0], "planted, and no test failed");
}
