//! Tests that the fault suite's checkers can find anything at all: defects are planted, and each
//! must be found.
//!
//! ```text
//! clients of the fault suite ──▶ a cluster of three servers ──▶ a history, and three folders
//!                                                                  │ right, and alike
//!                       planted: a read that lost its write … ─────┤ wrong
//!                       planted: disks that forgot some writes ────┤ wrong
//!                       planted: one record of one copy altered ───┘ unlike
//! ```
//!
//! These tests need neither root nor namespaces. They apply the checkers to the output of real
//! processes. Other tests cover the rest: those in `crates/sim/src/check` show that each check
//! finds the smallest wrong history, and the simulator's planted defects show that the checks find
//! bugs in a state machine.

use super::plants;
use sim::{check, check::history};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::time::Instant;

use bitcask::{Lsn, SlotId, Store, Write};
use harness::cluster::SLOT_COUNT;
use harness::workloads::load::{Load, Plan};
use harness::{Cluster, eventually, records};
use history::{History, Operation};
use tempfile::TempDir;

/// The number of operations that must succeed before and after a fault.
const OK_COUNT: u64 = 1500;

/// The most histories to record while looking for one in which every defect can be planted.
const HISTORY_COUNT_MAX: usize = 5;

/// The fault suite's clients, running against a cluster.
struct Crowd {
    plan: Plan,
    load: Load,
}

impl Crowd {
    fn start(cluster: &Cluster) -> Self {
        // Restarted servers listen on new ports, which the clients can learn from the ECS.
        let mut addresses = cluster.addresses();
        addresses.push(cluster.ecs.address().to_string());
        let (seed, began_at) = (fastrand::u64(..), Instant::now());
        let plan = Plan { round: 0, count: 4, rate: 4000, seed, began_at, addresses };
        let load = plan.start();
        Self { plan, load }
    }

    fn work(&self) {
        let enough = self.load.ok_count() + OK_COUNT;
        eventually("operations are done", || self.load.ok_count() >= enough);
    }

    /// Stops the clients and reads every key. Returns all recorded operations.
    fn stop(self) -> Vec<Operation> {
        let mut operations = self.load.stop();
        let keys: BTreeSet<String> =
            operations.iter().map(|o| String::from_utf8_lossy(&o.key).into_owned()).collect();
        operations.extend(self.plan.read_all(&keys.into_iter().collect::<Vec<_>>()));
        operations
    }
}

/// Checks a history as the fault suite does.
fn judge(operations: Vec<Operation>) -> Result<(), String> {
    match check::check(&operations.into_iter().collect::<History>())?.unread_count {
        0 => Ok(()),
        count => Err(format!("{count} keys that were written once were not read at the end")),
    }
}

#[test]
fn each_defect_that_is_planted_into_a_correct_history_is_found() {
    // Planting a defect needs certain operations, which a history occasionally lacks.
    let has_places = |truth: &Vec<Operation>| {
        plants::ALL.iter().all(|(_, plant)| plant(truth.clone()).is_some())
    };
    let mut histories = (0..HISTORY_COUNT_MAX).map(|_| {
        let cluster = Cluster::steady(3);
        let crowd = Crowd::start(&cluster);
        crowd.work();
        let truth = crowd.stop();
        judge(truth.clone()).expect("what a cluster says that nothing befalls is right");
        truth
    });
    let truth = histories.find(has_places).expect("some history has a place for each lie");
    for (name, plant) in plants::ALL {
        let lie = plant(truth.clone());
        let lie = lie.unwrap_or_else(|| panic!("{name}: nowhere to plant it"));
        assert!(judge(lie).is_err(), "{name}: not found");
    }
}

#[test]
fn writes_that_all_disks_have_lost_are_found() {
    let mut cluster = Cluster::of(3);
    let crowd = Crowd::start(&cluster);
    crowd.work();
    let kept = TempDir::new_in(harness::binaries::scratch()).unwrap();
    let kept = |index: usize| kept.path().join(index.to_string());
    cluster.servers.iter().for_each(harness::Server::pause);
    for (index, server) in cluster.servers.iter().enumerate() {
        copy_server(server.dir(), &kept(index));
    }
    cluster.servers.iter().for_each(|server| server.signal(rustix::process::Signal::CONT));
    crowd.work();
    cluster.servers.iter_mut().for_each(harness::Server::kill);
    for (index, server) in cluster.servers.iter_mut().enumerate() {
        fs::remove_dir_all(server.dir()).unwrap();
        copy_server(&kept(index), server.dir());
        server.start_again();
    }
    cluster.wait_until_level();
    let found = judge(crowd.stop());
    assert!(found.is_err(), "nobody missed what was written between the copy and the kill");
}

