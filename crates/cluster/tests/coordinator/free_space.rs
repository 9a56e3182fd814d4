//! Tests that a server gets only the copies that fit into its free space (R115).

use std::time::Duration;

use cluster::coordinator::{Event, PlannedCommand, Settings, Space};
use cluster::{ServerId, SlotCopy, SlotId};

use crate::play::{Play, id, ms, slot, small};

const MIB: u64 = 1 << 20;

/// The server that gets copies.
const NEW: ServerId = ServerId(3);

/// The index of the slot that stores 145 MiB. The other 15 slots store 1 MiB each.
const LARGE: u16 = 5;

/// Enough free space for all slots, plus a sixteenth.
const ENOUGH: u64 = 170 * MIB;

fn load(slot: SlotId) -> u64 {
    if slot.index() == LARGE { 145 * MIB } else { MIB }
}

fn two() -> Play {
    let mut play = Play::new(Settings { space_wait: Some(ms(3000)), ..small() });
    play.start(id(1));
    play.start(id(2));
    play.settle();
    play.report_loads(load);
    play
}

fn joined() -> Play {
    let mut play = two();
    play.start(NEW);
    play
}

fn free(free_len: u64) -> Space {
    Space { free_len, ..Space::default() }
}

fn copy(slot: u16, commit: u64, bytes: u64) -> SlotCopy {
    SlotCopy { slot, commit, last: 9, bytes, is_damaged: false }
}

fn report(play: &mut Play, space: Option<Space>) {
    play.step(Event::Space((NEW, play.actor(NEW).incarnation), space));
    play.deliver_all();
}

fn learner_count(play: &Play) -> usize {
    play.map().slots().filter(|(_, slot)| slot.learner.is_some()).count()
}

/// Returns the slots that the new server still lacks once all moves have ended.
fn lacking_once_settled(play: &mut Play) -> Vec<u16> {
    play.settle();
    let lacking = play.map().slots().filter(|(_, slot)| !slot.is_member(NEW));
    lacking.map(|(id, _)| id.index()).collect()
}

/// Returns a cluster whose new server has all small slots, and copies the large one.
fn copying_the_large_slot() -> Play {
    let mut play = joined();
    report(&mut play, Some(free(100 * MIB)));
    play.settle();
    report(&mut play, Some(free(ENOUGH)));
    assert_eq!(play.map().slot(slot(LARGE)).learner_id(), Some(NEW));
    play
}

#[test]
fn a_copy_is_made_if_a_sixteenth_of_the_data_stays_free_and_not_with_a_byte_less_r115() {
    for (free_len, lacking) in [(ENOUGH, vec![]), (ENOUGH - 1, vec![LARGE])] {
        let mut play = joined();
        report(&mut play, Some(free(free_len)));
        assert_eq!(lacking_once_settled(&mut play), lacking);
    }
}

#[test]
fn small_copies_together_get_no_more_than_the_free_space_r115() {
    let mut play = joined();
    report(&mut play, Some(free(9 * MIB)));
    assert_eq!(lacking_once_settled(&mut play).len(), 8);
}

#[test]
fn status_and_plan_name_the_slot_that_waits_until_there_is_room_r115() {
    let mut play = two();
    play.start_as(NEW, true, true);
    let spaces = [(NEW, free(100 * MIB))].into();
    let plan = play.machine.plan_with_spaces(play.now, PlannedCommand::Join(NEW), &spaces);
    assert!(plan.hints[0].starts_with("127.0.0.1:3 has no space for slot 5: "), "{plan:?}");

    let mut play = joined();
    report(&mut play, Some(free(100 * MIB)));
    let status = play.machine.status(play.now, 0);
    assert_eq!(status.shortages, plan.shortages);
    assert_eq!(status.shortages[0].slots, [(LARGE, LARGE)]);
    assert!(status.hints.contains(&plan.hints[0]), "{status:?}");
    assert_eq!(play.machine.plan(play.now, PlannedCommand::Nothing).shortages, plan.shortages);

    report(&mut play, Some(free(ENOUGH)));
    assert_eq!(lacking_once_settled(&mut play), [0; 0]);
    assert_eq!(play.machine.status(play.now, 0).shortages, []);
    assert_eq!(play.machine.receivers().count(), 0, "nobody is asked any more");
}

