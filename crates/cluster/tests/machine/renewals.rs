//! New copies in the place of damaged ones, below format level 6 (R4).

use std::time::Duration;

use cluster::{
    Change, Epoch, Event, Lsn, Planted, Renewal, ServerId, Slot, SlotMessage, Storage as _,
};
use hashring::Ring;
use sim::hosts::disk::Disk as _;

use crate::host::{B, C, Host, ME, held, record, slot};

/// The time between two looks at the damage.
const LOOK: Duration = Duration::from_secs(3);

fn assert_holds_unless_planted(defect: &'static str, scenario: fn() -> bool) {
    assert!(scenario(), "without a defect");
    let _planted = Planted::new(defect);
    assert!(!scenario(), "with {defect:?}");
}

/// Returns a replica of `B` with two committed records, in a cluster of three.
fn replica(backups: &[ServerId]) -> Host {
    let mut host = Host::new(vec![(slot(0), held(1, B, backups, None))]);
    let owners = [(slot(0), B), (slot(1), C), (slot(2), ME)];
    host.change_ring(Ring::from_tokens(4, owners).unwrap(), vec![]);
    let link = host.greet(B);
    for record in [record(1, 1, "a", 9), record(1, 2, "b", 9)] {
        host.tell(link, 1, SlotMessage::Prepare { commit: None, record });
    }
    let commit = Epoch(1).lsn(2);
    let floor = Lsn(0);
    let message = SlotMessage::Commit { commit, floor, request_floor: floor, has_reads: true };
    host.tell(link, 1, message);
    let position = host.storage.appended();
    host.storage.inner.synced(position);
    host
}

/// Returns such a replica when it has looked twice at a flipped bit that its scrub has found.
fn scrubbed(backups: &[ServerId]) -> Host {
    let mut host = replica(backups);
    assert!(host.storage.inner.flip(slot(0), &record(1, 1, "a", 9)));
    host.storage.inner.scrub();
    wait(&mut host, LOOK + LOOK / 2);
    host
}

/// Lets time pass while the ECS answers all requests, and changes nothing.
fn wait(host: &mut Host, time: Duration) {
    let step = Duration::from_millis(100);
    for _ in 0..time.as_millis() / step.as_millis() {
        host.wait(step);
        host.settle();
    }
}

/// Answers the open inquiry, if there is one.
fn report(host: &mut Host, undamaged: &[ServerId]) {
    if let Some(inquiry) = host.machine.damage_inquiry().map(|inquiry| inquiry.number) {
        host.step(Event::DamageReports { inquiry, undamaged: undamaged.iter().copied().collect() });
    }
}

fn resignations(host: &Host) -> Vec<Change> {
    host.asked().into_iter().filter(|change| matches!(change, Change::Resign { .. })).collect()
}

fn decision(host: &Host) -> Option<Renewal> {
    host.machine.renewals().get(&slot(0)).copied()
}

fn change(host: &mut Host, listed: Slot) {
    host.change(vec![], vec![(slot(0), listed)]);
}

#[test]
fn damage_that_only_a_scrub_has_met_gets_a_new_copy_r4() {
    let mut host = scrubbed(&[ME, C]);
    assert_eq!(host.machine.damage_inquiry().unwrap().servers, [B, C].into());
    assert_eq!(resignations(&host), []);
    report(&mut host, &[B, C]);
    assert_eq!(resignations(&host), [Change::Resign { slot: slot(0), epoch: Epoch(1) }]);
    change(&mut host, held(2, B, &[C], None));
    wait(&mut host, LOOK);
    assert!(!host.storage.is_empty(slot(0)), "the copy stays until a new one can be made");
    change(&mut host, held(3, B, &[C], Some(ME)));
    assert!(host.storage.is_empty(slot(0)));
    wait(&mut host, LOOK);
    assert_eq!((decision(&host), host.machine.damage_inquiry()), (None, None));
}

#[test]
fn a_damaged_copy_stays_while_another_member_reports_damage_r4() {
    assert_holds_unless_planted("a copy renewed although another is damaged", || {
        let mut host = scrubbed(&[ME, C]);
        report(&mut host, &[B]);
        resignations(&host).is_empty() && decision(&host) == Some(Renewal::OthersInDoubt)
    });
}

#[test]
fn a_damaged_copy_stays_while_the_slot_lacks_another_r4() {
    assert_holds_unless_planted("a copy renewed while another is missing", || {
        let mut host = scrubbed(&[ME]);
        report(&mut host, &[B, C]);
        resignations(&host).is_empty() && decision(&host) == Some(Renewal::LacksCopies)
    });
}

#[test]
fn of_two_members_that_resign_in_one_epoch_the_second_keeps_its_copy() {
    let mut host = scrubbed(&[ME, C]);
    report(&mut host, &[B, C]);
    // The resignation of `C` has come first.
    change(&mut host, held(2, B, &[ME], None));
    wait(&mut host, 3 * LOOK);
    report(&mut host, &[B, C]);
    assert_eq!((resignations(&host).len(), decision(&host)), (1, Some(Renewal::LacksCopies)));
    // Nor does the refused request count when this server becomes a learner for another reason.
    change(&mut host, held(5, B, &[C], Some(ME)));
    assert!(!host.storage.is_empty(slot(0)));
}

#[test]
fn a_copy_is_continued_if_another_member_has_gone_since_the_resignation() {
    let mut host = scrubbed(&[ME, C]);
    report(&mut host, &[B, C]);
    change(&mut host, held(4, B, &[], Some(ME)));
    assert!(!host.storage.is_empty(slot(0)));
}

#[test]
fn reports_count_for_nothing_if_they_are_late_or_the_members_have_changed() {
    let mut host = scrubbed(&[ME, C]);
    let inquiry = host.machine.damage_inquiry().unwrap().number;
    wait(&mut host, LOOK);
    host.step(Event::DamageReports { inquiry, undamaged: [B, C].into() });
    assert_eq!((resignations(&host), decision(&host)), (vec![], Some(Renewal::OthersInDoubt)));
    change(&mut host, held(3, B, &[ME, C], None));
    report(&mut host, &[B, C]);
    assert_eq!(resignations(&host), []);
}

#[test]
fn a_full_server_and_one_that_can_repair_records_keep_their_copies() {
    let mut host = scrubbed(&[ME, C]);
    host.storage.is_low = true;
    report(&mut host, &[B, C]);
    assert_eq!((resignations(&host), decision(&host)), (vec![], Some(Renewal::Full)));

    let mut host = scrubbed(&[ME, C]);
    report(&mut host, &[B, C]);
    assert_eq!(resignations(&host), []);
}

#[test]
fn a_learner_with_unnamed_damage_begins_with_an_empty_copy_r4() {
    assert_holds_unless_planted("a copy with unnamed damage continued", || {
        let mut host = replica(&[ME, C]);
        host.storage.inner.hide(slot(0), &record(1, 1, "a", 9));
        change(&mut host, held(2, B, &[C], None));
        host.restart();
        wait(&mut host, LOOK + LOOK / 2);
        assert!(host.storage.has_unnamed_damage());
        let learned = (0..4).map(|index| (slot(index), held(3, B, &[C], Some(ME))));
        host.change(vec![], learned.collect());
        wait(&mut host, LOOK);
        host.storage.is_empty(slot(0)) && !host.storage.has_unnamed_damage()
    });
}
