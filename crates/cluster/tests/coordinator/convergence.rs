//! Tests in which order and how many at a time the coordinator names learners, and how it treats
//! servers that stay away.

use std::collections::BTreeMap;

use cluster::coordinator::{Answer, Command, Event, Settings};
use cluster::{Change, ServerId, Slot, SlotId, Standing};

use crate::play::{Play, id, ms, small};

/// Returns how many learners each primary has.
fn learners(play: &Play) -> BTreeMap<ServerId, usize> {
    let mut counts = BTreeMap::new();
    for (_, slot) in play.map().slots().filter(|(_, slot)| slot.learner.is_some()) {
        *counts.entry(slot.primary_id().unwrap()).or_default() += 1;
    }
    counts
}

#[test]
fn small_slots_get_more_learners_at_once_than_slots_of_unknown_size() {
    for (stored_len, count) in [(None, 4), (Some(64 << 10), 4), (Some(32 << 10), 8), (Some(0), 16)]
    {
        let mut play = Play::with_servers(&[1]);
        if let Some(stored_len) = stored_len {
            play.report_loads(|_| stored_len);
        }
        play.start(id(2));
        assert_eq!(learners(&play), BTreeMap::from([(id(1), count)]), "{stored_len:?}");
    }
}

#[test]
fn lost_copies_are_replaced_before_slots_move_for_balance() {
    let settings = Settings { learner_count_max: 1, ..small() };
    let mut play = Play::new(settings);
    for name in [1, 2, 3] {
        play.start(id(name));
    }
    play.settle();
    play.start(id(4));
    // Every primary is now busy moving a slot to the fourth server. Make another slot lose two
    // copies.
    let named = |play: &Play| -> Vec<SlotId> {
        play.map().slots().filter(|(_, s)| s.learner.is_some()).map(|(id, _)| id).collect()
    };
    let busy = named(&play)[0];
    let primary = play.map().slot(busy).primary_id();
    let is_its = |(id, s): &(SlotId, &Slot)| s.primary_id() == primary && *id != busy;
    let (at, _) = play.map().slots().filter(is_its).last().unwrap();
    for backup in play.map().slot(at).backups.clone() {
        let epoch = play.map().slot(at).epoch;
        play.ask(primary.unwrap(), vec![Change::Remove { slot: at, epoch, member: backup }]);
    }
    assert!(play.map().slot(at).learner.is_none(), "the only place is taken");
    let slot_busy = play.map().slot(busy);
    let (epoch, learner) = (slot_busy.epoch, slot_busy.learner.unwrap());
    play.ask(primary.unwrap(), vec![Change::Promote { slot: busy, epoch, learner }]);
    assert!(play.map().slot(at).learner.is_some(), "it is the next");
}

#[test]
fn a_slow_learner_is_dropped_so_that_other_slots_get_their_turn() {
    let mut play = Play::with_servers(&[1]);
    play.start(id(2));
    let named = |play: &Play| -> Vec<SlotId> {
        play.map().slots().filter(|(_, s)| s.learner.is_some()).map(|(id, _)| id).collect()
    };
    let mut tried = Vec::new();
    for place_count in [4, 2, 1, 1, 1, 1] {
        let now = named(&play);
        assert_eq!(now.len(), place_count, "half the places each time, but one always");
        assert!(now.iter().all(|id| !tried.contains(id)), "others come first");
        tried.extend(now);
        play.wait(play.settings.learner_max + ms(200));
    }
    let wishes = play.wishes(id(1));
    play.ask(id(1), wishes);
    assert_eq!(named(&play).len(), 4, "when it succeeds it gets all of them again");
}

