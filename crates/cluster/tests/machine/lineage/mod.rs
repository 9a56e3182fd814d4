//! Tests servers that restart on an old disk image, and copies that the map marks as absent, ahead
//! or different. The orders of events are those that simulated clusters rarely reach (R100 to
//! R103).

mod aside;
mod standings;
mod tails;

use std::time::Duration;

use cluster::{
    Action, Change, CopyReport, CopyState, Epoch, Event, FromEcs, LogEnd, Lsn, Mark, Marks, Notice,
    RepairMessage, ServerId, Slot, SlotMessage, State, Storage as _,
};
use hashring::Ring;
use sim::hosts::disk::{Crash, Disk as _};

use crate::host::{B, C, Host, ME, held, record, slot};
use crate::repairs::{assert_holds_unless_planted, empty_listing, replica, restarted, unverified};

/// Returns a slot whose members are `B` and `C`, and which marks this server's copy with `state`.
fn marked(state: CopyState) -> Slot {
    let mark = Mark { log_end: Epoch(1).lsn(1), ..Mark::new(ME, state) };
    Slot { marks: Marks { copies: vec![mark], ..Marks::NONE }, ..held(2, B, &[C], None) }
}

/// Returns the only replica of `B` after a restart, before it has heard from `B`.
fn restarted_replica() -> Host {
    restarted(held(1, B, &[ME], None), |_| {})
}

pub fn wait_with_ecs(host: &mut Host, seconds: u64) {
    for _ in 0..10 * seconds {
        host.settle();
        host.hear_ecs();
        host.wait(Duration::from_millis(100));
    }
}

fn has_deposed(host: &Host) -> bool {
    host.asked().iter().any(|change| matches!(change, Change::Depose { .. }))
}

#[test]
fn a_restarted_replica_deposes_its_last_other_member_only_after_the_rejoin_timeout_r100() {
    assert_holds_unless_planted("a restarted server removes the last other member", || {
        let mut host = restarted_replica();
        host.step(Event::FromEcs(FromEcs::RejoinGrace(Duration::from_secs(20))));
        wait_with_ecs(&mut host, 19);
        let has_waited = !has_deposed(&host);
        wait_with_ecs(&mut host, 2);
        has_waited && has_deposed(&host)
    });
}

#[test]
fn a_restarted_replica_that_its_primary_has_accepted_takes_over_at_once_p8() {
    let mut host = restarted_replica();
    let link = host.greet(B);
    let commit = Epoch(1).lsn(2);
    let floor = Lsn(0);
    host.tell(
        link,
        1,
        SlotMessage::Commit { commit, floor, request_floor: floor, has_reads: true },
    );
    wait_with_ecs(&mut host, 2);
    assert!(has_deposed(&host));
}

/// Returns whether this server keeps a copy with this mark, although the ring does not assign the
/// slot to it.
fn keeps_surplus_copy(state: CopyState) -> bool {
    let (mut host, _) = replica(held(1, B, &[ME, C], None));
    let ring = Ring::from_tokens(4, [(slot(1), B), (slot(3), C)]).unwrap();
    host.change_ring(ring, vec![(slot(0), marked(state))]);
    wait_with_ecs(&mut host, 3);
    host.storage.newest(slot(0), b"a").is_some()
}

#[test]
fn a_marked_copy_is_kept_although_the_ring_does_not_assign_it_r101() {
    let defect = "a marked copy dropped as surplus";
    assert_holds_unless_planted(defect, || keeps_surplus_copy(CopyState::Ahead));
    assert_holds_unless_planted(defect, || keeps_surplus_copy(CopyState::Absent));
}

