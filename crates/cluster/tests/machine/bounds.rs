//! Tests the limits on how long requests and records may wait, and on how many.

use std::time::Duration;

use cluster::{
    Action, Ask, Beacon, Condition, Config, Epoch, Event, Link, Lsn, Message, Number, OpId,
    Planted, Refusal, Reply, SlotMessage, Standing, State, Storage as _,
};

use crate::host::{B, C, Host, ME, held, put, slot};

fn put_as(client: u64, number: u64) -> Ask {
    let request = Some((client, number));
    Ask::Put { value: (*b"v").into(), expires_at_ms: None, condition: None, request }
}

fn nothing(commit: Lsn) -> SlotMessage {
    let (held, is_empty, records, is_last) = (commit, commit == Lsn(0), Vec::new(), true);
    SlotMessage::State(State { commit, held, is_empty, records, is_last })
}

/// Returns a primary whose replica has acknowledged the initial reconciliation of their logs, and
/// nothing after it.
fn primary(config: Config) -> Host {
    let mut host = Host::with(config, Standing::Serving, vec![(slot(0), held(1, ME, &[B], None))]);
    host.connect_all();
    let link = host.out(B);
    host.tell(link, 1, nothing(Lsn(0)));
    host.ack(link);
    host.wait(Duration::from_millis(20));
    host
}

#[test]
fn writes_are_refused_as_busy_once_the_pending_bytes_reach_the_limit() {
    const HEAD_LEN: usize = 48 + 1;
    let config = Config { pending_len_max: 1000, ..Config::default() };
    let mut host = primary(config);
    assert_eq!(host.ask("a", put(&[b'v'; 999 - HEAD_LEN])), None, "it waits");
    assert_eq!(host.ask("b", put(b"")), None, "one byte was left");
    assert_eq!(host.ask("c", put(b"")), Some(Reply::Refused(Refusal::Busy)));
    let mut host = primary(Config { pending_len_max: 1000, ..Config::default() });
    assert_eq!(host.ask("a", put(&[b'v'; 1000 - HEAD_LEN])), None);
    assert_eq!(host.ask("b", put(b"")), Some(Reply::Refused(Refusal::Busy)));
    let link = host.out(B);
    host.ack(link);
    assert_eq!(host.ask("b", put(b"")), None, "what is committed makes room");
}

#[test]
fn a_sole_member_with_a_failed_disk_still_serves_reads_of_committed_data() {
    let mut host = Host::new(vec![(slot(0), held(1, ME, &[], None))]);
    assert!(matches!(host.ask("k", put(b"v")), Some(Reply::Stored(_))));
    host.step(Event::StorageFailed);
    assert_eq!(host.ask("k", put(b"v")), Some(Reply::Refused(Refusal::Broken)));
    assert_eq!(host.ask("k", Ask::Get), None, "it is being read");
    assert!(host.actions.iter().any(|action| matches!(action, Action::Read { .. })));
    host.change(vec![], vec![(slot(0), held(2, ME, &[B], None))]);
    assert_eq!(host.ask("k", Ask::Get), Some(Reply::Refused(Refusal::Failed)), "another can");
}

#[test]
fn a_learner_that_is_counted_holds_up_commits_for_half_a_second_at_most() {
    let mut host = Host::new(vec![(slot(0), held(1, ME, &[], None))]);
    host.ask("before", put(b"v"));
    host.change(vec![], vec![(slot(0), held(2, ME, &[], Some(B)))]);
    host.connect_all();
    let link = host.out(B);
    host.tell(link, 2, nothing(Lsn(0)));
    // The learner receives and acknowledges everything, and knows that it has caught up. It has not
    // acknowledged the next write.
    for _ in 0..10 {
        let pages: Vec<_> = host
            .actions
            .iter()
            .filter_map(|action| match action {
                Action::ReadPage(ticket) => Some(*ticket),
                _ => None,
            })
            .collect();
        host.actions.retain(|action| !matches!(action, Action::ReadPage(_)));
        for ticket in pages {
            let page = host.storage.page(ticket.slot, ticket.above, ticket.len_max);
            host.step(Event::PageDone(ticket, page));
        }
        host.ack(link);
        host.wait(Duration::from_millis(50));
    }
    // Without a lease of its own, the learner counts for commits, but its promotion is not
    // requested.
    assert_eq!(host.asked(), []);
    let mut longest = Duration::ZERO;
    let mut taken = 0;
    for round in 0..10 {
        // The peer acknowledges steadily: one of the forty messages every 90 ms.
        let (begun, before) = (host.now, host.count(link));
        for index in 0..39 {
            host.ask(&format!("k{round}-{index}"), put(b"v"));
        }
        let mut reply = host.ask("last", put(b"v"));
        while reply.is_none() && host.now.since(begun) < Duration::from_secs(3) {
            host.wait(Duration::from_millis(90));
            let acked = host.now.since(begun).as_millis() as u64 / 90;
            host.ack_upto(link, before + acked);
            reply = host.last_reply();
        }
        longest = longest.max(host.now.since(begun));
        taken += usize::from(host.now.since(begun) > Duration::from_millis(100));
        host.ack(link);
        host.wait(Duration::from_millis(70));
    }
    assert!(longest <= Duration::from_millis(600), "{longest:?}");
    assert!(taken > 0, "it was never counted: this test shows nothing");
}

