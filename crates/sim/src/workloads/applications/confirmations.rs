//! Simulates how servers learn of a change to the settings, which of them must confirm it, and the
//! absences that make a server miss a change (R117, R157, R177).
//!
//! A *fence* is a revision of the settings that all holders of slots have confirmed. Each request
//! between servers carries its sender's *stamp*, so that the receiver can refuse a sender that is
//! behind the fence.

use std::collections::BTreeSet;

use applications::Needed;
use cluster::{Feature, ServerId};

use super::Server;
use crate::queue::{Nanos, SECOND};
use crate::world::World;

/// When a task begins, a server goes silent with a chance of one in this number.
const ABSENCE_EVERY: u8 = 2;

/// How long an absent server is paused: long enough to lose its slots, and to miss a swap.
const ABSENCE_MIN: Nanos = 3 * SECOND;
const ABSENCE_MAX: Nanos = 5 * SECOND;

/// How long the server may keep its old settings after the pause: long enough to become a member
/// again.
const READ_DELAY_MAX: Nanos = 3 * SECOND;

impl World {
    /// Returns whether `other` would answer a request from `node` now.
    fn answers(&self, node: usize, other: usize) -> bool {
        self.servers[other].machine.is_some()
            && self.faults.paused_until[other] <= self.now
            && !self.net.is_cut(node, other)
    }

    /// Returns whether a server's map allows fences.
    pub(super) fn has_fences(&self, node: usize) -> bool {
        self.servers[node].machine.as_ref().unwrap().map().allows(Feature::Fence)
    }

    /// Tells the servers to read the settings now. Some miss the announcement, and read at their
    /// usual time.
    pub(super) fn announce_change(&mut self, node: usize) {
        for other in 0..self.servers.len() {
            if self.answers(node, other) && self.applications.rng.u8(..4) > 0 {
                self.application_server(other).next_read_at = 0;
            }
        }
    }

    /// Now and then pauses a server other than `node`, and makes it read the settings late.
    pub(super) fn maybe_pause_other_server(&mut self, node: usize) {
        let rng = &mut self.applications.rng.fork();
        let other = rng.usize(..self.servers.len());
        let are_all_there = (0..self.servers.len()).all(|it| self.answers(node, it));
        if other == node || self.servers.len() < 3 || !are_all_there || rng.u8(..ABSENCE_EVERY) > 0
        {
            return;
        }
        self.pause_node(other);
        let until = &mut self.faults.paused_until[other];
        *until = (*until).max(self.now + rng.u64(ABSENCE_MIN..ABSENCE_MAX));
        let reads_from = *until + rng.u64(..READ_DELAY_MAX);
        self.application_server(other).reads_from = reads_from;
    }

    /// Renews a server's stamp, and returns the revision that it confirms.
    pub(super) fn confirm(&mut self, node: usize) -> Option<u64> {
        self.application_server(node);
        let host = &self.servers[node];
        let server = &mut self.applications.servers[node];
        server.passes.retain(|attempt, _| host.ops.contains(attempt));
        let confirmed = server.fence.confirm(server.logins.confirmed_revision()?);
        let has_write = host.machine.as_ref()?.has_write_from_before_fence();
        Some(if has_write { confirmed.min(server.settings.fence) } else { confirmed })
    }

    /// Returns the members and learners of slots in the maps of the servers that answer `node`.
    fn known_holders(&self, node: usize) -> BTreeSet<ServerId> {
        let answering = (0..self.servers.len()).filter(|other| self.answers(node, *other));
        let maps = answering.map(|other| self.servers[other].machine.as_ref().unwrap().map());
        maps.flat_map(|map| map.slots().flat_map(|(_, slot)| slot.holders())).collect()
    }

    /// Returns whether the `needed` servers answer `node` now, and confirm a revision.
    pub(super) fn is_confirmed(&mut self, node: usize, revision: u64, needed: Needed) -> bool {
        let map = self.servers[node].machine.as_ref().unwrap().shared_map();
        let holders = self.known_holders(node);
        let mut unasked = Vec::new();
        let is_confirmed = (0..self.servers.len()).all(|other| {
            let id = self.servers[other].id;
            let is_listed = other == node || map.servers().any(|(listed, _)| listed == id);
            if !is_listed && !holders.contains(&id) {
                unasked.push(other);
                return true;
            }
            if self.answers(node, other) {
                return self.confirm(other) >= Some(revision);
            }
            // Treat any host without a process as one whose port refuses connections, which covers
            // more cases.
            let has_ended = self.servers[other].machine.is_none() && !self.net.is_cut(node, other);
            match needed {
                Needed::Serving => map.slots().all(|(_, slot)| slot.primary_id() != Some(id)),
                Needed::Holders => !holders.contains(&id),
                Needed::Running => !holders.contains(&id) && has_ended,
                Needed::All => false,
            }
        });

        // Without fences, nothing stops a server that has left the cluster, so its operator must
        // restart it. Simulate that by resetting its state.
        if is_confirmed && needed != Needed::Serving && !self.has_fences(node) {
            for other in unasked {
                let boot = self.servers[other].boot;
                self.applications.servers[other] = Server { boot, ..Server::default() };
            }
        }
        is_confirmed
    }
}
