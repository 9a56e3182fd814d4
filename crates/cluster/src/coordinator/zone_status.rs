//! What operators are shown of zones: what the loss of each would cost.
//!
//! Slots count by their present members, so a copy that is still being made does not. Nothing is at
//! risk in a cluster of one zone, whose operator knows what its loss means.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::coordinator_machine::Coordinator;
use super::group_status::{GroupStatus, NodeRole, NodeStatus};
use super::status::{ServerStatus, Status};
use crate::map::listed::Standing;
use crate::map::zone::host_of;

/// A zone of servers or of the ECS's nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ZoneStatus {
    /// Its name.
    pub name: String,
    /// Its servers that have not left.
    pub server_count: usize,
    /// Its nodes of the ECS that vote.
    pub voter_count: usize,
    /// Slots whose members are all in this zone, although other zones have servers.
    pub slots_at_risk: usize,
    /// Whether it is one of several zones, and the voters of the others are no majority.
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
        }
        zones.into_iter().map(|(name, zone)| ZoneStatus { name: name.to_owned(), ..zone }).collect()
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
