//! Tests the marks that the map keeps on a slot's copies, which record that a copy is absent, is
//! ahead of the primary's, or differs from it (R101 to R103).
//!
//! Some scenarios are paired with a planted defect. Such a scenario returns whether the rule held,
//! so it must return `false` with the defect.

use cluster::coordinator::{Answer, Command};
use cluster::{Change, CopyReport, CopyState, Epoch, LogEnd, Lsn, Planted, ServerId, Slot};

use crate::play::{Play, id, ms, slot, small};

fn assert_holds_unless_planted(defect: &'static str, scenario: fn() -> bool) {
    assert!(scenario(), "without a defect");
    let _planted = Planted::new(defect);
    assert!(!scenario(), "with {defect:?}");
}

/// Returns a cluster of three servers, and the members of slot 0 with the primary first.
fn cluster() -> (Play, [ServerId; 3]) {
    let mut play = Play::new(small());
    (1..=3).for_each(|name| play.start(id(name)));
    play.settle();
    let members: Vec<ServerId> = first(&play).members().collect();
    (play, members.try_into().unwrap())
}

fn first(play: &Play) -> &Slot {
    play.map().slot(slot(0))
}

fn state_of(play: &Play, server: ServerId) -> Option<CopyState> {
    first(play).marks.state_of(server)
}

fn report(play: &mut Play, server: ServerId, report: CopyReport) {
    let epoch = first(play).epoch;
    play.ask(server, vec![Change::Report { slot: slot(0), epoch, report }]);
}

fn give_way(play: &mut Play, primary: ServerId) {
    let epoch = first(play).epoch;
    play.ask(primary, vec![Change::GiveWay { slot: slot(0), epoch }]);
}

fn ask_for_checks(play: &mut Play, primary: ServerId) {
    let epoch = first(play).epoch;
    let log_end = LogEnd { lsn: Lsn::new(1, 5), is_unproven: false };
    play.ask(primary, vec![Change::AskForChecks { slot: slot(0), epoch, log_end }]);
}

/// Disconnects a replica, and makes the primary of slot 0 remove it.
fn lose(play: &mut Play, member: ServerId) {
    play.cut(member);
    let Slot { epoch, primary, .. } = *first(play);
    play.ask(primary.unwrap().0, vec![Change::Remove { slot: slot(0), epoch, member }]);
}

/// Returns a cluster in which the primary of slot 0 has restarted without its replicas.
fn restarted_alone() -> (Play, [ServerId; 3]) {
    let (mut play, [a, b, c]) = cluster();
    lose(&mut play, b);
    lose(&mut play, c);
    play.start(a);
    ask_for_checks(&mut play, a);
    (play, [a, b, c])
}

#[test]
fn a_removed_member_is_marked_until_the_slot_has_all_its_copies_again_r101() {
    let (mut play, [_, b, _]) = cluster();
    assert!(play.map().slots().all(|(_, slot)| slot.marks.copies.is_empty()));
    lose(&mut play, b);
    assert_eq!(state_of(&play, b), Some(CopyState::Absent));
    play.start(b);
    play.settle();
    assert!(play.map().slots().all(|(_, slot)| slot.marks.copies.is_empty()));
}

#[test]
fn a_leaving_servers_copy_stays_marked_until_the_primary_asks_to_forget_it_r101() {
    let (mut play, [a, b, c]) = cluster();
    play.command(Command::Leave(c));
    play.cut(c);
    let epoch = first(&play).epoch;
    play.ask(a, vec![Change::Exclude { slot: slot(0), epoch, member: c }]);
    assert_eq!(state_of(&play, c), Some(CopyState::Absent));
    let forget = Change::ForgetCopies { slot: slot(0), epoch: first(&play).epoch };
    play.ask(b, vec![forget]);
    assert_eq!(state_of(&play, c), Some(CopyState::Absent), "a replica may not ask for that");
    play.ask(a, vec![forget]);
    assert_eq!(state_of(&play, c), None);
}

