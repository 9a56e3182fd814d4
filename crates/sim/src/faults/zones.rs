//! Simulates zones. Servers declare their zones, some change them, and every ring must spread each
//! slot's copies over the zones (R59).
//!
//! Half of the seeds with faults put the servers into up to four zones. In some of them a server
//! changes its zone at each start.

use std::collections::BTreeMap;

use cluster::coordinator::{ConnectionId, Event, Ticket};
use cluster::{ServerId, Zone};
use fastrand::Rng;

use crate::world::World;

/// The zones of a run.
#[derive(Clone, Debug)]
pub struct ZonePlan {
    /// The zone of each server, by the server's index.
    pub zones: Vec<u32>,
    /// A server that is in a different zone after each start.
    pub nomad: Option<usize>,
}

impl ZonePlan {
    /// Draws up to four zones of any sizes.
    pub fn draw(rng: &mut Rng, server_count: usize) -> Self {
        let zone_count = rng.u32(2..=4);
        let zones = (0..server_count).map(|_| rng.u32(..zone_count)).collect();
        Self { zones, nomad: (rng.u8(..4) == 0).then(|| rng.usize(..server_count)) }
    }

    fn zone(&self, node: usize, boot: u32) -> Zone {
        let number = if self.nomad == Some(node) { boot % 3 } else { self.zones[node] };
        format!("z{number}").parse().unwrap()
    }
}

impl World {
    /// Returns the event with which the server on a connection declares its zone, if it has one.
    pub fn stated_zone(&self, conn: usize) -> Option<Event> {
        let connection = &self.net.conns[conn];
        let zone = self.plan.zones.as_ref()?.zone(connection.nodes[0], connection.boots[0]);
        Some(Event::Zone(ConnectionId(conn as u64), zone))
    }

    /// Makes the operator run `spread`, if a server may have changed its zone.
    pub fn spread(&mut self) {
        if self.plan.zones.as_ref().is_some_and(|plan| plan.nomad.is_some()) {
            let room = self.servers.iter().map(|host| (host.id, u64::MAX)).collect();
            self.order(|ticket: Ticket| Event::Spread(ticket, room));
        }
    }

    /// Checks that each slot's copies are spread evenly: no zone has two more of them than a zone
    /// that could take another copy.
    pub fn check_zones(&mut self) {
        let map = &self.ecs.map;
        let (Some(plan), Some(placed)) = (&self.plan.zones, map.ring().zones()) else { return };
        let zone_of = |id: &ServerId| match self.servers.iter().position(|host| host.id == *id) {
            Some(node) if plan.nomad != Some(node) => plan.zone(node, 0).as_str().to_owned(),
            _ => placed.names[id].clone(),
        };
        let servers = map.ring().servers();
        let uneven = map.ring().slots().find(|slot| {
            let ideal = map.ideal(*slot);
            let mut counts: BTreeMap<String, usize> = BTreeMap::new();
            for member in ideal {
                *counts.entry(zone_of(member)).or_default() += 1;
            }
            let most = counts.values().copied().max().unwrap_or(0);
            let mut others = servers.iter().filter(|id| !ideal.contains(id));
            others.any(|id| counts.get(&zone_of(id)).unwrap_or(&0) + 1 < most)
        });
        if let Some(slot) = uneven {
            self.fail(format!(
                "R59: the copies of slot {} are not spread over the zones",
                slot.index()
            ));
        }
    }
}
