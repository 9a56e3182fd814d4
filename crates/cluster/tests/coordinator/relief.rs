//! Tests that servers whose disks stay full give up their copies if those fit elsewhere, and come
//! back when they have free space again.

use std::time::Duration;

use cluster::Standing;
use cluster::coordinator::elastic::{Elastic, Limits, Mode};
use cluster::coordinator::{Event, Settings};

use crate::play::{Play, id, small};

/// The bytes that each of the 16 slots stores.
const LOAD: u64 = 1000;

/// Longer than the time for which a disk may be full before its server's slots are moved.
const LONG: Duration = Duration::from_secs(31);

/// Lets time pass while all servers stay in contact, and reports each server's free bytes.
fn pass(play: &mut Play, time: Duration, room: &[(u128, u64)]) {
    let until = play.now + time;
    while play.now < until {
        play.report_loads(|_| LOAD);
        play.wait(Duration::from_secs(1));
    }
    if play.machine.wants_room(play.now) {
        play.step(Event::Room(room.iter().map(|(name, len)| (id(*name), *len)).collect()));
        play.deliver_all();
    }
}

fn on_ring(play: &Play) -> Vec<u128> {
    play.map().ring().servers().into_iter().map(|id| id.0).collect()
}

#[test]
fn a_full_servers_copies_move_to_servers_with_free_space_and_it_rejoins_later_r8() {
    let mut play = Play::with_servers(&[1, 2, 3, 4]);
    play.full = vec![id(2)];
    let enough = [(1, 100 * LOAD), (3, 100 * LOAD), (4, 100 * LOAD)];
    pass(&mut play, Duration::from_secs(20), &enough);
    assert_eq!(on_ring(&play), [1, 2, 3, 4], "it may pass");
    pass(&mut play, LONG, &[(1, 100 * LOAD), (3, 100 * LOAD), (4, LOAD / 2)]);
    assert_eq!(on_ring(&play), [1, 2, 3, 4], "one has no room for its share");
    pass(&mut play, Duration::from_secs(1), &enough);
    assert_eq!(on_ring(&play), [1, 3, 4]);
    assert_eq!(play.map().known_servers()[&id(2)].standing, Standing::Standby);
    play.settle();
    assert!(play.map().slots().all(|(_, slot)| !slot.is_holder(id(2))));
    let hints = play.machine.status(play.now, 1).hints;
    assert!(hints.iter().any(|hint| hint.contains("is full")), "{hints:?}");

    play.full.clear();
    pass(&mut play, LONG, &[(2, 10 * LOAD)]);
    assert_eq!(on_ring(&play), [1, 3, 4], "its share would not fit");
    let hints = play.machine.status(play.now, 1).hints;
    assert!(hints.iter().any(|hint| hint.contains("off the ring because")), "{hints:?}");
    pass(&mut play, Duration::from_secs(1), &[(2, 40 * LOAD)]);
    assert_eq!(on_ring(&play), [1, 2, 3, 4]);
    pass(&mut play, Duration::from_secs(1), &[]);
    assert!(!play.machine.wants_room(play.now), "nobody need be asked any more");
}

#[test]
fn a_full_disk_never_reduces_the_copies_or_moves_them_to_another_full_disk_r8() {
    let mut play = Play::with_servers(&[1, 2, 3]);
    let room: Vec<_> = (1..=5).map(|name| (name, 1000 * LOAD)).collect();
    play.full = vec![id(2)];
    pass(&mut play, LONG, &room);
    assert_eq!(on_ring(&play), [1, 2, 3], "three copies need three servers");
    play.start(id(4));
    play.start(id(5));
    play.settle();
    play.full = vec![id(1), id(2), id(3)];
    pass(&mut play, LONG, &room);
    assert_eq!(on_ring(&play), [1, 2, 3, 4, 5]);
    play.full = vec![id(1), id(2)];
    pass(&mut play, LONG, &room);
    assert_eq!(on_ring(&play), [3, 4, 5]);
}

/// Returns an elastic cluster of three, with server 9 on standby. It is far below its byte limits.
fn elastic() -> Play {
    let elastic = Elastic {
        mode: Mode::On,
        limits: Limits::new(1000 * LOAD, 500 * LOAD),
        cool_down: Duration::from_secs(4),
        ..Elastic::default()
    };
    let mut play = Play::with_settings(Settings { elastic, ..small() }, &[1, 2, 3]);
    play.start_as(id(9), true, true);
    play
}

/// Lets three cool-downs pass, in which slots move and each server has `free_len` bytes free.
fn pass_cool_downs(play: &mut Play, free_len: u64) {
    for _ in 0..12 {
        pass(play, Duration::from_secs(1), &[1, 2, 3, 9].map(|name| (name, free_len)));
        play.settle();
    }
}

#[test]
pub fn a_standby_relieves_full_servers_and_stays_until_they_have_room_for_its_copies_r79() {
    let mut play = elastic();
    play.full = vec![id(1), id(2), id(3)];
    pass_cool_downs(&mut play, 0);
    assert_eq!(on_ring(&play), [1, 2, 3, 9]);
    play.full.clear();
    pass_cool_downs(&mut play, 4 * LOAD);
    assert_eq!(on_ring(&play), [1, 2, 3, 9], "three servers would be full again");
    pass_cool_downs(&mut play, 32 * LOAD);
    assert_eq!(on_ring(&play).len(), 3);
}

#[test]
pub fn a_standby_joins_although_slots_wait_for_a_full_server_r79() {
    let mut play = elastic();
    play.full = vec![id(4)];
    play.start(id(4));
    play.wait(Duration::from_secs(1));
    pass_cool_downs(&mut play, 0);
    assert_eq!(on_ring(&play), [1, 2, 3, 4, 9]);
}
