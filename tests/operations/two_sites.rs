//! Tests two sites in network namespaces. They are set up only from the folders of
//! `kvclient deploy`, with the commands of docs/guide/deploy.md and docs/guide/restore.md.

use harness::{has_command, skip};

use super::deploy::assert_deploys;

/// Runs a function of `two_sites.sh`.
fn assert_passes(function: &str) {
    if !["python3", "sidekiq"].into_iter().all(has_command) {
        return skip("the applications need `python3` and `sidekiq`");
    }
    let script = format!("{}{function}\n", include_str!("../packages/two_sites.sh"));
    assert_deploys(
        &script,
        &["tests/containers/transfers.py", "tests/manual/recipes/sidekiq_jobs.rb"],
    );
}

#[test]
fn the_standby_of_a_killed_site_serves_the_printed_restore_point_with_the_old_passwords() {
    assert_passes("lose_the_site");
}

#[test]
fn a_planned_switch_there_and_back_under_load_loses_no_acknowledged_write_r213() {
    assert_passes("switch_there_and_back");
}

#[test]
fn the_guide_recovers_from_a_flush_a_bad_release_and_a_lost_machine() {
    assert_passes("take_back_mistakes");
}
