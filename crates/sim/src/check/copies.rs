//! Checks that neither signals nor failures leave a cluster's data on too few disks.
//!
//! | checked | when |
//! |---|---|
//! | a server leaves at its own request only if `--replicas` others remain (R149) | the coordinator logs |
//! | the map requires two copies once all slots have three, until an operator leaves fewer than three servers (R150) | the coordinator logs |
//! | an acknowledged write is on as many copies as it must be (R10, R150) | a write is answered |

use cluster::coordinator::Entry;
use cluster::{Reply, SlotId, Standing};

use crate::words;
use crate::world::World;

impl World {
    /// Checks the number of copies that the map requires after a decision has been applied.
    /// `needed_two` tells whether the map required two copies before the decision.
    pub fn check_need_for_copies(&mut self, entry: &Entry, needed_two: bool) {
        let map = &self.ecs.map;
        let standings = map.known_servers().values().map(|server| server.standing);
        let server_count =
            standings.filter(|it| matches!(it, Standing::Serving | Standing::Away)).count();
        let is_shrinking =
            ["operator: leave", "operator: recover"].iter().any(|it| entry.why.starts_with(it));
        let must_need_two = if needed_two {
            server_count >= 3 || !is_shrinking
        } else {
            server_count >= 3
                && map.replica_count() >= 3
                && map.slots().all(|(_, slot)| slot.members().count() >= 3)
        };
        if map.needs_two_copies() != must_need_two {
            let count = if must_need_two { "one copy" } else { "two copies" };
            self.fail(format!("R150: a write needs {count} after `{}`", entry.why));
        }
    }

    /// Checks that a decision lets a server leave at its own request only if enough others remain.
    /// Call it before the decision is applied.
    pub fn check_own_leave(&mut self, entry: &Entry) {
        let map = &self.ecs.map;
        let leaver = entry.delta.servers.iter().find(|(id, server)| {
            server.standing == Standing::Leaving
                && map.ring().contains(*id)
                && entry.why.starts_with(&id.to_string())
        });
        let Some((leaver, _)) = leaver else { return };
        let ring = map.ring().servers().into_iter();
        let count = ring.filter(|id| id != leaver && !map.is_stopping(*id)).count();
        if count < map.replica_count() {
            self.fail(format!("R149: {} leaves, and {count} servers remain", words::name(*leaver)));
        }
    }

    /// Checks that an acknowledged write is on enough complete copies. A separate check, at commit
    /// time, verifies that all members have the write.
    pub(super) fn check_copies(&mut self, node: usize, slot: SlotId, reply: &Reply) {
        let is_written = matches!(reply, Reply::Stored(_) | Reply::Replaced(_) | Reply::Deleted);
        let Some(machine) = self.servers[node].machine.as_ref().filter(|_| is_written) else {
            return;
        };
        let count = machine.map().slot(slot).members().count();
        let by_default = if machine.map().needs_two_copies() { 2 } else { 1 };
        if count < self.plan.settings.min_copies.unwrap_or(by_default) {
            self.fail(format!("s{} acknowledges a write on {count} copies", node + 1));
        }
    }
}
