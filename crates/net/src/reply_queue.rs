//! The connections that wait for memory for a large reply (a *claim*, see module `reply_budget`),
//! in one queue for each tenant.
//!
//! Only the *head* of a queue can get its claim. A connection gets a *turn* number when it becomes
//! a head, so tenants take turns however many connections each has.

use std::collections::BTreeMap;
use std::sync::{Arc, Condvar};

use crate::tenant_quotas::Tenant;

/// A connection's request for a claim.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Demand {
    pub(crate) tenant: Option<Tenant>,
    pub(crate) len: usize,
    /// The demand's rank among the heads. Claims with higher numbers were granted while it was a
    /// head.
    pub(crate) turn: u64,
}

#[derive(Debug)]
struct Waiter {
    demand: Demand,
    wake: Arc<Condvar>,
}

/// Each tenant's waiting connections, in order of arrival.
#[derive(Debug, Default)]
pub(crate) struct ReplyQueues(BTreeMap<Option<Tenant>, BTreeMap<u64, Waiter>>);

impl ReplyQueues {
    /// Adds a connection to its tenant's queue. The demand's initial turn number is its place in
    /// the queue.
    pub(crate) fn join(&mut self, demand: Demand, wake: Arc<Condvar>) {
        self.0.entry(demand.tenant).or_default().insert(demand.turn, Waiter { demand, wake });
    }

    /// Removes a connection. If it was a head, the new head gets `next_turn`.
    pub(crate) fn leave(&mut self, tenant: Option<Tenant>, place: u64, next_turn: u64) {
        let Some(queue) = self.0.get_mut(&tenant) else { return };
        queue.remove(&place);
        match queue.iter_mut().next() {
            Some((first_place, head)) if *first_place > place => head.demand.turn = next_turn,
            Some(_) => {}
            None => drop(self.0.remove(&tenant)),
        }
    }

    /// Returns the demand of the connection at a place, if that is the head of its queue.
    pub(crate) fn head_at(&self, tenant: Option<Tenant>, place: u64) -> Option<Demand> {
        let (first_place, head) = self.0.get(&tenant)?.first_key_value()?;
        (*first_place == place).then_some(head.demand)
    }

    /// Returns whether any connection of a tenant waits.
    pub(crate) fn has_waiter(&self, tenant: Option<Tenant>) -> bool {
        self.0.contains_key(&tenant)
    }

    /// Returns how many connections wait.
    pub(crate) fn count(&self) -> usize {
        self.0.values().map(BTreeMap::len).sum()
    }

    /// Returns the demands of all heads.
    pub(crate) fn head_demands(&self) -> impl Iterator<Item = Demand> {
        self.heads().map(|head| head.demand)
    }

    pub(crate) fn wake_heads(&self) {
        self.heads().for_each(|head| head.wake.notify_one());
    }

    pub(crate) fn wake_all(&self) {
        self.0.values().flat_map(BTreeMap::values).for_each(|waiter| waiter.wake.notify_one());
    }

    fn heads(&self) -> impl Iterator<Item = &Waiter> {
        self.0.values().filter_map(|queue| queue.values().next())
    }
}
