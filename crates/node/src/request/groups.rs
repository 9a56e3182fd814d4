//! Runs [groups](cluster::execution_paths::batch) for this server's clients: requests that wait for
//! the same keys, and commit as one transaction. The first connection of a group leads it. Its
//! thread coordinates the transaction and runs all members, while the other connections' threads
//! wait.
//!
//! The reads of one connection run in the same way when they form a snapshot, but no other
//! connection joins them.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use cluster::Reply;
use cluster::execution_paths::batch::{
    Batch, ConnectionMembers, Footprint, Group, GroupId, Lead, Registry,
};
use cluster::execution_paths::{Budget, CallKind};
use cluster::router::{Candidates, Grouped, Rest, Settings};
use cluster::txn::Plan;
use smallvec::SmallVec;

use crate::node::Node;
use crate::request::coordinator::{Coordinator, complete_plan};
use crate::request::front_end::{AnyPath, Client};
use crate::request::mailbox::{Address, GroupResult, Mailbox};
use crate::request::server::{RequestHost, RequestState, ServerView};
use crate::simulation::GroupEnd;
use crate::{clock, simulation};

/// Lists of up to this many keys need no allocation. The scripts of job queues have about a dozen.
const USUAL_KEY_COUNT: usize = 16;

/// The groups of a server.
#[derive(Debug)]
pub(super) struct Groups {
    registry: Mutex<Registry<Address>>,
    group_count: AtomicU64,
    member_count: AtomicU64,
}

/// A guard that marks keys as in use. Until it is dropped, later requests for these keys wait and
/// form a group.
#[derive(Debug)]
pub(super) struct KeysInUse {
    groups: Arc<Groups>,
    pub(super) id: GroupId,
}

impl Groups {
    pub(super) fn new(routing: Settings) -> Self {
        Self {
            registry: Mutex::new(Registry::new(routing)),
            group_count: AtomicU64::new(0),
            member_count: AtomicU64::new(0),
        }
    }

    pub(super) fn registry(&self) -> MutexGuard<'_, Registry<Address>> {
        self.registry.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Frees the keys of a group, and lets the next one begin.
    pub(super) fn end(&self, id: GroupId) {
        self.registry().end(id, Address::give_turn);
    }
}

impl Drop for KeysInUse {
    fn drop(&mut self) {
        self.groups.end(self.id);
    }
}

/// Returns whether requests may form groups now. They may not while this server, or one that shares
/// slots with it, is full, because each request must then be admitted separately (R65). On a
/// standalone server without syncs no request waits, so a group pays off only if several of the
/// requests edit strings.
pub(super) fn forms_groups(server: &impl ServerView, requests: &[impl AnyPath]) -> bool {
    (!server.requests().waits_for_nobody || requests.iter().filter(|it| it.is_edit()).count() > 1)
        && !server.write_rules().has_full_disk
}

/// Executes the candidates in a group, unless they are quicker without one. In that case nothing is
/// executed, and the result includes a guard for their keys, which the caller holds until it has
/// executed the requests itself.
pub(super) fn execute_in_group<R: AnyPath>(
    host: &Arc<impl RequestHost>,
    connection_number: u64,
    candidates: &Candidates,
    requests: &[R],
    client: &mut impl Client<R>,
) -> (GroupResult, Option<KeysInUse>) {
    let shared = host.requests();
    let groups = &shared.groups;

    // If no other request uses these keys, the requests need no group.
    if let Some(id) = try_ungrouped(shared, candidates, requests) {
        let grouped = Grouped { replies: Vec::new(), rest: Rest::Ungrouped };
        let keys = KeysInUse { groups: Arc::clone(groups), id };
        return (GroupResult { grouped, unsynced: None }, Some(keys));
    }

    // Join the group that waits for the keys. Its first connection leads it.
    let mailbox = Mailbox::new(connection_number);
    let mut joined = members_of(shared, &mailbox, requests, client.quota_len());
    if candidates.is_blocked {
        joined.mark_blocked();
    }
    let lead = groups.registry().join(joined, Address::give_turn);
    if let Some(lead) = lead {
        let keys = KeysInUse { groups: Arc::clone(groups), id: lead.id };
        if lead.must_wait {
            mailbox.await_turn(&**host, clock::now() + Lead::WAIT_MAX);
        }
        let budget = requests.first().map_or(Budget::USUAL, R::group_budget);
        let plan = Plan { request: candidates.request, ..Plan::default() };
        let plan = complete_plan(shared, plan, client.quota_len());
        lead_group(host, Batch::of_group(clock::now(), lead, plan, budget), Some(keys), client);
    }

    (await_replies(&**host, &mailbox, requests.len()), None)
}

