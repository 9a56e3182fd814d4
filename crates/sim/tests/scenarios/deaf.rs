//! Tests a server that receives nothing from its peers, but still reaches the coordinator. It
//! accuses all peers, and the coordinator must not believe it (R15).
//!
//! Without a third party's view, such a server would become the only member of all its slots: the
//! first accusation wins, and a server that hears nobody has no reason to wait.

use cluster::Planted;
use sim::plan::Plan;
use sim::queue::{Nanos, SECOND};
use sim::world::World;

/// When the partition begins. By then the cluster has formed.
const DEAF_FROM: Nanos = 5 * SECOND;
/// How long after the partition begins no slot may still wait for the isolated server. This is
/// shorter than the time after which that server would count as stalled.
const REMOVED_AFTER: Nanos = 2 * SECOND;
/// How long the partition lasts.
const DEAF_FOR: Nanos = 10 * SECOND;
/// The number of seeds to run.
const SEED_COUNT: u64 = 10;

/// How a server is isolated from its peers. It can always talk to the coordinator in both
/// directions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Isolation {
    /// The server hears no other server.
    Deaf,
    /// No other server hears the server.
    Mute,
    /// The server is cut off in both directions.
    CutOff,
}

/// What happened to the slots of a server that was isolated for a while.
#[derive(Clone, Copy, Debug, Default)]
struct Found {
    /// How many memberships the other servers should have, counted over the slots whose ideal
    /// members include the isolated server.
    all: usize,
    /// How many of those memberships were lost.
    lost: usize,
    /// The number of slots of other primaries in which the isolated server is still a member, so
    /// that they wait for it.
    held: usize,
}

fn run_with(seed: u64, isolation: Isolation) -> Found {
    let mut world = World::new(&Plan::calm(seed));
    world.begin();
    world.run_events_until(DEAF_FROM);
    let deaf = usize::try_from(seed).unwrap() % world.servers.len();
    for other in (0..world.servers.len()).filter(|other| *other != deaf) {
        if isolation != Isolation::Mute {
            world.net.block(other, deaf);
        }
        if isolation != Isolation::Deaf {
            world.net.block(deaf, other);
        }
    }
    world.run_events_until(DEAF_FROM + REMOVED_AFTER);
    let id = world.servers[deaf].id;
    let is_held = |slot: &cluster::Slot| slot.primary_id() != Some(id) && slot.is_member(id);
    let held_late = world.ecs.map.slots().filter(|(_, slot)| is_held(slot)).count();
    world.run_events_until(DEAF_FROM + DEAF_FOR);
    assert_eq!(world.violation.map(|violation| violation.to_string()), None, "seed {seed}");
    let (deaf, map) = (world.servers[deaf].id, &world.ecs.map);
    let mut found = Found { held: held_late, ..Found::default() };
    for (id, slot) in map.slots() {
        let others = || map.ideal(id).iter().filter(|id| **id != deaf);
        if map.ideal(id).contains(&deaf) {
            found.all += others().count();
            found.lost += others().filter(|id| !slot.is_member(**id)).count();
        }
        found.held += usize::from(is_held(slot));
    }
    found
}

impl Found {
    /// Returns the sum over all seeds.
    fn of_all_seeds(isolation: Isolation) -> Self {
        (1..=SEED_COUNT).map(|seed| run_with(seed, isolation)).fold(
            Self::default(),
            |sum, found| Self {
                all: sum.all + found.all,
                lost: sum.lost + found.lost,
                held: sum.held + found.held,
            },
        )
    }

    /// Returns whether the other servers kept nearly all their memberships, and no slot waits for
    /// the isolated server.
    fn is_well(self) -> bool {
        self.lost * 20 <= self.all && self.held == 0
    }
}

#[test]
fn an_isolated_server_removes_few_healthy_members_and_blocks_no_slot_r15() {
    for isolation in [Isolation::Deaf, Isolation::Mute, Isolation::CutOff] {
        let found = Found::of_all_seeds(isolation);
        assert!(found.is_well(), "{isolation:?}: {found:?}");
    }
    for name in [
        "an accuser believed whom everybody doubts",
        "who hears nobody accuses at once",
        "a deaf backup kept",
    ] {
        let _planted = Planted::new(name);
        let found = Found::of_all_seeds(Isolation::Deaf);
        assert!(!found.is_well(), "{name}: {found:?}");
    }
}
