//! Rebalances a ring that has large pinned databases (R105).
//!
//! A server's *share* is the load of the slots that it owns on the ring. But a pinned database
//! takes as much space on its replicas as on its primary, so equal shares would overload the
//! replicas. Here a large database counts against all its members, and other slots move away from
//! them. Large databases that have servers in common are moved apart.
//!
//! A large database moves to other members only if it has a member in common with another large
//! database, and if the fullest server then stores a tenth less. Otherwise its bytes would move
//! back and forth. Joins, leaves and `cluster spread` place it like any other slot.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use hashring::Ring;
use hashring::placement::{self, FixedSlot, Settings};

use crate::types::{ServerId, SlotId};

/// A pinned database is large if it exceeds the mean share divided by this. A smaller database
/// causes no more imbalance than rebalancing tolerates anyway.
const LARGE_PART: u64 = 10;

/// A large database moves only if the fullest server's bytes then fall by more than
/// `1 / RELIEF_PART`, because copying it takes long.
const RELIEF_PART: u64 = 10;

/// A server's bytes count as unchanged if they differ by at most the mean divided by this.
const NOISE_PART: u64 = 50;

/// The pinned databases that are large enough to determine how full their servers are.
#[derive(Debug)]
pub(super) struct LargeSlots<'a> {
    ring: &'a Ring,
    loads: &'a [u64],
    replica_count: usize,
    slots: BTreeSet<SlotId>,
}

impl<'a> LargeSlots<'a> {
    /// Selects the large slots among `pinned`. Returns `None` if there are none, or if every server
    /// holds all slots anyway.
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

    /// Returns a ring whose fullest servers store less, or the current ring if none is found. Only
    /// `takers` may become new members of a large slot.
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

    /// Moves other slots away from the members of the large slots, if that relieves the fullest
    /// servers.
    fn levelled_around(&self, ring: Ring, settings: Settings) -> Ring {
        let fixed = |&slot: &SlotId| FixedSlot {
            slot,
            load: load_of(self.loads, slot),
            members: ring.ideal(slot, self.replica_count),
        };
        let fixed: Vec<_> = self.slots.iter().map(fixed).collect();

        // A slot keeps its members only if the arcs from the slot up to its last member stay in
        // place. So make those arcs short, which leaves more slots free to move.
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

    /// Returns whether any member of `slot` also holds another large slot.
    fn shares_a_server(&self, ring: &Ring, slot: SlotId) -> bool {
        let members = ring.ideal(slot, self.replica_count);
        let others = self.slots.iter().filter(|other| **other != slot);
        others
            .flat_map(|other| ring.ideal(*other, self.replica_count))
            .any(|it| members.contains(&it))
    }

    /// Moves `slot` to the `takers` that store the fewest bytes of other slots, if that relieves
    /// the slot's fullest member.
    fn relocated(&self, ring: Ring, slot: SlotId, takers: &[ServerId], settings: Settings) -> Ring {
        let mut others = self.stored(&ring);
        for member in ring.ideal(slot, self.replica_count) {
            others
                .entry(member)
                .and_modify(|bytes| *bytes = bytes.saturating_sub(load_of(self.loads, slot)));
        }
        let mut servers = takers.to_vec();
        servers.sort_by_key(|server| others.get(server));
        // Copies are spread over zones first, so the emptiest server of each zone comes before all
        // other servers.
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

/// Returns whether reducing a server's bytes from `before` to `after` is worth copying a large
/// database.
fn is_worth_a_copy(before: u64, after: u64) -> bool {
    after < before - before / RELIEF_PART
}

/// The fullest server that a ring change affects. Servers are ranked by stored bytes, and `before`
/// and `after` are the bytes at this server's rank.
#[derive(Clone, Copy, Debug)]
pub(super) struct Relief {
    pub(super) server: ServerId,
    pub(super) before: u64,
    pub(super) after: u64,
}

/// Compares the servers' stored bytes before and after a change, from the fullest server down.
/// Returns the first difference, if it is an improvement.
///
/// Comparing only the fullest server is not enough: a server that is alone in its zone holds
/// everything, and cannot be relieved.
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

/// Returns the bytes that each server of `ring` stores, if each slot has `copy_count` copies.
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
