//! Tests restore points, and how a primary serves the recorder of a history, which is a continuous
//! backup (R128, R132, R133).

use std::time::Duration;

use cluster::history::{
    Answer, ChainEnd, Job, Limits, Position, Range, Read, RecorderId, Refusal, Reply, Report,
    Request, RestorePointId, SlotPoint, SourceId, Stored, Take, Taker, TakerAction, TakerEvent,
};
use cluster::{Change, Config, Epoch, Lsn, Marks, ServerId, Slot, Standing, Storage as _, Time};
use hashring::Ring;

use crate::host::{B, Host, ME, held, put, slot};
use crate::moves::follow;
use crate::repairs::{assert_holds_unless_planted, unverified};

const CLUSTER: u128 = 5;
const TAKE: Take = Take { id: RestorePointId(1), recorder: Some(RecorderId(1)), pause_max_ms: 50 };

fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}

/// Returns the only member of slot 0.
fn alone(config: Config) -> Host {
    let slots = vec![(slot(0), held(1, ME, &[], None))];
    let mut host = Host::with_replicas(1, config, Standing::Serving, slots);
    host.wait(ms(10));
    host
}

fn ask(host: &mut Host, request: Request) -> Reply {
    let request = Request::from_line(request.to_line().as_bytes()).unwrap();
    let Host { machine, storage, actions, now, .. } = host;
    match machine.answer_history(*now, request, CLUSTER, storage, actions) {
        Answer::Now(reply) => Reply::from_line(reply.to_line().as_bytes()).unwrap(),
        Answer::Later(Job::Follow(_) | Job::Read { .. } | Job::Settle(_)) => Reply::Done,
    }
}

fn release(host: &mut Host) -> SlotPoint {
    let Reply::Released(report) = ask(host, Request::Release(TAKE.id)) else { panic!() };
    report.slots[0]
}

fn stored(recorder: u64, lsn: Lsn) -> Request {
    let positions = vec![Position { epoch: Epoch(1), lsn }];
    let recorder = RecorderId(recorder);
    let report = Stored { recorder, positions, restorable_at_ms: None, chain_ended_at_ms: None };
    Request::Stored(CLUSTER, report)
}

#[test]
fn a_write_during_the_pause_waits_for_the_release_and_is_not_in_the_restore_point_r128() {
    for is_durable_when_written in [false, true] {
        let mut host = alone(Config { is_durable_when_written, ..Config::default() });
        assert!(host.ask("before", put(b"v")).is_some());
        assert_eq!(ask(&mut host, Request::Pause(TAKE)), Reply::Done);
        assert_eq!(host.ask("after", put(b"v")), None);
        host.wait(ms(40));
        assert_eq!(host.last_reply(), None);
        let point = release(&mut host);
        assert_eq!((point.commit, point.is_exact), (Epoch(1).lsn(1), true));
        assert!(host.last_reply().is_some());
    }
}

#[test]
fn an_unreleased_pause_times_out_and_a_slot_that_then_commits_is_not_exact_r128() {
    for is_written in [false, true] {
        let mut host = alone(Config::default());
        ask(&mut host, Request::Pause(TAKE));
        if is_written {
            host.ask("k", put(b"v"));
        }
        host.wait(ms(50));
        assert_eq!(host.last_reply().is_some(), is_written);
        assert_eq!(release(&mut host).is_exact, !is_written);
    }
}

/// Returns the primary of slot 0, whose replica `B` has answered but has granted no lease.
fn with_replica() -> Host {
    let mut host = Host::new(vec![(slot(0), held(1, ME, &[B], None))]);
    host.wait(ms(20));
    host.connect_all();
    follow(&mut host, B);
    host.settle();
    host
}

#[test]
fn a_slot_is_exact_in_a_restore_point_only_with_leases_from_its_replicas_r128() {
    fn counts(host: &mut Host) -> bool {
        ask(host, Request::Pause(TAKE));
        release(host).is_exact
    }
    assert_holds_unless_planted("a slot that counts without leases", || {
        let mut host = with_replica();
        let counts_without = counts(&mut host);
        let link = host.greet(B);
        host.echo(link);
        !counts_without && counts(&mut host)
    });
}

