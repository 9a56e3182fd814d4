//! Offers requests to the shipped [`Registry`], and tells routers what their group has done (R66 to
//! R68).
//!
//! With `--crowds`, seven connections at two servers send scripts or list commands, often with tiny
//! limits. Such a seed has 2 s of dense faults. `--transactions`, `--lists` or `--standalone` give
//! it their longer seeds.

use cluster::execution::batch::{
    Batch, ConnectionMembers, Footprint, Group, GroupId, Lead, Registry, Shared,
};
use cluster::execution::{CallHistory, CallKind};
use cluster::router::{self, Candidates, Grouped, Outcome, Rest};
use cluster::txn::{Event, Plan};
use cluster::{SlotId, Time};

use super::coordinators::{Coordinator, Work};
use super::members::{Joined, budget_of};
use super::runs::Due;
use crate::queue::{Nanos, SECOND};
use crate::tell;
use crate::world::World;

/// What a group's leader has. A connection is named by its client id.
#[derive(Debug)]
pub struct Leading {
    id: GroupId,
    has_request_id: bool,
    begun_at: Nanos,
    /// Whether it waits for the group before it.
    pub is_waiting: bool,
}

/// What the batches of a server share.
pub struct SharedByBatches<'a> {
    pub registry: &'a mut Registry<u64>,
    pub history: &'a mut CallHistory,
}

impl Shared<u64> for SharedByBatches<'_> {
    fn close(&mut self, now: Time, id: GroupId) -> Vec<ConnectionMembers<u64>> {
        self.registry.close(now, id)
    }

    fn with_history<T>(&mut self, work: impl FnOnce(&mut CallHistory) -> T) -> T {
        work(self.history)
    }
}

impl World {
    fn registry_at(&mut self, node: usize) -> &mut Registry<u64> {
        self.transactions.registries.entry(self.servers[node].life).or_default()
    }

    /// Takes the offer of the connection at `index`.
    pub(super) fn take_candidates(&mut self, index: usize, offer: &Candidates) {
        self.free_lone_keys(index);
        self.watch_connection(index);
        let all = &self.transactions;
        let connection = all.connections[index].as_ref().unwrap();
        let node = connection.node;
        let client = connection.router.ids().0;
        let offered = &all.sent[connection.ids.clone()][offer.indexes.clone()];
        let first = offered[0].request;
        let mut party = ConnectionMembers::new(client);
        let mut keys = Vec::new();
        for sent in offered {
            let request = &all.requests[sent.request];
            let kind = CallKind::of(all.workload.command(request).shape, &[b""; 0]);
            let footprint = Footprint::new(kind, all.workload.plan(request, None), &all.history);
            keys.extend(footprint.keys().cloned());
            party.push(Joined::boxed(all.program(sent.request, self.now, false)), footprint);
        }
        let now = self.servers[node].local(self.now);
        let keys: Vec<_> = keys.iter().map(|key| &**key).collect();
        if let Some(id) = self.registry_at(node).try_ungrouped(now, offer, &keys) {
            self.transactions.lone_keys.insert(client, id);
            return self.tell_party(client, Grouped { replies: Vec::new(), rest: Rest::Ungrouped });
        }
        let lead = self.registry_at(node).join(party);
        tell!(self, "{} requests from {first} on join a group: {lead:?}", offer.indexes.len());
        let Some(lead) = lead else { return };
        let small_len_max = if first.is_multiple_of(4) { Some(1024) } else { None };
        // Without an id a lost commit is unknown at once. With one, few outages last long enough.
        let request = if first.is_multiple_of(5) { None } else { offer.request };
        let plan = Plan { request, small_len_max, ..Plan::default() };
        let leading = Leading {
            id: lead.id,
            has_request_id: request.is_some(),
            begun_at: self.now,
            is_waiting: lead.must_wait,
        };
        let wait = if lead.must_wait { Lead::WAIT_MAX.as_nanos() as Nanos } else { 0 };
        let batch = Batch::of_group(now, lead, plan, budget_of(first, self.plan.has_lists));
        self.add_coordinator(node, Coordinator::new(client, batch, Work::Group(leading)), wait);
    }

    /// Takes the outcome of a group.
    pub(super) fn end_group(&mut self, node: usize, ended: Coordinator, outcome: &Outcome) {
        let Work::Group(leading) = ended.work else { unreachable!() };
        tell!(self, "{:?} has {outcome:?}", leading.id);
        let group = ended.batch.group();
        let is_retry = group.is_some_and(Group::was_refused_before);
        if let Some(count @ 2..) = group.map(Group::member_count) {
            self.tally.members += count as u64;
        }
        self.free_keys(node, leading.id);
        let failed_slots = ended.batch.transaction().failed_slots().to_vec();
        let parties = ended.batch.finish();
        if !is_retry && self.now < leading.begun_at + SECOND {
            self.check_blame(&parties, &failed_slots);
        }
        for (client, grouped) in parties {
            if !leading.has_request_id {
                self.excuse_lost_replies(client);
            }
            self.tell_party(client, grouped);
        }
    }

    /// Checks that no party is sent away for a slot that only others need (R67). It looks at
    /// commands for lists, which name all their keys.
    fn check_blame(&mut self, parties: &[(u64, Grouped)], failed_slots: &[SlotId]) {
        let all = &self.transactions;
        let refused = parties.iter().filter(|(_, it)| matches!(it.rest, Rest::Refused(_)));
        let needs_slot = |(client, _): &(u64, Grouped)| {
            let next = all.connections[all.index_of(*client)?].as_ref()?.next;
            let keys = &all.requests[all.sent[next].request].keys;
            Some(keys.iter().any(|key| failed_slots.contains(&all.workload.keys[*key].0)))
        };
        let needs: Vec<_> = refused.filter_map(needs_slot).collect();
        if self.plan.has_lists && needs.contains(&true) && needs.contains(&false) {
            self.fail("R67: a member is refused for the slot of another".to_owned());
        }
    }

    fn excuse_lost_replies(&mut self, client: u64) {
        let all = &mut self.transactions;
        let Some(index) = all.index_of(client) else { return };
        for sent in &mut all.sent[all.connections[index].as_ref().unwrap().ids.clone()] {
            sent.may_lose_reply = true;
        }
    }

    fn tell_party(&mut self, client: u64, grouped: Grouped) {
        if let Some(index) = self.transactions.index_of(client) {
            self.step_connection(index, vec![router::Event::Grouped(grouped)]);
        }
    }

    /// Frees the keys of the requests that a connection has sent without a group.
    pub(super) fn free_lone_keys(&mut self, index: usize) {
        let Some(connection) = &self.transactions.connections[index] else { return };
        if let Some(id) = self.transactions.lone_keys.remove(&connection.router.ids().0) {
            self.free_keys(connection.node, id);
        }
    }

    fn free_keys(&mut self, node: usize, id: GroupId) {
        let mut woken = Vec::new();
        self.registry_at(node).end(id, |client| woken.push(*client));
        for client in woken {
            let is_it = |(_, it): &(&usize, &Coordinator)| {
                it.client == client && matches!(&it.work, Work::Group(it) if it.is_waiting)
            };
            if let Some((&number, _)) = self.coordinators.iter().find(is_it) {
                self.defer(number, node, Due::Step(Event::Tick), 0);
            }
        }
    }
}
