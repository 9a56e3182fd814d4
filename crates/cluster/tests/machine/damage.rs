//! Tests copies that are partly unreadable, or whose transfer is incomplete (R4, R80).

use std::time::Duration;

use cluster::{
    Action, Ask, Change, Epoch, Event, Link, Lsn, Record, Refusal, Reply, SlotMessage, Storage as _,
};

use crate::host::{B, C, Host, ME, held, put, record, slot};
use crate::moves::follow;
use crate::reads::ms;
use crate::repairs::{damage, fetched, replica};

fn open(is_learner: bool) -> SlotMessage {
    SlotMessage::Open { commit: Lsn(0), is_learner, above: Lsn(0) }
}

fn prepare(counter: u64, key: &str, value_len: usize) -> SlotMessage {
    SlotMessage::Prepare { commit: None, record: record(1, counter, key, value_len) }
}

/// The connections between this server and `B`.
#[derive(Clone, Copy)]
struct Links {
    inward: Link,
    outward: Link,
}

/// Lets `count` tenths of a second pass. `B` and the ECS stay in contact, but answer no request.
fn wait_tenths(host: &mut Host, links: Links, count: usize) {
    for _ in 0..count {
        host.echo(links.inward);
        host.ack(links.outward);
        host.hear_ecs();
        host.wait(ms(100));
    }
}

fn pending_record() -> Record {
    record(1, 3, "c", 9)
}

/// Returns a replica that cannot read its pending record, and whose primary has asked for that
/// record.
fn asked_for_damaged_record() -> (Host, Links) {
    let (mut host, inward) = replica(held(1, B, &[ME, C], None));
    let links = Links { inward, outward: host.out(B) };
    host.tell(inward, 1, SlotMessage::Prepare { commit: None, record: pending_record() });
    damage(&mut host, &pending_record());
    assert_eq!(reported(&mut host, links, 1), None, "less than it holds is a lie");
    (host, links)
}

/// Makes `B` ask for the records above its commit point. Returns the records that the server
/// reports.
fn reported(host: &mut Host, links: Links, epoch: u32) -> Option<Vec<Record>> {
    let is_learner = !host.machine.map().slot(slot(0)).is_member(ME);
    let open = SlotMessage::Open { commit: Epoch(1).lsn(2), is_learner, above: Lsn(0) };
    host.sent();
    host.tell(links.inward, epoch, open);
    host.sent().into_iter().find_map(|message| match message {
        SlotMessage::State(state) => Some(state.records),
        _ => None,
    })
}

#[test]
fn a_member_that_cannot_read_a_record_reports_nothing_until_it_is_repaired_r80() {
    let (mut host, links) = asked_for_damaged_record();
    wait_tenths(&mut host, links, 1);
    host.tell(links.outward, 1, fetched(&pending_record()));
    wait_tenths(&mut host, links, 20);
    assert_eq!(host.asked(), [], "it keeps its role");
    assert_eq!(reported(&mut host, links, 1), Some(vec![pending_record()]));
}

#[test]
fn a_member_that_resigns_for_damage_keeps_its_copy_and_repairs_it_as_a_learner_r80() {
    let (mut host, links) = asked_for_damaged_record();
    wait_tenths(&mut host, links, 9);
    assert_eq!(host.asked(), [], "a repair may still come");
    wait_tenths(&mut host, links, 4);
    let change = Change::Resign { slot: slot(0), epoch: Epoch(1) };
    assert_eq!(host.asked(), [change], "once, until it is settled");

    host.change(vec![], vec![(slot(0), held(2, B, &[C], None))]);
    host.change(vec![], vec![(slot(0), held(3, B, &[C], Some(ME)))]);
    let names = reported(&mut host, links, 3).unwrap();
    assert_eq!(names.iter().map(|it| it.lsn).collect::<Vec<_>>(), [pending_record().lsn]);
    assert_eq!(host.storage.read(slot(0), b"a"), Some(record(1, 1, "a", 9)));

    assert_eq!(host.storage.damaged_count(slot(0)), 1);
    for _ in 0..20 {
        wait_tenths(&mut host, links, 1);
        host.tell(links.outward, 3, fetched(&pending_record()));
    }
    assert_eq!(host.storage.damaged_count(slot(0)), 0);
    assert_eq!(reported(&mut host, links, 3), Some(vec![pending_record()]));
}

