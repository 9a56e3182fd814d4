//! The map: which servers are on the ring, and which hold each slot. It is sent as a whole, or as the changes since a version.
//!
//! ```text
//! Map { version 41 }
//!  ├─ level     which messages and records the servers may use (R48)
//!  ├─ copies    whether a write needs two copies (R150)
//!  ├─ servers   id → address, zone, incarnation, standing
//!  ├─ ring      token → id, and the zones that count (R59): which members each slot *should* have
//!  ├─ forms     which databases are pinned (R105)
//!  └─ slots     epoch, term, primary, backups, learner: which members it *has*; its preferred primary (R196)
//! ```
//!
//! Only the ECS changes the map. Each decision is one [`Delta`] and makes one new version, which is
//! durable before any server learns of it. Every part of the map carries the version that last
//! changed it. So the changes since any older version can be computed from the map itself, without
//! a log of changes. A server applies a delta only if the delta continues the server's own map, and
//! never goes back to an older map.
//!
//! A slot's *epoch* rises when its members change or its primary restarts. Its *term* is the epoch
//! in which the present primary began. Within a term the primary does not have to reconcile its
//! records with its replicas again (R18, R19).

use std::collections::{BTreeMap, BTreeSet};

use hashring::Ring;
use serde::{Deserialize, Serialize};

use crate::map::feature::Feature;
use crate::map::json_map;
use crate::map::level::Level;
use crate::map::listed::{Server, Slot, Standing};
use crate::map::marks::Marks;
use crate::map::placements::Placements;
use crate::map::replica_sets::{ReplicaSet, ReplicaSets};
use crate::map::slot_set::SlotSet;
use crate::types::{Epoch, ServerId, SlotId, Version};

/// How many servers the map keeps. Beyond that, it forgets servers that hold nothing and are away
/// or have left, starting with those gone the longest. The limit matters because a container that
/// starts with an empty folder is a new server each time.
pub(crate) const SERVER_COUNT_KEPT: usize = 2048;

/// The servers, the ring, and the members of each slot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Map {
    version: Version,
    level: Level,
    needs_two_copies: bool,
    replica_count: usize,
    servers: BTreeMap<ServerId, Server>,
    ring: Ring,
    ring_changed: Version,
    placements: Placements,
    placements_changed: Version,
    slots: Vec<Slot>,
    /// The members that the ring assigns to each slot. A preferred primary comes first.
    ideal: Vec<Vec<ServerId>>,
    pub(super) replica_sets: ReplicaSets,
}

/// The changes from one version of the map to another.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delta {
    /// The oldest version to which the delta applies.
    pub from: Version,
    /// The resulting version.
    pub to: Version,
    /// Servers that changed.
    #[serde(with = "json_map::servers", default, skip_serializing_if = "Vec::is_empty")]
    pub servers: Vec<(ServerId, Server)>,
    /// The whole ring, if it changed, and the version that changed it last.
    #[serde(with = "json_map::ring", default, skip_serializing_if = "Option::is_none")]
    pub ring: Option<(Version, Ring)>,
    /// Slots that changed.
    #[serde(with = "json_map::slots", default, skip_serializing_if = "Vec::is_empty")]
    pub slots: Vec<(SlotId, Slot)>,
    /// The placements of the databases, if they changed, and the version that changed them last.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(rename = "forms")]
    pub placements: Option<(Version, Placements)>,
    /// The format level of the resulting version.
    #[serde(default, skip_serializing_if = "Level::is_base")]
    pub level: Level,
    /// Whether a write needs two copies in the resulting version.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub needs_two_copies: bool,
}

/// Why a change of the map is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeltaError {
    /// The delta begins after the map's current version.
    Gap {
        /// The current version.
        at: Version,
    },
    /// The delta names a slot that this cluster does not have, or has a ring with a different
    /// number of slots.
    Shape,
    /// The delta's versions and epochs are impossible.
    Nonsense,
}

/// The highest version that is accepted: enough for one decision per microsecond for eight years.
pub(crate) const VERSION_MAX: Version = Version(1 << 48);

/// The highest epoch that is accepted, because a higher one does not fit into an lsn.
const EPOCH_MAX: Epoch = Epoch(crate::types::Lsn::EPOCH_MAX);