/// Executes reads as one snapshot (R151).
pub(super) fn execute_as_snapshot<R: AnyPath>(
    host: &Arc<impl RequestHost>,
    connection_number: u64,
    requests: &[R],
    client: &mut impl Client<R>,
) -> GroupResult {
    let shared = host.requests();
    let mailbox = Mailbox::new(connection_number);
    let reads = members_of(shared, &mailbox, requests, client.quota_len());
    let budget = requests.first().map_or(Budget::USUAL, R::group_budget);
    let plan = complete_plan(shared, Plan::default(), client.quota_len());
    lead_group(host, Batch::of_reads(clock::now(), reads, plan, budget), None, client);
    await_replies(&**host, &mailbox, requests.len())
}

/// Returns a connection's requests as the members of a group, whose replies go to `mailbox`.
fn members_of(
    shared: &RequestState,
    mailbox: &Arc<Mailbox>,
    requests: &[impl AnyPath],
    quota_len: usize,
) -> ConnectionMembers<Address> {
    let mut members = ConnectionMembers::new(Address(Arc::clone(mailbox)));
    members.limit_replies(quota_len);
    for request in requests {
        let plan = request.plan();
        let kind = CallKind::of(request.route().shape, &plan.keys);
        let footprint = Footprint::new(kind, plan, &shared.history());
        members.push(request.to_member(), footprint);
    }
    members
}

/// Waits for the leader's result for this connection. If none comes, the outcomes are unknown.
fn await_replies(host: &impl RequestHost, mailbox: &Mailbox, request_count: usize) -> GroupResult {
    mailbox.await_result(host).unwrap_or_else(|| {
        let replies = vec![Reply::Unknown; request_count];
        GroupResult { grouped: Grouped { replies, rest: Rest::NextGroup }, unsynced: None }
    })
}

/// Marks the keys that the requests declare, or are predicted to use, as in use, if the requests
/// can run without a group. No key is copied.
fn try_ungrouped(
    shared: &RequestState,
    candidates: &Candidates,
    requests: &[impl AnyPath],
) -> Option<GroupId> {
    if candidates.is_group {
        return None;
    }
    let mut predicted = Vec::new();
    let mut keys = SmallVec::<&[u8], USUAL_KEY_COUNT>::new();
    for request in requests {
        let start = keys.len();
        request.visit_planned_keys(|key| keys.push(key));
        let kind = CallKind::of(request.route().shape, keys.split_at(start).1);
        predicted.append(&mut shared.history().get(kind));
    }
    for key in &predicted {
        keys.push(key);
    }
    shared.groups.registry().try_ungrouped(candidates, &keys)
}

/// Coordinates a group's transactions, and sends each of its connections the outcome. A snapshot has
/// no `keys` in use, and does not count as a group.
fn lead_group<H: RequestHost, R: AnyPath>(
    host: &Arc<H>,
    batch: Batch<'_, Address>,
    keys: Option<KeysInUse>,
    client: &mut impl Client<R>,
) {
    let groups = &host.requests().groups;
    let begun_at = clock::now();
    let kept_locks = host.requests().lock_keeper.add(begun_at);
    let mut raise_claim = |len| client.raise_claim(len);
    let mut coordinator = Coordinator::<H, R>::new(host, batch, kept_locks, &mut raise_claim);
    coordinator.execute();
    let Coordinator { batch, unsynced, .. } = coordinator;
    if keys.is_some()
        && let Some(member_count @ 1..) = batch.group().map(Group::member_count)
    {
        groups.group_count.fetch_add(1, Ordering::Relaxed);
        groups.member_count.fetch_add(member_count as u64, Ordering::Relaxed);
    }
    let mut end = simulation::with(|_| GroupEnd::new(begun_at, &batch));
    for (address, grouped) in batch.finish() {
        if let Some(end) = &mut end {
            end.rests.push((address.0.connection_number, grouped.rest));
        }
        address.send(GroupResult { grouped, unsynced });
    }
    simulation::with(|it| end.map(|end| it.note_group_end(end)));
    host.after_sync(unsynced, move || drop(keys));
}

impl Node {
    /// Returns the counts of groups, forwarded requests and runs, with their names in `info`. Short
    /// writes that have shared one batch at this primary count as a group.
    pub(crate) fn group_counts(&self) -> [(&'static str, u64); 5] {
        let groups = &self.requests.groups;
        let batches = self.inspect(|core| core.machine().batch_counts());
        let waiting_count = groups.registry().waiting_count() as u64;
        [
            ("groups", groups.group_count.load(Ordering::Relaxed) + batches.shared_count),
            ("group_members", groups.member_count.load(Ordering::Relaxed) + batches.member_count),
            ("group_members_waiting", waiting_count + batches.waiting_count),
            ("requests_forwarded", self.requests.forwarded_count.load(Ordering::Relaxed)),
            ("repeated_runs", self.requests.repeated_run_count.load(Ordering::Relaxed)),
        ]
    }
}
