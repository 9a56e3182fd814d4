//! Fills clusters that run on the production engine up to their memory limit (R78, R79).

use std::collections::BTreeMap;
use std::panic::catch_unwind;
use std::sync::Arc;

use bitcask::MemoryPressure;
use cluster::{
    Ask, Bytes, Compute, MEMORY_MUTANTS, NewState, Planted, Records, Refusal, Reply, SlotId, Update,
};
use sim::hosts::asks::Owner;
use sim::hosts::disk::Crash;
use sim::hosts::memory::Memory;
use sim::plan::{Plan, Under};
use sim::queue::{MS, SECOND};
use sim::workloads::client::slot_of;
use sim::world::World;

/// A limit that allows a few hundred keys.
const LIMIT_LEN: u64 = 400_000;
const KEY_LEN: usize = 500;

/// The allocator's usual overhead on the keys, in percent.
const USUAL_WASTE: u64 = 20;

/// A request that adds a key, although it is marked as a *drain*, which a full server still
/// accepts.
#[derive(Debug)]
struct AddingDrain;

impl Compute for AddingDrain {
    fn byte_len(&self) -> usize {
        0
    }

    fn run(&self, slot: SlotId, key: &[u8], records: &mut dyn Records) -> Vec<u8> {
        records.mark_as_drain();
        let state = NewState::Value { value: vec![1], expires_at_ms: None };
        records.write(slot, key, state);
        Vec::new()
    }
}

fn key(number: usize) -> Bytes {
    format!("{number:-<KEY_LEN$}").into_bytes().into()
}

fn put() -> Ask {
    Ask::Put { value: [1].into(), expires_at_ms: None, condition: None, request: None }
}

fn drain() -> Ask {
    Ask::Update { update: Update(Arc::new(AddingDrain)), request: None }
}

/// A cluster, and the number of keys that it has accepted.
struct Site {
    world: World,
    key_count: usize,
}

impl Site {
    /// Returns three servers with a limit, and a standby.
    fn new(waste_percent: u64) -> Self {
        let plan =
            Plan { servers: 3, standbys: 1, clients: 0, storage: Under::Engine, ..Plan::calm(1) };
        let mut world = World::new(&plan);
        for host in &mut world.servers[..3] {
            host.memory = Some(Memory::new(LIMIT_LEN, waste_percent));
        }
        world.begin();
        let mut site = Self { world, key_count: 0 };
        site.await_all_copies();
        site
    }

    fn live_for(&mut self, span: u64) {
        self.world.run_events_until(self.world.now + span);
        assert_eq!(self.world.violation.as_ref().map(|it| &it.what), None);
    }

    fn await_all_copies(&mut self) {
        let deadline = self.world.now + 30 * SECOND;
        self.live_for(2 * SECOND);
        while !self.world.ecs.map.slots().all(|(id, _)| self.world.ecs.map.is_ideal(id)) {
            assert!(self.world.now < deadline, "slots lack copies");
            self.live_for(100 * MS);
        }
    }

    /// Sends a request to its key's primary, and returns whether the primary refused it.
    fn is_refused(&mut self, number: usize, ask: fn() -> Ask) -> bool {
        let world = &mut self.world;
        let slot = slot_of(&key(number), world.plan.slots);
        let primary = world.ecs.map.slot(slot).primary_id();
        let node = world.servers.iter().position(|host| Some(host.id) == primary).unwrap();
        let attempt = world.attempts.len();
        world.ask(Owner::Test, 0, node, slot, key(number), ask());
        while self.world.attempts[attempt].reply.is_none() {
            self.live_for(MS);
        }
        let reply = self.world.attempts[attempt].reply.as_ref();
        assert_ne!(reply, Some(&Reply::Unknown));
        matches!(reply, Some(Reply::Refused(Refusal::Full | Refusal::Occupied)))
    }

    /// Adds keys until one is refused, and returns how many were added.
    fn fill(&mut self, ask: fn() -> Ask) -> usize {
        let old_count = self.key_count;
        while !self.is_refused(self.key_count, ask) {
            self.key_count += 1;
        }
        self.key_count - old_count
    }

    fn delete_all(&mut self) {
        for number in 0..std::mem::take(&mut self.key_count) {
            assert!(!self.is_refused(number, || Ask::Get));
            assert!(!self.is_refused(number, || Ask::Delete { request: None }));
        }
    }

