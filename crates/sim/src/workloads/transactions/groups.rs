//! The host of the shipped [`Registry`] and [`Group`], which does what `node` does in a real server
//! (R66 to R68).
//!
//! With `--crowds`, seven connections at two servers send scripts or list commands, often with tiny
//! limits. Such a seed has 2 s of dense faults. `--transactions`, `--lists` or `--standalone` give
//! it their longer seeds.

use std::cell::RefCell;
use std::rc::Rc;

use cluster::SlotId;
use cluster::group_commit::{Footprint, Group, GroupId, Lead, Party, Progress, Registry};
use cluster::router::{self, Grouped, Offer, Outcome, Rest};
use cluster::txn::{CallKind, Event, Plan};

use super::coordinators::{Coordinator, Work};
use super::members::{Joined, limits_of};
use super::runs::Due;
use crate::queue::{Nanos, SECOND};
use crate::tell;
use crate::world::World;

/// What a group's leader has. A connection is named by its client id.
#[derive(Debug)]
pub struct Leading {
    id: GroupId,
    /// Its run borrows it for as long as that lasts.
    pub group: Rc<RefCell<Group<u64>>>,
    plan: Plan,
    begun_at: Nanos,
    is_retry: bool,
    /// Whether it waits for the group before it.
    pub is_waiting: bool,
}

impl World {
    fn registry_at(&mut self, node: usize) -> &mut Registry<u64> {
        self.transactions.registries.entry(self.servers[node].life).or_default()
    }

    /// Takes the offer of the connection at `index`.
    pub(super) fn take_offer(&mut self, index: usize, offer: &Offer) {
        self.free_lone_keys(index);
        self.watch_connection(index);
        let all = &self.transactions;
        let connection = all.connections[index].as_ref().unwrap();
        let node = connection.node;
        let client = connection.router.ids().0;
        let offered = &all.sent[connection.ids.clone()][offer.indexes.clone()];
        let first = offered[0].request;
        let mut party = Party::new(client);
        let mut footprints = Vec::new();
        for sent in offered {
            let request = &all.requests[sent.request];
            let kind = CallKind::of(all.workload.command(request).shape, &[]);
            let footprint = Footprint::new(kind, all.workload.plan(request, None), &all.hot_keys);
            footprints.push(footprint.clone());
            party.push(Joined::boxed(all.program(sent.request, self.now, false)), footprint);
        }
        let now = self.servers[node].local(self.now);
        if let Some(id) = self.registry_at(node).try_alone(now, offer, &footprints) {
            self.transactions.lone_keys.insert(client, id);
            return self.tell_party(client, Grouped { replies: Vec::new(), rest: Rest::Alone });
        }
        let lead = self.registry_at(node).join(party);
        tell!(self, "{} requests from {first} on join a group: {lead:?}", footprints.len());
        let Some(Lead { id, hot_key, must_wait }) = lead else { return };
        let limits = limits_of(first, self.plan.has_lists);
        let group = Group::new(hot_key, limits, now);
        let small_len_max = if first.is_multiple_of(4) { Some(1024) } else { None };
        // Without an id a lost commit is unknown at once. With one, few outages last long enough.
        let request = if first.is_multiple_of(5) { None } else { offer.request };
        let plan = Plan { request, small_len_max, ..Plan::default() };
        let group = Rc::new(RefCell::new(group));
        self.coordinate_group(
            client,
            node,
            Leading { id, group, plan, begun_at: self.now, is_retry: false, is_waiting: must_wait },
        );
    }

    fn coordinate_group(&mut self, client: u64, node: usize, leading: Leading) {
        let transaction = leading.group.borrow().transaction(&leading.plan);
        let wait = if leading.is_waiting { Lead::WAIT_MAX.as_nanos() as Nanos } else { 0 };
        self.add_coordinator(
            node,
            Coordinator::new(client, transaction, Work::Group(leading)),
            wait,
        );
    }

    /// Closes the group of a coordinator, which then learns its keys.
    pub(super) fn gather(&mut self, number: usize, node: usize) {
        let Work::Group(leading) = &self.coordinators[&number].work else { unreachable!() };
        let id = leading.id;
        let group = Rc::clone(&leading.group);
        let mut group = group.borrow_mut();
        let now = self.servers[node].local(self.now);
        group.admit(self.registry_at(node).close(now, id));
        self.defer(number, node, Due::Step(Event::Gathered(group.gather())), 0);
    }

    /// Takes the outcome of a group's transaction.
    pub(super) fn end_group(&mut self, node: usize, ended: Coordinator, outcome: &Outcome) {
        let Work::Group(leading) = ended.work else { unreachable!() };
        let mut group = Rc::into_inner(leading.group).unwrap().into_inner();
        let now = self.servers[node].local(self.now);
        group.admit(self.registry_at(node).close(now, leading.id));
        let host = &self.servers[node];
        let progress = group.take_outcome(
            now,
            outcome,
            ended.transaction.failed_slots(),
            host.machine.as_ref().unwrap().map().ring(),
            &mut self.transactions.hot_keys,
        );
        tell!(self, "{:?} has {outcome:?}: {progress:?}", leading.id);
        if progress == Progress::TryAgain {
            let group = Rc::new(RefCell::new(group));
            return self.coordinate_group(
                ended.client,
                node,
                Leading { group, is_retry: true, ..leading },
            );
        }
        if let count @ 2.. = group.member_count() {
            self.tally.members += count as u64;
        }
        self.free_keys(node, leading.id);
        let parties: Vec<_> = group.finish().collect();
        if !leading.is_retry && self.now < leading.begun_at + SECOND {
            self.check_blame(&parties, ended.transaction.failed_slots());
        }
        for (client, grouped) in parties {
            if leading.plan.request.is_none() {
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