#[test]
fn a_slot_that_cannot_be_copied_lets_slots_with_more_copies_go_first() {
    let mut play = Play::new(Settings { learner_count_max: 1, ..small() });
    play.start(id(1));
    play.start(id(2));
    let named = |play: &Play| {
        let is_named = |slot: &Slot| slot.primary_id() == Some(id(1)) && slot.learner.is_some();
        play.map().slots().find(|(_, slot)| is_named(slot)).map(|(id, _)| id)
    };
    let stuck = named(&play).unwrap();
    play.wait(play.settings.learner_max + ms(200));
    // All other slots get their second copy, and need a third.
    play.start(id(3));
    let mut passed_count = 0;
    while let Some(slot) = named(&play).filter(|slot| *slot != stuck) {
        let Slot { epoch, learner, .. } = *play.map().slot(slot);
        passed_count += usize::from(play.map().slot(slot).members().count() == 2);
        play.ask(id(1), vec![Change::Promote { slot, epoch, learner: learner.unwrap() }]);
    }
    assert!(passed_count >= 15, "{passed_count} slots with two copies went first");
    assert_eq!(named(&play), Some(stuck));
}

#[test]
fn a_slot_that_takes_long_to_copy_gets_more_time_with_each_try() {
    let mut play = Play::with_servers(&[1]);
    play.start(id(2));
    // Copying a slot takes three times `learner_max`.
    let (step, needed_step_count) = (play.settings.learner_max / 2, 6);
    let (mut named, mut step_count) = (Vec::new(), 0);
    for _ in 0..1_000 {
        let with_learner = play.map().slots().filter(|(_, slot)| slot.learner.is_some());
        let now: Vec<_> = with_learner.map(|(id, slot)| (id, slot.epoch)).collect();
        step_count = if now == named && !now.is_empty() { step_count + 1 } else { 0 };
        if step_count == needed_step_count {
            return;
        }
        named = now;
        play.wait(step);
    }
    panic!("no learner was given the time");
}

#[test]
fn a_learner_is_dropped_only_when_its_copy_has_stopped_advancing_r109() {
    let mut play = Play::with_servers(&[1]);
    play.start(id(2));
    let (slot, listed) = play.map().slots().find(|(_, slot)| slot.learner.is_some()).unwrap();
    let epoch = listed.epoch;
    let connection = play.actor(id(1)).connection.unwrap();
    let tell = |play: &mut Play, epoch| {
        let message = cluster::ToEcs::Copying { server: id(1), slot, epoch };
        play.step(cluster::coordinator::Event::Received(connection, message));
        play.wait(play.settings.learner_max * 2 / 3);
    };
    for _ in 0..6 {
        tell(&mut play, epoch);
        assert_eq!(play.map().slot(slot).epoch, epoch);
    }
    tell(&mut play, cluster::Epoch(epoch.0 - 1));
    assert!(play.map().slot(slot).epoch > epoch, "an old report counts for nothing");
}

#[test]
fn a_learner_that_the_ring_no_longer_needs_is_dropped_at_once() {
    let mut play = Play::with_servers(&[1]);
    play.start(id(2));
    assert!(!learners(&play).is_empty());
    play.command(Command::Leave(id(2)));
    assert!(learners(&play).is_empty());
}

#[test]
fn a_bad_learner_does_not_keep_a_good_one_waiting() {
    let mut play = Play::with_servers(&[1]);
    play.start(id(2));
    play.start(id(3));
    let mut rounds = 0;
    // Request only the third server's promotions, as if the second server never caught up.
    let is_done = |play: &Play| {
        play.map().slots().all(|(_, s)| s.is_member(id(3))) || play.now.0 > 600_000_000_000
    };
    while !is_done(&play) {
        let wishes = play
            .wishes(id(1))
            .into_iter()
            .filter(|wish| matches!(wish, Change::Promote { learner, .. } if learner.0 == id(3)));
        let wishes: Vec<_> = wishes.collect();
        play.ask(id(1), wishes);
        play.wait(ms(1000));
        rounds += 1;
    }
    assert!(rounds < 300, "{rounds} s");
    assert!(play.map().slots().all(|(_, s)| s.is_member(id(3))));
}