impl Delta {
    /// Returns the versions of all changes in the delta.
    fn changes(&self) -> impl Iterator<Item = Version> + '_ {
        let servers = self.servers.iter().map(|(_, server)| server.changed);
        let slots = self.slots.iter().map(|(_, slot)| slot.changed);
        let ring = self.ring.iter().map(|(changed, _)| *changed);
        servers.chain(slots).chain(ring).chain(self.placements.map(|(changed, _)| changed))
    }

    /// Returns whether the delta's versions are consistent: every part was changed after `from`,
    /// and some part at `to`.
    fn is_possible(&self) -> bool {
        let is_epoch = |(_, slot): &(SlotId, Slot)| {
            slot.term.max(slot.marks.replaced_in).max(slot.marks.lost_in) <= slot.epoch
                && slot.epoch <= EPOCH_MAX
        };
        let is_after = |changed| self.from < changed && changed <= self.to;
        self.to <= VERSION_MAX
            && self.level <= Level::OWN
            && self.changes().all(is_after)
            && self.changes().max().is_none_or(|last| last == self.to)
            && (self.from <= self.to && (self.from == self.to || self.changes().next().is_some()))
            && self.slots.iter().all(is_epoch)
    }

    /// Merges `next` into this delta if `next` continues it. Otherwise does nothing.
    pub(crate) fn join(&mut self, next: Self) {
        if next.from > self.to || next.to <= self.to {
            return;
        }
        // If a part is in both deltas, the one in `next` is newer.
        let mut servers: BTreeMap<_, _> = std::mem::take(&mut self.servers).into_iter().collect();
        servers.extend(next.servers);
        let mut slots: BTreeMap<_, _> = std::mem::take(&mut self.slots).into_iter().collect();
        slots.extend(next.slots);
        *self = Self {
            from: self.from.min(next.from),
            to: next.to,
            servers: servers.into_iter().collect(),
            ring: next.ring.or(self.ring.take()),
            slots: slots.into_iter().collect(),
            placements: next.placements.or(self.placements),
            level: self.level.max(next.level),
            needs_two_copies: next.needs_two_copies,
        };
    }
}

impl Map {
    /// Returns the other servers that have the host name or address of server `id` and have not
    /// left (R85).
    #[must_use]
    pub fn predecessors_of(&self, id: ServerId) -> Vec<ServerId> {
        let Some(place) = self.known_servers().get(&id).map(|server| server.place()) else {
            return Vec::new();
        };
        let others = self.known_servers().iter().filter(|(other, _)| **other != id);
        let found = others.filter(|(_, it)| it.is_on_ring_or_away() && it.place() == place);
        found.map(|(other, _)| *other).collect()
    }

    /// Returns the map of a cluster that has no servers yet.
    #[must_use]
    pub fn new(slot_count: u16, replica_count: usize) -> Self {
        Self {
            version: Version(0),
            level: Level::BASE,
            needs_two_copies: false,
            replica_count,
            servers: BTreeMap::new(),
            ring: Ring::new(slot_count),
            ring_changed: Version(0),
            placements: Placements::default(),
            placements_changed: Version(0),
            slots: vec![Slot::default(); usize::from(slot_count)],
            ideal: vec![Vec::new(); usize::from(slot_count)],
            replica_sets: ReplicaSets::default(),
        }
    }

    /// Returns the map's version.
    #[must_use]
    pub fn version(&self) -> Version {
        self.version
    }

    /// Returns the map's format level, which never decreases.
    #[must_use]
    pub fn level(&self) -> Level {
        self.level
    }

    /// Returns whether a feature may be used: all servers support it, and no older server is
    /// admitted (R48).
    #[must_use]
    #[inline]
    pub fn allows(&self, feature: Feature) -> bool {
        self.level.allows(feature)
    }

    /// Returns whether the map was stored by a cluster whose format level is too old for this
    /// release to serve (R155).
    #[must_use]
    pub fn is_outdated(&self) -> bool {
        self.level < Level::OLDEST && !self.servers.is_empty()
    }

    /// Returns whether a server is marked as stopping.
    #[must_use]
    pub fn is_stopping(&self, server: ServerId) -> bool {
        self.servers.get(&server).is_some_and(|server| server.is_stopping)
    }

    /// Returns how many members each slot should have.
    #[must_use]
    pub fn replica_count(&self) -> usize {
        self.replica_count
    }

    /// Returns whether a write needs two copies, unless `ecs --min-copies` says otherwise (R150).
    #[must_use]
    pub fn needs_two_copies(&self) -> bool {
        self.needs_two_copies
    }

