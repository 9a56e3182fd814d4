//! Tests that a server leaves at its own request only if enough servers remain to hold all copies
//! (R149), and when a write needs two copies (R150).

use cluster::coordinator::{Answer, Command, Settings, SurvivingCopies};
use cluster::{Change, Planted, Standing, Version};

use crate::play::{Play, id, ms, small};

/// Returns a settled cluster of servers that are numbered from 1.
fn cluster_with(settings: Settings, server_count: u128) -> Play {
    let mut play = Play::new(settings);
    (1..=server_count).for_each(|name| play.start(id(name)));
    play.settle();
    play
}

fn cluster(server_count: u128) -> Play {
    cluster_with(small(), server_count)
}

fn standing(play: &Play, name: u128) -> Standing {
    play.map().known_servers()[&id(name)].standing
}

fn lose(play: &mut Play, name: u128) {
    play.cut(id(name));
    play.remove_absent(id(name));
}

fn refusing_count(play: &Play) -> usize {
    play.machine.status(play.now, 0).slots.refusing_writes
}

#[test]
fn simultaneous_leaves_are_granted_only_while_enough_servers_remain_for_all_copies_r149() {
    for (replica_count, server_count) in [(3, 3), (3, 5), (2, 3), (1, 2), (3, 2)] {
        let mut play = cluster_with(Settings { replica_count, ..small() }, server_count);
        (1..=server_count).for_each(|name| play.ask(id(name), vec![Change::Leave]));
        assert_eq!(play.map().ring().servers().len(), replica_count.min(server_count as usize));
    }
}

/// Runs `happening` in a cluster of four servers, and then makes server 1 ask to leave. Returns
/// that server's standing: `Leaving` if the request was granted, or else `Serving`.
fn standing_after(happening: fn(&mut Play)) -> Standing {
    let mut play = cluster(4);
    happening(&mut play);
    play.ask(id(1), vec![Change::Leave]);
    standing(&play, 1)
}

#[test]
fn a_server_that_is_unseen_stopping_leaving_or_failed_does_not_count_as_remaining_r149() {
    assert_eq!(standing_after(|_| {}), Standing::Leaving);
    let happenings: [fn(&mut Play); 5] = [
        |play| play.cut(id(2)),
        |play| play.ask(id(2), vec![Change::Stop]),
        |play| play.ask(id(2), vec![Change::Fail]),
        |play| assert_eq!(play.command(Command::Leave(id(2))), Answer::Done),
        |play| {
            play.restart_ecs(Version(1));
            play.register(id(1));
        },
    ];
    for (index, happening) in happenings.into_iter().enumerate() {
        assert_eq!(standing_after(happening), Standing::Serving, "{index}");
    }
    let _planted = Planted::new("an unseen server counted as remaining");
    assert_eq!(standing_after(happenings[0]), Standing::Leaving);
}

/// In a cluster of four servers, makes server 1 ask to leave, runs `happening`, and then makes
/// server 1 stop without finishing its leave. Returns that server's standing.
fn standing_after_abandoned_leave(happening: fn(&mut Play)) -> Standing {
    let mut play = cluster(4);
    play.ask(id(1), vec![Change::Leave]);
    happening(&mut play);
    play.ask(id(1), vec![Change::Leave, Change::Stop]);
    assert!(play.map().is_stopping(id(1)));
    assert_eq!(play.map().ring().contains(id(1)), standing(&play, 1) == Standing::Serving);
    standing(&play, 1)
}

#[test]
fn an_abandoned_leave_is_cancelled_if_too_few_servers_remain_r149() {
    let another_stops = |play: &mut Play| play.ask(id(2), vec![Change::Stop]);
    assert_eq!(standing_after_abandoned_leave(|_| {}), Standing::Leaving);
    assert_eq!(standing_after_abandoned_leave(another_stops), Standing::Serving);
    let _planted = Planted::new("a leave kept though too few remain");
    assert_eq!(standing_after_abandoned_leave(another_stops), Standing::Leaving);
}

/// Returns a cluster in which server 3 is the last member of all slots and is absent. Servers 1 and
/// 2 are back with older copies, and 4 and 5 are new.
fn cluster_without_its_last_member() -> Play {
    let mut play = cluster(3);
    lose(&mut play, 1);
    lose(&mut play, 2);
    play.cut(id(3));
    [1, 2, 4, 5].into_iter().for_each(|name| play.start(id(name)));
    play.wait(ms(12_000));
    play
}

