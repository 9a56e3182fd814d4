//! Tests the fence, which shuts out a server that has missed a change to the applications. The
//! tests cover which requests a server admits, which revision of the settings it confirms, and what
//! happens to a late commit.

use std::time::Duration;

use cluster::fence::{Fence, SettingsRead, Stamp};
use cluster::txn::{Answer, Commit, Edit, Step};
use cluster::{Epoch, Lsn, SlotMessage, Time};

use crate::host::{B, Host, ME, held, put, slot};
use crate::repairs::assert_holds_unless_planted;
use crate::votes::{alone, ask, lock, name, replicated, take, vote};

/// Returns the fence of a server that has read revision 7 of the settings, in which the fence is at
/// revision 5.
fn at_five() -> Fence {
    let mut fence = Fence::default();
    fence.note_read(read_of(7, 5));
    fence
}

fn read_of(revision: u64, fence: u64) -> SettingsRead {
    SettingsRead {
        begun_at: Time(1),
        revision,
        fence,
        has_applications: true,
        is_site_closed: false,
    }
}

fn stamp(confirmed: u64) -> Stamp {
    Stamp { confirmed: Some(confirmed), fence: Some(confirmed) }
}

fn commit(number: u64) -> Step {
    let edit = Edit { key: (*b"k").into(), value: Some((*b"new").into()), expires_at_ms: None };
    Step::Commit(Commit {
        name: name(number),
        request: Some((1, number)),
        others: Vec::new(),
        edits: vec![(slot(0), edit)],
        reply: None,
    })
}

#[test]
fn only_a_server_that_has_confirmed_the_fence_or_has_no_applications_is_admitted_r177() {
    let host = alone();
    for (stamp, is_admitted) in
        [(stamp(5), true), (stamp(4), false), (Stamp::default(), true), (Stamp::UNSTATED, false)]
    {
        let pass = at_five().admit(B, stamp, host.machine.map());
        assert_eq!(pass.is_some(), is_admitted, "{stamp:?}");
    }
}

#[test]
fn only_a_closed_site_waits_for_the_requests_of_a_server_without_applications_r213() {
    let host = alone();
    let mut fence = at_five();
    let pass = fence.admit(B, Stamp::default(), host.machine.map());
    assert_eq!(fence.confirm(7), 7);
    fence.note_read(SettingsRead { is_site_closed: true, ..read_of(9, 8) });
    assert_eq!(fence.confirm(9), 8);
    drop(pass);
    assert_eq!(fence.confirm(9), 9);
}

#[test]
fn a_closed_site_admits_only_servers_that_know_it_is_closed_r213() {
    let host = alone();
    let mut running = Fence::default();
    running.note_read(SettingsRead {
        has_applications: false,
        is_site_closed: true,
        ..read_of(7, 5)
    });
    assert!(running.is_behind());
    assert_eq!(running.confirm(7), 7);
    let mut restarted = Fence::default();
    restarted.assume_closed_site();
    assert!(restarted.admit(B, Stamp::default(), host.machine.map()).is_none());
    for (stamp, is_admitted) in
        [(running.stamp(), true), (stamp(4), false), (Stamp::default(), false)]
    {
        assert_eq!(running.admit(B, stamp, host.machine.map()).is_some(), is_admitted, "{stamp:?}");
    }
}

#[test]
fn a_server_that_has_not_read_the_settings_takes_the_fence_from_a_member_r177() {
    let host = alone();
    let mut fence = Fence::default();
    let admitted = [(B, 9), (ME, 5), (B, 4), (B, 5)].map(|(sender, confirmed)| {
        fence.admit(sender, stamp(confirmed), host.machine.map()).is_some()
    });
    assert_eq!(admitted, [false, true, false, true]);
}

#[test]
fn a_commit_from_behind_the_fence_has_no_effect_but_a_repeated_one_gets_its_real_outcome_r177() {
    let mut host = alone();
    take(&mut host, [lock(1, "k"), commit(1), lock(2, "k")]);
    let [repeated, first] = [1, 2].map(|it| ask(&mut host, commit(it).behind_fence().unwrap()));
    assert_eq!([repeated, first], [Some(Answer::Repeated(None)), Some(Answer::No)]);
    assert_eq!(ask(&mut host, commit(2)), Some(Answer::No));

    assert_eq!([lock(3, "k"), vote(3, "k")].map(Step::behind_fence), [None, None]);
    let resolution = Step::Resolve(name(3), true);
    assert_eq!(resolution.clone().behind_fence(), Some(resolution));
}

#[test]
fn a_fence_is_confirmed_only_when_the_requests_from_before_it_have_ended_r179() {
    let mut host = replicated();
    let mut fence = at_five();
    let [old, current] = [7, 8].map(|it| fence.admit(B, stamp(it), host.machine.map()));
    host.ask("k", put(b"v"));
    fence.note_read(read_of(9, 8));
    host.machine.follow_fence(&fence);
    assert_eq!((fence.confirm(9), host.machine.has_write_from_before_fence()), (8, true));

    drop(old);
    host.ack(host.out(B));
    assert_eq!((fence.confirm(9), host.machine.has_write_from_before_fence()), (9, false));
    drop(current);
}

#[test]
fn a_server_without_slots_reads_the_settings_again_before_it_learns_one_r178() {
    assert_holds_unless_planted("a learner that has not read the settings again", || {
        let mut host = Host::new(vec![(slot(0), held(1, B, &[], Some(ME)))]);
        let mut fence = at_five();
        host.machine.follow_fence(&fence);
        host.wait(Duration::from_millis(20));
        let link = host.greet(B);
        let has_reported = |host: &mut Host| {
            let commit = Epoch(1).lsn(0);
            host.tell(link, 1, SlotMessage::Open { commit, is_learner: true, above: Lsn(0) });
            host.sent().iter().any(|message| matches!(message, SlotMessage::State(_)))
        };
        let has_waited = !has_reported(&mut host);

        host.wait(Duration::from_millis(20));
        fence.note_read(SettingsRead { begun_at: host.now, ..read_of(7, 5) });
        host.machine.follow_fence(&fence);
        has_waited && has_reported(&mut host)
    });
}
