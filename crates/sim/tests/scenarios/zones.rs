//! Tests that a cluster survives the loss of a whole zone (R59).

use cluster::Planted;
use sim::faults::zones::ZonePlan;
use sim::hosts::disk::Crash;
use sim::hosts::node::State;
use sim::plan::Plan;
use sim::queue::SECOND;
use sim::world::World;

/// Returns a settled cluster of nine servers in three zones.
fn formed(seed: u64) -> World {
    let zones = Some(ZonePlan { zones: (0..9).map(|node| node / 3).collect(), nomad: None });
    let mut world = World::new(&Plan { servers: 9, zones, ..Plan::calm(seed) });
    world.begin();
    world.run_events_until(6 * SECOND);
    world
}

#[test]
fn nine_servers_lose_no_write_when_any_of_their_three_zones_fails_r59() {
    for zone in 0..3 {
        let mut world = formed(zone as u64);
        for node in 3 * zone..3 * zone + 3 {
            world.crash(node, Crash::Power, None);
            world.servers[node].state = State::Lost;
        }
        world.run_events_until(world.now + 5 * SECOND);
        world.stop_clients();
        while world.violation.is_none() && world.unfinished().is_some() {
            assert!(world.now < 120 * SECOND, "zone {zone}: {:?}", world.unfinished());
            world.run_events_until(world.now + SECOND);
        }
        world.check_end();
        assert_eq!(world.violation.map(|it| it.what), None, "zone {zone}");
        assert!(world.truth.iter().all(|truth| !truth.is_excused));
    }
}

#[test]
fn a_join_that_ignores_its_zone_is_found_r59() {
    let _planted = Planted::new("a joiner's zone ignored");
    assert!(formed(0).violation.unwrap().what.starts_with("R59"));
}
