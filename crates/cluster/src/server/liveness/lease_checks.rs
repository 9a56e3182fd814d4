//! Computes when the leases that allow reads of a slot expire. A lease is granted per pair of
//! servers, not per slot. A primary needs one from every replica (R13), and a replica needs one
//! from its primary (R14). Otherwise a server that has been replaced could serve stale reads.

use crate::rules::{lease_terms, membership};
use crate::server::replication::Primary;
use crate::server::server_machine::Server;
use crate::types::{ServerId, SlotId, Time};

impl Server {
    /// Returns the earliest expiry of the leases that a primary needs for reads: one from each
    /// replica (R13), and one from a learner whose promotion it has requested (R22). The time may
    /// have passed. Returns `None` if a lease is missing.
    pub(crate) fn primary_reads_until(&self, slot: SlotId, primary: &Primary) -> Option<Time> {
        let joiner = membership::counted_for_reads(primary.moves.joiner());
        let members = primary.secondaries.members();
        let mut until = Time::FOR_EVER;
        for id in members.map(|(id, _)| *id).chain(joiner) {
            until = until.min(self.lease_until(slot, id)?);
        }
        Some(until)
    }

    /// Returns whether this server holds an unexpired primary lease from `from` for the slot. The
    /// grantor's map must include the slot's last change, and be no newer than this server's.
    pub(crate) fn has_lease(&self, slot: SlotId, from: ServerId, now: Time) -> bool {
        self.lease_until(slot, from).is_some_and(|until| now < until)
    }

    fn lease_until(&self, slot: SlotId, from: ServerId) -> Option<Time> {
        let changed = self.map.slot(slot).changed;
        let lease = lease_terms::primary_lease(&self.config);
        self.peers.get(&from)?.lease.primary_until(lease, changed, self.version())
    }

    /// Returns when this replica's read lease from `primary` expires, or `None` if it has none. A
    /// lease is valid only if the primary held leases from all replicas when it granted it (R14).
    pub(crate) fn read_lease_until(&self, slot: SlotId, primary: ServerId) -> Option<Time> {
        let listed = self.map.slot(slot);
        let replicas = lease_terms::primary_needs(&listed.backups);
        self.peers.get(&primary)?.lease.read_until(
            self.config.read_lease,
            listed.changed,
            self.version(),
            replicas,
        )
    }
}