#[test]
fn an_unchecked_copy_becomes_a_learner_only_after_it_has_reported_r101() {
    assert_holds_unless_planted("an unchecked copy learns", || {
        let (mut play, [_, b, _]) = restarted_alone();
        play.start(b);
        play.wait(ms(200));
        let has_waited = first(&play).learner.is_none();
        report(&mut play, b, CopyReport::Behind);
        has_waited && first(&play).learner_id() == Some(b)
    });
}

#[test]
fn a_copy_that_is_ahead_takes_over_and_the_third_copy_is_checked_again_r101() {
    let (mut play, [a, b, c]) = restarted_alone();
    play.start(b);
    report(&mut play, b, CopyReport::Ahead);
    assert_eq!(play.machine.status(play.now, 0).differences.len(), 1);
    give_way(&mut play, a);
    assert_eq!(first(&play).members().collect::<Vec<_>>(), [b]);
    assert_eq!(state_of(&play, c), Some(CopyState::Absent));
    assert_eq!(play.machine.status(play.now, 0).differences, []);
}

#[test]
fn a_primary_that_gave_way_is_checked_too_and_never_takes_the_slot_back_unasked_r101() {
    assert_holds_unless_planted("a primary that gave way not checked", || {
        let (mut play, [a, b, _]) = restarted_alone();
        play.start(b);
        report(&mut play, b, CopyReport::Ahead);
        give_way(&mut play, a);
        ask_for_checks(&mut play, b);
        let is_checked = state_of(&play, a) == Some(CopyState::Unchecked);
        report(&mut play, a, CopyReport::Ahead);
        give_way(&mut play, b);
        is_checked && first(&play).primary_id() == Some(b)
    });
}

/// Returns a cluster whose primary has restarted twice, and has lost a replica before each restart.
/// The second server is ahead of the primary's log as of the first restart, and is away. The third
/// is ahead of the log as of the second restart.
fn ahead_of_two_points() -> (Play, [ServerId; 3]) {
    let (mut play, [a, b, c]) = cluster();
    lose(&mut play, b);
    play.start(a);
    ask_for_checks(&mut play, a);
    lose(&mut play, c);
    play.start(a);
    let log_end = LogEnd { lsn: Lsn::new(9, 1), is_unproven: false };
    play.ask(a, vec![Change::AskForChecks { slot: slot(0), epoch: first(&play).epoch, log_end }]);
    for server in [b, c] {
        play.start(server);
        report(&mut play, server, CopyReport::Ahead);
    }
    play.cut(b);
    play.wait(ms(5000));
    (play, [a, b, c])
}

#[test]
fn a_copy_of_the_old_history_does_not_take_over_while_the_better_one_is_away_r101() {
    assert_holds_unless_planted("a copy that has parted later takes over", || {
        let (mut play, [a, _, _]) = ahead_of_two_points();
        give_way(&mut play, a);
        first(&play).primary_id() == Some(a)
    });
}

#[test]
fn a_copy_that_is_ahead_of_an_earlier_point_stays_ahead_of_the_successor_r101() {
    assert_holds_unless_planted("an earlier point forgotten", || {
        let (mut play, [a, b, c]) = ahead_of_two_points();
        play.command(Command::Discard(a));
        give_way(&mut play, a);
        assert_eq!(first(&play).primary_id(), Some(c));
        state_of(&play, b) == Some(CopyState::Ahead)
    });
}