#[test]
fn an_unknown_free_space_or_size_blocks_nothing_r115() {
    let mut play = joined();
    play.wait(ms(2900));
    assert_eq!(learner_count(&play), 0, "the report is awaited");
    play.wait(ms(100));
    assert_eq!(lacking_once_settled(&mut play), [0; 0]);

    let mut play = joined();
    report(&mut play, None);
    assert_eq!(lacking_once_settled(&mut play), [0; 0]);

    let mut play = two();
    play.restart_ecs(play.map().version());
    [id(1), id(2), NEW].into_iter().for_each(|server| play.start(server));
    report(&mut play, Some(free(0)));
    assert_eq!(lacking_once_settled(&mut play), [0; 0]);
}

#[test]
fn a_free_space_report_expires_when_its_server_restarts_r115() {
    let mut play = joined();
    let before = play.actor(NEW).incarnation;
    report(&mut play, Some(free(0)));
    play.start(NEW);
    play.step(Event::Space((NEW, before), Some(free(0))));
    assert_eq!(play.machine.receivers().collect::<Vec<_>>(), [(NEW, true)]);
    assert_eq!(play.machine.status(play.now, 0).shortages, []);
}

#[test]
fn copying_continues_only_while_the_rest_of_the_slot_fits_r115() {
    let mut play = copying_the_large_slot();
    let halfway = |free_len| Space { copies: vec![copy(LARGE, 0, 100 * MIB)], ..free(free_len) };
    report(&mut play, Some(halfway(55 * MIB)));
    assert_eq!((learner_count(&play), play.actor(NEW).dropped.len()), (1, 0));
    report(&mut play, Some(halfway(54 * MIB)));
    assert_eq!(learner_count(&play), 0);
    assert_eq!(play.actor(NEW).dropped, [slot(LARGE)]);
}

#[test]
fn a_copy_is_kept_if_it_was_once_complete_or_its_slot_is_unserved_r115() {
    for (commit, is_served) in [(7, true), (0, false)] {
        let mut play = copying_the_large_slot();
        if !is_served {
            play.cut(play.map().slot(slot(LARGE)).primary_id().unwrap());
        }
        report(&mut play, Some(Space { copies: vec![copy(LARGE, commit, 100 * MIB)], ..free(0) }));
        assert_eq!((learner_count(&play), play.actor(NEW).dropped.len()), (0, 0));
    }
}

#[test]
fn a_full_server_regains_a_copy_that_lacks_up_to_16_mib_r79_r115() {
    for (lacking_len, lacking) in [(16 * MIB, vec![]), (16 * MIB + 1, vec![LARGE])] {
        let mut play = copying_the_large_slot();
        play.settle();
        play.cut(NEW);
        play.remove_absent(NEW);
        play.full = vec![NEW];
        play.start(NEW);
        let copies = vec![copy(LARGE, 7, 145 * MIB - lacking_len)];
        report(&mut play, Some(Space { copies, ..free(0) }));
        assert_eq!(lacking_once_settled(&mut play), lacking);
    }
}

#[test]
fn a_copy_that_has_filled_the_memory_is_dropped_and_waits_for_a_change_or_an_hour_r115() {
    let changes: [fn(&mut Play); 3] = [
        |play| play.start(NEW),
        |play| play.report_loads(|slot| load(slot) / 2),
        |play| play.now = play.now + Duration::from_secs(3600),
    ];
    for change in changes {
        let mut play = copying_the_large_slot();
        let copies = vec![copy(LARGE, 0, 100 * MIB)];
        report(&mut play, Some(Space { free_len: ENOUGH, is_memory_full: true, copies }));
        assert_eq!(play.actor(NEW).dropped, [slot(LARGE)]);
        report(&mut play, Some(free(ENOUGH)));
        assert_eq!(lacking_once_settled(&mut play), [LARGE]);
        let hints = play.machine.status(play.now, 0).hints.join("\n");
        assert!(hints.contains("has filled its memory"), "{hints}");

        change(&mut play);
        play.wait(ms(100));
        report(&mut play, Some(free(ENOUGH)));
        assert_eq!(lacking_once_settled(&mut play), [0; 0]);
    }
}