    /// Returns how many complete copies a write needs. `chosen` is the value of `ecs --min-copies`.
    #[inline]
    pub(crate) fn min_copies(&self, chosen: Option<usize>) -> usize {
        let needs_two = self.needs_two_copies && !mutant!("one copy where the map asks for two");
        chosen.unwrap_or(if needs_two { 2 } else { 1 })
    }

    /// Returns the servers of the cluster, in the order of their ids. This includes a server that
    /// is only down, but not one that [has left](Self::has_left).
    pub fn servers(&self) -> impl Iterator<Item = (ServerId, &Server)> {
        let known = self.servers.iter().map(|(id, server)| (*id, server));
        known.filter(|(id, _)| !self.has_left(*id))
    }

    /// Returns the servers other than `leaver` that are on the ring and are not stopping.
    pub(crate) fn servers_that_stay(&self, leaver: ServerId) -> impl Iterator<Item = ServerId> {
        let stays = |server: &Server| server.standing == Standing::Serving && !server.is_stopping;
        let staying = self.servers.iter().filter(move |(_, server)| stays(server));
        staying.map(|(id, _)| *id).filter(move |id| *id != leaver)
    }

    /// Returns all servers that the map remembers, by id. Some have left and will never answer, so
    /// code that counts servers or waits for them uses [`servers`](Self::servers).
    #[must_use]
    pub fn known_servers(&self) -> &BTreeMap<ServerId, Server> {
        &self.servers
    }

    /// Returns whether a server has left the ring for good, and holds no slot any more.
    #[must_use]
    pub fn has_left(&self, server: ServerId) -> bool {
        let is_held = |set: &ReplicaSet| self.slot(set.newest).is_holder(server);
        self.servers.get(&server).is_some_and(|known| known.standing == Standing::Leaving)
            && !self.replica_sets().iter().any(is_held)
    }

    /// Returns the ring.
    #[must_use]
    pub fn ring(&self) -> &Ring {
        &self.ring
    }

    /// Returns the placements of the databases.
    #[must_use]
    #[inline]
    pub fn placements(&self) -> Placements {
        self.placements
    }

    /// Returns the version that last changed the placements.
    pub(crate) fn placements_changed(&self) -> Version {
        self.placements_changed
    }

    /// Returns the slot that holds all keys of a database while the database is pinned.
    #[must_use]
    pub fn pinned_slot(&self, database: u8) -> SlotId {
        self.ring.slot_of(record_names::pinned_slot(database).first_token())
    }

    /// Returns the slots of the pinned databases.
    #[must_use]
    pub fn pinned_slots(&self) -> SlotSet {
        self.placements.pinned.iter().map(|database| self.pinned_slot(database)).collect()
    }

    /// Returns a slot. An id beyond the end of the map gives a slot without members.
    #[must_use]
    pub fn slot(&self, slot: SlotId) -> &Slot {
        static NONE: Slot = Slot {
            epoch: Epoch(0),
            term: Epoch(0),
            changed: Version(0),
            primary: None,
            backups: Vec::new(),
            learner: None,
            former: Vec::new(),
            marks: Marks::NONE,
            preferred: None,
        };
        self.slots.get(usize::from(slot.index())).unwrap_or(&NONE)
    }

    /// Returns every slot with its members.
    pub fn slots(&self) -> impl Iterator<Item = (SlotId, &Slot)> {
        (0..).map_while(SlotId::new).zip(&self.slots)
    }

    /// Returns how many slots there are.
    #[must_use]
    pub fn slot_count(&self) -> u16 {
        self.ring.slot_count()
    }

    /// Returns the members that the ring assigns to a slot, with the intended primary first. That
    /// is the preferred primary if it is among them (R196), and otherwise the slot's owner.
    #[must_use]
    pub fn ideal(&self, slot: SlotId) -> &[ServerId] {
        self.ideal.get(usize::from(slot.index())).map_or(&[], Vec::as_slice)
    }

    /// Returns whether the slot has its intended primary, and exactly the members that the ring
    /// assigns to it.
    #[must_use]
    pub fn is_ideal(&self, slot: SlotId) -> bool {
        let (actual, ideal) = (self.slot(slot), self.ideal(slot));
        actual.learner.is_none()
            && actual.primary_id() == ideal.first().copied()
            && actual.members().count() == ideal.len()
            && ideal.iter().all(|server| actual.is_member(*server))
    }

