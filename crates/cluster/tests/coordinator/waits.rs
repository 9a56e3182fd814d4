//! Tests that servers report the slots that they cannot serve yet because they wait for other
//! copies, and that operators can rely on these reports (R114).

use cluster::coordinator::{
    Answer, Command, Event, Health, PlannedCommand, Status, SurvivingCopies,
};
use cluster::{Change, Epoch, LogEnd, ServerId, Standing, ToEcs, Wait, WaitReport};

use crate::play::{Play, id, ms, slot, small};

const A: ServerId = ServerId(1);
const B: ServerId = ServerId(2);
const C: ServerId = ServerId(3);

fn three() -> Play {
    // Allow writes with one copy. Otherwise the last remaining server would refuse writes, whether
    // it waits or not.
    let settings = cluster::coordinator::Settings { min_copies: Some(1), ..small() };
    let mut play = Play::new(settings);
    [A, B, C].into_iter().for_each(|server| play.start(server));
    play.settle();
    play
}

/// Returns a cluster of which only `C` is left. It has restarted, and the others are still members.
fn restarted_alone() -> Play {
    let mut play = three();
    play.cut(A);
    play.cut(B);
    play.start(C);
    play
}

/// Makes `C` the only member of all slots, with the others' copies unchecked.
fn take_over(play: &mut Play) {
    for _ in 0..3 {
        let change = |(slot, at): (_, &cluster::Slot)| match at.backups.first() {
            _ if at.primary_id() != Some(C) => Change::Depose { slot, epoch: at.epoch },
            Some(&member) => Change::Exclude { slot, epoch: at.epoch, member },
            None => {
                let log_end = LogEnd { lsn: Epoch(1).lsn(1), is_unproven: false };
                Change::AskForChecks { slot, epoch: at.epoch, log_end }
            }
        };
        let changes = play.map().slots().map(change).collect();
        play.ask(C, changes);
    }
}

fn send(play: &mut Play, server: ServerId, reports: Vec<WaitReport>) {
    let mut request = play.request(server, Vec::new());
    if let ToEcs::Request { waits, .. } = &mut request {
        *waits = Some(reports);
    }
    play.step(Event::Received(play.actor(server).connection.unwrap(), request));
    play.deliver_all();
}

/// Makes a server report that it waits in all slots.
fn report(play: &mut Play, server: ServerId, wait: Wait) {
    let reports = play.map().slots().map(|(slot, at)| WaitReport { slot, term: at.term, wait });
    let reports = reports.collect();
    send(play, server, reports);
}

fn status(play: &Play) -> Status {
    let status = play.machine.status(play.now, 0);
    let json = serde_json::to_string(&status).unwrap();
    assert_eq!(serde_json::from_str::<Status>(&json).unwrap(), status);
    status
}

#[test]
fn a_slot_is_unserved_for_as_long_as_its_primary_reports_a_wait_r114() {
    for (wait, reason, words) in [
        (Wait::RejoinGrace, "rejoin_grace", "waits up to 10000 ms"),
        (Wait::WholeCopy, "whole_copy", "waits without a limit"),
        (Wait::BetterCopy, "better_copy", "because it lacks writes"),
    ] {
        let mut play = restarted_alone();
        take_over(&mut play);
        assert_eq!(status(&play).health(), Health::Degraded, "silence means served");

        report(&mut play, C, wait);
        play.wait(ms(2000));
        let found = status(&play);
        assert_eq!((found.health(), found.slots.waiting), (Health::Unserved, 16));
        let [shown] = &found.waits[..] else { panic!("{found:?}") };
        assert_eq!((shown.server, &*shown.reason, shown.slot_count), (C, reason, 16));
        assert_eq!(shown.awaited, [A, B]);
        let hint = &found.hints[0];
        assert!(hint.contains(words) && hint.contains("127.0.0.1:1, 127.0.0.1:2"), "{hint}");

        send(&mut play, C, Vec::new());
        assert_eq!(status(&play).health(), Health::Degraded);
    }
}

#[test]
fn a_wait_report_expires_with_its_connection_or_incarnation_or_term_r114() {
    let ends: [fn(&mut Play); 3] = [
        |play| {
            play.connect(C);
            play.ask(C, Vec::new());
        },
        |play| play.start(C),
        |play| {
            let led = play.map().slots().filter(|(_, at)| at.primary_id() == Some(C));
            let changes = led.map(|(slot, at)| Change::HandOver { slot, epoch: at.epoch, to: A });
            let changes = changes.collect();
            play.ask(C, changes);
            play.settle();
        },
    ];
    for end in ends {
        let mut play = three();
        report(&mut play, C, Wait::RejoinGrace);
        assert_eq!(status(&play).health(), Health::Unserved);
        end(&mut play);
        assert_eq!(status(&play).health(), Health::Good);
    }
}