/// Sends a client's get for the key `k`, whose record cannot be read. Returns the reply.
fn get_damaged(host: &mut Host) -> Option<Reply> {
    host.ask("k", Ask::Get);
    let reads = host.actions.extract_if(.., |action| matches!(action, Action::Read { .. }));
    if let Some(Action::Read { ticket, key }) = reads.last() {
        assert_eq!(host.storage.read(slot(0), &key), None);
        host.step(Event::ReadFailed(ticket));
    }
    host.last_reply()
}

/// Returns the only member of slot 0, and the record of `k` before it was damaged.
fn damaged_primary() -> (Host, Record) {
    let mut host = Host::new(vec![(slot(0), held(1, ME, &[], None))]);
    host.wait(ms(20));
    assert!(matches!(host.ask("k", put(b"v")), Some(Reply::Stored(_))));
    let good = host.storage.read(slot(0), b"k").unwrap();
    damage(&mut host, &good);
    (host, good)
}

/// Makes `B` the replica of slot 0.
fn add_replica(host: &mut Host) -> Links {
    host.change(vec![], vec![(slot(0), held(2, ME, &[B], None))]);
    host.wait(ms(20));
    host.connect_all();
    follow(host, B);
    let links = Links { inward: host.greet(B), outward: host.out(B) };
    wait_tenths(host, links, 1);
    links
}

#[test]
fn the_only_member_reports_an_unreadable_record_and_serves_the_others_r4() {
    let (mut host, _) = damaged_primary();
    assert_eq!(get_damaged(&mut host), Some(Reply::Refused(Refusal::Broken)));
    host.wait(ms(3000));
    assert_eq!(host.asked(), [], "the only copy stays");
    assert!(matches!(host.ask("other", put(b"v")), Some(Reply::Stored(_))));
}

#[test]
fn a_primary_fetches_an_unreadable_record_from_its_replica_and_keeps_its_role_r80() {
    let (mut host, good) = damaged_primary();
    let links = add_replica(&mut host);
    assert_eq!(get_damaged(&mut host), Some(Reply::Refused(Refusal::Stopped)));
    wait_tenths(&mut host, links, 1);
    host.tell(links.outward, 2, fetched(&good));
    wait_tenths(&mut host, links, 30);
    assert_eq!(host.asked(), []);
    assert_eq!(host.storage.read(slot(0), b"k"), Some(good));
}

#[test]
fn an_unrepaired_primary_stops_serving_until_the_ecs_answers_its_resignation_r4() {
    let (mut host, _) = damaged_primary();
    let links = add_replica(&mut host);
    assert_eq!(get_damaged(&mut host), Some(Reply::Refused(Refusal::Stopped)));
    wait_tenths(&mut host, links, 19);
    assert_eq!(host.asked(), [], "a repair may still come");
    wait_tenths(&mut host, links, 3);
    assert_eq!(host.asked(), [Change::Resign { slot: slot(0), epoch: Epoch(2) }]);
    assert_eq!(host.ask("other", Ask::Get), Some(Reply::Refused(Refusal::Stopped)));
    assert_eq!(host.ask("other", put(b"v")), Some(Reply::Refused(Refusal::Stopped)));

    // The ECS refuses the resignation, which means that no better copy exists. So the primary
    // serves again.
    host.settle();
    assert_eq!(host.ask("other", put(b"v")), None, "it waits for the replica");
    host.ack(links.outward);
    assert!(matches!(host.last_reply(), Some(Reply::Stored(_))));
}

