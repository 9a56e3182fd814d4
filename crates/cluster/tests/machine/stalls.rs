//! Tests peers that are killed, stalled or only slow: when they are accused, and when they come
//! back (R27, R28).

use std::time::Duration;

use cluster::txn::Step;
use cluster::{Action, Change, Epoch, Event, Link, Message, SyncTimes};

use crate::heard::{Heard, accused_after, assert_caught, report};
use crate::host::{B, C, Host, ME, held, put, slot};
use crate::moves::{follow, state};
use crate::reads::ms;
use crate::repairs::commit;
use crate::votes::{lock, name, take};

const MINUTE: Duration = Duration::from_secs(60);

fn hung(peer: Heard) -> Heard {
    Heard { syncs: SyncTimes { running: ms(3000), slowest: ms(1) }, ..peer }
}

/// Returns a replica that B has accepted, and that has heard from B for two seconds.
fn backup_of(primary: Heard) -> Host {
    let mut host = Host::new(vec![(slot(0), held(1, B, &[ME], None))]);
    host.connect_all();
    let link = host.greet(B);
    host.tell(link, 1, commit(Epoch(1).lsn(0)));
    assert_eq!(accused_after(&mut host, ms(2000), |host| primary.both(host)), None);
    primary.both(&mut host);
    host
}

/// Ends the data connection to B, and refuses each attempt to reconnect.
fn refuse(host: &mut Host) {
    let links = host.actions.iter().rev().filter_map(|action| match action {
        Action::Connect { link, .. }
        | Action::Send(link @ Link::Out(..), Message::Hello { .. }) => Some(*link),
        _ => None,
    });
    if let Some(link) = links.into_iter().next() {
        host.step(Event::Refused(link));
    }
}

#[test]
fn a_primary_that_refuses_connections_is_accused_when_its_own_lease_has_ended_r27() {
    let defects = ["a refused connection taken for proof", "the accuser's own lease awaited"];
    assert_caught(&defects, || {
        [400, 700].into_iter().all(|lease_ms| {
            let mut host = backup_of(Heard { lease: ms(lease_ms), ..Heard::of(B) });
            accused_after(&mut host, MINUTE, refuse) == Some(ms(lease_ms + 50))
        })
    });
    let after = accused_after(&mut backup_of(Heard::of(B)), MINUTE, |_| {});
    assert!(after >= Some(ms(1000)), "without the hint: {after:?}");
}

#[test]
fn a_stalled_primary_gets_no_more_leases_and_is_accused_when_the_last_has_ended_r27() {
    let defects = ["a stalled primary accused while its lease lasts", "grants to a stalled server"];
    assert_caught(&defects, || {
        let mut host = backup_of(Heard::of(B));
        let after = accused_after(&mut host, ms(2000), |host| hung(Heard::of(B)).both(host));
        after.is_some_and(|after| (ms(450)..ms(600)).contains(&after))
    });
}

#[test]
fn a_new_server_waits_a_failure_timeout_before_it_accuses_a_stalled_primary_r27() {
    assert_caught(&["grants of the life before forgotten"], || {
        // The slot has a third member, because otherwise the server would wait for the rejoin
        // timeout (R100).
        let mut host = Host::new(vec![(slot(0), held(1, B, &[ME, C], None))]);
        let after = accused_after(&mut host, MINUTE, |host| {
            hung(Heard::of(B)).heartbeat(host);
            Heard::of(C).both(host);
        });
        after >= Some(ms(1000))
    });
}

#[test]
fn a_peer_s_sync_may_take_four_times_as_long_as_the_accuser_s_own_r28() {
    assert_caught(&["the accuser's own disk ignored"], || {
        [(750, true), (751, false)].into_iter().all(|(slowest_ms, is_accused)| {
            let mut host = backup_of(Heard::of(B));
            report(&mut host, SyncTimes { running: ms(0), slowest: ms(slowest_ms) }, 0);
            let after = accused_after(&mut host, ms(2000), |host| hung(Heard::of(B)).both(host));
            after.is_some() == is_accused
        })
    });
}