#[test]
fn waits_of_replicas_and_of_copies_to_set_aside_are_listed_but_leave_slots_served_r114() {
    let mut play = three();
    let (index, at) = play.map().slots().find(|(_, at)| at.primary_id() != Some(C)).unwrap();
    let term = at.term;
    send(&mut play, C, vec![WaitReport { slot: index, term, wait: Wait::RejoinGrace }]);
    play.start_as(id(4), true, true);
    report(&mut play, id(4), Wait::SetAside);
    let found = status(&play);
    let waits: Vec<_> = found.waits.iter().map(|it| (&*it.reason, it.slot_count)).collect();
    assert_eq!(waits, [("rejoin_grace", 1), ("set_aside", 16)]);
    assert_eq!((found.health(), play.machine.unserved_count(play.now)), (Health::Good, 0));
}

#[test]
fn a_wait_report_for_an_unknown_slot_closes_the_connection_r114() {
    let mut play = three();
    send(&mut play, C, vec![WaitReport { slot: slot(16), term: Epoch(1), wait: Wait::WholeCopy }]);
    assert_eq!(play.actor(C).connection, None);
}

#[test]
fn only_the_leave_that_gives_up_the_last_whole_copy_needs_consent_r114() {
    for has_taken_over in [false, true] {
        for (wait, answer) in [
            (Wait::WholeCopy, Answer::WouldLoseData),
            (Wait::BetterCopy, Answer::WouldLoseData),
            (Wait::RejoinGrace, Answer::Done),
        ] {
            let mut play = restarted_alone();
            if has_taken_over {
                take_over(&mut play);
            }
            report(&mut play, C, wait);
            assert_eq!(play.command(Command::Leave(A)), Answer::Done);
            let plan = play.machine.plan(play.now, PlannedCommand::Leave(B));
            assert_eq!(play.command(Command::Leave(B)), answer);
            assert_eq!(plan.loss.is_some(), answer == Answer::WouldLoseData);

            if let Some(loss) = plan.loss {
                assert_eq!((loss.lost.server, loss.found[0].server), (B, C));
                assert_eq!(loss.partial, [(0, 15)]);
                assert_eq!(play.map().known_servers()[&B].standing, Standing::Serving);
                assert_eq!(play.command(Command::LeaveWithLoss(B)), Answer::Done);
            }
            assert_eq!(play.command(Command::Leave(B)), Answer::Already);
        }
    }
}

#[test]
fn a_leave_waits_for_the_report_of_a_member_that_has_just_restarted_or_begun_a_term_r114() {
    let is_early = |play: &Play| play.machine.awaits_wait_reports(play.now, B);
    let mut play = restarted_alone();
    assert!(!is_early(&play), "another whole copy may return");
    play.command(Command::Leave(A));
    assert!(is_early(&play));
    report(&mut play, C, Wait::WholeCopy);
    assert!(!is_early(&play));

    play.wait(ms(5000));
    take_over(&mut play);
    assert!(is_early(&play));
    send(&mut play, C, Vec::new());
    play.wait(ms(2900));
    assert!(is_early(&play));
    play.wait(ms(100));
    assert!(!is_early(&play));
}

#[test]
fn recover_shows_the_waiting_slots_and_makes_the_lost_servers_leave_r114() {
    for has_taken_over in [false, true] {
        let mut play = restarted_alone();
        if has_taken_over {
            take_over(&mut play);
        }
        report(&mut play, C, Wait::WholeCopy);
        let without = |lost: &[ServerId]| SurvivingCopies {
            lost: lost.iter().copied().collect(),
            copies: [(C, Vec::new())].into(),
        };
        let shown = play.machine.recovery(play.now, &without(&[A]));
        assert_eq!((shown.slots, shown.away[0].server, shown.away[0].slots), (16, B, 16));
        assert!(shown.refusal.unwrap().contains("may have complete copies"));

        let shown = play.machine.recovery(play.now, &without(&[A, B]));
        assert_eq!((shown.refusal, shown.partial), (None, vec![(0, 15)]));
        assert_eq!(play.recover(without(&[A, B]), shown.number), Answer::Done);
        for server in [A, B] {
            assert_eq!(play.map().known_servers()[&server].standing, Standing::Leaving);
        }
        assert!(play.map().slots().all(|(_, at)| at.is_member(C) && at.former.is_empty()));
    }
}
