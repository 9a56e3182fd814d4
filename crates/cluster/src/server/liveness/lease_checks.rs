//! Until when the leases that this server holds let it read a slot (R13, R14).

use crate::rules::{lease_terms, membership};
use crate::server::replication::Primary;
use crate::server::server_machine::Server;
use crate::types::{ServerId, SlotId, Time};

impl Server {
    /// Returns the time until which the primary may read: when the first lease from a replica, or
    /// from a learner that is about to join, ends (R13, R22).
    pub(crate) fn leases_until(&self, slot: SlotId, primary: &Primary) -> Option<Time> {
        let joiner = membership::counted_for_reads(primary.moves.joiner());
        let members = primary.followers.members();
        let mut until = Time::FOR_EVER;
        for id in members.map(|(id, _)| *id).chain(joiner) {
            until = until.min(self.lease_until(slot, id)?);
        }
        Some(until)
    }

    /// Returns whether this server has a primary lease from `from` that counts for the slot.
    pub(crate) fn has_lease(&self, slot: SlotId, from: ServerId, now: Time) -> bool {
        self.lease_until(slot, from).is_some_and(|until| now < until)
    }

    fn lease_until(&self, slot: SlotId, from: ServerId) -> Option<Time> {
        let changed = self.map.slot(slot).changed;
        let lease = lease_terms::primary_lease(&self.config);
        self.peers.get(&from)?.lease.primary_until(lease, changed, self.version())
    }

    /// Returns the time until which a replica may read the slot, by its primary's lease (R14).
    pub(crate) fn read_lease_until(&self, slot: SlotId, primary: ServerId) -> Option<Time> {
        let listed = self.map.slot(slot);
        let backups = lease_terms::primary_needs(&listed.backups);
        self.peers.get(&primary)?.lease.read_until(
            self.config.read_lease,
            listed.changed,
            self.version(),
            backups,
        )
    }
}
