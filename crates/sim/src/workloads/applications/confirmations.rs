//! How servers learn of a change of the settings, and which of them must confirm it (R117, R157).

use applications::Needed;

use super::Server;
use crate::world::World;

impl World {
    /// Returns whether `other` answers a question of `node` now.
    fn answers(&self, node: usize, other: usize) -> bool {
        self.servers[other].machine.is_some()
            && self.faults.paused_until[other] <= self.now
            && !self.net.is_cut(node, other)
    }

    /// Tells the servers to read the settings now. Some miss that, and read at their usual time.
    pub(super) fn announce_change(&mut self, node: usize) {
        for other in 0..self.servers.len() {
            if self.answers(node, other) && self.applications.rng.u8(..4) > 0 {
                self.application_server(other).next_read_at = 0;
            }
        }
    }

    /// Returns whether the needed servers in a server's map answer it now, and confirm a revision.
    pub(super) fn is_confirmed(&mut self, node: usize, revision: u64, needed: Needed) -> bool {
        let map = self.servers[node].machine.as_ref().unwrap().shared_map();
        let (asked, others): (Vec<_>, Vec<_>) = (0..self.servers.len()).partition(|other| {
            *other == node || map.servers().any(|(id, _)| id == self.servers[*other].id)
        });
        let is_confirmed = asked.into_iter().all(|other| {
            if self.answers(node, other) {
                return self.application_server(other).logins.confirmed_revision()
                    >= Some(revision);
            }
            let id = self.servers[other].id;
            let has_no_slots = || map.slots().all(|(_, slot)| !slot.is_member(id));
            // Any host without a process counts as one whose port refuses, which covers more cases.
            let has_ended = self.servers[other].machine.is_none() && !self.net.is_cut(node, other);
            match needed {
                Needed::Serving => map.slots().all(|(_, slot)| slot.primary_id() != Some(id)),
                Needed::Members => has_no_slots(),
                Needed::Running => has_no_slots() && has_ended,
                Needed::All => false,
            }
        });
        // A server outside the map is not asked, which is the limit of R126. So it starts anew.
        for other in others.into_iter().filter(|_| is_confirmed && needed == Needed::All) {
            let boot = self.servers[other].boot;
            self.applications.servers[other] = Server { boot, ..Server::default() };
        }
        is_confirmed
    }
}
