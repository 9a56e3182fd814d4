//! Tests that reads wait while their slot is briefly unavailable, and are checked when they are
//! served.

use std::time::Duration;

use cluster::{Action, Ask, Event, Link, Lsn, Planted, Refusal, Reply, SlotMessage, Storage as _};

use crate::deferred::{handing_over, led};
use crate::host::{B, C, Host, ME, held, put, slot};
use crate::moves::follow;

pub const NOT_NOW: Option<Reply> = Some(Reply::Refused(Refusal::Stopped));
const ELSEWHERE: Option<Reply> = Some(Reply::Refused(Refusal::NotResponsible));

pub fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

/// Executes the reads that the state machine asks for.
pub fn read(host: &mut Host) {
    for action in std::mem::take(&mut host.actions) {
        if let Action::Read { ticket, key } = action {
            let record = host.storage.read(ticket.slot, &key);
            let value = record.and_then(|record| Some((record.value?, record.lsn)));
            host.step(Event::ReadDone { ticket, value });
        } else {
            host.actions.push(action);
        }
    }
}

/// Asks for the value of `k`, and returns the immediate reply, if there is one.
pub fn get(host: &mut Host) -> Option<Reply> {
    host.ask("k", Ask::Get);
    read(host);
    host.last_reply()
}

/// Returns a primary that is in contact with its only replica B but has no lease, and the
/// connection to B.
pub fn unleased() -> (Host, Link) {
    let mut host = Host::new(led(1, ME, B));
    host.wait(ms(20));
    host.connect_all();
    follow(&mut host, B);
    let link = host.greet(B);
    host.beacon(link);
    (host, link)
}

#[test]
fn a_read_waits_for_a_lease_that_is_on_its_way_and_is_then_served_r13() {
    let (mut host, link) = unleased();
    assert_eq!(get(&mut host), None);
    host.wait(ms(40));
    assert_eq!(host.last_reply(), None);
    host.echo(link);
    read(&mut host);
    assert_eq!(host.last_reply(), Some(Reply::Value(None)));
    let waits = host.machine.read_waits();
    assert_eq!((waits.count, waits.longest), (1, ms(40)));
    assert_eq!(host.machine.waits().count, 0, "no write waited");
}

#[test]
fn a_read_waits_150_ms_for_a_lease_and_later_reads_are_refused_until_one_arrives() {
    let (mut host, link) = unleased();
    assert_eq!(get(&mut host), None);
    for _ in 0..14 {
        host.wait(ms(10));
        host.beacon(link);
    }
    assert_eq!(host.last_reply(), None, "140 ms");
    host.wait(ms(10));
    assert_eq!(host.last_reply(), NOT_NOW, "150 ms");
    for _ in 0..10 {
        host.beacon(link);
        assert_eq!(get(&mut host), NOT_NOW, "behind it all of its connection would wait");
        host.wait(ms(50));
    }
    host.echo(link);
    assert_eq!(get(&mut host), Some(Reply::Value(None)));
    for _ in 0..9 {
        host.wait(ms(50));
        host.beacon(link);
    }
    assert_eq!(get(&mut host), None, "the lease has run out, and another may come");
}

#[test]
fn a_read_does_not_wait_for_the_lease_of_a_peer_that_is_probably_dead() {
    let (mut host, link) = unleased();
    host.echo(link);
    assert_eq!(get(&mut host), Some(Reply::Value(None)));
    host.wait(ms(400));
    assert_eq!(get(&mut host), None, "the backup may only be late");
    host.wait(ms(200));
    assert_eq!(host.last_reply(), NOT_NOW);
    host.wait(ms(200));
    assert_eq!(get(&mut host), NOT_NOW, "at once");
    let (mut host, _) = backup_in_new_epoch();
    host.wait(ms(600));
    assert_eq!(get(&mut host), ELSEWHERE, "at once");
}

#[test]
fn a_server_that_was_paused_lets_reads_wait_for_new_leases() {
    let (mut host, link) = unleased();
    host.echo(link);
    // The state machine is not told that time has passed.
    host.now = host.now + ms(3000);
    assert_eq!(
        get(&mut host),
        None,
        "it has heard nobody for three seconds, and that is its own doing"
    );
    host.wait(ms(10));
    assert_eq!(host.last_reply(), None);
    host.echo(link);
    read(&mut host);
    assert_eq!(host.last_reply(), Some(Reply::Value(None)));
}

#[test]
fn a_read_during_a_hand_over_waits_and_is_then_redirected_r23() {
    let mut host = handing_over();
    assert_eq!(get(&mut host), None);
    host.wait(ms(30));
    host.change(vec![], led(2, B, C));
    assert_eq!(host.last_reply(), ELSEWHERE);
    let mut host = handing_over();
    assert_eq!(get(&mut host), None);
    host.wait(ms(200));
    assert_eq!(host.last_reply(), NOT_NOW, "a write lock is for writes");
}

#[test]
fn a_read_waits_for_the_reconciliation_of_a_new_primary_r18() {
    let mut host = Host::new(led(1, B, ME));
    host.change(vec![], led(2, ME, B));
    host.wait(ms(20));
    assert_eq!(get(&mut host), None);
    host.connect_all();
    follow(&mut host, B);
    let link = host.greet(B);
    host.echo(link);
    read(&mut host);
    assert_eq!(host.last_reply(), Some(Reply::Value(None)));
}

