//! Levels a ring that has large pinned databases (R105).
//!
//! Shares count what a server owns. A pinned database weighs as much on its replicas, so equal shares
//! would give these even more. Here it counts for all its members, and other slots move away from them.
//! Large databases that share their servers are moved apart.
//!
//! A large database gets other members only if it shares one with another such database, and if the
//! fullest server then stores a tenth less. Otherwise its bytes would move back and forth. Joins,
//! leaves and `cluster spread` place it like any slot.

use std::cmp::Reverse;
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

/// A server's bytes count as unchanged within one part in this many of the mean.
const NOISE_PART: u64 = 50;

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

    /// Returns a ring whose fullest servers store less, or the present one if there is none. Only
    /// `takers` become new members of a large slot.
    pub(super) fn levelled(&self, takers: &[ServerId], settings: Settings) -> Ring {
        let around = self.levelled_around(self.ring.clone(), settings);
        let mut apart = self.ring.clone();
        for slot in &self.slots {
            if self.shares_a_server(&apart, *slot) {
                apart = self.relocated(apart, *slot, takers, settings);
            }
        }
        if apart == *self.ring {
            return around;
        }
        let apart = self.levelled_around(apart, settings);
        match relief(&self.stored(&around), &self.stored(&apart)) {
            Some(Relief { before, after, .. }) if is_worth_a_copy(before, after) => apart,
            _ => around,
        }
    }

    /// Moves other slots away from the members of the large ones, if that is a relief.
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
        if relief(&self.stored(&ring), &self.stored(&levelled)).is_some() { levelled } else { ring }
    }

    /// Returns whether a member of a slot holds another large one.
    fn shares_a_server(&self, ring: &Ring, slot: SlotId) -> bool {
        let members = ring.ideal(slot, self.replica_count);
        let others = self.slots.iter().filter(|other| **other != slot);
        others
            .flat_map(|other| ring.ideal(*other, self.replica_count))
            .any(|it| members.contains(&it))
    }

    /// Gives a slot to the takers that store least without it, if that relieves its fullest member.
    fn relocated(&self, ring: Ring, slot: SlotId, takers: &[ServerId], settings: Settings) -> Ring {
        let mut others = self.stored(&ring);
        for member in ring.ideal(slot, self.replica_count) {
            others
                .entry(member)
                .and_modify(|bytes| *bytes = bytes.saturating_sub(load_of(self.loads, slot)));
        }
        let mut servers = takers.to_vec();
        servers.sort_by_key(|server| others.get(server));
        // Copies go to different zones first, so the emptiest server of each comes before all others.
        if let Some(zones) = ring.zones() {
            let mut seen = BTreeSet::new();
            let (first, rest): (Vec<_>, Vec<_>) =
                servers.into_iter().partition(|server| seen.insert(zones.names.get(server)));
            servers = [first, rest].concat();
        }
        let moved = placement::relocate(&ring, slot, &servers, self.replica_count, settings);
        let fullest_member = |ring: &Ring| {
            let mut stored = self.stored(ring);
            let members = ring.ideal(slot, self.replica_count);
            stored.retain(|server, _| members.contains(server));
            most(&stored)
        };
        if is_worth_a_copy(fullest_member(&ring), fullest_member(&moved)) { moved } else { ring }
    }

    fn stored(&self, ring: &Ring) -> BTreeMap<ServerId, u64> {
        stored(ring, self.loads, self.replica_count)
    }
}

fn load_of(loads: &[u64], slot: SlotId) -> u64 {
    loads.get(usize::from(slot.index())).copied().unwrap_or_default()
}

/// Returns whether a change of a server's bytes is worth copying a large database.
fn is_worth_a_copy(before: u64, after: u64) -> bool {
    after < before - before / RELIEF_PART
}

/// The fullest server that a change of the ring concerns, with the bytes at its rank.
#[derive(Clone, Copy, Debug)]
pub(super) struct Relief {
    pub(super) server: ServerId,
    pub(super) before: u64,
    pub(super) after: u64,
}

/// Compares what servers store, from the fullest down. Returns the first difference if it is for the
/// better. The fullest may be beyond help: a server that is alone in its zone holds everything.
pub(super) fn relief(
    before: &BTreeMap<ServerId, u64>,
    after: &BTreeMap<ServerId, u64>,
) -> Option<Relief> {
    let ranked = |stored: &BTreeMap<ServerId, u64>| {
        let mut all: Vec<_> = stored.iter().map(|(server, bytes)| (*server, *bytes)).collect();
        all.sort_by_key(|(_, bytes)| Reverse(*bytes));
        all
    };
    let mean = before.values().sum::<u64>().checked_div(before.len() as u64)?;
    let pairs = ranked(before).into_iter().zip(ranked(after));
    pairs
        .map(|((server, before), (_, after))| Relief { server, before, after })
        .find(|it| it.before.abs_diff(it.after) > mean / NOISE_PART)
        .filter(|it| it.after < it.before)
}

/// Returns the bytes of each server of a ring, if each slot has so many copies.
pub(super) fn stored(ring: &Ring, loads: &[u64], copy_count: usize) -> BTreeMap<ServerId, u64> {
    let mut stored: BTreeMap<ServerId, u64> = BTreeMap::new();
    let mut members = Vec::new();
    let mut last_owner = None;
    for (slot, load) in ring.slots().zip(loads) {
        // All slots of an arc have the same members.
        if ring.owner(slot) != last_owner {
            last_owner = ring.owner(slot);
            members = ring.ideal(slot, copy_count);
        }
        for server in &members {
            let bytes = stored.entry(*server).or_default();
            *bytes = bytes.saturating_add(*load);
        }
    }
    stored
}

/// Returns the bytes of the fullest server.
pub(super) fn most(stored: &BTreeMap<ServerId, u64>) -> u64 {
    stored.values().copied().max().unwrap_or_default()
}
