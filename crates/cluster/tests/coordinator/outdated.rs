//! Tests that a cluster whose stored map is below the oldest supported format level serves nothing
//! until the level is raised (R155).

use cluster::coordinator::elastic::By;
use cluster::coordinator::{
    Answer, Command, Coordinator, Event, Health, Memory, Settings, Status, SurvivingCopies, Ticket,
};
use cluster::{Change, Incarnation, Level, Planted, Standing};

use crate::play::{Play, id, ms, slot, small};

/// Much longer than every timeout of the ECS.
const LONG_MS: u64 = 120_000;

/// Returns a cluster of three stopped servers, as a release with format level `level` left it. Only
/// the ECS runs.
fn stopped_at(level: Level, settings: Settings) -> Play {
    let mut play = Play::with_settings(settings, &[1, 2, 3]);
    play.restart_after_upgrade(level);
    play.step(Event::Tick);
    play
}

/// Starts servers, and lets them repeat their registrations for `time_ms`.
fn start(play: &mut Play, names: &[u128], time_ms: u64) {
    names.iter().for_each(|name| play.start(id(*name)));
    play.repeat_registrations(ms(time_ms));
}

/// Returns a cluster of level 7 whose third server has been missing for a long time.
fn without_third() -> Play {
    let mut play = stopped_at(Level(7), small());
    start(&mut play, &[1, 2], LONG_MS);
    play
}

/// Returns the connected servers whose registration was answered.
fn registered(play: &Play) -> Vec<u128> {
    let connected = play.actors.iter().filter(|(_, actor)| actor.connection.is_some());
    let answered = connected.filter(|(_, actor)| actor.incarnation > Incarnation(0));
    answered.map(|(server, _)| server.0).collect()
}

fn status(play: &Play) -> Status {
    play.machine.status(play.now, 0)
}

#[test]
fn no_registration_is_answered_and_nothing_decided_while_a_server_is_missing_r155() {
    let waits = |level| {
        let mut play = stopped_at(level, small());
        let stored = play.map().clone();
        // The fourth server is new.
        start(&mut play, &[1, 2, 4], LONG_MS);
        registered(&play).is_empty() && *play.map() == stored
    };
    assert!(waits(Level::BASE) && waits(Level(7)));
    assert!(!waits(Level::OLDEST));
    let _planted = Planted::new("a registration answered below the oldest level");
    assert!(!waits(Level(7)));
}

#[test]
fn a_request_to_fail_a_server_over_is_ignored_r155() {
    let mut play = stopped_at(Level(7), small());
    let stored = play.map().clone();
    let listed = stored.slot(slot(0));
    play.connect(listed.backups[0]);
    play.ask(listed.backups[0], vec![Change::Depose { slot: slot(0), epoch: listed.epoch }]);
    assert_eq!((play.map(), play.sent_count), (&stored, 0));
}

#[test]
fn all_commands_but_leave_and_raise_level_are_refused_r155() {
    let mut play = without_third();
    let stored = play.map().clone();
    let commands = [
        Command::Rebalance(By::Bytes),
        Command::Retire(id(3)),
        Command::ForceComplete(id(1)),
        Command::Discard(id(1)),
        Command::SetPlacement(1, record_names::Placement::Pinned),
    ];
    let others = [
        Event::Spread(Ticket(1), Default::default()),
        Event::Recover(Ticket(1), SurvivingCopies::default(), String::new()),
    ];
    for event in commands.map(|it| Event::Command(Ticket(1), it)).into_iter().chain(others) {
        play.step(event.clone());
        assert_eq!(play.answers.pop(), Some(Answer::NotNow), "{event:?}");
    }
    assert_eq!(play.command(Command::RaiseLevel), Answer::Already, "nothing holds the level");
    assert_eq!(*play.map(), stored);
}

#[test]
fn the_status_names_the_missing_server_and_promises_no_failover_r155() {
    let found = status(&without_third());
    let missing = format!("{} (127.0.0.1:3) is not seen", id(3));
    assert!(matches!(&found.level_obstacles[..], [one] if one.starts_with(&missing)), "{found:?}");
    assert!(!found.is_starting);
    let [hint] = &found.hints[..] else { panic!("{:?}", found.hints) };
    assert!(hint.starts_with(&missing) && hint.contains("cluster leave 127.0.0.1:3"), "{hint}");
    assert!(found.is_outdated());
}

#[test]
fn leave_ends_the_wait_for_a_lost_server_r155() {
    for command in [Command::Leave, Command::LeaveWithLoss] {
        let mut play = without_third();
        assert_eq!(play.command(command(id(3))), Answer::Done);
        assert_eq!(play.map().level(), Level::OWN);
        play.repeat_registrations(ms(100));
        assert_eq!(registered(&play), [1, 2]);
        play.remove_absent(id(3));
        play.settle();
        assert!(play.map().has_left(id(3)));
    }
}

#[test]
fn the_leave_of_a_slots_only_member_waits_for_no_report_r155() {
    let mut play = stopped_at(Level(7), Settings { replica_count: 1, ..small() });
    start(&mut play, &[1, 2], 5000);
    assert!(!play.machine.awaits_wait_reports(play.now, id(3)));
}