/// Returns whether `B` must start from scratch as a learner, after a history was replaced in
/// epoch 3.
fn starts_from_scratch(copies: Vec<Mark>, state: State) -> bool {
    let (mut host, _) = replica(held(1, B, &[ME], None));
    let marks = Marks { copies, replaced_in: Epoch(3), ..Marks::NONE };
    let listed = Slot { term: Epoch(3), marks, ..held(4, ME, &[], Some(B)) };
    host.change(vec![], vec![(slot(0), listed)]);
    host.wait(Duration::from_millis(50));
    host.tell(host.out(B), 4, SlotMessage::State(State { is_last: true, ..state }));
    // Before a copy with records is dropped, the primary reads all of its own copy (R80).
    let reads_own_copy = |it: &Action| matches!(it, Action::ReadPage(page) if page.peer == ME);
    host.actions.iter().any(reads_own_copy) || host.sent().contains(&SlotMessage::Fresh)
}

#[test]
fn a_learner_whose_history_was_replaced_starts_from_scratch_r101() {
    assert_holds_unless_planted("a copy of another history continued", || {
        // `B` has served from an empty disk image in epoch 2.
        starts_from_scratch(
            vec![],
            State { commit: Epoch(2).lsn(0), is_empty: true, ..State::default() },
        )
    });
}

#[test]
fn a_copy_made_from_the_replaced_history_starts_from_scratch_r101() {
    let unfinished = State { commit: Lsn(0), is_empty: false, ..State::default() };
    assert!(starts_from_scratch(vec![], unfinished));
    let mark = Mark { checked_in: Epoch(3), ..Mark::new(B, CopyState::Absent) };
    let finished = State { commit: Epoch(2).lsn(0), is_empty: false, ..State::default() };
    assert!(starts_from_scratch(vec![mark], finished));
}

#[test]
fn a_wrong_copy_stays_until_its_files_are_set_aside_r103() {
    let (mut host, _) = replica(held(1, B, &[ME, C], None));
    host.change(vec![], vec![(slot(0), marked(CopyState::Wrong))]);
    let request_count =
        |host: &Host| host.actions.iter().filter(|it| **it == Action::SetAside).count();
    host.step(Event::SetAside(false));
    wait_with_ecs(&mut host, 6);
    assert_eq!(request_count(&host), 2, "it tries again after a failure");
    assert!(!host.storage.is_empty(slot(0)) && host.asked().is_empty());
    host.step(Event::SetAside(true));
    host.wait(Duration::from_millis(20));
    assert!(host.storage.is_empty(slot(0)));
    assert!(matches!(host.asked()[..], [Change::Report { .. }]));
}

/// Returns a former replica whose commit point is the lsn 1.2, and which has since copied the
/// record 1.4 from `B` as a learner.
pub fn catching_up() -> Host {
    let (mut host, _) = replica(held(1, B, &[ME], None));
    host.change(vec![], vec![(slot(0), Slot { term: Epoch(2), ..held(2, B, &[], Some(ME)) })]);
    let link = host.greet(B);
    let open = SlotMessage::Open { commit: Epoch(2).lsn(0), is_learner: true, above: Lsn(0) };
    host.tell(link, 2, open);
    let records = vec![record(1, 4, "c", 9)];
    host.tell(link, 2, SlotMessage::Chunk { records, upto: Epoch(1).lsn(4) });
    host.wait(Duration::from_millis(20));
    assert!(host.storage.newest(slot(0), b"c").is_some());
    host
}

/// Returns `listed` with a new term that begins in its epoch. The slot gets `mark`, with a check of
/// the marked copy that was requested in that epoch.
fn checked(listed: Slot, mark: Mark) -> Slot {
    let log_end = Epoch(1).lsn(2);
    let mark = Mark { checked_in: listed.epoch, log_end, log_term: listed.epoch, ..mark };
    Slot { term: listed.epoch, marks: Marks { copies: vec![mark], ..Marks::NONE }, ..listed }
}

fn is_serving(host: &Host) -> bool {
    host.machine.slot_status(host.now, slot(0)).can_write
}