#[test]
fn no_server_leaves_at_its_own_request_while_a_slot_is_unserved_r149() {
    let mut play = cluster_without_its_last_member();
    play.ask(id(2), vec![Change::Leave]);
    assert_eq!(standing(&play, 2), Standing::Serving);
}

#[test]
fn the_hint_for_unserved_slots_advises_recovery_and_omits_the_warning_about_one_copy_r150() {
    let mut play = cluster_without_its_last_member();
    for _ in 0..2 {
        let hints = play.machine.status(play.now, 0).hints.concat();
        assert!(hints.contains("cluster recover") && !hints.contains("one disk"), "{hints}");
        play.command(Command::Leave(id(3)));
    }
}

#[test]
fn a_write_needs_two_copies_once_all_slots_have_had_three_r150() {
    let mut play = cluster(2);
    play.start(id(3));
    assert!(!play.map().needs_two_copies(), "the third copies are being made");
    play.settle();
    assert!(play.map().needs_two_copies());
    assert!(cluster_with(Settings { replica_count: 5, ..small() }, 3).map().needs_two_copies());
    assert!(!cluster_with(Settings { replica_count: 2, ..small() }, 4).map().needs_two_copies());
}

#[test]
fn the_two_copy_rule_survives_absences_and_restarts_until_an_operator_shrinks_the_cluster_r150() {
    let mut play = cluster(4);
    for name in [4, 3, 2] {
        lose(&mut play, name);
        play.wait(ms(12_000));
        if name > 2 {
            play.settle();
        }
    }
    assert_eq!([2, 3, 4].map(|name| standing(&play, name)), [Standing::Away; 3]);
    play.restart_ecs(play.map().version());
    play.register(id(1));
    assert_eq!(refusing_count(&play), 16);
    let hints = play.machine.status(play.now, 0).hints;
    let ways_out = "Run `kvclient cluster leave` for each absent server that will never come back (127.0.0.1:2, 127.0.0.1:3, 127.0.0.1:4)";
    assert!(hints[0].contains(ways_out), "{hints:?}");

    assert_eq!(play.command(Command::Leave(id(4))), Answer::Done);
    assert_eq!(refusing_count(&play), 16, "three servers are left");
    assert_eq!(play.command(Command::Leave(id(3))), Answer::Done);
    assert_eq!(refusing_count(&play), 0);

    play.start(id(2));
    play.start(id(5));
    play.settle();
    assert!(play.map().needs_two_copies(), "it has grown again");
}

#[test]
fn a_leaving_server_that_still_holds_copies_does_not_restore_the_two_copy_rule_r150() {
    let mut play = cluster(3);
    let version = play.map().version();
    assert_eq!(play.command(Command::Leave(id(3))), Answer::Done);
    play.settle();
    assert!(play.maps.iter().all(|map| map.version() <= version || !map.needs_two_copies()));
}

#[test]
fn a_recovery_ends_the_two_copy_rule_only_if_fewer_than_three_servers_remain_r150() {
    for (server_count, needs_two) in [(5, false), (6, true)] {
        let mut play = cluster(server_count);
        let lost: Vec<_> = play.map().slot(crate::play::slot(0)).members().collect();
        lost.iter().for_each(|server| play.cut(*server));
        let others = (1..=server_count).map(id).filter(|server| !lost.contains(server));
        let copies = others.map(|server| (server, Vec::new())).collect();
        let surviving = SurvivingCopies { lost: lost.into_iter().collect(), copies };
        let number = play.machine.recovery(play.now, &surviving).number;
        assert_eq!(play.recover(surviving, number), Answer::Done);
        assert_eq!(play.map().needs_two_copies(), needs_two);
    }
}

#[test]
fn min_copies_overrides_the_two_copy_rule_r150() {
    for (min_copies, expected) in [(None, 16), (Some(1), 0)] {
        let mut play = cluster_with(Settings { min_copies, ..small() }, 3);
        lose(&mut play, 3);
        assert_eq!(refusing_count(&play), 0);
        lose(&mut play, 2);
        assert_eq!(refusing_count(&play), expected);
    }
}
