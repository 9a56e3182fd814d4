//! Tests rings with zones: where the copies are placed, and how evenly the servers of each zone are
//! loaded.

use std::collections::BTreeMap;

use hashring::placement::{self, Settings};
use hashring::{Ring, ServerId, SlotId, Zones};

use crate::history::{Draw, SLOT_LOAD_MIN};

const SETTINGS: Settings = Settings { tokens: 8 };

/// Layouts to test: the number of copies per slot, and the number of servers in each zone.
const LAYOUTS: [(usize, &[usize]); 8] = [
    (3, &[2, 2, 2]),
    (3, &[3, 3, 3]),
    (3, &[1, 2, 5]),
    (3, &[4, 4]),
    (3, &[1, 6]),
    (3, &[1, 2, 3, 4]),
    (2, &[3, 3, 3]),
    (5, &[3, 3, 3]),
];

fn empty(copy_count: usize) -> Ring {
    Ring::default().with_zones(Some(Zones { copy_count, names: BTreeMap::new() }))
}

/// Returns servers with their zones, one zone after the other.
fn servers(draw: &mut Draw, sizes: &[usize]) -> Vec<(ServerId, String)> {
    let zones = sizes.iter().enumerate().flat_map(|(zone, size)| vec![zone.to_string(); *size]);
    zones.map(|zone| (draw.server(), zone)).collect()
}

fn uneven_loads(draw: &mut Draw) -> Vec<u64> {
    SlotId::all().map(|_| draw.next() % (1 << 20)).collect()
}

/// Makes a server join, or leave if it is on the ring.
fn toggled(ring: &Ring, (server, zone): &(ServerId, String), loads: &[u64]) -> Ring {
    if ring.contains(*server) {
        placement::leave(ring, *server, loads, SETTINGS)
    } else {
        placement::join_in_zone(ring, *server, zone, loads, SETTINGS)
    }
}

fn assert_spread_and_level(ring: &Ring, loads: &[u64], case: &str) {
    let zones = ring.zones().unwrap();
    let Zones { copy_count, names } = zones;
    let mut held: BTreeMap<ServerId, u64> = BTreeMap::new();
    for (slot, load) in ring.slots().zip(loads) {
        let members = ring.ideal(slot, *copy_count);
        assert_eq!(members.len(), names.len().min(*copy_count), "{case}");
        assert_eq!(members.first().copied(), ring.owner(slot), "{case}");
        let beside = |id| members.iter().filter(|member| names[member] == names[id]).count();
        let most = members.iter().map(beside).max().unwrap();
        let mut others = names.keys().filter(|id| !members.contains(id));
        assert!(others.all(|id| beside(id) + 1 >= most), "{case}: {slot:?}");
        for member in &members {
            *held.entry(*member).or_default() += load + SLOT_LOAD_MIN;
        }
    }
    if !zones.has_effect() {
        return;
    }
    for shares in [placement::shares(ring, loads), held] {
        for (server, share) in &shares {
            let mut mates = shares.iter().filter(|(id, _)| names[id] == names[server]);
            assert!(mates.all(|(_, other)| share * 10 <= other * 11), "{case}: {shares:?}");
        }
    }
}

#[test]
fn replicas_are_the_next_servers_in_other_zones_as_far_as_there_are_any_r59() {
    for (zones, expected) in [
        ("aabbcc", [0, 2, 4]),
        ("aadbcb", [0, 2, 3]),
        ("aaabb", [0, 1, 3]),
        ("abbba", [0, 1, 2]),
        ("aaaa", [0, 1, 2]),
    ] {
        let names: BTreeMap<_, _> =
            (0..).map(ServerId).zip(zones.chars().map(String::from)).collect();
        let ring = Ring::from_tokens(8, SlotId::all().zip(names.keys().copied())).unwrap();
        let ring = ring.with_zones(Some(Zones { copy_count: 3, names }));
        assert_eq!(ring.ideal(SlotId::FIRST, 3), expected.map(ServerId), "{zones}");
    }
}

#[test]
fn joins_in_any_order_leaves_and_levelling_keep_copies_spread_and_each_zone_level_r59() {
    for (seed, (copy_count, sizes)) in (0..2).flat_map(|seed| LAYOUTS.map(|it| (seed, it))) {
        let case = format!("seed {seed}, {copy_count} copies in {sizes:?}");
        let mut draw = Draw(seed);
        let mut steps = servers(&mut draw, sizes);
        let mut loads = vec![0; 4096];
        if seed > 0 {
            // Ids are random, so sorting by id shuffles the zones.
            steps.sort();
            loads = uneven_loads(&mut draw);
        }
        for _ in 0..4 {
            steps.push(steps[draw.below(steps.len())].clone());
        }
        let mut ring = empty(copy_count);
        for server in &steps {
            ring = toggled(&ring, server, &loads);
            assert_spread_and_level(&ring, &loads, &case);
        }
        loads.iter_mut().take(1000).for_each(|load| *load += 1 << 17);
        assert_spread_and_level(&placement::rebalance(&ring, &loads, SETTINGS), &loads, &case);
    }
}

#[test]
fn a_ring_that_grew_without_zones_is_level_and_stable_after_one_rebalance() {
    for (seed, (copy_count, sizes)) in (0..).zip(LAYOUTS) {
        let mut draw = Draw(seed);
        let servers = servers(&mut draw, sizes);
        let loads = uneven_loads(&mut draw);
        let ring = servers.iter().fold(Ring::default(), |ring, it| toggled(&ring, it, &loads));
        let ring =
            ring.with_zones(Some(Zones { copy_count, names: servers.into_iter().collect() }));
        let ring = placement::rebalance(&ring, &loads, SETTINGS);
        assert_spread_and_level(&ring, &loads, &format!("{copy_count} copies in {sizes:?}"));
        assert_eq!(placement::rebalance(&ring, &loads, SETTINGS), ring);
    }
}

#[test]
fn one_zone_and_one_server_in_each_zone_are_placed_as_without_zones() {
    for (copy_count, sizes) in [(3, &[6][..]), (3, &[1; 6]), (2, &[1; 4])] {
        let mut draw = Draw(7);
        let servers = servers(&mut draw, sizes);
        let loads = uneven_loads(&mut draw);
        let mut rings = [Ring::default(), empty(copy_count)];
        for server in servers.iter().chain(&servers[..2]) {
            rings = rings.map(|ring| toggled(&ring, server, &loads));
            for slot in SlotId::all() {
                assert_eq!(rings[0].ideal(slot, copy_count), rings[1].ideal(slot, copy_count));
            }
        }
    }
}

#[test]
fn a_join_copies_little_more_than_the_joiner_gets() {
    let servers = servers(&mut Draw(1), &[3, 3, 4]);
    let loads = [0; 4096];
    let before = servers[..9].iter().fold(empty(3), |ring, it| toggled(&ring, it, &loads));
    let after = toggled(&before, &servers[9], &loads);
    let new =
        |slot| after.ideal(slot, 3).iter().filter(|id| !before.ideal(slot, 3).contains(id)).count();
    let copied: usize = SlotId::all().map(new).sum();
    assert!(copied < 1024 * 3 / 2, "{copied} copies for a share of 1,024");
}
