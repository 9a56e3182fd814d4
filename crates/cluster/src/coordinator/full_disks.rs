//! Takes servers with full disks off the ring, and puts them back when they have free space again.
//!
//! While one member's disk is full, puts to the slot are refused. So a server with a full disk is soon taken off the ring.
//!
//! | a server | if | becomes |
//! |---|---|---|
//! | on the ring, and full for [`FULL_FOR`] | the others can hold all copies and have [room](Coordinator::fits) for its share | standby, and hands over its slots |
//! | taken off the ring because it was full, and now empty | its disk is not full, and has free space for its share | on the ring |
//!
//! A server whose memory is full is treated like a server with a full disk (R78). A full server
//! becomes a learner only to regain a copy that it has lost (R79).
//!
//! Servers do not include their free space in their requests. The host polls them for it, and only
//! while it is [needed](Coordinator::wants_room).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hashring::Ring;

use super::coordinator_machine::Coordinator;
use super::draft::Draft;
use super::event::{Action, Entry};
use crate::map::Map;
use crate::map::listed::{Slot, Standing};
use crate::types::{ServerId, SlotId, Time};

/// How long a disk may be full before its slots move. Waiting out a shorter shortage costs less
/// than copying the slots.
const FULL_FOR: Duration = Duration::from_secs(30);

/// A server needs this many free bytes for each byte that it will receive, because clients also
/// write to it and merges need free space.
const ROOM_FACTOR: u64 = 2;

/// Returns the copies that may have been lost before this coordinator started, as pairs of a slot
/// and a server. The map does not record who held them. So for a slot that lacks copies, this lists
/// every server that should have a copy or is away.
pub(super) fn possibly_lost_copies(map: &Map) -> BTreeSet<(SlotId, ServerId)> {
    let away = map.known_servers().iter().filter(|(_, server)| server.standing == Standing::Away);
    let away: Vec<_> = away.map(|(id, _)| *id).collect();
    let mut lost = BTreeSet::new();
    for (id, slot) in map.slots().filter(|(_, it)| it.members().count() < map.replica_count()) {
        let lacking = map.ideal(id).iter().chain(&away).filter(|it| !slot.is_member(**it));
        lost.extend(lacking.map(|server| (id, *server)));
    }
    lost
}

impl Coordinator {
    /// Records the members that a decision removes from a slot, if the slot then lacks copies.
    /// Clears the record once the slot has all its copies.
    pub(super) fn note_lost_copies(&mut self, id: SlotId, next: &Slot) {
        if next.members().count() < self.map.replica_count() {
            let lost = self.map.slot(id).members().filter(|member| !next.is_member(*member));
            self.lost_copies.extend(lost.map(|server| (id, server)));
            return;
        }
        let of_slot = (id, ServerId(0))..=(id, ServerId(u128::MAX));
        while let Some(copy) = self.lost_copies.range(of_slot.clone()).next().copied() {
            self.lost_copies.remove(&copy);
        }
    }

    /// Returns whether a server may get a copy of a slot. A full server may only regain copies that
    /// it has held before.
    pub(super) fn takes_copy(&self, slot: SlotId, server: ServerId) -> bool {
        if self.lacks_room(slot, server) {
            return false;
        }
        if !self.is_full(server) || mutant!("a full server is given new slots") {
            return true;
        }
        self.lost_copies.contains(&(slot, server)) && !mutant!("a full server regains nothing")
    }

    /// Returns how many slots are blocked only because the servers that should take their copies
    /// lack free space.
    pub(super) fn held_up_count(&self) -> usize {
        if mutant!("waits for moves to a full server") {
            return 0;
        }
        let is_held_up = |(id, slot): &(SlotId, &Slot)| {
            let mut lacking =
                self.map.ideal(*id).iter().filter(|it| !slot.is_member(**it)).peekable();
            slot.primary.is_some()
                && lacking.peek().is_some()
                && lacking.all(|server| !self.takes_copy(*id, *server))
        };
        self.map.slots().filter(is_held_up).count()
    }

    /// Returns whether the host should report the servers' free space with [`Event::Room`](super::Event::Room).
    #[must_use]
    pub fn wants_room(&self, now: Time) -> bool {
        self.scaling.room.is_some()
            || self.fit_again(now).next().is_some()
            || !self.full_for_long(now).is_empty()
    }