#[test]
fn a_former_member_of_the_replaced_history_cannot_bring_it_back_r101() {
    let (mut play, [a, b, c]) = cluster();
    lose(&mut play, b);
    play.start(a);
    ask_for_checks(&mut play, a);
    // `a` and `c` take a write, and `a` restarts without `c`.
    lose(&mut play, c);
    play.start(a);
    let (epoch, log_end) = (first(&play).epoch, Lsn::new(9, 1));
    play.ask(
        a,
        vec![Change::AskForChecks {
            slot: slot(0),
            epoch,
            log_end: LogEnd { lsn: log_end, is_unproven: false },
        }],
    );
    assert_eq!(state_of(&play, c), Some(CopyState::Unchecked));
    play.start(b);
    report(&mut play, b, CopyReport::Ahead);
    play.command(Command::Discard(a));
    give_way(&mut play, a);
    assert_eq!((first(&play).primary_id(), state_of(&play, c)), (Some(b), None));
}

#[test]
fn a_former_learners_copy_does_not_take_over_automatically_r101() {
    assert_holds_unless_planted("a copy with holes takes over", || {
        let (mut play, [a, b, _]) = cluster();
        lose(&mut play, b);
        play.start(b);
        assert_eq!(first(&play).learner_id(), Some(b));
        play.start(a);
        ask_for_checks(&mut play, a);
        report(&mut play, b, CopyReport::Ahead);
        give_way(&mut play, a);
        first(&play).primary_id() == Some(a)
    });
}

#[test]
fn a_difference_outlasts_a_failover_and_a_restart_of_the_ecs_r102() {
    assert_holds_unless_planted("a failover ends a dispute", || {
        let (mut play, [a, b, c]) = cluster();
        report(&mut play, b, CopyReport::Differs);
        play.cut(a);
        let epoch = first(&play).epoch;
        play.ask(b, vec![Change::Depose { slot: slot(0), epoch }]);
        let status = play.restored(play.map().version()).status(play.now, 0);
        let mut pairs: Vec<_> =
            status.differences.iter().map(|it| (it.server, it.primary)).collect();
        pairs.sort_by_key(|(server, _)| *server != a);
        pairs == [(a, b), (c, b)]
    });
}

#[test]
fn a_disputed_slot_gets_no_new_copy_until_its_copies_are_equal_r102() {
    assert_holds_unless_planted("a disputed slot gets new copies", || {
        let (mut play, [_, b, c]) = cluster();
        report(&mut play, b, CopyReport::Differs);
        play.start(id(4));
        play.command(Command::Leave(c));
        play.wait(ms(300));
        let has_waited = first(&play).learner.is_none();
        report(&mut play, b, CopyReport::Equal);
        play.settle();
        has_waited && first(&play).is_member(id(4))
    });
}

#[test]
fn discard_names_one_side_of_a_dispute_and_needs_a_primary_that_runs_r103() {
    let (mut play, [a, b, c]) = cluster();
    assert_eq!(play.command(Command::Discard(a)), Answer::Already);
    assert_eq!(play.command(Command::Discard(id(9))), Answer::NoServer);
    report(&mut play, b, CopyReport::Differs);
    assert_eq!(play.command(Command::Discard(c)), Answer::Already);
    play.cut(a);
    assert_eq!(play.command(Command::Discard(a)), Answer::NotNow);
    play.register(a);
    assert_eq!(play.command(Command::Discard(a)), Answer::Done);
    give_way(&mut play, a);
    assert_eq!(first(&play).members().collect::<Vec<_>>(), [b], "`c` agreed with `a`");
    play.settle();
    assert!(first(&play).is_member(c) && !first(&play).is_holder(a));
    report(&mut play, a, CopyReport::Dropped);
    play.settle();
    assert!(play.map().is_ideal(slot(0)) && first(&play).marks.copies.is_empty());
}