#[test]
fn a_server_that_stays_away_loses_its_tokens_and_gets_them_back_when_it_returns() {
    let mut play = Play::with_servers(&[1, 2, 3]);
    play.cut(id(2));
    play.wait(ms(9_900));
    assert!(play.map().ring().contains(id(2)));
    play.wait(ms(1_000));
    assert!(!play.map().ring().contains(id(2)));
    assert_eq!(play.map().known_servers()[&id(2)].standing, Standing::Away);
    play.start(id(2));
    assert_eq!(play.map().known_servers()[&id(2)].standing, Standing::Serving);
    assert!(play.map().ring().contains(id(2)));
    play.settle();
    assert_eq!(play.machine.moves().count(), 0);
}

#[test]
fn a_large_cluster_waits_longer_for_an_absent_server_because_its_servers_report_less_often() {
    let mut play = Play::with_servers(&[1, 2, 3]);
    for name in 4..=200 {
        play.start_as(id(name), true, true);
    }
    play.cut(id(2));
    play.wait(ms(12_900));
    assert!(play.map().ring().contains(id(2)), "three seconds more than among three");
    play.wait(ms(1_000));
    assert!(!play.map().ring().contains(id(2)));
}

#[test]
fn a_server_that_was_only_silent_comes_back_with_its_next_request() {
    let mut play = Play::with_servers(&[1, 2, 3]);
    let connection = play.actors.get_mut(&id(2)).unwrap().connection.take();
    play.wait(ms(11_000));
    assert_eq!(play.map().known_servers()[&id(2)].standing, Standing::Away);
    let request = play.request(id(2), Vec::new());
    play.step(Event::Received(connection.unwrap(), request));
    assert_eq!(play.map().known_servers()[&id(2)].standing, Standing::Serving);
}

#[test]
fn nothing_changes_automatically_while_fewer_than_half_of_the_servers_are_seen() {
    let mut play = Play::with_servers(&[1, 2, 3]);
    play.cut(id(2));
    play.cut(id(3));
    let version = play.map().version();
    play.wait(ms(60_000));
    assert_eq!(play.map().version(), version);
    // The coordinator changes nothing by itself now, but it still handles servers' requests.
    let deposed = play.map().slots().find(|(_, slot)| slot.backups.contains(&id(1)));
    let (slot, epoch) = deposed.map(|(id, slot)| (id, slot.epoch)).unwrap();
    play.ask(id(1), vec![Change::Depose { slot, epoch }]);
    assert_eq!(play.map().slot(slot).primary_id(), Some(id(1)));
    // With the third server back, two of three are seen, so the coordinator takes the absent server
    // off the ring.
    play.register(id(3));
    play.wait(ms(500));
    assert!(!play.map().ring().contains(id(2)));
}

#[test]
fn a_restarted_coordinator_gives_all_servers_time_to_reconnect() {
    let mut play = Play::with_servers(&[1, 2, 3]);
    play.wait(ms(20_000));
    let version = play.map().version();
    play.restart_ecs(version);
    play.step(Event::Tick);
    play.register(id(1));
    play.register(id(2));
    play.wait(ms(10_900));
    assert_eq!(play.map().version(), version);
    play.wait(ms(200));
    assert!(!play.map().ring().contains(id(3)));
}

#[test]
fn the_ring_keeps_its_last_server() {
    let mut play = Play::with_servers(&[1]);
    play.cut(id(1));
    play.wait(ms(60_000));
    assert!(play.map().ring().contains(id(1)));
}

#[test]
fn a_leave_is_cancelled_if_all_other_servers_are_gone_for_good() {
    let mut play = Play::with_servers(&[1, 2]);
    assert_eq!(play.command(Command::Leave(id(1))), Answer::Done);
    play.cut(id(2));
    play.wait(ms(9_900));
    assert_eq!(play.map().known_servers()[&id(1)].standing, Standing::Leaving, "it may come back");
    play.wait(ms(1_000));
    assert_eq!(play.map().known_servers()[&id(1)].standing, Standing::Serving);
    assert_eq!(play.map().known_servers()[&id(2)].standing, Standing::Away);
    assert!(play.map().slots().all(|(slot, _)| play.map().ideal(slot) == [id(1)]));
}