#[test]
fn a_learner_forces_a_sync_of_the_commit_point_that_finishes_its_copy_r20() {
    assert_holds_unless_planted("a finished copy acknowledged before its sync", || {
        let mut host = catching_up();
        let link = host.greet(B);
        let (commit, floor) = (Epoch(2).lsn(0), Lsn(0));
        let end = SlotMessage::Commit { commit, floor, request_floor: floor, has_reads: false };
        host.tell(link, 2, end);
        host.actions.contains(&Action::ForceSync(host.storage.appended()))
    });
}

#[test]
fn an_image_of_a_server_that_was_catching_up_waits_for_the_good_copy_and_gives_way_r101() {
    assert_holds_unless_planted("an unfinished image serves", || {
        let mut host = catching_up();
        let alone = checked(held(5, ME, &[], None), Mark::new(B, CopyState::Unchecked));
        host.restart_as_image(vec![(slot(0), alone.clone())]);
        wait_with_ecs(&mut host, 30);
        let has_waited = !is_serving(&host);
        let mut disputed = Slot { epoch: Epoch(6), ..alone };
        disputed.marks.copies[0].state = CopyState::Ahead;
        host.change(vec![], vec![(slot(0), disputed)]);
        wait_with_ecs(&mut host, 1);
        has_waited && host.asked().iter().any(|change| matches!(change, Change::GiveWay { .. }))
    });
}

#[test]
fn an_unfinished_image_logs_its_wait_even_if_the_rejoin_timeout_is_short_r101() {
    let mut host = catching_up();
    let alone = checked(held(5, ME, &[], None), Mark::new(B, CopyState::Unchecked));
    host.restart_as_image(vec![(slot(0), alone)]);
    host.step(Event::FromEcs(FromEcs::RejoinGrace(Duration::from_millis(100))));
    wait_with_ecs(&mut host, 5);
    assert!(host.actions.contains(&Action::Notice(Notice::Unfinished(1))));
}

/// Returns a primary that has started on an image of an unfinished copy, and has received the
/// report of its replica `B`.
fn unfinished_primary() -> Host {
    let mut host = catching_up();
    host.restart_as_image(vec![(slot(0), Slot { term: Epoch(5), ..held(5, ME, &[B], None) })]);
    host.wait(Duration::from_millis(20));
    host.connect_all();
    let link = host.out(B);
    host.echo(link);
    let state = State { commit: Epoch(1).lsn(1), is_last: true, ..State::default() };
    host.tell(link, 5, SlotMessage::State(state));
    host.wait(Duration::from_millis(20));
    host
}

#[test]
fn an_unfinished_image_resigns_as_the_primary_when_a_replica_reports_r100() {
    assert_holds_unless_planted("an unfinished image is reconciled", || {
        unfinished_primary().asked().contains(&Change::Resign { slot: slot(0), epoch: Epoch(5) })
    });
}

#[test]
fn an_unfinished_image_that_has_resigned_reports_its_holes_r101() {
    assert_holds_unless_planted("a resigned unfinished image counts as whole", || {
        let mut host = unfinished_primary();
        let mut listed = checked(held(6, B, &[], None), Mark::new(ME, CopyState::Unchecked));
        listed.marks.copies[0].log_end = Epoch(1).lsn(1);
        host.change(vec![], vec![(slot(0), listed)]);
        wait_with_ecs(&mut host, 1);
        let report = CopyReport::AheadWithHoles;
        host.asked().contains(&Change::Report { slot: slot(0), epoch: Epoch(6), report })
    });
}

#[test]
fn a_marked_copy_that_has_copied_records_beyond_the_primary_s_log_is_ahead_r101() {
    let mut host = catching_up();
    let mark = Mark { learned_in: Epoch(2), ..Mark::new(ME, CopyState::Unchecked) };
    host.change(vec![], vec![(slot(0), checked(held(5, C, &[], None), mark))]);
    wait_with_ecs(&mut host, 1);
    let report = CopyReport::AheadWithHoles;
    assert!(host.asked().contains(&Change::Report { slot: slot(0), epoch: Epoch(5), report }));
}