/// Makes C the learner of slot 0, lets it copy the slot, and calls `meanwhile` every 50 ms. Returns
/// the time until its promotion is requested.
pub fn promoted_after(host: &mut Host, mut meanwhile: impl FnMut(&mut Host)) -> Option<Duration> {
    host.actions.clear();
    host.change(vec![], vec![(slot(0), held(3, ME, &[], Some(C)))]);
    let begin = host.now;
    state(host, C);
    while host.now.since(begin) < ms(20_000) {
        for action in
            host.actions.extract_if(.., |it| matches!(it, Action::ReadPage(_))).collect::<Vec<_>>()
        {
            let Action::ReadPage(ticket) = action else { continue };
            host.step(Event::PageDone(ticket, cluster::Page::default()));
        }
        meanwhile(host);
        host.hear_ecs();
        host.wait(ms(50));
        if host.asked().iter().any(|change| matches!(change, Change::Promote { .. })) {
            return Some(host.now.since(begin));
        }
        host.settle();
    }
    None
}

/// Returns a primary that is in contact with its replica C, and the connection to C.
pub fn primary() -> (Host, Link) {
    let mut host = Host::new(vec![(slot(0), held(1, ME, &[C], None))]);
    host.connect_all();
    let link = host.out(C);
    follow(&mut host, C);
    assert_eq!(accused_after(&mut host, ms(2000), |host| Heard::of(C).both(host)), None);
    (host, link)
}

#[test]
fn a_dead_data_connection_that_breaks_at_last_does_not_delay_the_accusation_r16() {
    let (mut host, link) = primary();
    host.ask("k", put(b"v"));
    assert_eq!(accused_after(&mut host, ms(2500), |host| Heard::of(C).both(host)), None);
    host.step(Event::Closed(link));
    let after = accused_after(&mut host, MINUTE, |host| Heard::of(C).both(host));
    assert!(after.is_some_and(|after| after < ms(1500)), "{after:?}");
}

#[test]
fn an_idle_slot_does_not_restart_the_timeout_of_a_dead_data_connection_r16() {
    let mut host = Host::new((0..2).map(|at| (slot(at), held(1, ME, &[C], None))).collect());
    host.connect_all();
    follow(&mut host, C);
    let is_removed = |host: &mut Host, index, limit| {
        host.send(slot(index), b"k", put(b"v"));
        host.actions.clear();
        (0..limit / 50).for_each(|_| _ = accused_after(host, ms(50), |it| Heard::of(C).both(it)));
        let asked = host.asked();
        host.settle();
        asked.iter().any(|it| matches!(it, Change::Remove { slot: of, .. } if *of == slot(index)))
    };
    assert!(is_removed(&mut host, 0, 5000));
    assert!(is_removed(&mut host, 1, 1000));
}

#[test]
fn a_write_that_waited_for_a_lock_does_not_restart_the_timeout_of_a_dead_connection_r16() {
    assert_caught(&["no probe while a lock is held"], || {
        let (mut host, link) = primary();
        host.ack(link);
        take(&mut host, [lock(1, "k")]);
        host.ask("k", put(b"v"));
        // The lock's holder is blocked at another primary, until that primary finds that C has
        // stalled.
        for _ in 0..11 {
            assert_eq!(accused_after(&mut host, ms(300), |host| Heard::of(C).both(host)), None);
            take(&mut host, [Step::Renew(name(1))]);
        }
        take(&mut host, [Step::Resolve(name(1), false)]);
        let after = accused_after(&mut host, MINUTE, |host| Heard::of(C).both(host));
        after.is_some_and(|after| after < ms(1500))
    });
}

#[test]
fn a_server_that_stalled_is_promoted_only_after_ten_seconds_r28() {
    assert_caught(&["a stalled server promoted at once"], || {
        let (mut host, link) = primary();
        accused_after(&mut host, MINUTE, |host| hung(Heard::of(C)).both(host)).unwrap();
        host.settle();
        let after = promoted_after(&mut host, |host| {
            Heard::of(C).both(host);
            host.ack(link);
        });
        after.is_some_and(|after| (ms(9_900)..ms(10_500)).contains(&after))
    });
}

#[test]
fn a_learner_on_a_slow_disk_joins_a_slot_that_is_written_all_the_time_r28() {
    assert_caught(&["no time for slow disks to join"], || {
        let (mut host, link) = primary();
        let slow = Heard { syncs: SyncTimes { running: ms(1), slowest: ms(800) }, ..Heard::of(C) };
        let mut counts = Vec::new();
        let after = promoted_after(&mut host, |host| {
            slow.both(host);
            host.ask("k", put(b"v"));
            // The peer acknowledges each message 1.2 s after it was sent.
            counts.push(host.count(link));
            host.ack_upto(link, counts.len().checked_sub(25).map_or(0, |index| counts[index]));
        });
        after.is_some()
    });
}
