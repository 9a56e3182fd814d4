//! Table tests of when the ring should grow, shrink or be rebalanced: each row has the facts and
//! the expected step.

use std::panic::{AssertUnwindSafe, catch_unwind};

use cluster::coordinator::elastic::{
    By, HotSlot, Limits, NoStep, RingFacts, RingServer, Step, StepTimer, hot_key, hot_slot,
    levelled, next_step,
};
use cluster::{ELASTIC_MUTANTS, Planted, ServerId, Time};
use hashring::{Ring, placement};

use crate::play::{id, ms, slot};
use crate::{days, relief, scaling, spawning};

/// The number of slots on the ring.
const SLOT_COUNT: u16 = 256;
/// Servers store many gigabytes, so that the weight which placement gives an empty slot is
/// negligible.
const GB: u64 = 1 << 30;
const LIMITS: Limits = Limits { up_bytes: 40 * GB, down_bytes: 20 * GB };

/// The facts about a cluster that the policy uses.
#[derive(Clone)]
pub struct Facts {
    ring: Ring,
    loads: Vec<u64>,
    rates: Vec<u64>,
    pinned_slots: Vec<cluster::SlotId>,
    level_by: By,
    seated: Vec<RingServer>,
    standbys: Vec<ServerId>,
    unknown_count: usize,
    is_half_seen: bool,
    move_count: usize,
}

/// Returns the facts of servers 1 to `count`, plus one on standby. Each server stores `bytes`,
/// including its replicas of the others' slots.
pub fn facts(count: u128, bytes: u64) -> Facts {
    let all = bytes * u64::try_from(count).unwrap() / u64::try_from(count.clamp(1, 3)).unwrap();
    let loads = vec![all / u64::from(SLOT_COUNT); usize::from(SLOT_COUNT)];
    let mut ring = Ring::new(SLOT_COUNT);
    for name in 1..=count {
        ring = placement::join(&ring, id(name), &loads, placement::Settings { tokens: 4 });
    }
    let seated = (1..=count).map(|name| RingServer {
        id: id(name),
        is_seen: true,
        is_full: false,
        is_spawned: false,
    });
    Facts {
        ring,
        loads,
        rates: vec![0; usize::from(SLOT_COUNT)],
        pinned_slots: Vec::new(),
        level_by: By::Bytes,
        seated: seated.collect(),
        standbys: vec![id(100)],
        unknown_count: 0,
        is_half_seen: true,
        move_count: 0,
    }
}

impl Facts {
    fn next_step(&self) -> Result<Step, NoStep> {
        self.judge_by(Some(LIMITS))
    }

    fn judge_by(&self, limits: Option<Limits>) -> Result<Step, NoStep> {
        next_step(limits, &self.known())
    }

    fn known(&self) -> RingFacts<'_> {
        RingFacts {
            standby_zones: Default::default(),
            ring: &self.ring,
            loads: &self.loads,
            rates: &self.rates,
            pinned_slots: self.pinned_slots.clone(),
            level_by: self.level_by,
            unknown_count: self.unknown_count,
            replica_count: 3,
            token_count: 4,
            seated: self.seated.clone(),
            standbys: self.standbys.clone(),
            is_half_seen: self.is_half_seen,
            move_count: self.move_count,
        }
    }

    fn with(&self, change: impl FnOnce(&mut Self)) -> Self {
        let mut facts = self.clone();
        change(&mut facts);
        facts
    }
}

fn word(judged: Result<Step, NoStep>) -> &'static str {
    judged.map_or("rest", |step| step.word())
}

#[test]
fn the_stored_bytes_decide_whether_a_server_is_added_or_drained() {
    for (count, bytes, expected) in [
        (3, 1, "rest"),        // the floor
        (3, 39 * GB, "rest"),  // below the limit
        (3, 41 * GB, "add"),   // above it
        (5, 10 * GB, "drain"), // 12.5 on each of four
        (5, 19 * GB, "rest"),  // the dead band: 24 on each of four
        (5, 30 * GB, "rest"),
        (5, 60 * GB, "add"),
        (2, 41 * GB, "add"),
        (2, 1, "rest"),
    ] {
        assert_eq!(word(facts(count, bytes).next_step()), expected, "{count} servers with {bytes}");
    }
    let full = facts(3, 41 * GB);
    assert_eq!(word(full.with(|f| f.standbys.clear()).next_step()), "start", "there is nobody");
    assert_eq!(full.judge_by(None), Err(NoStep::Fits), "without limits");
    let Ok(Step::Add { server, bytes, .. }) = full.next_step() else { panic!("it grows") };
    assert!(server == id(100) && bytes > LIMITS.up_bytes);
    let Ok(Step::Drain { then_bytes, bytes, .. }) = facts(5, 10 * GB).next_step() else {
        panic!("it shrinks")
    };
    assert!(then_bytes > bytes && then_bytes <= LIMITS.down_bytes, "{then_bytes}");
}

