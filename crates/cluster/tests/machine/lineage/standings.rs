//! Tests that a restarted server can tell whether its disk holds an unfinished copy or a complete
//! one, and that it reports why it waits (R101).

use std::time::Duration;

use cluster::{
    Change, CopyReport, CopyState, Epoch, Event, FromEcs, Level, Lsn, Mark, RepairMessage, Slot,
    SlotMessage, Standing, Storage as _, Wait,
};
use sim::hosts::disk::{Crash, Disk as _};

use super::{
    catching_up, checked, has_deposed, is_serving, lose_power, restarted_replica, wait_with_ecs,
};
use crate::host::{B, C, Host, ME, held, info, record, slot};
use crate::repairs::{assert_holds_unless_planted, replica};

fn wait_of(host: &Host) -> Option<Wait> {
    host.machine.copy_waits().get(&slot(0)).copied()
}

/// Returns the slot with this server as its only member, and the copy of `B` unchecked.
fn alone(log_end: Lsn) -> Slot {
    let mut listed = checked(held(5, ME, &[], None), Mark::new(B, CopyState::Unchecked));
    listed.marks.copies[0].log_end = log_end;
    listed
}

/// Makes this server the learner of `B` in epoch 3, in the term that began in epoch 1. The learner
/// receives the commit point `completed_at`, if there is one, and the new record 3.1.
fn learn(host: &mut Host, completed_at: Option<Lsn>) {
    host.change(vec![], vec![(slot(0), Slot { term: Epoch(1), ..held(3, B, &[], Some(ME)) })]);
    let link = host.greet(B);
    let open = SlotMessage::Open { commit: Epoch(1).lsn(2), is_learner: true, above: Lsn(0) };
    host.tell(link, 3, open);
    if let Some(commit) = completed_at {
        let floor = Lsn(0);
        let end = SlotMessage::Commit { commit, floor, request_floor: floor, has_reads: false };
        host.tell(link, 3, end);
    }
    host.tell(link, 3, SlotMessage::Prepare { commit: completed_at, record: record(3, 1, "c", 9) });
}

#[test]
fn an_unfinished_image_that_is_no_member_at_its_start_reports_its_holes_r101() {
    assert_holds_unless_planted("an unfinished image that is no member counts as whole", || {
        let mut host = catching_up();
        let mut listed = checked(held(6, B, &[], None), Mark::new(ME, CopyState::Unchecked));
        listed.marks.copies[0].log_end = Epoch(1).lsn(1);
        host.restart_as_image(vec![(slot(0), listed)]);
        wait_with_ecs(&mut host, 1);
        let report = CopyReport::AheadWithHoles;
        host.asked().contains(&Change::Report { slot: slot(0), epoch: Epoch(6), report })
    });
}

#[test]
fn an_image_of_a_first_copy_still_waits_after_a_second_restart_r101() {
    assert_holds_unless_planted("a second restart forgets an unfinished image", || {
        let mut host = Host::new(vec![(slot(0), held(1, B, &[], None))]);
        learn(&mut host, None);
        host.restart_as_image(vec![(slot(0), alone(Lsn(0)))]);
        wait_with_ecs(&mut host, 1);
        lose_power(&mut host);
        wait_with_ecs(&mut host, 30);
        !is_serving(&host) && wait_of(&host) == Some(Wait::WholeCopy)
    });
}

#[test]
fn an_image_of_a_catch_up_with_the_same_primary_waits_for_the_whole_copy_r101() {
    assert_holds_unless_planted("an image of a catch-up counts as whole", || {
        let (mut host, _) = replica(held(1, B, &[ME], None));
        learn(&mut host, None);
        host.restart_as_image(vec![(slot(0), alone(Epoch(1).lsn(2)))]);
        wait_with_ecs(&mut host, 30);
        !is_serving(&host) && wait_of(&host) == Some(Wait::WholeCopy)
    });
}

/// Releases below format level 8 stored nothing that distinguishes a finished copy from an
/// unfinished one.
#[test]
fn a_learners_copy_needs_the_proof_of_its_log_only_in_a_folder_of_level_8_or_later_r101() {
    // The pending record counts as part of the log only if the copy is taken to be finished.
    for (level, log_end, wait) in [
        (Level(7), Epoch(3).lsn(1), None),
        (Level::VERDICTS, Epoch(1).lsn(2), Some(Wait::WholeCopy)),
    ] {
        let (mut host, _) = replica(held(1, B, &[ME], None));
        learn(&mut host, None);
        host.storage.inner.synced(host.storage.appended());
        host.storage.inner.crash(Crash::Kill);
        host.restart_after_upgrade(level, vec![(slot(0), alone(log_end))]);
        wait_with_ecs(&mut host, 30);
        assert_eq!((wait_of(&host), is_serving(&host)), (wait, wait.is_none()), "{level}");
    }
}

#[test]
fn a_learner_that_never_heard_of_its_promotion_serves_after_the_rejoin_timeout_r101() {
    assert_holds_unless_planted("a finished copy looks unfinished", || {
        let (mut host, _) = replica(held(1, B, &[ME], None));
        learn(&mut host, Some(Epoch(1).lsn(2)));
        host.restart_as_image(vec![(slot(0), alone(Epoch(3).lsn(1)))]);
        wait_with_ecs(&mut host, 5);
        let has_waited = !is_serving(&host) && wait_of(&host) == Some(Wait::RejoinGrace);
        wait_with_ecs(&mut host, 6);
        has_waited && is_serving(&host) && wait_of(&host).is_none()
    });
}

#[test]
fn the_pending_records_of_a_server_that_its_folder_lists_as_a_learner_prove_nothing_r100() {
    assert_holds_unless_planted("an image of an unfinished copy taken for whole", || {
        let (mut host, _) = replica(held(1, B, &[ME], None));
        learn(&mut host, Some(Epoch(1).lsn(2)));
        // The learner's connection broke before its promotion, and it was catching up again.
        let last = record(3, 5, "d", 9);
        let link = host.greet(B);
        host.tell(link, 3, SlotMessage::Prepare { commit: None, record: last.clone() });
        host.restart_as_image(vec![(slot(0), Slot { term: Epoch(1), ..held(4, B, &[ME], None) })]);
        host.wait(Duration::from_millis(20));
        let link = host.greet(B);
        host.tell(link, 4, RepairMessage::Committed(last.lsn).into());
        wait_with_ecs(&mut host, 1);
        host.asked().contains(&Change::Resign { slot: slot(0), epoch: Epoch(4) })
    });
}

#[test]
fn the_rejoin_timeout_ends_early_when_the_other_members_are_told_to_leave_r100() {
    let mut host = restarted_replica();
    host.step(Event::FromEcs(FromEcs::RejoinGrace(Duration::from_secs(600))));
    host.change(vec![], vec![(slot(0), Slot { term: Epoch(1), ..held(2, B, &[ME, C], None) })]);
    host.change(vec![(C, info(C, Standing::Leaving, 1))], vec![]);
    wait_with_ecs(&mut host, 5);
    assert!(!has_deposed(&host));
    assert_eq!(wait_of(&host), Some(Wait::RejoinGrace));

    host.change(vec![(B, info(B, Standing::Leaving, 1))], vec![]);
    wait_with_ecs(&mut host, 2);
    assert!(has_deposed(&host));
    assert_eq!(wait_of(&host), None);
}