#[test]
fn a_learner_whose_chunk_failed_half_way_is_not_empty() {
    let mut host = Host::new(vec![(slot(0), held(1, B, &[C], Some(ME)))]);
    let link = host.greet(B);
    host.storage.room = 1;
    let records = vec![record(1, 1, "a", 9), record(1, 2, "b", 9)];
    host.tell(link, 1, SlotMessage::Chunk { records, upto: Epoch(1).lsn(2) });
    assert!(host.actions.contains(&Action::Close(link)), "no room");
    host.storage.room = usize::MAX;
    let link = host.greet(B);
    host.sent();
    host.tell(link, 1, open(true));
    let sent = host.sent();
    assert!(
        matches!(&sent[..], [SlotMessage::State(s)] if !s.is_empty && s.held == Lsn(0)),
        "{sent:?}"
    );
}

#[test]
fn a_replica_reports_its_pending_records_in_parts_that_together_are_complete() {
    const COUNT: u64 = 40;
    let mut host = Host::new(vec![(slot(0), held(1, B, &[ME], None))]);
    let link = host.greet(B);
    // Reconcile first, because records that arrive earlier would count as part of an unfinished
    // copy (R100).
    host.tell(link, 1, open(false));
    for counter in 1..=COUNT {
        host.tell(link, 1, prepare(counter, &format!("k{counter}"), 5_000));
    }
    host.sent();
    let mut above = Lsn(0);
    let mut stated = Vec::new();
    for part in 0.. {
        host.tell(link, 1, SlotMessage::Open { commit: Lsn(0), is_learner: false, above });
        let sent = host.sent();
        let [SlotMessage::State(state)] = &sent[..] else { panic!("{sent:?}") };
        assert!(state.records.len() <= 13, "about 64 KiB");
        stated.extend(state.records.iter().map(|record| record.lsn.counter()));
        if state.is_last {
            assert_eq!(part, 3);
            break;
        }
        above = state.records.last().unwrap().lsn;
    }
    assert_eq!(stated, (1..=COUNT).collect::<Vec<_>>());
    assert_eq!(host.storage.pending(slot(0)).len() as u64, COUNT);
}

#[test]
fn a_primary_asks_for_each_part_and_adopts_what_it_lacks() {
    let mut host = Host::new(vec![(slot(0), held(1, ME, &[B], None))]);
    host.wait(Duration::from_millis(20));
    host.connect_all();
    let link = host.out(B);
    host.sent();
    let state = |records: Vec<Record>, is_last| {
        let (commit, held, is_empty) = (Lsn(0), Lsn(0), false);
        SlotMessage::State(cluster::State { commit, held, is_empty, records, is_last })
    };
    let lsn = |counter| Epoch(0).lsn(counter);
    host.tell(link, 1, state(vec![record(0, 1, "a", 9)], false));
    let next = SlotMessage::Open { commit: Lsn(0), is_learner: false, above: lsn(1) };
    assert_eq!(host.sent(), [next]);
    assert_eq!(host.storage.pending(slot(0)).len(), 1, "kept as it came");
    host.tell(link, 1, state(vec![record(0, 2, "b", 9)], true));
    let pending: Vec<_> = host.storage.pending(slot(0)).iter().map(|info| info.lsn).collect();
    assert_eq!(pending, [lsn(1), lsn(2)]);
    assert_eq!(host.sent(), [], "it stated all there is");
    // After a part that makes no progress, the primary would request the same part forever. So it
    // asks for the copy's state from the beginning.
    let mut host = Host::new(vec![(slot(0), held(1, ME, &[B], None))]);
    host.wait(Duration::from_millis(20));
    host.connect_all();
    let link = host.out(B);
    host.sent();
    host.tell(link, 1, state(vec![], false));
    assert_eq!(host.sent(), []);
    host.wait(Duration::from_millis(50));
    let again = SlotMessage::Open { commit: Lsn(0), is_learner: false, above: Lsn(0) };
    assert!(host.sent().contains(&again));
}