#[test]
fn rapid_map_changes_share_their_lease_renewals() {
    let mut host = Host::new(vec![(slot(0), held(1, ME, &[B], None))]);
    host.connect_all();
    host.wait(Duration::from_millis(200));
    host.actions.clear();
    for epoch in 2..52 {
        host.change(vec![], vec![(slot(0), held(epoch, ME, &[B], None))]);
        host.wait(Duration::from_millis(10));
    }
    let is_beacon = |a: &&Action| matches!(a, Action::Send(Link::Out(..), Message::Beacon(_)));
    let beacons = host.actions.iter().filter(is_beacon).count();
    assert!((10..=22).contains(&beacons), "{beacons} in half a second");
    let last = host.actions.iter().rfind(is_beacon);
    let newest = host.machine.map().version();
    let Some(Action::Send(_, Message::Beacon(Beacon { version, .. }))) = last else { panic!() };
    assert!(version.0 + 3 >= newest.0, "the news goes out soon");
}

#[test]
fn beyond_1024_clients_a_slot_forgets_only_those_that_are_silent_for_a_short_age_r24() {
    // Beyond 1,024 clients, a slot forgets those that have been silent for a shorter age, which is
    // two seconds here.
    let mut host = primary(Config { request_age: Duration::from_secs(60), ..Config::default() });
    let link = host.out(B);
    let peer = host.greet(B);
    let keep_alive = |host: &mut Host, time_ms| {
        for _ in 0..time_ms / 100 {
            host.beacon(peer);
            host.wait(Duration::from_millis(100));
            host.ack(link);
        }
    };
    keep_alive(&mut host, 1900);
    for client in 1..=1500 {
        assert_eq!(host.ask("a", put_as(client, 1)), None);
        host.ack(link);
    }
    keep_alive(&mut host, 1900);
    assert_eq!(host.storage.request_count(slot(0)), 1500);
    keep_alive(&mut host, 10_000);
    let clients = host.storage.requests(slot(0), Lsn(0)).into_iter().map(|it| it.request.client);
    assert!(clients.eq(477..=1500));
}

#[test]
fn primary_and_replicas_forget_the_requests_of_clients_that_stay_silent_r24() {
    let age = Duration::from_secs(60);
    let mut host = primary(Config { request_age: age, ..Config::default() });
    let link = host.out(B);
    assert_eq!(host.ask("a", put_as(7, 1)), None);
    host.ack(link);
    let keep_alive = |host: &mut Host, time: Duration| {
        let peer = host.greet(B);
        let end = host.now + time;
        while host.now < end {
            host.beacon(peer);
            host.wait(Duration::from_millis(100));
            host.ack(link);
        }
    };
    keep_alive(&mut host, age);
    assert!(host.storage.request(slot(0), 7).is_some(), "an age has not passed since");
    assert_eq!(host.ask("b", put_as(8, 1)), None);
    host.ack(link);
    host.actions.clear();
    keep_alive(&mut host, age);
    assert_eq!(host.storage.request(slot(0), 7), None);
    assert!(host.storage.request(slot(0), 8).is_some(), "this one is younger");
    let told = host.sent().into_iter().any(|sent| {
        matches!(sent, SlotMessage::Commit { request_floor, .. } if request_floor > Epoch(1).lsn(1))
    });
    assert!(told, "the backup forgets what its primary forgets");
    let mut backup = Host::new(vec![(slot(0), held(1, B, &[ME, C], None))]);
    let link = backup.greet(B);
    let (commit, floor, request_floor) = (Epoch(1).lsn(9), Lsn(0), Epoch(1).lsn(5));
    for _ in 0..3 {
        backup.tell(link, 1, SlotMessage::Commit { commit, floor, request_floor, has_reads: true });
        backup.wait(Duration::from_millis(20));
    }
    assert_eq!(backup.storage.request_floors, [(slot(0), request_floor)], "once");
}

