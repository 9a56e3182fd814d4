//! Tests that writes wait while their slot changes its primary, and are not harmed by the wait.

use std::time::Duration;

use cluster::{Change, Event, FromEcs, Refusal, Reply, ServerId, Slot, SlotId, Waits};
use hashring::Ring;

use crate::host::{B, Host, ME, held, put, slot};
use crate::moves::{follow, state};

/// Longer than any write waits.
const LONG: Duration = Duration::from_millis(200);

/// Returns the map's entry for slot 0 in this epoch.
pub fn led(epoch: u32, primary: ServerId, backup: ServerId) -> Vec<(SlotId, Slot)> {
    vec![(slot(0), held(epoch, primary, &[backup], None))]
}

/// Returns a host that has asked the ECS to hand slot 0 over to B.
pub fn handing_over() -> Host {
    let mut host = Host::new(led(1, ME, B));
    host.change_ring(Ring::from_tokens(4, vec![(slot(3), B)]).unwrap(), vec![]);
    host.wait(Duration::from_millis(20));
    host.connect_all();
    follow(&mut host, B);
    host.settle();
    let is_handed = |change: &Change| matches!(change, Change::HandOver { to: B, .. });
    let has_begun = |host: &Host| host.asked().iter().any(is_handed);
    for _ in 0..100 {
        if has_begun(&host) {
            return host;
        }
        host.wait(Duration::from_millis(10));
    }
    panic!("it hands nothing over: {:?}", host.asked());
}

#[test]
fn a_write_during_a_hand_over_waits_and_is_then_redirected_r23() {
    let mut host = handing_over();
    assert_eq!(host.ask("k", put(b"v")), None);
    assert_eq!(host.machine.slot_status(host.now, slot(0)).pending, [], "nothing of it is begun");
    host.wait(Duration::from_millis(30));
    host.change(vec![], led(2, B, ME));
    assert_eq!(host.last_reply(), Some(Reply::Refused(Refusal::NotResponsible)));
    let waits = host.machine.waits();
    assert_eq!((waits.count, waits.longest), (1, Duration::from_millis(30)));
}

#[test]
fn writes_wait_during_a_hand_over_and_execute_in_order_if_it_is_refused() {
    let mut host = handing_over();
    assert_eq!(host.ask("k", put(b"first")), None);
    let first = host.last_op();
    assert_eq!(host.ask("k", put(b"second")), None);
    host.settle();
    follow(&mut host, B);
    host.ack(host.out(B));
    let (Some(Reply::Stored(before)), Some(Reply::Replaced(after))) =
        (host.reply(first), host.last_reply())
    else {
        panic!("{:?}, {:?}", host.reply(first), host.last_reply())
    };
    assert!(before < after);
}

#[test]
fn a_write_is_refused_when_its_slot_takes_too_long() {
    let mut host = handing_over();
    assert_eq!(host.ask("k", put(b"v")), None);
    host.wait(LONG);
    assert_eq!(host.last_reply(), Some(Reply::Refused(Refusal::WriteLock)));
}

#[test]
fn writes_stop_waiting_for_a_hand_over_if_the_coordinator_does_not_answer_p4() {
    let mut host = handing_over();
    host.wait(Duration::from_millis(100));
    assert_eq!(host.ask("k", put(b"late")), None);
    host.wait(Duration::from_millis(60));
    assert_eq!(host.last_reply(), Some(Reply::Refused(Refusal::WriteLock)), "with the others");
    for _ in 0..3 {
        let refused = Some(Reply::Refused(Refusal::WriteLock));
        assert_eq!(host.ask("k", put(b"v")), refused, "behind it all of its connection would wait");
        host.wait(LONG);
    }
    // The same limit applies if the members do not answer a new primary.
    let mut host = Host::new(led(1, B, ME));
    host.change(vec![], led(2, ME, B));
    host.wait(LONG);
    assert_eq!(host.ask("k", put(b"v")), Some(Reply::Refused(Refusal::Stopped)));
}

#[test]
fn a_write_waits_for_the_reconciliation_of_a_new_primary_r18() {
    let mut host = Host::new(led(1, B, ME));
    host.change(vec![], led(2, ME, B));
    host.wait(Duration::from_millis(20));
    assert_eq!(host.ask("k", put(b"v")), None);
    host.connect_all();
    follow(&mut host, B);
    host.ack(host.out(B));
    assert!(matches!(host.last_reply(), Some(Reply::Stored(_))), "{:?}", host.last_reply());
}

#[test]
fn a_new_primary_whose_members_lack_nothing_waits_for_none_of_their_syncs_r18() {
    let mut host = Host::new(led(1, B, ME));
    host.change(vec![], led(2, ME, B));
    host.wait(Duration::from_millis(20));
    host.connect_all();
    assert!(!host.machine.slot_status(host.now, slot(0)).can_write);
    state(&mut host, B);
    assert!(
        host.machine.slot_status(host.now, slot(0)).can_write,
        "B has acknowledged nothing yet"
    );
}

#[test]
fn waiting_writes_are_refused_when_the_server_is_superseded() {
    let mut host = handing_over();
    assert_eq!(host.ask("k", put(b"v")), None);
    host.step(Event::FromEcs(FromEcs::Superseded));
    assert_eq!(host.last_reply(), Some(Reply::Refused(Refusal::Stopped)));
}

#[test]
fn the_median_and_99th_percentile_of_write_waits_are_reported() {
    let mut host = handing_over();
    assert_eq!(host.machine.waits(), Waits::default());
    for (wait_ms, count) in [(80, 1), (10, 30), (10, 68)] {
        for _ in 0..count {
            assert_eq!(host.ask("k", put(b"v")), None);
        }
        host.wait(Duration::from_millis(wait_ms));
    }
    host.change(vec![], led(2, B, ME));
    let ms = Duration::from_millis;
    let waits = host.machine.waits();
    assert_eq!((waits.count, waits.total), (99, ms(68 * 10 + 30 * 20 + 100)));
    assert_eq!((waits.median, waits.p99, waits.longest), (ms(10), ms(100), ms(100)));
    let mut host = handing_over();
    assert_eq!(host.ask("k", put(b"v")), None);
    host.wait(LONG);
    let waits = host.machine.waits();
    assert_eq!((waits.median, waits.p99), (waits.longest, waits.longest), "beyond all limits");
    assert!(waits.longest >= ms(150));
}

#[test]
fn waiting_writes_are_limited_in_bytes_and_refused_when_the_disk_fails() {
    let mut host = handing_over();
    let value = "v".repeat(1 << 20);
    let refused = Some(Reply::Refused(Refusal::WriteLock));
    let count = (0..100).take_while(|_| host.ask("k", put(value.as_bytes())).is_none()).count();
    assert!((16..64).contains(&count), "{count} MiB wait");
    assert_eq!(host.last_reply(), refused);
    let first = host.ask("k", put(b"small"));
    assert_eq!(first, None, "there is room for this one");
    host.step(Event::StorageFailed);
    host.wait(Duration::from_millis(10));
    assert_eq!(host.last_reply(), Some(Reply::Refused(Refusal::Failed)));
    assert_eq!(host.machine.waits().count, count as u64 + 1);
}