#[test]
fn a_learner_drops_what_it_has_copied_beyond_a_restarted_primary_s_log_r101() {
    assert_holds_unless_planted("copied records of a lost history kept", || {
        let mut host = catching_up();
        let listed = checked(held(5, C, &[], Some(ME)), Mark::new(B, CopyState::Unchecked));
        host.change(vec![], vec![(slot(0), listed)]);
        let link = host.greet(C);
        let open = SlotMessage::Open { commit: Epoch(5).lsn(0), is_learner: true, above: Lsn(0) };
        host.tell(link, 5, open.clone());
        assert!(host.storage.newest(slot(0), b"c").is_some(), "it is set aside first");
        host.step(Event::SetAside(true));
        host.tell(link, 5, open);
        host.storage.newest(slot(0), b"c").is_none()
    });
}

#[test]
fn an_unfinished_image_resigns_when_its_primary_asks_for_its_records_r100() {
    assert_holds_unless_planted("an unfinished image is reconciled", || {
        let mut host = catching_up();
        let listed = Slot { term: Epoch(5), ..held(5, C, &[ME], None) };
        host.restart_as_image(vec![(slot(0), listed)]);
        host.wait(Duration::from_millis(20));
        let link = host.greet(C);
        let open = SlotMessage::Open { commit: Epoch(1).lsn(1), is_learner: false, above: Lsn(0) };
        host.tell(link, 5, open);
        wait_with_ecs(&mut host, 1);
        host.asked().contains(&Change::Resign { slot: slot(0), epoch: Epoch(5) })
            && !host.sent().iter().any(|it| matches!(it, SlotMessage::State(_)))
    });
}

fn has_given_way(host: &Host) -> bool {
    host.asked().iter().any(|change| matches!(change, Change::GiveWay { .. }))
}

/// Returns the mark of a complete copy with committed records beyond the record 1.`counter`.
fn ahead_of(server: ServerId, counter: u64) -> Mark {
    let log_end = Epoch(1).lsn(counter);
    Mark { checked_in: Epoch(2), log_end, ..Mark::new(server, CopyState::Ahead) }
}

/// Returns a slot of which this server has been the primary since epoch 2.
fn led(epoch: u32, replicas: &[ServerId], copies: Vec<Mark>) -> Slot {
    let marks = Marks { copies, ..Marks::NONE };
    Slot { term: Epoch(2), marks, ..held(epoch, ME, replicas, None) }
}

#[test]
fn a_primary_gives_way_only_if_every_copy_that_is_ahead_has_all_its_writes_r101() {
    assert_holds_unless_planted("the latest point counts", || {
        // The primary has the records 1.1 and 1.2, which `C` lacks.
        let gives_way = |copies: Vec<Mark>| {
            let (mut host, _) = replica(held(1, B, &[ME], None));
            host.change(vec![], vec![(slot(0), led(3, &[], copies))]);
            wait_with_ecs(&mut host, 1);
            has_given_way(&host)
        };
        gives_way(vec![ahead_of(B, 2)]) && !gives_way(vec![ahead_of(B, 2), ahead_of(C, 0)])
    });
}

#[test]
fn a_primary_gives_way_only_after_its_replicas_have_stopped_reading_r101() {
    assert_holds_unless_planted("a primary gives way while its replicas read", || {
        let (mut host, _) = replica(held(1, B, &[ME], None));
        let commit = Epoch(1).lsn(2);
        let report = SlotMessage::State(State { commit, is_last: true, ..State::default() });
        for (epoch, copies) in [(2, vec![]), (3, vec![ahead_of(C, 2)])] {
            host.change(vec![], vec![(slot(0), led(epoch, &[B], copies))]);
            host.wait(Duration::from_millis(20));
            host.connect_all();
            host.echo(host.out(B));
            host.tell(host.out(B), epoch, report.clone());
            host.wait(Duration::from_millis(20));
        }
        let link = host.out(B);
        let has_waited = !has_given_way(&host) && host.sent().contains(&SlotMessage::StopReads);
        host.tell(link, 3, SlotMessage::ReadsStopped);
        host.wait(Duration::from_millis(20));
        has_waited && has_given_way(&host)
    });
}

