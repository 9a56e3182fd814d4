//! Tests that a server is forgotten when an empty server has taken its address (R85).

use cluster::coordinator::{Command, Preference, Settings};
use cluster::{Planted, Standing};

use crate::play::{Play, id, ms, small};

/// Starts an empty server at the address of another.
fn replace(play: &mut Play, old: u128, new: u128) {
    play.addresses.insert(id(new), play.map().known_servers()[&id(old)].address.clone());
    play.start(id(new));
}

fn listed(play: &Play) -> Vec<u128> {
    play.machine.status(play.now, 0).servers.iter().map(|server| server.id.0).collect()
}

/// Returns a cluster whose third server has been absent for so long that it was taken off the ring.
fn without_third(names: &[u128]) -> Play {
    let mut play = Play::with_servers(names);
    play.cut(id(3));
    play.remove_absent(id(3));
    play.wait(ms(12_000));
    play.settle();
    assert_eq!(play.map().known_servers()[&id(3)].standing, Standing::Away);
    play
}

#[test]
fn a_replaced_server_is_forgotten_when_all_slots_have_their_copies_and_not_before_r85() {
    let is_kept_until_copied = || {
        let mut play = without_third(&[1, 2, 3]);
        replace(&mut play, 3, 4);
        play.wait(ms(1000));
        let was_kept = listed(&play) == [1, 2, 3, 4];
        play.settle();
        assert_eq!(listed(&play), [1, 2, 4]);
        assert_eq!(play.machine.status(play.now, 0).hints, [""; 0]);
        was_kept
    };
    assert!(is_kept_until_copied());
    let _planted = Planted::new("a replaced server forgotten while copies are missing");
    assert!(!is_kept_until_copied());
}

#[test]
fn no_hint_advises_removing_an_address_that_a_new_server_uses_r85() {
    let mut play = without_third(&[1, 2, 3]);
    replace(&mut play, 3, 4);
    play.wait(ms(1000));
    let hints = play.machine.status(play.now, 0).hints.join("\n");
    assert!(hints.contains("is replaced by") && !hints.contains("cluster leave"), "{hints}");
}

#[test]
fn the_status_knows_a_successor_by_its_host_name_r85() {
    let mut play = Play::new(small());
    play.advertised.extend([(id(3), "pod:5153"), (id(4), "pod:5153")]);
    (1..=3).for_each(|name| play.start(id(name)));
    play.settle();
    play.cut(id(3));
    play.remove_absent(id(3));
    play.wait(ms(12_000));
    play.start(id(4));
    play.wait(ms(1000));
    let hints = play.machine.status(play.now, 0).hints.join("\n");
    assert!(hints.contains("is replaced by") && !hints.contains("cluster leave"), "{hints}");
}

#[test]
fn a_server_stays_listed_if_the_new_one_has_another_address_r85() {
    let mut play = without_third(&[1, 2, 3]);
    play.start(id(4));
    play.settle();
    assert_eq!(listed(&play), [1, 2, 3, 4]);
}

#[test]
fn a_cluster_with_fewer_servers_than_copies_forgets_a_replaced_one_too_r85() {
    let mut play = without_third(&[1, 3]);
    replace(&mut play, 3, 4);
    play.settle();
    assert_eq!(listed(&play), [1, 4]);
}

#[test]
fn a_replaced_server_with_the_only_copy_of_a_slot_is_not_forgotten_r85() {
    let settings = Settings { replica_count: 1, ..small() };
    let mut play = Play::with_settings(settings, &[1, 2, 3]);
    play.cut(id(3));
    replace(&mut play, 3, 4);
    play.wait(ms(12_000));
    play.settle();
    assert_eq!(play.map().known_servers()[&id(3)].standing, Standing::Away);
}

#[test]
fn a_replaced_standby_is_forgotten_and_a_forgotten_server_can_join_again_r85() {
    let mut play = Play::with_servers(&[1, 2, 3]);
    play.start_as(id(4), true, true);
    play.cut(id(4));
    replace(&mut play, 4, 5);
    play.settle();
    play.wait(ms(12_000));
    assert_eq!(listed(&play), [1, 2, 3, 5]);
    play.cut(id(5));
    play.start(id(4));
    assert_eq!(play.map().known_servers()[&id(4)].standing, Standing::Serving);
}

/// Returns the servers to which the third server's address resolves.
fn servers_at_address(play: &Play, preference: Preference) -> Vec<u128> {
    let found = play.machine.servers_called(play.now, "127.0.0.1:3", preference);
    found.into_iter().map(|server| server.0).collect()
}

#[test]
fn an_address_resolves_to_the_server_that_runs_there_or_else_to_one_that_has_not_left_r85() {
    let mut play = without_third(&[1, 2, 3]);
    replace(&mut play, 3, 4);
    assert_eq!(servers_at_address(&play, Preference::Running), [4]);
    assert_eq!(servers_at_address(&play, Preference::Absent), [3]);

    play.settle();
    play.cut(id(4));
    play.remove_absent(id(4));
    play.wait(ms(12_000));
    let hints = play.machine.status(play.now, 0).hints.join("\n");
    assert!(hints.contains("`kvclient cluster leave 127.0.0.1:3`"), "{hints}");
    assert_eq!(servers_at_address(&play, Preference::Running), [4]);
    assert_eq!(servers_at_address(&play, Preference::Absent), [4]);
    play.command(Command::Leave(id(4)));
    assert_eq!(servers_at_address(&play, Preference::Running), [4], "the command can be repeated");
}

#[test]
fn the_status_advises_the_ids_of_two_absent_servers_with_one_address_r85() {
    let mut play = without_third(&[1, 2, 3]);
    replace(&mut play, 3, 4);
    play.cut(id(4));
    play.wait(ms(12_000));
    assert_eq!(servers_at_address(&play, Preference::Running), [3, 4]);
    let hints = play.machine.status(play.now, 0).hints.join("\n");
    for server in [id(3), id(4)] {
        assert!(hints.contains(&format!("`kvclient cluster leave {server}`")), "{hints}");
    }
}
