//! The status of the zones: what the loss of each zone would cost.
//!
//! Only a slot's current members count, not a copy that is still being made. A cluster with one
//! zone reports nothing at risk, because its operator knows what losing that zone means.
//!
//! The *layout* is the zones of the servers that are on the ring or away. The layout *tolerates*
//! the loss of a zone if each slot would still have enough members for a write, assuming that
//! copies are spread over the layout (R59). Without `--min-copies`, one remaining member is enough
//! too: reads continue, and nothing is lost.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::group::{GroupStatus, NodeRole, NodeStatus};
use super::{ServerStatus, Status};
use crate::coordinator::Coordinator;
use crate::map::listed::Standing;
use crate::map::zone::host_of;

/// A zone of servers or of the ECS's nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ZoneStatus {
    /// The zone's name.
    pub name: String,
    /// The servers in the zone that have not left.
    pub server_count: usize,
    /// The voting nodes of the ECS in the zone.
    pub voter_count: usize,
    /// Slots whose members are all in this zone, although other zones have servers.
    pub slots_at_risk: usize,
    /// Slots that would refuse writes without this zone, although the layout tolerates its loss.
    /// `None` in a cluster with one zone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub slots_not_ready: Option<usize>,
    /// Whether this is one of several zones, and the voters in the other zones are not a majority.
    pub is_ecs_at_risk: bool,
}

impl Coordinator {
    /// Returns the zones of these servers, by name.
    pub(super) fn zones_status(&self, servers: &[ServerStatus]) -> Vec<ZoneStatus> {
        let mut zones: BTreeMap<&str, ZoneStatus> = BTreeMap::new();
        for server in servers.iter().filter(|server| !has_left(server)) {
            zones.entry(&server.zone).or_default().server_count += 1;
        }
        if zones.len() > 1 {
            for (_, slot) in self.map.slots() {
                let mut names = slot.members().map(|member| self.zone_of(member));
                if let Some(first) = names.next()
                    && names.all(|name| name == first)
                {
                    zones.entry(first).or_default().slots_at_risk += 1;
                }
            }
            let not_ready = self.slots_not_ready();
            for (name, zone) in &mut zones {
                zone.slots_not_ready = Some(not_ready.get(name).copied().unwrap_or(0));
            }
        }
        zones.into_iter().map(|(name, zone)| ZoneStatus { name: name.to_owned(), ..zone }).collect()
    }

    /// Returns how many slots still depend on each zone whose loss the layout tolerates.
    fn slots_not_ready(&self) -> BTreeMap<&str, usize> {
        let dispensable = self.dispensable_zones();
        let mut counts = BTreeMap::new();
        for (_, slot) in self.map.slots() {
            let names: Vec<_> = slot.members().map(|member| self.zone_of(member)).collect();
            let own_zones: BTreeSet<_> = names.iter().copied().collect();
            for zone in own_zones {
                let left_count = names.iter().filter(|name| **name != zone).count();
                if dispensable.get(zone).is_some_and(|needed| left_count < *needed) {
                    *counts.entry(zone).or_default() += 1;
                }
            }
        }
        counts
    }

    /// Returns the zones whose loss the layout tolerates, each with the number of members that a
    /// slot needs in other zones.
    fn dispensable_zones(&self) -> BTreeMap<&str, usize> {
        let mut sizes: BTreeMap<&str, usize> = BTreeMap::new();
        for (id, _) in self.map.known_servers().iter().filter(|(_, it)| it.is_on_ring_or_away()) {
            *sizes.entry(self.zone_of(*id)).or_default() += 1;
        }
        let copy_count = self.map.replica_count().min(sizes.values().sum());
        // Find the most copies of a slot that any zone must hold, if the copies are spread evenly.
        let fits =
            |share: &usize| sizes.values().map(|size| size.min(share)).sum::<usize>() >= copy_count;
        let share_max = (1..=copy_count).find(fits).unwrap_or(copy_count);
        let min_copies = self.map.min_copies(self.settings.min_copies);
        let mut zones = BTreeMap::new();
        for (name, size) in sizes {
            let left_count = copy_count - size.min(share_max);
            if left_count >= self.settings.min_copies.unwrap_or(1) {
                zones.insert(name, min_copies.min(left_count));
            }
        }
        zones
    }
}

/// Returns the warnings about slots whose copies are not spread over `zones`.
pub(super) fn hints(zones: &[ZoneStatus], misplaced_count: usize) -> Vec<String> {
    let mut hints = Vec::new();
    for zone in zones.iter().filter(|zone| zone.slots_at_risk > 0) {
        let ZoneStatus { name, slots_at_risk: count, .. } = zone;
        hints.push(format!(
            "losing zone {name} would lose {count} slots: they have no copy in another zone"
        ));
    }
    for zone in zones.iter().filter(|zone| zone.slots_at_risk == 0) {
        if let Some(count @ 1..) = zone.slots_not_ready {
            hints.push(format!(
                "do not stop zone {} yet: {count} slots would have fewer copies than a write needs",
                zone.name
            ));
        }
    }
    if misplaced_count > 0 {
        hints.push(format!(
            "the copies of {misplaced_count} slots are not spread over the servers' zones: `kvclient cluster plan spread` shows what would move, and `kvclient cluster spread` moves it"
        ));
    }
    hints
}

impl Status {
    /// Adds the nodes of the ECS, with their zones and warnings.
    pub fn add_group(&mut self, mut group: GroupStatus) {
        self.hints.extend_from_slice(&group.hints);
        let has_server_zones = self.zones.len() > 1;
        let mut voter_count = 0;
        for node in &mut group.nodes {
            let name = self.zone_of_node(node).to_owned();
            if node.role != NodeRole::Learner {
                match self.zones.iter_mut().find(|zone| zone.name == name) {
                    Some(zone) => zone.voter_count += 1,
                    None => self.zones.push(ZoneStatus {
                        name: name.clone(),
                        voter_count: 1,
                        ..ZoneStatus::default()
                    }),
                }
                voter_count += 1;
            }
            node.zone = Some(name);
        }
        self.zones.sort_by(|a, b| a.name.cmp(&b.name));
        for zone in &mut self.zones {
            let name = &zone.name;
            let count = zone.voter_count;
            let is_one_of_several = has_server_zones || count < voter_count;
            zone.is_ecs_at_risk = is_one_of_several && count > 0 && 2 * count >= voter_count;
            if zone.is_ecs_at_risk {
                self.hints.push(format!(
                    "losing zone {name} would lose the ECS's majority ({count} of {voter_count} voters), and no failed server would be replaced: run its nodes in three zones (`ecs --join`)"
                ));
            }
        }
        self.group = Some(group);
    }

    /// Returns a node's `--zone`, or else the zone of all servers on its host, or else that host.
    fn zone_of_node<'a>(&'a self, node: &'a NodeStatus) -> &'a str {
        let host = host_of(&node.address);
        let neighbours =
            self.servers.iter().filter(|it| host_of(&it.address) == host && !has_left(it));
        let zones: BTreeSet<&str> = neighbours.map(|server| server.zone.as_str()).collect();
        match (&node.zone, zones.first()) {
            (Some(named), _) => named,
            (None, Some(zone)) if zones.len() == 1 => zone,
            (None, _) => host,
        }
    }
}

fn has_left(server: &ServerStatus) -> bool {
    server.standing == Standing::Leaving && server.primary + server.backup == 0
}