/// Returns a long-standing replica of B in an epoch that has just begun, and the connection to B.
pub fn backup_in_new_epoch() -> (Host, Link) {
    let mut host = Host::new(led(1, B, ME));
    let link = host.greet(B);
    for _ in 0..10 {
        host.wait(ms(50));
        host.beacon(link);
    }
    host.change(vec![], vec![(slot(0), held(2, B, &[ME], Some(C)))]);
    (host, link)
}

pub fn open_reads(host: &mut Host, link: Link) {
    let (commit, floor, request_floor) = (Lsn::new(2, 0), Lsn(0), Lsn(0));
    host.tell(link, 2, SlotMessage::Commit { commit, floor, request_floor, has_reads: true });
}

#[test]
fn a_replica_holds_a_read_until_its_primary_opens_reads_in_the_new_epoch_r14() {
    let (mut host, link) = backup_in_new_epoch();
    assert_eq!(get(&mut host), None);
    host.wait(ms(20));
    host.echo_with_leases(link, &[ME]);
    assert_eq!(host.last_reply(), None, "it has a lease, and reads are not open");
    open_reads(&mut host, link);
    read(&mut host);
    assert_eq!(host.last_reply(), Some(Reply::Value(None)));
}

#[test]
fn a_replica_does_not_list_its_quiet_slot_among_those_that_it_leads_r98() {
    let (mut host, link) = backup_in_new_epoch();
    host.wait(ms(20));
    host.echo_with_leases(link, &[ME]);
    open_reads(&mut host, link);
    host.wait(ms(20));
    assert!(host.machine.quiet_slots(host.now).contains(slot(0)));
    assert!(host.machine.quiet_led_slots(host.now).is_empty());
}

#[test]
fn a_read_at_the_former_primary_of_a_slot_waits_for_the_lease_of_the_new_one() {
    let mut host = handing_over();
    assert_eq!(get(&mut host), None);
    host.change(vec![], led(2, B, ME));
    assert_eq!(host.last_reply(), None, "it is a backup now, which clients may ask");
    host.wait(ms(200));
    assert_eq!(host.last_reply(), ELSEWHERE);
}

#[test]
fn a_read_is_checked_again_if_its_slot_changes_meanwhile() {
    let (mut host, link) = unleased();
    host.echo(link);
    host.ask("k", Ask::Get);
    host.change(vec![], vec![(slot(0), held(2, ME, &[B], Some(C)))]);
    read(&mut host);
    assert_eq!(host.last_reply(), None, "the leases of the new epoch are on their way");
    host.echo(link);
    read(&mut host);
    assert_eq!(host.last_reply(), Some(Reply::Value(None)));
}

#[test]
fn a_delete_of_a_missing_key_waits_for_leases_and_later_writes_stay_behind_it() {
    let (mut host, link) = unleased();
    assert_eq!(host.ask("k", Ask::Delete { request: None }), None);
    let delete = host.last_op();
    assert_eq!(host.ask("k", put(b"v")), None);
    assert_eq!(
        host.machine.slot_status(host.now, slot(0)).pending,
        [],
        "it would overtake the delete"
    );
    host.wait(ms(30));
    host.echo(link);
    assert_eq!(host.reply(delete), Some(Reply::Missing));
    host.ack(host.out(B));
    assert!(matches!(host.last_reply(), Some(Reply::Stored(_))), "{:?}", host.last_reply());
}

#[test]
fn waiting_reads_are_limited_in_number_and_do_not_block_writes() {
    let mut host = handing_over();
    let count = (0..5000).take_while(|_| host.ask("k", Ask::Get).is_none()).count();
    assert_eq!(count, 4096);
    assert_eq!(host.last_reply(), NOT_NOW);
    assert_eq!(host.ask("k", Ask::Delete { request: None }), None, "there is room for writes");
}

#[test]
fn a_permit_fails_validation_if_its_slot_has_changed_since_the_read_r13() {
    let (mut host, link) = unleased();
    host.echo(link);
    assert_eq!(get(&mut host), Some(Reply::Value(None)), "it gives a permit");
    let look = host.machine.permits().snapshot(slot(0), host.now).expect("a permit");
    assert!(host.machine.permits().confirm(look, host.now));
    host.change(vec![], vec![(slot(0), held(2, ME, &[B], Some(C)))]);
    assert!(!host.machine.permits().confirm(look, host.now));
    let _planted = Planted::new("a read by a permit not confirmed");
    assert!(host.machine.permits().confirm(look, host.now), "the planted defect does not show");
}

#[test]
fn a_wanted_permit_is_given_only_under_a_lease_r13() {
    let is_given = |host: &mut Host| {
        host.step(Event::PermitWanted(slot(0)));
        host.machine.permits().snapshot(slot(0), host.now).is_some()
    };
    let (mut host, link) = unleased();
    assert!(!is_given(&mut host));
    host.echo(link);
    assert!(is_given(&mut host));
    host.wait(cluster::Config::default().lease);
    assert!(!is_given(&mut host));
}

#[test]
fn planted_defects_of_reads_are_detected() {
    let (mut host, _) = unleased();
    assert_eq!(get(&mut host), None);
    let planted = Planted::new("a read that waited served without a look at the leases");
    host.wait(ms(200));
    assert_eq!(host.last_reply(), Some(Reply::Value(None)));
    drop(planted);
    let (mut host, link) = unleased();
    host.echo(link);
    host.ask("k", Ask::Get);
    host.change(vec![], vec![(slot(0), held(2, ME, &[B], Some(C)))]);
    let _planted = Planted::new("a read checked only before its value is read");
    read(&mut host);
    assert_eq!(host.last_reply(), Some(Reply::Value(None)));
}