    /// Takes full servers off the ring, or puts one server back, if all copies then fit. `room`
    /// holds the free bytes on each server's disk.
    pub(super) fn handle_full_disks(
        &mut self,
        now: Time,
        room: &BTreeMap<ServerId, u64>,
        actions: &mut Vec<Action>,
    ) {
        let ring = self.map.ring().servers();
        self.removed_when_full.retain(|id| !ring.contains(id));
        let is_known = ring.iter().all(|id| self.is_seen(now, *id));
        if !is_known || self.ring_planner.unknown_count() > 0 {
            return;
        }
        let full = self.full_for_long(now);
        let entry =
            if full.is_empty() { self.returned(now, room) } else { self.without_full(&full, room) };
        if self.commit(now, entry, actions) {
            self.removed_when_full.extend(full);
            self.follow_up(now, actions);
        }
    }

    /// Returns the servers on the ring whose disks have been full for [`FULL_FOR`].
    fn full_for_long(&self, now: Time) -> Vec<ServerId> {
        let since = |id: &ServerId| self.peers.get(*id).and_then(|peer| peer.full_since);
        let is_long_full = |id: &ServerId| since(id).is_some_and(|at| now.since(at) >= FULL_FOR);
        self.map.ring().servers().into_iter().filter(is_long_full).collect()
    }

    fn without_full(&self, full: &[ServerId], room: &BTreeMap<ServerId, u64>) -> Option<Entry> {
        let mut draft = Draft::new(&self.map);
        let have_left = full.iter().all(|id| self.leave(*id, Standing::Standby, &mut draft));
        let count = draft.ring().servers().len();
        let names: Vec<_> = full.iter().map(ToString::to_string).collect();
        (have_left && count >= self.map.replica_count() && self.fits(&draft, room))
            .then(|| draft.finish(&format!("full: {} back to standby", names.join(", "))))
            .flatten()
    }

    fn returned(&self, now: Time, room: &BTreeMap<ServerId, u64>) -> Option<Entry> {
        let entry = |id: ServerId| {
            let mut draft = Draft::new(&self.map);
            self.join(id, &mut draft);
            let why = format!("no longer full: {id} joins again");
            self.fits(&draft, room).then(|| draft.finish(&why)).flatten()
        };
        self.fit_again(now).find_map(entry)
    }

    /// Returns the servers that were taken off the ring, have handed over all slots, and are no longer full.
    fn fit_again(&self, now: Time) -> impl Iterator<Item = ServerId> + '_ {
        let servers =
            self.removed_when_full.iter().copied().filter(|id| self.was_removed_when_full(*id));
        servers.filter(move |id| self.is_seen(now, *id) && !self.is_full(*id) && !self.holds(*id))
    }

    /// Returns whether every server on the draft's ring has free space for the copies that it
    /// lacks.
    fn fits(&self, draft: &Draft<'_>, room: &BTreeMap<ServerId, u64>) -> bool {
        self.shortage(draft.ring(), room).is_none()
    }

    /// Returns a server that lacks free space for the copies that `ring` adds, and how many free
    /// bytes it needs.
    pub(super) fn shortage(
        &self,
        ring: &Ring,
        room: &BTreeMap<ServerId, u64>,
    ) -> Option<(ServerId, u64)> {
        let mut lacking: BTreeMap<ServerId, u64> = BTreeMap::new();
        for ((id, slot), load) in self.map.slots().zip(self.ring_planner.loads()) {
            let ideal = ring.ideal(id, self.map.replica_count());
            for server in ideal.into_iter().filter(|server| !slot.is_member(*server)) {
                let bytes = lacking.entry(server).or_default();
                *bytes = bytes.saturating_add(*load);
            }
        }
        let mut needed =
            lacking.into_iter().map(|(id, bytes)| (id, bytes.saturating_mul(ROOM_FACTOR)));
        needed.find(|(server, bytes)| {
            let room = room.get(server).copied().unwrap_or_default();
            room < *bytes || self.is_full(*server)
        })
    }

    /// Returns whether a server was taken off the ring because its disk was full.
    pub(super) fn was_removed_when_full(&self, server: ServerId) -> bool {
        let standing = self.map.known_servers().get(&server).map(|server| server.standing);
        self.removed_when_full.contains(&server) && standing == Some(Standing::Standby)
    }
}
