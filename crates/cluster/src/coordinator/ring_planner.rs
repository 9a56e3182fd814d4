//! Computes changes of the ring from the loads that primaries report.
//!
//! The load of a slot is its stored bytes and its operations. Loads are not logged. After a restart
//! they are zero until they are reported again, and meanwhile placement balances the number of
//! slots. Each log entry contains the new ring, so replaying the log needs no loads. Joins and
//! leaves are balanced by bytes. Rebalancing can use bytes or operations.

use hashring::{Ring, placement};

use crate::types::{ServerId, SlotId, SlotLoad};

/// The loads that placement uses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct RingPlanner {
    token_count: usize,
    /// The stored bytes of each slot.
    loads: Vec<u64>,
    /// The operations per minute of each slot.
    rates: Vec<u64>,
    /// Whether each slot's load was reported since the start, by index.
    known: Vec<bool>,
}

impl RingPlanner {
    pub(super) fn new(slot_count: u16, token_count: usize) -> Self {
        let slot_count = usize::from(slot_count);
        let zeros = vec![0; slot_count];
        Self { token_count, loads: zeros.clone(), rates: zeros, known: vec![false; slot_count] }
    }

    pub(super) fn set_load(&mut self, slot: SlotId, reported: SlotLoad) {
        let index = usize::from(slot.index());
        let places = (self.loads.get_mut(index), self.rates.get_mut(index));
        let (Some(load), Some(rate)) = places else { return };
        (*load, *rate) = (reported.stored_len, reported.op_rate);
        if let Some(is_known) = self.known.get_mut(index) {
            *is_known = true;
        }
    }

    /// Returns the stored bytes of a slot, if they were reported since the start.
    pub(super) fn load(&self, slot: SlotId) -> Option<u64> {
        let index = usize::from(slot.index());
        let is_known = self.known.get(index).copied().unwrap_or_default();
        self.loads.get(index).copied().filter(|_| is_known)
    }

    pub(super) fn loads(&self) -> &[u64] {
        &self.loads
    }

    pub(super) fn rates(&self) -> &[u64] {
        &self.rates
    }

    /// Returns how many slots' loads have not been reported yet.
    pub(super) fn unknown_count(&self) -> usize {
        self.known.iter().filter(|is_known| !**is_known).count()
    }

    pub(super) fn token_count(&self) -> usize {
        self.token_count
    }

    pub(super) fn join(&self, ring: &Ring, server: ServerId, zone: &str) -> Ring {
        if ring.contains(server) {
            return ring.clone();
        }
        placement::join_in_zone(ring, server, zone, &self.loads, self.settings())
    }

    /// Returns the ring without `server`, or `None` if no server would be left on it.
    pub(super) fn leave(&self, ring: &Ring, server: ServerId) -> Option<Ring> {
        if !ring.contains(server) {
            return Some(ring.clone());
        }
        let left = placement::leave(ring, server, &self.loads, self.settings());
        let is_empty = left.servers().is_empty();
        (!is_empty).then_some(left)
    }

    pub(super) fn rebalance(&self, ring: &Ring) -> Ring {
        placement::rebalance(ring, &self.loads, self.settings())
    }

    fn settings(&self) -> placement::Settings {
        placement::Settings { tokens: self.token_count }
    }
}
