//! Tests a cluster at a standby site, which is founded from a promoted standby folder (R210, R211).

use cluster::coordinator::Settings;
use cluster::{Epoch, Pinned, Planted, SlotId};

use crate::play::{Play, id, ms, small};

const PINNED: Pinned = Pinned(1 << 3 | 1 << 17);

/// Returns a site whose ECS and two empty servers have waited for a while.
fn waiting_site(settings: Settings) -> Play {
    let mut play = Play::new(Settings { awaits_data: true, ..settings });
    play.start(id(2));
    play.start(id(3));
    play.wait(ms(2000));
    play
}

fn promoted_site(settings: Settings) -> Play {
    let mut play = waiting_site(settings);
    play.start_with_pinned_data(id(1), Epoch(40), PINNED);
    play
}

#[test]
fn a_standby_site_is_founded_only_by_a_server_that_brings_data_r210() {
    let is_founded = |play: &Play| play.map().slots().any(|(_, slot)| slot.epoch > Epoch(0));
    let mut play = waiting_site(small());
    play.restart_ecs(play.map().version());
    [2, 3, 4].into_iter().for_each(|name| play.start(id(name)));
    play.wait(ms(2000));
    assert!(!is_founded(&play));

    play.start_with_data(id(1), Epoch(40));
    for (_, slot) in play.map().slots() {
        assert!(slot.epoch > Epoch(40), "{slot:?}");
        assert_eq!(slot.members().collect::<Vec<_>>(), [id(1)]);
    }
    play.settle();
    assert!(play.map().slots().all(|(_, slot)| slot.members().count() == 3));

    let _planted = Planted::new("an empty cluster founded at a standby site");
    assert!(is_founded(&waiting_site(small())));
}

#[test]
fn promoted_databases_keep_their_placements_even_if_the_registration_is_repeated_r210() {
    let mut play = promoted_site(small());
    assert_eq!(play.map().placements().pinned, PINNED);
    play.start_with_pinned_data(id(1), Epoch(40), Pinned(1));
    assert_eq!(play.map().placements().pinned, PINNED);

    let _planted = Planted::new("brought data taken for spread");
    assert_eq!(promoted_site(small()).map().placements().pinned, Pinned::NONE);
}

#[test]
fn only_a_standby_site_with_three_replicas_needs_two_copies_from_its_start_r211() {
    assert!(promoted_site(small()).map().needs_two_copies());
    assert!(!promoted_site(Settings { replica_count: 2, ..small() }).map().needs_two_copies());
    let mut other = Play::new(small());
    other.start_with_data(id(1), Epoch(40));
    assert!(!other.map().needs_two_copies());

    let _planted = Planted::new("writes on a promoted folder alone");
    assert!(!promoted_site(small()).map().needs_two_copies());
}

#[test]
fn the_slots_of_the_settings_and_of_pinned_databases_are_copied_first_r211() {
    let first_copies = || -> Vec<SlotId> {
        let play = promoted_site(Settings { slot_count: 4096, learner_count_max: 3, ..small() });
        play.map().slots().filter(|(_, slot)| slot.learner.is_some()).map(|(id, _)| id).collect()
    };
    let settings = record_names::of_key(record_names::SYSTEM_DATABASE, record_names::SETTINGS_KEY);
    let mut urgent: Vec<_> = PINNED.iter().map(record_names::pinned_slot).collect();
    urgent.push(record_names::token_of(&settings).slot());
    urgent.sort();
    assert_eq!(first_copies(), urgent);

    let _planted = Planted::new("queues copied in the order of their slots");
    assert_ne!(first_copies(), urgent);
}
