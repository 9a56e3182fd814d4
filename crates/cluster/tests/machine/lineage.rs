//! Old images and marked copies, in orders that whole clusters rarely meet (R100 to R103).

use std::time::Duration;

use cluster::{
    Action, Change, CopyState, Epoch, Event, FromEcs, Lsn, Mark, Marks, Slot, SlotMessage, State,
    Storage as _,
};
use hashring::Ring;

use crate::host::{B, C, Host, ME, held, slot};
use crate::repairs::{assert_holds_unless_planted, replica, restarted};

/// Returns a slot of `B` and `C`, in which this server's copy has a mark.
fn marked(state: CopyState) -> Slot {
    let mark = Mark { log_end: Epoch(1).lsn(1), ..Mark::new(ME, state) };
    Slot { marks: Marks { copies: vec![mark], ..Marks::NONE }, ..held(2, B, &[C], None) }
}

/// Returns the only replica of `B` after a restart, before it has heard `B`.
fn restarted_replica() -> Host {
    restarted(held(1, B, &[ME], None), |_| {})
}

fn wait_with_ecs(host: &mut Host, seconds: u64) {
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
fn a_restarted_replica_replaces_its_last_other_member_only_after_the_rejoin_grace_r100() {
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

/// Returns whether this server keeps a copy with this mark, which the ring does not ask for.
fn keeps_surplus_copy(state: CopyState) -> bool {
    let (mut host, _) = replica(held(1, B, &[ME, C], None));
    let ring = Ring::from_tokens(4, [(slot(1), B), (slot(3), C)]).unwrap();
    host.change_ring(ring, vec![(slot(0), marked(state))]);
    wait_with_ecs(&mut host, 3);
    host.storage.newest(slot(0), b"a").is_some()
}

#[test]
fn a_marked_copy_stays_although_the_ring_does_not_ask_for_it_r101() {
    let defect = "a marked copy dropped as surplus";
    assert_holds_unless_planted(defect, || keeps_surplus_copy(CopyState::Ahead));
    assert_holds_unless_planted(defect, || keeps_surplus_copy(CopyState::Absent));
}

/// Returns whether `B` must begin anew as a learner, after a history was replaced in epoch 3.
fn begins_anew(copies: Vec<Mark>, state: State) -> bool {
    let (mut host, _) = replica(held(1, B, &[ME], None));
    let marks = Marks { copies, replaced_in: Epoch(3) };
    let listed = Slot { term: Epoch(3), marks, ..held(4, ME, &[], Some(B)) };
    host.change(vec![], vec![(slot(0), listed)]);
    host.wait(Duration::from_millis(50));
    host.tell(host.out(B), 4, SlotMessage::State(State { is_last: true, ..state }));
    // Before a copy with records is dropped, the primary reads its own through (R80).
    let reads_own_copy = |it: &Action| matches!(it, Action::ReadPage(page) if page.peer == ME);
    host.actions.iter().any(reads_own_copy) || host.sent().contains(&SlotMessage::Fresh)
}

#[test]
fn a_learner_whose_history_was_replaced_begins_anew_r101() {
    assert_holds_unless_planted("a copy of another history continued", || {
        // `B` has served an empty image in epoch 2.
        begins_anew(vec![], State { commit: Epoch(2).lsn(0), is_empty: true, ..State::default() })
    });
}

#[test]
fn a_copy_that_was_made_from_the_replaced_history_begins_anew_r101() {
    let unfinished = State { commit: Lsn(0), is_empty: false, ..State::default() };
    assert!(begins_anew(vec![], unfinished));
    let mark = Mark { checked_in: Epoch(3), ..Mark::new(B, CopyState::Absent) };
    let finished = State { commit: Epoch(2).lsn(0), is_empty: false, ..State::default() };
    assert!(begins_anew(vec![mark], finished));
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