#[test]
fn a_member_that_leaves_while_a_copy_is_ahead_does_not_bring_its_history_back_r101() {
    assert_holds_unless_planted("a member of a disputed slot stays whole", || {
        let (mut play, [a, b, c]) = cluster();
        lose(&mut play, b);
        play.start(a);
        ask_for_checks(&mut play, a);
        play.start(b);
        report(&mut play, b, CopyReport::Ahead);

        // Suppose that the primary's disk has been restored from an old image by now, so that only
        // `c` has the slot's new writes.
        lose(&mut play, c);
        ask_for_checks(&mut play, a);
        give_way(&mut play, a);
        assert_eq!(first(&play).primary_id(), Some(b));

        ask_for_checks(&mut play, b);
        play.start(c);
        report(&mut play, c, CopyReport::Ahead);
        give_way(&mut play, b);
        first(&play).primary_id() == Some(b) && state_of(&play, c) == Some(CopyState::Ahead)
    });
}

#[test]
fn a_copy_that_was_ahead_before_a_restart_takes_over_only_if_it_still_is_r101() {
    fn takes_over(second_report: Option<CopyReport>) -> bool {
        let (mut play, [a, b, _]) = restarted_alone();
        play.start(b);
        report(&mut play, b, CopyReport::Ahead);
        play.start(b);
        if let Some(second_report) = second_report {
            report(&mut play, b, second_report);
        }
        assert_eq!(state_of(&play, b), Some(CopyState::Ahead), "the dispute lasts");
        give_way(&mut play, a);
        first(&play).primary_id() == Some(b)
    }
    assert!(takes_over(Some(CopyReport::Ahead)));
    assert_holds_unless_planted("a copy is still ahead after a restart", || {
        !takes_over(None) && !takes_over(Some(CopyReport::Behind))
    });
}

#[test]
fn a_copy_that_was_ahead_of_a_replaced_history_does_not_bring_it_back_r101() {
    assert_holds_unless_planted("a copy that was ahead of the replaced history takes over", || {
        let (mut play, [a, b, c]) = cluster();
        lose(&mut play, b);
        play.start(a);
        ask_for_checks(&mut play, a);

        // The old history continues with `c`, and its primary is restored from an older image once
        // more.
        lose(&mut play, c);
        play.start(a);
        let (epoch, log_end) =
            (first(&play).epoch, LogEnd { lsn: Lsn::new(2, 5), is_unproven: false });
        play.ask(a, vec![Change::AskForChecks { slot: slot(0), epoch, log_end }]);
        for server in [c, b] {
            play.start(server);
            report(&mut play, server, CopyReport::Ahead);
        }
        give_way(&mut play, a);
        assert_eq!(first(&play).primary_id(), Some(b));

        ask_for_checks(&mut play, b);
        report(&mut play, c, CopyReport::Ahead);
        give_way(&mut play, b);
        first(&play).primary_id() == Some(b)
    });
}

#[test]
fn a_copy_that_was_named_as_a_learner_is_checked_again_when_another_is_ahead_r101() {
    assert_holds_unless_planted("a former learner is not checked again", || {
        let (mut play, [_, b, c]) = restarted_alone();
        play.start(b);
        report(&mut play, b, CopyReport::Behind);
        play.wait(ms(200));
        assert_eq!(first(&play).learner.map(|life| life.0), Some(b));
        play.start(c);
        report(&mut play, c, CopyReport::Ahead);
        state_of(&play, b) == Some(CopyState::Unchecked)
    });
}

#[test]
fn a_copy_that_has_reported_holes_keeps_them_when_it_is_checked_again_r101() {
    assert_holds_unless_planted("a new check forgets a copy's holes", || {
        let (mut play, [a, b, _]) = restarted_alone();
        play.start(b);
        // The report comes in the first epoch of the primary's new term.
        play.start(a);
        report(&mut play, b, CopyReport::AheadWithHoles);
        ask_for_checks(&mut play, a);
        give_way(&mut play, a);
        first(&play).primary_id() == Some(a)
    });
}

