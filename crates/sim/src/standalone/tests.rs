//! Tests that a standalone server keeps its promises, unless a defect is planted.

use std::sync::Arc;

use bitcask::{CrashMode, SimWorld, Store};
use cluster::txn::{Edit, FIRST_VOTE};
use cluster::{Epoch, Planted, Record, STANDALONE_MUTANTS, SlotId, Storage as _, Write};
use node::NodeStorage;

use super::process::RESERVE_LEN;
use super::{Process, World, clients, run};
use crate::plan::Plan;
use crate::queue::MS;
use crate::workloads::transactions::drills::{Drill, PIECE_LEN};

/// Defects that few seeds find, each with a seed from `simulate --standalone mutants`.
const RARE: &[(&str, u64)] = &[("an unreadable reply taken for none", 328)];

/// The defect that shows only after a crash between a commit and its resolutions.
const FOUND_BY_DRILL: &str = "a vote settled by its first part";

/// The defect that shows only if the disk fills up between two updates of one turn.
const FOUND_BY_UNIT_TEST: &str = "an update built on a lost write";

/// Asserts that some seed fails with the defect and passes without it.
fn assert_found(name: &'static str) {
    let first = RARE.iter().find(|(rare, _)| *rare == name).map_or(1, |(_, seed)| *seed);
    let fails = |seed: &u64| run(&Plan::standalone(*seed)).violation.is_some();
    let planted = Planted::new(name);
    let seed = (first..first + 1_000).find(fails);
    drop(planted);
    assert!(seed.is_some_and(|seed| !fails(&seed)), "{name:?}: seed {seed:?}");
}

#[test]
fn a_standalone_server_is_strictly_serializable_and_keeps_acknowledged_writes_r3() {
    let mut executed_count = 0;
    for seed in 1..=25 {
        let report = run(&Plan::standalone(seed));
        assert!(report.violation.is_none(), "seed {seed}: {:?}", report.violation);
        executed_count += report.routed;
    }
    assert!(executed_count > 2_000, "{executed_count} requests");
}

#[test]
fn an_update_that_has_read_a_write_lost_to_a_full_disk_takes_no_effect_r8() {
    let commits_after_loss = || {
        let world = SimWorld::new(1);
        let (store, _) =
            Store::open_on(Arc::new(world.folder("/store")), bitcask::Config::default()).unwrap();
        let mut storage = NodeStorage::of_member(store, 1);
        storage.create(&[SlotId::FIRST]);
        let value = Some(&[0; 900_000][..]);
        let write = Write { key: b"k", value, expires_at_ms: None, condition: None, request: None };
        for (number, capacity) in [(1, None), (2, Some(0))] {
            storage.commit(SlotId::FIRST, Epoch(1).lsn(number), &write, None).unwrap();
            world.set_capacity(capacity);
            storage.flush();
        }
        world.set_capacity(None);
        storage
            .commit(SlotId::FIRST, Epoch(1).lsn(3), &Write { value: None, ..write }, None)
            .is_ok()
    };
    assert!(!commits_after_loss());
    let _planted = Planted::new(FOUND_BY_UNIT_TEST);
    assert!(commits_after_loss());
}

#[test]
fn a_seed_gives_the_threads_the_same_turns_each_time() {
    for seed in 1..=3 {
        let plan = Plan { is_traced: true, ..Plan::standalone(seed) };
        let (first, second) = (run(&plan).trace, run(&plan).trace);
        assert_eq!(first.iter().zip(&second).find(|(a, b)| a != b), None, "seed {seed}");
        assert_eq!(first.len(), second.len(), "seed {seed}");
    }
}

#[test]
fn every_planted_defect_of_a_standalone_server_is_found() {
    let with_own_test = [FOUND_BY_UNIT_TEST, FOUND_BY_DRILL];
    for (name, _) in STANDALONE_MUTANTS.iter().filter(|(name, _)| !with_own_test.contains(name)) {
        assert_found(name);
    }
}

/// Runs a *drill* (a fixed script) of large changes, and crashes during disk operation number
/// `op_count`. `free_len` is the disk's free space after the first command.
fn drill(op_count: u64, mode: CrashMode, free_len: Option<u64>) -> Arc<World> {
    let world = World::new(&Plan { drill: Some(Drill::of_large_changes()), ..Plan::standalone(3) });
    let serve = move |process: &Process| {
        let started = process.start()?;
        let world = &process.world;
        clients::start(process, &started.node);
        if let Some(len) = free_len {
            while world.state().report.routed == 0 {
                world.scheduler.pause(MS);
            }
            world.disk.set_capacity(Some(world.used_len() + len));
        }
        world.crash_after(op_count, 300 * MS, mode);
        world.disk.set_capacity(None);
        Ok(())
    };
    Process::run(&world, serve).unwrap();
    world
}

/// Runs the drill repeatedly, and crashes it one disk operation later each time. Returns the number
/// of operations.
fn crash_everywhere(mode: CrashMode) -> Result<u64, String> {
    for op_count in 1..200 {
        let world = drill(op_count, mode, None);
        world.conclude().map_err(|what| format!("in operation {op_count}: {what}"))?;
        if world.state().report.routed == 3 {
            return Ok(op_count);
        }
    }
    panic!("the drill does not end");
}

#[test]
fn a_kill_at_any_write_of_a_large_change_leaves_all_of_it_or_nothing_r69() {
    assert!(crash_everywhere(CrashMode::Kept).unwrap() > 30);
    let _planted = Planted::new(FOUND_BY_DRILL);
    assert!(crash_everywhere(CrashMode::Kept).is_err());
}

#[test]
fn a_power_cut_at_any_write_of_a_large_change_leaves_all_of_it_or_nothing_r69() {
    assert!(crash_everywhere(CrashMode::Any).unwrap() > 30);
}

/// Returns the most bytes that one step has written. For votes and commits, only the values count.
fn largest_step_len(world: &World) -> usize {
    let len_of = |Record { key, value, .. }: Record| {
        if record_names::is_page(&key) || record_names::key_in(&key).is_some() {
            Edit { key, value, expires_at_ms: None }.byte_len()
        } else {
            value.map_or(0, |value| value.len())
        }
    };
    let state = world.state();
    let batches = state.ledger.written().iter();
    batches.map(|batch| batch.iter().map(|(_, it)| len_of(it.clone())).sum()).max().unwrap()
}

#[test]
fn no_step_of_a_large_change_writes_more_than_a_piece_r69() {
    let world = drill(1_000, CrashMode::Kept, None);
    assert_eq!(world.state().report.routed, 3);
    let len = largest_step_len(&world);
    assert!(len <= PIECE_LEN, "{len} bytes");
}

#[test]
fn a_large_change_is_one_step_if_the_disk_has_no_space_for_its_votes_r69() {
    let world = drill(1_000, CrashMode::Kept, Some(RESERVE_LEN + 1_000));
    assert!(largest_step_len(&world) > PIECE_LEN);
    let state = world.state();
    assert!(state.report.routed >= 2);
    assert!(state.ledger.written().iter().flatten().all(|(_, it)| *it.key != FIRST_VOTE));
}