#[test]
fn no_step_is_taken_while_servers_are_unseen_or_loads_unknown_or_slots_moving() {
    for facts in [facts(3, 60 * GB), facts(6, GB)] {
        assert!(facts.next_step().is_ok());
        assert_eq!(facts.with(|f| f.is_half_seen = false).next_step(), Err(NoStep::Unseen));
        let silent = facts.with(|f| f.seated[1].is_seen = false);
        assert_eq!(silent.next_step(), Err(NoStep::Silent(id(2))));
        assert_eq!(facts.with(|f| f.move_count = 1).next_step(), Err(NoStep::Moving(1)));
        assert_eq!(facts.with(|f| f.unknown_count = 2).next_step(), Err(NoStep::Unknown(2)));
    }
    assert_eq!(facts(0, 0).next_step(), Err(NoStep::Nobody));
}

#[test]
fn a_full_disk_counts_as_full_however_little_is_stored() {
    let facts = facts(5, GB).with(|f| f.seated[3].is_full = true);
    let judged = facts.next_step();
    assert!(matches!(judged, Ok(Step::Add { fullest: ServerId(4), .. })), "{judged:?}");
    let nobody = facts.with(|f| f.standbys.clear()).next_step();
    assert_eq!(word(nobody), "start", "and nobody is drained");
}

#[test]
fn a_spawned_server_is_drained_before_any_other() {
    let spawned = facts(5, 10 * GB).with(|f| f.seated[1].is_spawned = true);
    let judged = spawned.next_step();
    assert!(matches!(judged, Ok(Step::Drain { server: ServerId(2), .. })), "{judged:?}");
    let full = facts(5, 19 * GB).with(|f| f.seated[1].is_spawned = true);
    assert_eq!(full.next_step(), Err(NoStep::Fits), "and not because it was");
}

#[test]
fn draining_never_leaves_fewer_servers_than_copies() {
    assert_eq!(word(facts(4, 1).next_step()), "drain");
    assert_eq!(facts(3, 1).next_step(), Err(NoStep::Fits));
}

#[test]
fn the_copies_of_all_slots_must_fit_on_the_remaining_servers() {
    // Five servers store 18 GB each, including replicas. After a drain, each of four would store
    // 22.5 GB, which is above the lower limit. If only one copy of each slot counted, the data
    // would fit twice.
    assert_eq!(facts(5, 18 * GB).next_step(), Err(NoStep::Fits));
    // Replicas count towards the upper limit too: each server is the primary of only a third of its
    // 50 GB.
    assert_eq!(word(facts(3, 50 * GB).next_step()), "add");
}

#[test]
fn uneven_loads_are_rebalanced_unless_a_server_is_about_to_be_added_or_drained() {
    let uneven = |bytes: u64| {
        facts(4, bytes).with(|f| {
            let owner = f.ring.owner(slot(0)).unwrap();
            for (at, load) in f.ring.slots().zip(&mut f.loads) {
                *load = if f.ring.owner(at) == Some(owner) { *load * 2 } else { *load };
            }
        })
    };
    let Ok(Step::Level { before_percent, after_percent, .. }) = uneven(20 * GB).next_step() else {
        panic!("{:?}", uneven(20 * GB).next_step())
    };
    assert!(before_percent > 130 && after_percent <= 112, "{before_percent} {after_percent}");
    assert_eq!(word(uneven(10 * GB).judge_by(None)), "rebalance", "without limits, too");
    assert_eq!(word(uneven(60 * GB).next_step()), "add", "where levelling is not enough");
    assert_eq!(word(uneven(10 * GB).next_step()), "drain", "and else it would be moved twice");
}