/// Returns a cluster whose restarted primary is the slot's only member, and whose second server
/// offers a tail: pending records beyond the end of the primary's log.
fn offered_tail() -> (Play, [ServerId; 3]) {
    let (mut play, [a, b, c]) = restarted_alone();
    play.start(b);
    report(&mut play, b, CopyReport::Tail(Epoch(1)));
    play.wait(ms(200));
    assert_eq!(first(&play).learner, None, "the copy stays as it is");
    assert_eq!(play.machine.status(play.now, 0).differences, [], "a tail is no dispute");
    (play, [a, b, c])
}

#[test]
fn a_copy_that_offers_its_tail_takes_over_and_the_other_copies_are_checked_r181() {
    let (mut play, [a, b, c]) = offered_tail();
    give_way(&mut play, a);
    assert_eq!(first(&play).members().collect::<Vec<_>>(), [b]);
    assert!(first(&play).marks.was_replaced_by_tail);
    ask_for_checks(&mut play, b);
    assert_eq!([a, c].map(|it| state_of(&play, it)), [Some(CopyState::Unchecked); 2]);
}

#[test]
fn a_copy_whose_tail_the_primary_declines_catches_up_r181() {
    let (mut play, [a, b, _]) = offered_tail();
    report(&mut play, b, CopyReport::DeclinesTails);
    assert_eq!(first(&play).learner, None, "only the primary declines");
    report(&mut play, a, CopyReport::DeclinesTails);
    assert_eq!(first(&play).learner_id(), Some(b));
}

#[test]
fn a_copy_with_a_tail_does_not_take_over_after_its_server_has_disconnected_or_restarted_r181() {
    let (mut play, [a, b, _]) = offered_tail();
    play.start(b);
    give_way(&mut play, a);
    assert_eq!(first(&play).primary_id(), Some(a));
    assert_eq!(state_of(&play, b), Some(CopyState::Unchecked));

    let (mut play, [a, b, _]) = offered_tail();
    play.cut(b);
    give_way(&mut play, a);
    assert_eq!(first(&play).primary_id(), Some(a));
    assert_eq!(state_of(&play, b), Some(CopyState::Absent), "the primary does not wait for it");
}

#[test]
fn a_copy_that_is_ahead_is_preferred_to_a_copy_with_a_tail_r181() {
    let (mut play, [a, _, c]) = offered_tail();
    play.start(c);
    report(&mut play, c, CopyReport::Ahead);
    give_way(&mut play, a);
    assert_eq!(first(&play).primary_id(), Some(c));
    assert!(!first(&play).marks.was_replaced_by_tail);
}

#[test]
fn a_loss_is_recorded_if_two_restarted_members_continue_without_the_third_r133() {
    let (mut play, [a, b, c]) = cluster();
    // Restart the two servers one after the other, so that the ECS sees another member at each
    // restart.
    play.start(b);
    play.start(a);
    lose(&mut play, c);
    ask_for_checks(&mut play, a);
    assert_eq!(first(&play).marks.lost_in, first(&play).epoch);
}

#[test]
fn a_loss_is_recorded_only_for_a_term_that_may_lack_committed_records_r133() {
    let is_loss = |play: &Play| first(play).marks.lost_in == first(play).term;

    let (mut play, [a, ..]) = cluster();
    play.start(a);
    assert_eq!(first(&play).marks.lost_in.0, 0, "its replicas vouch for a restarted primary");

    let (mut play, [a, b, c]) = cluster();
    [a, b, c].into_iter().for_each(|server| play.cut(server));
    [b, c, a].into_iter().for_each(|server| play.start(server));
    assert!(is_loss(&play), "all members have restarted");
    play.start(a);
    assert!(!is_loss(&play), "that is noted once");

    let (mut play, [a, b, _]) = cluster();
    report(&mut play, b, CopyReport::Differs);
    play.cut(a);
    play.wait(ms(4000));
    let epoch = first(&play).epoch;
    play.ask(b, vec![Change::Depose { slot: slot(0), epoch }]);
    assert_eq!(first(&play).primary_id(), Some(b));
    assert!(is_loss(&play), "the other side of a dispute has taken over");
}