#[test]
fn moves_wait_one_second_after_a_restore_point_attempt_even_if_more_attempts_follow_r128() {
    assert_holds_unless_planted("moves that go on between the tries of a moment", || {
        let mut host = with_replica();
        let link = host.greet(B);
        host.change_ring(Ring::from_tokens(4, [(slot(3), B)]).unwrap(), vec![]);
        let asked_after_tenths = (1..=15).find(|_| {
            ask(&mut host, Request::Pause(TAKE));
            release(&mut host);
            for _ in 0..10 {
                host.settle();
                host.echo(link);
                host.wait(ms(10));
            }
            host.asked().iter().any(|change| matches!(change, Change::HandOver { .. }))
        });
        matches!(asked_after_tenths, Some(10..=11))
    });
}

#[test]
fn no_increment_is_read_from_a_copy_that_may_lack_records_r130() {
    assert_holds_unless_planted("an increment read from an unverified copy", || {
        let Host { machine, storage, actions, now, .. } = &mut unverified(held(1, B, &[ME], None));
        let range = Range { slot: slot(0), epoch: Epoch(1), above: Lsn(0), upto: Epoch(1).lsn(2) };
        let source = SourceId { store: CLUSTER, life: 0 };
        let restore_point = Some(TAKE.id);
        let read = Read { source, restore_point, left_out: 0, len_max: 1, ranges: vec![range] };
        let answer = machine.answer_history(*now, Request::Read(read), CLUSTER, storage, actions);
        let Answer::Later(Job::Read { unreadable, .. }) = answer else { panic!("{answer:?}") };
        unreadable.contains(slot(0))
    });
}

#[test]
fn a_standalone_server_refuses_the_chain_of_another_incarnation_r133() {
    assert_holds_unless_planted("a chain that goes on after a standalone server's restart", || {
        let mut host = alone(Config { is_standalone: true, ..Config::default() });
        let own = host.machine.history_source(CLUSTER).unwrap();
        // This host's run id is 9, so 8 stands for another run of the server.
        let [of_own, of_other] = [9, 8].map(|life| {
            let source = SourceId { life, ..own };
            let read =
                Read { source, restore_point: None, left_out: 0, len_max: 1, ranges: Vec::new() };
            ask(&mut host, Request::Read(read))
        });
        of_own == Reply::Done
            && of_other == Reply::Refused(Refusal::ChainEnded(ChainEnd::OtherSource))
    });
}

#[test]
fn a_second_recorder_is_refused_r132() {
    let mut host = alone(Config::default());
    host.machine.limit_history(Limits { silence_max: ms(100), ..Limits::default() });
    assert_eq!(ask(&mut host, stored(2, Lsn(0))), Reply::Done);
    host.wait(ms(90));
    for request in [Request::Pause(TAKE), stored(1, Lsn(0))] {
        assert_eq!(ask(&mut host, request), Reply::Refused(Refusal::OtherRecorder));
    }
    let backup = Take { id: RestorePointId(2), recorder: None, ..TAKE };
    assert_eq!(ask(&mut host, Request::Pause(backup)), Reply::Done);
    host.wait(ms(10));
    assert_eq!(ask(&mut host, Request::Pause(TAKE)), Reply::Done);
}

#[test]
fn the_floor_waits_only_a_limited_time_for_a_recorder_that_does_not_advance_r132() {
    let mut host = alone(Config { tombstone_age: ms(100), ..Config::default() });
    host.machine.limit_history(Limits { hold_max: ms(1000), ..Limits::default() });
    for _ in 0..5 {
        host.ask("k", put(b"v"));
    }
    for _ in 0..3 {
        ask(&mut host, stored(1, Epoch(1).lsn(2)));
        host.wait(ms(300));
        assert_eq!(host.storage.tombstone_floor(slot(0)), Epoch(1).lsn(3));
    }
    ask(&mut host, stored(1, Epoch(1).lsn(2)));
    host.wait(ms(300));
    assert_eq!(host.storage.tombstone_floor(slot(0)), Epoch(1).lsn(5));
}

#[test]
fn the_floor_does_not_wait_for_a_history_that_was_ended_r132() {
    let mut host = alone(Config { tombstone_age: ms(100), ..Config::default() });
    for _ in 0..5 {
        host.ask("k", put(b"v"));
    }
    ask(&mut host, stored(1, Epoch(1).lsn(2)));
    host.wait(ms(300));
    assert_eq!(host.storage.tombstone_floor(slot(0)), Epoch(1).lsn(3));
    host.machine.forget_recorder_positions();
    host.wait(ms(300));
    assert_eq!(host.storage.tombstone_floor(slot(0)), Epoch(1).lsn(5));
}

