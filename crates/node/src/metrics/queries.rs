//! Answers clients' and operators' queries about the cluster: the map, and the state of slots.

use std::collections::{BTreeMap, BTreeSet};

use cluster::coordinator::WholeMap;
use cluster::{ServerId, SlotId, SlotStatus};

use crate::clock;
use crate::node::Node;

impl Node {
    /// Returns whether this server is the slot's primary in the current map.
    pub fn is_primary(&self, slot: bitcask::SlotId) -> bool {
        let slot = SlotId::new(slot.index());
        slot.is_some_and(|slot| {
            self.inspect(|core| core.machine().map().slot(slot).primary_id()) == Some(self.id)
        })
    }

    /// Returns whether this server may serve reads of the slot now.
    pub fn may_read(&self, slot: bitcask::SlotId) -> bool {
        let slot = SlotId::new(slot.index());
        slot.is_some_and(|slot| self.inspect(|core| core.machine().can_read(clock::now(), slot)))
    }

    /// Returns a number that differs for each process of the server. It is not a slot's epoch.
    pub fn epoch(&self) -> u32 {
        u32::try_from(self.run_id & u64::from(u32::MAX)).unwrap_or_default()
    }

    /// Appends the newest map that this server has received, as one line.
    pub fn write_map(&self, out: &mut Vec<u8>) {
        let (map, has_ecs, generation) = self.inspect(|core| {
            (core.machine().newest_heard(), core.ecs.may_have_leader(), core.ecs.generation())
        });
        let map = WholeMap { has_ecs, generation, ..WholeMap::new(self.welcome.cluster, &map) };
        out.extend_from_slice(b"map_success ");
        // Serializing these types cannot fail.
        out.extend_from_slice(&serde_json::to_vec(&map).unwrap_or_default());
        out.extend_from_slice(b"\r\n");
    }

    /// Returns the epoch of a standalone server's writes.
    pub fn own_epoch(&self) -> u32 {
        self.inspect(|core| core.machine().map().slots().next().map_or(0, |(_, slot)| slot.epoch.0))
    }

    /// Returns the lowest number of replicas that any slot has in this server's map. The minimum
    /// counts because a client of this server may have written to any slot.
    pub fn other_copy_count(&self) -> usize {
        let map = self.map();
        let counts = map.replica_sets().iter().map(|set| map.slot(set.newest).members().count());
        counts.min().map_or(0, |count| count.saturating_sub(1))
    }

    /// Returns this server's id, and the run id of its process.
    pub fn identity(&self) -> (ServerId, u64) {
        (self.id, self.run_id)
    }

    /// Returns the cluster's number, unless this is a standalone server.
    pub fn cluster(&self) -> Option<u128> {
        self.ecs.as_ref().map(|_| self.welcome.cluster)
    }

    /// Returns the servers that are the primary of some slot, each with its first slot. If
    /// `is_alive` is set, servers that gossip considers dead are left out.
    pub fn primaries(&self, is_alive: bool) -> BTreeMap<ServerId, SlotId> {
        if is_alive { self.live_primaries() } else { self.all_primaries() }
    }

    /// Returns, in order, the indexes of those of the 4,096 slots whose status at this server
    /// satisfies `is_wanted`.
    pub fn slots_where(&self, is_wanted: impl Fn(&SlotStatus) -> bool) -> Vec<u16> {
        self.inspect(|core| {
            let now = clock::now();
            let status =
                |slot: &SlotId| core.machine().slot_status(now, self.slot_of(slot.first_token()));
            SlotId::all().filter(|slot| is_wanted(&status(slot))).map(SlotId::index).collect()
        })
    }

    /// Appends the list of this server's copies as one line, for an operator who recovers slots.
    pub fn write_copies(&self, out: &mut Vec<u8>) {
        let copies = self.inspect_stored(|machine, storage| machine.copies(storage));
        out.extend_from_slice(b"copies_success ");
        // Serializing these types cannot fail.
        out.extend_from_slice(&serde_json::to_vec(&copies).unwrap_or_default());
        out.extend_from_slice(b"\r\n");
    }
}

impl Node {
    /// Returns the servers that are the primary of some slot, each with its first slot.
    pub fn all_primaries(&self) -> BTreeMap<ServerId, SlotId> {
        let map = self.map();
        map.primaries_of(&map.slots_like(|_| true))
    }

    /// Like [`all_primaries`](Self::all_primaries), without the servers that gossip considers dead.
    pub fn live_primaries(&self) -> BTreeMap<ServerId, SlotId> {
        let mut primaries = self.all_primaries();
        let dead = self.dead_servers();
        primaries.retain(|id, _| *id == self.id || !dead.contains(id));
        primaries
    }

    /// Returns the number of copies that this server is still waiting for. A copy counts if the
    /// ring assigns it to this server, and a running primary can supply it. If this server replaces
    /// another, the copies that other servers must make to replace that predecessor count too.
    pub fn awaited_copy_count(&self) -> usize {
        let map = self.map();
        let dead = self.dead_servers();
        let predecessors = map.predecessors_of(self.id);
        let awaited = map.slots().filter(|(id, slot)| {
            let can_be_supplied = slot.primary_id().is_some_and(|it| !dead.contains(&it));
            let ideal = map.ideal(*id);
            let is_own = ideal.contains(&self.id) && !slot.is_member(self.id);
            let is_inherited = !predecessors.is_empty() && {
                // A predecessor counts as long as it is on the ring, because another server will
                // take its place.
                let is_counted = |it: &&ServerId| predecessors.contains(it) || !dead.contains(it);
                let copies = slot.members().filter(|it| !predecessors.contains(it));
                copies.count() < ideal.iter().filter(is_counted).count()
            };
            can_be_supplied && (is_own || is_inherited)
        });
        awaited.count()
    }

    /// Returns how many keys each database has in these slots. The list covers all shared
    /// databases, and the other databases up to the highest that was used.
    pub fn key_counts_of(&self, slots: &BTreeSet<bitcask::SlotId>) -> Vec<usize> {
        let all = self.store.key_counts_by_database(slots.iter().copied());
        let mut counts: Vec<_> = all.iter().map(|counts| counts.live).collect();
        counts.resize(counts.len().max(record_names::DATABASE_COUNT.into()), 0);
        counts
    }

    /// Returns the approximate size in bytes of each database in the slots that this server leads.
    pub fn own_database_lens(&self) -> Vec<u64> {
        let mut lens = self.disk.page_sizes().lens();
        for slot in self.map().slots_led_by(self.id).iter() {
            self.store.add_database_lens(crate::engine_slot(slot), &mut lens);
        }
        lens
    }

    /// Returns a database's largest collections in the slots that this server leads, the largest
    /// first.
    pub fn own_largest_keys(&self, database: u8) -> Vec<crate::LargeKey> {
        self.disk.page_sizes().largest_in(database).to_vec()
    }

    /// Appends, as one line, how many keys each database has in the slots that this server leads.
    pub fn write_key_counts(&self, out: &mut Vec<u8>) {
        let map = self.map();
        let led = map.slots().filter(|(_, slot)| slot.primary_id() == Some(self.id));
        let led = led.map(|(id, _)| crate::engine_slot(id)).collect();
        let counts = serde_json::Value::from(self.key_counts_of(&led));
        out.extend_from_slice(format!("keycounts_success {counts}\r\n").as_bytes());
    }
}