#[test]
fn an_altered_missing_or_extra_record_in_one_copy_is_found() {
    let mut cluster = Cluster::steady(3);
    let crowd = Crowd::start(&cluster);
    crowd.work();
    crowd.stop();
    cluster.servers.iter_mut().for_each(|server| _ = server.terminate());
    let slots: Vec<(SlotId, Vec<u8>)> =
        (0..SLOT_COUNT).map(|slot| (SlotId::new(slot).unwrap(), vec![1, 2, 3])).collect();
    let compare = |alter: &dyn Fn(&Path)| -> Result<usize, String> {
        let scratch = TempDir::new_in(harness::binaries::scratch()).unwrap();
        let mut stores = BTreeMap::new();
        for (number, server) in (1..).zip(&cluster.servers) {
            let folder = scratch.path().join(number.to_string());
            fs::create_dir(&folder).unwrap();
            records::copy_files(server.dir(), &folder).unwrap();
            if number == 2 {
                alter(&folder);
            }
            stores.insert(number, records::open(&folder)?);
        }
        records::compare(&stores, &slots)
    };
    let record_count = compare(&|_| {}).expect("copies are alike");
    assert!(record_count > 300, "{record_count}");
    let alterations: [(&str, Alter); 3] = [
        ("altered", |slot, key, lsn| Write::put(slot, lsn, key, b"altered")),
        ("missing", |slot, key, lsn| Write::delete(slot, lsn, key)),
        ("too much", |slot, _, lsn| Write::put(slot, lsn, b"nobody wrote this", b"")),
    ];
    for (name, alter) in alterations {
        let found = compare(&|folder: &Path| write(folder, alter)).expect_err(name);
        assert!(found.contains("s1 and s2 differ"), "{name}: {found}");
    }
    compare(&flip).expect_err("a record is not what was written");
}

/// Copies the whole folder of a server: its records, and its cluster state.
fn copy_server(from: &Path, to: &Path) {
    for part in ["", "cluster"] {
        fs::create_dir(to.join(part)).unwrap();
        records::copy_files(&from.join(part), &to.join(part)).unwrap();
    }
}

/// Builds the write that replaces a record, given the next lsn.
type Alter = for<'a> fn(SlotId, &'a [u8], Lsn) -> Write<'a>;

/// Replaces one record in a store with the write that `alter` builds.
fn write(folder: &Path, alter: Alter) {
    let store = records::open(folder).unwrap();
    let (slot, key) = longest_key(&store);
    let lsn = Lsn(store.highest_lsn().0 + 1);
    store.commit(store.append(&[alter(slot, &key, lsn)]).unwrap()).unwrap();
    store.close().unwrap();
}

/// Flips a bit of one record, directly in its data file.
fn flip(folder: &Path) {
    let (_, key) = longest_key(&records::open(folder).unwrap());
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        let mut bytes = fs::read(&path).unwrap();
        let found = bytes.windows(key.len()).position(|window| window == key);
        if path.extension().is_some_and(|end| end == "data")
            && let Some(at) = found
        {
            bytes[at] ^= 1;
            return fs::write(&path, bytes).unwrap();
        }
    }
    panic!("a record is in a file");
}

/// Returns the longest of the live write-once keys, with its slot. No other key has it as a prefix.
fn longest_key(store: &Store) -> (SlotId, Vec<u8>) {
    let slots = (0..SLOT_COUNT).map(|slot| SlotId::new(slot).unwrap());
    let records = slots.flat_map(|slot| {
        let records = store.records(slot, Lsn(0)).unwrap().map(Result::unwrap);
        records.map(move |record| (slot, record))
    });
    let live = records.filter(|(_, r)| r.value.is_some() && r.key.starts_with(b"u"));
    let keys = live.map(|(slot, record)| (slot, record.key));
    keys.max_by_key(|(_, key)| (key.len(), key.clone())).expect("something is stored")
}
