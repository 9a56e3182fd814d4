//! Tests tails: the pending records that a returning copy has beyond the primary's log. A tail is
//! always set aside. It takes effect only if the slot has refused all writes in the meantime (R180,
//! R181).

use cluster::txn::FIRST_VOTE;
use cluster::{
    Change, CopyReport, CopyState, Epoch, Event, Mark, Placements, Record, Slot, SlotMessage,
};

use super::{checked, has_given_way, lose_power, restarted_replica, wait_with_ecs};
use crate::host::{B, C, Host, ME, held, put, record, slot};
use crate::repairs::{assert_holds_unless_planted, replica};

fn reports(host: &Host) -> Vec<CopyReport> {
    let report = |change| match change {
        Change::Report { report, .. } => Some(report),
        _ => None,
    };
    let mut reports: Vec<_> = host.asked().into_iter().filter_map(report).collect();
    reports.dedup();
    reports
}

/// Returns a former replica that has `tail` beyond the log of the restarted primary `C`.
fn returned_with(tail: Record, edit: fn(&mut Slot)) -> Host {
    let (mut host, link) = replica(held(1, B, &[ME], None));
    host.tell(link, 1, SlotMessage::Prepare { commit: None, record: tail });
    let mut listed = checked(held(5, C, &[], None), Mark::new(ME, CopyState::Unchecked));
    edit(&mut listed);
    host.change(vec![], vec![(slot(0), listed)]);
    host
}

fn reports_when_set_aside(mut host: Host) -> Vec<CopyReport> {
    host.step(Event::SetAside(true));
    wait_with_ecs(&mut host, 1);
    reports(&host)
}

#[test]
fn a_copy_with_a_tail_reports_nothing_while_its_files_cannot_be_set_aside_r180() {
    let mut host = returned_with(record(1, 3, "c", 9), |_| {});
    host.step(Event::SetAside(false));
    wait_with_ecs(&mut host, 6);
    assert_eq!(reports(&host), []);
    assert_eq!(reports_when_set_aside(host), [CopyReport::Tail(Epoch(1))]);
}

#[test]
fn a_tail_with_a_vote_or_a_decision_is_only_set_aside_r181() {
    assert_holds_unless_planted("a tail with a vote takes over", || {
        let decision = [&bitcask::reserved::PREFIX[..], b"c\0"].concat();
        [&FIRST_VOTE[..], &decision].into_iter().all(|key| {
            let tail = Record { key: key.into(), ..record(1, 3, "", 9) };
            reports_when_set_aside(returned_with(tail, |_| {})) == [CopyReport::Behind]
        })
    });
}

#[test]
fn a_longer_tail_raises_no_alarm_after_another_tail_has_taken_over_r181() {
    let host = returned_with(record(1, 3, "c", 9), |listed| {
        listed.marks.replaced_in = Epoch(5);
        listed.marks.was_replaced_by_tail = true;
    });
    assert_eq!(reports_when_set_aside(host), [CopyReport::Tail(Epoch(1))]);
}

/// Returns the slot with this server as its primary in term 5, and with the copy of `B` unchecked.
fn alone() -> Slot {
    checked(held(5, ME, &[], None), Mark::new(B, CopyState::Unchecked))
}

/// Lets a restarted primary serve alone, and refuse writes for lack of a second copy.
fn refuse_writes(mut host: Host) -> Host {
    host.change_needing_two_copies(vec![(slot(0), alone())]);
    // Do not answer the requests to the ECS, because this host's answers would end the need for two
    // copies.
    for _ in 0..110 {
        host.hear_ecs();
        host.wait(std::time::Duration::from_millis(100));
    }
    let status = host.machine.slot_status(host.now, slot(0));
    assert!(status.can_read && !status.can_write, "{status:?}");
    host
}

/// Makes `B` offer a tail of epoch 1. Returns `true` if the primary gives way to `B`, and `false`
/// if it declines the tail.
fn gives_way_to_tail(mut host: Host) -> bool {
    let mut listed = Slot { epoch: Epoch(7), ..alone() };
    listed.marks.copies[0].tail_in = Epoch(1);
    host.change_needing_two_copies(vec![(slot(0), listed)]);
    wait_with_ecs(&mut host, 1);
    let has_declined = reports(&host) == [CopyReport::DeclinesTails];
    assert_ne!(has_given_way(&host), has_declined, "{:?}", host.asked());
    has_given_way(&host)
}

#[test]
fn a_primary_that_has_refused_all_writes_gives_way_to_a_tail_r181() {
    assert!(gives_way_to_tail(refuse_writes(restarted_replica())));
}

#[test]
fn a_primary_with_a_later_write_declines_a_tail_r181() {
    let mut host = restarted_replica();
    host.change(vec![], vec![(slot(0), alone())]);
    wait_with_ecs(&mut host, 11);
    assert!(matches!(host.ask("c", put(b"later")), Some(cluster::Reply::Stored(_))));
    assert!(!gives_way_to_tail(host));
}

#[test]
fn a_primary_declines_a_tail_whose_writes_it_may_have_reported_as_failed_r181() {
    let defect = "a tail takes over a slot that was writable";
    assert_holds_unless_planted(defect, || {
        // The slot was writable for a while, because one copy was enough.
        let mut host = restarted_replica();
        host.change(vec![], vec![(slot(0), alone())]);
        wait_with_ecs(&mut host, 11);
        !gives_way_to_tail(host)
    });
    assert_holds_unless_planted(defect, || {
        // `C` was the primary for a term after the tail was written, and has left no record.
        let (mut host, _) = replica(held(1, B, &[ME, C], None));
        host.change(vec![], vec![(slot(0), Slot { term: Epoch(2), ..held(2, C, &[ME], None) })]);
        lose_power(&mut host);
        !gives_way_to_tail(refuse_writes(host))
    });
    assert_holds_unless_planted(defect, || {
        // A database was found empty, and its placement has changed.
        let mut host = restarted_replica();
        host.change_placements(Placements { change_count: 1, ..Placements::default() });
        !gives_way_to_tail(refuse_writes(host))
    });
}

#[test]
fn a_primary_with_another_member_declines_a_tail_r181() {
    let mut host = refuse_writes(restarted_replica());
    let mut listed = Slot { epoch: Epoch(6), backups: vec![C], ..alone() };
    listed.marks.copies[0].tail_in = Epoch(1);
    host.change_needing_two_copies(vec![(slot(0), listed)]);
    assert_eq!(reports(&host), [CopyReport::DeclinesTails]);
    assert!(!has_given_way(&host));
}