#[test]
fn a_server_off_the_ring_is_awaited_unless_it_has_left_r155() {
    for standing in [Standing::Standby, Standing::Away, Standing::Leaving] {
        let mut play = Play::with_servers(&[1, 2, 3]);
        play.start_as(id(4), true, standing != Standing::Away);
        play.cut(id(4));
        if standing == Standing::Leaving {
            play.command(Command::Leave(id(4)));
        }
        play.wait(ms(12_000));
        assert_eq!(play.map().known_servers()[&id(4)].standing, standing);

        play.restart_after_upgrade(Level(7));
        start(&mut play, &[1, 2, 3], 1000);
        assert_eq!(play.map().is_outdated(), standing != Standing::Leaving, "{standing:?}");
        play.command(Command::Leave(id(4)));
        assert_eq!(play.map().level(), Level::OWN, "{standing:?}");
    }
}

#[test]
fn an_ecs_node_that_has_stated_no_level_blocks_the_cluster_r155() {
    let mut play = stopped_at(Level(7), small());
    play.machine.set_storable_level(Level::BASE);
    start(&mut play, &[1, 2, 3], LONG_MS);
    assert_eq!((registered(&play), status(&play).health()), (vec![], Health::Unserved));
    play.machine.set_storable_level(Level::OWN);
    play.repeat_registrations(ms(200));
    assert_eq!((registered(&play), status(&play).health()), (vec![1, 2, 3], Health::Good));
}

#[test]
fn a_stored_level_limit_below_8_blocks_the_cluster_until_raise_level_r155() {
    // An operator's stored limit on the level (the hold) may be above the map's level, so test both
    // cases.
    for level in [Level(5), Level(7)] {
        let mut play = stopped_at(level, small());
        let memory = Memory { level_max: Some(Level(7)), ..Memory::default() };
        let settings = Settings { level_max: Some(Level::OLDEST), ..small() };
        play.machine = Coordinator::resume(play.now, settings, play.map().clone(), &memory);
        start(&mut play, &[1, 2, 3], LONG_MS);
        assert_eq!((registered(&play), play.map().level()), (vec![], level));
        let found = status(&play);
        assert!(matches!(&found.level_obstacles[..], [one] if one.contains("cluster raise-level")));
        assert_eq!((found.health(), found.slots.waiting), (Health::Unserved, 16));

        assert_eq!(play.command(Command::RaiseLevel), Answer::Done);
        play.repeat_registrations(ms(100));
        assert_eq!((registered(&play), play.map().level()), (vec![1, 2, 3], Level::OWN));
    }
}

#[test]
fn a_level_limit_flag_of_7_counts_as_8_r155() {
    let mut play = stopped_at(Level(7), Settings { level_max: Some(Level(7)), ..small() });
    start(&mut play, &[1, 2], 1000);
    assert_eq!(status(&play).level_obstacles.len(), 1, "the hold need not end");
    assert_eq!(play.machine.memory(play.now).level_max, None, "older programs may come back");
    start(&mut play, &[3], 1000);
    assert_eq!((registered(&play), play.map().level()), (vec![1, 2, 3], Level::OLDEST));
    assert_eq!(play.machine.memory(play.now).level_max, Some(Level::OLDEST));
}

#[test]
fn the_last_server_raises_the_level_and_then_all_register_with_their_roles_r155() {
    let mut play = without_third();
    let stored = play.map().clone();
    play.start(id(3));
    assert_eq!((play.map().level(), play.map().version()), (Level::OWN, stored.version().next()));
    play.repeat_registrations(ms(100));
    assert_eq!(registered(&play), [1, 2, 3]);
    for (slot, listed) in play.map().slots() {
        assert!(listed.members().eq(stored.slot(slot).members()));
        assert!(listed.term > stored.slot(slot).term, "its primary has restarted");
    }
    assert_eq!(play.restored(stored.version()).map(), play.map());
}

#[test]
fn the_failure_timeouts_begin_with_the_raise_r155() {
    // The third server connected once, long before the raise.
    let mut play = stopped_at(Level(7), small());
    play.start(id(3));
    play.cut(id(3));
    start(&mut play, &[1], LONG_MS);
    start(&mut play, &[2], 10_900);
    assert_eq!(registered(&play), [1, 2]);
    assert!(play.map().ring().contains(id(3)));
    play.wait(ms(200));
    assert!(!play.map().ring().contains(id(3)));
}

#[test]
fn a_new_cluster_begins_at_level_8_or_9_whatever_its_nodes_and_its_hold_r155() {
    for (storable, level_max, expected) in [
        (Level::OWN, None, Level::OWN),
        (Level::BASE, None, Level::OLDEST),
        (Level::OWN, Some(Level(7)), Level::OLDEST),
    ] {
        let mut play = Play::new(small());
        let memory = Memory { level_max, ..Memory::default() };
        play.machine = Coordinator::resume(play.now, small(), play.map().clone(), &memory);
        play.machine.set_storable_level(storable);
        play.start(id(1));
        assert_eq!((registered(&play), play.maps[1].level()), (vec![1], expected));
    }
}

#[test]
fn a_server_below_level_8_cannot_found_a_cluster_r155() {
    let mut play = Play::new(small());
    play.levels.insert(id(1), Level(7));
    play.start(id(1));
    assert_eq!((play.actor(id(1)).connection, play.log.len()), (None, 0));
}

#[test]
fn a_server_that_is_off_the_ring_can_join_while_the_cluster_waits_r155() {
    let mut play = without_third();
    assert_eq!(play.command(Command::Leave(id(1))), Answer::Done);
    assert_eq!(play.command(Command::Leave(id(2))), Answer::NotNow, "a server that runs must stay");
    assert_eq!(play.command(Command::Join(id(1))), Answer::Done);
    assert_eq!(play.command(Command::Leave(id(3))), Answer::Done);
    assert_eq!(play.map().level(), Level::OWN);
}