#[test]
fn a_position_from_before_a_loss_or_of_another_cluster_is_refused_r133() {
    let mut host = alone(Config::default());
    let marks = Marks { lost_in: Epoch(2), ..Marks::NONE };
    host.change(vec![], vec![(slot(0), Slot { marks, ..held(2, ME, &[], None) })]);
    let ended = |end| Reply::Refused(Refusal::ChainEnded(end));
    for (cluster, epoch, expected) in [
        (CLUSTER, 2, Reply::Done),
        (CLUSTER, 1, ended(ChainEnd::LostRecords(slot(0)))),
        (CLUSTER + 1, 2, ended(ChainEnd::OtherSource)),
    ] {
        let range = Range { slot: slot(0), epoch: Epoch(epoch), above: Lsn(0), upto: Lsn(1) };
        let source = SourceId { store: cluster, life: 0 };
        let read =
            Read { source, restore_point: None, left_out: 0, len_max: 1, ranges: vec![range] };
        assert_eq!(ask(&mut host, Request::Read(read)), expected);
    }
}

#[test]
fn a_position_beyond_the_log_of_a_restarted_primary_is_refused_r133() {
    // The ECS has recorded no loss, and the disk holds the records up to 1.2.
    let (mut host, _) = crate::repairs::replica(held(1, B, &[ME], None));
    host.restart_as_image(vec![(slot(0), Slot { term: Epoch(3), ..held(3, ME, &[], None) })]);
    host.wait(ms(20));
    for (above, expected) in [
        (Epoch(1).lsn(2), Reply::Done),
        (Epoch(1).lsn(3), Reply::Refused(Refusal::ChainEnded(ChainEnd::LostRecords(slot(0))))),
        (Epoch(3).lsn(0), Reply::Done),
    ] {
        let range = Range { slot: slot(0), epoch: Epoch(1), above, upto: Epoch(3).lsn(0) };
        let source = SourceId { store: CLUSTER, life: 0 };
        let read =
            Read { source, restore_point: None, left_out: 0, len_max: 1, ranges: vec![range] };
        assert_eq!(ask(&mut host, Request::Read(read)), expected, "{above}");
    }
}

#[test]
fn the_release_waits_until_all_primaries_have_paused_and_a_late_primary_is_not_exact_r128() {
    let slots = vec![(slot(0), held(1, ME, &[], None)), (slot(1), held(1, B, &[], None))];
    let host = Host::new(slots);
    let map = host.machine.map();
    let released = |index: u16, primary: ServerId| {
        let (epoch, commit, lost_in) = (Epoch(1), Lsn(9), Epoch(0));
        let slot = slot(index);
        let point =
            SlotPoint { slot, primary, epoch, commit, lost_in, has_votes: false, is_exact: true };
        let (version, placements) = (map.version(), map.placements());
        let report = Report { version, placements, slots: vec![point], committed: Vec::new() };
        TakerEvent::Answered(primary, Reply::Released(report))
    };
    let to_both = |request: Request| [ME, B].map(|id| TakerAction::Send(id, request.clone()));
    for is_late in [false, true] {
        let mut actions = Vec::new();
        let mut taker = Taker::new(Time(0), TAKE, SourceId::default(), map, &mut actions);
        assert_eq!(std::mem::take(&mut actions), to_both(Request::Pause(TAKE)));
        let mut step = |after_ms, event| {
            taker.step(Time(0) + ms(after_ms), after_ms, event, &mut actions);
            std::mem::take(&mut actions)
        };
        assert_eq!(step(1, TakerEvent::Answered(ME, Reply::Done)), []);
        assert_eq!(step(49, TakerEvent::Tick), []);
        let paused = TakerEvent::Answered(B, Reply::Done);
        if is_late {
            assert_eq!(step(50, TakerEvent::Tick), to_both(Request::Release(TAKE.id)));
            assert_eq!(step(51, paused), []);
        } else {
            assert_eq!(step(50, paused), to_both(Request::Release(TAKE.id)));
        }
        assert_eq!(step(52, released(0, ME)), []);
        let [TakerAction::Finish(Reply::RestorePoint(restore_point))] =
            &step(53, released(1, B))[..]
        else {
            panic!()
        };
        let exact: Vec<bool> = restore_point.slots.iter().map(|point| point.is_exact).collect();
        assert_eq!((restore_point.at_ms, exact), (50, vec![true, !is_late]));
        assert!(!restore_point.is_exact(), "two slots have no primary");
    }
}