#[test]
fn an_oversized_slot_is_reported_and_causes_only_one_rebalance() {
    let hot = facts(4, 2 * GB).with(|f| f.loads[7] = 20 * GB);
    let told = hot_slot(&hot.ring, &hot.loads);
    assert!(matches!(told, Some(HotSlot { bytes, .. }) if bytes == 20 * GB), "{told:?}");
    // Rebalancing moves the other slots away from the hot slot's server. After that, no further
    // step is taken.
    let loads = hot.loads.clone();
    let settings = placement::Settings { tokens: 4 };
    let levelled = hot.with(|f| f.ring = placement::rebalance(&f.ring, &loads, settings));
    let judged = levelled.judge_by(None);
    assert_eq!(judged, Err(NoStep::Fits), "{:?}", placement::shares(&levelled.ring, &loads));
    assert_eq!(hot_slot(&facts(4, 8 * GB).ring, &facts(4, 8 * GB).loads), None);
}

/// Returns facts in which one server's slots get a hundred times as many operations as the others'.
fn with_busy_server(count: u128, bytes: u64) -> Facts {
    facts(count, bytes).with(|f| {
        f.level_by = By::Operations;
        let busy = f.ring.owner(slot(0));
        for (at, rate) in f.ring.slots().zip(&mut f.rates) {
            *rate = if f.ring.owner(at) == busy { 60_000 } else { 600 };
        }
    })
}

#[test]
fn operations_are_rebalanced_if_configured_and_if_no_server_would_exceed_its_byte_limit() {
    let facts = with_busy_server(4, 25 * GB);
    let Ok(Step::Level { by: By::Operations, before_percent, after_percent, .. }) =
        facts.next_step()
    else {
        panic!("{:?}", facts.next_step())
    };
    assert!(before_percent > 300 && after_percent <= 112, "{before_percent} {after_percent}");
    let by_bytes = facts.with(|f| f.level_by = By::Bytes);
    assert_eq!(by_bytes.next_step(), Err(NoStep::Fits), "what is asked for weighs nothing there");
    let levelled = facts.with(|f| {
        let settings = placement::Settings { tokens: 4 };
        f.ring = levelled(&f.ring, By::Operations, (&f.loads, &f.rates), settings);
    });
    assert_eq!(levelled.next_step(), Err(NoStep::Fits), "once");
    // Rebalancing by operations must not push any server above its byte limit.
    let most = |facts: &Facts| {
        let mut stored = std::collections::BTreeMap::new();
        for (at, load) in facts.ring.slots().zip(&facts.loads) {
            facts.ring.ideal(at, 3).iter().for_each(|id| *stored.entry(*id).or_insert(0) += load);
        }
        stored.into_values().max().unwrap()
    };
    let (before, after) = (most(&facts), most(&levelled));
    assert!(before < after, "{before} {after}");
    assert_eq!(facts.judge_by(Limits::new(after - 1, 1)), Err(NoStep::Fits));
    assert_eq!(word(facts.judge_by(Limits::new(after, 1))), "rebalance");
    assert_eq!(word(with_busy_server(4, 60 * GB).next_step()), "add", "bytes come first");
    assert_eq!(
        with_busy_server(4, 25 * GB).with(|f| f.rates.fill(3)).next_step(),
        Err(NoStep::Fits),
        "nobody asks"
    );
}

#[test]
fn a_slot_with_too_many_operations_is_reported_and_causes_only_one_rebalance() {
    let hot = facts(4, 25 * GB).with(|f| {
        f.level_by = By::Operations;
        f.rates[7] = 6_000_000;
    });
    let (slot, rate, mean) = hot_key(&hot.ring, &hot.rates).expect("it is hot");
    assert_eq!((slot.index(), rate), (7, 6_000_000));
    assert!((1_500_000..1_600_000).contains(&mean), "{mean}");
    let settings = placement::Settings { tokens: 4 };
    let once = hot.with(|f| {
        f.ring = levelled(&f.ring, By::Operations, (&f.loads, &f.rates), settings);
    });
    assert_eq!(once.next_step(), Err(NoStep::Fits), "what could be moved away from it was");
    for (rate, is_hot) in [(6000, true), (5999, false)] {
        let rates = hot.with(|f| f.rates[7] = rate).rates;
        let ring = facts(16, GB).ring;
        assert_eq!(hot_key(&ring, &rates).is_some(), is_hot, "{rate} a minute");
    }
}

#[test]
fn the_limits_have_a_dead_band_between_them() {
    for (up, down, is_good) in [
        (100, 80, true),
        (100, 81, false),
        (100, 0, false),
        (0, 0, false),
        (1, 1, false),
        (u64::MAX, u64::MAX / 2, true),
    ] {
        assert_eq!(Limits::new(up, down).is_some(), is_good, "{up} {down}");
    }
}

