//! Infers the layout of a standalone server's folder from its keys: the number of slots, and which
//! databases are pinned (kept in one slot).
//!
//! The folder may be a copy of the folder of a server in a cluster, without the map. That cluster
//! may have had fewer slots, or pinned databases (R105). A server that assumed otherwise would list
//! these keys, but report them as missing when they are read. The keys' names and slots reveal both
//! the number of slots and the pinned databases.
//!
//! A standalone server pins nothing itself, because it has only one log anyway. A new cluster that
//! starts from the folder pins the same databases (R210).

use bitcask::{ScanHash, SlotId, Store};
use cluster::lines::Welcome;
use hashring::{Ring, SLOT_COUNT};
use record_names::{
    Pinned, Placement, STORED_DATABASE_COUNT, database_and_placement, pinned_slot, token_of,
};

use super::standalone;
use crate::storage::conversions::engine_slot;

/// How many keys of each database and slot are checked against a ring. A key fits a wrong ring only
/// by chance, at most one time in two.
const SAMPLE_COUNT: usize = 32;

/// The approximate maximum number of names that are listed at once.
const NAME_COUNT_MAX: usize = 1 << 14;

/// A standalone server's number of slots, and the placement (pinned or spread) of its databases.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Layout {
    /// The number of slots of the ring.
    pub slot_count: u16,
    /// The databases whose pinned keys the server serves.
    pub pinned: Pinned,
    /// The databases that have both pinned and spread keys.
    pub mixed: Pinned,
}

impl Default for Layout {
    /// Returns the layout of a new folder.
    fn default() -> Self {
        Self { slot_count: SLOT_COUNT, pinned: Pinned::NONE, mixed: Pinned::NONE }
    }
}

impl Layout {
    /// Returns the layout of a store. A database with both pinned and spread keys is treated as
    /// pinned, unless it is in `unpinned`. An empty database has no keys to judge by, and is pinned
    /// if it is in `noted`.
    #[must_use]
    pub fn of(store: &Store, noted: Pinned, unpinned: &[u8]) -> Self {
        let mut layout = Self { slot_count: slot_count_of(store), ..Self::default() };
        let ring = Ring::new(layout.slot_count);
        for database in 0..STORED_DATABASE_COUNT {
            let own_slot = engine_slot(ring.slot_of(pinned_slot(database).first_token()));
            let has_pinned_key = has_key(store, own_slot, database, Placement::Pinned);
            if !has_pinned_key && !noted.has(database) {
                continue;
            }
            // Look for a spread key. The pinned keys' slot comes last, because it may take a scan
            // of all those keys.
            let others = SlotId::all().filter(|slot| *slot != own_slot);
            let has_spread_key = others
                .chain([own_slot])
                .any(|slot| has_key(store, slot, database, Placement::Spread));
            if has_pinned_key && has_spread_key {
                layout.mixed = layout.mixed.with(database, Placement::Pinned);
            }
            if !has_spread_key || (has_pinned_key && !unpinned.contains(&database)) {
                layout.pinned = layout.pinned.with(database, Placement::Pinned);
            }
        }
        layout
    }

    /// Returns the welcome (the cluster's basic parameters) that an ECS would send for this layout.
    pub(crate) fn welcome(self) -> Welcome {
        Welcome { slot_count: self.slot_count, ..standalone::welcome() }
    }

    /// Warns of the keys that the server does not serve.
    pub fn log(self) {
        for database in self.mixed.iter() {
            let (served, change) = match self.pinned.placement_of(database) {
                Placement::Pinned => ("pinned", "with"),
                Placement::Spread => ("spread", "without"),
            };
            log::warn!(
                "database {database} has both pinned and spread keys in this folder: only the {served} ones are read, exported and backed up. For the others, start {change} --unpin {database}"
            );
        }
    }
}

/// Returns the size of the smallest ring that has all slots of the store, and on which each sampled
/// key belongs to the slot that holds it.
fn slot_count_of(store: &Store) -> u16 {
    let Some(last) = SlotId::all().filter(|slot| store.has_slot(*slot)).last() else {
        return SLOT_COUNT;
    };
    let mut slot_count = (last.index() + 1).next_power_of_two();
    while slot_count < SLOT_COUNT && !fits(store, &Ring::new(slot_count)) {
        slot_count *= 2;
    }
    slot_count
}

/// Returns whether each key in a sample is stored in the slot that `ring` assigns to it.
fn fits(store: &Store, ring: &Ring) -> bool {
    (0..STORED_DATABASE_COUNT).all(|database| {
        store.slots_with_keys(database).into_iter().all(|slot| {
            let (names, _) = store.keys_from(database, slot, ScanHash::FIRST, SAMPLE_COUNT);
            names.iter().all(|name| engine_slot(ring.slot_of(token_of(name))) == slot)
        })
    })
}

/// Returns whether a slot holds a key of `database` with the given placement. Pending records are
/// included, because the server commits them at its start.
fn has_key(store: &Store, slot: SlotId, database: u8, placement: Placement) -> bool {
    let is_wanted = |name: &[u8]| database_and_placement(name) == Some((database, placement));
    let mut next = Some(ScanHash::FIRST);
    while let Some(from) = next {
        let names;
        (names, next) = store.keys_from(database, slot, from, NAME_COUNT_MAX);
        if names.iter().any(|name| is_wanted(name)) {
            return true;
        }
    }
    let pending = store.pending(slot);
    pending.iter().any(|it| !it.is_tombstone && !it.is_request_only && is_wanted(&it.key))
}