    fn copy_count(&self, node: usize) -> usize {
        let id = self.world.servers[node].id;
        self.world.ecs.map.slots().filter(|(_, slot)| slot.is_holder(id)).count()
    }
}

fn fill_drain_and_empty() {
    let mut site = Site::new(USUAL_WASTE);
    let version = site.world.ecs.map.version();
    let key_count = site.fill(put);
    assert!(key_count > 300, "{key_count}");
    assert!(site.fill(drain) > 0);
    site.delete_all();
    // Writes must resume within 15 s, which is far less than the 60 s for which tombstones are
    // normally kept at least.
    site.live_for(15 * SECOND);
    assert!(site.fill(put) > 0, "writes resume");
    assert_eq!(site.world.ecs.map.version(), version, "nobody is removed");
}

fn end_each_slot_with_a_delete() {
    let mut site = Site::new(USUAL_WASTE);
    let slot_count = site.world.plan.slots;
    let numbers = 0..site.fill(put);
    let by_slot: BTreeMap<_, _> = numbers.map(|it| (slot_of(&key(it), slot_count), it)).collect();
    // Add more keys, so that the servers stay full after the deletes.
    site.fill(drain);
    for number in by_slot.values() {
        assert!(!site.is_refused(*number, || Ask::Delete { request: None }));
    }
    site.live_for(20 * SECOND);
    for (slot, number) in by_slot {
        // Check only that the tombstone is below the floor. It may still exist, because a few
        // tombstones do not justify a merge.
        let disk = &site.world.servers[0].disk;
        let lsn = disk.newest(slot, &key(number)).map(|entry| entry.lsn);
        assert!(lsn < Some(disk.tombstone_floor(slot)), "the floor stays at {lsn:?}");
    }
}

fn regain_copies() {
    let mut site = Site::new(USUAL_WASTE);
    site.fill(put);
    site.fill(drain);
    site.world.crash(0, Crash::Kill, Some(4 * SECOND));
    site.live_for(3 * SECOND);
    assert_eq!(site.copy_count(0), 0);
    // Write some keys that the restarted server must copy although it is full.
    for host in &mut site.world.servers[1..] {
        host.memory = None;
    }
    site.live_for(200 * MS);
    for number in site.key_count..site.key_count + 5 {
        assert!(!site.is_refused(number, put));
    }
    site.await_all_copies();
    assert_eq!(site.copy_count(0), 16);
    assert_ne!(site.world.servers[0].memory.as_ref().unwrap().pressure, MemoryPressure::None);
}

fn join_while_full() {
    let mut site = Site::new(USUAL_WASTE);
    site.fill(put);
    site.world.servers[3].memory = Some(Memory::new(0, 0));
    site.live_for(SECOND);
    site.world.join(3);
    for _ in 0..50 {
        site.live_for(100 * MS);
        assert_eq!(site.copy_count(3), 0);
    }
    site.world.servers[3].memory = Some(Memory::new(LIMIT_LEN, USUAL_WASTE));
    site.await_all_copies();
    site.live_for(2 * SECOND);
    assert!(site.fill(put) > 0, "a fourth server relieves the others");
}

#[test]
fn a_full_cluster_refuses_puts_removes_no_server_and_resumes_after_deletes_r78() {
    fill_drain_and_empty();
}

#[test]
fn a_server_whose_allocator_wastes_much_is_full_sooner_and_not_killed_r78() {
    let mut site = Site::new(90);
    assert!(site.fill(put) > 0);
    site.live_for(SECOND);
}

#[test]
fn a_full_server_regains_the_slots_that_it_held_r79() {
    regain_copies();
}

#[test]
fn a_full_server_gets_no_new_slots_until_it_has_free_memory_r79() {
    join_while_full();
}

#[test]
fn the_tombstone_floors_of_a_full_cluster_pass_each_slot_s_last_delete_r79() {
    end_each_slot_with_a_delete();
}

#[test]
fn every_planted_defect_of_the_memory_limit_is_found() {
    for (name, _) in MEMORY_MUTANTS {
        let scenario: fn() = match *name {
            "the size of the process ignored" => || _ = Site::new(90).fill(put),
            "a full server is given new slots" => join_while_full,
            "a full server regains nothing" | "no memory kept for copies" => regain_copies,
            "no filler behind the last deletes" => end_each_slot_with_a_delete,
            _ => fill_drain_and_empty,
        };
        let _planted = Planted::new(name);
        assert!(catch_unwind(scenario).is_err(), "{name}");
    }
}