fn lose_power(host: &mut Host) {
    let position = host.storage.appended();
    host.storage.inner.synced(position);
    host.storage.inner.crash(Crash::Power);
    host.restart();
}

#[test]
fn an_unverified_old_image_still_knows_after_a_restart_that_its_log_has_gaps_r100() {
    assert_holds_unless_planted("an unverified copy takes committed records for a log", || {
        let mut host = unverified(held(1, B, &[ME, C], None));
        let link = host.greet(B);
        let committed = Epoch(1).lsn(9);
        host.tell(link, 1, RepairMessage::Committed(committed).into());
        host.tell(link, 1, SlotMessage::Prepare { commit: None, record: record(1, 9, "c", 9) });
        lose_power(&mut host);
        host.storage.commit_point(slot(0)) == committed && host.storage.pending(slot(0)).is_empty()
    });
}

#[test]
fn a_slot_s_first_record_is_never_stored_without_a_commit_point_r100() {
    assert_holds_unless_planted("a first record without a commit point", || {
        let mut host = Host::new(vec![(slot(0), held(1, B, &[ME], None))]);
        let link = host.greet(B);
        let commit = Epoch(1).lsn(0);
        let floor = Lsn(0);
        let begin = SlotMessage::Commit { commit, floor, request_floor: floor, has_reads: true };
        host.tell(link, 1, begin);
        host.tell(link, 1, SlotMessage::Prepare { commit: None, record: record(1, 1, "a", 9) });
        // A crash may or may not undo a commit point that was set but not synced, so try 20
        // outcomes. Setting the commit point again only advances the simulated disk's random
        // numbers.
        (0..20).all(|draw_count| {
            let mut disk = host.storage.inner.clone();
            (0..draw_count).for_each(|_| disk.set_commit_point(slot(0), commit));
            disk.synced(disk.appended());
            disk.crash(Crash::Power);
            disk.commit_point(slot(0)) == commit
        })
    });
}

#[test]
fn a_copy_sets_aside_and_logs_the_pending_records_that_its_primary_lacks_r180() {
    for has_leftover in [false, true] {
        let (mut host, link) = replica(held(1, B, &[ME], None));
        if has_leftover {
            let record = record(1, 3, "c", 9);
            host.tell(link, 1, SlotMessage::Prepare { commit: None, record });
        }
        let listed = checked(held(5, C, &[], None), Mark::new(ME, CopyState::Unchecked));
        host.change(vec![], vec![(slot(0), listed)]);
        assert_eq!(host.actions.contains(&Action::SetAside), has_leftover);
        host.step(Event::SetAside(true));
        wait_with_ecs(&mut host, 1);
        assert_eq!(host.actions.contains(&Action::Notice(Notice::Leftovers(1))), has_leftover);
    }
}

#[test]
fn pending_records_beyond_the_log_of_a_copy_that_has_taken_over_are_ahead_r101() {
    assert_holds_unless_planted("a successor's log makes pending records leftovers", || {
        let (mut host, link) = replica(held(1, B, &[ME], None));
        host.tell(link, 1, SlotMessage::Prepare { commit: None, record: record(1, 3, "c", 9) });
        let mut listed = checked(held(5, C, &[], None), Mark::new(ME, CopyState::Unchecked));
        listed.marks.replaced_in = Epoch(5);
        host.change(vec![], vec![(slot(0), listed)]);
        wait_with_ecs(&mut host, 1);
        let report = CopyReport::Ahead;
        host.asked().contains(&Change::Report { slot: slot(0), epoch: Epoch(5), report })
    });
}