    /// Returns the changes since `from`, or the whole map if `from` is zero.
    #[must_use]
    pub fn since(&self, from: Version) -> Delta {
        let servers = self.servers.iter().filter(|(_, server)| server.changed > from);
        // Skip the scan of the slots if the asking server already has this version, as it does in
        // most requests.
        let slot_count = if from < self.version { usize::MAX } else { 0 };
        let slots = self.slots().take(slot_count).filter(|(_, slot)| slot.changed > from);
        Delta {
            from: from.min(self.version),
            to: self.version,
            servers: servers.map(|(id, server)| (*id, server.clone())).collect(),
            ring: (self.ring_changed > from).then(|| (self.ring_changed, self.ring.clone())),
            slots: slots.map(|(id, slot)| (id, slot.clone())).collect(),
            placements: (self.placements_changed > from)
                .then_some((self.placements_changed, self.placements)),
            level: self.level,
            needs_two_copies: self.needs_two_copies,
        }
    }

    /// Applies a delta. A delta that leads to the current version or an older one has no effect.
    ///
    /// # Errors
    /// `Gap` if the delta begins after this map's version; `Shape` and `Nonsense` as for [`check`](Self::check). Nothing is changed
    /// then.
    pub fn apply(&mut self, delta: &Delta) -> Result<(), DeltaError> {
        if delta.to <= self.version {
            return Ok(());
        }
        if delta.from > self.version {
            return Err(DeltaError::Gap { at: self.version });
        }
        self.check(delta)?;
        self.replica_sets = ReplicaSets::default();
        for (id, server) in &delta.servers {
            self.servers.insert(*id, server.clone());
        }
        for (id, slot) in &delta.slots {
            if let Some(held) = self.slots.get_mut(usize::from(id.index())) {
                // A delta that begins before this map's version may contain slots that have not
                // changed since. Replacing those does no harm, because none of them is older than
                // the slot in this map.
                let before = std::mem::replace(held, slot.clone());
                if before.preferred != slot.preferred {
                    self.find_ideal(*id);
                }
            }
        }
        if let Some((changed, ring)) = &delta.ring
            && *changed > self.ring_changed
        {
            self.set_ring(*changed, ring);
        }
        if let Some((changed, placements)) = delta.placements {
            self.placements = placements;
            self.placements_changed = changed;
        }
        self.version = delta.to;
        self.level = self.level.max(delta.level);
        self.needs_two_copies = delta.needs_two_copies;
        self.forget_gone();
        Ok(())
    }

    /// Forgets servers that are not needed, if the map has too many. Servers that changed in this
    /// version stay, because a delta to this version must contain them.
    fn forget_gone(&mut self) {
        let surplus = self.servers.len().saturating_sub(SERVER_COUNT_KEPT);
        if surplus == 0 {
            return;
        }
        let named = self.slots.iter().flat_map(|slot| {
            let marked = slot.marks.copies.iter().map(|mark| mark.server);
            slot.holders().chain(slot.former.iter().copied()).chain(marked)
        });
        let needed: BTreeSet<_> = named.chain(self.ring.servers()).collect();
        let is_gone = |(id, server): &(&ServerId, &Server)| {
            matches!(server.standing, Standing::Leaving | Standing::Away)
                && server.changed < self.version
                && !needed.contains(id)
        };
        let mut gone: Vec<_> =
            self.servers.iter().filter(is_gone).map(|(id, server)| (server.changed, *id)).collect();
        gone.sort_unstable();
        for (_, id) in gone.into_iter().take(surplus) {
            self.servers.remove(&id);
        }
    }

    /// Checks whether a delta can belong to this cluster, whatever version it begins with.
    ///
    /// # Errors
    /// `Shape` if the delta does not fit this cluster; `Nonsense` if no map can contain the delta,
    /// or if it would lower a slot's epoch.
    pub fn check(&self, delta: &Delta) -> Result<(), DeltaError> {
        let is_known = |slot: SlotId| usize::from(slot.index()) < self.slots.len();
        let is_cut_alike = |ring: &Ring| ring.slot_count() == self.slot_count();
        if !delta.slots.iter().all(|(slot, _)| is_known(*slot))
            || !delta.ring.as_ref().is_none_or(|(_, ring)| is_cut_alike(ring))
        {
            return Err(DeltaError::Shape);
        }
        let goes_back = |(id, slot): &(SlotId, Slot)| {
            let here = self.slot(*id);
            slot.changed > here.changed && slot.epoch < here.epoch
        };
        if !delta.is_possible() || delta.slots.iter().any(goes_back) {
            return Err(DeltaError::Nonsense);
        }
        Ok(())
    }

