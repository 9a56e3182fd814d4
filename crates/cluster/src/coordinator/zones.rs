//! Decides which zones the ring uses to place copies (R59).
//!
//! A server's entry in the map records the zone that the server is in. The ring records the zone by
//! which the server's copies are placed. The two are kept separate because a change of zones can
//! multiply a server's data.
//!
//! | when | the ring |
//! |---|---|
//! | a cluster is founded | has zones from the start |
//! | a cluster from before zones is upgraded | has none until an operator's `spread` |
//! | a server joins a ring with zones | takes the server's zone |
//! | a server on the ring states another zone or host | follows if no copy moves, and else waits for `spread` |

use std::collections::BTreeMap;

use hashring::{Ring, Zones};

use super::coordinator_machine::Coordinator;
use super::draft::Draft;
use super::event::{Action, Answer};
use crate::map::listed::Server;
use crate::map::zone::Zone;
use crate::types::{ServerId, SlotId, Time};

impl Coordinator {
    /// Returns the zone that a server is in.
    pub(super) fn zone_of(&self, server: ServerId) -> &str {
        let stated = self.peers.get(server).and_then(|peer| peer.zone.as_ref());
        let listed = || self.map.known_servers().get(&server).map_or("", Server::zone_name);
        stated.map_or_else(listed, Zone::as_str)
    }

    /// Writes the zone that a server has stated into its entry.
    pub(super) fn draft_stated_zone(&self, id: ServerId, draft: &mut Draft<'_>) {
        if let (Some(peer), Some(server)) = (self.peers.get(id), draft.server(id))
            && server.zone != peer.zone
        {
            draft.set_server(id, Server { zone: peer.zone.clone(), ..server.clone() });
        }
    }

    /// Gives zones to the ring of a cluster that has no data yet.
    pub(super) fn draft_first_zones(&self, draft: &mut Draft<'_>) {
        if draft.ring().zones().is_none()
            && (!self.is_founded() || mutant!("data moved for zones without a command"))
        {
            draft.set_ring(self.spread_ring());
        }
    }

    /// Copies the names and zones that servers have stated into the map. The ring gets the new
    /// zones only if that moves no data.
    pub(super) fn follow_zones(&mut self, now: Time, actions: &mut Vec<Action>) {
        // Make no decision before the first server has registered. A new cluster's first decision
        // must be that registration, which also sets its format level.
        if self.map.known_servers().is_empty() || self.zones_compared_at == Some(self.map.version())
        {
            return;
        }
        let mut draft = Draft::new(&self.map);
        for id in self.map.known_servers().keys() {
            self.draft_stated_zone(*id, &mut draft);
            self.draft_stated_names(*id, &mut draft);
        }
        self.draft_first_zones(&mut draft);
        let mut names = self.map.ring().zones().into_iter().flat_map(|zones| &zones.names);
        if names.any(|(id, name)| self.zone_of(*id) != name) && self.misplaced_count() == 0 {
            draft.set_ring(self.ring_with_present_zones());
        }
        let entry = draft.finish("the servers' zones");
        self.commit(now, entry, actions);
        self.zones_compared_at = Some(self.map.version());
    }

    /// Returns how many slots would get other members if copies were placed by the servers' current
    /// zones.
    pub(super) fn misplaced_count(&self) -> usize {
        let ring = self.ring_with_present_zones();
        if ring == *self.map.ring() {
            return 0;
        }
        let copy_count = self.map.replica_count();
        let present = self.map.ring();
        let differs =
            |slot: &SlotId| ring.ideal(*slot, copy_count) != present.ideal(*slot, copy_count);
        ring.slots().filter(differs).count()
    }

    fn ring_with_present_zones(&self) -> Ring {
        let ring = self.map.ring().clone();
        let names =
            ring.servers().into_iter().map(|id| (id, self.zone_of(id).to_owned())).collect();
        ring.with_zones(Some(Zones { copy_count: self.map.replica_count(), names }))
    }

    /// Returns the ring after the command `spread`.
    pub(super) fn spread_ring(&self) -> Ring {
        let ring = self.ring_with_present_zones();
        if self.misplaced_count() == 0 { ring } else { self.ring_planner.rebalance(&ring) }
    }

    /// Returns why `spread` would be refused now. `room` has the free bytes on each server's disk.
    #[must_use]
    pub fn spread_refusal(&self, now: Time, room: &BTreeMap<ServerId, u64>) -> Option<String> {
        self.checked_spread(now, room).err()
    }

    fn checked_spread(&self, now: Time, room: &BTreeMap<ServerId, u64>) -> Result<Ring, String> {
        if self.misplaced_count() == 0 {
            return Ok(self.ring_with_present_zones());
        }
        let address = |id| self.map.known_servers().get(&id).map_or("", |server| &server.address);
        for id in self.map.ring().servers() {
            if !self.is_seen(now, id) {
                return Err(format!("{} is not seen: start it first", address(id)));
            }
            if !room.contains_key(&id) {
                return Err(format!("{} did not report its free space; try again", address(id)));
            }
        }
        if let count @ 1.. = self.ring_planner.unknown_count() {
            return Err(format!("the sizes of {count} slots are not known yet; try again"));
        }
        let ring = self.spread_ring();
        let Some((id, needed)) = self.shortage(&ring, room) else { return Ok(ring) };
        let free = room.get(&id).filter(|_| !self.is_full(id)).unwrap_or(&0);
        Err(format!(
            "{} needs {needed} free bytes, twice its new copies, and has {free}: free some space, or add a server to zone {}",
            address(id),
            self.zone_of(id)
        ))
    }

    /// Places copies by the servers' current zones, if all servers have enough free space.
    pub(super) fn spread(
        &mut self,
        now: Time,
        room: &BTreeMap<ServerId, u64>,
        actions: &mut Vec<Action>,
    ) -> Answer {
        let Ok(ring) = self.checked_spread(now, room) else { return Answer::NotNow };
        let mut draft = Draft::new(&self.map);
        draft.set_ring(ring);
        let entry = draft.finish("operator: spread over zones");
        if self.commit(now, entry, actions) { Answer::Done } else { Answer::Already }
    }
}