#[test]
fn if_all_members_lost_their_log_ends_absent_copies_are_checked_below_the_last_record_r101() {
    fn asks_below_last_record() -> bool {
        let mut host = unverified(held(1, B, &[ME], None));
        host.storage.inner.has_damaged_end = true;
        let listed = checked(held(2, ME, &[B], None), Mark::new(C, CopyState::Absent));
        host.change(vec![], vec![(slot(0), listed)]);
        let link = host.greet(B);
        let state = State { commit: Epoch(1).lsn(2), is_last: true, ..State::default() };
        host.tell(host.out(B), 2, SlotMessage::State(state));
        for _ in 0..2 {
            host.echo(link);
            host.wait(Duration::from_millis(100));
            host.tell(link, 2, empty_listing(Epoch(2).lsn(0), true));
        }
        host.wait(Duration::from_millis(20));
        let last = host.storage.highest_published(slot(0));
        let log_end = LogEnd { lsn: Lsn(last.0 - 1), is_unproven: true };
        host.asked().contains(&Change::AskForChecks { slot: slot(0), epoch: Epoch(2), log_end })
    }
    assert_holds_unless_planted(
        "the last record of cut copies proves their log",
        asks_below_last_record,
    );
    assert_holds_unless_planted(
        "a copy behind cut copies counts as behind",
        asks_below_last_record,
    );
}

#[test]
fn pending_records_up_to_the_tombstone_floor_are_named_as_committed_r100() {
    assert_holds_unless_planted("a floor above the commit point proves nothing", || {
        let (mut host, link) = replica(held(1, B, &[ME], None));
        let last = record(1, 3, "c", 9);
        host.tell(link, 1, SlotMessage::Prepare { commit: None, record: last.clone() });
        // A crash has undone the commit point, but kept the tombstone floor.
        host.storage.raise_tombstone_floors(&[(slot(0), last.lsn)]);
        let open = SlotMessage::Open { commit: Epoch(1).lsn(2), is_learner: false, above: Lsn(0) };
        host.tell(link, 1, open);
        host.sent().contains(&RepairMessage::Committed(last.lsn).into())
    });
}

#[test]
fn a_primary_begins_no_term_while_its_request_to_give_way_is_open_r101() {
    assert_holds_unless_planted("a term begun while giving way", || {
        let mut host = restarted_replica();
        host.change(vec![], vec![(slot(0), led(3, &[], vec![ahead_of(B, 2)]))]);
        // The ECS does not answer for longer than the rejoin timeout.
        for _ in 0..130 {
            host.hear_ecs();
            host.wait(Duration::from_millis(100));
        }
        has_given_way(&host) && host.storage.commit_point(slot(0)) < Epoch(2).lsn(0)
    });
}

#[test]
fn a_restarted_primary_gives_way_only_when_its_members_have_reported_r101() {
    assert_holds_unless_planted(
        "a restarted primary gives way before it has met its members",
        || {
            let mut host = restarted_replica();
            host.change(vec![], vec![(slot(0), led(3, &[B], vec![ahead_of(C, 2)]))]);
            host.wait(Duration::from_millis(20));
            host.connect_all();
            let has_waited = !has_given_way(&host);
            let state = State { commit: Epoch(1).lsn(2), is_last: true, ..State::default() };
            host.tell(host.out(B), 3, SlotMessage::State(state));
            host.wait(Duration::from_millis(50));
            has_waited && has_given_way(&host)
        },
    );
}

#[test]
fn a_primary_that_has_dropped_tombstones_reports_its_last_record_as_committed_r100() {
    assert_holds_unless_planted("a member's last pending record proves its log", || {
        let (mut host, _) = replica(held(1, B, &[ME], None));
        let last = record(1, 2, "b", 9);
        let committed = RepairMessage::Committed(last.lsn).into();
        host.storage.raise_tombstone_floors(&[(slot(0), last.lsn)]);
        host.change(vec![], vec![(slot(0), led(2, &[B], vec![]))]);
        host.wait(Duration::from_millis(20));
        host.connect_all();
        host.echo(host.out(B));
        let report = State { records: vec![last], is_last: true, ..State::default() };
        host.tell(host.out(B), 2, SlotMessage::State(report));
        host.wait(Duration::from_millis(20));
        host.sent().contains(&committed)
    });
}