#[test]
fn the_table_of_client_requests_is_sent_in_chunks_of_the_usual_length() {
    const COUNT: u64 = 100;
    let config = Config { chunk_len: 48 * 30, ..Config::default() };
    let mut host = Host::with(config, Standing::Serving, vec![(slot(0), held(1, ME, &[], None))]);
    for client in 0..COUNT {
        host.ask("k", put_as(client, 1));
    }
    host.change(vec![], vec![(slot(0), held(2, ME, &[], Some(B)))]);
    host.connect_all();
    let link = host.out(B);
    host.sent();
    host.tell(link, 2, nothing(Lsn(0)));
    let lens = host.sent().into_iter().filter_map(|sent| match sent {
        SlotMessage::Chunk { records, .. } => Some(records.len()),
        _ => None,
    });
    assert_eq!(lens.collect::<Vec<_>>(), [30, 30, 30, 10]);
}

/// Returns the reply to a conditional write that waited for a pending record while its primary had
/// no lease.
fn reply_after_pending_record() -> Option<Reply> {
    let absent = Ask::Put {
        value: (*b"w").into(),
        expires_at_ms: None,
        condition: Some(Condition::Absent),
        request: None,
    };
    let mut host = primary(Config::default());
    assert_eq!(host.ask("k", put(b"v")), None);
    assert_eq!(host.ask("k", absent), None, "it waits for the record");
    let second = host.last_op();
    let link = host.out(B);
    host.ack(link);
    assert!(matches!(host.reply(OpId(second.0 - 1)), Some(Reply::Stored(_))));
    host.reply(second)
}

/// The acknowledgement of a record may have been sent before a request began to wait for that
/// record. It proves that the record is committed, but not that this server is still the primary.
/// So the reply needs the same leases as a read.
#[test]
fn a_reply_that_depends_on_a_pending_record_needs_the_same_leases_as_a_read_r13() {
    assert_eq!(reply_after_pending_record(), Some(Reply::Refused(Refusal::Stopped)));
    let _planted = Planted::new("a pending state told without a lease");
    let told = reply_after_pending_record();
    assert!(matches!(told, Some(Reply::ConditionFailed(_))), "the planted defect shows: {told:?}");
}

/// Returns the reply to a write that needs two copies, if the replica is lost before it has the
/// record.
fn reply_when_a_copy_is_lost() -> Option<Reply> {
    let mut host = primary(Config::default());
    host.answer(Number(0), Some(2));
    assert_eq!(host.ask("k", put(b"v")), None, "it waits for the backup");
    let first = host.last_op();
    host.change(vec![], vec![(slot(0), held(2, ME, &[], None))]);
    assert_eq!(host.ask("k", put(b"v")), Some(Reply::Refused(Refusal::FewCopies)));
    assert_eq!(host.ask("k", Ask::Get), None, "reads go on");
    host.answer(Number(0), None);
    assert!(matches!(host.ask("k", put(b"v")), Some(Reply::Replaced(_))));
    host.reply(first)
}

#[test]
fn with_too_few_copies_a_new_write_is_refused_and_a_pending_one_has_an_unknown_outcome() {
    assert_eq!(reply_when_a_copy_is_lost(), Some(Reply::Unknown));
    let _planted = Planted::new("acknowledged on fewer copies than a write must be on");
    assert!(matches!(reply_when_a_copy_is_lost(), Some(Reply::Stored(_))));
}

#[test]
fn a_message_with_an_lsn_from_a_future_epoch_closes_the_connection_p7() {
    let mut host = Host::new(vec![(slot(0), held(1, B, &[ME], None))]);
    let link = host.greet(B);
    host.tell(link, 1, SlotMessage::Open { commit: Lsn(0), is_learner: false, above: Lsn(0) });
    let far = Lsn::new(2, 1);
    let commit = |commit| SlotMessage::Commit {
        commit,
        floor: Lsn(0),
        request_floor: Lsn(0),
        has_reads: true,
    };
    host.actions.clear();
    host.tell(link, 1, commit(Lsn::new(1, 0)));
    assert!(!host.actions.contains(&Action::Close(link)));
    host.tell(link, 1, commit(far));
    assert!(host.actions.contains(&Action::Close(link)));
    assert_eq!(host.storage.commit_point(slot(0)), Lsn::new(1, 0));
    host.tell(link, 1, commit(Lsn::new(1, 1)));
    assert_eq!(host.storage.commit_point(slot(0)), Lsn::new(1, 0), "the session is over");
}

#[test]
fn the_map_alone_makes_a_write_need_two_copies_and_min_copies_overrides_it_r150() {
    let mut host = primary(Config::default());
    host.change_needing_two_copies(vec![(slot(0), held(2, ME, &[], None))]);
    assert_eq!(host.ask("k", put(b"v")), Some(Reply::Refused(Refusal::FewCopies)));
    host.answer(Number(0), Some(1));
    assert!(matches!(host.ask("k", put(b"v")), Some(Reply::Stored(_))));
}