#[test]
fn a_step_is_due_once_it_has_been_needed_long_enough_and_the_cool_down_has_ended() {
    let add = Step::Add { server: id(9), fullest: id(1), bytes: 1 };
    let drain = Step::Drain { server: id(1), bytes: 1, then_bytes: 1 };
    let cool_down = ms(8000);
    let at = |ms: u64| Time(ms * 1_000_000);
    let mut pace = StepTimer::new(at(0), cool_down);
    assert_eq!(pace.wait(at(0), &add), cool_down, "a start is followed by a cool-down");
    assert_eq!(pace.wait(at(7999), &add), ms(1));
    assert_eq!(pace.wait(at(8000), &add), ms(0));
    pace.ring_changed(at(8000));
    assert_eq!(pace.wait(at(8000), &add), cool_down);
    pace.note_no_step();
    assert_eq!(pace.wait(at(20_000), &add), ms(1000), "an eighth, since it is right");
    assert_eq!(pace.wait(at(21_000), &add), ms(0));
    assert_eq!(pace.wait(at(21_000), &drain), cool_down, "another wish begins anew");
    assert_eq!(pace.wait(at(28_999), &drain), ms(1));
    pace.note_no_step();
    assert_eq!(pace.wait(at(29_000), &drain), cool_down, "a break begins anew");
}

/// Plants a defect for each scaling rule, and checks that at least one of the listed tests then
/// fails.
#[test]
fn every_planted_defect_of_growing_and_shrinking_is_found() {
    let tests: [fn(); 16] = [
        the_stored_bytes_decide_whether_a_server_is_added_or_drained,
        no_step_is_taken_while_servers_are_unseen_or_loads_unknown_or_slots_moving,
        a_full_disk_counts_as_full_however_little_is_stored,
        draining_never_leaves_fewer_servers_than_copies,
        the_copies_of_all_slots_must_fit_on_the_remaining_servers,
        an_oversized_slot_is_reported_and_causes_only_one_rebalance,
        a_step_is_due_once_it_has_been_needed_long_enough_and_the_cool_down_has_ended,
        scaling::scaling_waits_a_whole_cool_down_after_the_ecs_starts,
        operations_are_rebalanced_if_configured_and_if_no_server_would_exceed_its_byte_limit,
        spawning::processes_start_one_at_a_time_while_servers_are_needed_up_to_the_limit,
        spawning::a_drained_process_that_stays_idle_is_stopped_and_its_number_is_reused,
        spawning::the_delay_doubles_after_each_failed_start_until_a_server_joins_the_ring,
        relief::a_standby_relieves_full_servers_and_stays_until_they_have_room_for_its_copies_r79,
        relief::a_standby_joins_although_slots_wait_for_a_full_server_r79,
        // The slow tests come last.
        scaling::a_cluster_grows_and_shrinks_by_itself_one_server_in_each_cool_down,
        || days::assert_calm(60),
    ];
    for (name, rule) in ELASTIC_MUTANTS {
        let _planted = Planted::new(name);
        let is_found = tests.iter().any(|test| catch_unwind(AssertUnwindSafe(test)).is_err());
        assert!(is_found, "{name:?}, against {rule:?}, passes");
    }
}

#[test]
fn no_server_joins_for_a_pinned_database_that_is_too_large_by_itself_r105() {
    for (others, pinned, is_full, is_added) in [
        (20 * GB, 30 * GB, false, true), // moving the others helps
        (20 * GB, 50 * GB, false, false),
        (60 * GB, 50 * GB, false, true), // the others are too much by themselves
        (GB, 30 * GB, true, false),
        (10 * GB, 20 * GB, true, true),
    ] {
        let facts = facts(3, others).with(|facts| {
            facts.loads[0] += pinned;
            facts.pinned_slots = vec![cluster::SlotId::FIRST];
            facts.seated[0].is_full = is_full;
        });
        assert_eq!(word(facts.next_step()) == "add", is_added, "{others} {pinned} {is_full}");
    }
}

impl Facts {
    fn members(&self, slot: u16) -> Vec<ServerId> {
        self.ring.ideal(self::slot(slot), 3)
    }

