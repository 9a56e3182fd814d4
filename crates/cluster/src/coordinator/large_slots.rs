//! Levels a ring that has large pinned databases (R105).
//!
//! Shares count what a server owns. A pinned database weighs as much on its replicas, so equal shares
//! would give these even more. Here it counts for all its members, and other slots move away from them.
//! Large databases that share their servers are moved apart.

use std::collections::{BTreeMap, BTreeSet};

use hashring::Ring;
use hashring::placement::{self, FixedSlot, Settings};

use crate::types::{ServerId, SlotId};

/// A pinned database is large from one part in this many of a mean share. Less is within the dead
/// band of shares.
const LARGE_PART: u64 = 10;

/// A large database gets other members only if the fullest server then stores one part in this many
/// less. Its copy takes long.
const RELIEF_PART: u64 = 10;

/// The pinned databases that decide how full their servers are.
#[derive(Debug)]
pub(super) struct LargeSlots<'a> {
    ring: &'a Ring,
    loads: &'a [u64],
    replica_count: usize,
    slots: BTreeSet<SlotId>,
}

impl<'a> LargeSlots<'a> {
    /// Returns the large ones of the `pinned` slots. Returns `None` if there are none, or if all
    /// servers hold everything anyway.
    pub(super) fn find(
        ring: &'a Ring,
        loads: &'a [u64],
        pinned: &[SlotId],
        replica_count: usize,
    ) -> Option<Self> {
        let server_count = ring.servers().len();
        if pinned.is_empty() || server_count <= replica_count {
            return None;
        }
        let mean_share = placement::shares(ring, loads).values().sum::<u64>() / server_count as u64;
        let is_large = |slot: &SlotId| load_of(loads, *slot) > mean_share / LARGE_PART;
        let slots: BTreeSet<_> = pinned.iter().copied().filter(is_large).collect();
        if slots.is_empty() { None } else { Some(Self { ring, loads, replica_count, slots }) }
    }

    /// Returns a ring whose fullest server stores less, or the present one if there is none.
    pub(super) fn levelled(&self, settings: Settings) -> Ring {
        let around = self.levelled_around(self.ring.clone(), settings);
        let mut apart = self.ring.clone();
        for slot in &self.slots {
            if self.shares_a_server(&apart, *slot) {
                apart = self.relocated(apart, *slot, settings);
            }
        }
        if apart == *self.ring {
            return around;
        }
        let apart = self.levelled_around(apart, settings);
        let is_better = is_relief(most(&self.stored(&around)), most(&self.stored(&apart)));
        if is_better { apart } else { around }
    }

    /// Moves other slots away from the members of the large ones, if that relieves the fullest server.
    fn levelled_around(&self, ring: Ring, settings: Settings) -> Ring {
        let fixed = |&slot: &SlotId| FixedSlot {
            slot,
            load: load_of(self.loads, slot),
            members: ring.ideal(slot, self.replica_count),
        };
        let fixed: Vec<_> = self.slots.iter().map(fixed).collect();

        // A slot keeps its members only if the arcs up to the last one stay. So make those arcs short.
        let mut levelled = ring.clone();
        for FixedSlot { slot, members, .. } in &fixed {
            let moved = placement::relocate(&levelled, *slot, members, members.len(), settings);
            if fixed.iter().all(|it| moved.ideal(it.slot, self.replica_count) == it.members) {
                levelled = moved;
            }
        }
        let levelled = placement::rebalance_around(&levelled, self.loads, &fixed, settings);
        if most(&self.stored(&levelled)) < most(&self.stored(&ring)) { levelled } else { ring }
    }

    /// Returns whether a member of a slot holds another large one.
    fn shares_a_server(&self, ring: &Ring, slot: SlotId) -> bool {
        let members = ring.ideal(slot, self.replica_count);
        let others = self.slots.iter().filter(|other| **other != slot);
        others
            .flat_map(|other| ring.ideal(*other, self.replica_count))
            .any(|it| members.contains(&it))
    }

    /// Gives a slot to the servers that store least without it, if that relieves its fullest member.
    fn relocated(&self, ring: Ring, slot: SlotId, settings: Settings) -> Ring {
        let mut others = self.stored(&ring);
        for member in ring.ideal(slot, self.replica_count) {
            others
                .entry(member)
                .and_modify(|bytes| *bytes = bytes.saturating_sub(load_of(self.loads, slot)));
        }
        let mut servers = Vec::from_iter(ring.servers());
        servers.sort_by_key(|server| others.get(server));
        let moved = placement::relocate(&ring, slot, &servers, self.replica_count, settings);
        let fullest_member = |ring: &Ring| {
            let mut stored = self.stored(ring);
            let members = ring.ideal(slot, self.replica_count);
            stored.retain(|server, _| members.contains(server));
            most(&stored)
        };
        if is_relief(fullest_member(&ring), fullest_member(&moved)) { moved } else { ring }
    }

    fn stored(&self, ring: &Ring) -> BTreeMap<ServerId, u64> {
        stored(ring, self.loads, self.replica_count)
    }
}

fn load_of(loads: &[u64], slot: SlotId) -> u64 {
    loads.get(usize::from(slot.index())).copied().unwrap_or_default()
}

/// Returns whether a change of a server's bytes is worth copying a large database.
fn is_relief(before: u64, after: u64) -> bool {
    after < before - before / RELIEF_PART
}

/// Returns the bytes of each server of a ring, if each slot has so many copies.
pub(super) fn stored(ring: &Ring, loads: &[u64], copy_count: usize) -> BTreeMap<ServerId, u64> {
    let mut stored: BTreeMap<ServerId, u64> = BTreeMap::new();
    for (slot, load) in ring.slots().zip(loads) {
        for server in ring.ideal(slot, copy_count) {
            let bytes = stored.entry(server).or_default();
            *bytes = bytes.saturating_add(*load);
        }
    }
    stored
}

/// Returns the bytes of the fullest server.
pub(super) fn most(stored: &BTreeMap<ServerId, u64>) -> u64 {
    stored.values().copied().max().unwrap_or_default()
}
