//! Runs [groups](cluster::group_commit) for this server's clients. The leader's thread coordinates
//! the transaction and runs all members, while the other connections' threads wait.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use cluster::Reply;
use cluster::group_commit::{Footprint, Group, GroupId, Lead, Party, Progress, Registry};
use cluster::router::{self, Grouped, Offer, Rest};
use cluster::txn::{CallKind, Event, Plan};
use net::LARGE_REPLY_LEN;

use crate::node::Node;
use crate::request::mailbox::{Address, Letter, Mailbox};
use crate::request::routable::{Client, Routable};
use crate::request::transactions::{Coordinator, Turn};
use crate::{clock, simulation};

/// The groups of a server.
#[derive(Debug, Default)]
pub(super) struct Groups {
    registry: Mutex<Registry<Address>>,
    group_count: AtomicU64,
    member_count: AtomicU64,
}

/// Makes later requests for the same keys wait and form a group, until it is dropped.
#[derive(Debug)]
pub(super) struct KeysInUse {
    groups: Arc<Groups>,
    pub(super) id: GroupId,
}

impl Groups {
    fn registry(&self) -> MutexGuard<'_, Registry<Address>> {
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

impl Node {
    /// Returns whether requests may form groups now. On a full disk each must be judged by itself
    /// (R65), and on a standalone server without syncs nobody waits.
    pub(super) fn forms_groups(&self) -> bool {
        !self.knows_of_full_disk()
            && (!self.requests.routing.is_standalone || self.disk.holds_replies())
    }

    /// Executes offered requests in a group, unless they are quicker without one. In that case it
    /// also returns their keys, which the caller keeps until it has executed them.
    pub(super) fn offer<R: Routable>(
        self: &Arc<Self>,
        offer: &Offer,
        requests: &[R],
        client: &mut impl Client<R>,
    ) -> (Letter, Option<KeysInUse>) {
        let groups = &self.requests.groups;
        let footprints: Vec<_> = requests.iter().map(|it| self.footprint_of(it)).collect();
        if let Some(id) = groups.registry().try_alone(clock::now(), offer, &footprints) {
            let grouped = Grouped { replies: Vec::new(), rest: Rest::Alone };
            let keys = KeysInUse { groups: Arc::clone(groups), id };
            return (Letter { grouped, unsynced: None }, Some(keys));
        }
        let mailbox = Arc::<Mailbox>::default();
        let mut party = Party::new(Address(Arc::clone(&mailbox)));
        for (request, footprint) in requests.iter().zip(footprints) {
            party.push(request.to_member(), footprint);
        }
        let lead = groups.registry().join(party);
        if let Some(lead) = lead {
            let keys = KeysInUse { groups: Arc::clone(groups), id: lead.id };
            if lead.must_wait {
                mailbox.await_turn(Lead::WAIT_MAX);
            }
            let limits = requests.first().map(R::group_limits).unwrap_or_default();
            self.lead_group(Group::new(lead.hot_key, limits, clock::now()), keys, offer, client);
        }
        let letter = mailbox.await_letter().unwrap_or_else(|| {
            let replies = vec![Reply::Unknown; requests.len()];
            Letter { grouped: Grouped { replies, rest: Rest::Again }, unsynced: None }
        });
        (letter, None)
    }

    fn footprint_of(&self, request: &impl Routable) -> Footprint {
        let plan = request.plan();
        let kind = CallKind::of(request.command().shape, &plan.keys);
        Footprint::new(kind, plan, &self.hot_keys())
    }

    /// Coordinates a group's transactions, and tells all its connections the outcome.
    fn lead_group<R: Routable>(
        self: &Arc<Self>,
        mut group: Group<Address>,
        keys: KeysInUse,
        offer: &Offer,
        client: &mut impl Client<R>,
    ) {
        let groups = &self.requests.groups;
        let plan = Plan {
            request: offer.request,
            small_len_max: Some(LARGE_REPLY_LEN),
            own: Some(self.id),
            is_standalone: self.requests.routing.is_standalone,
            ..Plan::default()
        };
        // On a standalone server a claim first queues the leader's held replies, which may wait for
        // its client. Nobody else must wait for that.
        let mut raise_claim = |len| !plan.is_standalone && client.raise_claim(len);
        let mut unsynced = None;
        let mut progress = Progress::TryAgain;
        while progress == Progress::TryAgain {
            let mut coordinator =
                Coordinator::<R>::new(self, group.transaction(&plan), &mut raise_claim);
            let outcome = self.execute_group(&mut coordinator, &mut group, keys.id);
            unsynced = unsynced.max(coordinator.unsynced);
            // It is still open if its first lock was refused.
            group.admit(groups.registry().close(clock::now(), keys.id));
            let failed = coordinator.transaction.failed_slots();
            let map = self.map();
            progress = group.take_outcome(
                clock::now(),
                &outcome,
                failed,
                map.ring(),
                &mut self.hot_keys(),
            );
        }
        if let member_count @ 1.. = group.member_count() {
            groups.group_count.fetch_add(1, Ordering::Relaxed);
            groups.member_count.fetch_add(member_count as u64, Ordering::Relaxed);
        }
        for (address, grouped) in group.finish() {
            address.send(Letter { grouped, unsynced });
        }
        self.when_synced(unsynced, move |_| drop(keys));
    }

    /// Steps a group's transaction and runs its members, until there is an outcome.
    fn execute_group<R: Routable>(
        &self,
        coordinator: &mut Coordinator<'_, R>,
        group: &mut Group<Address>,
        id: GroupId,
    ) -> router::Outcome {
        let mut event = Event::Tick;
        loop {
            event = match coordinator.drive(event) {
                Turn::Gather => {
                    group.admit(self.requests.groups.registry().close(clock::now(), id));
                    Event::Gathered(group.gather())
                }
                Turn::Run { now_us, .. } => {
                    if coordinator.transaction.has_new_time() {
                        group.fix_time(now_us);
                    }
                    let runner = coordinator.begin_run();
                    let ran = runner.run_with(self.map().ring(), coordinator, &mut |records| {
                        group.run(records, &clock::now);
                    });
                    simulation::with(|it| it.note_group_run(&mut group.replies()));
                    Event::Ran(ran)
                }
                Turn::End(outcome) => return outcome,
                Turn::Resume(_) => unreachable!("no run waits"),
            };
        }
    }

    /// Returns the counts of groups and runs, with their names in `info`.
    pub(crate) fn group_counts(&self) -> [(&'static str, u64); 4] {
        let groups = &self.requests.groups;
        [
            ("groups", groups.group_count.load(Ordering::Relaxed)),
            ("group_members", groups.member_count.load(Ordering::Relaxed)),
            ("group_members_waiting", groups.registry().waiting_count() as u64),
            ("repeated_runs", self.requests.repeated_run_count.load(Ordering::Relaxed)),
        ]
    }
}