    fn stored_by(&self, server: ServerId) -> u64 {
        let held = (0..SLOT_COUNT).filter(|slot| self.members(*slot).contains(&server));
        held.map(|slot| self.loads[usize::from(slot)]).sum()
    }

    fn most(&self) -> u64 {
        self.seated.iter().map(|server| self.stored_by(server.id)).max().unwrap()
    }

    fn pin(&mut self, index: u16, bytes: u64) {
        self.loads[usize::from(index)] = bytes;
        self.pinned_slots.push(slot(index));
    }

    /// Takes rebalancing steps until none is left. Asserts that no step adds more than 2 % to the
    /// largest amount that a server stores.
    fn level(&mut self) {
        for _ in 0..5 {
            let Ok(step) = self.judge_by(None) else { return };
            let before = self.most();
            self.ring = self.known().ring_after(&step);
            assert!(self.most() <= before + before / 50, "{step}");
        }
        panic!("levelling does not end");
    }
}

#[test]
fn levelling_moves_other_slots_away_from_all_members_of_a_pinned_database_r105() {
    for (count, index, bytes) in
        [(6, 8, 20 * GB), (6, 255, 40 * GB), (8, 100, 10 * GB), (12, 0, 20 * GB)]
    {
        let mut facts = facts(count, 10 * GB).with(|facts| facts.pin(index, bytes));
        let members = facts.members(index);
        let others_before = facts.most() - bytes;
        facts.level();
        assert_eq!(facts.members(index), members, "{count} servers, slot {index}");
        let others = facts.most() - bytes;
        assert!(others < others_before * 3 / 4, "{count} servers: {others} of {others_before}");
    }
}

#[test]
fn pinned_databases_that_share_their_servers_move_apart_r105() {
    for (count, database_count) in [(6, 2), (8, 2), (9, 3), (13, 4)] {
        for first in [8, 100, 250] {
            let mut facts = facts(count, GB);
            for database in 0..database_count {
                facts.pin((first + 4 * database) % SLOT_COUNT, 20 * GB);
            }
            assert!(facts.most() > 40 * GB);
            facts.level();
            assert!(facts.most() < 24 * GB, "{count} servers, slot {first}: {}", facts.most());
        }
    }
}

#[test]
fn servers_join_for_two_pinned_databases_only_until_each_has_its_own_r105() {
    let mut facts = facts(3, GB);
    facts.pin(8, 25 * GB);
    facts.pin(24, 25 * GB);
    for _ in 0..10 {
        let Ok(step) = facts.next_step() else { break };
        facts.ring = facts.known().ring_after(&step);
        if let Step::Add { server, .. } = step {
            facts.seated.push(RingServer { id: server, ..facts.seated[0] });
            facts.standbys = vec![id(server.0 + 1)];
        }
    }
    assert_eq!((facts.next_step(), facts.seated.len()), (Err(NoStep::Fits), 6));
    assert!(facts.most() < 28 * GB, "{}", facts.most());
}

#[test]
fn pinned_databases_move_apart_without_a_join_even_if_another_one_cannot_be_relieved_r105() {
    for level_by in [By::Bytes, By::Operations] {
        let mut facts = facts(12, GB).with(|facts| facts.level_by = level_by);
        facts.pin(8, 38 * GB);
        facts.pin(120, 22 * GB);
        facts.pin(124, 22 * GB);
        let step = facts.next_step().unwrap();
        assert_eq!(step.word(), "rebalance", "{level_by:?}");
        facts.ring = facts.known().ring_after(&step);
        assert_ne!(word(facts.next_step()), "add");
    }
}

#[test]
fn a_pinned_database_moves_to_no_full_server_and_keeps_its_zones_r105() {
    let mut facts = facts(9, GB);
    let names = (1..=9).map(|name| (id(name), (name % 3).to_string())).collect();
    facts.ring = facts.ring.clone().with_zones(Some(hashring::Zones { copy_count: 3, names }));
    facts.pin(8, 20 * GB);
    facts.pin(12, 20 * GB);
    let members = [facts.members(8), facts.members(12)].concat();
    let free = facts.seated.iter().map(|server| server.id).filter(|it| !members.contains(it));
    let full = free.min_by_key(|server| facts.stored_by(*server)).unwrap();
    facts.seated.iter_mut().for_each(|server| server.is_full = server.id == full);
    facts.level();
    assert!(facts.most() < 24 * GB, "{}", facts.most());
    assert!(facts.stored_by(full) < 20 * GB);
}