    /// Replaces the ring, and recomputes each slot's ideal members.
    fn set_ring(&mut self, changed: Version, ring: &Ring) {
        self.ring = ring.clone();
        self.ring_changed = changed;
        for slot in (0..self.slot_count()).map_while(SlotId::new) {
            self.find_ideal(slot);
        }
    }

    /// Returns what [`ideal`](Self::ideal) would be with this ring.
    pub(crate) fn ideal_on(&self, ring: &Ring, slot: SlotId) -> Vec<ServerId> {
        let mut members = ring.ideal(slot, self.replica_count);
        if let Some(preferred) = self.slot(slot).preferred {
            // The sort is stable, so the others keep the ring's order.
            members.sort_by_key(|id| *id != preferred);
        }
        members
    }

    /// Recomputes a slot's ideal members.
    fn find_ideal(&mut self, slot: SlotId) {
        let members = self.ideal_on(&self.ring, slot);
        if let Some(ideal) = self.ideal.get_mut(usize::from(slot.index())) {
            *ideal = members;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::Incarnation;

    const A: ServerId = ServerId(0xa);
    const B: ServerId = ServerId(0xb);
    const SLOT_COUNT: u16 = 4;

    fn slot(index: u16) -> SlotId {
        SlotId::new(index).unwrap()
    }

    fn server(changed: Version) -> Server {
        let standing = Standing::Serving;
        Server {
            address: "a:1".to_owned(),
            zone: None,
            names: crate::Names::default(),
            incarnation: Incarnation(1),
            life: 9,
            standing,
            is_stopping: false,
            changed,
        }
    }

    fn ring(owners: [ServerId; 4]) -> Ring {
        Ring::from_tokens(SLOT_COUNT, (0..4).map(slot).zip(owners)).unwrap()
    }

    /// Returns the deltas of five example decisions.
    fn decisions() -> Vec<Delta> {
        let held = |epoch, changed, primary| Slot {
            epoch: Epoch(epoch),
            changed: Version(changed),
            primary: Some((primary, Incarnation(1))),
            ..Slot::default()
        };
        let delta = |to: u64, servers, ring: Option<Ring>, slots| Delta {
            from: Version(to - 1),
            to: Version(to),
            servers,
            ring: ring.map(|ring| (Version(to), ring)),
            slots,
            placements: None,
            level: if to < 4 { Level::BASE } else { Level::OWN },
            needs_two_copies: to == 4,
        };
        let all = (0..4).map(|index| (slot(index), held(1, 1, A))).collect();
        vec![
            delta(1, vec![(A, server(Version(1)))], Some(ring([A, A, A, A])), all),
            delta(2, vec![], None, vec![(slot(1), held(2, 2, A))]),
            delta(3, vec![(B, server(Version(3)))], Some(ring([A, A, B, B])), vec![]),
            delta(4, vec![], None, vec![(slot(1), held(3, 4, B)), (slot(3), held(2, 4, A))]),
            delta(5, vec![(B, server(Version(5)))], None, vec![]),
        ]
    }

    /// The map at each version.
    fn maps() -> Vec<Map> {
        let mut maps = vec![Map::new(SLOT_COUNT, 2)];
        for delta in decisions() {
            let mut map = maps[maps.len() - 1].clone();
            map.apply(&delta).unwrap();
            maps.push(map);
        }
        maps
    }

    #[test]
    fn a_delta_updates_every_map_that_it_continues_and_is_refused_after_a_gap() {
        let maps = maps();
        for (from, _) in maps.iter().enumerate() {
            for (to, target) in maps.iter().enumerate().skip(from) {
                let delta = target.since(Version(from as u64));
                assert_eq!((delta.from, delta.to), (Version(from as u64), Version(to as u64)));
                for (held, map) in maps.iter().enumerate() {
                    let mut map = map.clone();
                    let taken = map.apply(&delta);
                    let expected = if held >= to { &maps[held] } else { target };
                    if held >= from || to <= held {
                        assert_eq!((taken, &map), (Ok(()), expected), "{from}..{to} on {held}");
                    } else {
                        let gap = DeltaError::Gap { at: Version(held as u64) };
                        assert_eq!((taken, &map), (Err(gap), &maps[held]));
                    }
                }
            }
        }
    }

    #[test]
    fn the_list_of_servers_omits_only_those_that_have_left_and_hold_no_slot() {
        use Standing::{Away, Leaving, Serving, Standby};
        let changed = Version(1);
        let standings = [(1, Serving), (2, Away), (3, Standby), (4, Leaving), (5, Leaving)];
        let servers =
            standings.map(|(id, standing)| (ServerId(id), Server { standing, ..server(changed) }));
        let mut map = Map::new(SLOT_COUNT, 3);
        map.servers = servers.into();
        map.slots[0].backups = vec![ServerId(4)];
        let listed: Vec<_> = map.servers().map(|(id, _)| id.0).collect();
        assert_eq!(listed, [1, 2, 3, 4]);
        assert!(map.has_left(ServerId(5)));
    }

    #[test]
    fn servers_that_are_gone_are_forgotten_when_there_are_too_many_the_oldest_first() {
        let mut map = maps().pop().unwrap();
        let first = map.version().0 + 1;
        let gone = |to: u64| Server { standing: Standing::Leaving, ..server(Version(to)) };
        let last = first + SERVER_COUNT_KEPT as u64;
        for to in first..last {
            let servers = vec![(ServerId(1000 + u128::from(to)), gone(to))];
            let (from, to) = (Version(to - 1), Version(to));
            map.apply(&Delta { from, to, servers, ..Delta::default() }).unwrap();
        }
        assert_eq!(map.known_servers().len(), SERVER_COUNT_KEPT);
        let is_known = |to: u64| map.known_servers().contains_key(&ServerId(1000 + u128::from(to)));
        assert!(
            map.known_servers().contains_key(&A) && map.known_servers().contains_key(&B),
            "they hold slots"
        );
        assert!(!is_known(first) && !is_known(first + 1) && is_known(first + 2));
        let mut far = Map::new(SLOT_COUNT, 2);
        far.apply(&map.since(Version(0))).unwrap();
        assert_eq!(far, map);
    }

    #[test]
    fn a_delta_carries_what_changed_and_nothing_else() {
        let maps = maps();
        let since = |from| {
            let delta = maps[5].since(Version(from));
            let slots: Vec<_> = delta.slots.iter().map(|(id, _)| id.index()).collect();
            (delta.servers.len(), delta.ring.map(|(changed, _)| changed.0), slots)
        };
        assert_eq!(since(0), (2, Some(3), vec![0, 1, 2, 3]));
        assert_eq!(since(1), (1, Some(3), vec![1, 3]));
        assert_eq!(since(2), (1, Some(3), vec![1, 3]));
        assert_eq!(since(3), (1, None, vec![1, 3]));
        assert_eq!(since(4), (1, None, vec![]));
        assert_eq!(since(5), (0, None, vec![]));
        assert_eq!(maps[3].since(Version(9)).from, Version(3), "no delta leads back");
    }

    #[test]
    fn consecutive_deltas_merge_into_one() {
        let maps = maps();
        for from in 0..4 {
            for (middle, begin) in [(3, 2), (3, 3), (3, 0), (4, 1)] {
                let mut joined = maps[middle].since(Version(from));
                joined.join(maps[5].since(Version(begin)));
                assert_eq!(joined.from, Version(from.min(begin).min(middle as u64)));
                let mut map = maps[usize::try_from(joined.from.0).unwrap()].clone();
                map.apply(&joined).unwrap();
                assert_eq!(map, maps[5], "{from}..{middle} and {begin}..5");
            }
        }
        let first = maps[2].since(Version(1));
        for other in [maps[4].since(Version(3)), maps[2].since(Version(0))] {
            let mut joined = first.clone();
            joined.join(other);
            assert_eq!(joined, first, "a gap, or nothing new");
        }
    }

    #[test]
    fn an_impossible_delta_is_refused_and_changes_nothing() {
        let maps = maps();
        let good = maps[5].since(Version(3));
        assert_eq!(maps[3].check(&good), Ok(()));
        let changed = |slot: &Slot| Slot { changed: Version(5), ..slot.clone() };
        let (id, held) = good.slots[0].clone();
        let far = Version(VERSION_MAX.0 + 1);
        for bad in [
            Delta { to: Version(6), ..good.clone() },
            Delta { level: Level(Level::OWN.0 + 1), ..good.clone() },
            Delta { to: Version(4), ..good.clone() },
            Delta { from: Version(5), ..good.clone() },
            Delta { from: Version(4), to: Version(6), ..Delta::default() },
            Delta {
                slots: vec![(id, Slot { changed: Version(3), ..held.clone() })],
                ..good.clone()
            },
            Delta { slots: vec![(id, Slot { epoch: Epoch(1), ..changed(&held) })], ..good.clone() },
            Delta { slots: vec![(id, Slot { term: Epoch(9), ..changed(&held) })], ..good.clone() },
            Delta {
                slots: vec![(id, Slot { epoch: Epoch(EPOCH_MAX.0 + 1), ..changed(&held) })],
                ..good.clone()
            },
            Delta {
                to: far,
                slots: vec![(id, Slot { changed: far, ..held.clone() })],
                ..good.clone()
            },
        ] {
            assert_eq!(maps[3].check(&bad), Err(DeltaError::Nonsense), "{bad:?}");
            let mut map = maps[3].clone();
            assert!(map.apply(&bad).is_err());
            assert_eq!(map, maps[3]);
        }
    }

    #[test]
    fn a_delta_for_another_slot_count_is_refused_and_changes_nothing() {
        let before = maps()[1].clone();
        let fits = decisions()[1].clone();
        let beyond = Delta { slots: vec![(slot(4), Slot::default())], ..fits.clone() };
        let cut = Delta { ring: Some((Version(2), Ring::new(8))), ..fits };
        for delta in [beyond, cut] {
            let mut map = before.clone();
            assert_eq!(map.apply(&delta), Err(DeltaError::Shape));
            assert_eq!(map, before);
        }
    }

    #[test]
    fn a_slot_is_ideal_when_its_members_and_its_primary_are_the_ring_s() {
        let maps = maps();
        assert_eq!(maps[3].ideal(slot(1)), [A, B]);
        assert_eq!(maps[3].ideal(slot(2)), [B, A]);
        let with = |primary, backups: &[ServerId], learner: Option<ServerId>| {
            let life = |id| (id, Incarnation(1));
            let slot_two = Slot {
                epoch: Epoch(2),
                changed: Version(6),
                primary: Some(life(primary)),
                backups: backups.to_vec(),
                learner: learner.map(life),
                ..Slot::default()
            };
            let slots = vec![(slot(2), slot_two)];
            let (from, to) = (Version(5), Version(6));
            let mut map = maps[5].clone();
            map.apply(&Delta { from, to, slots, ..Delta::default() }).unwrap();
            map.is_ideal(slot(2))
        };
        assert!(with(B, &[A], None));
        assert!(!with(A, &[B], None), "another primary");
        assert!(!with(B, &[], None), "one too few");
        assert!(!with(B, &[], Some(A)), "a learner is no member");
        assert!(!with(B, &[A, ServerId(0xc)], None), "one too many");
    }

    #[test]
    fn a_preferred_primary_comes_first_while_the_ring_assigns_it_the_slot_r196() {
        let mut map = maps().pop().unwrap();
        for (preferred, owners, ideal) in [
            (Some(B), [A, A, B, B], &[B, A][..]),
            (Some(B), [A, A, A, A], &[A]),
            (Some(B), [B, A, A, A], &[B, A]),
            (None, [B, A, A, A], &[A, B]),
        ] {
            let (from, to) = (map.version(), map.version().next());
            let slots =
                vec![(slot(1), Slot { preferred, changed: to, ..map.slot(slot(1)).clone() })];
            let ring = (ring(owners) != *map.ring()).then(|| (to, ring(owners)));
            map.apply(&Delta { from, to, slots, ring, ..Delta::default() }).unwrap();
            assert_eq!(map.ideal(slot(1)), ideal);

            // The preferred primary must survive JSON, because a rebuilt ECS begins with a map in
            // that form.
            let text = serde_json::to_string(&map.since(Version(0))).unwrap();
            assert_eq!(text.contains(r#""preferred":"000"#), preferred.is_some());
            let mut rebuilt = Map::new(SLOT_COUNT, 2);
            rebuilt.apply(&serde_json::from_str(&text).unwrap()).unwrap();
            assert_eq!(rebuilt, map);
        }
    }

    #[test]
    fn a_slot_beyond_the_map_has_no_members() {
        let map = &maps()[1];
        assert_eq!(map.slot(slot(4)), &Slot::default());
        assert!(map.ideal(slot(4)).is_empty());
        assert_eq!(map.slots().count(), 4);
    }
}
